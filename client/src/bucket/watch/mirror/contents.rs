//! The keys of a mirror. The events of a partition are held back until it has caught up, so readers
//! never see half of an atomic batch or of a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use crate::bucket::watch::changes::{Changes, Event, Raw};
use crate::error::{Error, ErrorKind};
use wire::{Key, KeyPart};

/// The keys of a mirror, by their partitions.
pub(super) struct Contents {
    partitions: BTreeMap<u32, Partition>,
    limit: usize,
    /// The bytes of the keys, and of the events that are held back.
    bytes: usize,
    pending_bytes: usize,
}

#[derive(Default)]
struct Partition {
    entries: BTreeMap<Key, Entry>,
    pending: Vec<Event<Raw>>,
    behind_since: Option<Duration>,
}

struct Entry {
    value: Result<Raw, Error>,
    expires: Option<SystemTime>,
    bytes: usize,
}

impl Contents {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            partitions: BTreeMap::new(),
            limit,
            bytes: 0,
            pending_bytes: 0,
        }
    }

    pub(super) fn get(
        &self,
        partition: u32,
        key: &Key,
        now: SystemTime,
    ) -> Result<Option<Raw>, Error> {
        let entry = self
            .partitions
            .get(&partition)
            .and_then(|partition| partition.entries.get(key));
        entry
            .filter(|entry| entry.is_current(now))
            .map(|entry| entry.value.clone())
            .transpose()
    }

    pub(super) fn keys(&self, now: SystemTime) -> Vec<Key> {
        let entries = self
            .partitions
            .values()
            .flat_map(|partition| &partition.entries);
        entries
            .filter(|(_, entry)| entry.is_current(now))
            .map(|(key, _)| key.clone())
            .collect()
    }

    /// Returns for how long the slowest partition has been catching up.
    pub(super) fn behind_for(&self, now: Duration) -> Duration {
        let since = self
            .partitions
            .values()
            .filter_map(|partition| partition.behind_since)
            .min();
        now.saturating_sub(since.unwrap_or(now))
    }

    /// Takes in a batch. Returns whether readers see a change.
    pub(super) fn apply(&mut self, changes: Changes<Raw>, now: Duration) -> Result<bool, Error> {
        let partition = self.partitions.entry(changes.partition).or_default();
        self.pending_bytes += changes.events.iter().map(size_of_event).sum::<usize>();
        partition.pending.extend(changes.events);
        partition.behind_since.get_or_insert(now);
        let is_changed = changes.is_caught_up && !partition.pending.is_empty();
        if changes.is_caught_up {
            self.pending_bytes -= partition.pending.iter().map(size_of_event).sum::<usize>();
            let (removed, added) = partition.catch_up();
            self.bytes = self.bytes + added - removed;
        }
        if self.bytes.max(self.pending_bytes) > self.limit {
            let message = format!(
                "the copy has outgrown its limit of {} bytes, and is no longer kept: allow more \
                 with `limit`, or follow the bucket with `watch`",
                self.limit
            );
            return Err(Error::local(ErrorKind::TooLarge, message));
        }
        Ok(is_changed)
    }
}

impl Partition {
    /// Applies the events that were held back. Returns how many bytes have gone, and have come.
    fn catch_up(&mut self) -> (usize, usize) {
        self.behind_since = None;
        let mut removed = 0;
        let mut changed = BTreeSet::new();
        for event in std::mem::take(&mut self.pending) {
            let Some(key) = event.key().cloned() else {
                removed += self
                    .entries
                    .values()
                    .map(|entry| entry.bytes)
                    .sum::<usize>();
                self.entries.clear();
                continue;
            };
            let old = self.entries.remove(&key);
            removed += old.as_ref().map_or(0, |entry| entry.bytes);
            if let Some(entry) = Entry::after(old, event) {
                self.entries.insert(key.clone(), entry);
                changed.insert(key);
            }
        }
        // A large key is measured once, not after each of its parts.
        let mut added = 0;
        for key in changed {
            if let Some(entry) = self.entries.get_mut(&key) {
                entry.bytes =
                    size_of_key(&key) + entry.value.as_ref().map_or(0, |raw| raw.state.size());
                added += entry.bytes;
            }
        }
        (removed, added)
    }
}

impl Entry {
    fn is_current(&self, now: SystemTime) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }

    fn after(old: Option<Self>, event: Event<Raw>) -> Option<Self> {
        let with_part = |part: KeyPart, new: Option<Raw>| {
            let is_default = new.as_ref().is_some_and(|new| new.is_default);
            let old = old.map(|old| old.value.map(|raw| raw.state)).transpose();
            let mut state = old
                .map(|old| part.apply(old, new.map(|raw| raw.state)))
                .transpose()?;
            if is_default && let Ok(state) = &mut state {
                part.mark_as_default(state);
            }
            Some((state.map(Raw::from), None))
        };
        let (value, expires) = match event {
            Event::Changed { value, expires, .. } => (Ok(value), expires),
            Event::Unreadable { error, .. } => (Err(error), None),
            Event::PartChanged { part, value, .. } => with_part(part, Some(value))?,
            Event::PartRemoved { part, .. } => with_part(part, None)?,
            Event::Removed { .. } | Event::Cleared { .. } | Event::Reset => return None,
        };
        Some(Self {
            value,
            expires,
            bytes: 0,
        })
    }
}

fn size_of_event(event: &Event<Raw>) -> usize {
    match event {
        Event::Changed { key, value, .. } => size_of_key(key) + value.state.size(),
        // Many parts are to fit where their key will.
        Event::PartChanged { value, .. } => value.state.size(),
        _ => OVERHEAD,
    }
}

fn size_of_key(key: &Key) -> usize {
    key.partition.len() + key.sort.len() + size_of::<(Key, Entry)>()
}

/// About how many bytes a piece of data takes beside its own.
const OVERHEAD: usize = 32;
