//! A session reads its own writes, and never an older state than it has already read, whatever was
//! lost in the meantime. If that is impossible, the read fails.

use super::quorum_reads::{effective_versions, is_seen};
use super::{AnsweredRead, Observation};
use crate::sim::ledger::Ledger;
use crate::sim::sessions::SeenKey;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    if matches!(observation, Observation::SessionLost) && !ledger.has_loss {
        return Err("a session is reported as lost, although no event is".to_owned());
    }
    let Observation::Read(AnsweredRead {
        done,
        known: Some(SeenKey { events, gone }),
        ..
    }) = observation
    else {
        return Ok(());
    };
    // Versions are hidden after their expiry by the session's own time, so they may disappear.
    let is_permanent = |dot| ledger.entry(dot).is_some_and(|e| e.expires_ms.is_none());
    for &dot in events.iter().filter(|dot| is_permanent(**dot)) {
        is_seen(dot, done, ledger).map_err(|what| format!("a session misses an event: {what}"))?;
    }
    let mut shown = effective_versions(done);
    match shown.find(|&dot| gone.contains(dot) && is_permanent(*dot)) {
        Some(back) => Err(format!("a session sees {back}, which it had seen removed")),
        None => Ok(()),
    }
}
