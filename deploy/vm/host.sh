#!/usr/bin/env bash
# Tries the Debian package in a virtual machine with systemd. This script builds the machine, cuts
# its power, and remembers the acknowledged writes. The checks are in guest.sh.
#
#   deploy/vm/host.sh RELEASE BINARY      upgrades from the commit RELEASE to BINARY
#
# QEMU emulates the processor, so KVM is not needed. The machine has no network card. Its disk and
# logs stay in target/vm. CUTS changes the number of power cuts, and MIRROR the Debian mirror.
set -euo pipefail
PATH=$PATH:/usr/sbin

main() {
    (($# == 2)) || fail "Usage: deploy/vm/host.sh RELEASE BINARY"
    [ -x "$2" ] || fail "$2 is not a program. \`make vm\` builds one."
    [ "$(id -u) $(uname -m)" = '0 x86_64' ] || fail "Nothing was tried: this needs root and x86-64."
    local release=$1 binary cuts=${CUTS:-3} cut
    [[ $cuts =~ ^([1-9]|1[0-9]|20)$ ]] || fail "CUTS must be from 1 to 20, not '$cuts'."
    binary=$(readlink -f "$2")
    cd "$(dirname "${BASH_SOURCE[0]}")/../.."
    debian=${XDG_CACHE_HOME:-$HOME/.cache}/starling/debian-13
    work=$(readlink -m "${CARGO_TARGET_DIR:-target}/vm")

    deploy/setup.sh vm
    [ -d "$debian" ] || install_debian
    build_disk "$release" "$binary"

    # For each writer, the number of its last acknowledged write.
    declare -gA acknowledged=()
    trap cut_power EXIT
    boot 0 first
    for ((cut = 1; cut < cuts; cut++)); do boot "$cut" middle; done
    boot "$cuts" last
    say "passed: an upgrade from $release, a kill, a memory limit and $cuts power cuts"
}

install_debian() {
    say "installing Debian 13 into $debian, once"
    rm -rf --one-file-system "$debian.partial"
    mmdebstrap --quiet --variant=minbase \
        --include=linux-image-cloud-amd64,systemd-sysv,dbus,sudo,curl,promtool \
        trixie "$debian.partial" "${MIRROR:-http://deb.debian.org/debian}"
    mv "$debian.partial" "$debian"
}

build_disk() {
    local release=$1 binary=$2 root=$work/root predecessor
    predecessor=$(deploy/predecessor.sh "$release")
    rm -rf "$work"
    mkdir -p "$work/release"
    cp --archive "$debian" "$root"

    # A build for tests links a shared RocksDB, which belongs to no Debian package.
    export SHLIBDEPS_OPTION=--ignore-missing-info
    ldd "$predecessor" "$binary" | awk '$2 == "=>" && $3 !~ /^(\/usr)?\/lib/ { print $3 }' |
        sort -u | xargs -r cp --target-directory "$root/usr/local/lib"
    ldconfig -r "$root"
    # The release's own script decides which files of its package are conffiles.
    git archive "$release" | tar --extract --directory "$work/release"
    cargo fetch --quiet --locked --manifest-path "$work/release/Cargo.toml"
    "$work/release/deploy/package.sh" "$predecessor" "$root/opt/old"
    deploy/package.sh "$binary" "$root/opt/new"

    install deploy/vm/guest.sh "$root/opt"
    install -m 644 deploy/vm/check.service "$root/etc/systemd/system"
    echo kv-1 >"$root/etc/hostname"
    echo '127.0.0.1 localhost kv-1 kv-1.example' >"$root/etc/hosts"
    mkfs.ext4 -q -d "$root" "$work/disk" 20G >/dev/null
    rm -rf "$root" "$work/release"
}

# Runs guest.sh until it has passed, or has asked for a power cut.
boot() {
    local cuts=$1 stage=$2 writer list='' kernel line output outcome=failed
    for writer in "${!acknowledged[@]}"; do list+=$writer:${acknowledged[$writer]},; done
    # With random addresses, QEMU would translate a program again each time it starts.
    kernel="root=/dev/vda rw console=ttyS0 quiet panic=-1 mitigations=off norandmaps"
    kernel+=" systemd.wants=check.service systemd.setenv=STAGE=$stage systemd.setenv=CUTS=$cuts"
    kernel+=" systemd.setenv=ACKNOWLEDGED=$list"
    local deadline=$((SECONDS + 1800))
    say "booting after $cuts power cuts"
    # With -icount, the guest's clock follows its instructions. Otherwise the emulation is so slow
    # that handshakes time out.
    exec {output}< <(exec qemu-system-x86_64 -icount shift=0 -cpu Westmere -m 2G -no-reboot \
        -nodefaults -display none -device virtio-rng-pci \
        -kernel "$debian/vmlinuz" -initrd "$debian/initrd.img" -append "$kernel" \
        -drive "file=$work/disk,format=raw,if=virtio" \
        -serial "file:$work/console-$cuts.log" -serial stdio </dev/null)
    qemu=$!
    while IFS= read -r -t 600 -u "$output" line; do
        line=${line%$'\r'}
        echo "$line" >>"$work/guest.log"
        ((SECONDS < deadline)) || break
        if [[ $line =~ ^acknowledged\ ([a-z0-9]+)\ ([0-9]+)$ ]]; then
            acknowledged[${BASH_REMATCH[1]}]=${BASH_REMATCH[2]}
        elif [ "$line" = 'cut the power' ] || [ "$line" = passed ]; then
            # The loop goes on, and reads the acknowledgements up to the cut.
            outcome=passed
            cut_power
        elif [[ $line = 'check: '* ]]; then
            say "${line#check: }"
        fi
    done
    exec {output}<&-
    [ "$outcome" = passed ] ||
        fail "The check failed, or took too long. See the logs in $work."
}

# The guest loses its page cache. Writes that have reached the virtual disk survive.
cut_power() {
    if [ -n "${qemu:-}" ]; then
        kill -KILL "$qemu" 2>/dev/null || true
        wait "$qemu" 2>/dev/null || true
    fi
    qemu=
}

say() { printf 'vm: %4d s  %s\n' "$SECONDS" "$*"; }

fail() {
    echo "vm: $*" >&2
    exit 1
}

main "$@"
