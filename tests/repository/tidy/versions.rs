//! Rule 20: the client's crates ask for the versions that they are tested with.
//!
//! A program that uses the client has a lock file of its own. Cargo keeps an older version there
//! unless the client asks for a newer one, and the client may not compile with the older one.

use std::fs;
use std::path::Path;

use super::StyleViolation;

pub fn check(root: &Path) -> Vec<StyleViolation> {
    compare(|path| fs::read_to_string(root.join(path)).expect("the file exists"))
}

/// Follows the dependencies from the client through the workspace.
fn compare(read: impl Fn(&str) -> String) -> Vec<StyleViolation> {
    let (workspace, lock) = (read("Cargo.toml"), read("Cargo.lock"));
    let mut violations = Vec::new();
    let mut folders = vec!["client"];
    while let Some(folder) = folders.pop() {
        for name in dependencies(&read(&format!("{folder}/Cargo.toml"))) {
            let mut lines = workspace.lines().enumerate();
            let (number, line) = lines
                .find(|(_, line)| line.starts_with(&format!("{name} = ")))
                .expect("the workspace declares every dependency");
            if let Some(path) = quoted_after(line, "path = ") {
                folders.push(path);
                continue;
            }
            let asked = quoted_after(line, "version = ").or_else(|| quoted_after(line, " = "));
            let locked = locked_versions(&lock, name);
            if !asked.is_some_and(|asked| locked.contains(&asked)) {
                let why = format!("the client is tested with {name} {}", locked.join(" or "));
                violations.push(StyleViolation::new("Cargo.toml", number, 20, why));
            }
        }
    }
    violations.sort();
    violations.dedup();
    violations
}

/// Returns the names of a crate's dependencies on any platform, without those of its tests.
fn dependencies(manifest: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut is_wanted = false;
    for line in manifest.lines() {
        if line.starts_with('[') {
            is_wanted = line.ends_with("dependencies]") && !line.ends_with("dev-dependencies]");
        } else if is_wanted && !line.starts_with('#') {
            names.extend(line.split_once(['.', ' ']).map(|(name, _)| name));
        }
    }
    names
}

/// Returns the versions of a crate in `Cargo.lock`, without their build metadata.
fn locked_versions<'a>(lock: &'a str, name: &str) -> Vec<&'a str> {
    lock.split("[[package]]")
        .filter(|package| quoted_after(package, "name = ") == Some(name))
        .filter_map(|package| quoted_after(package, "version = ")?.split('+').next())
        .collect()
}

fn quoted_after<'a>(text: &'a str, label: &str) -> Option<&'a str> {
    text.split_once(label)?.1.split('"').nth(1)
}

#[test]
fn a_dependency_of_the_client_must_name_its_locked_version() {
    let violations = |asked: &str| {
        compare(|path| match path {
            "Cargo.toml" => format!("net = {{ path = \"net\" }}\nquic = {asked}\n"),
            "Cargo.lock" => "[[package]]\nname = \"quic\"\nversion = \"1.2.3\"\n".to_owned(),
            "client/Cargo.toml" => "[dependencies]\nnet.workspace = true\n".to_owned(),
            _ => "[dependencies]\nquic.workspace = true\n[dev-dependencies]\nx = 1".to_owned(),
        })
    };
    assert_eq!(violations(r#""1.2.3""#), []);
    assert_eq!(violations(r#"{ version = "1.2.3" }"#), []);
    let why = "the client is tested with quic 1.2.3";
    let expected = [StyleViolation::new("Cargo.toml", 1, 20, why)];
    assert_eq!(violations(r#""1.2""#), expected);
}
