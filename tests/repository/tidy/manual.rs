//! Rule 21: the manual stays short.

use std::fs;
use std::path::Path;

use super::{StyleViolation, entries, name_of};

pub fn check(root: &Path) -> Vec<StyleViolation> {
    let mut paths = vec![root.join("README.md")];
    paths.extend(entries(&root.join("docs")));
    paths.extend(entries(&root.join("docs/reference")));
    paths.retain(|path| name_of(path).ends_with(".md"));
    let read = |path| fs::read_to_string(path).expect("a page can be read");
    let pages: Vec<String> = paths.iter().map(read).collect();
    excess(&pages)
        .map(|why| StyleViolation::new("docs", 0, 21, why))
        .into_iter()
        .collect()
}

/// Counts words as `wc -w` does, so examples and tables count too.
fn excess(pages: &[String]) -> Option<String> {
    let written = pages.iter().filter(|page| !page.starts_with(GENERATED));
    let pages = written.clone().count();
    let words = written.flat_map(|page| page.split_whitespace()).count();
    (pages > MAX_PAGES || words > MAX_WORDS).then(|| {
        format!(
            "the manual has {words} words on {pages} pages, and may have {MAX_WORDS} on \
             {MAX_PAGES}: move details to `--help`, a doc comment or a generated reference"
        )
    })
}

#[test]
fn only_written_pages_count_towards_the_size_of_the_manual() {
    let longest = "word ".repeat(MAX_WORDS);
    assert_eq!(excess(&[longest.clone(), GENERATED.to_owned()]), None);
    assert!(excess(&[longest, "more".to_owned()]).is_some());
    assert!(excess(&vec![String::new(); MAX_PAGES + 1]).is_some());
}

const MAX_PAGES: usize = 20;
const MAX_WORDS: usize = 25_000;
/// The beginning of a page that `make reference` has written.
const GENERATED: &str = "<!-- Generated from the code";
