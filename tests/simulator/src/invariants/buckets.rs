//! A change of a bucket is decided once: an acknowledged creation is never displaced, and an
//! acknowledged default stays until a later change of the same default, whatever else was changed
//! at the same moment. A shape includes every acknowledged declaration. That holds unless nodes
//! have lost their votes.

use std::mem::discriminant;

use super::Observation;
use crate::sim::ledger::{ChangedDefault, Ledger};
use protocol::cluster::{BucketProperties, BucketRecord, Gate};
use wire::Shape;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let (Observation::Converged([node, ..]), false) = (observation, ledger.has_lost_state) else {
        return Ok(());
    };
    let record_of = |name: &str| {
        let record = node.state.buckets.of_name(name);
        record.ok_or_else(|| format!("bucket {name} was acknowledged, and does not exist"))
    };
    for (name, BucketProperties { kind, n, .. }) in &ledger.created {
        let record = record_of(name)?;
        if (record.kind, record.n) != (*kind, *n) {
            return Err(format!("{record:?} has displaced a {kind:?} with n = {n}"));
        }
    }
    for (name, declared) in &ledger.shapes {
        let record = record_of(name)?;
        let known = record.shape().and_then(|json| json.parse::<Shape>().ok());
        if known.is_none_or(|known| known.clone().united(declared.clone()) != known) {
            return Err(format!("{record:?} lacks the shape {declared}"));
        }
        if node.state.gate.format < Gate::SHAPES {
            return Err(format!("{record:?} has a shape before the gate is open"));
        }
    }
    for change in &ledger.defaults {
        if let Some(acknowledged) = change.acknowledged {
            let record = record_of(&change.bucket)?;
            let is_rival = |other: &&ChangedDefault| {
                let is_earlier = other.acknowledged.is_some_and(|at| at < change.asked);
                other.bucket == change.bucket
                    && discriminant(&other.setting) == discriminant(&change.setting)
                    && !is_earlier
            };
            let mut rivals = ledger.defaults.iter().filter(is_rival);
            if !rivals.any(|rival| has(record, rival)) {
                let setting = change.setting;
                return Err(format!("{record:?} lacks {setting} from {acknowledged} us"));
            }
        }
    }
    Ok(())
}

fn has(record: &BucketRecord, change: &ChangedDefault) -> bool {
    let properties = record.properties();
    properties.with(&[change.setting]) == Ok(properties)
}
