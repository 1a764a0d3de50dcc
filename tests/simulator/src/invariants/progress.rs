//! When the faults stop changing, and without any healing:
//!
//! - A read or a write succeeds at an owner that can talk both ways with a majority of the owners.
//!   Those that catch up, are damaged or recover their votes do not count, as the manual says.
//! - The holder of a lease that has fallen silent loses it.
//! - A bucket is created with any majority of the nodes, and serves at once. Creating one that
//!   exists needs no other node.
//!
//! Beside one sick node, requests succeed at some owner, watches show them, and the other owners
//! remove expired keys or name the node that keeps them from doing so.
//!
//! After the death of one node, each kind of request is answered within its bound.
//!
//! After healing, every strong key answers, and every watcher, backup and restore comes to its end.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
    match observation {
        Observation::Probed {
            probe,
            is_promised: true,
        } if !probe.has_succeeded => Err(format!("{probe:?} has failed")),
        _ => Ok(()),
    }
}
