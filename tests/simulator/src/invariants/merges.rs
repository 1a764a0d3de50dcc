//! Concurrent writes merge as the manual says. Only requests and answers are compared with the
//! [model](crate::concurrent).

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _: &Ledger) -> Result<(), String> {
    match observation {
        Observation::Merged {
            key,
            kind,
            history,
            state,
        } => history
            .check(*kind, state)
            .map_err(|what| format!("{key}: {what}")),
        _ => Ok(()),
    }
}
