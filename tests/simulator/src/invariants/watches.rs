//! A watcher's view never goes back in time, and whenever the watcher has caught up, its copy
//! equals what reads show. With the default r it is not reset, unless something was lost, cut or
//! deleted, or no owner had room to begin a journal. It catches up with every write that a read
//! must see.

use super::Observation;
use super::quorum_reads::must_see;
use crate::sim::Feature;
use crate::sim::ledger::Ledger;
use wire::State;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    match *observation {
        Observation::PageApplied { before, shown, .. } if !shown.covers(before) => {
            Err(format!("a watcher steps back from {before:?} to {shown:?}"))
        }
        Observation::PageApplied {
            copy,
            expected: Some(expected),
            ..
        } => {
            for (key, state) in expected {
                let copied = copy.get(key);
                if copied.map_or(!is_empty(state), |copy| copy != state) {
                    return Err(format!("a watcher has {key} = {copied:?}, not {state:?}"));
                }
            }
            Ok(())
        }
        Observation::WatcherCatchesUp {
            vnode,
            quorum,
            shown,
        } if quorum.r > 1 => {
            let subjects = ledger.subjects.iter().enumerate();
            let subjects = subjects.filter(|(_, subject)| subject.vnode == vnode);
            let mut writes = subjects.flat_map(|(subject, _)| ledger.acked(subject));
            let missed = writes.find(|acked| {
                !acked.dots.iter().all(|&dot| shown.contains(dot))
                    && must_see(quorum, acked, ledger)
            });
            missed.map_or(Ok(()), |acked| {
                Err(format!("a watcher catches up without {:?}", acked.dots))
            })
        }
        Observation::StrongKeysWatched { copy, expected } if copy != expected => {
            Err(format!("a watcher has {copy:?}, not {expected:?}"))
        }
        Observation::WatcherReset {
            needs_majority: true,
        } if !has_reason_for_reset(ledger) => Err("a watcher is reset without a loss".to_owned()),
        _ => Ok(()),
    }
}

fn has_reason_for_reset(ledger: &Ledger) -> bool {
    let has = |feature| ledger.plan.has(feature);
    let is_short = has(Feature::ShortJournals) || has(Feature::ShortLogs);
    is_short || ledger.were_all_owners_full || ledger.has_loss || !ledger.dropped.is_empty()
}

/// Returns whether `state` is the state that a read shows for a missing key.
fn is_empty(state: &State) -> bool {
    match state {
        State::Value(all) | State::Set(all) => all.is_empty(),
        State::List(items) => items.is_empty(),
        State::Map(fields) => fields.is_empty(),
        other => matches!(
            other,
            State::Counter(0)
                | State::Register(None)
                | State::Number(None)
                | State::Flag(false)
                | State::Estimate(0)
        ),
    }
}
