//! The options of all scan commands, and the scans within one key. A scan within a key returns all
//! matches at once, as Redis does for a small key.

use std::str::FromStr;

use bytes::Bytes;

use super::ranges::in_order;
use super::{Outcome, upper_case};
use crate::entry::{Entry, integer};
use crate::glob;
use crate::resp::{Reply, double_text};

#[derive(Debug)]
pub(crate) struct ScanOptions {
    pattern: Option<Bytes>,
    pub(crate) count: usize,
    pub(crate) type_name: Option<String>,
    omits_values: bool,
}

impl ScanOptions {
    /// Returns options that find all matches in one call.
    pub(crate) fn all(pattern: Option<&Bytes>) -> Result<Self, Reply> {
        Ok(Self {
            pattern: pattern.map(checked_pattern).transpose()?,
            count: usize::MAX,
            type_name: None,
            omits_values: false,
        })
    }

    /// Parses the words after the cursor. `own` is the option that only this command has.
    pub(crate) fn parse(words: &[Bytes], own: Option<&str>) -> Result<Self, Reply> {
        let mut options = Self {
            count: 10,
            ..Self::all(None)?
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut argument = || words.next().ok_or_else(Reply::syntax_error);
            match &*upper_case(word) {
                "MATCH" => options.pattern = Some(checked_pattern(argument()?)?),
                "COUNT" => {
                    let count = usize::try_from(integer(argument()?)?).ok();
                    options.count = count.filter(|&it| it > 0).ok_or_else(Reply::syntax_error)?;
                }
                other if Some(other) != own => return Err(Reply::syntax_error()),
                "TYPE" => options.type_name = Some(upper_case(argument()?)),
                _ => options.omits_values = true,
            }
        }
        Ok(options)
    }

    pub(crate) fn matches(&self, name: &[u8]) -> bool {
        let pattern = self.pattern.as_ref();
        pattern.is_none_or(|pattern| glob::matches(pattern, name))
    }
}

pub(super) fn hscan(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let fields = entry.hash()?.iter();
    let fields = fields.map(|(name, cell)| (name.clone(), Some(cell.bytes())));
    scan(fields, words, Some("NOVALUES"))
}

pub(super) fn sscan(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    scan(
        entry.members()?.keys().map(|it| (it.clone(), None)),
        words,
        None,
    )
}

pub(super) fn zscan(entry: &mut Entry, words: &[Bytes]) -> Outcome {
    let members = in_order(entry.sorted_set()?).into_iter();
    let members = members.map(|(member, score)| (member, Some(double_text(score).into())));
    scan(members, words, Some("NOSCORES"))
}

pub(crate) fn scan_reply(cursor: u64, found: Vec<Reply>) -> Reply {
    Reply::Array(vec![Reply::text(cursor.to_string()), Reply::Array(found)])
}

pub(crate) fn cursor<T: FromStr>(word: &[u8]) -> Result<T, Reply> {
    let number = str::from_utf8(word).ok().and_then(|text| text.parse().ok());
    number.ok_or_else(|| Reply::error("invalid cursor"))
}

fn scan(
    entries: impl Iterator<Item = (Bytes, Option<Bytes>)>,
    words: &[Bytes],
    own_option: Option<&str>,
) -> Outcome {
    cursor::<u64>(&words[0])?;
    let options = ScanOptions::parse(&words[1..], own_option)?;
    let matching = entries.filter(|(name, _)| options.matches(name));
    let found =
        matching.flat_map(|(name, value)| [Some(name), value.filter(|_| !options.omits_values)]);
    Ok(scan_reply(0, found.flatten().map(Reply::Bulk).collect()))
}

fn checked_pattern(word: &Bytes) -> Result<Bytes, Reply> {
    (word.len() <= MAX_PATTERN)
        .then(|| word.clone())
        .ok_or_else(|| Reply::limit("a pattern has more than 1 KiB"))
}

const MAX_PATTERN: usize = 1 << 10;
