//! The states that each kind may show, given the writes that no removal is known to have seen.

use std::collections::BTreeSet;

use wire::{Kind, Mutation, State};

#[derive(Debug)]
pub(super) struct Write<'a> {
    pub(super) mutation: &'a Mutation,
    /// The write certainly counts. Otherwise it only may count.
    pub(super) is_sure: bool,
    /// A later assignment hides the write.
    pub(super) is_outdone: bool,
}

/// Returns whether a field may show a state. `None` stands for a field that is missing.
pub(super) fn allows(kind: Kind, writes: &[Write<'_>], state: Option<&State>) -> bool {
    let added = |only_sure: bool| -> Vec<&[u8]> {
        let counting = writes.iter().filter(|write| write.is_sure || !only_sure);
        counting
            .filter_map(|write| match write.mutation {
                Mutation::Put(value) | Mutation::PutDefault(value) => Some(&value[..]),
                Mutation::Add(all) | Mutation::Insert { items: all, .. } => Some(&all[0][..]),
                Mutation::Switch(true) => Some(&[]),
                _ => None,
            })
            .collect()
    };
    let (sure, possible, shown) = (added(true), added(false), things_in(state));
    match kind {
        Kind::Counter | Kind::BoundedCounter => {
            let count = if let Some(State::Counter(count)) = state {
                *count
            } else {
                0
            };
            sums(writes).contains(&count) && (kind == Kind::Counter || count >= 0)
        }
        Kind::Max | Kind::Min => allows_extreme(kind, writes, state),
        Kind::Register => match shown[..] {
            [value] => allows_register(writes, value),
            _ => sure.is_empty(),
        },
        Kind::Sketch => {
            let distinct = |things: Vec<&[u8]>| BTreeSet::from_iter(things).len() as u64;
            let count = if let Some(State::Estimate(count)) = state {
                *count
            } else {
                0
            };
            (distinct(sure)..=distinct(possible)).contains(&count)
        }
        Kind::List => shown.iter().chain(&sure).all(|item| {
            let count = |all: &[&[u8]]| all.iter().filter(|other| *other == item).count();
            (count(&sure)..=count(&possible)).contains(&count(&shown))
        }),
        Kind::Value
        | Kind::Set
        | Kind::GrowSet
        | Kind::Flag
        | Kind::RemoveSet
        | Kind::DisableFlag => {
            let is_vetoed = |thing: &[u8], only_sure: bool| {
                writes.iter().any(|write| {
                    (write.is_sure || !only_sure)
                        && match write.mutation {
                            Mutation::Remove(all) => {
                                kind == Kind::RemoveSet && all[0][..] == *thing
                            }
                            Mutation::Switch(false) => kind == Kind::DisableFlag,
                            _ => false,
                        }
                })
            };
            shown
                .iter()
                .all(|thing| possible.contains(thing) && !is_vetoed(thing, true))
                && sure
                    .iter()
                    .all(|thing| shown.contains(thing) || is_vetoed(thing, false))
        }
        Kind::Map => unreachable!("a map is judged by its fields"),
    }
}

/// A default may show only if no assignment counts for sure.
fn allows_register(writes: &[Write<'_>], shown: &[u8]) -> bool {
    let is_assigned = writes
        .iter()
        .any(|write| write.is_sure && matches!(write.mutation, Mutation::Put(_)));
    let mut candidates = writes.iter().filter(|write| !write.is_outdone);
    candidates.any(|write| match write.mutation {
        Mutation::Put(value) => value[..] == *shown,
        Mutation::PutDefault(value) => value[..] == *shown && !is_assigned,
        _ => false,
    })
}

fn sums(writes: &[Write<'_>]) -> BTreeSet<i64> {
    let mut sums = BTreeSet::from([0]);
    for write in writes {
        if let Mutation::Increment(amount) = write.mutation {
            let without = sums.iter().copied().filter(|_| !write.is_sure);
            sums = sums.iter().map(|sum| sum + amount).chain(without).collect();
        }
    }
    sums
}

fn allows_extreme(kind: Kind, writes: &[Write<'_>], state: Option<&State>) -> bool {
    let sign = if kind == Kind::Max { 1 } else { -1 };
    let rank = |write: &Write<'_>| {
        if let Mutation::Offer(offer) = write.mutation {
            Some(sign * offer)
        } else {
            None
        }
    };
    let shown = if let Some(State::Number(Some(number))) = state {
        Some(sign * number)
    } else {
        None
    };
    let least = writes
        .iter()
        .filter(|write| write.is_sure)
        .filter_map(rank)
        .max();
    shown >= least && (shown.is_none() || writes.iter().any(|write| rank(write) == shown))
}

/// Returns the values, elements or items in a state. A flag that is on has one empty element.
fn things_in(state: Option<&State>) -> Vec<&[u8]> {
    match state {
        Some(State::Value(all) | State::Set(all)) => all.iter().map(|thing| &thing[..]).collect(),
        Some(State::Register(Some(value))) => vec![value],
        Some(State::List(items)) => items.iter().map(|item| &item.item[..]).collect(),
        Some(State::Flag(true)) => vec![&[]],
        _ => Vec::new(),
    }
}
