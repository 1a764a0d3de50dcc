//! `deploy/setup.sh` on machines unlike this one. It runs in a temporary checkout of one empty
//! crate, so it can neither download nor compile RocksDB.

use std::process::Command;

use crate::tidy::root;

#[test]
fn the_compiler_gets_both_the_rpath_and_the_users_own_flags() {
    for table in ["build", "target.$triple", "target.'cfg(unix)'"] {
        let output = run(&format!(
            r#"printf '%s\n' "[{table}]" 'rustflags = ["--cfg=own"]' >"$CARGO_HOME/config.toml"
               deploy/setup.sh && cargo check --verbose"#
        ));
        assert!(output.contains("--cfg=own"), "{table}: {output}");
        assert!(output.contains("-rpath,"), "{table}: {output}");
    }
}

#[test]
fn a_variable_that_hides_the_rpath_is_named_with_its_remedy() {
    for name in ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS"] {
        let output = run(&format!("! {name}= deploy/setup.sh"));
        assert!(output.contains(&format!("{name} is set")), "{output}");
        run(&format!(
            "{name}=$({name}= deploy/setup.sh 2>&1 | grep -o -e '-Clink.*') deploy/setup.sh"
        ));
    }
}

#[test]
fn a_mac_and_an_old_compiler_are_refused_with_the_true_reason() {
    let output = run("fake uname 'echo Darwin'; ! deploy/setup.sh");
    assert!(output.contains("need Linux"), "{output}");
    let output =
        run("fake c++ '[ $1 = -dumpversion ] && echo 9'; ! deploy/setup.sh optimised true");
    assert!(output.contains("needs C++20"), "{output}");
}

/// Runs a script in a new checkout, and returns its output. The script must succeed.
fn run(script: &str) -> String {
    let is_needed = |name: &str| ["PATH", "HOME"].contains(&name) || name.starts_with("RUSTUP_");
    let output = Command::new("bash")
        .args(["-euc", &format!("{CHECKOUT}{script}")])
        .env_clear()
        .envs(std::env::vars().filter(|(name, _)| is_needed(name)))
        .current_dir(root())
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{script}: {text}");
    text
}

const CHECKOUT: &str = r#"
    exec 2>&1
    home=$(mktemp -d)
    trap 'rm -rf "$home"' EXIT
    triple=$(rustc -vV | sed -n 's/^host: //p')
    prebuilt=$home/starling/prebuilt-rocksdb-1-$triple
    mkdir -p "$home"/{bin,checkout/src} "$prebuilt"
    cp --parents deploy/setup.sh rust-toolchain.toml "$home/checkout"
    cd "$home/checkout"
    touch src/lib.rs "$prebuilt/complete" "$home/libclang.so"
    export CARGO_HOME=$home XDG_CACHE_HOME=$home LIBCLANG_PATH=$home PATH=$home/bin:$PATH
    printf '[package]\nname = "librocksdb-sys"\nversion = "0.1.0+1"\n[workspace]\n' >Cargo.toml
    cargo generate-lockfile --offline
    fake() { printf '#!/bin/sh\n%s\n' "$2" >"$home/bin/$1"; chmod +x "$home/bin/$1"; }
"#;
