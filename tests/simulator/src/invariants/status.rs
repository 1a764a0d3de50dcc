//! `status` agrees with what requests do, also for strong keys: it calls a partition available
//! exactly if clients in each region can read and write it with the default quorums.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
    match *observation {
        Observation::Judged {
            vnode,
            is_strong,
            is_said,
            succeeds,
        } if is_said != succeeds => Err(format!(
            "status says {is_said} for {vnode} (strong: {is_strong}), and requests say {succeeds}"
        )),
        _ => Ok(()),
    }
}
