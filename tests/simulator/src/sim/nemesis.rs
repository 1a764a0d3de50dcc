//! The nemesis: injects faults into links, processes, machines, disks and clocks.

use super::disk::Image;
use super::features::{Feature, random_for};
use super::ledger::Crash;
use super::node::DiskCopy;
use super::queue::{Instant, MS, SECOND};
use super::regions::{nodes_in, region_of};
use super::simulation::{SimEvent, Simulation};
use crdt::Clock;
use protocol::quorum::majority;
use protocol::vnode::{Vnode, forget_votes, mark_all_catching_up, mark_all_restored};
use protocol::vnode_manager::Past;
use store::{Engine, Fault, MemoryEngine};
use wire::Durability;

impl Simulation {
    /// Injects a fault or lets an operator act, and schedules the next time.
    pub(crate) fn recur(&mut self, feature: Feature, mean: Instant) {
        if !self.has_faults() {
            return;
        }
        let pause = mean / 4 + self.up_to(mean + mean / 2);
        self.queue.after(pause, SimEvent::Recurs { feature, mean });
        let node = self.random.usize(..self.nodes.len());
        let now = self.queue.now();
        self.trace.note(now, format_args!("{feature:?} at n{node}"));
        match feature {
            Feature::Cuts => self.cut_one_way(node),
            Feature::LongCuts => self.cut_for_long(node),
            Feature::Isolation => self.split_network(node),
            Feature::ProcessCrashes => self.crash(node, Crash::Process),
            Feature::RollingRestarts => self.restart(node),
            Feature::MachineCrashes => self.crash(node, Crash::Machine),
            Feature::Wipes if self.random.bool() => self.wipe_last_copy(100),
            Feature::Wipes if self.may_lose_disk(node) => self.replace_disk(node, None),
            Feature::OldDisks if self.may_lose_disk(node) => {
                if let Some(copy) = self.random.choice(&self.nodes[node].copies).cloned() {
                    self.replace_disk(node, Some(&copy));
                }
            }
            Feature::Wipes | Feature::OldDisks => {}
            Feature::ForeignNodes => self.form_alone(node),
            Feature::Pauses => self.pause(node),
            Feature::ClockJumps => self.jump_clock(node),
            Feature::WrongClocks => {
                self.nodes[node].wall_ahead = self.random.i64(-HOURS_MS..=HOURS_MS);
                self.coverage.count("a wall clock was wrong by hours");
            }
            Feature::StoreFaults => self.inject_store_fault(node),
            Feature::FullDisks => self.fill_disk(node),
            Feature::FlippedBits => self.flip_bit(node),
            Feature::SharedFaults => self.strike_together(node),
            Feature::Finds => self.change_indexes(node),
            Feature::Upgrade => self.finish_upgrade(node),
            Feature::RingChanges => self.change_role(),
            Feature::Commands => self.operate(node),
            Feature::AccessRules => self.change_rule(node),
            Feature::Drops => self.delete_bucket(node),
            other => unreachable!("{other:?} does not recur"),
        }
    }

    /// Returns whether this kind of fault can happen now.
    pub(crate) fn is_exposed_to(&self, fault: Feature) -> bool {
        self.has_faults() && self.plan.has(fault)
    }

    /// Returns the random duration of a fault that lasts up to `longest` in a large world.
    pub(super) fn fault_time(&mut self, longest: Instant) -> Instant {
        self.up_to(self.plan.scaled(longest))
    }

    fn pause(&mut self, node: usize) {
        let longest = if self.chance(0.7) { SECOND } else { 8 * SECOND };
        let until = self.queue.now() + self.fault_time(longest);
        self.pause_until(node, until);
    }

    pub(super) fn pause_until(&mut self, node: usize, until: Instant) {
        self.nodes[node].paused_until = until;
        if let Some(wire) = &mut self.wire {
            wire.pause(node, until);
        }
        self.coverage.count("a node was paused");
    }

    /// Sets a wall clock wrong by minutes, or by up to a day. Unless the run allows any clock to be
    /// wrong, every jump hits the same node.
    fn jump_clock(&mut self, mut node: usize) {
        if !self.plan.has(Feature::WrongClocks) {
            node = random_for(self.plan.seed, "wrong clock").usize(..self.nodes.len());
        }
        let offset = match self.random.u32(..3) {
            0 => -self.random.i64(LEAST_JUMP_MS..=MINUTES_MS),
            1 => self.random.i64(LEAST_JUMP_MS..=MINUTES_MS),
            _ => self.random.i64(LEAST_JUMP_MS..=DAY_MS),
        };
        self.nodes[node].wall_ahead = offset;
        self.coverage.count("a wall clock jumped");
    }

    /// Returns a node other than this one.
    pub(super) fn another_node(&mut self, node: usize) -> usize {
        (node + self.random.usize(1..self.nodes.len())) % self.nodes.len()
    }

    pub(super) fn cut_for_long(&mut self, one: usize) {
        let other = self.another_node(one);
        let duration = 10 * SECOND + self.up_to(50 * SECOND);
        if self.chance(0.4) {
            return self.isolate(&[one], duration);
        }
        self.coverage.count("a link was cut for long");
        self.cut(one, other, duration);
        self.cut(other, one, duration);
    }

    fn cut_one_way(&mut self, from: usize) {
        let to = self.another_node(from);
        let duration = self.fault_time(6 * SECOND);
        self.cut(from, to, duration);
    }

    /// Cuts off a node, its region, the node with some others, or most owners of a busy key.
    /// Operators often act just then.
    pub(super) fn split_network(&mut self, node: usize) {
        let all = 0..self.nodes.len();
        let busy = self.ledger.operations.last().map(|last| last.subject);
        let side: Vec<usize> = match (self.random.u32(..4), busy) {
            (0, _) if self.plan.regions > 1 => {
                self.coverage.count("a region was cut off");
                nodes_in(&self.plan, region_of(&self.plan, node)).collect()
            }
            (1, _) => all
                .filter(|&other| other == node || self.chance(0.3))
                .collect(),
            (2, Some(subject)) => {
                let mut owners = self.readable_owners(self.ledger.subjects[subject].vnode);
                owners.truncate(majority(owners.len()));
                owners
            }
            _ => vec![node],
        };
        let duration = SECOND / 2 + self.fault_time(10 * SECOND);
        self.isolate(&side, duration);
        if self.is_exposed_to(Feature::Commands) && self.chance(0.7) {
            self.operate(node);
        }
        if self.is_exposed_to(Feature::Drops) && self.chance(0.7) {
            let node = self.another_node(node);
            self.delete_bucket(node);
        }
    }

    pub(crate) fn isolate(&mut self, side: &[usize], duration: Instant) {
        for &node in side {
            for other in (0..self.nodes.len()).filter(|other| !side.contains(other)) {
                self.cut(node, other, duration);
                self.cut(other, node, duration);
                if self.plan.has(Feature::SloppyWrites) {
                    // A node acts as a stand-in only while it considers the owners unreachable.
                    self.schedule_reachability(node, MS, other, false);
                    self.schedule_reachability(node, duration + 2 * MS, other, true);
                }
            }
        }
    }

    /// Waits until a node has the last copy of an event while another node has a later event of the
    /// same actor, and wipes the first node. That leaves a permanent gap, which random wipes rarely
    /// do.
    pub(crate) fn wipe_last_copy(&mut self, tries: u32) {
        let vnodes = self.nodes.iter().enumerate().flat_map(|(node, here)| {
            let vnodes = here
                .process
                .iter()
                .flat_map(|process| process.manager.vnodes());
            vnodes.map(move |vnode| (node, vnode))
        });
        let vnodes: Vec<(usize, &Vnode)> = vnodes.collect();
        let leaves_gap = |(node, vnode): &&(usize, &Vnode)| {
            let mut others = Clock::default();
            let owners = vnodes
                .iter()
                .filter(|owner| owner.0 != *node && owner.1.id() == vnode.id());
            owners.for_each(|(_, owner)| others.join(owner.clock().dots()));
            others.base(vnode.actor()) < others.dots().last(vnode.actor())
        };
        match vnodes.iter().find(leaves_gap).map(|(node, _)| *node) {
            _ if !self.has_faults() => {}
            Some(node) if self.may_lose_disk(node) => {
                self.coverage.count("a wipe has left a gap");
                self.replace_disk(node, None);
            }
            _ if tries > 0 => self
                .queue
                .after(50 * MS, SimEvent::WipeIsDue { tries: tries - 1 }),
            _ => {}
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
        self.nodes[node].is_unplugged = crash != Crash::Process;
        self.nodes[node].has_said_goodbye = false;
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
            self.ledger.has_power_failure |= crash != Crash::Process;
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

    /// Returns whether the cluster survives the loss of a disk now.
    pub(super) fn may_lose_disk(&mut self, node: usize) -> bool {
        let mut others =
            (0..self.nodes.len()).filter(|&other| other != node && !self.is_removed(other));
        let has_other_state = others.any(|other| self.nodes[other].own_state_file().is_some());
        // The only intact copy of data that is damaged elsewhere may be on this disk.
        has_other_state && !self.is_any_row_damaged() && self.may_lose_votes(node)
    }

    /// Crashes the machine and replaces its disk by an empty one or an older copy.
    pub(super) fn replace_disk(&mut self, node: usize, copy: Option<&DiskCopy>) {
        if self.nodes[node].process.is_none() && !self.nodes[node].is_foreign {
            return;
        }
        let has_lost_data = copy.is_none() || !self.plan.has(Feature::UnnoticedOldDisks);
        let engine = match copy.map(|copy| copy.image.restore()) {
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
        if has_lost_data {
            let marks = mark_all_restored(&engine).expect("a new disk has no faults");
            engine.write(&marks).expect("a new disk has no faults");
        }
        if self.plan.has_votes() {
            engine
                .write(&forget_votes(&engine).expect("a new disk has no faults"))
                .expect("a new disk has no faults");
            engine
                .barrier(Durability::Synced)
                .expect("a new disk has no faults");
        }
        if self.plan.has(Feature::ShortRetryWindow) {
            // A backup from before a loss may have a proposal that no purge has heard of.
            self.nodes[node].copies.clear();
        }
        self.ledger.has_loss = true;
        self.ledger.has_lost_state = true;
        self.ledger.new_disks.insert(node);
        self.ledger.has_unknown_loss |= !has_lost_data;
        self.lose_promises(node, Crash::Disk);
        self.stop(node);
        self.nodes[node].state_file = copy.and_then(|copy| copy.state_file.clone());
        if let Some(stored) = &mut self.nodes[node].state_file {
            stored.forget_votes().expect("the state was stored before");
        }
        self.nodes[node].engine = engine;
        self.nodes[node].is_restored = copy.is_some() && has_lost_data;
        self.nodes[node].is_foreign = false;
        self.nodes[node].past = copy.map_or_else(Past::default, |copy| copy.past);
        self.nodes[node].disk_since = self.queue.now();
        self.schedule_start(node, has_lost_data);
    }

    fn schedule_start(&mut self, node: usize, has_lost_data: bool) {
        let down = 50 * MS
            + if self.chance(0.7) {
                self.fault_time(SECOND)
            } else {
                self.fault_time(6 * SECOND)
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

    /// Returns how many shards the next process of a node has. The number changes at each restart.
    fn next_shards(&self, node: usize) -> usize {
        let starts = usize::try_from(self.nodes[node].incarnation).unwrap_or(0);
        if self.plan.has(Feature::Shards) {
            1 + (node + starts / 2) % 2
        } else {
            1
        }
    }

    /// Starts a process. Data in the page cache is synced first, as a real node does.
    pub(crate) fn start(&mut self, node: usize, has_lost_data: bool) {
        let now = self.queue.now();
        let manager = self.config();
        let seed = self.random.u64(..);
        let engine = &self.nodes[node].engine;
        let is_marked = !has_lost_data || mark_incomplete(engine).is_some();
        if !is_marked || engine.barrier(Durability::Synced).is_err() {
            return self.schedule_start(node, has_lost_data);
        }
        let shards = self.next_shards(node);
        self.nodes[node].started_at = now;
        let stack = self.new_stack(node);
        let machines = (stack, self.commit_queue());
        self.nodes[node].start(now, (&manager, shards), machines, has_lost_data, seed);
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
            // A peer that is down stays unreachable until its own start announces it.
            if self.nodes[other].process.is_some() || now == 0 {
                self.schedule_reachability(node, delay, other, true);
            }
        }
        self.rings[node].leaving.clear();
        self.carry_out_effects(node);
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
    pub(crate) fn copy_disk(&mut self, node: usize) {
        if !self.has_faults() {
            return;
        }
        if !self.is_any_row_damaged()
            && !self.nodes[node].is_foreign
            && let Ok(image) = Image::of(&self.nodes[node].engine)
        {
            let past = self.nodes[node].known_past();
            let state_file = self.nodes[node].state_file.clone();
            let copies = &mut self.nodes[node].copies;
            copies.push(DiskCopy {
                image,
                state_file,
                past,
            });
            let surplus = copies.len().saturating_sub(3);
            copies.drain(..surplus);
        }
        let next = SECOND + self.up_to(6 * SECOND);
        self.queue.after(next, SimEvent::DiskIsCopied { node });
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
/// Six hours, in milliseconds.
const HOURS_MS: i64 = 21_600_000;
/// Five minutes, in milliseconds. It is shorter than the retry window.
const MINUTES_MS: i64 = 300_000;
/// More than the drift that nodes tolerate without correcting their clocks.
const LEAST_JUMP_MS: i64 = 10_000;
