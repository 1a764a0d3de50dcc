//! A model of one key that several callers use at once. It follows the tables of
//! `docs/data-types.md`, and knows nothing of replicas, dots or rows.
//!
//! A write counts until a removal has seen it. A read has certainly seen the writes that a majority
//! had acknowledged before, and certainly not those that began later. It may have seen any other.
//! So each write counts for sure, perhaps, or not at all, and that gives the allowed states.

mod draw;
mod merge;

use std::collections::{BTreeMap, BTreeSet};

use wire::{Edit, Kind, Mutation, State};

pub use draw::Shape;
pub(crate) use draw::tiny_change;

/// The writes that callers have sent to one key.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// In any order, and without those that were certainly not applied.
    pub calls: Vec<Call>,
}

/// One write. All times are on one clock, and [`NEVER`] stands for an unknown or missing time.
#[derive(Debug, Clone)]
pub struct Call {
    /// The changes that the write makes.
    pub edits: Vec<Edit>,
    /// The view of the read or write whose context this write passed.
    pub context: Option<View>,
    /// The writes that the owners had seen when they applied this write.
    pub own_view: View,
    /// When the write was first sent.
    pub began: u64,
    /// The time from which every majority has the write.
    pub settled: u64,
    /// Whether the caller was told that the write was applied.
    pub has_succeeded: bool,
    /// Whether several owners may have applied the write.
    pub is_retried: bool,
}

/// What a request has seen of other writes.
#[derive(Debug, Clone, Copy)]
pub struct View {
    /// The request has seen the writes that were settled before this time.
    pub all_before: u64,
    /// The request has not seen the writes that began after this time.
    pub none_after: u64,
    /// If this is the context of a write, when that write began. The context covers that write.
    pub own_write: Option<u64>,
}

/// A time after all others.
pub const NEVER: u64 = u64::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    No,
    Perhaps,
    Yes,
}

/// A field, by its path and its kind.
type Place = (Vec<Vec<u8>>, Kind);

impl Call {
    /// Returns a write at a time at which no other request is in progress.
    #[must_use]
    pub fn at(time: u64, edits: Vec<Edit>, context: Option<View>) -> Self {
        Self {
            edits,
            context,
            own_view: View::at(time),
            began: time,
            settled: time,
            has_succeeded: true,
            is_retried: false,
        }
    }

    fn is_applied(&self) -> Answer {
        if self.has_succeeded {
            Answer::Yes
        } else {
            Answer::Perhaps
        }
    }
}

impl View {
    /// Returns the view of a request at a time at which no other request is in progress.
    #[must_use]
    pub fn at(time: u64) -> Self {
        Self {
            all_before: time,
            none_after: time,
            own_write: None,
        }
    }

    fn includes(self, call: &Call) -> Answer {
        if call.settled < self.all_before || self.own_write == Some(call.began) {
            Answer::Yes
        } else if call.began <= self.none_after {
            Answer::Perhaps
        } else {
            Answer::No
        }
    }
}

impl History {
    /// Checks a state that has all of these writes merged.
    ///
    /// # Errors
    /// If the manual does not allow the state.
    pub fn check(&self, kind: Kind, state: &State) -> Result<(), String> {
        let mut shown = BTreeMap::new();
        flatten((Vec::new(), kind), state, &mut shown);
        let edits = self.calls.iter().flat_map(|call| &call.edits);
        let places: BTreeSet<Place> = edits.map(place_of).chain(shown.keys().cloned()).collect();
        for place in places.iter().filter(|(_, kind)| *kind != Kind::Map) {
            let writes = self.writes_to(place);
            let state = shown.get(place).copied();
            if !merge::allows(place.1, &writes, state) {
                return Err(format!(
                    "{place:?} shows {state:?} after {writes:?}; calls: {:?}",
                    self.calls
                ));
            }
        }
        Ok(())
    }

    /// Returns the writes to a field that may still count.
    fn writes_to(&self, place: &Place) -> Vec<merge::Write<'_>> {
        let mut writes = Vec::new();
        for call in &self.calls {
            for edit in call.edits.iter().filter(|edit| place_of(edit) == *place) {
                let mut removed = self.is_removed((call, edit));
                if self.may_go_with_later_value((call, edit)) {
                    removed = removed.max(Answer::Perhaps);
                }
                if call.is_retried && self.may_stand_for_another(call, edit) {
                    removed = removed.min(Answer::Perhaps);
                }
                if removed < Answer::Yes {
                    writes.push(merge::Write {
                        mutation: &edit.mutation,
                        is_sure: call.has_succeeded && removed == Answer::No,
                        is_outdone: self.is_outdone((call, edit)),
                    });
                }
            }
        }
        writes
    }

    fn changes_beside<'a>(&'a self, call: &'a Call) -> impl Iterator<Item = Change<'a>> {
        let others = self.calls.iter().filter(move |it| !std::ptr::eq(*it, call));
        others.flat_map(|other| other.edits.iter().map(move |edit| (other, edit)))
    }

    fn is_removed(&self, change: Change<'_>) -> Answer {
        let others = self.changes_beside(change.0);
        let answers = others.map(|other| removes(other, change).min(other.0.is_applied()));
        answers.max().unwrap_or(Answer::No)
    }

    /// Returns whether a change of a register may have lost against an assignment that was removed.
    fn may_go_with_later_value(&self, change: Change<'_>) -> bool {
        let mut others = self.changes_beside(change.0);
        others.any(|later| {
            outdoes(later, change) != Answer::No && self.is_removed(later) != Answer::No
        })
    }

    /// Returns whether a later assignment hides a change for good. A removal of the assignment
    /// takes the change too, if its owners certainly have both.
    fn is_outdone(&self, change: Change<'_>) -> bool {
        self.changes_beside(change.0).any(|later| {
            let may_uncover = |removal: Change<'_>| {
                let has = |call| removal.0.own_view.includes(call) == Answer::Yes;
                removes(removal, later) != Answer::No && !(has(change.0) && has(later.0))
            };
            later.0.has_succeeded
                && outdoes(later, change) == Answer::Yes
                && !self.changes_beside(later.0).any(may_uncover)
        })
    }

    /// Returns whether an attempt of a call may have replaced a concurrent write that no removal
    /// has seen. A removal then leaves that attempt, because the other write would be lost with it.
    fn may_stand_for_another(&self, call: &Call, edit: &Edit) -> bool {
        matches!(edit.kind, Kind::Max | Kind::Min | Kind::Register)
            && self.changes_beside(call).any(|(other, write)| {
                place_of(write) == place_of(edit)
                    && write.mutation != Mutation::Delete
                    && other.began < call.settled
                    && !self.changes_beside(other).any(|removal| {
                        // An owner cannot tell afterwards whether a removal between two attempts
                        // has seen the write, or only the first attempt has replaced it.
                        let is_between = removal.0.settled >= call.began
                            && removal.0.began < call.settled
                            && removes(removal, (call, edit)) < Answer::Yes;
                        !is_between
                            && removal.0.has_succeeded
                            && removes(removal, (other, write)) == Answer::Yes
                    })
            })
    }
}

type Change<'a> = (&'a Call, &'a Edit);

/// Does the first change remove the second?
fn removes((call, edit): Change<'_>, (earlier, target): Change<'_>) -> Answer {
    let seen = call.context.unwrap_or(call.own_view).includes(earlier);
    let removal_wins = matches!(edit.kind, Kind::RemoveSet | Kind::DisableFlag);
    // A winning removal needs no context, and replaces whatever its owner holds.
    let replaced = seen
        .max(call.own_view.includes(earlier))
        .min(Answer::Perhaps);
    match (&edit.mutation, &target.mutation) {
        (Mutation::Delete, _) if edit.kind == Kind::Map && target.path.starts_with(&edit.path) => {
            seen
        }
        _ if place_of(edit) != place_of(target) => Answer::No,
        (Mutation::Delete, _) => seen,
        (Mutation::Put(_), _) if edit.kind == Kind::Value && call.context.is_some() => seen,
        (Mutation::Remove(a), Mutation::Add(b)) | (Mutation::Add(a), Mutation::Remove(b))
            if a != b =>
        {
            Answer::No
        }
        (Mutation::Remove(_), Mutation::Add(_))
        | (Mutation::Switch(false), Mutation::Switch(true)) => {
            if removal_wins {
                replaced
            } else {
                seen
            }
        }
        (Mutation::Add(_), Mutation::Remove(_))
        | (Mutation::Switch(true), Mutation::Switch(false)) => seen,
        _ => Answer::No,
    }
}

/// Does the first change assign to the register of the second, and later?
fn outdoes((call, edit): Change<'_>, (earlier, target): Change<'_>) -> Answer {
    match edit.kind == Kind::Register
        && matches!(edit.mutation, Mutation::Put(_))
        && place_of(edit) == place_of(target)
    {
        true => call.own_view.includes(earlier),
        false => Answer::No,
    }
}

fn place_of(edit: &Edit) -> Place {
    (
        edit.path.iter().map(|name| name.to_vec()).collect(),
        edit.kind,
    )
}

fn flatten<'a>(place: Place, state: &'a State, shown: &mut BTreeMap<Place, &'a State>) {
    let State::Map(fields) = state else {
        shown.insert(place, state);
        return;
    };
    for field in fields {
        let path = [&place.0[..], &[field.name.to_vec()]].concat();
        flatten((path, field.kind), &field.state, shown);
    }
}

#[cfg(test)]
mod tests {
    use wire::{Edit, Kind, Mutation, State};

    use super::{Call, History, View};

    #[test]
    fn a_checkout_leaves_exactly_what_was_added_after_its_read() {
        let call = |time, mutation, context| {
            Call::at(time, vec![Edit::of_key(Kind::Counter, mutation)], context)
        };
        let history = History {
            calls: vec![
                call(1, Mutation::Increment(2), None),
                call(3, Mutation::Increment(1), None),
                call(4, Mutation::Delete, Some(View::at(2))),
            ],
        };
        let allowed =
            (0..=3).filter(|&count| history.check(Kind::Counter, &State::Counter(count)).is_ok());
        assert!(allowed.eq([1]));
    }
}
