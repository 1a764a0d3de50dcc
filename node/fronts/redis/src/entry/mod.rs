//! The copy of a key on which commands run. It remembers how it was changed, because an increment
//! and an assignment of the same result merge differently with concurrent writes.

mod excerpt;
mod fields;
mod ordered;
mod record;
mod whole;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::resp::Reply;
pub(crate) use excerpt::{
    Collection, pick_of_member, pick_of_ranks, pick_of_score, picks_of_ends, picks_of_field,
    picks_of_increments, picks_of_type, picks_of_version, requirements_of_increments,
};
pub(crate) use fields::{COUNTER, Fields, HASH, HASH_COUNTERS, MEMBERS, STRING};
pub(crate) use ordered::{Item, LIST, List, MAX_MEMBER, ORDERED, SORTED_SET, Scored, SortedSet};
pub use record::{Pair, Record};
use starling::wire::MAX_TTL_MS;
pub use whole::Contents;

/// The copy of a key. The current time is fixed while commands run on the copy.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Entry {
    value: Option<Value>,
    ttl_ms: Option<i64>,
    is_ttl_set: bool,
    /// A command has deleted the key, even if the key was missing.
    is_deleted: bool,
    /// The time to live of a new key.
    default_ttl_ms: Option<i64>,
    /// Since the Unix epoch.
    now_ms: i64,
    version: u64,
    /// The number of entries of a hash, set or sorted set that were counted but not read. A list
    /// has [placeholders](Item::is_unread) instead.
    unread: usize,
    /// A command has asked for the bytes of a placeholder.
    has_shown_placeholder: bool,
}

#[derive(Debug, Clone, PartialEq)]
enum Value {
    String(Cell),
    Hash(Hash),
    Set(Members),
    SortedSet(SortedSet),
    List(List),
}

pub(crate) type Hash = BTreeMap<Bytes, Cell>;
/// The members of a set, each with whether a command has added it. Adding an existing member counts
/// too, so that the member survives a concurrent removal.
pub(crate) type Members = BTreeMap<Bytes, bool>;

/// A string, or a field of a hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cell {
    bytes: Bytes,
    origin: Origin,
    /// The sum of the increments since the cell was read, created or assigned.
    added: Option<i128>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Origin {
    Stored,
    /// An increment has created the cell.
    Zero,
    Assigned(Bytes),
}

impl Entry {
    /// Returns a missing key.
    pub(crate) fn new(now_ms: i64, default_ttl_ms: Option<i64>) -> Self {
        Self {
            default_ttl_ms,
            now_ms,
            ..Self::default()
        }
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// Returns the version of the key as it was read, which differs after every write. The version
    /// is valid only if the whole key was read or counted.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn with_version(self, version: u64) -> Self {
        Self { version, ..self }
    }

    pub(crate) fn exists(&self) -> bool {
        self.value.is_some()
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self.value {
            None => "none",
            Some(Value::String(_)) => "string",
            Some(Value::Hash(_)) => "hash",
            Some(Value::Set(_)) => "set",
            Some(Value::SortedSet(_)) => "zset",
            Some(Value::List(_)) => "list",
        }
    }

    pub(crate) fn ttl_ms(&self) -> Option<i64> {
        self.ttl_ms
    }

    /// Returns whether a command has set or removed the key's time to live.
    pub(crate) fn is_ttl_set(&self) -> bool {
        self.is_ttl_set
    }

    /// Returns whether a command has deleted the key, even if a later one has recreated it.
    pub(crate) fn is_deleted(&self) -> bool {
        self.is_deleted
    }

    /// Sets the time to live. Zero or less deletes the key, and more than ten years is capped.
    pub(crate) fn set_ttl_ms(&mut self, ttl_ms: Option<i64>) {
        self.ttl_ms = ttl_ms.map(|ttl_ms| ttl_ms.min(MAX_TTL_MS.cast_signed()));
        self.is_ttl_set = true;
        if ttl_ms.is_some_and(|ttl_ms| ttl_ms <= 0) {
            self.delete();
        }
    }

    /// Resets the time to live to the default for new keys.
    pub(crate) fn reset_ttl(&mut self) {
        self.set_ttl_ms(self.default_ttl_ms);
    }

    /// Deletes the key. Returns whether the key existed.
    pub(crate) fn delete(&mut self) -> bool {
        self.ttl_ms = None;
        self.is_ttl_set = true;
        self.is_deleted = true;
        self.unread = 0;
        self.value.take().is_some()
    }

    pub(crate) fn string(&self) -> Result<Option<Bytes>, Reply> {
        match &self.value {
            None => Ok(None),
            Some(Value::String(cell)) => Ok(Some(cell.bytes())),
            Some(_) => Err(wrong_type()),
        }
    }

    pub(crate) fn hash(&self) -> Result<&Hash, Reply> {
        static EMPTY: Hash = Hash::new();
        match &self.value {
            None => Ok(&EMPTY),
            Some(Value::Hash(hash)) => Ok(hash),
            Some(_) => Err(wrong_type()),
        }
    }

    pub(crate) fn members(&self) -> Result<&Members, Reply> {
        static EMPTY: Members = Members::new();
        match &self.value {
            None => Ok(&EMPTY),
            Some(Value::Set(members)) => Ok(members),
            Some(_) => Err(wrong_type()),
        }
    }

    pub(crate) fn sorted_set(&self) -> Result<&SortedSet, Reply> {
        static EMPTY: SortedSet = SortedSet::new();
        match &self.value {
            None => Ok(&EMPTY),
            Some(Value::SortedSet(members)) => Ok(members),
            Some(_) => Err(wrong_type()),
        }
    }

    pub(crate) fn list(&self) -> Result<&List, Reply> {
        static EMPTY: List = List::new();
        match &self.value {
            None => Ok(&EMPTY),
            Some(Value::List(items)) => Ok(items),
            Some(_) => Err(wrong_type()),
        }
    }

    /// Returns the bytes of the list's items in a range, which must exist.
    pub(crate) fn items(&mut self, range: Range<usize>) -> Result<Vec<Bytes>, Reply> {
        let mut items = self.list()?.range(range);
        let bytes = items.clone().map(|item| item.bytes.clone()).collect();
        let has_placeholder = items.any(Item::is_unread);
        self.has_shown_placeholder |= has_placeholder;
        Ok(bytes)
    }

    /// Returns how many entries a hash, set or sorted set has beyond those of this copy.
    pub(crate) fn unread(&self) -> usize {
        self.unread
    }

    /// Replaces a value of any type, and keeps its time to live.
    pub(crate) fn assign(&mut self, bytes: Bytes) {
        let cell = Cell::assigned(bytes);
        self.unread = 0;
        *self.value_or(|| Value::Set(Members::new())) = Value::String(cell);
    }

    pub(crate) fn increment(&mut self, amount: i64) -> Result<i64, Reply> {
        match self.value_or(|| Value::String(Cell::zero())) {
            Value::String(cell) => cell.increment(amount),
            _ => Err(wrong_type()),
        }
    }

    pub(crate) fn change_hash<T>(
        &mut self,
        change: impl FnOnce(&mut Hash) -> T,
    ) -> Result<T, Reply> {
        self.change(Value::Hash(Hash::new()), |value| match value {
            Value::Hash(all) => Some((change(all), all.is_empty())),
            _ => None,
        })
    }

    pub(crate) fn change_members<T>(
        &mut self,
        change: impl FnOnce(&mut Members) -> T,
    ) -> Result<T, Reply> {
        self.change(Value::Set(Members::new()), |value| match value {
            Value::Set(all) => Some((change(all), all.is_empty())),
            _ => None,
        })
    }

    pub(crate) fn change_sorted_set<T>(
        &mut self,
        change: impl FnOnce(&mut SortedSet) -> T,
    ) -> Result<T, Reply> {
        self.change(Value::SortedSet(SortedSet::new()), |value| match value {
            Value::SortedSet(all) => Some((change(all), all.is_empty())),
            _ => None,
        })
    }

    pub(crate) fn change_list<T>(
        &mut self,
        change: impl FnOnce(&mut List) -> T,
    ) -> Result<T, Reply> {
        self.change(Value::List(List::new()), |value| match value {
            Value::List(all) => Some((change(all), all.is_empty())),
            _ => None,
        })
    }

    /// Returns the number of the key's entries, and the approximate bytes of their rows.
    pub(crate) fn size(&self, key: &[u8]) -> (usize, usize) {
        let (count, bytes) = match &self.value {
            None | Some(Value::String(_)) => (0, 0),
            Some(Value::Hash(hash)) => (
                hash.len(),
                hash.iter()
                    .map(|(name, cell)| name.len() + cell.bytes.len())
                    .sum(),
            ),
            Some(Value::Set(members)) => (members.len(), members.keys().map(Bytes::len).sum()),
            Some(Value::SortedSet(members)) => {
                (members.len(), members.keys().map(Bytes::len).sum())
            }
            Some(Value::List(items)) => (items.len(), items.iter().map(|it| it.bytes.len()).sum()),
        };
        let count = count + self.unread;
        (count, bytes + count * (key.len() + ROW_OVERHEAD))
    }

    fn value_or(&mut self, new: impl FnOnce() -> Value) -> &mut Value {
        if self.value.is_none() {
            self.ttl_ms = self.default_ttl_ms;
        }
        self.value.get_or_insert_with(new)
    }

    /// `change` also returns whether the collection is empty then, or `None` for another type.
    fn change<T>(
        &mut self,
        empty: Value,
        change: impl FnOnce(&mut Value) -> Option<(T, bool)>,
    ) -> Result<T, Reply> {
        let has_existed = self.exists();
        let (result, is_empty) = change(self.value_or(|| empty)).ok_or_else(wrong_type)?;
        if is_empty && has_existed {
            self.delete();
        } else if is_empty {
            (self.value, self.ttl_ms) = (None, None);
        }
        Ok(result)
    }
}

impl Cell {
    pub(crate) fn assigned(bytes: Bytes) -> Self {
        Self {
            origin: Origin::Assigned(bytes.clone()),
            bytes,
            added: None,
        }
    }

    pub(crate) fn zero() -> Self {
        Self {
            bytes: Bytes::from_static(b"0"),
            origin: Origin::Zero,
            added: None,
        }
    }

    fn stored(bytes: Bytes) -> Self {
        Self {
            bytes,
            origin: Origin::Stored,
            added: None,
        }
    }

    pub(crate) fn bytes(&self) -> Bytes {
        self.bytes.clone()
    }

    pub(crate) fn increment(&mut self, amount: i64) -> Result<i64, Reply> {
        let sum = integer(&self.bytes)?.checked_add(amount);
        let sum = sum.ok_or_else(|| Reply::error("increment or decrement would overflow"))?;
        self.bytes = sum.to_string().into();
        self.added = Some(self.added.unwrap_or(0) + i128::from(amount));
        Ok(sum)
    }
}

/// Like Redis, takes only the shortest form of a number: not `+1`, `01` or `-0`.
pub(crate) fn integer(bytes: &[u8]) -> Result<i64, Reply> {
    let text = Some(bytes)
        .filter(|bytes| bytes.len() <= 20)
        .and_then(|bytes| str::from_utf8(bytes).ok());
    let number = text.and_then(|text| {
        text.parse::<i64>()
            .ok()
            .filter(|number| number.to_string() == text)
    });
    number.ok_or_else(|| Reply::error("value is not an integer or out of range"))
}

/// Returns `None` if a word is no number, or too large for one.
pub(crate) fn score(word: &[u8]) -> Option<f64> {
    let number: f64 = str::from_utf8(word).ok()?.parse().ok()?;
    let is_named_infinity = number.is_infinite() && !word.iter().any(u8::is_ascii_digit);
    // Adding 0.0 turns -0 into 0, so that the two sort as equal.
    (number.is_finite() || is_named_infinity).then_some(number + 0.0)
}

fn wrong_type() -> Reply {
    Reply::Error("WRONGTYPE Operation against a key holding the wrong kind of value".to_owned())
}

const ROW_OVERHEAD: usize = 150;
