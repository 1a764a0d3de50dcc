//! A write is acknowledged only when w nodes have it, in every region of its scope. Few reads would
//! notice a missing copy, since the other owners get the write a moment later.
//!
//! The invariant is checked while no node has lost anything since the write began. The ledger takes
//! no promise from a node that has left the key's vnode or was removed, so such a write is left to
//! `quorum_reads`.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Acknowledged(acked, _) = observation else {
        return Ok(());
    };
    if acked.revoked != Some(ledger.revoked()) {
        return Ok(());
    }
    for (&region, &w) in &acked.counted_regions {
        for &dot in &acked.dots {
            let holders = ledger.holders_in(dot, region);
            if holders < w {
                return Err(format!(
                    "{dot} has {holders} of {w} copies in region {region}"
                ));
            }
        }
    }
    Ok(())
}
