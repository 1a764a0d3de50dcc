//! A record of a file: its fields by name, as text.
//!
//! JSON numbers are never converted to floating-point numbers, because two keys of twenty digits
//! could become equal.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use super::names::{self, quote};
use starling::compact_json;
use views::column::{column_of, path_of};

/// The fields of a record by name, and the whole record as text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    fields: BTreeMap<String, String>,
    /// The record as the file has it; `None` if the file is not JSON.
    text: Option<String>,
    /// The columns whose cells have the mark for no value.
    nulls: Vec<String>,
}

/// How a converted value is written into a JSON record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonType {
    String,
    Number,
    Boolean,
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
        // Tables that were joined keep their headers, each perhaps with a byte-order mark.
        let repeats = |(cell, name): (&String, &String)| {
            names::is_similar(cell.trim_start_matches('\u{feff}'), name)
        };
        if header.len() > 1 && row.iter().zip(header).all(repeats) {
            return Err("the row repeats the header".to_owned());
        }
        let mut fields: BTreeMap<String, String> = BTreeMap::new();
        for (name, value) in header.iter().zip(row) {
            match fields.get(name) {
                // Spreadsheets leave empty columns without a name behind.
                Some(_) if value.is_empty() => {}
                Some(existing) if !existing.is_empty() => {
                    return Err(format!(
                        "two columns are called {}, with the values {} and {}",
                        quote(name),
                        quote(existing),
                        quote(&value)
                    ));
                }
                _ => {
                    fields.insert(name.clone(), value);
                }
            }
        }
        Ok(Self {
            fields,
            text: None,
            nulls: Vec::new(),
        })
    }

    /// Turns the empty cells of these columns into missing values.
    pub(super) fn with_nulls(mut self, mut nulls: Vec<String>) -> Self {
        nulls.retain(|name| self.fields.get(name).is_some_and(String::is_empty));
        for name in &nulls {
            self.fields.remove(name);
        }
        Self { nulls, ..self }
    }

    /// Replaces the value of a field, unless it is blank. Returns whether the record has the field.
    /// If `convert` has no result, a cell stays as it is, and a member becomes null.
    pub(super) fn rewrite(
        &mut self,
        name: &str,
        json_type: JsonType,
        convert: impl FnOnce(&str) -> Option<String>,
    ) -> Result<bool, String> {
        let Some(json) = &self.text else {
            let mut cells = self.fields.iter_mut();
            let cell = cells.find(|(own, _)| names::is_same_trimmed(own, name));
            if let Some((_, cell)) = cell.filter(|(_, cell)| !cell.trim().is_empty())
                && let Some(converted) = convert(cell)
            {
                *cell = converted;
            }
            // The header was checked.
            return Ok(true);
        };
        let Ok((_, old)) = member(json, name) else {
            return Ok(false);
        };
        // A JSON number leaves no doubt about its point.
        if json_type == JsonType::Number && old.parse::<f64>().is_ok() {
            return Ok(true);
        }
        let text = to_text(old).map_err(|error| error.to_string())?;
        let text = text.filter(|text| !text.trim().is_empty());
        let new = match text.and_then(|text| convert(&text)) {
            None => "null".to_owned(),
            Some(text) if json_type == JsonType::String => Value::from(text).to_string(),
            Some(text) => text,
        };
        // The member is a slice of the record, whose other bytes stay as they are.
        let start = old.as_ptr().addr() - json.as_ptr().addr();
        *self = Self::from_json(&[&json[..start], &new, &json[start + old.len()..]].concat())?;
        Ok(true)
    }

    /// Parses the record of a JSON object.
    pub(super) fn from_json(text: &str) -> Result<Self, String> {
        if !text.starts_with('{') && serde_json::from_str::<&RawValue>(text).is_ok() {
            return Err("the line is JSON, but not an object".to_owned());
        }
        let JsonFields(fields) =
            serde_json::from_str(text).map_err(|e| format!("the line is not valid JSON: {e}"))?;
        Ok(Self {
            fields,
            text: Some(text.to_owned()),
            nulls: Vec::new(),
        })
    }

    /// Returns a field as text: strings as they are, numbers as the file writes them, and
    /// everything else as JSON. The name may be spelled differently (`names`), or be a path.
    pub(super) fn field(&self, name: &str) -> Result<Cow<'_, str>, String> {
        if let Some(value) = self.fields.get(name) {
            return Ok(value.into());
        }
        let value = match &self.text {
            Some(json) => to_text(member(json, name)?.1).map_err(|error| error.to_string())?,
            None if self
                .nulls
                .iter()
                .any(|own| names::is_same_trimmed(own, name)) =>
            {
                None
            }
            None => {
                let existing = Vec::from_iter(self.fields.keys().map(String::as_str));
                self.fields.get(names::find(name, &existing)?).cloned()
            }
        };
        let value = value.map(Cow::from);
        value.ok_or_else(|| format!("there is no field {name}: it is null"))
    }

    /// Returns the path of the first value inside a field, if that field is a JSON object.
    pub(super) fn first_member_of(&self, name: &str) -> Option<String> {
        // Most keys are ruled out here, without parsing the record again.
        self.field(name).ok().filter(|text| text.starts_with('{'))?;
        let (mut path, mut json) = member(self.json()?, name).ok()?;
        let depth = path.len();
        while let Some((name, value)) = members(json).ok().and_then(|mut all| all.pop_first()) {
            path.push(name);
            json = value.get();
        }
        (path.len() > depth).then(|| column_of(&path))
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
        self.text.clone().unwrap_or_else(|| {
            let cells = self.fields.iter().map(|(name, cell)| (name, Some(cell)));
            let nulls = self.nulls.iter().map(|name| (name, None));
            serde_json::json!(BTreeMap::from_iter(cells.chain(nulls))).to_string()
        })
    }
}

/// The members of a JSON object, each as the file has it.
pub(super) type JsonObject<'a> = BTreeMap<String, &'a RawValue>;

/// The path of a field, and its JSON.
type Member<'a> = (Vec<String>, &'a str);

pub(super) fn members(json: &str) -> Result<JsonObject<'_>, String> {
    serde_json::from_str(json).map_err(|error| error.to_string())
}

/// Returns the field that a name means. A member of the record with that name wins over a path.
fn member<'a>(mut json: &'a str, name: &str) -> Result<Member<'a>, String> {
    let is_literal = members(json)?
        .keys()
        .any(|own| names::is_similar(own, name));
    let mut path = match is_literal {
        true => vec![name.to_owned()],
        false => path_of(name),
    };
    for depth in 0..path.len() {
        let parent = || column_of(&path[..depth]);
        let Ok(all) = members(json) else {
            return Err(format!(
                "there is no field {name}: {} is no object",
                parent()
            ));
        };
        let existing = Vec::from_iter(all.keys().map(String::as_str));
        let own = names::find(&path[depth], &existing).map_err(|why| match depth {
            0 if path.len() > 1 => names::missing_field(name, &existing),
            0 => why,
            _ => format!("in the object {}, {why}", parent()),
        })?;
        json = all[own].get();
        own.clone_into(&mut path[depth]);
    }
    Ok((path, json))
}

/// The fields of a JSON object as text, without those that are null.
struct JsonFields(BTreeMap<String, String>);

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
                while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
                    let text = to_text(value.get()).map_err(Error::custom)?;
                    if fields.contains_key(&name) {
                        return Err(Error::custom(format_args!(
                            "the field {name} appears twice"
                        )));
                    }
                    fields.extend(text.map(|text| (name, text)));
                }
                Ok(JsonFields(fields))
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
        Some(b'{' | b'[') => compact_json(json).map(Some),
        _ => Ok(Some(json.to_owned())),
    }
}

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
            assert_eq!(record.field("n").unwrap(), number);
            assert_eq!(record.field("m").unwrap(), format!("[{number}]"));
        }
    }

    #[test]
    fn values_other_than_strings_become_compact_json() {
        let record = json(r#"{"a": {"c": [1, "x\u0041 \n"], "b": true}, "d": true, "e": null}"#);
        assert_eq!(record.field("a").unwrap(), r#"{"b":true,"c":[1,"xA \n"]}"#);
        assert_eq!(record.field("d").unwrap(), "true");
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
        assert!(
            row(["A", "", ""])
                .unwrap_err()
                .contains("repeats the header")
        );
        let short = Record::from_row(&header, Vec::new());
        assert!(short.unwrap_err().contains("0 fields"));
    }

    #[test]
    fn equivalent_unicode_names_are_the_same_field() {
        let record = json("{\"Gr\u{f6}\u{df}e\": 5}");
        assert_eq!(record.field("Gro\u{308}\u{df}e").unwrap(), "5");
    }

    #[test]
    fn a_path_names_a_nested_field_unless_a_field_has_that_name() {
        let record = json(r#"{"Item":{"id":{"S":"u1"},"a.b":7,"n":null},"a.b":1,"a":{"b":2}}"#);
        assert_eq!(record.field("item.id.S").unwrap(), "u1");
        assert_eq!(record.field(r"Item.a\.b").unwrap(), "7");
        assert_eq!(record.field("a.b").unwrap(), "1");
        for (name, why) in [
            (
                "Item.id.N",
                "in the object Item.id, there is no field N; the fields are \"S\"",
            ),
            ("Item.n", "it is null"),
            ("Item.n.x", "Item.n is no object"),
            ("x.y", "there is no field x.y"),
        ] {
            assert!(record.field(name).unwrap_err().contains(why), "{name}");
        }
    }

    #[test]
    fn an_object_is_told_from_a_string_with_braces() {
        let record = json(r#"{"_id":{"$oid":"2a"},"text":"{\"a\":1}"}"#);
        assert_eq!(record.first_member_of("_id").unwrap(), "_id.$oid");
        assert_eq!(record.first_member_of("text"), None);
    }

    #[test]
    fn a_null_is_not_replaced_by_a_field_in_another_case() {
        assert_eq!(json(r#"{"ID": 5}"#).field("id").unwrap(), "5");
        assert!(json(r#"{"ID": 5, "id": null}"#).field("id").is_err());
    }
}
