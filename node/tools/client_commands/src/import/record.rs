//! A record of a file: its fields by name, as text.
//!
//! JSON numbers are never converted to floating-point numbers, because two keys of twenty digits
//! could become equal.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::names;

/// The fields of a record by name, and the whole record as text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    fields: BTreeMap<String, String>,
    /// The names of the fields that are null in JSON.
    nulls: Vec<String>,
    /// The record as the file has it; `None` if the file is not JSON.
    text: Option<String>,
}

impl Record {
    /// Creates the record of a table row.
    pub(super) fn from_row(header: &[String], row: Vec<String>) -> Result<Self, String> {
        if row.len() != header.len() {
            return Err(format!(
                "the row has {} fields, and the header has {}",
                row.len(),
                header.len()
            ));
        }
        let mut fields: BTreeMap<String, String> = BTreeMap::new();
        for (name, value) in header.iter().zip(row) {
            match fields.get(name) {
                // Spreadsheets leave empty columns without a name behind.
                Some(_) if value.is_empty() => {}
                Some(existing) if !existing.is_empty() => {
                    return Err(format!(
                        "two columns are called {name:?}, with the values {existing:?} and \
                         {value:?}"
                    ));
                }
                _ => {
                    fields.insert(name.clone(), value);
                }
            }
        }
        Ok(Self {
            fields,
            nulls: Vec::new(),
            text: None,
        })
    }

    /// Parses the record of a JSON object.
    pub(super) fn from_json(text: &str) -> Result<Self, String> {
        if !text.starts_with('{') && serde_json::from_str::<&RawValue>(text).is_ok() {
            return Err("the line is JSON, but not an object".to_owned());
        }
        let JsonFields(fields, nulls) =
            serde_json::from_str(text).map_err(|e| format!("the line is not valid JSON: {e}"))?;
        Ok(Self {
            fields,
            nulls,
            text: Some(text.to_owned()),
        })
    }

    /// Returns a field as text: strings as they are, numbers as the file writes them, and
    /// everything else as JSON. The name may be spelled differently (`names`).
    pub(super) fn field(&self, name: &str) -> Result<&str, String> {
        if let Some(value) = self.fields.get(name) {
            return Ok(value);
        }
        // With the nulls, so that a field that is null does not get the value of a similar one.
        let existing = self.fields.keys().chain(&self.nulls);
        let own = names::find(name, &existing.map(String::as_str).collect::<Vec<_>>())?;
        let value = self.fields.get(own).map(String::as_str);
        value.ok_or_else(|| format!("there is no field {name}: it is null"))
    }

    /// Returns the cells of a row that are not blank, with their headings. JSON has no cells.
    pub(super) fn filled_cells(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields
            .iter()
            .filter(|(_, cell)| self.text.is_none() && !cell.trim().is_empty())
            .map(|(heading, cell)| (heading.as_str(), cell.as_str()))
    }

    /// Returns the approximate size in bytes.
    pub(super) fn size(&self) -> usize {
        let fields = self.fields.iter();
        fields.map(|(name, value)| name.len() + value.len()).sum()
    }

    /// Returns the record as the file has it, if the file is JSON.
    pub(super) fn json(&self) -> Option<&str> {
        self.text.as_deref()
    }

    /// Returns the whole record as JSON.
    pub(super) fn text(&self) -> String {
        let to_json = || serde_json::json!(self.fields).to_string();
        self.text.clone().unwrap_or_else(to_json)
    }
}

/// The fields of a JSON object as text, and the names of those that are null.
struct JsonFields(BTreeMap<String, String>, Vec<String>);

impl<'de> Deserialize<'de> for JsonFields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct FieldsVisitor;

        impl<'de> Visitor<'de> for FieldsVisitor {
            type Value = JsonFields;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<JsonFields, A::Error> {
                let mut fields = BTreeMap::new();
                let mut nulls = Vec::new();
                while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
                    let text = to_text(value.get()).map_err(Error::custom)?;
                    if fields.contains_key(&name) {
                        return Err(Error::custom(format_args!(
                            "the field {name} appears twice"
                        )));
                    }
                    if let Some(text) = text {
                        fields.insert(name, text);
                    } else {
                        nulls.push(name);
                    }
                }
                Ok(JsonFields(fields, nulls))
            }
        }

        deserializer.deserialize_map(FieldsVisitor)
    }
}

/// Converts a JSON value to text; `None` for null.
pub(super) fn to_text(json: &str) -> serde_json::Result<Option<String>> {
    match json.as_bytes().first() {
        Some(b'"') => serde_json::from_str(json).map(Some),
        Some(b'n') => Ok(None),
        Some(b'{' | b'[') => compact(json).map(Some),
        _ => Ok(Some(json.to_owned())),
    }
}

/// Returns valid JSON without spaces and with sorted names. Numbers stay as they are.
pub(super) fn compact(json: &str) -> serde_json::Result<String> {
    let mut text = String::new();
    write_compact(json, MAX_DEPTH, &mut text)?;
    Ok(text)
}

fn write_compact(json: &str, depth: usize, into: &mut String) -> serde_json::Result<()> {
    let Some(depth) = depth.checked_sub(1) else {
        return Err(Error::custom("the JSON is nested too deeply"));
    };
    match json.as_bytes().first() {
        Some(b'{') => {
            into.push('{');
            let fields: BTreeMap<String, &RawValue> = serde_json::from_str(json)?;
            for (index, (name, value)) in fields.iter().enumerate() {
                into.push_str(if index == 0 { "" } else { "," });
                into.push_str(&serde_json::to_string(name)?);
                into.push(':');
                write_compact(value.get(), depth, into)?;
            }
            into.push('}');
        }
        Some(b'[') => {
            into.push('[');
            for (index, value) in serde_json::from_str::<Vec<&RawValue>>(json)?
                .iter()
                .enumerate()
            {
                into.push_str(if index == 0 { "" } else { "," });
                write_compact(value.get(), depth, into)?;
            }
            into.push(']');
        }
        Some(b'"') => into.push_str(&serde_json::to_string(&serde_json::from_str::<String>(
            json,
        )?)?),
        _ => into.push_str(json),
    }
    Ok(())
}

/// How deeply the JSON of a field may be nested.
const MAX_DEPTH: usize = 100;

#[cfg(test)]
mod tests {
    use super::Record;

    fn json(text: &str) -> Record {
        Record::from_json(text).unwrap()
    }

    #[test]
    fn numbers_keep_their_digits() {
        for number in [
            "0.12345678901234567890",
            "18446744073709551616",
            "1e2",
            "12.50",
            "-0",
        ] {
            let record = json(&format!("{{\"n\": {number}, \"m\": [ {number} ]}}"));
            assert_eq!(record.field("n"), Ok(number));
            assert_eq!(record.field("m"), Ok(&*format!("[{number}]")));
        }
    }

    #[test]
    fn values_other_than_strings_become_compact_json() {
        let record = json(r#"{"a": {"c": [1, "x\u0041 \n"], "b": true}, "d": true, "e": null}"#);
        assert_eq!(record.field("a"), Ok(r#"{"b":true,"c":[1,"xA \n"]}"#));
        assert_eq!(record.field("d"), Ok("true"));
        assert!(record.field("e").unwrap_err().contains("no field e"));
        let deep = format!("{{\"a\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
        assert!(Record::from_json(&deep).unwrap_err().contains("deep"));
    }

    #[test]
    fn an_invalid_record_is_refused_with_the_reason() {
        for (text, why) in [
            ("[1]", "not an object"),
            ("{\"a\":", "not valid JSON"),
            ("{\"a\":1,\"a\":2}", "a appears twice"),
        ] {
            assert!(Record::from_json(text).unwrap_err().contains(why), "{text}");
        }
        let header = ["a", "", ""].map(str::to_owned);
        let row = |fields: [&str; 3]| {
            let fields = fields.map(str::to_owned).to_vec();
            Record::from_row(&header, fields)
        };
        assert_eq!(row(["1", "", "x"]).unwrap().text(), r#"{"":"x","a":"1"}"#);
        assert!(row(["1", "y", "x"]).unwrap_err().contains("two columns"));
        let short = Record::from_row(&header, Vec::new());
        assert!(short.unwrap_err().contains("0 fields"));
    }

    #[test]
    fn equivalent_unicode_names_are_the_same_field() {
        let record = json("{\"Gr\u{f6}\u{df}e\": 5}");
        assert_eq!(record.field("Gro\u{308}\u{df}e"), Ok("5"));
    }

    #[test]
    fn a_null_is_not_replaced_by_a_field_in_another_case() {
        assert_eq!(json(r#"{"ID": 5}"#).field("id"), Ok("5"));
        assert!(json(r#"{"ID": 5, "id": null}"#).field("id").is_err());
    }
}
