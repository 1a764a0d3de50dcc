//! Faults with a common cause, which strike several owners of a key at once.
//!
//! Among the other faults, answers must be right or refused. In the end all owners of a partition
//! stay full or slow, and the requests that `status` promises must succeed.

use super::disk_space::RESERVE;
use super::features::Feature;
use super::leases;
use super::ledger::Crash;
use super::probes::{self, Probe, Wish};
use super::queue::{Instant, MS, SECOND};
use super::regions::{nodes_in, region_of};
use super::sickness::{Sickness, key_in};
use super::simulation::Simulation;
use crate::invariants::Violation;
use protocol::vnode::Vnode;
use ring::VnodeId;
use wire::{FailureKind, Mutation, Request, Response, State, StrongAction, WriteItem};

impl Simulation {
    /// Gives one of the run's faults to the region of a node, or to some owners of a busy key.
    pub(crate) fn strike_together(&mut self, node: usize) {
        let victims: Vec<usize> = match self.ledger.operations.last().map(|last| last.subject) {
            Some(subject) if self.plan.regions == 1 || self.chance(0.3) => {
                let mut owners = self.readable_owners(self.ledger.subjects[subject].vnode);
                self.random.shuffle(&mut owners);
                owners.truncate(self.random.usize(2..=3));
                owners
            }
            _ => nodes_in(&self.plan, region_of(&self.plan, node)).collect(),
        };
        let faults = Vec::from_iter(FAULTS.into_iter().filter(|&fault| self.plan.has(fault)));
        let Some(fault) = self.random.choice(faults) else {
            return;
        };
        self.coverage.count("several owners had one fault");
        let duration = self.plan.scaled(7 * SECOND) + self.fault_time(13 * SECOND);
        let until = self.queue.now() + duration;
        for &victim in &victims {
            match fault {
                Feature::Wipes if self.may_lose_disk(victim) => self.replace_disk(victim, None),
                Feature::MachineCrashes => self.crash(victim, Crash::Machine),
                Feature::FullDisks => self.fill_disk_for(victim, duration),
                Feature::Pauses => self.pause_until(victim, until),
                Feature::SlowDisks => self.nodes[victim].stalled_until = until,
                _ => {}
            }
        }
        if fault == Feature::Wipes && self.random.bool() {
            // One link may stay, so that the new disks learn of their cluster.
            let side = [
                victims,
                Vec::from_iter(self.chance(0.7).then(|| self.another_node(node))),
            ]
            .concat();
            self.isolate(&side, duration);
        }
    }

    pub(crate) fn serve_at_sick_owners(&mut self) -> Result<(), Violation> {
        // In such a run, every call to a slow disk would time out.
        let is_impatient = self.plan.call_timeout < 2 * SECOND;
        match self.probed_owners() {
            Some((vnode, owners)) => match self.random.bool() || is_impatient {
                true => self.serve_at_full_owners(vnode, &owners),
                false => self.serve_at_slow_owners(vnode, &owners),
            },
            None => Ok(()),
        }
    }

    /// Fills one disk after the other while a client writes. In some runs the machines then lose
    /// power. Finally each key is read and deleted.
    fn serve_at_full_owners(&mut self, vnode: VnodeId, owners: &[usize]) -> Result<(), Violation> {
        self.ledger.were_all_owners_full = true;
        // After a power failure, full owners would have to catch up with such a backlog.
        let loses_power = self.plan.has(Feature::MachineCrashes);
        let has_backlog = self.plan.has(Feature::ShortLogs) && !loses_power && self.chance(0.3);
        for (round, &owner) in (0..).zip(owners) {
            for write in self.writes_of_round(vnode, round) {
                self.ask(owner, &write, ATTEMPT)?;
            }
            if has_backlog && owners.last() == Some(&owner) {
                self.write_backlog(vnode, owner)?;
            }
            self.nodes[owner].free_bytes = self.random.u64(RESERVE / 2..RESERVE);
            // Without a pause, the next write begins before its coordinator knows of this disk.
            let pause = if self.chance(0.3) { 0 } else { 3 * SECOND };
            self.run_until(self.queue.now() + pause)?;
        }
        self.run_until(self.queue.now() + 3 * SECOND)?;
        if !loses_power && !has_backlog && self.random.bool() {
            self.delete_beside_paused_owner(vnode, owners)?;
        }
        if loses_power {
            self.coverage.count("all owners lost power with full disks");
            for &owner in owners {
                self.crash(owner, Crash::Machine);
            }
            self.run_until(self.queue.now() + 20 * SECOND)?;
        }
        // Only a vnode that has caught up votes, and a long catch-up waits for space.
        let is_catching_up = |&owner: &usize| {
            let process = self.nodes[owner].process.as_ref();
            let replica = process.and_then(|process| process.manager.vnode(vnode));
            replica.is_none_or(Vnode::is_catching_up)
        };
        let can_vote = !owners.iter().any(is_catching_up);
        for round in 0..owners.len() as u64 {
            let read = self.monotonic_read(vnode, round);
            let before = self.expect_success(owners, &read)?;
            for write in self.writes_of_round(vnode, round) {
                let delete = removal_of(write);
                if matches!(delete, Request::Strong(_)) && !can_vote {
                    continue;
                }
                let deleted = self.expect_success(owners, &delete);
                if !matches!(delete, Request::Strong(_)) || !self.lacks_causes(vnode, owners) {
                    deleted?;
                }
            }
            let was_acknowledged = 2 * round < owners.len() as u64;
            let after = self.expect_success(owners, &read)?;
            // One owner alone has the backlog, so a delete covers it for sure only once a monotonic
            // read has shown it.
            let is_uncovered = shows_backlog(&after) && !shows_backlog(&before);
            if let Response::Read(shown) = after
                && shown.state.is_something()
                && was_acknowledged
                && !is_uncovered
            {
                return Err(("removals", format!("{read:?} shows a deleted write")));
            }
        }
        Ok(())
    }

    /// Deletes a strong key that the first owner has missed, while that owner's vote is needed.
    fn delete_beside_paused_owner(
        &mut self,
        vnode: VnodeId,
        owners: &[usize],
    ) -> Result<(), Violation> {
        if !self.has_bucket(leases::BUCKET) || self.plan.regions > 1 {
            return Ok(());
        }
        let delete = removal_of(self.probe_in(vnode, leases::BUCKET, Wish::Strong, 1));
        let until = self.queue.now() + 3 * SECOND;
        self.pause_until(owners[owners.len() - 1], until);
        let answer = self.ask(owners[1], &delete, 2_500 * MS)?;
        let is_fine = match &answer {
            // That owner still lags, and sends its clients away.
            Some(Response::Failed(failure)) => failure.kind == FailureKind::ShuttingDown,
            answer => answer.is_some(),
        };
        if !is_fine && !self.lacks_causes(vnode, owners) && !self.has_backlog(vnode, owners) {
            let what = format!("a majority of full owners answers {delete:?} with {answer:?}");
            return Err(("progress", what));
        }
        self.run_until(until)
    }

    /// Gives an owner more events than its log keeps for any majority that lacks them, and a key
    /// that the other owners will have to pull from that log.
    fn write_backlog(&mut self, vnode: VnodeId, owner: usize) -> Result<(), Violation> {
        let mut request = self.probe_in(vnode, probes::BUCKET, Wish::Write, 0);
        if let Request::Write(write) = &mut request {
            write.items[0].edits[0].mutation = Mutation::Put(BACKLOG.to_vec().into());
            let item = |sort: u16| WriteItem {
                sort: sort.to_be_bytes().to_vec().into(),
                ..write.items[0].clone()
            };
            let others = Vec::from_iter((0..300).map(item));
            write.items.extend(others);
            write.w = Some(1);
        }
        self.ask(owner, &request, ATTEMPT)?;
        self.nodes[owner].free_bytes = RESERVE / 2;
        // Owners count as laggards after ten seconds.
        self.run_until(self.queue.now() + 13 * SECOND)
    }

    /// Returns true if an owner has fetched a key from a backlog that was too long to search. That
    /// owner votes again only when it has the whole backlog, which waits for space.
    fn lacks_causes(&self, vnode: VnodeId, owners: &[usize]) -> bool {
        owners.iter().any(|&owner| {
            let process = self.nodes[owner].process.as_ref();
            let replica = process.and_then(|process| process.manager.vnode(vnode));
            replica.is_some_and(|replica| !replica.missing_causes().is_empty())
        })
    }

    /// Returns true if an owner lacks more events than one pull searches. The key that such an
    /// owner needs for its vote may lie beyond the search, and the backlog waits for space.
    fn has_backlog(&self, vnode: VnodeId, owners: &[usize]) -> bool {
        let clocks = owners.iter().filter_map(|&owner| {
            let process = self.nodes[owner].process.as_ref()?;
            Some(process.manager.vnode(vnode)?.clock())
        });
        let most = self.config().limits.events_per_pull as u64;
        clocks.clone().any(|own| {
            let mut lacked = clocks.clone().map(|other| other.missing_from(own).len());
            lacked.any(|events| events > most)
        })
    }

    fn serve_at_slow_owners(&mut self, vnode: VnodeId, owners: &[usize]) -> Result<(), Violation> {
        for &owner in owners {
            self.make_sick(Sickness::SlowDisk(600 * MS), owner);
        }
        for round in 0..4 {
            self.run_until(self.queue.now() + 4 * SECOND)?;
            let write = self.probe_in(vnode, probes::BUCKET, Wish::Write, round);
            for request in [write, self.monotonic_read(vnode, round)] {
                self.expect_success(owners, &request)?;
            }
        }
        Ok(())
    }

    fn probe_in(
        &mut self,
        vnode: VnodeId,
        bucket: &'static str,
        wish: Wish,
        round: u64,
    ) -> Request {
        Probe::new(
            0,
            wish,
            bucket,
            (self.plan.bits, vnode.n),
            key_in(self.plan.bits, vnode, bucket, round),
        )
        .request(self.next_number(), ATTEMPT)
    }

    fn writes_of_round(&mut self, vnode: VnodeId, round: u64) -> Vec<Request> {
        let mut writes = vec![self.probe_in(vnode, probes::BUCKET, Wish::Write, round)];
        if self.has_bucket(leases::BUCKET) {
            writes.push(self.probe_in(vnode, leases::BUCKET, Wish::Strong, round));
        }
        writes
    }

    fn monotonic_read(&mut self, vnode: VnodeId, round: u64) -> Request {
        let mut request = self.probe_in(vnode, probes::BUCKET, Wish::Read, round);
        if let Request::Read(read) = &mut request {
            read.monotonic = true;
        }
        request
    }

    /// Asks each owner, and then insists at each, as a client does.
    fn expect_success(
        &mut self,
        owners: &[usize],
        request: &Request,
    ) -> Result<Response, Violation> {
        let mut failures = Vec::new();
        for insists in [false, true] {
            for &owner in owners {
                match self.ask_as(insists, owner, request, ATTEMPT)? {
                    Some(Response::Failed(failure)) => failures.push(failure.message),
                    Some(response) => return Ok(response),
                    None => {}
                }
            }
        }
        Err((
            "progress",
            format!("all owners are sick, and {request:?} fails: {failures:?}"),
        ))
    }
}

fn shows_backlog(response: &Response) -> bool {
    let backlog = State::Register(Some(BACKLOG.to_vec().into()));
    matches!(response, Response::Read(read) if read.state == backlog)
}

/// Turns the write of a probe into the removal of its key.
fn removal_of(mut request: Request) -> Request {
    if let Request::Write(write) = &mut request {
        write.items[0].edits[0].mutation = Mutation::Delete;
    } else if let Request::Strong(strong) = &mut request
        && let StrongAction::Write { value, .. } = &mut strong.action
    {
        *value = None;
    }
    request
}

const FAULTS: [Feature; 5] = [
    Feature::Wipes,
    Feature::MachineCrashes,
    Feature::FullDisks,
    Feature::Pauses,
    Feature::SlowDisks,
];

/// The value of the keys in a backlog, which no other probe writes.
const BACKLOG: &[u8] = &[0xbb];
const ATTEMPT: Instant = 8 * SECOND;
