//! The nemesis: injects faults into links, processes, machines, disks and clocks.

use super::N;
use super::disk::Image;
use super::ledger::Crash;
use super::node::Backup;
use super::plan::FaultKind;
use super::queue::{Instant, MS, SECOND};
use super::simulation::{SimEvent, Simulation, Step};
use protocol::replica::Past;
use protocol::vnode::{forget_votes, mark_all_catching_up};
use store::{Engine, Fault, MemoryEngine};
use wire::Durability;

impl Simulation {
    /// Injects a fault, and schedules the next one of its kind.
    pub(crate) fn inject_fault(&mut self, fault: FaultKind, mean: Instant) {
        if self.is_healed {
            return;
        }
        let pause = mean / 4 + self.up_to(mean + mean / 2);
        self.queue
            .after(pause, SimEvent::FaultStarts { fault, mean });
        let node = self.random.usize(..self.nodes.len());
        let now = self.queue.now();
        self.trace.note(now, format_args!("{fault:?} at n{node}"));
        match fault {
            FaultKind::Cut => self.cut_one_way(node),
            FaultKind::Isolate => self.isolate(node),
            FaultKind::CutRegion => self.cut_region(node),
            FaultKind::ProcessCrash => self.crash(node, Crash::Process),
            FaultKind::MachineCrash => self.crash(node, Crash::Machine),
            // The only intact copy of data that is damaged elsewhere may be on this disk.
            FaultKind::Wipe | FaultKind::Restore if self.is_any_row_damaged() => {}
            FaultKind::Wipe if self.has_only_state_file(node) => {}
            FaultKind::Wipe | FaultKind::Restore if !self.may_lose_votes(node) => {}
            FaultKind::Wipe => self.replace_disk(node, None),
            FaultKind::Restore => {
                let backups = self.nodes[node].backups.len();
                if backups > 0 {
                    let backup = self.nodes[node].backups[self.random.usize(..backups)].clone();
                    self.replace_disk(node, Some(&backup));
                }
            }
            FaultKind::Pause => {
                let pause = if self.chance(0.7) { SECOND } else { 8 * SECOND };
                let pause = self.up_to(pause);
                self.nodes[node].paused_until = now + pause;
                if let Some(wire) = &mut self.wire {
                    wire.pause(node, now + pause);
                }
                self.coverage.count("a node was paused");
            }
            FaultKind::WallStep => {
                // Retries and expiry rely on the median of all wall clocks, so most clocks must be
                // right.
                let mut others = (0..self.nodes.len()).filter(|&other| other != node);
                let are_right = others.all(|o| self.nodes[o].wall_ahead.abs() <= MINUTES_MS);
                let is_far = are_right && self.chance(0.5);
                let farthest = if is_far { DAY_MS } else { MINUTES_MS };
                // A clock never goes back beyond the last stamp of its node, except on a new disk.
                let step = self.random.i64(-MINUTES_MS..=farthest);
                self.nodes[node].wall_ahead = step;
                self.coverage.count("a wall clock jumped");
            }
            FaultKind::StoreFault => self.inject_store_fault(node),
            FaultKind::FlipBit => self.flip_bit(node),
            FaultKind::ChangeRole => self.change_role(),
            FaultKind::Operate => self.operate(node),
            FaultKind::ChangeBucket => self.change_scratch_bucket(node),
        }
    }

    /// Returns whether this kind of fault can happen now.
    pub(crate) fn is_exposed_to(&self, fault: FaultKind) -> bool {
        !self.is_healed && self.plan.faults.iter().any(|(kind, _)| *kind == fault)
    }

    fn cut_one_way(&mut self, from: usize) {
        let to = (from + self.random.usize(1..self.nodes.len())) % self.nodes.len();
        let duration = self.up_to(6 * SECOND);
        self.cut(from, to, duration);
    }

    pub(crate) fn isolate(&mut self, node: usize) {
        let duration = SECOND / 2 + self.up_to(8 * SECOND);
        for other in (0..self.nodes.len()).filter(|&other| other != node) {
            self.cut(node, other, duration);
            self.cut(other, node, duration);
            if self.plan.sloppy_writes && self.nodes.len() > N {
                // A node acts as a stand-in only while it considers the owners unreachable.
                let (peer, end) = (other, duration + 2 * MS);
                self.schedule_reachability(node, MS, peer, false);
                self.schedule_reachability(node, end, peer, true);
            }
        }
    }

    pub(super) fn cut(&mut self, from: usize, to: usize, duration: Instant) {
        self.coverage.count("a link was cut");
        *self.cuts.entry((from, to)).or_default() += 1;
        self.update_wire_cut(from, to);
        self.queue.after(duration, SimEvent::LinkHeals { from, to });
        // The node may notice that its calls fail, or not notice in time.
        if self.chance(0.5) {
            let delay = self.up_to(SECOND);
            self.schedule_reachability(from, delay, to, false);
            self.schedule_reachability(from, duration.max(delay) + MS, to, true);
        }
    }

    pub(crate) fn heal_link(&mut self, from: usize, to: usize) {
        if let Some(cuts) = self.cuts.get_mut(&(from, to)) {
            *cuts = cuts.saturating_sub(1);
        }
        self.update_wire_cut(from, to);
    }

    /// Kills a node's process with the effect of this kind of crash on its disk, and schedules its
    /// restart.
    pub(crate) fn crash(&mut self, node: usize, crash: Crash) {
        if self.nodes[node].process.is_none() {
            return;
        }
        let before = self.nodes[node].engine.counters().batches_lost;
        self.stop(node);
        match crash {
            Crash::Process => {
                self.nodes[node].engine.crash_process();
                self.coverage.count("a process crashed");
            }
            Crash::Machine | Crash::Disk => {
                let random = &mut self.random;
                self.nodes[node]
                    .engine
                    .crash_machine(|batches| random.usize(0..=batches));
                self.coverage.count("a machine crashed");
            }
        }
        let lost = self.nodes[node].engine.counters().batches_lost - before;
        self.trace.note(
            self.queue.now(),
            format_args!("n{node}: {crash:?}, {lost} batches lost"),
        );
        if lost > 0 {
            self.coverage.count("a batch was lost in a crash");
            self.ledger.has_loss = true;
        }
        self.lose_promises(node, crash);
        self.nodes[node].engine.heal();
        self.schedule_start(node, crash != Crash::Process);
    }

    fn lose_promises(&mut self, node: usize, crash: Crash) {
        let before: u64 = self.ledger.revoked();
        self.ledger.crash(node, crash);
        let lost = self.ledger.revoked() - before;
        self.coverage
            .add("an acknowledged write was lost as its level allows", lost);
    }

    /// Returns whether the cluster would cease to exist without the disk of this node.
    fn has_only_state_file(&self, node: usize) -> bool {
        let mut others = (0..self.nodes.len()).filter(|&it| it != node && !self.is_removed(it));
        self.plan.full_stack && others.all(|other| self.nodes[other].state_file.is_none())
    }

    /// Crashes the machine and replaces its disk by an empty one or an older copy.
    fn replace_disk(&mut self, node: usize, backup: Option<&Backup>) {
        if self.nodes[node].process.is_none() {
            return;
        }
        let has_lost_data = backup.is_none() || self.plan.restores_known;
        let engine = match backup.map(|backup| backup.image.restore()) {
            None => {
                self.coverage.count("a disk was wiped");
                MemoryEngine::new()
            }
            Some(Ok(engine)) => {
                self.coverage.count("a disk was restored from a backup");
                engine
            }
            Some(Err(_)) => return,
        };
        if self.plan.has_strong_keys {
            engine
                .write(&forget_votes(&engine).expect("a new disk has no faults"))
                .expect("a new disk has no faults");
            engine
                .barrier(Durability::Synced)
                .expect("a new disk has no faults");
        }
        if self.plan.purges {
            // A backup from before a loss may have a proposal that no purge has heard of.
            self.nodes[node].backups.clear();
        }
        self.ledger.has_loss = true;
        self.ledger.new_disks.insert(node);
        self.ledger.has_unknown_loss |= !has_lost_data;
        self.lose_promises(node, Crash::Disk);
        self.stop(node);
        self.nodes[node].state_file = backup.and_then(|backup| backup.state_file.clone());
        if let Some(stored) = &mut self.nodes[node].state_file {
            stored.forget_votes().expect("the state was stored before");
        }
        self.nodes[node].engine = engine;
        self.nodes[node].past = backup.map_or_else(Past::default, |backup| backup.past);
        self.nodes[node].disk_since = self.queue.now();
        self.schedule_start(node, has_lost_data);
    }

    fn schedule_start(&mut self, node: usize, has_lost_data: bool) {
        let down = 50 * MS
            + if self.chance(0.7) {
                self.up_to(SECOND)
            } else {
                self.up_to(6 * SECOND)
            };
        let incarnation = self.nodes[node].incarnation;
        self.queue.after(
            down,
            SimEvent::NodeStarts {
                node,
                incarnation,
                has_lost_data,
            },
        );
        for other in (0..self.nodes.len()).filter(|&other| other != node) {
            let delay = self.up_to(down.min(SECOND));
            self.schedule_reachability(other, delay, node, false);
        }
    }

    /// Returns how many shards the next process of a node has. Each has another number than the
    /// one before.
    fn next_shards(&self, node: usize) -> usize {
        let starts = usize::try_from(self.nodes[node].incarnation).unwrap_or(0);
        if self.plan.shards {
            1 + (node + starts / 2) % 2
        } else {
            1
        }
    }

    /// Starts a process. Data in the page cache is synced first, as a real node does.
    pub(crate) fn start(&mut self, node: usize, has_lost_data: bool) {
        let now = self.queue.now();
        let (replica, coordinator) = (self.config(), self.coordinator_config());
        let seed = self.random.u64(..);
        let engine = &self.nodes[node].engine;
        let is_marked = !has_lost_data || mark_incomplete(engine).is_some();
        if !is_marked || engine.barrier(Durability::Synced).is_err() {
            return self.schedule_start(node, has_lost_data);
        }
        let shards = self.next_shards(node);
        self.nodes[node].start(now, (&replica, shards), coordinator, has_lost_data, seed);
        if let Some(wire) = &mut self.wire {
            wire.start(node);
        }
        self.trace.note(
            now,
            format_args!("n{node} starts, lost data: {has_lost_data}"),
        );
        for other in (0..self.nodes.len()).filter(|&other| other != node) {
            let delay = MS + self.up_to(200 * MS);
            self.schedule_reachability(other, delay, node, true);
            // A node that is down tells when it starts. Until then it is unreachable.
            if self.nodes[other].process.is_some() || now == 0 {
                self.schedule_reachability(node, delay, other, true);
            }
        }
        if let Some(here) = self.rings.get_mut(node) {
            here.leaving.clear();
        }
        if self.plan.full_stack {
            return self.start_control(node);
        }
        if let Some(process) = &mut self.nodes[node].process {
            process.set_ring(&self.ring);
            process.is_busy = true;
        }
        let delay = self.up_to(5 * MS);
        self.schedule_step(node, delay, Step::TakeBatch);
    }

    fn inject_store_fault(&mut self, node: usize) {
        let fault = match self.random.u32(..5) {
            0 => Fault::WriteError,
            1 => Fault::DiskFull,
            2 => Fault::SyncError,
            _ => Fault::ReadError,
        };
        self.nodes[node]
            .engine
            .inject(fault, self.random.u32(1..=4));
    }

    /// Saves a copy of a node's disk. The three newest copies are kept.
    pub(crate) fn back_up(&mut self, node: usize) {
        if self.is_healed {
            return;
        }
        if !self.is_any_row_damaged()
            && let Ok(image) = Image::of(&self.nodes[node].engine)
        {
            let past = self.nodes[node].known_past();
            let state_file = self.nodes[node].state_file.clone();
            let backups = &mut self.nodes[node].backups;
            backups.push(Backup {
                image,
                state_file,
                past,
            });
            let surplus = backups.len().saturating_sub(3);
            backups.drain(..surplus);
        }
        let next = SECOND + self.up_to(6 * SECOND);
        self.queue.after(next, SimEvent::BackupStarts { node });
    }
}

/// Marks all vnodes on a disk as incomplete, as a real node does first if it may have lost data.
fn mark_incomplete(engine: &MemoryEngine) -> Option<()> {
    let marks = mark_all_catching_up(engine).ok()?;
    engine.write(&marks).ok()?;
    engine.barrier(Durability::Synced).ok()
}

/// A day, in milliseconds. It exceeds the retry window and most times to live.
const DAY_MS: i64 = 86_400_000;
/// Five minutes, in milliseconds. It is shorter than the retry window.
const MINUTES_MS: i64 = 300_000;
