//! Tests of the rules of a vnode, each on the smallest history that needs the rule.

mod aliases;
mod apart;
mod bounded_counters;
mod cap;
mod clears;
mod deferred_records;
mod duplicates;
mod edits;
mod expiry;
mod full_sync;
mod garbage_collection;
mod interrupted_syncs;
mod large_bodies;
mod large_operations;
mod list_items;
mod lost_disks;
mod lost_logs;
mod map_names;
mod missing_causes;
mod pulls;
mod repeated_updates;
mod retries;
mod retry_siblings;
mod runs;
mod selections;
mod sizes;
mod summaries;
mod writes;

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::{Bundle, Change, Pull, Range, Selection};
use crate::base::storage::{KeyRange, Source, SourceError, Stage, Table, Visit};
use crate::vnode::core::{
    Action, Command, Conditions, FieldEdit, Limits, Rejected, Selected, Sending, Target, Trimmed,
    Vnode, VnodeSetup, Written, read_rows,
};
use common::time::Time;
use crdt::dots::DotSet;
use crdt::kinds::map::Path;
use crdt::kinds::{Leaf, counter, value};
use crdt::{Context, Hlc, OpId, Row};
use ring::{BucketId, NodeId, PartitionId, QBits, ReplicaCount, Token, VnodeId};
use wire::Siblings;

/// The stored keys, and how many keys were read.
#[derive(Default)]
struct Disk(BTreeMap<Place, Vec<u8>>, Cell<usize>);

type Place = (Table, Vec<u8>);

impl Source for Disk {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        self.1.update(|reads| reads + 1);
        Ok(self.0.get(&(table, key.to_vec())).cloned())
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let to = range.to.max(range.from).to_vec();
        let mut within = self.0.range((table, range.from.to_vec())..(table, to));
        let mut next = || match range.reverse {
            false => within.next(),
            true => within.next_back(),
        };
        while let Some(((_, key), value)) = next() {
            if visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// A vnode on its own disk.
struct Owner {
    vnode: Vnode,
    disk: Disk,
    limits: Limits,
    conditions: Conditions,
}

const ID: VnodeId = VnodeId {
    n: ReplicaCount::DEFAULT,
    partition: PartitionId(0),
};
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

impl Owner {
    fn new(node: NodeId) -> Self {
        let disk = Disk::default();
        let mut vnode = Vnode::recover(ID, setup(node, 7), &disk).unwrap();
        vnode.set_owners(NODES.into_iter().filter(|&other| other != node));
        Self {
            vnode,
            disk,
            limits: Limits::default(),
            conditions: Conditions::default(),
        }
    }

    fn restart(&mut self, nonce: u64) {
        let node = NodeId(self.vnode.actor().node);
        self.vnode = Vnode::recover(ID, setup(node, nonce), &self.disk).unwrap();
        self.vnode
            .set_owners(NODES.into_iter().filter(|&other| other != node));
    }

    fn commit<T>(&mut self, act: impl FnOnce(&mut Vnode, &mut Stage<'_>, &Limits) -> T) -> T {
        let mut stage = Stage::new(&self.disk);
        let result = act(&mut self.vnode, &mut stage, &self.limits);
        let changes = stage.into_changes();
        for (table, keys) in changes.removed() {
            self.disk
                .0
                .retain(|(of, key), _| *of != table || !keys.contains(key));
        }
        for (table, key, value) in changes.iter() {
            match value {
                Some(value) => self.disk.0.insert((table, key.to_vec()), value.to_vec()),
                None => self.disk.0.remove(&(table, key.to_vec())),
            };
        }
        result
    }

    /// Applies a change of a key that is not a map.
    fn write(&mut self, op: u64, context: &Context, action: Action) -> Result<Written, Rejected> {
        let mut command = command(op, vec![edit(&[], action)]);
        command.targets[0].context = context.clone();
        self.run(&command)
    }

    /// Applies a command at 1 s plus a millisecond for each unit of the operation's sequence
    /// number.
    fn run(&mut self, command: &Command) -> Result<Written, Rejected> {
        let hlc = Hlc::at(1_000 + command.operation.sequence);
        let conditions = self.conditions.clone();
        self.commit(|vnode, stage, limits| {
            vnode
                .write(hlc, command, limits, &conditions, stage)
                .unwrap()
        })
    }

    fn receive(&mut self, changes: &[Change]) -> Vec<Change> {
        self.commit(|vnode, stage, _| vnode.receive(Hlc::at(2_000), changes, stage).unwrap())
    }

    /// Trims the event log. Returns how many entries were deleted.
    fn trim(&mut self) -> usize {
        self.tidy().entries
    }

    fn tidy(&mut self) -> Trimmed {
        let at = Hlc::at(3_000);
        self.commit(|vnode, stage, limits| vnode.trim(at, limits, stage).unwrap())
    }

    /// Gives the rows of a full sync their contexts, if they need any, and ends the sync.
    fn add_contexts(&mut self) {
        while self.vnode.full_sync.lacks_contexts() {
            self.commit(|vnode, stage, limits| vnode.add_contexts(limits, stage).unwrap());
        }
    }

    /// Purges all cleared ranges, and forgets the clears that are done.
    fn purge(&mut self) -> Vec<Change> {
        let mut own_changes = Vec::new();
        loop {
            let purged = self.commit(|vnode, stage, limits| {
                let purged = vnode.purger().purge_cleared(Hlc::at(3_000), limits, stage);
                purged.unwrap()
            });
            own_changes.extend(purged.own_changes);
            if !purged.has_more {
                return own_changes;
            }
        }
    }

    /// Cancels the increments that still count twice.
    fn cancel_duplicates(&mut self) -> Vec<Change> {
        let at = Hlc::at(3_000);
        self.commit(|vnode, stage, _| vnode.cancel_duplicates(at, stage).unwrap())
    }

    /// Sweeps the records as if all were `minutes` old. Returns the number of records removed.
    fn sweep_records_after(&mut self, minutes: u64) -> usize {
        let now = Time::at(std::time::Duration::from_secs(60 * minutes));
        self.commit(|vnode, stage, limits| {
            vnode.age_records(Time::default(), limits);
            vnode
                .sweep_records(now, limits, &Conditions::default(), stage)
                .unwrap()
        })
    }

    /// Pulls everything that `from` has and this vnode lacks.
    fn pull(&mut self, from: &Self) {
        self.pull_only(from, from.vnode.clock().missing_from(self.vnode.clock()));
    }

    fn pull_only(&mut self, from: &Self, want: DotSet) {
        self.absorb(&self.bundle_from(from, want));
    }

    fn bundle_from(&self, from: &Self, want: DotSet) -> Bundle {
        let pull = Pull {
            vnode: ID,
            incarnation: self.vnode.actor().nonce,
            want,
            have: self.vnode.clock().clone(),
            need: None,
        };
        let stage = Stage::new(&from.disk);
        let pulled = from.vnode.answer_pull(&pull, &from.limits, &stage).unwrap();
        pulled.bundle
    }

    fn absorb(&mut self, bundle: &Bundle) {
        self.commit(|vnode, stage, _| vnode.absorb(Hlc::at(2_000), bundle, stage).unwrap());
    }

    fn row(&self, key: &RowKey) -> Row {
        Stage::new(&self.disk).row(key).unwrap()
    }

    fn values(&self) -> Vec<Bytes> {
        let siblings = value::siblings(&self.row(&key().row(Leaf::Value, b"")));
        siblings.into_iter().map(|sibling| sibling.value).collect()
    }

    fn counter(&self) -> i128 {
        self.counter_at(&key(), &[])
    }

    /// The value of a counter in a field of a map.
    fn counter_at(&self, prefix: &KeyPrefix, names: &[&'static str]) -> i128 {
        let (from, to) = prefix.leaf_range(&path(names), Leaf::Share);
        let rows = self.select(&Selection::Range(range(from, to, None))).rows;
        let shares = rows.iter().filter(|keyed| keyed.key.leaf() == Leaf::Share);
        counter::value(shares.map(|keyed| &keyed.row)).unwrap()
    }

    fn select(&self, selection: &Selection) -> Selected {
        let read = read_rows(&self.disk, selection, self.vnode.clears(), &self.limits);
        read.unwrap().unwrap()
    }

    fn stored(&self, table: Table) -> usize {
        self.disk.0.keys().filter(|(of, _)| *of == table).count()
    }
}

/// Lets all owners sync their disks and compare clocks.
fn exchange_clocks(owners: &mut [Owner]) {
    owners
        .iter_mut()
        .for_each(|owner| owner.vnode.handle_synced());
    tell_clocks(owners);
}

/// Lets all owners compare clocks.
fn tell_clocks(owners: &mut [Owner]) {
    for asking in 0..3 {
        for answering in (0..3).filter(|&other| other != asking) {
            let peer = NODES[answering];
            let fingerprint = owners[asking].vnode.fingerprint(peer).unwrap();
            let difference = owners[answering].vnode.difference(&fingerprint);
            let vnode = &mut owners[asking].vnode;
            match difference {
                Some(difference) => vnode.handle_difference(Time::default(), peer, difference),
                None => vnode.handle_equal(peer),
            }
        }
    }
}

fn pull_all(owners: &mut [Owner]) {
    for asking in 0..3 {
        let mut pulling = std::mem::replace(&mut owners[asking], Owner::new(NODES[asking]));
        owners.iter().for_each(|from| pulling.pull(from));
        owners[asking] = pulling;
    }
}

fn setup(node: NodeId, nonce: u64) -> VnodeSetup {
    VnodeSetup {
        node,
        bits: QBits::new(0).unwrap(),
        nonce,
        may_lack_writes: false,
    }
}

fn key() -> KeyPrefix {
    KeyPrefix::new(3, Token(7), BucketId(9), b"k", b"")
}

fn put(value: &'static str) -> Action {
    Action::Put(Bytes::from(value))
}

fn changes(written: &Written) -> &[Change] {
    match &written.sending {
        Sending::Changes(changes) => changes,
        Sending::Again(_) | Sending::Held(_) | Sending::Nothing => panic!("{written:?} is not new"),
    }
}

fn path(names: &[&'static str]) -> Path {
    Path::new(names.iter().map(|name| Bytes::from(*name)).collect()).unwrap()
}

fn edit(names: &[&'static str], action: Action) -> FieldEdit {
    FieldEdit {
        path: path(names),
        action,
    }
}

/// A command that changes a single key.
fn command(op: u64, edits: Vec<FieldEdit>) -> Command {
    batch(op, vec![(key(), edits)])
}

/// A command that changes several keys.
fn batch(op: u64, changed: Vec<(KeyPrefix, Vec<FieldEdit>)>) -> Command {
    let digest = (xxh3_64(format!("{changed:?}").as_bytes()) >> 32) as u32;
    let targets = changed.into_iter().map(|(prefix, edits)| Target {
        prefix,
        context: Context::default(),
        has_context: false,
        omitted: DotSet::default(),
        follows_removal: false,
        keeps_ttl: false,
        only_if_current: false,
        siblings: Siblings::default(),
        edits,
        expiry: None,
        fingerprint: None,
        requirements: Vec::new(),
    });
    Command {
        targets: targets.collect(),
        operation: op_id(op),
        digest,
        age_ms: 0,
        ttl_ms: None,
        read_back: None,
        heard: None,
        can_hear: false,
        has_majority: false,
        proposed: None,
        lacks_space: false,
        is_restore: false,
        keeps_results: false,
        finished: None,
        queued_ms: 0,
        target_ttls_ms: Vec::new(),
    }
}

fn op_id(sequence: u64) -> OpId {
    OpId {
        client: 1,
        sequence,
    }
}

/// Another key of the same partition key.
fn key_of(sort: &[u8]) -> KeyPrefix {
    KeyPrefix::new(3, Token(7), BucketId(9), b"k", sort)
}

fn range(from: Vec<u8>, to: Vec<u8>, limit: Option<u32>) -> Range {
    Range {
        from: ByteBuf::from(from),
        to: ByteBuf::from(to),
        reverse: false,
        limit,
    }
}
