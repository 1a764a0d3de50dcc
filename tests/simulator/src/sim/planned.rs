//! Follows the changes that proposers have planned. A planned change enters the ledger only when
//! some node logs its event, which need not be the node that has planned it.

use std::collections::{BTreeMap, BTreeSet};

use super::simulation::Simulation;
use crdt::Dot;
use protocol::event::Event;
use protocol::messages::Change;

#[derive(Debug, Default)]
pub(crate) struct Planned {
    /// The changes that are no events yet, each with its client's operation in the ledger.
    changes: BTreeMap<Dot, Vec<OfOperation>>,
    tickets: BTreeSet<u64>,
}

type OfOperation = (Change, Option<usize>);

impl Planned {
    /// Returns true if this attempt of a write was planned in an intent. Its deadline and the free
    /// space counted then, and not when the intent is applied.
    pub(super) fn has(&self, ticket: u64) -> bool {
        self.tickets.contains(&ticket)
    }
}

impl Simulation {
    /// Notes the open intents of a node after a batch.
    pub(super) fn record_plans(&mut self, node: usize) {
        let managers = self.nodes[node].process.iter().map(|it| &it.manager);
        for (ticket, changes) in managers.flat_map(|manager| manager.planned_changes()) {
            let operation = ticket.and_then(|it| Some(self.attempts.get(&it)?.operation));
            self.planned.tickets.extend(ticket);
            for change in changes {
                let of_dot = self.planned.changes.entry(change.event.dot).or_default();
                if of_dot.iter().all(|(other, _)| other.event != change.event) {
                    of_dot.push((change.clone(), operation));
                }
            }
        }
    }

    /// Enters an event into the ledger if it was planned, and no node has logged it before.
    pub(super) fn record_chosen(&mut self, event: &Event) {
        let is_new = self
            .ledger
            .entry(event.dot)
            .is_none_or(|it| it.event != *event);
        let planned = self.planned.changes.get(&event.dot).filter(|_| is_new);
        let mut planned = planned.into_iter().flatten();
        let Some((change, operation)) = planned.find(|(it, _)| it.event == *event).cloned() else {
            return;
        };
        self.coverage.count("a planned change was chosen");
        match operation {
            Some(operation) => self.record_change(operation, &change),
            None => self.record_internal_event(&change),
        }
    }
}
