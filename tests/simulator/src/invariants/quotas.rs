//! In any span of time, a node admits as many requests of a client as its quota allows in that span
//! and one more second. The node refuses a request only if admitting it would exceed that number.

use super::Observation;
use crate::sim::ledger::Ledger;
use crate::sim::queue::SECOND;

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
    let Observation::QuotaChecked {
        node,
        quota,
        admitted,
        now,
        is_refused,
    } = *observation
    else {
        return Ok(());
    };
    let is_too_many = quota.is_some_and(|quota| {
        let mut spans = admitted.iter().rev().zip(2..);
        spans.any(|(since, count)| {
            count * SECOND > quota.requests_per_second * (now - since + SECOND)
        })
    });
    if is_refused == is_too_many {
        return Ok(());
    }
    Err(format!(
        "node {node} refuses: {is_refused}, with {quota:?} and after requests at {admitted:?}"
    ))
}
