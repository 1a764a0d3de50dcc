#!/usr/bin/env bash
# Packages a compiled `starling`: as a tarball and, if dpkg-deb is installed, as a Debian package.
# Both contain the same files below /usr. The Debian package also creates the configuration
# and the users, and applies the sysctls.
#
#   deploy/package.sh BINARY DIRECTORY
set -euo pipefail

main() {
    (($# == 2)) || fail "Usage: deploy/package.sh BINARY DIRECTORY"
    [ -x "$1" ] || fail "$1 is not a program. \`make package\` builds one."
    deploy=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
    binary=$(readlink -f "$1")
    mkdir -p "$2"
    output=$(readlink -f "$2")
    version=$("$binary" --version | cut -d ' ' -f 2)
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT

    local name
    name=starling-$version-$(uname -m)-linux
    root=$work/$name
    lay_out
    tar --create --gzip --owner=0 --group=0 --directory "$work" --file "$output/$name.tar.gz" "$name"
    say "$output/$name.tar.gz"
    if command -v dpkg-deb dpkg-shlibdeps >/dev/null; then
        make_deb
    else
        say "no Debian package: dpkg-deb or dpkg-shlibdeps is missing (apt: dpkg-dev)"
    fi
}

# Installs all files below $root.
lay_out() {
    local usr=$root/usr doc=$root/usr/share/doc/starling
    "$deploy/install.sh" "$binary" "$usr"
    strip "$usr/bin/starling"
    install -D -m 644 -t "$usr/lib/systemd/system" "$deploy"/systemd/*.{service,timer}
    install -D -m 644 -t "$usr/share/starling" "$deploy"/systemd/*.env \
        "$deploy"/prometheus/{alerts.yaml,grafana.json}
    "$binary" config example >"$usr/share/starling/starling.toml"
    install -D -m 644 "$deploy/systemd/back-off.conf" "$usr/share/starling/back-off.conf"
    install -D -m 644 "$deploy/systemd/sysusers.conf" "$usr/lib/sysusers.d/starling.conf"
    install -D -m 644 "$deploy/systemd/sysctl.conf" "$usr/lib/sysctl.d/60-starling.conf"
    install -D -m 644 "$deploy/../LICENSE" "$doc/copyright"
    install -m 644 "$deploy"/../docs/*.{md,png,svg} "$doc"
    install -D -m 644 -t "$doc/reference" "$deploy"/../docs/reference/*.md
    licences | gzip --best --no-name >"$doc/licences.gz"
}

# Prints the licences of all crates in the binary, with their texts.
licences() {
    local crates name version licence
    crates=$(cd "$deploy/.." && cargo tree --locked --offline --package starling-node \
        --edges normal --prefix none --no-dedupe --format '{p} ({l})' |
        grep --invert-match ' (/' | sort -u)
    while read -r name version licence; do
        printf '\n== %s %s %s\n\n' "$name" "$version" "$licence"
        find "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$name-${version#v}" -maxdepth 2 \
            -iregex '.*/\(licen[cs]e\|copying\|copyright\|notice\|unlicense\)[^/]*' -type f \
            -exec cat {} + 2>/dev/null || true
    done <<<"$crates"
}

make_deb() {
    local architecture package
    architecture=$(dpkg --print-architecture)
    package=$output/starling_${version}_$architecture.deb
    # Debian's zsh reads completions from another directory.
    mv "$root/usr/share/zsh/site-functions" "$root/usr/share/zsh/vendor-completions"
    gzip --best --no-name "$root"/usr/share/man/man1/*

    # postinst fills the directories in /etc.
    mkdir -p "$root/DEBIAN" "$root"/etc/starling{,-backup,-gateway,-redis}
    install -D -m 644 "$deploy/debian/needrestart.conf" "$root/etc/needrestart/conf.d/starling.conf"
    install -m 755 "$deploy"/debian/{postinst,prerm,postrm} "$root/DEBIAN"
    sed -e "s/@VERSION@/$version/" -e "s/@ARCHITECTURE@/$architecture/" \
        -e "s/@LIBRARIES@/$(libraries)/" -e "s/@SIZE@/$(du -sk "$root" | cut -f 1)/" \
        "$deploy/debian/control" >"$root/DEBIAN/control"
    dpkg-deb --root-owner-group -Zzstd --build "$root" "$package" >/dev/null
    say "$package"
}

# Prints the Debian packages of the libraries that the binary needs, with their minimum versions.
libraries() {
    mkdir -p "$work/debian"
    printf 'Source: starling\n\nPackage: starling\nArchitecture: any\n' >"$work/debian/control"
    (cd "$work" && dpkg-shlibdeps ${SHLIBDEPS_OPTION:+"$SHLIBDEPS_OPTION"} -O \
        "$root/usr/bin/starling") | sed 's/^shlibs:Depends=//'
}

say() { echo "package: $*"; }

fail() {
    echo "package: $*" >&2
    exit 1
}

main "$@"
