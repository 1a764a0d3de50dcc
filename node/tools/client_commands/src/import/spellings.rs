//! Finds keys that look alike, but differ in the spaces around them or in their form of Unicode.
//!
//! They would become two keys, each with a part of the counts. Most files have no key with such
//! spaces or in a decomposed form. Only a file that has one is read again, for its other spellings.

use std::collections::BTreeMap;

use unicode_normalization::{UnicodeNormalization, is_nfc};

use super::doubt::{Doubt, Objection};
use super::names::quote;
use super::plan::ImportPlan;
use super::source::SourceFile;
use starling::Key;

/// Follows the keys of a file.
#[derive(Debug, Default)]
pub(super) struct SpellingFinder {
    /// The first unusual spelling of each key and its line, by the usual spelling.
    unusual: BTreeMap<Key, (Key, u64)>,
}

impl SpellingFinder {
    pub(super) fn handle_key(&mut self, line: u64, key: &Key) {
        if self.unusual.len() < MAX_KEYS
            && let Some(usual) = respelled(key)
        {
            let entry = self.unusual.entry(usual);
            entry.or_insert_with(|| (key.clone(), line));
        }
    }

    pub(super) fn objection(
        self,
        source: &SourceFile,
        plan: &ImportPlan,
    ) -> anyhow::Result<Option<Objection>> {
        if self.unusual.is_empty() {
            return Ok(None);
        }
        let mut records = source.records(&plan.required_fields())?;
        while let Some(entry) = records.next()? {
            let Ok(key) = entry.record.and_then(|record| plan.key.key(&record)) else {
                continue;
            };
            let usual = respelled(&key);
            if let Some((other, line)) = self.unusual.get(usual.as_ref().unwrap_or(&key))
                && *other != key
            {
                let cause = format!(
                    "the key {} differs from that of line {} only in spaces or in its form of \
                     Unicode",
                    quote(&other.to_string()),
                    entry.line
                );
                return Ok(Some(Doubt::SimilarKeys.at(
                    *line,
                    cause,
                    "spell them alike",
                )));
            }
        }
        Ok(None)
    }
}

/// Returns the usual spelling of a key, unless the key has it.
fn respelled(key: &Key) -> Option<Key> {
    let partition = str::from_utf8(&key.partition).ok()?;
    let sort = str::from_utf8(&key.sort).ok()?;
    let is_usual = |text: &str| text.trim() == text && is_nfc(text);
    let usual = |text: &str| String::from_iter(text.trim().nfc());
    (!is_usual(partition) || !is_usual(sort)).then(|| Key::new(usual(partition), usual(sort)))
}

/// Further keys with an unusual spelling are not compared.
const MAX_KEYS: usize = 10_000;
