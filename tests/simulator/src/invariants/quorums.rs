//! A write is acknowledged only when w nodes have it, in every region of its scope. Few reads would
//! notice less, since the other owners get it a moment later.
//!
//! It is checked while no node has lost anything since the write began. With a changing ring a
//! region may have no owners, and `quorum_reads` checks what matters then.

use super::Observation;
use crate::sim::Feature;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Acknowledged(acked, _) = observation else {
        return Ok(());
    };
    if acked.revoked != Some(ledger.revoked()) || ledger.plan.has(Feature::RingChanges) {
        return Ok(());
    }
    let is_in_scope = |region: &usize| acked.region.is_none_or(|own| own == *region);
    for region in (0..ledger.plan.regions).filter(is_in_scope) {
        for &dot in &acked.dots {
            let holders = ledger.holders_in(dot, region);
            let w = acked.w;
            if holders < usize::from(w) {
                return Err(format!(
                    "{dot} has {holders} of {w} copies in region {region}"
                ));
            }
        }
    }
    Ok(())
}
