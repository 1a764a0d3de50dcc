//! The store has an index entry for each row of a set, list or map that shows a version and for
//! each non-empty counter share in a field of a map, and no other index entries. Lengths are
//! estimated from these index entries, and a clear uses them to find the counters to reset.
//! Likewise, the index of small buckets has all rows of the buckets that it claims to have.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use super::Observation;
use crate::sim::ledger::Ledger;
use protocol::bucket_index::{entry_key, unindexed};
use protocol::keys::RowKey;
use protocol::marks::{fields, in_maps, samples};
use protocol::storage::{Source, SourceError, Stage, Table, decode_row};
use ring::{QBits, ReplicaCount, VnodeId};

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
    let Observation::Converged(resting) = observation else {
        return Ok(());
    };
    for resting in *resting {
        let mut differ = differing(resting.source).map_err(|error| error.to_string())?;
        differ.extend(
            differing_in_buckets(resting.bits, resting.source)
                .map_err(|error| error.to_string())?,
        );
        if let Some(entry) = differ.first() {
            let node = resting.node;
            let entry = entry.escape_ascii();
            return Err(format!(
                "node {node}: the index entry {entry} has no row, or is missing although its row \
                 exists"
            ));
        }
    }
    Ok(())
}

/// Returns the index entries that are stored without a row, and those that are missing.
fn differing(source: &dyn Source) -> Result<Vec<Vec<u8>>, SourceError> {
    let mut wanted = BTreeSet::new();
    let mut entries = BTreeSet::new();
    let mut failed = None;
    source.scan(Table::Data, &[0], &[u8::MAX], &mut |key, stored| {
        match (RowKey::decode(key), decode_row(key, stored)) {
            (Ok(key), Ok(row)) => {
                let sampled = samples::mark_key(&key).filter(|_| !row.versions().is_empty());
                let share = in_maps::mark_key(&key).filter(|_| in_maps::is_marked(&row));
                let names = fields::mark_keys(&key).into_iter();
                let names = names.filter(|_| fields::is_marked(&key, &row));
                wanted.extend(sampled.into_iter().chain(share).chain(names));
            }
            (_, Err(error)) => failed = Some(error),
            (Err(_), Ok(_)) => {}
        }
        ControlFlow::Continue(())
    })?;
    for (from, to) in [
        ("sampled", "samplee"),
        ("names", "namet"),
        ("shares", "sharet"),
    ] {
        let from = from.as_bytes();
        let to = to.as_bytes();
        source.scan(Table::Meta, from, to, &mut |entry, _| {
            entries.insert(entry.to_vec());
            ControlFlow::Continue(())
        })?;
    }
    let differing = wanted.symmetric_difference(&entries).cloned().collect();
    failed.map_or(Ok(differing), Err)
}

/// Returns the rows that the index of small buckets lacks.
fn differing_in_buckets(bits: QBits, source: &dyn Source) -> Result<Vec<Vec<u8>>, SourceError> {
    let mut missing = Vec::new();
    for (row, _) in Stage::new(source).range(Table::Data, &[0], &[u8::MAX], usize::MAX)? {
        if let Ok(key) = RowKey::decode(&row)
            && let Some(((n, partition), bucket)) = key.vnode(bits).zip(key.bucket())
            && let Ok(n) = ReplicaCount::new(n)
            && unindexed(source, VnodeId { n, partition })?
                .is_some_and(|large| !large.contains(&bucket))
        {
            let entry = entry_key(VnodeId { n, partition }, bucket, &row);
            missing.extend(source.get(Table::Meta, &entry)?.is_none().then_some(entry));
        }
    }
    Ok(missing)
}
