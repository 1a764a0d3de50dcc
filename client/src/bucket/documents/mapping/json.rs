//! JSON that stays text, so that no number loses a digit.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;

/// The members of an object. A repeated name is an error, because one of its values would be lost.
pub(super) struct Members<'a>(pub(super) BTreeMap<String, &'a RawValue>);

/// Returns valid JSON as a document stores it: without spaces, and with sorted names.
///
/// # Errors
/// If the JSON is nested too deeply, or repeats a name.
pub fn compact_json(json: &str) -> serde_json::Result<String> {
    let mut text = String::new();
    write_compact(json, MAX_DEPTH, &mut text)?;
    Ok(text)
}

/// Applies a merge patch (RFC 7396). A target that is no object counts as an empty one.
pub(super) fn merged(target: &str, patch: &str) -> serde_json::Result<String> {
    // This bounds the recursion too.
    merge(target, &compact_json(patch)?)
}

pub(super) fn is_object(json: &str) -> bool {
    json.trim_ascii_start().starts_with('{')
}

fn merge(target: &str, patch: &str) -> serde_json::Result<String> {
    if !is_object(patch) {
        return Ok(patch.to_owned());
    }
    let mut members: BTreeMap<String, Box<RawValue>> =
        serde_json::from_str(target).unwrap_or_default();
    for (name, value) in serde_json::from_str::<Members<'_>>(patch)?.0 {
        let old = members.remove(&name);
        if value.get() != "null" {
            let new = merge(old.as_deref().map_or("", RawValue::get), value.get())?;
            members.insert(name, RawValue::from_string(new)?);
        }
    }
    serde_json::to_string(&members)
}

fn write_compact(json: &str, depth: usize, into: &mut String) -> serde_json::Result<()> {
    let Some(depth) = depth.checked_sub(1) else {
        return Err(Error::custom("the JSON is nested too deeply"));
    };
    match json.as_bytes().first() {
        Some(b'{') => {
            into.push('{');
            let Members(members) = serde_json::from_str(json)?;
            for (index, (name, value)) in members.iter().enumerate() {
                into.push_str(if index == 0 { "" } else { "," });
                into.push_str(&serde_json::to_string(name)?);
                into.push(':');
                write_compact(value.get(), depth, into)?;
            }
            into.push('}');
        }
        Some(b'[') => {
            into.push('[');
            let items: Vec<&RawValue> = serde_json::from_str(json)?;
            for (index, value) in items.iter().enumerate() {
                into.push_str(if index == 0 { "" } else { "," });
                write_compact(value.get(), depth, into)?;
            }
            into.push(']');
        }
        // Python escapes letters that Rust does not, and an index compares bytes.
        Some(b'"') => {
            let text: String = serde_json::from_str(json)?;
            into.push_str(&serde_json::to_string(&text)?);
        }
        _ => into.push_str(json),
    }
    Ok(())
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(BTreeMap::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<String, _>()? {
            if self.0.contains_key(&name) {
                return Err(Error::custom(format_args!("{name:?} appears twice")));
            }
            self.0.insert(name, value);
        }
        Ok(self)
    }
}

/// How deeply the JSON of a field may be nested.
const MAX_DEPTH: usize = 100;

#[cfg(test)]
mod tests {
    use super::merged;

    #[test]
    fn a_merge_patch_changes_only_what_it_names() {
        for (target, patch, expected) in [
            (r#"{"a":1.10,"b":2}"#, r#"{"b":null}"#, r#"{"a":1.10}"#),
            (
                r#"{"a":{"b":1}}"#,
                r#"{"a":{"c":[2]}}"#,
                r#"{"a":{"b":1,"c":[2]}}"#,
            ),
            ("[1]", r#"{"a":{"b":null}}"#, r#"{"a":{}}"#),
            (r#"{"a":1}"#, r#"[null, "\u00f6"]"#, r#"[null,"ö"]"#),
        ] {
            assert_eq!(merged(target, patch).unwrap(), expected);
        }
        let deep = format!("{}1{}", r#"{"a":"#.repeat(1_000), "}".repeat(1_000));
        assert!(merged("", &deep).is_err() && merged("", r#"{"a":1,"a":2}"#).is_err());
    }
}
