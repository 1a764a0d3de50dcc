//! A node does not execute a request whose caller has stopped waiting.
//!
//! Such work would delay the next requests of a node that is already overloaded, so that they
//! expire as well. A node cannot know how long a message was in transit, so the time limit of a
//! call runs from its arrival.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
    let Observation::RequestExecuted {
        node,
        what,
        at,
        until,
    } = observation
    else {
        return Ok(());
    };
    if at >= until {
        let overdue = at - until;
        return Err(format!(
            "node {node} executed {what} {overdue} us after its deadline"
        ));
    }
    Ok(())
}
