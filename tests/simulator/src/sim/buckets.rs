//! The buckets of the clients. Programs create them at every start, and operators empty and drop
//! them while everything else goes on. Each generation of a bucket has keys of its own in the
//! ledger.

use std::ops::ControlFlow;

use super::access::rules_of_programs;
use super::features::Feature;
use super::ledger::TestKey;
use super::operators::Command;
use super::plan::Plan;
use super::queue::SECOND;
use super::restores::copy_of;
use super::simulation::{CLUSTER, SimEvent, Simulation};
use super::size_limits::limited_bucket;
use super::turns::TurnBucket;
use super::{expiring_clients, finds, leases, probes, strong_clients};
use crate::invariants::Observation;
use protocol::cluster::{BucketProperties, BucketRecord, ClusterState};
use protocol::keys::{KeyPrefix, RowKey, data_range};
use protocol::messages::ReadRows;
use protocol::storage::{Source, Table};
use ring::{BucketId, QBits, ReplicaCount, Token, VnodeId};
use wire::{AccessRequest, BucketChange, CreateBucket, Key, KeyExpiry, Kind, OperationId, Request};

impl Simulation {
    /// Records the generations that a node knows, and which of them are dropped.
    pub(crate) fn observe_buckets(&mut self, state: &ClusterState) {
        for record in state.buckets.iter() {
            let known = self.ledger.generations.entry(record.name.clone());
            if known.or_default().insert(record.storage_id()) {
                self.add_subjects(record);
            }
        }
        let dropped = state.buckets.dropped();
        let ledger = &mut self.ledger;
        let known = ledger.generations.values().flatten();
        ledger
            .dropped
            .extend(known.filter(|&&generation| dropped.contains(generation)));
        for subject in &mut ledger.subjects {
            subject.is_dropped = ledger.dropped.contains(&subject.generation);
        }
    }

    /// Adds the keys of a generation to the ledger. They are spread over the partitions.
    fn add_subjects(&mut self, record: &BucketRecord) {
        let kind = record.kind;
        let keys = (record.name == bucket_of(kind)).then(|| keys_of(&self.plan, kind));
        for (index, key) in keys.into_iter().flatten().enumerate() {
            self.ledger.subjects.push(TestKey {
                is_reset: kind == Kind::Counter && index % 2 == 1,
                ..subject_of(self.plan.bits, record, key)
            });
        }
    }

    /// Returns the generation of a bucket that a node knows.
    pub(crate) fn generation_at(&self, node: usize, bucket: &str) -> Option<BucketId> {
        let record = self.state_of(node)?.buckets.of_name(bucket)?;
        Some(record.storage_id())
    }

    /// Returns whether a node that stays in the cluster knows a bucket. Lost disks may bring a
    /// dropped generation back, which does not count: nothing is promised about its keys.
    pub(crate) fn has_bucket(&self, name: &str) -> bool {
        let mut nodes = (0..self.nodes.len()).filter(|&node| !self.is_removed(node));
        let is_live = |generation| !self.ledger.dropped.contains(&generation);
        nodes.any(|node| self.generation_at(node, name).is_some_and(is_live))
    }

    /// Returns a key in a generation that some node knows.
    pub(crate) fn random_subject(&mut self) -> Option<usize> {
        let node = self.random.usize(..self.nodes.len());
        let buckets = &self.state_of(node)?.buckets;
        let known: Vec<BucketId> = buckets.iter().map(BucketRecord::storage_id).collect();
        let subjects = self.ledger.subjects.iter().enumerate();
        let subjects = subjects.filter(|(_, subject)| known.contains(&subject.generation));
        self.random
            .choice(subjects.map(|(index, _)| index).collect::<Vec<_>>())
    }

    /// A program starts at a node, and creates the buckets and rights that may be missing.
    pub(crate) fn start_program(&mut self) {
        if !self.is_exposed_to(Feature::Drops) && !self.is_exposed_to(Feature::SelfForming) {
            return;
        }
        let node = self.random.usize(..self.nodes.len());
        let pause = self.up_to(3 * SECOND);
        self.queue.after(pause, SimEvent::ProgramStarts);
        for (name, properties) in program_buckets(&self.plan) {
            self.command(node, &creation(name, properties), |_| Command::Unchecked);
        }
        for change in rules_of_programs(&self.plan) {
            let request = Request::Access(AccessRequest::Change(change));
            self.command(node, &request, |_| Command::Unchecked);
        }
    }

    /// An operator empties or drops a bucket of the clients.
    pub(crate) fn delete_bucket(&mut self, node: usize) {
        let kinds = self.plan.buckets.iter().map(|(kind, _)| bucket_of(*kind));
        let strong = self.plan.has(Feature::StrongKeys);
        let names: Vec<_> = kinds
            .chain(strong.then(|| strong_clients::BUCKET.to_owned()))
            .collect();
        let last = self.ledger.operations.last();
        let busy = last.map(|last| bucket_of(self.ledger.subjects[last.subject].kind));
        let busy = busy.filter(|_| self.random.bool());
        let name = busy.unwrap_or_else(|| names[self.random.usize(..names.len())].clone());
        let id = OperationId {
            client: (1, 0),
            sequence: self.next_number(),
        };
        let change = match self.random.u32(..10) {
            0..5 => BucketChange::Empty(id),
            5..8 => BucketChange::Drop(id),
            _ => BucketChange::EmptyAcceptingMissingOwners(id),
        };
        let known = self.ledger.generations.get(&name);
        let known = known.filter(|_| change.needs_owners()).into_iter();
        let generations = known.flatten().copied().collect();
        if self.plan.has(Feature::StalledDrops) {
            self.coverage.count("a disk stalled during a drop");
            let stalled = self.random.usize(..self.nodes.len());
            self.nodes[stalled].stalled_until = self.queue.now() + self.up_to(2 * SECOND);
        }
        let request = Request::ChangeBucket { name, change };
        self.command(node, &request, |_| Command::Delete { generations });
    }

    /// Checks a read that a node has answered with rows, without its committer.
    pub(crate) fn observe_rows(&mut self, node: usize, read: &ReadRows) {
        if let Some((generation, stack)) = read.selection.bucket().zip(self.stack(node)) {
            let is_dropped = stack.dropped.contains(generation);
            self.ledger
                .check(&Observation::RowsShown { node, is_dropped });
        }
    }

    /// Returns an error while a node stores rows of a generation that it knows to be dropped.
    pub(crate) fn are_dropped_rows_gone(&self) -> Result<(), String> {
        for node in (0..self.nodes.len()).filter(|&node| !self.is_removed(node)) {
            let here = &self.nodes[node];
            let Some((state, process)) = self.state_of(node).zip(here.process.as_ref()) else {
                continue;
            };
            let dropped = state.buckets.dropped();
            let mut rows = 0;
            for vnode in process.manager.vnodes().filter(|_| !dropped.is_empty()) {
                let (from, to) = data_range(vnode.id(), self.plan.bits);
                let scanned = here.engine.scan(Table::Data, &from, &to, &mut |key, _| {
                    // A clear is removed by separate rules, and stays while it waits for lost
                    // events.
                    let is_clear = RowKey::decode(key).is_ok_and(|row| row.cleared().is_some());
                    rows += usize::from(dropped.has_key(key) && !is_clear);
                    ControlFlow::Continue(())
                });
                scanned.map_err(|error| error.to_string())?;
            }
            if rows > 0 {
                return Err(format!("node {node} still stores {rows} dropped rows"));
            }
        }
        Ok(())
    }
}

/// Describes a key of a generation.
pub(crate) fn subject_of(bits: QBits, record: &BucketRecord, key: Key) -> TestKey {
    let (n, generation) = (record.n, record.storage_id());
    let token = Token::of(CLUSTER, record.id, &key.partition);
    TestKey {
        bucket: record.name.clone(),
        kind: record.kind,
        generation,
        prefix: KeyPrefix::new(n.into(), token, generation, &key.partition, &key.sort),
        vnode: vnode_of(bits, &record.name, n, &key),
        key,
        is_reset: false,
        is_dropped: false,
    }
}

/// Returns the buckets that the programs of a run use.
pub(crate) fn program_buckets(plan: &Plan) -> Vec<(String, BucketProperties)> {
    let of_ledger = plan.buckets.iter();
    let of_ledger = of_ledger.map(|&(kind, n)| (bucket_of(kind), BucketProperties::new(kind, n)));
    let strong = [strong_clients::BUCKET, leases::BUCKET].into_iter();
    let strong = strong.map(|name| (name.to_owned(), BucketProperties::strong(plan.n)));
    let probes = (
        probes::BUCKET.to_owned(),
        BucketProperties::new(probes::KIND, plan.n),
    );
    let probing = [
        Feature::LastingFaults,
        Feature::SharedFaults,
        Feature::Deaths,
        Feature::LongLinks,
    ];
    let has_probes = probing.into_iter().any(|feature| plan.has(feature));
    let copies = plan.buckets.iter().filter(|_| plan.has(Feature::Restores));
    let copies = copies.map(|&(kind, n)| (copy_of(kind), BucketProperties::new(kind, n)));
    let mut expiring = BucketProperties::new(Kind::Map, plan.n);
    expiring.defaults.key_expiry = Some(KeyExpiry::Fixed);
    let expiring = (expiring_clients::BUCKET.to_owned(), expiring);
    let turns = TurnBucket::all(plan).into_iter();
    let turns = turns.map(|bucket| (bucket.name(), bucket.properties(plan)));
    of_ledger
        .chain(turns)
        .chain(plan.has(Feature::KeyExpiry).then_some(expiring))
        .chain(plan.has(Feature::Finds).then(|| {
            (
                finds::BUCKET.to_owned(),
                BucketProperties::new(Kind::Map, plan.n),
            )
        }))
        .chain(copies)
        .chain(limited_bucket(plan))
        .chain(has_probes.then_some(probes))
        .chain(strong.filter(|_| plan.has_votes()))
        .collect()
}

/// Returns the request that creates a bucket.
pub(crate) fn creation(name: String, properties: BucketProperties) -> Request {
    let n = properties.n.into();
    if properties.is_strong {
        return Request::CreateStrongBucket { name, n };
    }
    Request::CreateBucket(CreateBucket {
        name,
        kind: properties.kind,
        n,
        siblings: properties.siblings,
        sloppy: properties.sloppy,
        settings: Vec::new(),
        key_expiry: properties.defaults.key_expiry,
    })
}

/// Returns the name of the bucket that holds the ledger's keys of a kind.
pub(crate) fn bucket_of(kind: Kind) -> String {
    format!("{kind:?}")
}

/// Returns the ledger's keys of a kind.
pub(crate) fn keys_of(plan: &Plan, kind: Kind) -> Vec<Key> {
    let count = match kind {
        _ if plan.is_small() => plan.keys,
        Kind::Value | Kind::Set => plan.keys,
        Kind::Counter => plan.keys + 2,
        Kind::Map => 2,
        Kind::BoundedCounter => 3,
        _ => 1,
    };
    // A batch takes only keys with one partition key.
    let key = |index: usize| match plan.has(Feature::Batches) {
        true => Key::new(format!("k{}", index / 2), format!("s{index}")),
        false => Key::new(format!("k{index}"), ""),
    };
    (0..count).map(key).collect()
}

/// Returns the vnode of a key.
pub(crate) fn vnode_of(bits: QBits, bucket: &str, n: ReplicaCount, key: &Key) -> VnodeId {
    let token = Token::of(CLUSTER, BucketId::of_name(bucket), &key.partition);
    let partition = bits.partition(token);
    VnodeId { n, partition }
}
