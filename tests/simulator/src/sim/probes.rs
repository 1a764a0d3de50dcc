//! Requests that find out what still works beside lasting faults. Each one is bound to a node, has
//! the defaults of its bucket, and is tried a few times.

use super::buckets::{creation, vnode_of};
use super::features::Feature;
use super::leases::{self, lease_request};
use super::operators::Command;
use super::queue::{Instant, MS, SECOND};
use super::requests::{Caller, milliseconds};
use super::simulation::Simulation;
use crate::invariants::Violation;
use protocol::cluster::BucketProperties;
use ring::{PartitionId, QBits, ReplicaCount, VnodeId};
use wire::{
    Edit, Key, Kind, LeaseAction, Mutation, OperationId, Part, Precondition, ReadRequest, Request,
    Response, Scope, StrongAction, StrongRequest, WriteItem, WriteRequest,
};

/// The bucket of the reads and writes.
pub(super) const BUCKET: &str = "probes";
/// A bucket that is created beside the faults.
pub(super) const NEW_BUCKET: &str = "new";

/// One request to one node.
#[derive(Debug, Clone)]
pub(crate) struct Probe {
    pub(super) node: usize,
    pub(super) wish: Wish,
    pub(super) bucket: &'static str,
    key: Key,
    pub(super) vnode: VnodeId,
    tries_left: u32,
    pub(crate) has_succeeded: bool,
    /// Why the last try failed, for the report of a violation.
    last_failure: String,
}

/// What a probe asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wish {
    Read,
    Write,
    /// Writes a strong key.
    Strong,
    /// Takes the lease, whose holder and waiters have fallen silent.
    Lease,
    /// Creates a bucket, which may exist.
    Create,
}

impl Probe {
    pub(super) fn new(
        node: usize,
        wish: Wish,
        bucket: &'static str,
        (bits, n): (QBits, ReplicaCount),
        key: Key,
    ) -> Self {
        Self {
            node,
            wish,
            bucket,
            vnode: vnode_of(bits, bucket, n, &key),
            key,
            tries_left: match wish {
                _ if bucket == NEW_BUCKET && wish != Wish::Create => 1,
                Wish::Read | Wish::Write | Wish::Strong | Wish::Lease | Wish::Create => TRIES,
            },
            has_succeeded: false,
            last_failure: String::new(),
        }
    }

    pub(super) fn creation(node: usize, bucket: &'static str, ring: (QBits, ReplicaCount)) -> Self {
        Self::new(node, Wish::Create, bucket, ring, Key::new("", ""))
    }

    pub(super) fn request(&self, sequence: u64, timeout: Instant) -> Request {
        let bucket = self.bucket.to_owned();
        let timeout_ms = milliseconds(timeout);
        let operation = OperationId {
            client: (5, 0),
            sequence,
        };
        match self.wish {
            Wish::Read => Request::Read(ReadRequest {
                bucket,
                key: self.key.clone(),
                path: Vec::new(),
                kind: KIND,
                part: Part::Whole,
                r: None,
                local: false,
                timeout_ms,
                pr: None,
                monotonic: false,
                scope: Scope::Local,
                precedes_removal: false,
                durability: None,
            }),
            Wish::Write => {
                let put = Mutation::Put(vec![1].into());
                Request::Write(write(bucket, &self.key, put, operation, timeout_ms))
            }
            Wish::Strong => Request::Strong(StrongRequest {
                bucket,
                key: self.key.clone(),
                action: StrongAction::Write {
                    value: Some(Vec::new().into()),
                    condition: Precondition::None,
                    ttl_ms: None,
                    extended_ttl: None,
                },
                operation,
                age_ms: 0,
                timeout_ms,
            }),
            Wish::Lease => {
                let acquire = LeaseAction::Acquire {
                    ttl_ms: u32::try_from(leases::TTL.as_millis()).unwrap_or(u32::MAX),
                    note: String::new(),
                    wait_ms: None,
                };
                // All probes of the lease are one acquisition.
                lease_request(u64::MAX, acquire, timeout)
            }
            Wish::Create => creation(bucket, BucketProperties::new(KIND, self.vnode.n)),
        }
    }
}

impl Simulation {
    /// Returns the probes of the buckets that exist.
    pub(super) fn usual_probes(&self) -> Vec<Probe> {
        let n = self.plan.n;
        let mut probes = self.probes_of(BUCKET, n, &[Wish::Read, Wish::Write]);
        if self.plan.has_votes() {
            probes.extend(self.probes_of(leases::BUCKET, n, &[Wish::Strong]));
        }
        for node in (0..self.nodes.len()).filter(|&node| self.state_of(node).is_some()) {
            probes.push(Probe::creation(node, BUCKET, (self.plan.bits, n)));
            let lease = Probe::new(
                node,
                Wish::Lease,
                leases::BUCKET,
                (self.plan.bits, n),
                leases::key(),
            );
            probes.extend(self.plan.has(Feature::Leases).then_some(lease));
        }
        probes
    }

    /// Returns a probe with each wish for each partition at each running node.
    pub(super) fn probes_of(
        &self,
        bucket: &'static str,
        n: ReplicaCount,
        wishes: &[Wish],
    ) -> Vec<Probe> {
        let mut probes = Vec::new();
        for node in (0..self.nodes.len()).filter(|&node| self.state_of(node).is_some()) {
            for partition in (0..self.plan.bits.partition_count()).map(PartitionId) {
                let mut keys = (0..).map(|number| Key::new(format!("{node}.{number}"), ""));
                let key = keys
                    .find(|key| vnode_of(self.plan.bits, bucket, n, key).partition == partition);
                let key = key.expect("each partition has keys");
                let probe =
                    |&wish| Probe::new(node, wish, bucket, (self.plan.bits, n), key.clone());
                probes.extend(wishes.iter().map(probe));
            }
        }
        probes
    }

    /// Runs probes at the same time, until each has succeeded or has no try left.
    pub(super) fn run_probes(&mut self, probes: Vec<Probe>) -> Result<Vec<Probe>, Violation> {
        self.probes = probes;
        let is_open = |probe: &Probe| !probe.has_succeeded && probe.tries_left > 0;
        while self.probes.iter().any(is_open) {
            for index in 0..self.probes.len() {
                if is_open(&self.probes[index]) {
                    self.send_probe(index);
                }
            }
            self.run_until(self.queue.now() + self.probe_timeout() + SECOND / 2)?;
        }
        Ok(std::mem::take(&mut self.probes))
    }

    /// Repeats all probes until each has succeeded once, or has had the time of all its tries. So
    /// no probe gets the cluster to itself.
    pub(super) fn run_probes_under_load(
        &mut self,
        mut probes: Vec<Probe>,
    ) -> Result<Vec<Probe>, Violation> {
        let until = self.queue.now() + u64::from(TRIES) * self.probe_timeout();
        let is_sent =
            |this: &Self, index| this.waiting.values().any(|it| *it == Caller::Probe(index));
        self.probes.clone_from(&probes);
        while self.queue.now() < until && !probes.iter().all(|probe| probe.has_succeeded) {
            for (index, probe) in probes.iter_mut().enumerate() {
                if !is_sent(self, index) {
                    if !probe.has_succeeded {
                        probe.clone_from(&self.probes[index]);
                    }
                    self.probes[index].tries_left = TRIES;
                    self.send_probe(index);
                }
            }
            self.run_until(self.queue.now() + 20 * MS)?;
        }
        let have_ended = |this: &Self| !(0..probes.len()).any(|index| is_sent(this, index));
        self.run_until_done(2 * self.probe_timeout(), have_ended)?;
        Ok(probes)
    }

    /// A strong key may need several round trips to change its leader.
    fn probe_timeout(&self) -> Instant {
        (2 * SECOND).max(16 * self.plan.delay)
    }

    fn send_probe(&mut self, index: usize) {
        let sequence = self.next_number();
        let timeout = self.probe_timeout();
        let probe = &mut self.probes[index];
        probe.tries_left -= 1;
        let node = probe.node;
        let request = probe.request(sequence, timeout);
        if probe.wish == Wish::Create {
            self.command(node, &request, |_| Command::Probe(index));
        } else {
            self.request(Caller::Probe(index), node, &request, timeout + SECOND / 4);
        }
    }

    /// Handles the response to a probe, or the end of the wait for it.
    pub(crate) fn end_probe(&mut self, index: usize, response: Option<&Response>) {
        let Some(probe) = self.probes.get_mut(index) else {
            return;
        };
        match response {
            Some(Response::Failed(failure)) => probe.last_failure.clone_from(&failure.message),
            Some(Response::Strong(lease)) if probe.wish == Wish::Lease => {
                probe.has_succeeded = lease.own_token().is_some();
            }
            response => probe.has_succeeded = response.is_some(),
        }
    }
}

/// Returns a write of a register, with the defaults of its bucket.
pub(super) fn write(
    bucket: String,
    key: &Key,
    mutation: Mutation,
    operation: OperationId,
    timeout_ms: u32,
) -> WriteRequest {
    WriteRequest {
        bucket,
        partition: key.partition.clone(),
        items: vec![WriteItem {
            sort: Vec::new().into(),
            edits: vec![Edit::of_key(KIND, mutation)],
            context: Vec::new().into(),
            only_if_current: false,
            fingerprint: None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
        }],
        operation,
        age_ms: 0,
        ttl_ms: None,
        w: None,
        durability: None,
        return_value: false,
        timeout_ms,
        sloppy: None,
        pw: None,
        scope: Scope::Local,
        finished: None,
    }
}

pub(super) const KIND: Kind = Kind::Register;
const TRIES: u32 = 3;
