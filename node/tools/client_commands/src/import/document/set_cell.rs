//! Splits a cell into the elements of a set.
//!
//! ```text
//!   new, vip            as people type it
//!   {new,"a \"b\""}     an array of PostgreSQL
//!   {'new', 'it''s'}    a set of Cassandra
//! ```

use std::collections::BTreeSet;

use crate::import::names::quote;

/// Returns the elements of a cell that is no JSON array.
pub(super) fn elements(cell: &str) -> Result<BTreeSet<String>, String> {
    let text = cell.trim();
    if let Some(opened) = text.strip_prefix('{') {
        return opened.strip_suffix('}').and_then(split).ok_or_else(|| {
            format!(
                "{} is not a flat list of elements without NULL, such as {{a,b}} or \
                 {{'a', 'b'}}: write a JSON array",
                quote(cell)
            )
        });
    }
    if ["set()", "NULL", "\\N"].contains(&text) || text.starts_with("('") {
        return Err(format!(
            "{} looks like a notation of another program: leave the cell blank for no \
             elements, or write a JSON array",
            quote(cell)
        ));
    }
    // Without braces, a lone apostrophe is a part of an element.
    let is_quoted = |element: &str| element.trim_start().starts_with(['"', '\'']);
    if let Some(elements) = split(text).filter(|_| text.split(',').any(is_quoted)) {
        return Ok(elements);
    }
    if text.contains([';', '|', '\n', '\r']) {
        return Err(format!(
            "{} could be one element or several: separate elements by commas, or write a \
             JSON array",
            quote(cell)
        ));
    }
    let elements = text.split(',').map(str::trim);
    Ok(elements
        .filter(|it| !it.is_empty())
        .map(str::to_owned)
        .collect())
}

/// Splits a list whose elements may be quoted. Returns `None` unless the result is certain.
fn split(list: &str) -> Option<BTreeSet<String>> {
    let mut elements = BTreeSet::new();
    let mut rest = list.trim_start();
    while !rest.is_empty() {
        let (element, after) = if rest.starts_with(['"', '\'']) {
            unquote(rest)?
        } else {
            let (element, after) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
            let element = element.trim_end();
            let is_null = element.is_empty() || element.eq_ignore_ascii_case("null");
            // A map of Cassandra has a colon and a space. PostgreSQL quotes elements with spaces.
            let is_nested = element.contains(['{', '}', '"']) || element.contains(": ");
            (!is_null && !is_nested).then(|| (element.to_owned(), after))?
        };
        elements.insert(element);
        rest = match after.trim_start() {
            "" => break,
            more => more.strip_prefix(',')?.trim_start(),
        };
    }
    Some(elements)
}

/// Returns the quoted element with which a text begins, and the text after it.
fn unquote(text: &str) -> Option<(String, &str)> {
    let mut rest = text.chars();
    let mark = rest.next()?;
    let mut element = String::new();
    loop {
        match (mark, rest.next()?) {
            ('"', '\\') => element.push(rest.next().filter(|next| matches!(next, '"' | '\\'))?),
            ('\'', '\'') if rest.as_str().starts_with('\'') => element.extend(rest.next()),
            (_, letter) if letter == mark => return Some((element, rest.as_str())),
            (_, letter) => element.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::elements;

    #[test]
    fn braces_and_quotes_are_not_parts_of_elements() {
        for (cell, expected) in [
            ("{new,vip}", &["new", "vip"][..]),
            ("{'new', 'vip'}", &["new", "vip"]),
            (r#""new", "vip""#, &["new", "vip"]),
            (
                r#"{"a, \"b\"\\","NULL",it's}"#,
                &["NULL", r#"a, "b"\"#, "it's"],
            ),
            (r"{'', 'it''s; {x}', 'C:\'}", &["", r"C:\", "it's; {x}"]),
            ("{1, 2}", &["1", "2"]),
            (r#"a, "b, c""#, &["a", "b, c"]),
            ("{ }", &[]),
            ("'tis, b", &["'tis", "b"]),
        ] {
            assert_eq!(Vec::from_iter(elements(cell).unwrap()), expected, "{cell}");
        }
    }

    #[test]
    fn other_notations_are_refused() {
        for cell in [
            "{a,NULL}",
            "{{1},{2}}",
            r#"{"a":1}"#,
            "{'a': 1}",
            "{1: 2}",
            "{'a}",
            "{a",
            "('a', 'b')",
            "set()",
            r"\N",
        ] {
            assert!(elements(cell).unwrap_err().contains("JSON array"), "{cell}");
        }
    }
}
