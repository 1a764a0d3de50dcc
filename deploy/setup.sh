#!/usr/bin/env bash
# Prepares this machine and this checkout for building Starling. `make` runs it before everything
# else; a repeated run takes well under a second. It provides:
#
#   1. a C++ compiler and the Rust toolchain that rust-toolchain.toml pins
#   2. libclang, which bindgen needs to read RocksDB's header (installed with apt-get if missing)
#   3. the sources of every crate in Cargo.lock
#   4. RocksDB, once per user in ~/.cache/starling, by the quickest way: a library that is already
#      there, conda-forge's if micromamba is installed, or else an unoptimised build
#   5. .cargo/config.toml of this checkout (ignored by git), which tells cargo about 2 and 4
#
# `deploy/setup.sh optimised COMMAND...` runs a command that builds a binary to install, package or
# measure. That binary links an optimised static RocksDB, which is compiled once per user.
#
# `deploy/setup.sh toolchain` changes nothing. It prints the toolchain to use instead of the pinned
# one, or nothing if the pinned one is installed. The Makefile exports the answer.
#
# `deploy/setup.sh tests` installs the programs that some tests need, if they are missing. Where it
# cannot, those tests say that they are skipped. `deploy/setup.sh vm` installs those of `make vm`.
#
# Environment variables: LIBCLANG_PATH, ROCKSDB_LIB_DIR (your own RocksDB, which is not rebuilt),
# ROCKSDB_STATIC, XDG_CACHE_HOME, CXX, CXXFLAGS, CARGO_BUILD_JOBS, RUSTUP_TOOLCHAIN.
set -euo pipefail

main() {
    cd "$(dirname "${BASH_SOURCE[0]}")/.."
    case "${1:-}" in
        "" | optimised) ;;
        toolchain)
            equivalent_toolchain
            return
            ;;
        tests)
            install_test_programs
            install_test_servers
            for version in "" 6.2 7.2; do install_redis "$version"; done
            install_promtool
            return
            ;;
        vm)
            install_vm_programs
            return
            ;;
        *) fail "Usage: deploy/setup.sh [toolchain | tests | vm | optimised COMMAND...]" ;;
    esac
    check_system
    check_compilers
    find_libclang || install_libclang
    fetch_crates
    read_rocksdb_version
    if [ "${1:-}" = optimised ]; then
        shift
        find_own_rocksdb || find_compiled_rocksdb 2 || build_rocksdb 2
        run_optimised "$@"
    fi
    # The prebuilt library comes first, because a change of its rpath would recompile every crate.
    find_own_rocksdb || find_prebuilt_rocksdb || find_compiled_rocksdb 2 ||
        find_compiled_rocksdb 0 || install_prebuilt_rocksdb || build_rocksdb 0
    write_config
    check_rustflags_variable
    say "ready; RocksDB is in $rocksdb_dir"
}

# These variables override .cargo/config.toml. RUSTFLAGS removes the rpath even if it is empty.
run_optimised() {
    export ROCKSDB_LIB_DIR="$rocksdb_dir" RUSTFLAGS="${RUSTFLAGS:-}" AWS_LC_SYS_NO_JITTER_ENTROPY=0
    if [ -n "$rocksdb_static" ]; then export ROCKSDB_STATIC=1; fi
    if [ -n "$libclang_path" ]; then export LIBCLANG_PATH="$libclang_path"; fi
    exec "$@"
}

check_system() {
    [ "$(uname -s)" = Linux ] || fail \
        "Starling's nodes need Linux, and this is $(uname -s). Nothing was installed. Run this in" \
        "a Linux container or virtual machine. A program that only uses the client needs no set-up."
}

check_compilers() {
    cxx="${CXX:-c++}"
    { command -v cc && command -v "${cxx%% *}"; } >/dev/null || fail \
        "C and C++ compilers are missing (looked for cc and $cxx). On Debian: apt-get install" \
        "build-essential. Elsewhere, install gcc and g++. Then run this again."
    command -v cargo >/dev/null || fail \
        "There is no cargo on the PATH. Install rustup from https://rustup.rs (it needs no root)," \
        "open a new shell so that ~/.cargo/bin is on the PATH, and run this again."
    local instead
    instead=$(equivalent_toolchain)
    if [ -n "$instead" ]; then
        export RUSTUP_TOOLCHAIN="$instead"
    fi
    local about
    about=$(rustc -vV) || fail \
        "rustc does not start. Starling needs Rust $(pinned_toolchain). Install it with" \
        "'rustup toolchain install $(pinned_toolchain) -c rustfmt -c clippy'. Without a network," \
        "make an installed toolchain of that version rustup's default."
    target=$(sed -n 's/^host: //p' <<<"$about")
    local version
    version=$(sed -n 's/^release: //p' <<<"$about")
    if [ "$version" != "$(pinned_toolchain)" ]; then
        say "note: this is Rust $version; Starling is only tested with $(pinned_toolchain)"
    fi
}

# Prints the default toolchain if it has the pinned version under another name, such as `stable`.
# Without a network, rustup could not install the pinned name; otherwise this saves a download.
equivalent_toolchain() {
    if [ -n "${RUSTUP_TOOLCHAIN:-}" ] || ! command -v rustup >/dev/null; then return 0; fi
    local installed default pinned
    pinned=$(pinned_toolchain)
    installed=$(rustup toolchain list 2>/dev/null) || return 0
    if grep -qE "^$pinned(-| |\$)" <<<"$installed"; then return 0; fi
    default=$(sed -n 's/^\([^ ]*\) .*default.*/\1/p' <<<"$installed")
    if [ -z "$default" ]; then return 0; fi
    local version part
    version=$(RUSTUP_TOOLCHAIN="$default" rustc --version 2>/dev/null | cut -d' ' -f2) || return 0
    if [ "$version" != "$pinned" ]; then return 0; fi
    for part in cargo-fmt cargo-clippy; do
        rustup which --toolchain "$default" "$part" >/dev/null 2>&1 || return 0
    done
    echo "$default"
}

pinned_toolchain() { sed -n 's/^channel *= *"\(.*\)"/\1/p' rust-toolchain.toml; }

# Succeeds if bindgen can find libclang. Sets `libclang_path` only if bindgen has to be told the
# path. A library without clang's headers (Debian's libclang1-14 alone) cannot parse C.
find_libclang() {
    libclang_path=""
    if [ -n "${LIBCLANG_PATH:-}" ]; then
        has_libclang "$LIBCLANG_PATH" || [ -f "$LIBCLANG_PATH" ] || fail \
            "LIBCLANG_PATH is $LIBCLANG_PATH, but there is no libclang*.so there. Point it at" \
            "the directory that holds the library, or unset it to let this script look."
        libclang_path="$LIBCLANG_PATH"
        return 0
    fi
    local dir known
    for dir in /usr/lib/llvm-*/lib; do
        if has_libclang "$dir" && has_headers "$dir"; then return 0; fi
    done
    known=$(PATH="$PATH:/usr/sbin:/sbin" ldconfig -p 2>/dev/null |
        sed -n 's|.*=> \(.*/libclang[-.0-9]*so[.0-9]*\)$|\1|p') || known=""
    while read -r dir; do
        if [ -n "$dir" ] && has_headers "$(dirname "$(readlink -f "$dir")")"; then return 0; fi
    done <<<"$known"
    if dir=$(llvm-config --libdir 2>/dev/null) && has_libclang "$dir" && has_headers "$dir"; then
        libclang_path="$dir"
        return 0
    fi
    return 1
}

has_libclang() { compgen -G "$1/libclang*.so*" >/dev/null; }

has_headers() {
    compgen -G "$1/clang/*/include/stddef.h" >/dev/null ||
        compgen -G "/usr/lib/clang/*/include/stddef.h" >/dev/null
}

install_libclang() {
    local log="$cache/apt.log" began=$SECONDS
    say "installing libclang-dev with apt-get (bindgen reads RocksDB's header with it)"
    if ! apt_install libclang-dev || ! find_libclang; then
        fail "libclang is missing and could not be installed from here (see $log). On Debian or" \
            "Ubuntu run 'apt-get install libclang-dev' as root; elsewhere install clang with its" \
            "headers, or set LIBCLANG_PATH to the directory of libclang.so. Then run this again."
    fi
    say "libclang-dev installed in $((SECONDS - began)) s"
}

install_test_programs() {
    local missing=() pair PATH="$PATH:/usr/sbin:/sbin"
    for pair in ip:iproute2 nft:nftables dpkg-shlibdeps:dpkg-dev systemd-analyze:systemd \
        curl:curl python3:python3 shellcheck:shellcheck chromedriver:chromium-driver; do
        command -v "${pair%:*}" >/dev/null || missing+=("${pair#*:}")
    done
    compgen -G '/usr/lib/*/faketime/libfaketime*' >/dev/null || missing+=(libfaketime)
    if [ "${#missing[@]}" = 0 ]; then return 0; fi
    say "installing ${missing[*]} with apt-get, for the tests"
    apt_install "${missing[@]}" || say "note: that failed (see $cache/apt.log), so some tests" \
        "will not run. Install these packages as root to run them."
}

install_vm_programs() {
    local packages=(qemu-system-x86 mmdebstrap debian-archive-keyring e2fsprogs dpkg-dev)
    if dpkg --status "${packages[@]}" >/dev/null 2>&1; then return 0; fi
    say "installing ${packages[*]} with apt-get, for the virtual machine"
    apt_install "${packages[@]}" || fail "That failed; see $cache/apt.log. The check needs Debian."
}

# Debian does not have these, so they come from conda-forge, into $cache/programs.
install_test_servers() {
    local missing=() pair prefix="$cache/programs" verb=create
    for pair in minio:minio-server deno:deno helm:kubernetes-helm prometheus:prometheus \
        ruff:ruff valkey-server:valkey-server; do
        PATH="$prefix/bin:$PATH" command -v "${pair%:*}" >/dev/null || missing+=("${pair#*:}")
    done
    if [ "${#missing[@]}" = 0 ]; then return 0; fi
    if [ -d "$prefix/conda-meta" ]; then verb=install; fi
    say "installing ${missing[*]} with micromamba, for the tests"
    mkdir -p "$cache"
    { command -v micromamba >/dev/null || apt_install micromamba; } &&
        micromamba "$verb" --yes --prefix "$prefix" --override-channels --channel conda-forge \
            "${missing[@]}" >"$cache/micromamba.log" 2>&1 ||
        say "note: that failed (see the logs in $cache), so some tests will not run. Install" \
            "micromamba, or put these programs on the PATH."
}

# Valkey's package has a program named redis-server too, so Redis gets its own prefix and name.
install_redis() {
    local suffix="${1:+-$1}"
    local link="$cache/programs/bin/real-redis-server$suffix" prefix="$cache/redis$suffix"
    if [ -x "$link" ]; then return 0; fi
    say "installing redis-server$suffix with micromamba, for the tests"
    micromamba create --yes --prefix "$prefix" --override-channels --channel conda-forge \
        "redis-server${1:+=$1}" >"$cache/micromamba.log" 2>&1 && mkdir -p "${link%/*}" &&
        ln -sf "$prefix/bin/redis-server" "$link" ||
        say "note: that failed (see the logs in $cache), so some tests will not run."
}

# Debian 12 has it only in the package of the server, which would start a service if installed.
install_promtool() {
    local bin="$cache/programs/bin" scratch
    if PATH="$bin:$PATH" command -v promtool >/dev/null; then return 0; fi
    say "unpacking promtool from Debian's package, for the tests"
    scratch=$(mktemp -d)
    download() { apt-get download promtool || apt-get download prometheus; }
    (cd "$scratch" && { download || { apt-get update && download; }; } &&
        dpkg-deb --extract ./*.deb . && install -D usr/bin/promtool "$bin/promtool") \
        >"$cache/apt.log" 2>&1 ||
        say "note: that failed (see $cache/apt.log), so the alerts will not be tested."
    rm -rf "$scratch"
}

# Installs Debian packages, and writes what apt-get prints to $cache/apt.log.
apt_install() {
    local as_root=()
    if [ "$(id -u)" != 0 ]; then as_root=(sudo); fi
    # Without a terminal nobody can type a password, so sudo must not wait for one.
    if [ "$(id -u)" != 0 ] && ! [ -t 0 ]; then as_root=(sudo -n); fi
    local apt=("${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get)
    local install=("${apt[@]}" install -y --no-install-recommends "$@")
    mkdir -p "$cache"
    {
        command -v apt-get && { "${install[@]}" || { "${apt[@]}" update && "${install[@]}"; }; }
    } >"$cache/apt.log" 2>&1
}

# Fetches the crates for all platforms, because the licence test reads all of their manifests.
fetch_crates() {
    if cargo fetch --locked --offline --quiet 2>/dev/null; then return 0; fi
    say "downloading the crates named in Cargo.lock"
    cargo fetch --locked || fail \
        "The crates named in Cargo.lock could not be fetched (cargo says why above). With no" \
        "network, copy ~/.cargo/registry from a machine that has them."
}

# The version of the crate contains that of RocksDB: 0.19.0+11.8.1.
read_rocksdb_version() {
    version=$(awk '/^name = "librocksdb-sys"$/ { getline; gsub(/version = |"/, ""); print }' \
        Cargo.lock)
    [ -n "$version" ] || fail "Cargo.lock names no librocksdb-sys: is this checkout complete?"
}

# Each find_*_rocksdb sets `rocksdb_dir` and `rocksdb_static`, and succeeds if the library is there.
find_own_rocksdb() {
    [ -n "${ROCKSDB_LIB_DIR:-}" ] || return 1
    rocksdb_dir="$ROCKSDB_LIB_DIR"
    rocksdb_static="${ROCKSDB_STATIC:-}"
    if [ -f "$rocksdb_dir/librocksdb.a" ]; then rocksdb_static=1; fi
    compgen -G "$rocksdb_dir/librocksdb.*" >/dev/null || fail \
        "ROCKSDB_LIB_DIR is $rocksdb_dir, but there is no librocksdb.a or librocksdb.so in" \
        "it. Point it at one, or unset it to have the library built (once) for you."
}

find_prebuilt_rocksdb() {
    prebuilt="$cache/prebuilt-rocksdb-${version#*+}-$target"
    rocksdb_dir="$prebuilt/lib"
    rocksdb_static=""
    [ -f "$prebuilt/complete" ]
}

# The argument is the level of optimisation.
find_compiled_rocksdb() {
    local compiler
    compiler=$($cxx -dumpversion) || fail "The C++ compiler '$cxx' does not start."
    key="librocksdb-$version-$target-${compiler%%.*}-$recipe"
    if [ "$1" = 0 ]; then key="unoptimised-$key"; fi
    rocksdb_dir="$cache/$key/lib"
    rocksdb_static=1
    [ -s "$rocksdb_dir/librocksdb.a" ]
}

install_prebuilt_rocksdb() {
    command -v micromamba >/dev/null || return 1
    lock_cache
    if ! find_prebuilt_rocksdb; then
        say "installing RocksDB ${version#*+} from conda-forge, once for this user"
        rm -rf "$prebuilt"
        # The other variant of the package brings its own allocator.
        if micromamba create --yes --prefix "$prebuilt" --override-channels --channel conda-forge \
            "rocksdb=${version#*+}=*default" >"$cache/micromamba.log" 2>&1 9>&-; then
            touch "$prebuilt/complete"
        else
            say "note: that failed (see $cache/micromamba.log), so RocksDB will be compiled"
        fi
    fi
    exec 9>&-
    find_prebuilt_rocksdb
}

# The lock is held until descriptor 9 is closed.
lock_cache() {
    mkdir -p "$cache"
    exec 9>"$cache/lock"
    if ! flock -n 9; then
        say "another checkout is preparing RocksDB; waiting for it"
        flock 9
    fi
}

# Part of the name in the cache. Increase it when a change to compile_rocksdb changes the library.
recipe=3

# Builds the library, and renames it into the cache when it is complete. So an interrupted build
# never leaves an incomplete library there.
build_rocksdb() {
    local level="$1"
    check_cxx_version
    lock_cache
    if find_compiled_rocksdb "$level"; then
        exec 9>&-
        return 0
    fi
    # Only the holder of the lock builds, so these directories are left from interrupted builds.
    rm -rf "$cache"/build.*
    work=$(mktemp -d "$cache/build.XXXXXX")
    trap abandon_build EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM HUP
    local log="$cache/$key.log" began=$SECONDS
    compile_rocksdb "$log" "$level"
    mkdir "$work/kept"
    mv "$work/lib" "$work/kept/lib"
    rm -rf "${cache:?}/$key"
    mv -T "$work/kept" "$cache/$key"
    exec 9>&-
    trap - EXIT INT TERM HUP
    rm -rf "$work"
    say "RocksDB built in $(((SECONDS - began) / 60)) min $(((SECONDS - began) % 60)) s"
}

# The versions are those that RocksDB's own instructions ask for.
check_cxx_version() {
    printf '#if __GNUC__ < 11 && __clang_major__ < 10\n#error too old\n#endif\n' |
        $cxx -std=c++20 -fsyntax-only -x c++ - || fail \
        "RocksDB needs C++20 (GCC 11, Clang 10 or later), but '$cxx' is version" \
        "$($cxx -dumpversion). Nothing was built. Install a newer compiler, name it in CXX, and" \
        "run this again."
}

# Compiles the sources of the crate librocksdb-sys with the definitions of the crate, but as a few
# files that each include many sources. Otherwise nearly all of the time is spent on parsing the
# same headers 342 times. RocksDB supports such a build (`unity.a` in its Makefile).
compile_rocksdb() {
    local log="$1" level="$2" source lz4 flags jobs began=$SECONDS passed next=30
    source=$(crate_directory librocksdb-sys)
    lz4=$(crate_directory lz4-sys)/liblz4/lib
    [ -f "$source/rocksdb_lib_sources.txt" ] && [ -f "$lz4/lz4.h" ] || fail \
        "The sources of librocksdb-sys $version are not where they were expected ($source, $lz4)." \
        "Point ROCKSDB_LIB_DIR at a RocksDB ${version#*+} of your own."
    write_parts "$source"
    flags=(-std=c++20 "-O$level" -fPIC -ffunction-sections -fdata-sections -w -include cstdint
        -DNDEBUG=1 -DLZ4=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX
        -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT
        -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT
        -DROCKSDB_RANGESYNC_PRESENT
        -I"$source/rocksdb/include" -I"$source/rocksdb" -I"$source" -I"$lz4")
    # The CPU's checksum instructions are faster by an order of magnitude.
    case "$target" in
        x86_64-*) flags+=(-msse4.2 -mpclmul) ;;
        aarch64-*) flags+=(-march=armv8-a+crc+crypto) ;;
    esac
    jobs=$(compile_jobs)
    say "building RocksDB $version with -O$level, once for this user: about" \
        "$(((level ? 20 : 7) / jobs)) min with $jobs compilers at a time (log: $log)"
    # The compilers run in their own session, so that they can be killed together. They do not
    # inherit descriptor 9, the lock: one that outlives this script must not block the next run.
    (
        cd "$work"
        export cxx
        # shellcheck disable=SC2016 # the inner shell expands it
        exec setsid xargs -a parts -P "$jobs" -I PART sh -c \
            'part=$1; shift; $cxx "$@" -c "$part.cc" -o "$part.o.new" && mv "$part.o.new" "$part.o"' \
            sh PART "${flags[@]}" ${CXXFLAGS:-}
    ) </dev/null >"$log" 2>&1 9>&- &
    build=$!
    while kill -0 "$build" 2>/dev/null; do
        sleep 1
        passed=$((SECONDS - began))
        if ((passed >= next)); then
            say "  $(find "$work" -name '*.o' | wc -l) of $PARTS parts compiled after" \
                "$((passed / 60)) min $((passed % 60)) s"
            next=$((passed + 30))
        fi
    done
    wait "$build" || fail \
        "RocksDB did not build; the end of $log says why, and nothing was kept. The usual reason" \
        "is memory: each compiler takes up to 2 GiB, and CARGO_BUILD_JOBS=1 runs only one at a" \
        "time. Otherwise point ROCKSDB_LIB_DIR at a RocksDB ${version#*+} of your own."
    build=""
    mkdir "$work/lib"
    "${AR:-ar}" crs "$work/lib/librocksdb.a" "$work"/*.o >>"$log" 2>&1 ||
        fail "The library could not be created; the end of $log says why."
}

PARTS=8

# Writes part0.cc and so on, which include the sources in their order, and a list of these parts.
write_parts() {
    grep -v -e util/build_version.cc -e '^ *$' "$1/rocksdb_lib_sources.txt" >"$work/sources"
    echo build_version.cc >>"$work/sources"
    awk -v parts="$PARTS" -v all="$(wc -l <"$work/sources")" -v dir="$work" '
        { part = "part" int((NR - 1) * parts / all)
          if (part != last) print part > (dir "/parts")
          last = part
          print "#include \"" $1 "\"" > (dir "/" part ".cc") }' "$work/sources"
}

# Prints the directory of the sources of a crate in Cargo.lock.
crate_directory() {
    cargo metadata --locked --offline --format-version 1 2>/dev/null |
        grep -o "\"manifest_path\":\"[^\"]*/$1[^\"/]*/Cargo.toml\"" |
        sed -n '1s/.*:"\(.*\)\/Cargo.toml"/\1/p'
}

# Prints how many compilers to run at a time: one for each core, if there is enough memory.
compile_jobs() {
    local jobs memory
    jobs="${CARGO_BUILD_JOBS:-$(nproc)}"
    memory=$(awk '/^MemAvailable:/ { print int($2 / 2 / 1024 / 1024) }' /proc/meminfo)
    if ((jobs > memory)); then jobs=$memory; fi
    if ((jobs > PARTS)); then jobs=$PARTS; fi
    if ((jobs < 1)); then jobs=1; fi
    echo "$jobs"
}

abandon_build() {
    if [ -n "${build:-}" ]; then kill -- "-$build" 2>/dev/null || true; fi
    rm -rf "$work"
}

# Writes the file only if it changes, because cargo rebuilds when these variables change.
write_config() {
    local config=".cargo/config.toml" title="# Written by deploy/setup.sh; git ignores it."
    local wanted="$title
[env]
# Builds for tests take their randomness from the kernel and the processor's own source. Measuring
# its jitter was half of the CPU time of a short command. Optimised builds keep that.
AWS_LC_SYS_NO_JITTER_ENTROPY = '1'
ROCKSDB_LIB_DIR = '$rocksdb_dir'"
    if [ -n "$rocksdb_static" ]; then wanted+=$'\nROCKSDB_STATIC = "1"'; fi
    if [ -n "$libclang_path" ]; then wanted+=$'\n'"LIBCLANG_PATH = '$libclang_path'"; fi
    if [ -z "$rocksdb_static" ]; then
        local rpath="['-C', 'link-arg=-Wl,-rpath,$rocksdb_dir']"
        if uses_build_rustflags; then
            wanted+=$'\n\n[build]\n'"rustflags = $rpath"
        else
            wanted+=$'\n\n[target."cfg(all())"]\n'"rustflags = $rpath"$'\n\n[build]'
        fi
        wanted+=$'\n'"rustdocflags = $rpath"
    fi
    if [ -f "$config" ]; then
        local current
        current=$(cat "$config")
        if [ "$current" = "$wanted" ]; then return 0; fi
        [ "${current%%$'\n'*}" = "$title" ] || fail \
            "$config exists and is not this script's, so it was left as it is. Move your settings" \
            "to ~/.cargo/config.toml, remove the file, and run this again."
    fi
    mkdir -p .cargo
    printf '%s\n' "$wanted" >"$config.new"
    mv "$config.new" "$config"
    say "wrote $config"
}

# Cargo joins the rustflags of all [target] tables that match, and uses those of [build] only if
# there are none. So the rpath must be in the same kind of table as the user's own flags, or one
# would hide the other. An empty crate, checked from outside the checkout, shows which kind applies.
uses_build_rustflags() (
    probe=$(mktemp -d)
    trap 'rm -rf "$probe"' EXIT
    printf '[package]\nname = "probe"\n[lib]\npath = "lib.rs"\n[workspace]\n' >"$probe/Cargo.toml"
    touch "$probe/lib.rs"
    toolchain=$(rustc --print sysroot)
    unset RUSTFLAGS CARGO_ENCODED_RUSTFLAGS
    cd -P ..
    RUSTUP_TOOLCHAIN=$toolchain CARGO_BUILD_RUSTFLAGS=--cfg=from_build cargo check --verbose \
        --offline --manifest-path "$probe/Cargo.toml" --target-dir "$probe" >"$probe/log" 2>&1
    grep -q from_build "$probe/log"
)

# The first of these variables that is set replaces the rustflags of all files, even if it is empty.
check_rustflags_variable() {
    local name report=fail
    if [ -n "$rocksdb_static" ]; then return 0; fi
    # The system may find the user's own library without an rpath.
    if [ -n "${ROCKSDB_LIB_DIR:-}" ]; then report=say; fi
    for name in CARGO_ENCODED_RUSTFLAGS RUSTFLAGS; do
        if [ -z "${!name+set}" ]; then continue; fi
        [[ "${!name} ${LD_LIBRARY_PATH:-}" = *"$rocksdb_dir"* ]] || "$report" \
            "$name is set, so cargo ignores the flag that tells the binaries where RocksDB is." \
            "Unset it and put your flags into ~/.cargo/config.toml, or add this flag to it:" \
            "-Clink-arg=-Wl,-rpath,$rocksdb_dir"
        return 0
    done
}

say() { echo "setup: $*"; }

fail() {
    echo >&2
    # Unlike fold, fmt never breaks a long path, which the user may have to copy.
    echo "setup: $*" | fmt -w 96 >&2
    exit 1
}

cache="${XDG_CACHE_HOME:-${HOME:?HOME is not set}/.cache}/starling"

main "$@"
