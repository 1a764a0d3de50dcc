//! A monotonic read returns no older state than one that was answered before it began: it shows
//! everything that the earlier read showed, unless that was removed since, and nothing that had
//! been removed by then.
//!
//! This is guaranteed as long as no node has lost acknowledged data since the earlier read began.

use super::quorum_reads::{effective_versions, is_seen};
use super::{AnsweredRead, Observation, ReadQuorum};
use crate::sim::ledger::Ledger;
use crate::sim::monotonic::MonotonicResult;
use crate::sim::queue::Instant;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Read(AnsweredRead {
        done,
        subject,
        quorum: ReadQuorum { began, region, .. },
        is_monotonic: true,
        ..
    }) = observation
    else {
        return Ok(());
    };
    // Nodes hide expired versions by their own clocks, so these may disappear at different times.
    let is_permanent = |dot| ledger.entry(dot).is_some_and(|e| e.expires_ms.is_none());
    for MonotonicResult { versions, gone, .. } in earlier_reads(ledger, *subject, *region, *began) {
        for &dot in versions.iter().filter(|dot| is_permanent(**dot)) {
            is_seen(dot, done, ledger).map_err(|what| {
                format!("a monotonic read shows less than an earlier one: {what}")
            })?;
        }
        let mut shown = effective_versions(done);
        if let Some(back) = shown.find(|&dot| gone.contains(dot) && is_permanent(*dot)) {
            return Err(format!(
                "a monotonic read shows {back}, which an earlier one no longer showed"
            ));
        }
    }
    Ok(())
}

/// Returns the earlier reads of a key that constrain a monotonic read which began at `began`.
pub(crate) fn earlier_reads(
    ledger: &Ledger,
    subject: usize,
    region: Option<usize>,
    began: Instant,
) -> impl Iterator<Item = &MonotonicResult> {
    let shown = ledger.shown(subject).iter();
    let shown = shown.filter(move |read| read.region.zip(region).is_none_or(|(a, b)| a == b));
    shown.filter(move |shown| shown.at <= began && shown.revoked == ledger.revoked())
}
