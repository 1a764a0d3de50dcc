//! No two clients rely on a lease at the same time, and its fencing tokens only grow.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match observation {
        Observation::FaultsEnded => ledger.history.check_lease(),
        _ => Ok(()),
    }
}
