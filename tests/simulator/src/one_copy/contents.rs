//! What a key holds in the model, and how each kind is changed.

use std::collections::{BTreeMap, BTreeSet};

use wire::{COUNT_FIELD, Edit, Field, Kind, Mutation, Pick, State};

/// The fields of a key, by their kinds. A key that is no map has one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Contents(BTreeMap<Kind, Value>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Value {
    Number(i64),
    /// Elements, siblings, or the one value of a register.
    Things(BTreeSet<Vec<u8>>),
    Items(Vec<Vec<u8>>),
    Switch(bool),
}

/// The end of a list at which a turn inserts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListEnd {
    Front,
    Back,
}

impl Contents {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn apply(&mut self, Edit { kind, mutation, .. }: &Edit, end: Option<ListEnd>) {
        let before = self.0.remove(kind);
        if *kind == Kind::List {
            return self.change_list(before, mutation, end);
        }
        let (number, mut things) = match before {
            Some(Value::Number(number)) => (Some(number), BTreeSet::new()),
            Some(Value::Things(things)) => (None, things),
            Some(Value::Switch(_) | Value::Items(_)) | None => (None, BTreeSet::new()),
        };
        let after = match mutation {
            Mutation::Delete if *kind == Kind::Map => return self.0.clear(),
            Mutation::Delete => return,
            Mutation::Switch(false) if *kind == Kind::Flag => return,
            Mutation::Switch(is_on) => Value::Switch(*is_on),
            Mutation::Increment(amount) => Value::Number(number.unwrap_or(0) + amount),
            Mutation::Offer(offer) => {
                let choose = if *kind == Kind::Max {
                    i64::max
                } else {
                    i64::min
                };
                Value::Number(number.map_or(*offer, |number| choose(number, *offer)))
            }
            Mutation::PutDefault(_) if !things.is_empty() => Value::Things(things),
            Mutation::Put(value) | Mutation::PutDefault(value) => {
                Value::Things(BTreeSet::from([value.to_vec()]))
            }
            Mutation::Add(added) => {
                things.extend(added.iter().map(|thing| thing.to_vec()));
                Value::Things(things)
            }
            Mutation::Remove(removed) => {
                things.retain(|thing| removed.iter().all(|gone| gone[..] != thing[..]));
                Value::Things(things)
            }
            Mutation::Insert { .. } => unreachable!("only a list has items"),
            Mutation::Expire(_) => unreachable!("a turn has its expiry beside its edits"),
        };
        if after != Value::Things(BTreeSet::new()) {
            self.0.insert(*kind, after);
        }
    }

    /// Changes a list, whose items are unique. A removal names an item by its value.
    fn change_list(&mut self, before: Option<Value>, mutation: &Mutation, end: Option<ListEnd>) {
        let mut all = match before {
            Some(Value::Items(all)) => all,
            _ => Vec::new(),
        };
        match mutation {
            Mutation::Insert { items, .. } => {
                let at = if end == Some(ListEnd::Front) {
                    0
                } else {
                    all.len()
                };
                all.splice(at..at, items.iter().map(|item| item.to_vec()));
            }
            Mutation::Remove(removed) => all.retain(|item| removed.iter().all(|it| **it != *item)),
            _ => all.clear(),
        }
        if !all.is_empty() {
            self.0.insert(Kind::List, Value::Items(all));
        }
    }

    /// Returns whether a key shows this state in an excerpt with these picks, which may count the
    /// items of the list and select its ends. Without picks, the state is that of the whole key.
    pub(super) fn is_picked_as(&self, kind: Kind, picks: &[Pick], state: &State) -> bool {
        let (mut picked, mut state) = (self.clone(), state.clone());
        for pick in picks {
            match (pick, picked.0.get_mut(&Kind::List), &mut state) {
                (Pick::Ends { first, last, .. }, Some(Value::Items(items)), _) => {
                    let end = items.len().saturating_sub(*last as usize);
                    items.drain(end.min(*first as usize)..end);
                }
                (Pick::Count(_), _, State::Map(fields)) => {
                    let length = match self.0.get(&Kind::List) {
                        Some(Value::Items(items)) => i64::try_from(items.len()).unwrap_or(i64::MAX),
                        _ => 0,
                    };
                    let name = COUNT_FIELD.to_vec().into();
                    let count = Field::new(name, Kind::Counter, State::Counter(length));
                    if fields.is_empty() || fields.remove(0) != count {
                        return false;
                    }
                }
                _ => {}
            }
        }
        picked.is_shown_as(kind, &state)
    }

    /// Returns whether a key or a field of this kind shows this state.
    fn is_shown_as(&self, kind: Kind, state: &State) -> bool {
        let value = self.0.get(&kind);
        let are_things = |mut shown: Vec<&[u8]>| {
            shown.sort_unstable();
            match value {
                Some(Value::Things(things)) => things.iter().map(Vec::as_slice).eq(shown),
                _ => shown.is_empty(),
            }
        };
        match state {
            State::Map(fields) => {
                let mut shown = fields.iter();
                shown
                    .clone()
                    .map(|field| field.kind)
                    .collect::<BTreeSet<_>>()
                    == self.0.keys().copied().collect()
                    && shown.all(|field| self.is_shown_as(field.kind, &field.state))
            }
            State::Value(things) | State::Set(things) => {
                are_things(things.iter().map(|thing| &thing[..]).collect())
            }
            State::Register(value) => are_things(value.iter().map(|value| &value[..]).collect()),
            State::List(items) => match value {
                Some(Value::Items(all)) => items.iter().map(|item| &*item.item).eq(all),
                _ => items.is_empty(),
            },
            State::Counter(count) => *value.unwrap_or(&Value::Number(0)) == Value::Number(*count),
            State::Number(number) => value.cloned() == number.map(Value::Number),
            State::Flag(is_on) => *is_on == (value == Some(&Value::Switch(true))),
            // A sketch is exact for so few elements.
            State::Estimate(count) => match value {
                Some(Value::Things(things)) => things.len() as u64 == *count,
                _ => *count == 0,
            },
        }
    }
}
