//! Checks the links between the pages of the documentation, and those from messages and help texts
//! to the manual: each file and each heading must exist.

use std::fs;
use std::path::{Path, PathBuf};

use super::{entries, name_of, root, rust_files};

#[test]
fn every_link_in_the_documentation_has_a_target() {
    let root = root();
    let broken: Vec<String> = pages(&root)
        .iter()
        .flat_map(|page| {
            let text = fs::read_to_string(page).expect("a page can be read");
            let targets = targets(&text);
            let broken = targets.into_iter().filter(|target| !exists(page, target));
            let broken = broken.map(|target| format!("\n  {}: {target}", page.display()));
            broken.collect::<Vec<_>>()
        })
        .collect();
    assert!(broken.is_empty(), "broken links:{}", broken.concat());
}

#[test]
fn every_page_that_the_code_names_exists() {
    let root = root();
    let mut broken = String::new();
    for path in rust_files(&root) {
        let text = fs::read_to_string(&path).expect("a file can be read");
        for page in named_pages(&text).filter(|page| !exists(&root.join("README.md"), page)) {
            broken.extend(["\n  ", &path.to_string_lossy(), ": ", page]);
        }
    }
    assert!(broken.is_empty(), "broken links:{broken}");
}

#[test]
fn links_and_headings_are_found() {
    let text = "# A `b`, c\n[x](y.md#z) `[no](link)`\n```sh\n# none [a](b)\n```\n[u](v)\n";
    assert_eq!(targets(text), ["y.md#z", "v"]);
    assert_eq!(anchors(text), ["a-b-c"]);
    let message = "see docs/operate.md#upgrade. Or docs/reference (docs/client.md)";
    assert!(named_pages(message).eq(["docs/operate.md#upgrade", "docs/client.md"]));
}

/// Returns the pages at the top of the tree, of the manual, and in the folder of each crate.
fn pages(root: &Path) -> Vec<PathBuf> {
    let mut folders = entries(root);
    folders.retain(|path| path.is_dir() && !name_of(path).starts_with('.'));
    folders.extend([root.to_owned(), root.join("docs/reference")]);
    let files = folders.iter().flat_map(|folder| entries(folder));
    files
        .filter(|path| name_of(path).ends_with(".md"))
        .collect()
}

/// Returns whether the target of a link exists. Links to other sites are not checked.
fn exists(page: &Path, target: &str) -> bool {
    if target.contains("://") {
        return true;
    }
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let file = match (file, page.parent()) {
        ("", _) | (_, None) => page.to_owned(),
        (file, Some(folder)) => folder.join(file),
    };
    if anchor.is_empty() {
        return file.exists();
    }
    fs::read_to_string(file).is_ok_and(|text| anchors(&text).iter().any(|found| found == anchor))
}

/// Returns the targets of all links on a page.
fn targets(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for line in prose(text) {
        // Every second part stands between backticks.
        let line: String = line.split('`').step_by(2).collect::<Vec<_>>().join("`");
        let links = line.split("](").skip(1);
        found.extend(links.filter_map(|rest| Some(rest.split_once(')')?.0.to_owned())));
    }
    found
}

/// Returns the pages of the manual that a source file names, with their anchors.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let names = text.split(|c: char| !c.is_alphanumeric() && !"-./#".contains(c));
    let names = names.map(|name| name.trim_end_matches('.'));
    names.filter(|name| name.starts_with("docs/") && name.contains(".md"))
}

/// Returns the anchors of all headings, as GitHub creates them.
fn anchors(text: &str) -> Vec<String> {
    let headings = prose(text).filter(|line| line.starts_with('#'));
    let name = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = title
            .chars()
            .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    headings.map(name).collect()
}

/// Returns the lines outside of code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}
