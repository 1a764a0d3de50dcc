//! The rules for lines, functions and modules in a single file: 1 to 8 and 11 to 13.

use super::StyleViolation;
use super::source::{Source, words};

/// Checks all of these rules for one file.
pub fn check(source: &Source) -> Vec<StyleViolation> {
    let mut found = size(source);
    found.extend(long_functions(source));
    for (at, (line, code)) in source.lines.iter().zip(&source.code).enumerate() {
        let whys = [
            wide(line),
            unfinished(line),
            misnamed_test(code),
            impure(source, code),
        ];
        let more = [clock(source, code), silent(code)];
        let all = whys.into_iter().chain(more).flatten();
        found.extend(all.map(|(rule, why)| StyleViolation::new(&source.path, at, rule, why)));
    }
    for lint in LOCAL_LINTS
        .iter()
        .filter(|(path, _)| *path == source.path)
        .map(|(_, lint)| lint)
    {
        if !source.code.iter().any(|code| code.contains(lint)) {
            found.push(StyleViolation::new(
                &source.path,
                0,
                12,
                format!("`#![deny({lint})]` is missing"),
            ));
            break;
        }
    }
    found
}

/// The number of the violated rule, and an explanation.
type Why = Option<(usize, String)>;

/// Checks rules 1 and 4.
fn size(source: &Source) -> Vec<StyleViolation> {
    let mut found = Vec::new();
    let length = source.lines.len();
    if length > MAX_FILE {
        let why = format!("{length} lines, at most {MAX_FILE}: one idea per file");
        found.push(StyleViolation::new(&source.path, MAX_FILE, 1, why));
    }
    let tests = source.lines.iter().position(|line| line == "mod tests {");
    if let Some(start) = tests.filter(|start| length - start > MAX_TESTS + 2) {
        let why = format!("tests of over {MAX_TESTS} lines go to a sibling tests.rs");
        found.push(StyleViolation::new(&source.path, start, 1, why));
    }
    if !source
        .lines
        .first()
        .is_some_and(|line| line.starts_with("//!"))
    {
        found.push(StyleViolation::new(
            &source.path,
            0,
            4,
            "starts without `//!`, which says what the module does",
        ));
    }
    found
}

/// Checks rule 2. Like clippy it counts the lines of the body that contain code. Clippy does not
/// check this package.
fn long_functions(source: &Source) -> Vec<StyleViolation> {
    let mut found = Vec::new();
    for (at, code) in source.code.iter().enumerate() {
        let indent = code.len() - code.trim_start().len();
        if !words(code).any(|(_, word, after)| word == "fn" && after.starts_with(' ')) {
            continue;
        }
        let closing = format!("{}}}", " ".repeat(indent));
        let mut body = source.code[at..]
            .iter()
            .skip_while(|line| !line.ends_with(['{', ';', '}']));
        if !body.next().is_some_and(|line| line.ends_with('{')) {
            continue; // A declaration, or a body on the same line.
        }
        let inside = body.take_while(|line| **line != closing);
        let length = inside.filter(|line| !line.trim().is_empty()).count();
        if length > MAX_FN {
            let why = format!("a function of {length} lines, at most {MAX_FN}");
            found.push(StyleViolation::new(&source.path, at, 2, why));
        }
    }
    found
}

fn wide(line: &str) -> Why {
    let columns = line.chars().count();
    because(columns > MAX_COLUMNS, 3, || {
        format!("{columns} columns, at most {MAX_COLUMNS}")
    })
}

fn unfinished(line: &str) -> Why {
    let (_, mark, _) = words(line).find(|(_, word, _)| UNFINISHED.contains(word))?;
    because(true, 5, || {
        format!("{mark}: finish it, or open an issue and describe the current state")
    })
}

fn misnamed_test(code: &str) -> Why {
    let is_misnamed = code.trim_start().split("fn ").nth(1)?.starts_with("test_");
    because(is_misnamed, 6, || {
        "name a test after its claim: `dots_are_never_reused`".to_owned()
    })
}

fn impure(source: &Source, code: &str) -> Why {
    let is_banned = |word: &str| IMPURE.contains(&word) || word.starts_with("Udp");
    let (_, word, _) = words(code).find(|(_, word, _)| is_banned(word))?;
    because(source.is_under(PURE), 7, || {
        format!("`{word}` in a pure module: time, randomness and I/O are arguments")
    })
}

fn clock(source: &Source, code: &str) -> Why {
    // In pure modules rule 7 already refuses the type itself.
    let exempt = CLOCKS.contains(&source.path.as_str())
        || source.is_under(PURE)
        || source
            .path
            .split('/')
            .any(|part| part == "tests" || part == "examples");
    let (call, instead) = CLOCK_CALLS.iter().find(|(call, _)| code.contains(call))?;
    because(!exempt, 8, || {
        format!("`{call}` outside of {}: {instead}", CLOCKS.join(", "))
    })
}

fn silent(code: &str) -> Why {
    let is_silent = code.contains("#[allow(") || code.contains("#![allow(");
    because(is_silent, 11, || {
        "disable a lint with `#[expect(.., reason = \"..\")]`".to_owned()
    })
}

fn because(is_broken: bool, rule: usize, why: impl FnOnce() -> String) -> Why {
    is_broken.then(|| (rule, why()))
}

const MAX_FILE: usize = 600;
const MAX_FN: usize = 100;
const MAX_TESTS: usize = 120;
const MAX_COLUMNS: usize = 100;

/// Written in two parts, because this file is checked too.
const UNFINISHED: &[&str] = &[
    concat!("TO", "DO"),
    concat!("FIX", "ME"),
    concat!("XX", "X"),
    concat!("HA", "CK"),
];

/// The pure modules.
const PURE: &[&str] = &[
    "ring/src/",
    "crdt/src/",
    "client/wire/src/",
    "node/common/src/",
    "node/protocol/src/",
];
const IMPURE: &[&str] = &[
    "async",
    "await",
    "tokio",
    "quinn",
    "rocksdb",
    "Instant",
    "SystemTime",
    "getrandom",
];

/// The only files that may read a clock.
const CLOCKS: &[&str] = &[
    "client/src/clock.rs",
    "client/transport/src/clock.rs",
    "node/tools/backup/src/clock.rs",
    "node/tools/views/src/clock.rs",
    "node/runtime/src/clock.rs",
];
const CLOCK_CALLS: &[(&str, &str)] = &[
    (
        "Instant::now",
        "take the time as an argument or ask the clock",
    ),
    (
        "SystemTime::now",
        "take the time as an argument or ask the clock",
    ),
    ("rand::rng", "take a seeded generator as an argument"),
    ("thread_rng", "take a seeded generator as an argument"),
];

/// Lints that are enabled only in certain modules.
const LOCAL_LINTS: &[(&str, &str)] = &[
    ("ring/src/lib.rs", "clippy::wildcard_enum_match_arm"),
    ("node/common/src/lib.rs", "clippy::wildcard_enum_match_arm"),
    (
        "node/protocol/src/lib.rs",
        "clippy::wildcard_enum_match_arm",
    ),
    ("client/wire/src/lib.rs", "clippy::indexing_slicing"),
    ("client/wire/src/lib.rs", "clippy::arithmetic_side_effects"),
];
