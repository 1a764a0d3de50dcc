//! Rule 10: imports stand in up to three blocks, separated by blank lines: the standard library,
//! other crates, and the crates of this workspace. Stable rustfmt sorts the imports of a block, but
//! does not arrange the blocks.

use super::StyleViolation;
use super::source::{Source, words};

/// Where an imported item comes from, in the order of the blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    Std,
    External,
    Own,
}

/// Checks the private imports at the top level of a file. Re-exports are part of a module's
/// interface and may stand anywhere. Imports inside functions and test modules are not checked.
pub fn check(source: &Source) -> Vec<StyleViolation> {
    let modules: Vec<&str> = source
        .code
        .iter()
        .filter_map(|code| declared_module(code))
        .collect();
    let mut found = Vec::new();
    let mut last: Option<Origin> = None;
    let mut is_new_block = true;
    let mut is_inside_import = false;
    for (at, code) in source.code.iter().enumerate() {
        if is_inside_import || is_reexport(code) {
            is_inside_import = !code.ends_with(';');
        } else if let Some(path) = code.strip_prefix("use ").filter(|path| path.contains("::")) {
            let origin = origin(path, &modules);
            if let Some(why) = last.and_then(|last| misplaced(last, origin, is_new_block)) {
                found.push(StyleViolation::new(&source.path, at, 10, why));
            }
            last = Some(origin);
            is_new_block = false;
            is_inside_import = !code.ends_with(';');
        } else if !code.starts_with("#[") {
            is_new_block = true;
        }
    }
    found
}

fn is_reexport(code: &str) -> bool {
    code.starts_with("pub") && words(code).any(|(_, word, _)| word == "use")
}

fn misplaced(last: Origin, origin: Origin, is_new_block: bool) -> Option<&'static str> {
    if origin < last {
        Some("imports are out of order: std, then other crates, then our own")
    } else if origin == last && is_new_block {
        Some("each origin has one block: std, other crates, our own")
    } else if origin != last && !is_new_block {
        Some("a blank line separates std, other crates and our own")
    } else {
        None
    }
}

fn origin(path: &str, modules: &[&str]) -> Origin {
    let first = words(path).next().map_or("", |(_, word, _)| word);
    if ["std", "core", "alloc"].contains(&first) {
        Origin::Std
    } else if FAMILY.contains(&first) || modules.contains(&first) {
        Origin::Own
    } else {
        Origin::External
    }
}

/// Returns the name of a module that a line declares, such as `mod a;`. Imports may start with it.
fn declared_module(code: &str) -> Option<&str> {
    let (_, _, after) =
        words(code).find(|(_, word, after)| *word == "mod" && after.starts_with(' '))?;
    words(after).next().map(|(_, name, _)| name)
}

/// The crates of this workspace, and the keywords for the current one.
const FAMILY: &[&str] = &[
    "ring",
    "crdt",
    "starling",
    "wire",
    "transport",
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
    "starling_testing",
    "starling_node",
    "starling_tests",
    "simulator",
    "crate",
    "self",
    "super",
];
