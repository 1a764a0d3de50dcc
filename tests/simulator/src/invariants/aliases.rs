//! A replica shows either all aliases of a version or none of them.
//!
//! A write that was retried at another coordinator is one version under several dots, its aliases.
//! At rest a row shows all of them or none. An alias that is shown alone has reappeared after its
//! write was removed or replaced. The one exception is an alias that replaced something that none
//! of the missing aliases replaced. A row is not checked if one of its events was lost for good.

use std::collections::BTreeMap;

use super::Observation;
use super::causality::row_of;
use crate::sim::ledger::{Ledger, LedgerEntry};
use crdt::kinds::Leaf;
use protocol::event::Event;
use protocol::keys::RowKey;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Converged(nodes) = observation else {
        return Ok(());
    };
    let mut aliases: BTreeMap<(usize, &RowKey), Vec<&LedgerEntry>> = BTreeMap::new();
    for entry in ledger.entries().iter().filter(|entry| entry.body.is_some()) {
        let is_permanent = entry.expires_ms.is_none();
        let is_permanent = is_permanent && has_aliases(entry.event.row.leaf());
        if let Some(operation) = entry.operation.filter(|_| is_permanent) {
            let of_row = aliases.entry((operation, &entry.event.row)).or_default();
            of_row.push(entry);
        }
    }
    for ((operation, key), entries) in aliases.iter().filter(|(_, entries)| entries.len() > 1) {
        for resting in *nodes {
            let subject = ledger.subject_of(&key.prefix());
            let Some(vnode) = subject.and_then(|subject| resting.manager.vnode(subject.vnode))
            else {
                continue;
            };
            let Some(row) = row_of(key, resting.source)? else {
                continue;
            };
            let prefix = key.prefix();
            let mut about_row = ledger.entries_of(&prefix).filter(|it| it.is_about(key));
            if about_row.any(|entry| !vnode.clock().contains(entry.event.dot)) {
                continue;
            }
            let here = entries.iter().map(|entry| &entry.event);
            let (shown, missing): (Vec<&Event>, Vec<&Event>) =
                here.partition(|event| row.versions().contains_key(&event.dot));
            let mut shown = shown.into_iter();
            let shown = shown.find(|event| !covers_alone(event, &missing));
            if let (Some(shown), Some(missing)) = (shown, missing.first()) {
                let node = resting.node;
                let id = ledger.operations[*operation].id;
                let shown = shown.dot;
                let missing = missing.dot;
                return Err(format!(
                    "node {node} shows {shown} of {id} in {key}, but not its alias {missing}"
                ));
            }
        }
    }
    Ok(())
}

/// Returns whether `shown` replaced something that none of the `missing` aliases replaced.
fn covers_alone(shown: &Event, missing: &[&Event]) -> bool {
    let mut alone = shown.covers.clone();
    for other in missing {
        alone = alone.difference(&other.covers);
    }
    !alone.is_empty()
}

/// Returns whether versions of this leaf have aliases. Numbers are joined when they are read, and
/// raising a number that is already high enough writes nothing.
fn has_aliases(leaf: Leaf) -> bool {
    !matches!(
        leaf,
        Leaf::Share | Leaf::Max | Leaf::Min | Leaf::Sketch | Leaf::Rights | Leaf::Cleared
    )
}
