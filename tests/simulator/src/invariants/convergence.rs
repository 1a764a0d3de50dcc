//! A few seconds after the last fault is healed, all replicas of a key are byte-identical.
//!
//! The clocks of all owners are equal, and so are their rows in canonical form. For that form a row
//! is stripped by the clock, and its context is reduced to the versions of the same row that it no
//! longer shows. All other dots in a context remove nothing: those of versions that the row shows,
//! of removals, of other rows, and of events that were lost with their disks after a client had
//! read them. A vnode drops such dots when its clock explains them. If a lost disk took some of an
//! actor's events with it, that may never happen. For the same reason each owner forgets a clear on
//! its own, when it has seen everything that the clear names, and the rows of clears are compared
//! only if nothing was lost.
//!
//! Dotlogs are empty: every owner holds everything durably and knows that all others do. If nothing
//! was lost, stored rows have no context at all.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::{Observation, RestingNode};
use crate::sim::expiring_clients;
use crate::sim::ledger::Ledger;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Context, Row};
use protocol::event::Event;
use protocol::keys::{RowKey, StrongRow, data_range, vnode_end, vnode_prefix};
use protocol::proposals::has_value;
use protocol::storage::{Table, decode_row};
use protocol::vnode::Vnode;
use ring::{BucketId, VnodeId};

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Converged(nodes) = observation else {
        return Ok(());
    };
    is_converged(nodes, ledger)
}

/// Checks that the clocks and rows of all owners are equal.
pub(crate) fn is_converged(nodes: &[RestingNode<'_>], ledger: &Ledger) -> Result<(), String> {
    let mut first: BTreeMap<VnodeId, &RestingNode<'_>> = BTreeMap::new();
    for resting in nodes {
        for vnode in resting.manager.vnodes() {
            let id = vnode.id();
            let Some(other) = first.get(&id) else {
                first.insert(id, resting);
                continue;
            };
            let a = other.node;
            let b = resting.node;
            let theirs = other.manager.vnode(id).map(|vnode| vnode.clock().clone());
            if theirs.as_ref() != Some(vnode.clock()) {
                return Err(format!("the clocks of {id:?} at nodes {a} and {b} differ"));
            }
            let vnodes: Vec<&Vnode> = other.manager.vnode(id).into_iter().chain([vnode]).collect();
            let mine = rows(resting, id, &vnodes, ledger)?;
            let theirs = rows(other, id, &vnodes, ledger)?;
            for key in mine.keys().chain(theirs.keys()) {
                if mine.get(key) != theirs.get(key) {
                    let here = mine.get(key);
                    let there = theirs.get(key);
                    let key = key.escape_ascii();
                    return Err(format!(
                        "the rows of {key} at nodes {a} and {b} differ: {there:?}, {here:?}"
                    ));
                }
            }
        }
    }
    Ok(())
}

/// Returns the rows of a vnode in canonical form. `both` are the vnodes that are being compared.
fn rows(
    resting: &RestingNode<'_>,
    id: VnodeId,
    both: &[&Vnode],
    ledger: &Ledger,
) -> Result<BTreeMap<Vec<u8>, Row>, String> {
    let mut rows = BTreeMap::new();
    let Some(vnode) = resting.manager.vnode(id) else {
        return Ok(rows);
    };
    for (key, stored) in entries(resting, Table::Data, &data_range(id, resting.bits))? {
        let of = RowKey::decode(&key).map_err(|error| error.to_string())?;
        if ledger.has_loss && of.leaf() == Leaf::Cleared {
            continue;
        }
        let mut row = decode_row(&key, &stored).map_err(|error| error.to_string())?;
        row.strip(vnode.clock());
        let cleared = cleared(both, &key);
        let mut own = Context::default();
        let of_row = |event: &Event| event.row.as_bytes() == key && event.has_version();
        for entry in ledger.entries().iter().filter(|e| of_row(&e.event)) {
            let dot = entry.event.dot;
            let is_killed = row.context().contains(dot) && !row.versions().contains_key(&dot);
            // Versions removed by a clear need no context where the clear is known, but have one if
            // they arrived after the clear was forgotten.
            if is_killed && vnode.clock().contains(dot) && !cleared.contains(dot) {
                own.insert(dot);
            }
        }
        row.set_context(own);
        if !row.is_empty() {
            rows.insert(key, row);
        }
    }
    Ok(rows)
}

/// Returns the dots of a row that the clears known to these vnodes have removed.
fn cleared(vnodes: &[&Vnode], key: &[u8]) -> DotSet {
    let mut dots = DotSet::default();
    let Ok(row) = RowKey::decode(key) else {
        return dots;
    };
    for vnode in vnodes {
        let around: Vec<&RowKey> = vnode.clears().around(&row).collect();
        let all = vnode.clears().iter();
        all.filter(|(clear, _)| around.contains(clear))
            .for_each(|(_, removed)| dots.join(removed));
    }
    dots
}

/// Checks that all versions with an expiry have been removed after that time.
pub(crate) fn no_expired_versions(
    resting: &RestingNode<'_>,
    id: VnodeId,
    ledger: &Ledger,
) -> Result<(), String> {
    for (key, stored) in entries(resting, Table::Data, &data_range(id, resting.bits))? {
        let row = decode_row(&key, &stored).map_err(|error| error.to_string())?;
        if row.versions().iter().any(|(dot, version)| {
            version.expires_ms.is_some() && !ledger.wrongly_timed.contains(dot)
        }) {
            let node = resting.node;
            let key = key.escape_ascii();
            return Err(format!(
                "node {node} still stores an expired version in {key}"
            ));
        }
    }
    Ok(())
}

/// Checks that keys which expire as a whole have left no lifetime, and no version in one.
pub(crate) fn no_lifetimes(resting: &RestingNode<'_>) -> Result<(), String> {
    for (key, stored) in entries(resting, Table::Data, &(vec![0], vec![u8::MAX]))? {
        let row = decode_row(&key, &stored).map_err(|error| error.to_string())?;
        let key = RowKey::decode(&key).map_err(|error| error.to_string())?;
        let is_lifetime = key.lifetime().is_some() && !row.versions().is_empty();
        let may_last = key.bucket() != Some(BucketId::of_name(expiring_clients::BUCKET));
        if !may_last && (is_lifetime || row.versions().windows().next().is_some()) {
            return Err(format!("node {} still stores {key}: {row:?}", resting.node));
        }
    }
    Ok(())
}

/// Checks that deleted strong keys and abandoned leases have left no row.
pub(crate) fn no_tombstones(resting: &RestingNode<'_>) -> Result<(), String> {
    for (key, stored) in entries(resting, Table::Data, &(vec![0], vec![u8::MAX]))? {
        let row = decode_row(&key, &stored).map_err(|error| error.to_string())?;
        let key = RowKey::decode(&key).map_err(|error| error.to_string())?;
        let is_vacant = !row
            .versions()
            .values()
            .any(|version| has_value(&version.body));
        let is_key = key.strong().is_some_and(|strong| strong != StrongRow::Term);
        if is_key && is_vacant && !row.versions().is_empty() {
            return Err(format!("node {} still stores {key}", resting.node));
        }
    }
    Ok(())
}

/// Checks that the vnode has trimmed its dotlog and forgotten its clears. If nothing was lost, it
/// has no contexts left in its rows either.
pub(crate) fn is_settled(
    resting: &RestingNode<'_>,
    id: VnodeId,
    ledger: &Ledger,
) -> Result<(), String> {
    let node = resting.node;
    let range = (vnode_prefix(id).to_vec(), vnode_end(id));
    let left = entries(resting, Table::Dotlog, &range)?.len();
    if left > 0 {
        return Err(format!(
            "node {node} did not trim {left} dotlog entries of {id:?}"
        ));
    }
    let vnode = resting.manager.vnode(id).expect("a vnode of this node");
    // A clear that covers lost events stays, in case they arrive after all.
    let mut clears = vnode.clears().iter();
    if let Some((key, _)) = clears.find(|(_, removed)| vnode.clock().dots().covers(removed)) {
        return Err(format!("node {node} still has the clear {key}"));
    }
    if ledger.has_loss {
        return Ok(());
    }
    for (key, stored) in entries(resting, Table::Data, &data_range(id, resting.bits))? {
        let row = decode_row(&key, &stored).map_err(|error| error.to_string())?;
        if !row.context().is_empty() {
            let key = key.escape_ascii();
            let context = row.context();
            return Err(format!("node {node} still stores {context:?} in {key}"));
        }
        let of = RowKey::decode(&key).map_err(|error| error.to_string())?;
        if of.leaf() == Leaf::Cleared && vnode.clears().iter().all(|(clear, _)| *clear != of) {
            return Err(format!(
                "node {node} still stores {of}, which hides nothing"
            ));
        }
        let is_own = Some(vnode.actor()) == of.actor();
        // Cutting a log may drop the event whose trimming would have removed the share.
        if is_own && of.leaf() == Leaf::Share && !ledger.has_cuts {
            let share = Share::of(&row).map_err(|error| error.to_string())?;
            if share.is_reset() {
                return Err(format!(
                    "node {node} still stores its share {of}, which is reset"
                ));
            }
        }
    }
    Ok(())
}

type Entries = Vec<(Vec<u8>, Vec<u8>)>;

fn entries(
    resting: &RestingNode<'_>,
    table: Table,
    (from, to): &(Vec<u8>, Vec<u8>),
) -> Result<Entries, String> {
    let mut entries = Vec::new();
    let scanned = resting.source.scan(table, from, to, &mut |key, value| {
        entries.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    });
    scanned.map_err(|error| error.to_string())?;
    Ok(entries)
}
