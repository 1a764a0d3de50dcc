//! Takes backups, one after the other. The [`Feed`] of the real backup decides which owners are
//! asked, and the repository is one [`Overlay`] for each partition.

use std::collections::{BTreeMap, BTreeSet};

use serde_bytes::ByteBuf;

use super::features::Feature;
use super::ledger::TestKey;
use super::queue::{Instant, MS, SECOND};
use super::regions::zone_of;
use super::requests::{Caller, Reply, milliseconds};
use super::simulation::{RunPhase, Simulation};
use super::snapshots::Shown;
use super::strong_clients::{self, StrongValues, note_value};
use crate::invariants::{Observation, Violation};
use backup::{Feed, FeedMap, FeedStep, Overlay, Silent};
use ring::{BucketId, NodeId, PartitionId, Ring, VnodeId};
use wire::{
    BackupChange, BackupEntry, BackupPage, BackupRead, BackupRequest, Content, Request, Response,
};

/// The program that takes the backups.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    /// The last backup.
    saved: Backup,
    run: Option<Run>,
    silent: Silent,
    /// The node in whose region the program works.
    pub(super) seed: usize,
    wake_at: Option<Instant>,
    /// Whether the program has backed up the converged cluster.
    is_done: bool,
}

/// What a backup holds.
#[derive(Debug, Clone, Default)]
pub(crate) struct Backup {
    partitions: BTreeMap<VnodeId, Partition>,
}

#[derive(Debug, Clone, Default)]
struct Partition {
    cursor: Option<ByteBuf>,
    entries: Overlay,
    strong: BTreeMap<BucketId, StrongValues>,
}

#[derive(Debug)]
struct Run {
    began: Instant,
    /// Whether the cluster had converged when this backup began.
    is_last: bool,
    map: Ring,
    backup: Backup,
    /// The partitions that are left; the last one is being read.
    left: Vec<VnodeId>,
    feed: Option<Feed>,
    /// The partition whose last page has come.
    complete: Option<VnodeId>,
    /// The strong keys of the last page that are still to be read.
    candidates: Vec<BackupEntry>,
}

/// A request of a feed: its number, the node, and the partition.
pub(crate) type Asked = (u64, NodeId, VnodeId);

impl Backup {
    /// Returns the contents of a key, unless a part of it did not fit into a message.
    pub(crate) fn contents_of(&self, subject: &TestKey) -> Option<Vec<Content>> {
        let entries = self.partitions.get(&subject.vnode)?.entries.entries();
        let entries = entries
            .filter(|entry| entry.bucket == subject.generation.0 && entry.key == subject.key);
        let contents = entries.map(|entry| match &entry.change {
            BackupChange::Contents(contents) => Some(contents.clone()),
            BackupChange::Cleared | BackupChange::Candidate => Some(Vec::new()),
            BackupChange::Unreadable(_) => None,
        });
        Some(contents.collect::<Option<Vec<_>>>()?.concat())
    }
}

impl Run {
    fn partition(&mut self) -> &mut Partition {
        let vnode = *self.left.last().expect("a partition is being read");
        self.backup.partitions.entry(vnode).or_default()
    }
}

impl Simulation {
    pub(crate) fn start_backups(&mut self) {
        if self.takes_backups() {
            self.backups.seed = self.random.usize(..self.nodes.len());
            self.pause_backup(2 * SECOND);
        }
    }

    fn takes_backups(&self) -> bool {
        self.plan.has(Feature::Backups) || self.plan.has(Feature::Restores)
    }

    /// Continues the run, or begins the next one.
    pub(crate) fn wake_backup(&mut self) {
        let now = self.queue.now();
        if self.backups.wake_at.take_if(|at| *at <= now).is_none() || self.backups.is_done {
            return;
        }
        if self.backups.run.is_none() && self.is_reading_changes() && self.restores.is_idle() {
            // Faults can prevent the creation of a bucket or lose it, and no node then has vnodes
            // for its n.
            let states = (0..self.nodes.len()).filter_map(|node| self.state_of(node));
            let known = BTreeSet::from_iter(states.flat_map(|state| state.buckets.counts()));
            let subjects = &self.ledger.subjects;
            let has_keys = |n| subjects.iter().any(|key| key.vnode.n == n);
            let mut counts = self.plan.counts();
            counts.retain(|&n| n == self.plan.n || (known.contains(&n) && has_keys(n)));
            let partitions = (0..self.plan.bits.partition_count()).map(PartitionId);
            let left = partitions
                .flat_map(|partition| counts.iter().map(move |&n| VnodeId { n, partition }));
            self.backups.run = Some(Run {
                began: now,
                is_last: self.phase == RunPhase::Converged,
                left: left.collect::<BTreeSet<_>>().into_iter().collect(),
                map: self.map_of_some_node(),
                backup: self.backups.saved.clone(),
                feed: None,
                complete: None,
                candidates: Vec::new(),
            });
        }
        self.drive_backup(None);
    }

    /// Handles the reply to a backup, or the end of the wait for it.
    pub(crate) fn end_backup_request(&mut self, asked: Option<Asked>, reply: Option<Reply>) {
        let (response, shown) = reply.map(|reply| (reply.response, reply.shown)).unzip();
        let now = self.client_time();
        let Backups { run, silent, .. } = &mut self.backups;
        let Some(run) = run else { return };
        match (asked, response, &mut run.feed) {
            (Some((number, node, vnode)), response, Some(feed))
                if run.left.last() == Some(&vnode) =>
            {
                let answer = match response {
                    Some(Response::Backup(answer)) => Some(answer),
                    _ => None,
                };
                feed.handle_result(now, (number, node), answer, silent);
                if run.candidates.is_empty() {
                    self.drive_backup(shown.flatten());
                }
            }
            (Some(_), ..) => {}
            (None, response, _) => {
                if let Some(Response::Strong(response)) = response
                    && let Some(entry) = run.candidates.pop()
                {
                    let values = run.partition().strong.entry(BucketId(entry.bucket));
                    note_value(values.or_default(), entry.key, &response);
                }
                self.drive_backup(None);
            }
        }
    }

    /// Takes steps until the backup has to wait. `shown` belongs to the last answer.
    fn drive_backup(&mut self, mut shown: Option<Shown>) {
        loop {
            // Renewed subscriptions would keep the cluster from coming to rest.
            let run = self.backups.run.take();
            let Some(mut run) = run.filter(|_| self.is_reading_changes()) else {
                return self.pause_backup(SECOND);
            };
            run.candidates
                .retain(|entry| !self.ledger.dropped.contains(&BucketId(entry.bucket)));
            if let Some(entry) = run.candidates.last() {
                let request = Request::Strong(self.strong_read(entry.key.clone()));
                let node = self.random.usize(..self.nodes.len());
                let patience = 2 * SECOND;
                self.backups.run = Some(run);
                self.backups.wake_at = None;
                return self.request(Caller::Backup(None), node, &request, patience);
            }
            let Some(step) = self.poll_feed(&mut run) else {
                return self.end_backup(run);
            };
            let mut pause = None;
            match step {
                FeedStep::Ask(number, nodes, read) => {
                    self.ask_for_backup(&run, number, nodes, &read)
                }
                FeedStep::Wait(time) => pause = u64::try_from(time.as_micros()).ok(),
                FeedStep::Refresh => run.map = self.map_of_some_node(),
                FeedStep::Page(page) => self.store_page(&mut run, page, shown.take()),
                FeedStep::Restart => {
                    self.coverage.count("a backup started again with a scan");
                    *run.partition() = Partition::default();
                }
            }
            self.backups.run = Some(run);
            if let Some(pause) = pause {
                return self.pause_backup(pause.max(1));
            }
        }
    }

    /// Returns the next step. `None` at the end of the run; if it has failed, partitions are left.
    fn poll_feed(&mut self, run: &mut Run) -> Option<FeedStep> {
        if run.feed.is_none() {
            run.left.pop_if(|vnode| run.complete == Some(*vnode));
            let vnode = *run.left.last()?;
            let cursor = run.partition().cursor.clone();
            if cursor.is_none() {
                *run.partition() = Partition::default();
            }
            run.feed = Some(Feed::new(
                vnode.n.into(),
                vnode.partition.0,
                KEEP_MS,
                cursor,
            ));
        }
        let zone = zone_of(&self.plan, self.nodes[self.backups.seed].id);
        let layout = run.map.layout();
        let map = FeedMap {
            layout,
            home: Some(layout.serving_region(zone.region())),
            without: &BTreeSet::new(),
        };
        let now = self.client_time();
        run.feed
            .as_mut()?
            .poll(now, map, &mut self.backups.silent)
            .ok()
    }

    fn ask_for_backup(&mut self, run: &Run, number: u64, nodes: Vec<NodeId>, read: &BackupRead) {
        let timeout = self.plan.call_timeout;
        let request = Request::Backup(BackupRequest::Read(BackupRead {
            timeout_ms: milliseconds(timeout),
            ..read.clone()
        }));
        for node in nodes {
            let caller = Caller::Backup(run.left.last().map(|&vnode| (number, node, vnode)));
            self.request(caller, self.index_of(node), &request, timeout + 100 * MS);
        }
    }

    fn store_page(&mut self, run: &mut Run, page: BackupPage, shown: Option<Shown>) {
        let generations = self.ledger.generations.get(strong_clients::BUCKET);
        for entry in page.entries {
            let bucket = BucketId(entry.bucket);
            if !generations.is_some_and(|all| all.contains(&bucket)) {
                run.partition().entries.add(entry);
            } else if entry.change == BackupChange::Candidate {
                run.candidates.push(entry);
            } else {
                let values = run.partition().strong.entry(bucket);
                values.or_default().remove(&entry.key);
            }
        }
        if let Some((shown, &vnode)) = shown.filter(|_| page.is_caught_up).zip(run.left.last()) {
            self.coverage.count("a backup was checked");
            self.ledger.check(&Observation::PartitionBackedUp {
                vnode,
                began: run.began,
                is_at_rest: run.is_last,
                backup: &run.backup,
                shown: &shown,
            });
            // The next backup has to find the parts again that were too large.
            let mut entries = run.partition().entries.entries();
            let is_whole =
                !entries.any(|entry| matches!(entry.change, BackupChange::Unreadable(_)));
            drop(entries);
            run.partition().cursor = is_whole.then_some(page.cursor);
            run.feed = None;
            run.complete = Some(vnode);
        }
    }

    fn end_backup(&mut self, run: Run) {
        let pause = self.up_to(4 * SECOND);
        self.pause_backup(pause);
        if !run.left.is_empty() {
            return self.coverage.count("a backup has failed");
        }
        let earlier = std::mem::replace(&mut self.backups.saved, run.backup);
        self.backups.is_done = run.is_last;
        if self.plan.has(Feature::Restores) {
            // After convergence, restoring the earlier backup reverts the keys, and restoring the
            // last backup brings them up to date again.
            let saved = self.backups.saved.clone();
            let backups = [run.is_last.then_some(&earlier), Some(&saved)];
            backups
                .into_iter()
                .flatten()
                .for_each(|backup| self.restore(backup, run.is_last));
        }
        let mut nodes = (0..self.nodes.len()).filter(|&node| !self.is_removed(node));
        let generation = nodes.find_map(|node| self.generation_at(node, strong_clients::BUCKET));
        if let Some(generation) = generation.filter(|_| run.is_last) {
            let partitions = self.backups.saved.partitions.values();
            let copy = partitions.filter_map(|partition| partition.strong.get(&generation));
            let copy = &copy.flat_map(Clone::clone).collect();
            let expected = &self.strong.values;
            self.ledger
                .check(&Observation::StrongKeysBackedUp { copy, expected });
        }
    }

    fn pause_backup(&mut self, pause: Instant) {
        let at = self.queue.now() + pause;
        if self.backups.wake_at.is_none_or(|earlier| at < earlier) {
            self.backups.wake_at = Some(at);
            self.wake_after(Caller::Backup(None), pause);
        }
    }

    /// Returns the ring as some running node has it.
    fn map_of_some_node(&mut self) -> Ring {
        let running = (0..self.nodes.len()).filter(|&node| self.state_of(node).is_some());
        let node = self.random.choice(running.collect::<Vec<_>>());
        self.rings[node.unwrap_or(0)].ring.clone()
    }

    /// Takes a backup of the converged cluster, and restores it.
    pub(crate) fn finish_backups(&mut self) -> Result<(), Violation> {
        let is_done = |simulation: &Self| {
            !simulation.takes_backups()
                || (simulation.backups.is_done && simulation.restores.is_idle())
        };
        if !self.run_until_done(90 * SECOND, is_done)? {
            let what = format!("no backup and restore ends: {:?}", self.restores.current());
            self.ledger.violate("progress", what);
        }
        Ok(())
    }
}

/// The shortest time for which a backup asks the owners to keep changes.
const KEEP_MS: u64 = 600_000;
