//! Applies received records and suspicions, and publishes this node's record.

use std::time::Duration;

use super::update_queue::Topic;
use super::wire::{GossipUpdate, MemberSummary};
use super::{AnnounceError, Gossip, GossipEvent, Timers};
use crate::detector::{Level, Suspicion};
use crate::id::NodeId;
use crate::membership::{Incarnation, Member, MemberMap, MemberState};
use crate::mutants::{self, Mutant};

impl Gossip {
    /// Restores the members that the previous incarnation of this node has stored.
    pub(super) fn restore_members(
        &mut self,
        now: Duration,
        known: &MemberMap,
    ) -> Result<(), AnnounceError> {
        // Copies share their records, so copy the whole map unless it contains verdicts, which are
        // dropped.
        let is_plain =
            |member: &Member| matches!(member.state, MemberState::Alive | MemberState::Removed);
        if known.iter().all(is_plain) {
            self.members = known.clone();
        } else {
            for member in known.iter() {
                let inserted = self.members.insert(plain(member.clone()));
                inserted.map_err(AnnounceError::Members)?;
            }
        }
        let members = self.members.iter().map(|member| member.id);
        let summaries: Vec<MemberSummary> = members.filter_map(|id| self.summary(id)).collect();
        for summary in &summaries {
            self.since.insert(summary.id, now);
            self.digest.replace(None, Some(summary));
        }
        let there = summaries.iter().filter(|summary| !summary.is_removed);
        let there: Vec<NodeId> = there.map(|summary| summary.id).collect();
        self.overlay.extend(&there);
        Ok(())
    }

    /// Applies updates. With `forward` they are also forwarded, because others may not have them
    /// yet.
    pub(super) fn apply_updates(
        &mut self,
        now: Duration,
        updates: Vec<GossipUpdate>,
        forward: bool,
    ) {
        let mut suspected = Vec::new();
        for update in updates {
            match update {
                GossipUpdate::Member(member) => {
                    self.merge_record(now, *member, forward);
                }
                GossipUpdate::Suspicion(suspicion) => {
                    self.handle_suspicion(now, &suspicion, forward);
                    suspected.push(suspicion.subject);
                }
            }
        }
        // Judge only at the end: the suspicions behind a verdict arrive together.
        suspected.sort_unstable();
        suspected.dedup();
        for subject in suspected {
            self.judge(now, subject);
        }
    }

    /// Merges a record. Returns whether it was new.
    pub(super) fn merge_record(&mut self, now: Duration, record: Member, forward: bool) -> bool {
        if record.id == self.own.id && record.state != MemberState::Removed {
            self.handle_own_record(now, &record);
            return false;
        }
        let id = record.id;
        let before = self.summary(id);
        let known = self.members.member(id);
        let has_moved = known.is_some_and(|known| known.addresses != record.addresses);
        self.is_stale |= known.is_some_and(|known| known.zone.region() != record.zone.region());
        match self.members.insert(plain(record)) {
            Ok(true) => {}
            Ok(false) => return false,
            Err(error) => {
                self.events.push_back(GossipEvent::Unusable(error));
                return false;
            }
        }
        self.handle_changed(now, id, before, has_moved);
        if forward {
            self.update_queue.push(Topic::Member(id));
        }
        true
    }

    /// Follows up on a change of the record of `id`, whose summary was `before`.
    fn handle_changed(
        &mut self,
        now: Duration,
        id: NodeId,
        before: Option<MemberSummary>,
        moved: bool,
    ) {
        let Some(member) = self.members.member(id) else {
            return;
        };
        let (state, incarnation) = (member.state, member.incarnation);
        self.since.entry(id).or_insert(now);
        if state == MemberState::Removed {
            self.overlay.remove(id);
            self.verdicts.remove(id);
            self.is_stale = true;
        } else if before.is_none() {
            self.overlay.insert(id);
            self.is_stale = true;
        }
        let has_restarted = before.is_some_and(|before| before.incarnation < incarnation);
        if has_restarted || moved {
            self.reset_edge(now, id);
        }
        // This is the refutation: suspicions of lower incarnations end.
        let former_state = self.verdicts.handle_alive(id, incarnation);
        if former_state.is_some() && state != MemberState::Removed {
            self.handle_up(now, id);
        }
        let after = self.summary(id);
        self.digest.replace(before.as_ref(), after.as_ref());
        self.events.push_back(GossipEvent::Changed(id));
        if id == self.own.id && state == MemberState::Removed {
            self.transmits.clear();
            self.events.push_back(GossipEvent::Removed);
        }
    }

    /// Records a suspicion. The caller judges the member afterwards.
    fn handle_suspicion(&mut self, now: Duration, suspicion: &Suspicion, forward: bool) {
        let subject = suspicion.subject;
        if subject == self.own.id {
            if suspicion.level > Level::NONE {
                self.refute(now, suspicion.incarnation);
            }
            return;
        }
        let known = self.members.member(subject);
        let is_current = known.is_some_and(|member| {
            member.state != MemberState::Removed && member.incarnation <= suspicion.incarnation
        });
        if !is_current || self.members.member(suspicion.observer).is_none() {
            return;
        }
        // After a network partition, the other side's suspicions arrive together, and their timeout
        // has passed before the member could refute them. If it falls silent, they come again.
        let recently = now.saturating_sub(self.config.detector.suspicion_min);
        let observed = self.observed_nodes.get(&subject);
        if suspicion.level > Level::NONE
            && suspicion.age > self.config.detector.suspicion_min
            && observed.is_some_and(|it| it.edge.has_heartbeat_since(recently))
        {
            return;
        }
        let before = (self.summary(subject), self.verdicts.state(subject));
        if !self.verdicts.handle_suspicion(now, suspicion) {
            return;
        }
        let is_fresh = suspicion.age < self.config.detector.suspicion_ttl;
        if forward && is_fresh {
            let observer = suspicion.observer;
            self.update_queue
                .push(Topic::Suspicion { subject, observer });
        }
        if before.1 == MemberState::Down && self.verdicts.state(subject) != MemberState::Down {
            // The member is suspected in a later incarnation than the one that was declared down.
            let after = self.summary(subject);
            self.digest.replace(before.0.as_ref(), after.as_ref());
            self.handle_up(now, subject);
        }
    }

    /// Computes the verdict about a member.
    pub(super) fn judge(&mut self, now: Duration, subject: NodeId) {
        let before = self.summary(subject);
        let config = &self.config.detector;
        let observers = self.possible_observers(subject).min(config.observers);
        let Some(state) = self.verdicts.judge(now, subject, observers, config) else {
            return;
        };
        match state {
            MemberState::Suspect => {
                let level = self.level(now, subject);
                self.events.push_back(GossipEvent::Suspected {
                    peer: subject,
                    level,
                });
            }
            MemberState::Down => {
                self.is_stale = true;
                self.flaps.handle_down(now, subject);
                self.events.push_back(GossipEvent::Down { peer: subject });
            }
            MemberState::Alive | MemberState::Removed => {
                self.since.insert(subject, now);
                self.events.push_back(GossipEvent::Up { peer: subject });
            }
        }
        let after = self.summary(subject);
        self.digest.replace(before.as_ref(), after.as_ref());
        // With one live node less, fewer observers are enough for the others.
        self.refresh(now);
    }

    /// Handles a new incarnation of a member that was suspect or down.
    fn handle_up(&mut self, now: Duration, id: NodeId) {
        self.is_stale = true;
        self.since.insert(id, now);
        self.reset_edge(now, id);
        self.events.push_back(GossipEvent::Up { peer: id });
    }

    /// Handles a record about this node, perhaps from an earlier incarnation.
    fn handle_own_record(&mut self, now: Duration, record: &Member) {
        let own = &self.own;
        let is_above = (record.incarnation, record.version) > (own.incarnation, own.version);
        if is_above {
            self.refute(now, record.incarnation);
        }
    }

    /// Refutes a suspicion or record about the incarnation `suspected` of this node with a higher
    /// incarnation, which all nodes accept.
    fn refute(&mut self, now: Duration, suspected: Incarnation) {
        if suspected < self.own.incarnation || self.is_removed() {
            return;
        }
        if mutants::is_active(Mutant::RefutationIgnored) {
            return;
        }
        self.own.incarnation = self.own.incarnation.refute(suspected);
        self.health.worsen(now);
        let incarnation = self.own.incarnation;
        self.events.push_back(GossipEvent::Refuted { incarnation });
        self.publish_own_record(now);
    }

    /// Puts this node's own record into the map and spreads it.
    pub(super) fn publish_own_record(&mut self, now: Duration) {
        let id = self.own.id;
        let before = self.summary(id);
        let known = self.members.member(id);
        let is_other = |known: &&Member| known.state == MemberState::Alive && **known != self.own;
        if let Some(known) = known.filter(is_other) {
            // The record of an earlier incarnation can win if the wall clock was set back.
            let is_above = known.incarnation > self.own.incarnation
                || (known.incarnation == self.own.incarnation && known.version >= self.own.version);
            if is_above {
                self.own.incarnation = self.own.incarnation.refute(known.incarnation);
                let incarnation = self.own.incarnation;
                self.events.push_back(GossipEvent::Refuted { incarnation });
            }
        }
        match self.members.insert(self.own.clone()) {
            Ok(true) => {
                self.handle_changed(now, id, before, false);
                self.update_queue.push(Topic::Member(id));
                self.timers.push = self.timers.push.min(now);
            }
            Ok(false) => {}
            Err(error) => self.events.push_back(GossipEvent::Unusable(error)),
        }
    }

    /// Updates everything that depends on which nodes are live.
    pub(super) fn refresh(&mut self, now: Duration) {
        if !std::mem::take(&mut self.is_stale) {
            return;
        }
        let was_alone = self.live.is_empty() && self.down.is_empty() && self.joining.is_none();
        let own = self.own.id;
        let others = self
            .members
            .iter()
            .filter(|member| member.id != own && member.state != MemberState::Removed);
        let is_down = |id: NodeId| self.verdicts.state(id) == MemberState::Down;
        (self.down, self.live) = others.map(|member| member.id).partition(|id| is_down(*id));
        let subjects = self.assign_observers();
        self.observe(now, &subjects);
        if was_alone {
            self.timers = Timers::new(now, &self.config, &mut self.random);
        }
    }

    /// Returns the summary of a member's record and verdict.
    pub(super) fn summary(&self, id: NodeId) -> Option<MemberSummary> {
        let member = self.members.member(id)?;
        Some(MemberSummary {
            id,
            incarnation: member.incarnation,
            version: member.version,
            is_removed: member.state == MemberState::Removed,
            is_down: self.verdicts.state(id) == MemberState::Down,
        })
    }
}

/// Returns a record without the verdicts of others.
fn plain(record: Member) -> Member {
    let state = match record.state {
        MemberState::Removed => MemberState::Removed,
        MemberState::Alive | MemberState::Suspect | MemberState::Down => MemberState::Alive,
    };
    Member { state, ..record }
}
