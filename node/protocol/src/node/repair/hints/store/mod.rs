//! A hint store: a vnode whose entries all lie in the table of hints.
//!
//! ```text
//!   hints    n u8 | partition u32 | 0                      when the store was created, u64 ms
//!            n u8 | partition u32 | table u8 | key        rows 1, dotlog 2, records 3, meta 4
//! ```
//!
//! All entries of a store are one range, which is deleted in one batch.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use crate::base::keys::{dot_of_event_key, vnode_end, vnode_prefix};
use crate::base::messages::Refusal;
use crate::base::storage::{KeyRange, Source, SourceError, Stage, Table, Visit};
use crate::vnode::core::{Vnode, VnodeSetup};
use crdt::Dot;
use crdt::dots::DotSet;
use ring::{NodeId, PartitionId, ReplicaCount, VnodeId};

/// The writes that a stand-in keeps for the owners of one vnode.
#[derive(Debug)]
pub(super) struct HintStore {
    pub(super) vnode: Vnode,
    pub(super) size: StoreSize,
    /// The events that each owner has acknowledged since last reporting its clock.
    pub(super) acked: BTreeMap<NodeId, DotSet>,
    /// The events in flight to each owner.
    pub(super) in_flight: BTreeMap<NodeId, DotSet>,
    /// Owners that have reported their clocks and may lack something.
    pub(super) waiting: Vec<NodeId>,
}

/// The parameters for loading or creating a hint store.
#[derive(Debug, Clone)]
pub(crate) struct StoreSetup {
    /// The vnode whose owners the hints are for.
    pub(crate) id: VnodeId,
    /// A new actor of this node.
    pub(crate) vnode: VnodeSetup,
    pub(crate) owners: Vec<NodeId>,
}

/// How much a hint store holds.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StoreSize {
    pub(super) events: u64,
    pub(super) bytes: u64,
    /// When the store was created, in milliseconds since the Unix epoch.
    pub(super) since_ms: u64,
}

impl StoreSize {
    /// Returns the size of an empty store.
    pub(super) fn since(since_ms: u64) -> Self {
        Self {
            since_ms,
            ..Self::default()
        }
    }

    /// Returns the size of a stored hint store; `None` if there is no such store.
    pub(super) fn of(id: VnodeId, source: &dyn Source) -> Result<Option<Self>, SourceError> {
        let mut size = None;
        let from = vnode_prefix(id);
        let to = vnode_end(id);
        source.try_scan(Table::Hints, &from, &to, &mut |key, value| {
            let parsed = parse(key).ok_or_else(|| SourceError::corrupt(key, NOT_A_HINT));
            let (_, table) = parsed?;
            let size = size.get_or_insert_with(Self::default);
            size.add(table, key, value);
            if table.is_none()
                && let Ok(since) = value.try_into()
            {
                size.since_ms = u64::from_be_bytes(since);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(size)
    }

    fn add(&mut self, table: Option<Table>, key: &[u8], value: &[u8]) {
        self.events += u64::from(table == Some(Table::Dotlog));
        self.bytes += bytes_of(key, value);
    }

    fn subtract(&mut self, table: Table, key: &[u8], value: &[u8]) {
        self.events = self.events.saturating_sub((table == Table::Dotlog).into());
        self.bytes = self.bytes.saturating_sub(bytes_of(key, value));
    }
}

impl HintStore {
    /// Loads a hint store, which is empty if nothing is on disk.
    pub(super) fn load(
        setup: StoreSetup,
        size: StoreSize,
        source: &dyn Source,
    ) -> Result<Self, SourceError> {
        let StoreSetup { id, vnode, owners } = setup;
        let own = OwnTables { id, under: source };
        let mut vnode = Vnode::recover(id, vnode, &own)?;
        vnode.set_owners(owners);
        Ok(Self {
            vnode,
            size,
            acked: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            waiting: Vec::new(),
        })
    }

    /// Stages the head entry and the first checkpoint of a new hint store.
    pub(super) fn create(&mut self, stage: &mut Stage<'_>) -> Result<(), SourceError> {
        let since = self.size.since_ms.to_be_bytes().to_vec();
        let head = key_of(self.vnode.id(), None, &[]);
        self.size.add(None, &head, &since);
        stage.put(Table::Hints, head, since);
        self.change(stage, |vnode, stage| {
            vnode.checkpoint(stage);
            Ok(())
        })
    }

    /// Deletes all entries. The rows may be large, so they are not read.
    pub(super) fn delete(&self, stage: &mut Stage<'_>) -> Result<(), SourceError> {
        let id = self.vnode.id();
        // The head sorts before the rows; all other entries sort after the rows.
        let mut keys = vec![key_of(id, None, &[])];
        let rows = key_of(id, Some(Table::Data), &[])..key_of(id, Some(Table::Dotlog), &[]);
        stage.scan(Table::Hints, &rows.end, &vnode_end(id), &mut |key, _| {
            keys.push(key.to_vec());
            ControlFlow::Continue(())
        })?;
        stage.delete_range(Table::Hints, rows);
        for key in keys {
            stage.delete(Table::Hints, key);
        }
        Ok(())
    }

    /// Runs `change` on the vnode, and redirects its writes to the hints table. Nothing is staged
    /// if `change` fails.
    pub(super) fn change<T>(
        &mut self,
        stage: &mut Stage<'_>,
        change: impl FnOnce(&mut Vnode, &mut Stage<'_>) -> Result<T, SourceError>,
    ) -> Result<T, SourceError> {
        let id = self.vnode.id();
        let (done, changes) = {
            let own = OwnTables { id, under: stage };
            let mut own = Stage::new(&own);
            let done = change(&mut self.vnode, &mut own)?;
            (done, own.into_changes())
        };
        // The old entries are read before anything is staged, because a read can fail.
        let mut size = self.size;
        for (table, key, _) in changes.iter() {
            let at = key_of(id, Some(table), key);
            if let Some(replaced) = stage.get(Table::Hints, &at)? {
                size.subtract(table, &at, &replaced);
            }
        }
        for (table, key, value) in changes.iter() {
            debug_assert_ne!(table, Table::Hints, "a hint store has no hints of its own");
            let at = key_of(id, Some(table), key);
            match value {
                Some(value) => {
                    size.add(Some(table), &at, value);
                    stage.put(Table::Hints, at, value.to_vec());
                }
                None => stage.delete(Table::Hints, at),
            }
        }
        self.size = size;
        Ok(done)
    }

    /// Runs `read` on the vnode, and redirects its reads to the hints table.
    pub(super) fn read<T>(
        &self,
        stage: &Stage<'_>,
        read: impl FnOnce(&Vnode, &Stage<'_>) -> Result<T, SourceError>,
    ) -> Result<T, SourceError> {
        let id = self.vnode.id();
        let own = OwnTables { id, under: stage };
        read(&self.vnode, &Stage::new(&own))
    }
}

fn bytes_of(key: &[u8], value: &[u8]) -> u64 {
    u64::try_from(key.len() + value.len()).unwrap_or(u64::MAX)
}

/// Lists the hint stores on disk, with an error if the list may be incomplete. An unreadable entry
/// hides only the store that begins with that entry.
pub(super) fn list(source: &dyn Source) -> (Vec<VnodeId>, Option<SourceError>) {
    let mut found = Vec::new();
    let mut failed = None;
    let mut from = 0;
    while from < END {
        match first_from(source, from) {
            Ok(None) => break,
            Ok(Some(key)) => {
                match parse(&key) {
                    Some((id, _)) => found.push(id),
                    None => failed = Some(SourceError::corrupt(&key, NOT_A_HINT)),
                }
                from = number_of(&key) + 1;
            }
            Err(error) => {
                failed = Some(error);
                from = readable_after(source, from);
            }
        }
    }
    (found, failed)
}

/// Returns the first key whose vnode prefix is at least `number`.
fn first_from(source: &dyn Source, number: u64) -> Result<Option<Vec<u8>>, SourceError> {
    let mut first = None;
    let from = prefix_of(number);
    let to = prefix_of(END);
    source.scan(Table::Hints, &from, &to, &mut |key, _| {
        first = Some(key.to_vec());
        ControlFlow::Break(())
    })?;
    Ok(first)
}

/// Returns the first prefix number after an unreadable entry. Every scan that starts between
/// `unreadable` and that entry fails, so a binary search finds the boundary.
fn readable_after(source: &dyn Source, unreadable: u64) -> u64 {
    let mut unreadable = unreadable;
    let mut readable = END;
    while unreadable + 1 < readable {
        let half = unreadable.midpoint(readable);
        match first_from(source, half) {
            Ok(_) => readable = half,
            Err(_) => unreadable = half,
        }
    }
    readable
}

/// Returns the vnode prefix of `key` as a number. The numbers sort like the keys.
fn number_of(key: &[u8]) -> u64 {
    let bytes = key.iter().copied().chain([0; PREFIX]).take(PREFIX);
    bytes.fold(0, |number, byte| number << 8 | u64::from(byte))
}

fn prefix_of(number: u64) -> Vec<u8> {
    debug_assert!(number <= END, "the number fits into a vnode prefix");
    let bytes = number.to_be_bytes();
    bytes.into_iter().skip(bytes.len() - PREFIX).collect()
}

/// Presents one store's range of the hints table as a full set of tables.
struct OwnTables<'a> {
    id: VnodeId,
    under: &'a dyn Source,
}

impl Source for OwnTables<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        let key = key_of(self.id, Some(table), key);
        self.under.get(Table::Hints, &key)
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let at = |key: &[u8]| key_of(self.id, Some(table), key);
        let from = &at(range.from)[..];
        let to = &at(range.to)[..];
        let mut inner = |key: &[u8], value: &[u8]| visit(key.get(HEAD..).unwrap_or(&[]), value);
        let range = KeyRange { from, to, ..range };
        self.under.scan_range(Table::Hints, range, &mut inner)
    }
}

/// Returns the key of a store's entry, or of the store's head if `table` is `None`.
fn key_of(id: VnodeId, table: Option<Table>, key: &[u8]) -> Vec<u8> {
    let code = match table {
        None => 0,
        Some(Table::Data) => 1,
        Some(Table::Dotlog) => 2,
        Some(Table::Records) => 3,
        Some(Table::Meta) => 4,
        // A vnode has no hints of its own.
        Some(Table::Hints) => 5,
    };
    [&vnode_prefix(id)[..], &[code], key].concat()
}

/// Returns the store and the table that an entry belongs to.
fn parse(key: &[u8]) -> Option<(VnodeId, Option<Table>)> {
    let (&n, rest) = key.split_first()?;
    let (partition, rest) = rest.split_first_chunk()?;
    let id = VnodeId {
        n: ReplicaCount::new(n).ok()?,
        partition: PartitionId(u32::from_be_bytes(*partition)),
    };
    let table = match rest.first()? {
        0 => None,
        1 => Some(Table::Data),
        2 => Some(Table::Dotlog),
        3 => Some(Table::Records),
        4 => Some(Table::Meta),
        _ => return None,
    };
    Some((id, table))
}

/// Decodes a key of the hints table; `None` if the entry is not an event. Lets tests observe which
/// events a stand-in keeps and drops.
///
/// # Errors
/// The key does not belong to this table.
pub fn kept_dot(key: &[u8]) -> Result<Option<KeptDot>, Refusal> {
    let (id, table) = parse(key).ok_or(Refusal::Malformed)?;
    if table != Some(Table::Dotlog) {
        return Ok(None);
    }
    let dot = dot_of_event_key(key.get(HEAD..).unwrap_or(&[]));
    dot.map(|dot| Some((id, dot)))
        .map_err(|_unreadable| Refusal::Malformed)
}

/// The vnode and the dot of an event that a stand-in keeps.
pub type KeptDot = (VnodeId, Dot);

/// Bytes before the key of the vnode's own table.
const HEAD: usize = 6;
/// Bytes of a vnode's prefix.
const PREFIX: usize = 5;
/// The exclusive upper bound of all prefix numbers.
const END: u64 = (u8::MAX as u64) << 32;
const NOT_A_HINT: &str = "this is not the key of a hint";

#[cfg(test)]
mod tests;
