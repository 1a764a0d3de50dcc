//! A node refuses a write for the size of its bucket exactly if it adds data, and the bucket had
//! reached its limit when the node measured last.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
    match *observation {
        Observation::SizeChecked {
            node,
            size,
            limit,
            puts,
            is_refused,
        } if is_refused != (puts && limit.is_some_and(|limit| size >= limit)) => Err(format!(
            "node {node} refuses: {is_refused}, a put: {puts}, with {size} bytes of {limit:?}"
        )),
        _ => Ok(()),
    }
}
