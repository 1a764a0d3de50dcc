//! A find that ends returns every acknowledged value that no write may have replaced, nothing that
//! an acknowledged write has removed, and no hit twice. Only requests and answers are compared. A
//! find within a partition key returns no other key, and orders equal terms by their sort keys.
//!
//! At rest, the index entries of each node equal its rows, and no node has had to rebuild an index.

use std::collections::{BTreeMap, BTreeSet};

use super::{Observation, RestingNode};
use crate::sim::finds::{BUCKET, DocumentChange, DocumentWrite, Find, indexes, stored};
use crate::sim::ledger::Ledger;
use crate::sim::queue::{Instant, MS};
use crdt::kinds::Leaf;
use protocol::field_index::all_entries;
use protocol::storage::{SourceError, Stage, Table, decode_keyed};
use protocol::time::Time;
use wire::{Candidate, Kind};

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match *observation {
        Observation::Found {
            find,
            writes,
            durable_since,
        } => check_hits(find, writes, durable_since, ledger),
        Observation::Converged(nodes) => nodes.iter().try_for_each(|resting| {
            let rebuilds = resting.manager.statistics(Time::default()).index_rebuilds;
            match (
                differing_entries(resting).map_err(|error| error.to_string())?,
                rebuilds,
            ) {
                (0, 0) => Ok(()),
                (entries, _) => Err(format!(
                    "node {} has {entries} wrong index entries, after {rebuilds} rebuilds",
                    resting.node
                )),
            }
        }),
        _ => Ok(()),
    }
}

fn check_hits(
    find: &Find,
    writes: &[DocumentWrite],
    durable_since: Instant,
    ledger: &Ledger,
) -> Result<(), String> {
    let precedes = |write: &DocumentWrite, time: Instant| {
        write.began > durable_since && write.acknowledged.is_some_and(|at| at < time)
    };
    let mut unexplained: BTreeSet<&Candidate> = find.hits.iter().collect();
    let within = find.request.partition_key();
    let mut places = BTreeMap::new();
    for put in writes {
        let Some(change @ DocumentChange::Put(kind, value)) = put.change else {
            continue;
        };
        let is_elsewhere = within.is_some_and(|key| key != &put.key.partition[..]);
        if kind != find.kind || !find.wanted.contains(&value) || is_elsewhere {
            continue;
        }
        let term = find
            .index
            .term(&stored(kind, value))
            .expect("values are numbers");
        let is_its_hit = |hit: &Candidate| hit.key == put.key && hit.position.starts_with(&term);
        let (mut is_gone, mut is_required) = (false, precedes(put, find.began));
        for other in writes
            .iter()
            .filter(|other| other.key == put.key && other.change != Some(change))
        {
            match (other.change, kind) {
                (Some(DocumentChange::RemoveElement(removed)), Kind::Set) if removed != value => {}
                (Some(DocumentChange::Delete), _)
                | (Some(DocumentChange::RemoveElement(_)), Kind::Set) => {
                    is_gone |= precedes(put, other.began) && precedes(other, find.began);
                    is_required &= precedes(other, put.began);
                }
                // Timestamps decide between two assignments.
                (Some(DocumentChange::Put(Kind::Register, _)), Kind::Register) => {
                    is_required &=
                        !ledger.plan.has_wrong_clocks() && precedes(other, put.began - 2 * MS);
                }
                _ => {}
            }
        }
        let its_hits = find.hits.iter().filter(|hit| is_its_hit(hit));
        places.extend(its_hits.map(|hit| (hit, (term.clone(), &put.key.sort))));
        if is_required && !find.hits.iter().any(is_its_hit) {
            return Err(format!("a find from {} us has missed {put:?}", find.began));
        }
        unexplained.retain(|hit| is_gone || !is_its_hit(hit));
    }
    let is_descending = find.request.is_descending();
    let is_before = |one: &Candidate, next: &Candidate| {
        let order = match within {
            Some(_) => places.get(one).cmp(&places.get(next)),
            None => one.cmp(next),
        };
        if is_descending {
            order.is_gt()
        } else {
            order.is_lt()
        }
    };
    match unexplained.first() {
        Some(hit) => Err(format!(
            "a find from {} us in {:?} has returned {hit:?}",
            find.began, find.wanted
        )),
        None if find.hits.is_sorted_by(is_before) => Ok(()),
        None => Err(format!(
            "the hits {:?} are repeated or out of order",
            find.hits
        )),
    }
}

/// Counts the index entries that are missing or surplus, without using the node's indexing code.
fn differing_entries(resting: &RestingNode<'_>) -> Result<usize, SourceError> {
    let Some(bucket) = resting.state.buckets.of_name(BUCKET) else {
        return Ok(0);
    };
    let store = Stage::new(resting.source);
    let mut declared = Vec::from(indexes());
    declared.retain(|(_, index)| bucket.index_definitions().any(|known| known == *index));
    let mut wanted = BTreeSet::new();
    for (key, stored) in store.range(Table::Data, &[0], &[u8::MAX], usize::MAX)? {
        let keyed = decode_keyed(&key, &stored)?;
        let kind = match keyed.key.leaf() {
            Leaf::Register => Kind::Register,
            Leaf::Element => Kind::Set,
            _ => continue,
        };
        let is_of_bucket = keyed.key.bucket() == Some(bucket.storage_id());
        for (_, index) in declared
            .iter()
            .filter(|(indexed, _)| is_of_bucket && *indexed == kind)
        {
            // A register has no part, and an element has no body.
            let values = keyed
                .row
                .versions()
                .values()
                .map(|version| [keyed.key.part(), &version.body].concat());
            let prefix = index.entry_prefix(&keyed.key.prefix().keys().0);
            let terms = values.filter_map(|value| index.term(&value));
            wanted.extend(terms.map(|term| [&prefix[..], &term, &key].concat()));
        }
    }
    let (from, to) = all_entries();
    let entries = store.range(Table::Meta, &from, &to, usize::MAX)?;
    let found = entries
        .iter()
        .map(|(entry, _)| entry[from.len() + size_of::<u128>()..].to_vec())
        .collect();
    Ok(wanted.symmetric_difference(&found).count())
}
