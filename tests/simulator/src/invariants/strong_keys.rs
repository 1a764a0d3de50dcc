//! The operations on each strong key are linearizable, its versions only grow, and all answers to
//! the attempts of one write are equal. [`History`](crate::history::History) searches for an order.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match observation {
        Observation::FaultsEnded => ledger.history.check_keys(),
        _ => Ok(()),
    }
}
