//! The tidy test: checks the rules of CONTRIBUTING.md that a program can check.
//!
//! Each violation is printed as `path:line: rule N — why`, where N is the number of the rule. What
//! rustfmt and clippy check is not checked again. The test uses only the standard library and reads
//! code line by line, which works because `cargo fmt --check` runs first.

use std::fmt::{self, Display};
use std::fs;
use std::path::{Path, PathBuf};

mod imports;
mod lines;
mod links;
mod manual;
mod source;
mod structure;
mod tree;
mod versions;
mod words;

use source::Source;

/// A violation of a rule.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct StyleViolation {
    path: String,
    line: usize,
    rule: usize,
    why: String,
}

impl StyleViolation {
    /// Creates a violation. `line` counts from 0, the printed line from 1.
    fn new(path: &str, line: usize, rule: usize, why: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            line: line + 1,
            rule,
            why: why.into(),
        }
    }
}

impl Display for StyleViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}:{}: rule {} — {}",
            self.path, self.line, self.rule, self.why
        )
    }
}

#[test]
fn the_tree_is_tidy() {
    let root = root();
    let mut violations = tree::check(&root);
    let read = |path: &PathBuf| Source::read(&root, path);
    let sources: Vec<Source> = rust_files(&root).iter().map(read).collect();
    violations.extend(sources.iter().flat_map(check_file));
    violations.extend(structure::check(&sources));
    violations.extend(versions::check(&root));
    violations.extend(manual::check(&root));
    violations.sort();
    let report: String = violations
        .iter()
        .map(|violation| format!("\n  {violation}"))
        .collect();
    assert!(
        violations.is_empty(),
        "{} violations (see CONTRIBUTING.md):{report}",
        violations.len()
    );
}

/// CONTRIBUTING.md must explain every rule that the checks name.
#[test]
fn every_rule_is_explained() {
    let guide = fs::read_to_string(root().join("CONTRIBUTING.md")).expect("the guide exists");
    for rule in 1..=RULES {
        let heading = format!("\n{rule}. **");
        assert!(
            guide.contains(&heading),
            "CONTRIBUTING.md has no rule {rule}"
        );
    }
}

#[test]
fn each_rule_finds_its_violation() {
    for (path, body, rule) in CASES {
        assert_broken(path, &format!("//! Doc.\n{body}\n"), *rule);
    }
    assert_broken("client/src/a.rs", "fn no_doc() {}\n", 4);
}

#[test]
fn files_functions_and_lines_have_a_maximum_size() {
    let path = "ring/src/a.rs";
    assert_broken(path, &"//! Doc.\n".repeat(601), 1);
    let long_tests = "    // Why.\n".repeat(121);
    assert_broken(
        path,
        &format!("//! Doc.\nmod tests {{\n{long_tests}}}\n"),
        1,
    );
    let long_body = "    g();\n".repeat(101);
    assert_broken(path, &format!("//! Doc.\nfn f(\n) {{\n{long_body}}}\n"), 2);
    assert_broken(path, &format!("//! {}\n", "x".repeat(100)), 3);
}

#[test]
fn comments_and_strings_are_not_checked_as_code() {
    let text = r##"//! No async here.


use bytes::Bytes;

pub use crate::b;
use ring::b;

/// tokio is elsewhere: `'a` is no literal.
const A: &'a str = "async \
    tokio \" quinn";
const B: &str = r#"a "tokio" "#;
const C: char = '"';
/* async */ const D: u8 = b'\'';
"##;
    assert_eq!(check_file(&Source::new("ring/src/a.rs", text)), []);
}

fn assert_broken(path: &str, text: &str, rule: usize) {
    let found = check_file(&Source::new(path, text));
    let rules: Vec<usize> = found.iter().map(|violation| violation.rule).collect();
    assert_eq!(rules, [rule], "{path}: {text}");
}

/// Checks all rules that concern a single file.
fn check_file(source: &Source) -> Vec<StyleViolation> {
    let mut violations = lines::check(source);
    violations.extend(imports::check(source));
    violations.extend(words::check(source));
    violations
}

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns all `.rs` files except those in hidden folders and in the output of a build, sorted.
fn rust_files(root: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut folders = vec![root.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for path in entries(&folder) {
            let name = name_of(&path);
            let is_output = name == "target" && folder.join("Cargo.toml").is_file();
            if path.is_dir() && !is_output && !name.starts_with('.') {
                folders.push(path);
            } else if path.is_file() && name.ends_with(".rs") {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

/// Returns the entries of a folder, or none if it does not exist.
fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .collect()
}

fn name_of(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

/// The number of rules in CONTRIBUTING.md that have a check.
const RULES: usize = 21;

/// A path, the text after the first line, and the rule that it violates.
const CASES: &[(&str, &str, usize)] = &[
    ("ring/src/a.rs", concat!("// TO", "DO: later."), 5),
    ("ring/src/a.rs", "fn test_it() {}", 6),
    ("ring/src/a.rs", "async fn f() {}", 7),
    (
        "node/protocol/src/a.rs",
        "let s = std::net::UdpSocket::bind(a);",
        7,
    ),
    ("node/runtime/src/a.rs", "let now = Instant::now();", 8),
    ("client/src/a.rs", "struct HintShelf;", 9),
    ("client/src/a.rs", "enum Status {\n        Shelf,\n}", 9),
    ("client/src/a.rs", "fn take_shelf() {}", 9),
    ("client/src/tending.rs", "fn f() {}", 9),
    ("client/src/a.rs", concat!("// Who", "ever asks."), 9),
    ("client/src/a.rs", concat!("// See `model", ".py`."), 17),
    ("client/src/a.rs", "use std::fs;\nuse bytes::Bytes;", 10),
    ("client/src/a.rs", "use crate::a;\n\nuse bytes::Bytes;", 10),
    ("client/src/a.rs", "use std::fs;\n\nuse std::io;", 10),
    ("client/src/a.rs", "#[allow(dead_code)]\nfn f() {}", 11),
    ("client/wire/src/lib.rs", "mod a;", 12),
];
