//! If `r + w > n`, a read sees every acknowledged write, or what replaced it. With regions, that
//! holds if one region is in the scopes of both.
//!
//! This is guaranteed while at least `w` of the nodes that acknowledged the write are still bound
//! by their acknowledgement when the read begins. A crash releases a node from it if the crash
//! destroys more than the write's durability level survives. Replacing or restoring a disk releases
//! the node from all of its acknowledgements.
//!
//! One bound node is enough for a majority write at `wal` or `synced`, unless a disk was silently
//! replaced by an older copy. A node that lost the write knows it, and does not count towards `r`
//! until it has caught up. The exception is a `wal` write in a run with power failures, after which
//! a vnode skips unreachable owners. A restarted process does not know that it lost a `memory`
//! write.

use std::collections::BTreeSet;

use super::{Observation, ReadQuorum};
use crate::sim::Feature;
use crate::sim::ledger::{Acked, Ledger, LedgerEntry};
use crdt::Dot;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use protocol::coordinator::ReadDone;
use protocol::event::{Effect, Operation};
use protocol::keys::RowKey;
use wire::Durability;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Read(answered) = observation else {
        return Ok(());
    };
    for acked in ledger.acked(answered.subject) {
        if must_see(answered.quorum, acked, ledger) {
            let prefix = &ledger.subjects[answered.subject].prefix;
            let of_key = |dot: &&Dot| {
                ledger
                    .entry(**dot)
                    .is_some_and(|e| e.event.row.is_of(prefix))
            };
            for &dot in acked.dots.iter().filter(of_key) {
                is_seen(dot, answered.done, ledger).map_err(|what| {
                    let w = acked.w;
                    let r = answered.quorum.r;
                    format!("a read with r = {r} missed a write with w = {w}: {what}")
                })?;
            }
        }
    }
    Ok(())
}

/// Returns whether this read must see this write.
pub(crate) fn must_see(read: ReadQuorum, acked: &Acked, ledger: &Ledger) -> bool {
    let overlaps = read.r + acked.w > read.n.into();
    let durability = ledger.operations[acked.operation].durability;
    let may_lose_tail = durability == Durability::Wal && ledger.has_power_failure;
    let is_refilled =
        ledger.plan.has(Feature::LongPatience) || (2 * acked.w > read.n.into() && !may_lose_tail);
    // All previous owners of a moving key may have lost it, and with it the names of the next.
    let is_move_forgotten = ledger.forgot_layout.len() >= read.n.into();
    let is_loss_known = !ledger.has_unknown_loss && !is_move_forgotten;
    let is_strict = durability >= Durability::Wal && is_refilled && is_loss_known;
    // While the ring changes, one of the holders that remain may be outside of the read's layout.
    let has_lost = acked.revoked.unwrap_or(0) != ledger.revoked();
    let spare = usize::from(has_lost && ledger.plan.has(Feature::RingChanges));
    let needed = if is_strict {
        1
    } else {
        usize::from(acked.w) + spare
    };
    let regions = 0..ledger.plan.regions;
    let is_in = |scope: Option<usize>, region| scope.is_none_or(|own| own == region);
    let mut shared =
        regions.filter(|&region| is_in(read.region, region) && is_in(acked.region, region));
    // Counting the holders alone would excuse a write that never had its quorum in the region.
    let is_intact = ledger.plan.regions > 1 && acked.revoked == Some(ledger.revoked());
    let is_held = shared.any(|region| {
        let holding = |dot| ledger.owners_holding(dot, region, read.began);
        // A rebuilt region gets a write with the scope `each` back from any other region.
        let is_elsewhere = is_strict
            && acked.region.is_none()
            && (0..ledger.plan.regions)
                .filter(|&other| other != region)
                .map(|other| {
                    acked
                        .dots
                        .iter()
                        .all(|&dot| ledger.owners_holding(dot, other, read.began) >= acked.w.into())
                })
                .min()
                == Some(true);
        is_intact || is_elsewhere || acked.dots.iter().all(|&dot| holding(dot) >= needed)
    });
    // While a key moves, its only owner may lose it, and answer before it hears of its successor.
    let is_only_copy_lost = u8::from(read.n) == 1 && ledger.has_lost_state;
    acked.at <= read.began && overlaps && is_held && !is_only_copy_lost
}

/// Returns whether the actor of an increment later removed its share because all of it was reset.
/// No other single event of a vnode covers its own dot.
fn was_collected(increment: Dot, share: &RowKey, ledger: &Ledger) -> bool {
    let prefix = share.prefix();
    let of_key = ledger.entries_of(&prefix);
    let mut of_row = of_key.filter(|entry| entry.event.row == *share);
    of_row.any(|entry| {
        let dot = entry.event.dot;
        let is_alone = entry.event.first == entry.event.last;
        let is_removal = entry.operation.is_none() && is_alone && entry.covers.contains(dot);
        is_removal && (dot.actor != increment.actor || dot.counter > increment.counter)
    })
}

/// Returns whether a removal has reset an increment. Reads of large keys omit reset shares.
fn was_reset(increment: Dot, share: &RowKey, ledger: &Ledger) -> bool {
    let prefix = share.prefix();
    ledger
        .entries_of(&prefix)
        .filter(|entry| entry.event.row == *share)
        .filter_map(|entry| Share::decode(entry.body.as_ref()?).ok())
        .any(|share| share.reset_part().upto >= increment.counter)
}

/// Returns whether a read has an increment in its share, or rightly lacks it there.
fn accounts_for(increment: Dot, key: &RowKey, done: &ReadDone, ledger: &Ledger) -> bool {
    let share = done.rows.get(key).map(Share::of);
    let share = share.and_then(Result::ok).unwrap_or_default();
    let is_gone = || {
        was_collected(increment, key, ledger)
            || was_reset(increment, key, ledger)
            || shows_fold(increment, key, done, ledger)
    };
    share.added().upto >= increment.counter || (share.is_reset() && is_gone())
}

/// Returns whether a read has seen a fold move an increment, and has the share that received it.
fn shows_fold(increment: Dot, share: &RowKey, done: &ReadDone, ledger: &Ledger) -> bool {
    let prefix = share.prefix();
    let has_moved = |dot| {
        ledger
            .moves
            .get(dot)
            .is_some_and(|&upto| upto >= increment.counter)
    };
    ledger
        .entries_of(&prefix)
        .filter(|entry| entry.event.row == *share && has_moved(&entry.event.dot))
        .filter_map(|entry| ledger.entry(Dot::new(entry.event.dot.actor, entry.event.first)))
        .any(|LedgerEntry { event, .. }| {
            // Void shares are only reset. Otherwise the first event has the sum.
            let has_sum = |actor| {
                done.context.contains(event.dot)
                    && accounts_for(Dot::new(actor, 1), &event.row, done, ledger)
            };
            ledger.moves.contains_key(&event.dot) || event.row.actor().is_some_and(has_sum)
        })
}

/// Returns the versions in a read, except for totals and cancellations that are reset. Those count
/// nothing, so one read may omit them and the next may have them again.
pub(super) fn effective_versions(done: &ReadDone) -> impl Iterator<Item = &Dot> {
    done.rows.iter().flat_map(|(key, row)| {
        let share = (key.leaf() == Leaf::Share)
            .then(|| Share::of(row).ok())
            .flatten();
        let has_cancellations = share.as_ref().is_some_and(|share| share.cancelled() > 0);
        let reset = 1..=share.map_or(0, |share| share.reset_part().upto);
        let is_reset = move |body: &[u8]| {
            !reset.is_empty()
                && Share::decode(body).is_ok_and(|own| {
                    reset.contains(&own.added().upto) || (own.has_no_total() && !has_cancellations)
                })
        };
        let versions = row.versions().iter();
        versions
            .filter(move |(_, version)| !is_reset(&version.body))
            .map(|(dot, _)| dot)
    })
}

/// Checks that a read shows an event, or one that covers it.
pub(super) fn is_seen(dot: Dot, done: &ReadDone, ledger: &Ledger) -> Result<(), String> {
    let Some(entry) = ledger.entry(dot) else {
        return Ok(());
    };
    let key = &entry.event.row;
    if key.leaf() == Leaf::Rights {
        // The row of a node's rights shows only the latest event of each of its actors.
        let mut shown = done
            .rows
            .get(key)
            .into_iter()
            .flat_map(|row| row.versions().keys());
        let is_shown =
            shown.any(|shown_dot| shown_dot.actor == dot.actor && shown_dot.counter >= dot.counter);
        let is_seen = is_shown || done.context.contains(dot) || !entry.covered_by.is_empty();
        return is_seen
            .then_some(())
            .ok_or_else(|| format!("{key} lacks {dot}"));
    }
    if let Some(Operation {
        effect: Effect::Increment(_),
        ..
    }) = entry.event.operation
    {
        return accounts_for(dot, key, done, ledger)
            .then_some(())
            .ok_or_else(|| format!("{key} lacks the increment {dot}"));
    }
    if key.leaf() == Leaf::Cleared {
        let rows = done.rows.iter().filter(|(row, _)| entry.is_about(row));
        let mut shown = rows.flat_map(|(_, row)| row.versions().keys());
        return match shown.find(|&&shown| entry.covers.contains(shown)) {
            Some(back) => Err(format!("{back} is shown although {dot} cleared it")),
            None => Ok(()),
        };
    }
    if entry.body.is_some() {
        // A version that a replica has seen is shown or covered. The context of a key with many
        // rows need not contain a version that was covered in one of them.
        let is_alone = key.leaf() == Leaf::Value && key.path().names().is_empty();
        let is_covered = !is_alone && !entry.covered_by.is_empty();
        // Reads of large keys omit reset shares.
        let is_omitted = key.leaf() == Leaf::Share
            && (entry.event.operation).is_some_and(|it| it.effect == Effect::Removal)
            && !done.rows.contains_key(key);
        return if done.context.contains(dot) || is_covered || is_omitted {
            Ok(())
        } else {
            Err(format!("{key} neither shows nor covers {dot}"))
        };
    }
    let shown = done.rows.get(key).map(|row| row.versions().keys().copied());
    let shown: BTreeSet<Dot> = shown.into_iter().flatten().collect();
    match shown
        .into_iter()
        .find(|&shown| entry.covers.contains(shown))
    {
        Some(back) => Err(format!("{key} shows {back}, which {dot} removed")),
        None => Ok(()),
    }
}
