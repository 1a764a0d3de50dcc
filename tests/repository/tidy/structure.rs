//! The rules for the structure of a crate: 18 (folders form no cycle) and 19 (the methods of a type
//! stay in one folder). Tests are exempt from both.

use std::collections::{BTreeMap, BTreeSet};

use super::StyleViolation;
use super::source::{Source, words};

/// Checks both rules for all crates of the product.
pub fn check(sources: &[Source]) -> Vec<StyleViolation> {
    let mut crates: BTreeMap<&str, Vec<File<'_>>> = BTreeMap::new();
    for source in sources {
        let Some((krate, path)) = source.path.split_once("/src/") else {
            continue;
        };
        let is_test = |part| ["tests", "tests.rs"].contains(&part);
        if !source.path.split('/').any(is_test) {
            crates
                .entry(krate)
                .or_default()
                .push(File::new(source, path));
        }
    }
    let both = |files: &Vec<File<'_>>| [cycles(files), scattered_methods(files)];
    crates.values().flat_map(both).flatten().collect()
}

/// A folder or top-level file, and one that it imports.
type Import = (String, String);

/// A file of a crate, without its tests.
struct File<'a> {
    path: &'a str,
    /// The folders between `src` and the file.
    folder: Vec<&'a str>,
    /// The path of its module.
    module: Vec<&'a str>,
    code: &'a [String],
}

impl<'a> File<'a> {
    fn new(source: &'a Source, path: &'a str) -> Self {
        let mut folder: Vec<&str> = path.trim_end_matches(".rs").split('/').collect();
        let name = folder.pop().filter(|name| !["mod", "lib"].contains(name));
        let tests = source.code.iter().position(|code| code == "mod tests {");
        Self {
            path: &source.path,
            module: folder.iter().copied().chain(name).collect(),
            folder,
            code: &source.code[..tests.unwrap_or(source.code.len())],
        }
    }

    /// Returns the paths that begin with `crate` or `super`, from the root of the crate, each with
    /// its line. A list in braces gives one path for each entry.
    fn references(&self) -> Vec<(usize, Vec<String>)> {
        let text = self.code.join("\n");
        let mut found = Vec::new();
        for (before, word, after) in words(&text) {
            if !["crate", "super"].contains(&word) || before.ends_with("::") {
                continue;
            }
            let Some(rest) = after.strip_prefix("::") else {
                continue;
            };
            let line = before.matches('\n').count();
            for path in expand(&mut &*rest) {
                let mut from = if word == "super" {
                    &self.module[..]
                } else {
                    &[]
                };
                let ups = path.iter().take_while(|part| *part == "super").count();
                from = &from[..from.len().saturating_sub(ups + 1)];
                let from = from.iter().map(|part| (*part).to_owned());
                found.push((line, from.chain(path[ups..].iter().cloned()).collect()));
            }
        }
        found
    }
}

/// Reads one path, such as `a::{b, c::D}`, and returns all that it stands for.
fn expand(rest: &mut &str) -> Vec<Vec<String>> {
    let mut prefix = Vec::new();
    loop {
        if let Some(inside) = rest.strip_prefix('{') {
            *rest = inside;
            let mut all = Vec::new();
            while !rest.trim_start().starts_with('}') && !rest.is_empty() {
                *rest = rest.trim_start();
                all.extend(
                    expand(rest)
                        .into_iter()
                        .map(|path| [prefix.clone(), path].concat()),
                );
                let end = rest.find([',', '}']).unwrap_or(rest.len());
                *rest = rest[end..].strip_prefix(',').unwrap_or(&rest[end..]);
            }
            *rest = rest.trim_start().strip_prefix('}').unwrap_or_default();
            return all;
        }
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_');
        let (name, after) = rest.split_at(end.unwrap_or(rest.len()));
        prefix.push(name.to_owned());
        *rest = after.strip_prefix("::").unwrap_or(after);
        if !after.starts_with("::") {
            return vec![prefix];
        }
    }
}

/// Checks rule 18 among the folders of each folder. A cycle also counts if it leads through a file
/// at the top of the crate.
fn cycles(files: &[File<'_>]) -> Vec<StyleViolation> {
    let part_at = |file: &File<'_>, depth: usize| {
        let parts = if depth == 0 {
            &file.module
        } else {
            &file.folder
        };
        parts.get(..=depth).map(|parts| parts.join("/"))
    };
    // Each with the first place where it occurs.
    let mut imports: BTreeMap<Import, _> = BTreeMap::new();
    for file in files {
        for (line, target) in file.references() {
            let target = defining_module(target, files);
            let shared = file.module.iter().zip(&target).take_while(|(a, b)| *a == b);
            let depth = shared.count();
            let to = target.get(..=depth).map(|parts| parts.join("/"));
            if let Some(edge) = part_at(file, depth).zip(to) {
                imports.entry(edge).or_insert((file.path, line));
            }
        }
    }
    let reached_from = |start: &String| {
        let mut seen = BTreeSet::new();
        let mut next = vec![start.clone()];
        while let Some(at) = next.pop() {
            let edges = imports.keys().filter(|(from, _)| *from == at);
            next.extend(
                edges
                    .filter(|(_, to)| seen.insert(to))
                    .map(|(_, to)| to.clone()),
            );
        }
        seen
    };
    let folders: BTreeSet<String> = files.iter().map(|file| file.folder.join("/")).collect();
    let in_cycle = imports.iter().filter(|((from, to), _)| {
        let mut others = reached_from(to).into_iter().chain([to]);
        let leads_back = |other: &String| other != from && reached_from(other).contains(from);
        folders.contains(from) && others.any(|other| folders.contains(other) && leads_back(other))
    });
    let violations = in_cycle.map(|((from, to), (path, line))| {
        let why = format!("`{from}` imports `{to}`, which depends on it in turn");
        StyleViolation::new(path, *line, 18, why)
    });
    violations.collect()
}

/// Follows a name that `lib.rs` re-exports to the module that it comes from.
fn defining_module(target: Vec<String>, files: &[File<'_>]) -> Vec<String> {
    if files
        .iter()
        .any(|file| file.module.first().is_some_and(|name| *name == target[0]))
    {
        return target;
    }
    let root = files.iter().find(|file| file.module.is_empty());
    let text = root.map(|root| root.code.join("\n")).unwrap_or_default();
    let mut exported = text
        .split("use ")
        .skip(1)
        .flat_map(|mut rest| expand(&mut rest));
    let mut path = exported
        .find(|path| path.last() == target.first())
        .unwrap_or(target);
    path.retain(|part| !["self", "crate"].contains(&part.as_str()));
    path
}

/// Checks rule 19: an `impl` block stands in the folder that defines its type, or in one that
/// contains that folder or lies within it. The top of a crate does not count as containing any.
fn scattered_methods(files: &[File<'_>]) -> Vec<StyleViolation> {
    let mut defined: BTreeMap<&str, Vec<&[&str]>> = BTreeMap::new();
    for file in files {
        for name in file.code.iter().filter_map(|code| defined_type(code)) {
            defined.entry(name).or_default().push(&file.folder);
        }
    }
    let mut found = Vec::new();
    for file in files {
        let is_home = |home: &&[&str]| {
            let is_nested = file.folder.starts_with(home) || home.starts_with(&file.folder);
            is_nested && home.first() == file.folder.first()
        };
        for (at, code) in file.code.iter().enumerate() {
            if let Some((name, homes)) =
                implemented_type(code).and_then(|name| defined.get_key_value(name))
                && !homes.iter().any(is_home)
            {
                let why = format!("methods of `{name}` outside its folder: borrow its parts");
                found.push(StyleViolation::new(file.path, at, 19, why));
            }
        }
    }
    found
}

fn defined_type(code: &str) -> Option<&str> {
    let mut words = words(code).map(|(_, word, _)| word);
    words.find(|word| ["struct", "enum"].contains(word))?;
    words.next()
}

/// Returns the type of a line such as `impl<T> Type<T> {`. Implementations of traits do not count.
fn implemented_type(code: &str) -> Option<&str> {
    let rest = code
        .strip_prefix("impl")
        .filter(|rest| !rest.contains(" for "))?;
    let is_outside_brackets =
        |before: &str| before.matches('<').count() == before.replace("->", "").matches('>').count();
    let mut names = words(rest)
        .filter(|(before, _, after)| is_outside_brackets(before) && !after.starts_with("::"));
    names.next().map(|(_, name, _)| name)
}

#[test]
fn cycles_and_scattered_methods_are_found() {
    let rules = |files: &[(&str, &str)]| {
        let source = |(path, text): &(&str, &str)| Source::new(&format!("node/src/{path}"), text);
        let sources: Vec<Source> = files.iter().map(source).collect();
        check(&sources)
            .iter()
            .map(|found| found.rule)
            .collect::<Vec<_>>()
    };
    let a = ("a/mod.rs", "use crate::{b::B, time};\npub struct A<T>(T);");
    let b = ("b/x.rs", "use super::super::c::{\n    C,\n};");
    assert!(rules(&[a, b, ("c.rs", "fn f() {}")]).is_empty());
    assert_eq!(rules(&[a, b, ("c.rs", "type C = crate::a::A;")]), [18; 2]);
    let root = ("lib.rs", "pub use a::{A, Other};");
    assert_eq!(rules(&[root, a, ("b/mod.rs", "use crate::A;")]), [18; 2]);
    assert!(rules(&[a, ("b/tests.rs", "use crate::a::A;")]).is_empty());
    let inner = [
        ("a/x/mod.rs", "use super::y::Y;"),
        ("a/y/z.rs", "use crate::a::x::X;"),
    ];
    assert_eq!(rules(&inner), [18; 2]);
    assert!(rules(&[a, ("a/more/x.rs", "impl<T: Into<u8>> A<T> {")]).is_empty());
    assert_eq!(rules(&[a, ("d/x.rs", "impl<T: Into<u8>> A<T> {")]), [19]);
    assert!(rules(&[a, ("d/x.rs", "impl From<u8> for A<u8> {")]).is_empty());
}
