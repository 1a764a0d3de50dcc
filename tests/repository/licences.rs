//! Checks the licences and the versions of all dependencies with `cargo metadata`, against two
//! lists in this file. It checks the crates of all platforms, not only those that are compiled
//! here, so `cargo fetch --locked` must have downloaded them; `make setup` does that.

use std::collections::BTreeMap;
use std::env;
use std::process::Command;

use serde_json::Value;

#[test]
fn every_dependency_has_an_accepted_licence() {
    let mut refused = Vec::new();
    for package in packages() {
        let licence = package.licence.as_deref().unwrap_or("no licence field");
        if !is_accepted(licence) {
            refused.push(format!("{} {}: {licence}", package.name, package.version));
        }
    }
    assert!(
        refused.is_empty(),
        "not in ACCEPTED (tests/repository/licences.rs): {refused:#?}"
    );
}

#[test]
fn every_dependency_comes_from_the_public_registry() {
    let foreign: Vec<Package> = packages()
        .into_iter()
        .filter(|package| {
            package
                .source
                .as_deref()
                .is_some_and(|source| source != REGISTRY)
        })
        .collect();
    assert!(
        foreign.is_empty(),
        "dependencies must come from crates.io, because others cannot fetch them: {foreign:#?}"
    );
}

/// A second version of a crate costs compile time, and its types are incompatible with those of the
/// first. Obsolete entries of the list are reported too.
#[test]
fn every_duplicate_dependency_is_listed_with_a_reason() {
    let mut versions: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in packages() {
        versions
            .entry(package.name)
            .or_default()
            .push(package.version);
    }
    versions.retain(|_, versions| versions.len() > 1);
    let listed = |name: &str| DUPLICATES.iter().any(|(listed, _)| *listed == name);
    let new: Vec<_> = versions.iter().filter(|(name, _)| !listed(name)).collect();
    assert!(
        new.is_empty(),
        "crates in several versions that are not in DUPLICATES: {new:?}"
    );
    let gone: Vec<_> = DUPLICATES
        .iter()
        .filter(|(name, _)| !versions.contains_key(*name))
        .collect();
    assert!(
        gone.is_empty(),
        "crates with only one version, to be removed from DUPLICATES: {gone:?}"
    );
}

#[test]
fn spdx_expressions_are_evaluated() {
    assert!(is_accepted("GPL-3.0-only OR MIT"));
    assert!(is_accepted("Unlicense/MIT"));
    assert!(is_accepted("(MIT OR Apache-2.0) AND Unicode-3.0"));
    assert!(is_accepted(
        "Apache-2.0 WITH LLVM-exception OR GPL-2.0-only"
    ));
    assert!(!is_accepted("MIT AND GPL-3.0-only"));
    assert!(!is_accepted(
        "Apache-2.0 AND (GPL-3.0-only OR AGPL-3.0-only)"
    ));
    assert!(!is_accepted("MIT WITH some-exception"));
    assert!(!is_accepted("MIT OR"));
    assert!(!is_accepted(""));
}

/// A package in the lock file.
#[derive(Debug)]
struct Package {
    name: String,
    version: String,
    licence: Option<String>,
    /// `None` for the crates of this workspace.
    source: Option<String>,
}

fn packages() -> Vec<Package> {
    let cargo = env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let output = Command::new(cargo)
        .args(["metadata", "--format-version", "1", "--offline", "--locked"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo can be run");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "run `cargo fetch --locked` first: {errors}"
    );
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    let packages = metadata["packages"]
        .as_array()
        .expect("the metadata has a list of packages");
    let text = |value: &Value| value.as_str().map(str::to_owned);
    packages
        .iter()
        .map(|package| Package {
            name: text(&package["name"]).expect("a package has a name"),
            version: text(&package["version"]).expect("a package has a version"),
            licence: text(&package["license"]),
            source: text(&package["source"]),
        })
        .collect()
}

/// Returns whether accepted licences satisfy an SPDX expression. Old crates write `/` instead of
/// `OR`.
fn is_accepted(expression: &str) -> bool {
    let spaced = expression
        .replace('/', " OR ")
        .replace('(', " ( ")
        .replace(')', " ) ");
    let mut parser = SpdxParser {
        words: spaced.split_whitespace().collect(),
        at: 0,
    };
    let accepted = parser.any();
    accepted && parser.at == parser.words.len()
}

/// A recursive-descent parser: `any = all (OR all)*`, `all = one (AND one)*`, `one = ( any ) | name
/// [WITH exception]`.
struct SpdxParser<'a> {
    words: Vec<&'a str>,
    at: usize,
}

impl<'a> SpdxParser<'a> {
    fn any(&mut self) -> bool {
        let mut accepted = self.all();
        while self.take("OR") {
            // Parse the whole expression even if the result is already known.
            accepted |= self.all();
        }
        accepted
    }

    fn all(&mut self) -> bool {
        let mut accepted = self.one();
        while self.take("AND") {
            accepted &= self.one();
        }
        accepted
    }

    fn one(&mut self) -> bool {
        if self.take("(") {
            let accepted = self.any();
            return self.take(")") && accepted;
        }
        let mut name = self.next().to_owned();
        if self.take("WITH") {
            name = format!("{name} WITH {}", self.next());
        }
        ACCEPTED.contains(&name.as_str())
    }

    fn take(&mut self, word: &str) -> bool {
        let is_next = self.words.get(self.at) == Some(&word);
        self.at += usize::from(is_next);
        is_next
    }

    /// Returns the next word, or an empty one at the end.
    fn next(&mut self) -> &'a str {
        self.at += 1;
        self.words.get(self.at - 1).copied().unwrap_or_default()
    }
}

/// Licences that are compatible with distributing Starling under Apache-2.0.
const ACCEPTED: &[&str] = &[
    "0BSD",
    "Apache-2.0",
    "Apache-2.0 WITH LLVM-exception",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "BSL-1.0",
    "CDLA-Permissive-2.0",
    "ISC",
    "MIT",
    "MIT-0",
    "Unicode-3.0",
    "Zlib",
];

/// Crates that the lock file contains in several versions, with the reason.
const DUPLICATES: &[(&str, &str)] = &[
    ("base64", "boon needs 0.22"),
    ("crypto-common", "follows digest"),
    (
        "digest",
        "of object_store's checksums, crc-fast needs 0.10 and md-5 0.11",
    ),
    ("itertools", "bindgen needs 0.13, object_store 0.15"),
    ("synstructure", "follows syn; build time only"),
    ("windows-link", "follows windows-sys; on Windows only"),
    (
        "getrandom",
        "ring (the cryptography) needs 0.2, all others 0.4",
    ),
    ("shlex", "bindgen needs 1, cc needs 2; build time only"),
    (
        "syn",
        "bindgen and the ASN.1 derives need 2, the other derives 3; build time only",
    ),
    (
        "untrusted",
        "aws-lc-rs (the cryptography) needs 0.7, rustls-webpki 0.9",
    ),
    (
        "windows-sys",
        "ring needs 0.52, fd-lock 0.59, the rest 0.61; on Windows only",
    ),
];

const REGISTRY: &str = "registry+https://github.com/rust-lang/crates.io-index";
