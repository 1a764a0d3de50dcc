//! The rules for the whole tree: 13 (dependencies between crates), 14 (files at the top), 15 (the
//! table of invariants) and 16 (the tests that show the rows of `docs/data-types.md`).

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::source::words;
use super::{StyleViolation, entries, name_of};

/// Checks all of these rules.
pub fn check(root: &Path) -> Vec<StyleViolation> {
    let mut found = top_level(root);
    for (krate, own, banned) in CRATES {
        let path = format!("{krate}/Cargo.toml");
        let manifest = fs::read_to_string(root.join(&path)).unwrap_or_default();
        found.extend(dependencies(&path, &manifest, own, banned));
    }
    found.extend(invariants(root));
    found.extend(semantics(root));
    found
}

/// Checks rule 13 for all dependencies in a manifest.
fn dependencies(path: &str, manifest: &str, own: &[&str], banned: &[&str]) -> Vec<StyleViolation> {
    let mut found = Vec::new();
    let mut section = "";
    for (at, line) in manifest.lines().enumerate() {
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']);
        }
        let name = line.split(['.', ' ', '=']).next().unwrap_or_default();
        if !section.ends_with("dependencies") || name.is_empty() {
            continue;
        }
        let is_foreign_family = FAMILY.contains(&name) && !own.contains(&name);
        if is_foreign_family || banned.contains(&name) {
            let why = format!("this crate must not depend on {name} (see ARCHITECTURE.md)");
            found.push(StyleViolation::new(path, at, 13, why));
        }
    }
    found
}

/// Checks rule 14. Hidden files are allowed, because tools need them.
fn top_level(root: &Path) -> Vec<StyleViolation> {
    let mut found = Vec::new();
    for path in entries(root) {
        let name = name_of(&path);
        let allowed = if path.is_dir() {
            TOP_FOLDERS
        } else {
            TOP_FILES
        };
        if !name.starts_with('.') && !allowed.contains(&name.as_str()) {
            found.push(StyleViolation::new(
                &name,
                0,
                14,
                "does not belong at the top of the tree",
            ));
        }
    }
    found
}

/// Checks rule 15: `mod.rs` must contain the name of each invariant in its declaration and in the
/// table.
fn invariants(root: &Path) -> Vec<StyleViolation> {
    let folder = "tests/simulator/src/invariants";
    let table = fs::read_to_string(root.join(folder).join("mod.rs")).unwrap_or_default();
    let mut found = Vec::new();
    for path in entries(&root.join(folder)) {
        let file = name_of(&path);
        let name = file.trim_end_matches(".rs");
        let is_listed = table.lines().any(|line| {
            let is_declaration = line.trim_end().ends_with(&format!("mod {name};"));
            !is_declaration && words(line).any(|(_, word, _)| word == name)
        });
        if name != "mod" && name != "tests" && !is_listed {
            let why = format!("is missing from the table of {folder}/mod.rs, so it never runs");
            found.push(StyleViolation::new(&format!("{folder}/{file}"), 0, 15, why));
        }
    }
    found
}

/// Checks rule 16: a test must repeat each row of the tables in `docs/data-types.md` in its doc
/// comment, after the heading of the section, and the page must have each row that a test repeats.
fn semantics(root: &Path) -> Vec<StyleViolation> {
    let text = fs::read_to_string(root.join(DATA_TYPES)).unwrap_or_default();
    let rows = rows(&text);
    let mut found = Vec::new();
    let mut shown = BTreeSet::new();
    for path in SEMANTICS
        .iter()
        .flat_map(|folder| entries(&root.join(folder)))
    {
        let source = fs::read_to_string(&path).unwrap_or_default();
        for (at, row) in repeated_rows(&source) {
            if !rows.iter().any(|(_, known)| known == row) {
                let path = path.strip_prefix(root).unwrap_or(&path).to_string_lossy();
                let why = format!("{DATA_TYPES} has no such row");
                found.push(StyleViolation::new(&path, at, 16, why));
            }
            shown.insert(row.to_owned());
        }
    }
    for (at, row) in rows.iter().filter(|(_, row)| !shown.contains(row)) {
        let why = format!("no test in {SEMANTICS:?} has the doc comment `/// {row}`");
        found.push(StyleViolation::new(DATA_TYPES, *at, 16, why));
    }
    found
}

/// Returns the rows of all tables, each after the heading of its section, with their lines. The
/// table above the first section is not about semantics.
fn rows(text: &str) -> Vec<(usize, String)> {
    let lines: Vec<&str> = text.lines().collect();
    let is_rule = |at: usize| lines.get(at).is_some_and(|line| line.starts_with("|---"));
    let mut found = Vec::new();
    let mut section = None;
    for (at, line) in lines.iter().enumerate() {
        section = line.strip_prefix("## ").or(section);
        let is_row = line.starts_with("| ") && !is_rule(at + 1);
        if let Some(section) = section.filter(|_| is_row) {
            found.push((at, format!("{section} {line}")));
        }
    }
    found
}

/// Returns the rows that the tests of a source repeat in their doc comments, with their lines.
fn repeated_rows(source: &str) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    let mut comment = Vec::new();
    for (at, line) in source.lines().enumerate() {
        if let Some(text) = line.strip_prefix("/// ") {
            comment.push((at, text));
        } else {
            let comment = comment.drain(..).filter(|_| line == "#[test]");
            found.extend(comment.filter(|(_, text)| text.contains(" | ") && text.ends_with(" |")));
        }
    }
    found
}

#[test]
fn rows_are_found_on_the_page_and_at_tests() {
    let page = "| I want | kind |\n|---|---|\n| tags | `set` |\n\n## `set`\n\n\
                | concurrent | result |\n|---|---|\n| add, add | one |\n";
    let row = "`set` | add, add | one |";
    assert_eq!(rows(page), [(8, row.to_owned())]);
    let source =
        format!("/// Helps.\n/// {row}\nfn helps() {{}}\n\n/// {row}\n#[test]\nfn t() {{}}\n");
    assert_eq!(repeated_rows(&source), [(4, row)]);
}

#[test]
fn forbidden_dependencies_are_found() {
    let manifest = "[dependencies]\nring.workspace = true\nserde = \"1\"\n\n[dev-dependencies]\n\
                    tokio = { workspace = true }\n\n[lints]\nworkspace = true\n";
    let found = dependencies("crdt/Cargo.toml", manifest, &[], RUNTIME);
    let lines: Vec<usize> = found.iter().map(|violation| violation.line).collect();
    assert_eq!(lines, [2, 6]);
}

/// Each crate, the crates of this workspace that it may depend on, and other crates that it must
/// not.
const CRATES: &[(&str, Names, Names)] = &[
    ("ring", &[], RUNTIME),
    ("crdt", &[], RUNTIME),
    ("client/wire", &["ring"], RUNTIME),
    ("client/transport", &["ring", "wire"], &["rocksdb", "axum"]),
    (
        "client",
        &["ring", "wire", "transport"],
        &["rocksdb", "axum"],
    ),
    ("node/common", &["ring", "wire"], RUNTIME),
    (
        "node/protocol",
        &["ring", "crdt", "wire", "common"],
        RUNTIME,
    ),
    ("node/atomic_file", &[], RUNTIME),
    (
        "node/store",
        &["ring", "crdt", "wire", "protocol", "atomic_file"],
        &["tokio", "quinn"],
    ),
    (
        "node/runtime",
        &[
            "ring",
            "crdt",
            "wire",
            "transport",
            "protocol",
            "process",
            "store",
        ],
        &["rocksdb"],
    ),
    ("node/process", &[], &["tokio"]),
    (
        "node/tools/backup",
        &["ring", "starling", "common"],
        &["rocksdb", "axum"],
    ),
    (
        "node/tools/views",
        &["ring", "starling", "common"],
        &["rocksdb", "axum", "clap"],
    ),
    (
        "node/tools/client_commands",
        &[
            "ring",
            "crdt",
            "starling",
            "common",
            "atomic_file",
            "backup",
            "views",
            "redis_front",
        ],
        &["rocksdb"],
    ),
    ("node/fronts/listener", &["views"], &["rocksdb", "axum"]),
    (
        "node/fronts/gateway",
        &[
            "ring",
            "starling",
            "common",
            "process",
            "views",
            "listener",
            "redis_front",
        ],
        &["rocksdb"],
    ),
    (
        "node/fronts/redis",
        &["starling", "process", "views", "listener"],
        &["rocksdb"],
    ),
    (
        "node/tools/authority",
        &["ring", "transport", "atomic_file"],
        &["rocksdb", "axum"],
    ),
    (
        "node/testing",
        &[
            "ring",
            "starling",
            "protocol",
            "store",
            "runtime",
            "authority",
        ],
        &["rocksdb"],
    ),
    ("node", FAMILY, &["rocksdb"]),
    ("tests", FAMILY, &["rocksdb"]),
    (
        "tests/simulator",
        &[
            "ring",
            "crdt",
            "wire",
            "transport",
            "common",
            "protocol",
            "store",
            "runtime",
            "backup",
        ],
        &["rocksdb"],
    ),
    ("tests/simulator/models", FAMILY, &["rocksdb"]),
    ("tests/repository", &[], RUNTIME),
];
type Names = &'static [&'static str];

/// The page with the results of concurrent writes.
const DATA_TYPES: &str = "docs/data-types.md";

/// The folders of the tests that show them.
const SEMANTICS: [&str; 3] = [
    "crdt/tests/semantics",
    "node/protocol/src/vnode/core/tests",
    "node/protocol/src/service/api/tests",
];

const FAMILY: &[&str] = &[
    "ring",
    "crdt",
    "wire",
    "transport",
    "starling",
    "common",
    "protocol",
    "atomic_file",
    "process",
    "store",
    "runtime",
    "backup",
    "views",
    "client_commands",
    "listener",
    "gateway",
    "redis_front",
    "authority",
    "starling-node",
];
const RUNTIME: &[&str] = &[
    "tokio",
    "tokio-util",
    "quinn",
    "rocksdb",
    "rustls",
    "getrandom",
    "libc",
    "axum",
];

const TOP_FOLDERS: &[&str] = &[
    "client", "crdt", "deploy", "docs", "node", "ring", "target", "tests",
];
const TOP_FILES: &[&str] = &[
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "Makefile",
    "README.md",
    "clippy.toml",
    "rust-toolchain.toml",
    "rustfmt.toml",
];
