//! A key that expires as a whole lives as long as its clients were told, and no longer.
//!
//! | a read | holds |
//! |---|---|
//! | shows nothing that no chain of extensions can have kept alive | while the clocks are right |
//! | shows what was acknowledged, until its time ends | also with one region and no lost disk |
//! | shows nothing that an acknowledged delete has followed | with one region and no lost disk |
//!
//! `convergence` checks that no row of these keys is left at the end.

use super::Observation;
use crate::sim::expiring_clients::{ExpiringAction, ExpiringOperation};
use crate::sim::ledger::Ledger;
use crate::sim::queue::{Instant, MS};
use wire::Expiry;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::ExpiringRead(read, shown) = *observation else {
        return Ok(());
    };
    let of_key = ledger
        .expiring
        .iter()
        .filter(|other| other.key == read.key && other.attempts > 0);
    let of_key = Vec::from_iter(of_key);
    let has_loss = ledger.has_loss || ledger.has_unknown_loss || ledger.has_lost_state;
    let quorums_overlap = ledger.plan.regions == 1 && !has_loss;
    let are_clocks_right = ledger.plan.has_agreed_time();
    for add in &of_key {
        let ExpiringAction::Add(number, _) = add.action else {
            continue;
        };
        let wrong = if !shown.contains(&number) {
            let is_promised = read
                .ended
                .is_some_and(|ended| ended + CLOCK_ERROR < promised_until(add, read, &of_key));
            (quorums_overlap && are_clocks_right && is_promised).then_some("lacks")
        } else if quorums_overlap && is_deleted(add, read, &of_key) {
            Some("shows the deleted")
        } else {
            let has_expired = latest_end(add, &of_key).saturating_add(CLOCK_ERROR) < read.began;
            (are_clocks_right && has_expired).then_some("shows the expired")
        };
        if let Some(wrong) = wrong {
            return Err(format!("{read:?} {wrong} {add:?}"));
        }
    }
    Ok(())
}

fn precedes(first: &ExpiringOperation, second: &ExpiringOperation) -> bool {
    first.ended.is_some_and(|ended| ended <= second.began)
}

fn is_deleted(
    add: &ExpiringOperation,
    read: &ExpiringOperation,
    all: &[&ExpiringOperation],
) -> bool {
    let mut deletes = all
        .iter()
        .filter(|other| other.action == ExpiringAction::Delete);
    deletes.any(|delete| precedes(add, delete) && precedes(delete, read))
}

/// Returns until when a read must show an addition.
fn promised_until(
    add: &ExpiringOperation,
    read: &ExpiringOperation,
    all: &[&ExpiringOperation],
) -> Instant {
    let shortens = |other: &&&ExpiringOperation| {
        matches!(
            other.action,
            ExpiringAction::Delete | ExpiringAction::Expire(Expiry::After(_))
        )
    };
    let is_threatened = all
        .iter()
        .filter(shortens)
        .any(|other| !precedes(other, add));
    let Some(ttl_ms) = add
        .told_ttl_ms
        .filter(|_| precedes(add, read) && !is_threatened)
    else {
        return 0;
    };
    let mut until = add.began + ttl_ms * MS;
    for extension in all
        .iter()
        .filter(|other| precedes(add, other) && precedes(other, read))
    {
        if let Some(Expiry::AtLeast(ttl_ms)) = expiry_of(extension)
            && extension
                .ended
                .is_some_and(|ended| ended + CLOCK_ERROR < until)
        {
            until = until.max(extension.began + ttl_ms * MS);
        }
    }
    until
}

/// Returns the latest time at which the lifetime of an addition can end. The operations are ordered
/// by their start.
fn latest_end(add: &ExpiringOperation, all: &[&ExpiringOperation]) -> Instant {
    let end_by = |operation: &ExpiringOperation| {
        let ttl_ms = expiry_of(operation).and_then(Expiry::ttl_ms);
        ttl_ms.map_or(0, |ttl_ms| {
            operation
                .ended
                .map_or(Instant::MAX, |ended| ended + ttl_ms * MS)
        })
    };
    let mut end = end_by(add);
    for other in all {
        if other.began <= end.saturating_add(CLOCK_ERROR) {
            end = end.max(end_by(other));
        }
    }
    end
}

fn expiry_of(operation: &ExpiringOperation) -> Option<Expiry> {
    match operation.action {
        ExpiringAction::Add(_, expiry) | ExpiringAction::Expire(expiry) => Some(expiry),
        ExpiringAction::Delete | ExpiringAction::Read => None,
    }
}

/// How far a node's estimate of the cluster time can differ from the true time.
const CLOCK_ERROR: Instant = 500 * MS;
