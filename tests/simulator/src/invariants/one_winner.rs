//! Within a region, the conditional writes of a document are
//! [linearizable](crate::linearizable), whatever its owners do.

use super::Observation;
use crate::linearizable::is_linearizable;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _: &Ledger) -> Result<(), String> {
    match observation {
        Observation::Contested { key, writes, last } if !is_linearizable(writes, *last) => Err(
            format!("no order of the writes of {key} leads to {last:?}: {writes:?}"),
        ),
        _ => Ok(()),
    }
}
