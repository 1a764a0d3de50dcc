//! The causal oracle. It records for each event what its client had seen, which alone decides what
//! the event removes.

use std::collections::BTreeSet;

/// The number of a put or delete.
pub(crate) type EventNumber = usize;

/// All events of a run: whether each is a put, and what its client had seen.
#[derive(Debug, Default)]
pub(crate) struct CausalOracle {
    events: Vec<(bool, BTreeSet<EventNumber>)>,
}

impl CausalOracle {
    /// Records a new event of a client that had seen `past`.
    pub(crate) fn event(&mut self, is_put: bool, past: BTreeSet<EventNumber>) -> EventNumber {
        self.events.push((is_put, past));
        self.events.len() - 1
    }

    /// Returns what a client has seen after it has read a vnode that these events have reached.
    pub(crate) fn seen(&self, events: &BTreeSet<EventNumber>) -> BTreeSet<EventNumber> {
        let pasts = events.iter().flat_map(|&event| &self.events[event].1);
        events.iter().chain(pasts).copied().collect()
    }

    /// Returns the puts that a vnode must show if these events have reached it.
    pub(crate) fn alive(&self, events: &BTreeSet<EventNumber>) -> BTreeSet<EventNumber> {
        let covered: BTreeSet<&EventNumber> = events
            .iter()
            .flat_map(|&event| &self.events[event].1)
            .collect();
        let puts = events.iter().filter(|&&event| self.events[event].0);
        puts.filter(|event| !covered.contains(event))
            .copied()
            .collect()
    }
}
