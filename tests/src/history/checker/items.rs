//! Checks values and sets: each item is written once and must stay until an operation removes it.

use std::collections::BTreeMap;

use super::contexts::{Removers, removers, writers};
use super::{KeyHistory, Quorums};
use crate::history::{Attempts, Event, EventId, Observed, Outcome, Subject, Violation};

/// Checks one key of a value or set bucket.
pub(super) fn check(
    subject: &Subject,
    events: &KeyHistory<'_>,
    replicas: &[(String, Observed)],
    quorums: Quorums,
) -> Vec<Violation> {
    let case = KeyCheck {
        subject,
        events,
        writers: writers(events),
        removers: removers(events, quorums),
    };
    let mut found = Vec::new();
    for (node, held) in replicas {
        found.extend(case.lost(node, held));
        found.extend(case.phantoms(node, held, None));
        found.extend(case.reappeared(node, held, None, quorums));
    }
    for (id, event) in events {
        if let Outcome::Observed(held) = &event.outcome {
            let reader = format!("the read of {id}");
            found.extend(case.phantoms(&reader, held, Some(event)));
            if quorums.r + quorums.w > quorums.n {
                found.extend(case.stale(*id, event, held, quorums));
                found.extend(case.reappeared(&reader, held, Some(event), quorums));
            }
        }
    }
    found
}

struct KeyCheck<'a> {
    subject: &'a Subject,
    events: &'a KeyHistory<'a>,
    writers: BTreeMap<&'a str, (EventId, &'a Event)>,
    removers: BTreeMap<&'a str, Removers>,
}

impl KeyCheck<'_> {
    fn lost(&self, node: &str, held: &Observed) -> Vec<Violation> {
        let mut found = Vec::new();
        for (item, (written, writer)) in &self.writers {
            let is_gone = writer.is_applied() && !held.has(item);
            if is_gone && !self.may_be_removed(item, None) {
                found.push(Violation::Lost {
                    subject: self.subject.clone(),
                    item: (*item).to_owned(),
                    written: *written,
                    node: node.to_owned(),
                });
            }
        }
        found
    }

    /// Finds items that no client can have written by the end of the read, and duplicated items.
    fn phantoms(&self, seen: &str, held: &Observed, reader: Option<&Event>) -> Vec<Violation> {
        let Observed::Items(items) = held else {
            return Vec::new();
        };
        let end = reader.and_then(|reader| reader.completed);
        let mut found = Vec::new();
        for item in items {
            let writer = self.writers.get(item.as_str());
            let is_written = writer.is_some_and(|(_, writer)| {
                writer.may_be_applied() && end.is_none_or(|end| writer.invoked <= end)
            });
            let subject = self.subject.clone();
            let item = item.clone();
            let seen = seen.to_owned();
            if !is_written {
                found.push(Violation::Phantom {
                    subject,
                    item,
                    seen,
                });
            } else if items.iter().filter(|other| **other == item).count() > 1 {
                found.push(Violation::Duplicated {
                    subject,
                    item,
                    seen,
                });
            }
        }
        found.dedup();
        found
    }

    /// Finds items that are present although an operation removed them. In the final state every
    /// applied removal counts; for a read, only removals that a quorum had before the read began.
    fn reappeared(
        &self,
        seen: &str,
        held: &Observed,
        reader: Option<&Event>,
        quorums: Quorums,
    ) -> Vec<Violation> {
        let Observed::Items(items) = held else {
            return Vec::new();
        };
        let has_removed = |id: &&EventId| {
            let remover = self.events.get(id);
            remover.is_some_and(|remover| match reader {
                None => remover.is_applied(),
                Some(reader) => is_complete_before(remover, reader, quorums),
            })
        };
        let mut found = Vec::new();
        for item in items {
            let is_single = |(_, writer): &&(EventId, &Event)| writer.attempts == Attempts::Once;
            if self.writers.get(item.as_str()).filter(is_single).is_none() {
                continue;
            }
            let removers = self.removers.get(item.as_str());
            let remover = removers.and_then(|removers| removers.certain.iter().find(has_removed));
            if let Some(covered) = remover {
                found.push(Violation::Reappeared {
                    subject: self.subject.clone(),
                    item: item.clone(),
                    covered: *covered,
                    seen: seen.to_owned(),
                });
            }
        }
        found
    }

    fn stale(
        &self,
        id: EventId,
        reader: &Event,
        held: &Observed,
        quorums: Quorums,
    ) -> Vec<Violation> {
        let mut found = Vec::new();
        for (item, (written, writer)) in &self.writers {
            let is_missed = is_complete_before(writer, reader, quorums) && !held.has(item);
            if is_missed && !self.may_be_removed(item, Some(reader)) {
                found.push(Violation::Stale {
                    subject: self.subject.clone(),
                    item: (*item).to_owned(),
                    written: *written,
                    reader: id,
                });
            }
        }
        found
    }

    /// Returns whether any operation can have removed the item, before `reader` ended if it is
    /// given.
    fn may_be_removed(&self, item: &str, reader: Option<&Event>) -> bool {
        let end = reader.and_then(|reader| reader.completed);
        let can_remove = |id: &EventId| {
            let remover = self.events.get(id);
            remover.is_some_and(|remover| {
                remover.may_be_applied() && end.is_none_or(|end| remover.invoked <= end)
            })
        };
        let removers = self.removers.get(item);
        removers.is_some_and(|removers| removers.possible.iter().any(can_remove))
    }
}

/// Returns whether a write quorum had an operation before the read began, so that the read must
/// show it.
fn is_complete_before(event: &Event, reader: &Event, quorums: Quorums) -> bool {
    let is_complete = matches!(event.outcome, Outcome::Applied { acks } if acks >= quorums.w);
    is_complete && event.completed.is_some_and(|end| end < reader.invoked)
}
