//! Finds the `starling` binary and the client's examples, and builds them if necessary.
//!
//! Cargo passes the path of a binary only to tests of the package that defines it, and these tests
//! are in another package. So this module runs `cargo build` with the profile, features and target
//! directory of the running test. That is quick if the binary is already built. `STARLING_BINARY`
//! selects another binary, and `STARLING_EXAMPLES` a directory with the examples.

use std::env;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, bail};
use serde_json::Value;

/// Returns the path of the `starling` binary, and builds it at the first call.
///
/// # Errors
/// If cargo cannot build it; the error contains cargo's output.
pub fn starling() -> anyhow::Result<PathBuf> {
    static BUILT: OnceLock<Result<Built, String>> = OnceLock::new();
    match env::var_os("STARLING_BINARY") {
        Some(binary) => Ok(PathBuf::from(binary)),
        None => executable(&BUILT, "--bin=starling", "starling"),
    }
}

/// Returns the path of one of the client's examples, and builds it at the first call.
///
/// # Errors
/// If cargo cannot build it, or there is no example of that name.
pub fn example(name: &str) -> anyhow::Result<PathBuf> {
    static BUILT: OnceLock<Result<Built, String>> = OnceLock::new();
    match env::var_os("STARLING_EXAMPLES") {
        Some(directory) => Ok(Path::new(&directory).join(name)),
        None => executable(&BUILT, "--examples", name),
    }
}

fn executable(
    built: &'static OnceLock<Result<Built, String>>,
    targets: &str,
    name: &str,
) -> anyhow::Result<PathBuf> {
    let built = built.get_or_init(|| build(targets).map_err(|error| format!("{error:#}")));
    let built = built.as_ref().map_err(anyhow::Error::msg)?;
    let found = built.iter().find(|(built, _)| built == name);
    let (_, path) = found.with_context(|| format!("cargo did not build {name}"))?;
    Ok(path.clone())
}

/// Names of cargo targets and the paths of their executables.
type Built = Vec<(String, PathBuf)>;

/// Builds targets of the whole workspace. With that selection cargo resolves the same features as
/// `cargo test --workspace`, so no dependency is compiled twice.
fn build(targets: &str) -> anyhow::Result<Built> {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
        .args(["build", "--workspace", "--locked"])
        // Compiler messages go to stderr and are shown if the build fails.
        .arg("--message-format=json-render-diagnostics")
        .arg(targets);
    if !cfg!(feature = "jemalloc") {
        command.arg("--no-default-features");
    }
    if cfg!(feature = "rocksdb") {
        command.arg("--features=rocksdb");
    }
    let profile = profile_directory()?;
    // The profiles `test` and `dev` share the directory `debug`.
    let name = profile.file_name().filter(|&name| name != "debug");
    command
        .arg("--profile")
        .arg(name.unwrap_or("test".as_ref()));
    let target = profile.parent().context("a profile is in a target")?;
    command.env("CARGO_TARGET_DIR", target);
    // Set for this test by the cargo that runs it. Other builds do not have them, so the nested
    // build must not inherit them.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    let output = command.output().context("cannot run cargo")?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("`cargo build {targets}` failed: {errors}");
    }
    Ok(executables(&String::from_utf8_lossy(&output.stdout)))
}

/// Returns the executables named in cargo's JSON messages, which are one per line.
fn executables(messages: &str) -> Built {
    let executable = |line: &str| {
        let message: Value = serde_json::from_str(line).ok()?;
        let file = message.get("executable")?.as_str()?;
        let name = message.get("target")?.get("name")?.as_str()?;
        Some((name.to_owned(), PathBuf::from(file)))
    };
    messages.lines().filter_map(executable).collect()
}

/// Returns a directory such as `target/debug`, two directories above the test in `deps`.
fn profile_directory() -> anyhow::Result<PathBuf> {
    let test = env::current_exe().context("this test has no path")?;
    let directory = test.ancestors().nth(2);
    Ok(directory.context("tests are in target/*/deps")?.to_owned())
}

/// Returns a program that `deploy/setup.sh tests` installs, or that is on the `PATH`. Without one,
/// it says that the test is skipped.
///
/// # Errors
/// If that cannot be printed.
pub fn outside_program(name: &str) -> anyhow::Result<Option<PathBuf>> {
    let home = env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache"));
    let cache = env::var_os("XDG_CACHE_HOME").map(PathBuf::from).or(home);
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = cache
        .map(|cache| cache.join("starling/programs/bin"))
        .into_iter()
        .chain(env::split_paths(&path));
    let found = folders
        .map(|folder| folder.join(name))
        .find(|path| path.is_file());
    if found.is_none() {
        print_notice(&format!(
            "SKIPPED a test with {name}: run `deploy/setup.sh tests`"
        ))?;
    }
    Ok(found)
}

/// Prints a message to stderr directly, because the test harness hides the output of passing tests.
///
/// # Errors
/// If that fails.
pub fn print_notice(message: &str) -> anyhow::Result<()> {
    writeln!(io::stderr(), "{message}").context("cannot write to stderr")
}

#[cfg(test)]
mod tests {
    use super::{PathBuf, executables};

    #[test]
    fn executables_are_read_from_cargos_messages() {
        let messages = "{\"reason\":\"compiler-artifact\",\"target\":{\"name\":\"starling\"},\
                        \"executable\":\"/t/starling\"}\nnot json\n\
                        {\"reason\":\"compiler-artifact\",\"executable\":null}\n";
        let expected = vec![("starling".to_owned(), PathBuf::from("/t/starling"))];
        assert_eq!(executables(messages), expected);
    }
}
