//! A key as Redis shows it: its type, its value, and when it expires.
//!
//! ```text
//!   {"key":"visits","type":"string","value":"11","expires_ms":1798673028144}
//!   {"key":"cart","type":"hash","value":[["tea","2"],["cups",{"hex":"ff"}]]}
//!   {"key":"window","type":"zset","value":[["ada","1.5"]]}
//! ```

use anyhow::{Context, anyhow, ensure};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use serde_json::{Value, json};

use super::fields::is_of_front;
use super::{Contents, Entry, Fields, ROW_OVERHEAD};
use crate::resp::double_text;
use starling::State;
use views::bytes::JsonBytes;
use views::text::escape;

/// The value of a key, and its expiry time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The key's value.
    pub contents: Contents,
    /// In milliseconds since the Unix epoch.
    pub expires_ms: Option<i64>,
}

/// One or two words of a reply.
pub type Pair = (Vec<u8>, Option<Vec<u8>>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    v: Option<u8>,
    /// `get --json` prints this beside `expires_ms`.
    ttl_ms: Option<u64>,
    key: JsonBytes,
    r#type: String,
    value: Value,
    expires_ms: Option<i64>,
}

impl Entry {
    pub(crate) fn record(&self) -> Option<Record> {
        Some(Record {
            contents: self.contents()?,
            expires_ms: self.ttl_ms.map(|ttl_ms| self.now_ms + ttl_ms),
        })
    }
}

impl Record {
    /// Returns the record as a line of an export.
    pub fn to_json(&self, key: &[u8]) -> Value {
        let entries = self.contents.entries();
        let mut entries = entries.iter().map(|(first, second)| match second {
            None => json!(JsonBytes::of(first)),
            Some(second) => json!([JsonBytes::of(first), JsonBytes::of(second)]),
        });
        json!({
            "v": 1,
            "key": JsonBytes::of(key),
            "type": self.contents.type_name(),
            "value": match self.contents {
                Contents::String(_) => entries.next().unwrap_or_default(),
                _ => entries.collect(),
            },
            "expires_ms": self.expires_ms,
        })
    }

    /// Parses a line of an export, and returns its key too.
    pub fn from_json(line: &str) -> anyhow::Result<(Vec<u8>, Self)> {
        let line: Line = serde_json::from_str(line)?;
        ensure!(
            line.v.is_none_or(|version| version == 1),
            "only version 1 of this format is known"
        );
        ensure!(
            line.ttl_ms.is_none() || line.expires_ms.is_some(),
            "the expiry must be given as `expires_ms`, in milliseconds since 1970"
        );
        let decode = |bytes: JsonBytes| {
            let decoded = bytes.decode().ok().context("`hex` is not hexadecimal")?;
            anyhow::Ok(ByteBuf::from(decoded))
        };
        let all = || Vec::<JsonBytes>::deserialize(&line.value);
        let pairs = || Vec::<(JsonBytes, JsonBytes)>::deserialize(&line.value);
        let field = |(name, value)| anyhow::Ok((decode(name)?, decode(value)?));
        let scored = |(member, word)| {
            let score = super::score(&decode(word)?).context("a score is not a number")?;
            anyhow::Ok((decode(member)?, score))
        };
        let contents = match &*line.r#type {
            "string" => Contents::String(decode(JsonBytes::deserialize(&line.value)?)?),
            "hash" => Contents::Hash(pairs()?.into_iter().map(field).collect::<Result<_, _>>()?),
            "set" => Contents::Set(all()?.into_iter().map(decode).collect::<Result<_, _>>()?),
            "zset" => {
                Contents::SortedSet(pairs()?.into_iter().map(scored).collect::<Result<_, _>>()?)
            }
            "list" => Contents::List(all()?.into_iter().map(decode).collect::<Result<_, _>>()?),
            _ => return Err(anyhow!("the type must be string, hash, set, zset or list")),
        };
        ensure!(!contents.entries().is_empty(), "the value has no entries");
        let expires_ms = line.expires_ms;
        Ok((
            decode(line.key)?.into_vec(),
            Self {
                contents,
                expires_ms,
            },
        ))
    }
}

impl Contents {
    /// Decodes the state of a key in a database's bucket or its strong bucket. `None` if the key is
    /// missing, or was not written by a front.
    pub fn of_state(state: State) -> Option<Self> {
        match state {
            State::Register(stored) => rmp_serde::from_slice(&stored?).ok(),
            State::Map(ref all) if !all.iter().all(|field| is_of_front(&field.name)) => None,
            map => Fields::of(map).show(Entry::default(), None).contents(),
        }
    }

    /// Returns the reply to `TYPE`.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::Hash(_) => "hash",
            Self::Set(_) => "set",
            Self::SortedSet(_) => "zset",
            Self::List(_) => "list",
        }
    }

    /// Returns the string, the set members or the list items. Hash fields come with their values,
    /// and members of a sorted set with their scores.
    pub fn entries(&self) -> Vec<Pair> {
        let alone = |bytes: &ByteBuf| (bytes.to_vec(), None);
        match self {
            Self::String(string) => vec![alone(string)],
            Self::Hash(hash) => {
                Vec::from_iter(hash.iter().map(|it| (it.0.to_vec(), Some(it.1.to_vec()))))
            }
            Self::Set(members) => members.iter().map(alone).collect(),
            Self::SortedSet(members) => {
                let mut all = Vec::from_iter(members);
                all.sort_by(|first, second| first.1.total_cmp(second.1));
                let scored = |(member, score): (&ByteBuf, &f64)| {
                    (member.to_vec(), Some(double_text(*score).into()))
                };
                all.into_iter().map(scored).collect()
            }
            Self::List(items) => items.iter().map(alone).collect(),
        }
    }

    /// Returns each of its [entries](Self::entries) as text, with a tab within a pair.
    pub fn lines(&self) -> Vec<String> {
        let line = |(first, second): Pair| match second {
            None => escape(&first),
            Some(second) => format!("{}\t{}", escape(&first), escape(&second)),
        };
        self.entries().into_iter().map(line).collect()
    }

    /// Returns the number of the record's entries, and the approximate bytes of their rows.
    pub(crate) fn size(&self, key: &[u8]) -> (usize, usize) {
        let mut entry = Entry::default();
        entry.replace(self.clone());
        match self {
            Self::String(string) => (1, key.len() + string.len() + ROW_OVERHEAD),
            _ => entry.size(key),
        }
    }
}
