//! Rule 9: names and comments use the words of the field. Rule 17: comments refer only to existing
//! files.

use std::path::Path;

use super::source::{Source, words};
use super::{StyleViolation, root};

/// Checks both rules for one file.
pub fn check(source: &Source) -> Vec<StyleViolation> {
    let mut found: Vec<StyleViolation> = file_name(&source.path).into_iter().collect();
    for (at, (line, code)) in source.lines.iter().zip(&source.code).enumerate() {
        if let Some(why) = identifier(code) {
            found.push(StyleViolation::new(&source.path, at, 9, why));
        }
        let Some(comment) = line.trim_start().strip_prefix("//") else {
            continue;
        };
        if let Some(why) = phrase(comment) {
            found.push(StyleViolation::new(&source.path, at, 9, why));
        }
        if let Some(why) = missing_file(&source.path, comment) {
            found.push(StyleViolation::new(&source.path, at, 17, why));
        }
    }
    found
}

fn file_name(path: &str) -> Option<StyleViolation> {
    let (never, say) = path
        .trim_end_matches(".rs")
        .split('/')
        .flat_map(parts)
        .find_map(|part| never_say(&part))?;
    let why = format!("a file or folder name: never say {never}, say {say}");
    Some(StyleViolation::new(path, 0, 9, why))
}

/// Returns why an identifier of a line must have another name.
fn identifier(code: &str) -> Option<String> {
    for (before, word, after) in words(code) {
        // A name after a dot or a path is declared elsewhere, perhaps in another crate.
        if before.ends_with(['.', ':']) {
            continue;
        }
        let keyword = words(before)
            .last()
            .filter(|(_, _, gap)| gap.trim().is_empty());
        let is_declared = keyword.is_some_and(|(_, word, _)| DECLARES.contains(&word))
            || (after.starts_with(':') && !after.starts_with("::"));
        let parts = if is_declared {
            parts(word)
        } else {
            vec![word.to_lowercase()]
        };
        if let Some((never, say)) = parts.iter().find_map(|part| never_say(part)) {
            return Some(format!("`{word}`: never say {never}, say {say}"));
        }
    }
    None
}

fn never_say(word: &str) -> Option<(&'static str, &'static str)> {
    let mut table = NEVER_SAY.iter().copied();
    table.find(|(never, _)| *never == word)
}

/// Splits an identifier into its words: `RemoteNode` and `remote_node` are `remote` and `node`.
fn parts(word: &str) -> Vec<String> {
    let mut spaced = String::new();
    for c in word.chars() {
        if c.is_uppercase() && !spaced.ends_with(char::is_uppercase) {
            spaced.push('_');
        }
        spaced.push(c);
    }
    spaced.split('_').map(str::to_lowercase).collect()
}

/// Returns the plain wording for a phrase in a comment.
fn phrase(comment: &str) -> Option<String> {
    let comment = comment.to_lowercase();
    let (phrase, say) = PHRASES
        .iter()
        .find(|(phrase, _)| comment.contains(phrase))?;
    Some(format!("\"{phrase}\": {say}"))
}

/// Returns a page or script that a comment refers to and that is not in the repository.
fn missing_file(path: &str, comment: &str) -> Option<String> {
    let is_name = |c: char| c.is_alphanumeric() || "_-./".contains(c);
    let mut names = comment.split(|c| !is_name(c));
    let name = names.find(|name| {
        let name = name.trim_end_matches('.');
        let is_file = REFERENCES
            .iter()
            .any(|end| name.ends_with(end) && name != *end);
        let folder = Path::new(path).parent().unwrap_or(Path::new(""));
        is_file && !root().join(name).exists() && !root().join(folder).join(name).exists()
    })?;
    let name = name.trim_end_matches('.');
    Some(format!(
        "{name} is not in the repository: say here what it says"
    ))
}

/// Keywords that stand directly before a declared name.
const DECLARES: &[&str] = &[
    "fn", "struct", "enum", "trait", "mod", "const", "static", "type", "let", "mut", "for", "ref",
];

/// The ends of the names of pages and scripts.
const REFERENCES: &[&str] = &[".md", ".py"];

/// The glossary of CONTRIBUTING.md, with all forms of its words. Words that also have a legitimate
/// meaning are missing: an operation may fail, only a member may not be called failed.
const NEVER_SAY: &[(&str, &str)] = &[
    ("aae", "dot pull or scrub"),
    ("anew", "restart"),
    ("aside", "unreadable"),
    ("dawdle", "slow"),
    ("dawdles", "slow"),
    ("doubles", "duplicates"),
    ("flock", "cluster"),
    ("lent", "missing causes"),
    ("reconcile", "join"),
    ("shelf", "hint store"),
    ("shelves", "hint stores"),
    ("slop", "sloppy quorum or hint"),
    ("spared", "retry siblings"),
    ("tending", "housekeeping"),
    ("vclock", "version vector or clock"),
    ("vouch", "what the vnode does"),
    ("vouches", "what the vnode does"),
    ("walls", "wall clock"),
];

/// Phrases that make a sentence a riddle, and what to do instead.
const PHRASES: &[(&str, &str)] = &[
    ("(algorithms i)", "say here what that text says"),
    ("begins anew", "say what restarts, and with which data"),
    ("begun anew", "say what restarts, and with which data"),
    ("told as", "say \"reported as\""),
    ("held for down", "say \"considered down\""),
    ("what is no ", "name the thing"),
    ("whoever", "name the client, node or caller"),
    ("no sooner than", "say \"only after\""),
    ("comes to nothing", "say that it fails"),
    ("stops to count", "say \"stops counting\""),
    ("too much to do", "say \"overloaded\""),
    ("bytes in a second", "say \"bytes per second\""),
    ("certificate ends", "say \"expires\""),
    ("in vain", "say what did not happen, and within which time"),
];
