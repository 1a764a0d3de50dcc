//! One node of the converged cluster stays sick for longer than every timeout, while a client
//! writes, reads and watches. The client always tries the sick node first.

use std::time::Duration;

use super::buckets::{subject_of, vnode_of};
use super::disk_space::RESERVE;
use super::leases;
use super::ledger::Crash;
use super::probes::{self, Probe, Wish};
use super::queue::{Instant, MS, SECOND};
use super::regions::region_of;
use super::requests::milliseconds;
use super::simulation::{SimEvent, Simulation};
use super::turns::TurnBucket;
use super::watchers::classify;
use crate::invariants::Violation;
use protocol::storage::{Stage, Table, decode_row};
use ring::{QBits, VnodeId};
use store::Fault;
use wire::{
    Edit, Expiry, FollowerStep, Key, Kind, Mutation, OperationId, PollFailure, Request, Response,
    WatchEvent, WatchFollower, WatchRequest, WatchScope, WatchStart,
};

#[derive(Debug, Clone, Copy)]
pub(crate) enum Sickness {
    FullDisk {
        free_bytes: u64,
    },
    ReadOnlyDisk,
    /// Each batch takes this long.
    SlowDisk(Instant),
    StarvedCpu,
    /// Nothing that the node sends to its peers arrives.
    OneWayLinks,
    CutLink {
        to: usize,
    },
    CrashLoop,
    /// The disk is new, and slow.
    LongRefill,
}

type BucketAndKey = (String, Key);

/// The client, whose keys all lie in one partition.
struct Visitor {
    sickness: Sickness,
    vnode: VnodeId,
    /// The owners in the client's region, the sick one first.
    owners: Vec<usize>,
    follower: WatchFollower,
}

/// Returns a key in a partition. Each round has another key.
pub(super) fn key_in(bits: QBits, vnode: VnodeId, bucket: &str, round: u64) -> Key {
    let mut keys = (0..).map(|number| Key::new(format!("sick {round}.{number}"), ""));
    keys.find(|key| vnode_of(bits, bucket, vnode.n, key) == vnode)
        .expect("each partition has keys")
}

impl Visitor {
    fn violation(&self, what: &str) -> Violation {
        (
            "progress",
            format!(
                "beside n{} with {:?}, {what}",
                self.owners[0], self.sickness
            ),
        )
    }
}

impl Simulation {
    /// Returns a partition of the probes and its owners in one region, if there are at least three.
    pub(super) fn probed_owners(&mut self) -> Option<(VnodeId, Vec<usize>)> {
        let vnode = vnode_of(
            self.plan.bits,
            probes::BUCKET,
            self.plan.n,
            &Key::new("", ""),
        );
        let mut owners = self.readable_owners(vnode);
        let region = owners.first().map(|&first| region_of(&self.plan, first));
        owners.retain(|&owner| {
            Some(region_of(&self.plan, owner)) == region && !self.is_removed(owner)
        });
        let are_enough = owners.len() >= usize::from(vnode.n).max(3);
        (are_enough && self.has_bucket(probes::BUCKET)).then_some((vnode, owners))
    }

    pub(crate) fn serve_beside_sick_node(&mut self) -> Result<(), Violation> {
        let Some((vnode, mut owners)) = self.probed_owners() else {
            return Ok(());
        };
        owners.rotate_left(self.random.usize(..2));
        let sickness = match self.random.u32(..9) {
            0 | 1 => Sickness::FullDisk {
                free_bytes: self.random.u64(..RESERVE),
            },
            2 => Sickness::ReadOnlyDisk,
            3 => Sickness::SlowDisk(SECOND << self.random.u32(..7)),
            4 => Sickness::StarvedCpu,
            5 => Sickness::OneWayLinks,
            6 => Sickness::CutLink { to: owners[1] },
            7 => Sickness::CrashLoop,
            _ => Sickness::LongRefill,
        };
        self.make_sick(sickness, owners[0]);
        self.notice_all_links();
        let follower = WatchFollower::new(WatchStart::Snapshot, u8::from(vnode.n) / 2 + 1, KEEP);
        let mut visitor = Visitor {
            sickness,
            vnode,
            owners,
            follower,
        };
        let began = self.queue.now();
        let mut expired = Vec::new();
        while let elapsed @ ..DURATION = self.queue.now() - began {
            let failure = self.visit(&mut visitor)?;
            if let Some(failure) = failure.filter(|_| elapsed > DETECTION) {
                return Err(visitor.violation(&failure));
            }
            // Earlier keys would also wait for a node that is down.
            if elapsed > 2 * DETECTION && expired.is_empty() {
                expired.extend(self.write_expiring_key(&visitor)?);
            }
            self.coverage
                .count("a request succeeded beside a sick node");
            self.run_until(self.queue.now() + SECOND)?;
        }
        self.find_without_new_faults()?;
        expired
            .into_iter()
            .try_for_each(|(bucket, key)| self.check_sweep(&visitor, &bucket, key))
    }

    pub(crate) fn make_sick(&mut self, sickness: Sickness, node: usize) {
        let now = self.queue.now();
        self.trace
            .note(now, format_args!("n{node} has {sickness:?}"));
        let again = SimEvent::SicknessRecurs { sickness, node };
        match sickness {
            Sickness::FullDisk { free_bytes } => self.nodes[node].free_bytes = free_bytes,
            Sickness::ReadOnlyDisk => self.nodes[node].engine.inject(Fault::WriteError, u32::MAX),
            Sickness::SlowDisk(stall) => {
                self.nodes[node].stalled_until = now + stall;
                self.queue.after(stall + 2 * MS, again);
            }
            Sickness::StarvedCpu => {
                self.pause_until(node, now + SECOND - 5 * MS);
                self.queue.after(SECOND, again);
            }
            Sickness::OneWayLinks => {
                for to in (0..self.nodes.len()).filter(|&to| to != node) {
                    self.cut(node, to, 3 * DURATION);
                }
            }
            Sickness::CutLink { to } => {
                self.cut(node, to, 3 * DURATION);
                self.cut(to, node, 3 * DURATION);
            }
            Sickness::CrashLoop => {
                self.crash(node, Crash::Process);
                self.queue.after(2 * SECOND, again);
            }
            Sickness::LongRefill => {
                self.replace_disk(node, None);
                self.make_sick(Sickness::SlowDisk(SECOND / 3), node);
            }
        }
    }

    /// Sends one request of each sort. Returns a description of the failure, if any.
    fn visit(&mut self, visitor: &mut Visitor) -> Result<Option<String>, Violation> {
        let round = self.next_number();
        let mut wishes = vec![(probes::BUCKET, Wish::Write), (probes::BUCKET, Wish::Read)];
        // With regions, a proposer that runs once a second keeps its term, and needs two seconds
        // for a command. Real calls may take five.
        let is_impatient = matches!(visitor.sickness, Sickness::StarvedCpu)
            && self.plan.regions > 1
            && self.plan.call_timeout <= 2 * SECOND;
        if self.has_bucket(leases::BUCKET) && !is_impatient {
            wishes.push((leases::BUCKET, Wish::Strong));
        }
        for (bucket, wish) in wishes {
            let probe = Probe::new(
                0,
                wish,
                bucket,
                (self.plan.bits, visitor.vnode.n),
                key_in(self.plan.bits, visitor.vnode, bucket, round),
            );
            let request = probe.request(self.next_number(), ATTEMPT);
            if !self.succeeds(visitor, &request)? {
                return Ok(Some(format!("{request:?} fails at every owner")));
            }
        }
        let key = key_in(self.plan.bits, visitor.vnode, probes::BUCKET, round);
        if !self.is_watched(visitor, &key)? {
            return Ok(Some(format!("a watch does not show {key}")));
        }
        let operation = OperationId {
            client: (7, 0),
            sequence: round,
        };
        let delete = probes::write(
            probes::BUCKET.to_owned(),
            &key,
            Mutation::Delete,
            operation,
            milliseconds(ATTEMPT),
        );
        let has_succeeded = self.succeeds(visitor, &Request::Write(delete))?;
        Ok((!has_succeeded).then(|| format!("{key} cannot be deleted")))
    }

    /// Sends a request to one owner after the other, as a client does.
    fn succeeds(&mut self, visitor: &Visitor, request: &Request) -> Result<bool, Violation> {
        for &owner in &visitor.owners {
            if !matches!(
                self.ask(owner, request, ATTEMPT)?,
                None | Some(Response::Failed(_))
            ) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the watch soon shows that a key has changed.
    fn is_watched(&mut self, visitor: &mut Visitor, changed: &Key) -> Result<bool, Violation> {
        let until = self.queue.now() + DETECTION;
        let mut is_excused = false;
        let mut silent = None;
        while self.queue.now() < until {
            is_excused |= self.all_copy_from_sick_node(visitor);
            let follower = &mut visitor.follower;
            let mut owners = Vec::from_iter(visitor.owners.iter().map(|&at| self.nodes[at].id));
            // Like a real client, do not wait for the same silent node in every round.
            owners.sort_by_key(|&owner| Some(owner) == silent);
            let mut step = follower.begin_round(self.client_time(), owners);
            while let FollowerStep::Poll(owner) = step {
                let poll = Request::Watch(WatchRequest {
                    bucket: probes::BUCKET.to_owned(),
                    scope: WatchScope::Partition(visitor.vnode.partition.0),
                    start: follower.start().clone(),
                    r: None,
                    keep_ms: 1_000 * KEEP.as_secs(),
                    wait_ms: follower.wait_ms().min(1_000),
                    timeout_ms: milliseconds(ATTEMPT),
                });
                let result = match self.ask(self.index_of(owner), &poll, ATTEMPT)? {
                    Some(Response::Watch(answer)) => Ok(answer),
                    Some(Response::Failed(failure)) => Err(classify(&failure)),
                    _ => {
                        silent = Some(owner);
                        Err(PollFailure::Transient)
                    }
                };
                step = follower.handle_poll(self.client_time(), result);
            }
            let is_shown = |event: &WatchEvent| match event {
                WatchEvent::Changed { key, .. } => key == changed,
                _ => false,
            };
            if matches!(step, FollowerStep::Deliver { events, .. } if events.iter().any(is_shown)) {
                return Ok(true);
            }
        }
        Ok(is_excused)
    }

    /// Returns true if all healthy owners are in a full sync from the sick owner, and so serve no
    /// watch. That needs events which only the sick owner has, and which it has cut from its log.
    fn all_copy_from_sick_node(&self, visitor: &Visitor) -> bool {
        let sick = self.nodes[visitor.owners[0]].id;
        visitor.owners[1..].iter().all(|&owner| {
            let process = self.nodes[owner].process.as_ref();
            let page = process.and_then(|it| it.manager.vnode(visitor.vnode)?.next_page());
            page.is_some_and(|(source, _)| source == sick)
        })
    }

    /// Writes a map that expires at once.
    fn write_expiring_key(&mut self, visitor: &Visitor) -> Result<Option<BucketAndKey>, Violation> {
        let Some(bucket) = TurnBucket::expiring(&self.plan).next() else {
            return Ok(None);
        };
        let key = key_in(self.plan.bits, visitor.vnode, &bucket, 0);
        let operation = OperationId {
            client: (7, 1),
            sequence: self.next_number(),
        };
        let mut write = probes::write(
            bucket.clone(),
            &key,
            Mutation::Delete,
            operation,
            milliseconds(ATTEMPT),
        );
        let field = Edit {
            path: vec![vec![b'f'].into()],
            kind: Kind::Flag,
            mutation: Mutation::Switch(true),
        };
        write.items[0].edits = vec![field, Edit::of_expiry(Expiry::After(1_000))];
        Ok(self
            .succeeds(visitor, &Request::Write(write))?
            .then_some((bucket, key)))
    }

    /// Checks that a healthy owner removes an expired key, or names the node that prevents that.
    fn check_sweep(&mut self, visitor: &Visitor, bucket: &str, key: Key) -> Result<(), Violation> {
        let (sick, healthy) = (self.nodes[visitor.owners[0]].id, visitor.owners[2]);
        let record = self
            .state_of(healthy)
            .and_then(|state| state.buckets.of_name(bucket));
        let prefix = subject_of(self.plan.bits, record.expect("the key was written"), key).prefix;
        // A full disk must not block the sweep: operators should not have to stop such a node.
        let may_block = !matches!(visitor.sickness, Sickness::FullDisk { .. });
        let is_settled = |simulation: &Self| {
            let rows = Stage::new(&simulation.nodes[healthy].engine).range(
                Table::Data,
                prefix.as_bytes(),
                &prefix.end(),
                usize::MAX,
            );
            let is_removed = |(key, row): &(Vec<u8>, Vec<u8>)| {
                decode_row(key, row).is_ok_and(|row| row.versions().is_empty())
            };
            rows.is_ok_and(|rows| rows.iter().all(is_removed))
                || (may_block
                    && simulation
                        .measure(healthy)
                        .is_some_and(|measured| measured.statistics.sweep_blockers.contains(&sick)))
        };
        // A node whose disk hangs for longer than a call counts as absent. The key then waits as
        // for a node that is down, and `status` names the node for the writes that it lacks.
        let timeout = self.plan.call_timeout;
        let hangs = matches!(visitor.sickness, Sickness::SlowDisk(stall) if stall > timeout);
        let is_named = |simulation: &Self| {
            let measured = simulation.measure(healthy);
            let lag = measured.and_then(|it| it.statistics.lags.get(&sick).copied());
            lag.is_some_and(|lag| lag.overdue_there > 0)
        };
        match self.run_until_done(DURATION, is_settled)? || (hangs && is_named(self)) {
            true => Ok(()),
            false => Err(visitor.violation("an expired key stays without an alert")),
        }
    }
}

/// Longer than the patience with a silent owner, and than a short retry window.
const DURATION: Instant = 70 * SECOND;

/// The time in which the cluster must notice a sickness.
const DETECTION: Instant = 12 * SECOND;

const ATTEMPT: Instant = 2 * SECOND;
/// Far longer than `DURATION`, so that the watcher's cursor cannot expire during the sickness.
const KEEP: Duration = Duration::from_secs(3_600);
