//! A key whose operations do not overlap in time behaves as one copy would: in every answer, in its
//! time to live, and in its final state. Only requests and answers are compared with the
//! [model](crate::one_copy).

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _: &Ledger) -> Result<(), String> {
    match observation {
        Observation::TurnTaken { key, before, turn } => {
            let after = before.after(turn);
            after.map(drop).map_err(|what| format!("{key}: {what}"))
        }
        _ => Ok(()),
    }
}
