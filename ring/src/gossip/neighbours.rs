//! Who may observe whom: only the nodes of a region declare one of them down.
//!
//! Otherwise each side of a cut would declare the other one down, and those verdicts would arrive
//! when the link returns. A region of one or two nodes cannot tell a failure from a cut, so all
//! nodes observe it.

use std::collections::BTreeMap;

use super::Gossip;
use crate::id::NodeId;
use crate::membership::MemberState;
use crate::mutants::{self, Mutant};
use crate::region::Region;

/// The members of the regions that observe themselves. Empty if all are in one region.
#[derive(Debug, Default)]
pub(super) struct Neighbours(BTreeMap<NodeId, usize>);

impl Neighbours {
    /// Returns whether `observer` may observe `subject`.
    pub(super) fn may_observe(&self, observer: NodeId, subject: NodeId) -> bool {
        let region = self.0.get(&subject);
        region.is_none() || region == self.0.get(&observer)
    }
}

impl Gossip {
    /// Returns whether this node's region would notice that a member has failed. If a whole other
    /// region is cut off, its members stay alive here, and only their connections fail.
    pub fn is_observed_nearby(&self, member: NodeId) -> bool {
        self.neighbours.may_observe(self.own.id, member)
    }

    /// Finds this node's observers, and returns the nodes that it observes, by ascending id.
    pub(super) fn assign_observers(&mut self) -> Vec<NodeId> {
        self.neighbours = self.find_neighbours();
        let (own, neighbours) = (self.own.id, &self.neighbours);
        let is_able =
            |id| self.verdicts.state(id) != MemberState::Down && !self.guests.contains(&id);
        let observes_here = |id| is_able(id) && neighbours.may_observe(id, own);
        let mut subjects = self.overlay.subjects(own, is_able);
        subjects.retain(|subject| !neighbours.0.contains_key(subject));
        if neighbours.0.contains_key(&own) {
            let nearby = self.overlay.subjects(own, observes_here).into_iter();
            subjects.extend(nearby.filter(|subject| neighbours.may_observe(*subject, own)));
            subjects.sort_unstable();
        }
        self.observers = self.overlay.observers(own, observes_here);
        subjects
    }

    /// Returns how many live nodes beside a member itself may observe it.
    pub(super) fn possible_observers(&self, subject: NodeId) -> usize {
        if !self.neighbours.0.contains_key(&subject) {
            return self.live.len();
        }
        let all = self.live.iter().chain([&self.own.id]);
        all.filter(|&&id| id != subject && self.neighbours.may_observe(id, subject))
            .count()
    }

    fn find_neighbours(&self) -> Neighbours {
        let mut regions: BTreeMap<&Region, Vec<NodeId>> = BTreeMap::new();
        for member in self
            .members
            .iter()
            .filter(|it| it.state != MemberState::Removed)
        {
            regions
                .entry(member.zone.region())
                .or_default()
                .push(member.id);
        }
        if regions.len() < 2 || mutants::is_active(Mutant::DistantObserversDecide) {
            return Neighbours::default();
        }
        let has_enough = |nodes: &Vec<NodeId>| {
            nodes.iter().filter(|id| !self.guests.contains(id)).count() >= FEWEST_NEIGHBOURS
        };
        let large = regions.into_values().filter(has_enough).enumerate();
        let members =
            large.flat_map(|(number, nodes)| nodes.into_iter().map(move |id| (id, number)));
        Neighbours(members.collect())
    }
}

const FEWEST_NEIGHBOURS: usize = 3;
