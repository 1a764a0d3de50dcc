//! After `empty` or `drop` has succeeded, no request that needs a majority of a key's owners reads
//! or writes the old keys. That holds unless owners have lost their disks, and the deletion with
//! it. The guarantee relies on each node hiding the old rows once it knows of the deletion.

use super::Observation;
use crate::sim::ledger::Ledger;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    if let Observation::RowsShown {
        node,
        is_dropped: true,
    } = observation
    {
        return Err(format!("node {node} shows rows that it knows are dropped"));
    }
    let Observation::Served { generation, began } = observation else {
        return Ok(());
    };
    match ledger.deleted.get(generation) {
        Some(deleted) if deleted < began && !ledger.has_lost_state => Err(format!(
            "a request from {began} us was served in a generation that was deleted at {deleted} us"
        )),
        _ => Ok(()),
    }
}
