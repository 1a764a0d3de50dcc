//! Finds a field by its name, which a file may spell in another letter case or with spaces around
//! it. The closest spelling wins, and two equally close ones are an error.

use std::fmt::Write;

use unicode_normalization::{UnicodeNormalization, is_nfc};

/// Returns the one of the `existing` names that `name` means.
pub(super) fn find<'a>(name: &str, existing: &[&'a str]) -> Result<&'a str, String> {
    for test in [is_same, is_same_trimmed, is_similar] {
        let mut found = existing.iter().filter(|own| test(own, name));
        let Some(first) = found.next() else { continue };
        return match found.find(|other| !is_same(other, first)) {
            None => Ok(first),
            Some(second) => Err(format!(
                "the field {name} could be {first:?} or {second:?}: use the exact name"
            )),
        };
    }
    Err(missing_field(name, existing))
}

/// Formats the error for a missing field, with the existing fields.
pub(super) fn missing_field(name: &str, existing: &[&str]) -> String {
    let mut text = format!("there is no field {name}; the fields are ");
    for (index, own) in existing.iter().take(MAX_SHOWN).enumerate() {
        let comma = if index == 0 { "" } else { ", " };
        // Writing to a string does not fail.
        write!(text, "{comma}{}", quote(own)).unwrap_or_default();
    }
    if existing.len() > MAX_SHOWN {
        write!(text, " and {} more", existing.len() - MAX_SHOWN).unwrap_or_default();
    }
    text
}

/// Quotes a text of the file for a message; only its start if the text is long.
pub(super) fn quote(text: &str) -> String {
    match text.char_indices().nth(MAX_QUOTED) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// Whether two names are equivalent in Unicode, whichever code points they use.
pub(super) fn is_same(a: &str, b: &str) -> bool {
    a == b || ((!is_nfc(a) || !is_nfc(b)) && a.nfc().eq(b.nfc()))
}

/// Whether two names differ at most in the spaces around them.
pub(super) fn is_same_trimmed(a: &str, b: &str) -> bool {
    is_same(trim(a), trim(b))
}

/// Whether two names differ at most in letter case and in the spaces around them.
pub(super) fn is_similar(a: &str, b: &str) -> bool {
    // By way of upper case, so that "GRÖSSE" matches "Größe".
    let fold = |name| trim(name).to_uppercase().to_lowercase();
    is_same(&fold(a), &fold(b))
}

/// Removes spaces, but no tabs: a name with a tab means that the separator was guessed wrongly.
pub(super) fn trim(name: &str) -> &str {
    name.trim_matches(|c: char| c.is_whitespace() && c != '\t')
}

/// Names that an error lists at most.
const MAX_SHOWN: usize = 20;
/// Characters of a text that an error shows at most.
const MAX_QUOTED: usize = 60;

#[cfg(test)]
mod tests {
    use super::find;

    #[test]
    fn the_closest_spelling_wins() {
        assert_eq!(find("sku", &["SKU", "sku ", "sku"]), Ok("sku"));
        assert_eq!(find("sku", &["SKU", "sku\u{a0}"]), Ok("sku\u{a0}"));
        assert_eq!(find("sku", &["id", " Sku"]), Ok(" Sku"));
        assert_eq!(find("Gro\u{308}ße", &["GRÖSSE"]), Ok("GRÖSSE"));
    }

    #[test]
    fn a_missing_or_ambiguous_field_is_reported_with_the_existing_ones() {
        let error = find("sku", &["SKU", "Sku"]).unwrap_err();
        assert!(error.contains("could be \"SKU\" or \"Sku\""), "{error}");
        let error = find("sku", &["id", "n"]).unwrap_err();
        assert_eq!(error, "there is no field sku; the fields are \"id\", \"n\"");
    }
}
