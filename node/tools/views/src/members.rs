//! The values that a user gives for the first members of a compound index.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde_json::value::RawValue;

/// The members as an index compares them: a string as plain text, anything else as JSON, and `None`
/// for `null`. Numbers keep their digits, which a `serde_json::Value` would round.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members(pub Vec<Option<String>>);

impl FromStr for Members {
    type Err = serde_json::Error;

    fn from_str(array: &str) -> serde_json::Result<Self> {
        // This pass limits the depth, which raw values do not.
        serde_json::from_str::<serde_json::Value>(array)?;
        let members: Vec<&RawValue> = serde_json::from_str(array)?;
        let text = |member: &&RawValue| match serde_json::from_str(member.get()) {
            Ok(text) => Ok(text),
            Err(_) => canonical(member).map(|json| Some(json.get().to_owned())),
        };
        members.iter().map(text).collect::<Result<_, _>>().map(Self)
    }
}

/// Returns JSON as documents store it: without spaces, and with sorted keys.
fn canonical(json: &RawValue) -> serde_json::Result<Box<RawValue>> {
    if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(json.get()) {
        let items: Result<Vec<_>, _> = items.into_iter().map(canonical).collect();
        serde_json::value::to_raw_value(&items?)
    } else if let Ok(object) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json.get()) {
        let entry = |(name, value)| Ok((name, canonical(value)?));
        let object: serde_json::Result<BTreeMap<_, _>> = object.into_iter().map(entry).collect();
        serde_json::value::to_raw_value(&object?)
    } else if let Ok(text) = serde_json::from_str::<String>(json.get()) {
        serde_json::value::to_raw_value(&text)
    } else {
        Ok(json.to_owned())
    }
}
