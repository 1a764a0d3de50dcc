//! A node stores no value while its free space is below the reserve, and stores nothing at all
//! below a quarter of the reserve. It accepts deletes if half of the reserve is free, and every
//! write if there is ample space. A delete that depends on writes for which the node had no space
//! is left to another owner.

use super::Observation;
use crate::sim::disk_space::{AMPLE, RESERVE};
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, _ledger: &Ledger) -> Result<(), String> {
    let Observation::SpaceChecked {
        node,
        free_bytes,
        puts,
        only_deletes,
        is_behind,
        is_applied,
        is_refused,
    } = *observation
    else {
        return Ok(());
    };
    let needed = if puts { RESERVE } else { RESERVE / 4 };
    let enough = if only_deletes && !is_behind {
        RESERVE / 2
    } else {
        AMPLE
    };
    if is_applied && free_bytes < needed {
        Err(format!("node {node} writes with {free_bytes} free bytes"))
    } else if is_refused && free_bytes >= enough {
        Err(format!("node {node} refuses with {free_bytes} free bytes"))
    } else {
        Ok(())
    }
}
