//! Keeps the lists of the documents that lack an indexed field.
//!
//! Whenever the join of some owners shows a document without the field, one of these owners must
//! list the document. Two rules ensure that:
//!
//! 1. An owner lists a key that shows a version which may outlast the field's register. A register
//!    outlasts a version if the register has an assignment without a time to live of its own, in no
//!    lifetime or in that of the version. A stored default is not enough, because it loses to a
//!    value under an alias.
//! 2. An owner also lists a key until every owner has the events that may have removed the
//!    register, or replaced it by a version that expires. Another owner may still show the
//!    register, beside a later write of another field.
//!
//! A surplus entry only costs a read. An owner that has copied a vnode after a truncation of the
//! event log lacks the entries of rule 2 for the truncated events.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use super::build::Build;
use crate::base::event::Event;
use crate::base::field_index::LackingEntry;
use crate::base::fingerprint::shows_something;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::log_entry::LoggedEvent;
use crate::base::messages::KeyedRow;
use crate::base::storage::{Budget, Source, SourceError, Stage, Table, decode_keyed, decode_row};
use crate::mutants::mutant;
use crate::vnode::core::Vnode;
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, register};
use crdt::window::WindowId as LifetimeId;
use crdt::{Dot, Row};
use ring::QBits;

/// One vnode's part of a list.
pub(super) struct LackingList<'a> {
    pub(super) build: &'a mut Build,
    pub(super) vnode: &'a Vnode,
    /// See [`Build::change_entry`].
    pub(super) swept_to: &'a [u8],
}

/// The keys whose entries may be outdated, each with the events of rule 2 that it has gained.
pub(super) type Outdated = BTreeMap<KeyPrefix, Vec<Dot>>;

/// The key of a row, and its staged value unless the row is deleted.
type ChangedRow<'a> = (&'a [u8], Option<&'a [u8]>);

/// The rows by which entries are updated. The end of a batch looks only at the keys that differ
/// from the store, so any earlier update must go by the store.
#[derive(Clone, Copy)]
pub(super) enum Rows {
    Stored,
    Staged,
}

/// The lifetimes whose versions the register outlasts. `None` stands for all versions.
#[derive(PartialEq, Eq)]
struct Outlasted(BTreeSet<Option<LifetimeId>>);

impl LackingList<'_> {
    /// Returns whether the changed `rows` of a key may have changed its entry by rule 1. An
    /// ordinary edit reads nothing but the register here.
    pub(super) fn is_outdated(
        &self,
        key: &KeyPrefix,
        rows: &[ChangedRow<'_>],
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        let register = self.build.index.register_in(key)?;
        let outlasted = self.outlasted(&register, stage)?;
        let is_changed = stage.changes(Table::Data, register.as_bytes());
        if is_changed && outlasted != self.outlasted(&register, stage.source())? {
            return Ok(true);
        }
        for &(row, staged) in rows {
            let is_exposed = |stored: Option<&[u8]>| {
                let keyed = stored.map(|it| decode_keyed(row, it)).transpose()?;
                Ok::<_, SourceError>(keyed.is_some_and(|it| outlasted.exposes(&it)))
            };
            let clears = self.vnode.clears();
            if clears
                .around(&register)
                .any(|clear| clear.as_bytes() == row)
            {
                return Ok(true);
            } else if !outlasted.is_all() {
                let before = stage.source().get(Table::Data, row)?;
                if is_exposed(before.as_deref())? != is_exposed(staged)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns whether the events of a row can fall under rule 2.
    pub(super) fn is_about_field(&self, row: &[u8]) -> bool {
        let is_clear = || RowKey::decode(row).is_ok_and(|row| row.leaf() == Leaf::Cleared);
        self.build.index.field_row(row).is_some() || (!self.vnode.clears().is_empty() && is_clear())
    }

    /// Returns whether an event falls under rule 2.
    pub(super) fn may_remove(
        &self,
        event: &Event,
        source: &dyn Source,
    ) -> Result<bool, SourceError> {
        mutant!(RemovalOfFieldForgotten => return Ok(false));
        if event.row.bucket() != Some(self.build.index.id.bucket) {
            return Ok(false);
        } else if let Some((from, to)) = event.row.cleared() {
            let register = self.build.index.register_in(&event.row.prefix())?;
            return Ok((&from[..]..&to[..]).contains(&register.as_bytes()));
        } else if self.build.index.field_row(event.row.as_bytes()) != Some((Leaf::Register, &[])) {
            return Ok(false);
        }
        let row = row_of(&event.row, source)?;
        let version = row.versions().get(&event.dot);
        Ok(version.is_none_or(|version| version.expires_ms.is_some()))
    }

    /// Brings the entries of keys up to date. After an error, no entry has changed.
    pub(super) fn update(
        &mut self,
        keys: Outdated,
        rows: Rows,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let source: &dyn Source = match rows {
            Rows::Stored => stage.source(),
            Rows::Staged => stage,
        };
        let everywhere = self.vnode.owners().durable_everywhere();
        let mut changes = Vec::new();
        for (key, gained) in keys {
            let at = self.build.index.id.lacking_key(key.as_bytes());
            let stored = stage.get(Table::Meta, &at)?;
            let stored = stored.filter(|value| self.build.has_written(value));
            let old = stored.map(|value| LackingEntry::decode(&value).unwrap_or_default());
            let mut awaited = old.clone().unwrap_or_default().awaited;
            // With all earlier dots, the set stays small however often the key changes.
            (gained.iter()).for_each(|dot| awaited.insert_range(dot.actor, 1, dot.counter));
            if has_spread(&awaited, self.vnode, &everywhere) {
                awaited = DotSet::default();
            }
            let (is_exposed, is_empty) = self.examine(&key, source)?;
            let is_listed = is_exposed || !awaited.is_empty();
            let new = is_listed.then_some(LackingEntry { is_empty, awaited });
            changes.push((key, at, old, new));
        }
        for (key, at, old, new) in changes {
            match new.as_ref().filter(|entry| !entry.awaited.is_empty()) {
                Some(entry) => self.build.await_events(key, &entry.awaited),
                None => drop(self.build.awaited.remove(&key)),
            }
            if old != new {
                let value = new.as_ref().map(LackingEntry::encode);
                (self.build).change_entry(
                    at,
                    (old.is_some(), value.as_deref()),
                    self.swept_to,
                    stage,
                );
            }
        }
        Ok(())
    }

    /// Returns up to `most` keys whose awaited events every owner has.
    pub(super) fn released(&mut self, most: usize) -> Outdated {
        let everywhere = self.vnode.owners().durable_everywhere();
        // While an owner is away, nothing spreads, and all lists are full.
        if everywhere == self.build.spread {
            return Outdated::new();
        }
        let awaited = self.build.awaited.iter();
        let released = awaited.filter(|(_, dots)| has_spread(dots, self.vnode, &everywhere));
        let keys = released.map(|(key, _)| (key.clone(), Vec::new()));
        let keys = Outdated::from_iter(keys.take(most));
        if keys.is_empty() {
            self.build.spread = everywhere;
        }
        keys
    }

    /// Takes a step of the build: lists the keys of the events that were logged before the build
    /// began, and then passes the rows.
    pub(super) fn step(
        &mut self,
        bits: QBits,
        budget: &mut Budget,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let (id, mut keys) = (self.vnode.id(), Outdated::new());
        let log = self.vnode.state().log();
        // A restart reads the log again, which only repeats entries.
        let logged = self.vnode.clock().missing_from(log.unlogged());
        let unread = self
            .build
            .unread_events
            .get_or_insert_with(|| logged.clone());
        let mut unread = unread.intersection(&logged);
        while !unread.is_empty() && !budget.is_spent() {
            let events = log.entries(&unread, EVENTS_AT_ONCE, stage)?;
            let read: DotSet = events.iter().map(|logged| logged.event.dot).collect();
            unread = if read.is_empty() {
                read
            } else {
                unread.difference(&read)
            };
            for LoggedEvent { event, bytes, .. } in events {
                budget.spend_bytes(bytes);
                if self.may_remove(&event, stage)? {
                    keys.entry(event.row.prefix()).or_default().push(event.dot);
                }
            }
        }
        let mut next_row = self.build.next_row.clone();
        if !budget.is_spent() {
            next_row = self
                .build
                .pass(id, bits, budget, stage.source(), |row, _| {
                    if let Some(key) = KeyPrefix::at_start_of(row) {
                        keys.entry(key).or_default();
                    }
                    Ok(())
                })?;
        }
        self.update(keys, Rows::Stored, stage)?;
        self.build.unread_events = Some(unread);
        self.build.next_row = next_row;
        self.build.save(id, stage);
        Ok(())
    }

    /// Returns whether rule 1 lists a key, and whether the key shows nothing.
    fn examine(&self, key: &KeyPrefix, source: &dyn Source) -> Result<(bool, bool), SourceError> {
        let outlasted = self.outlasted(&self.build.index.register_in(key)?, source)?;
        let (mut is_exposed, mut rows) = (false, 0);
        if !outlasted.is_all() {
            source.try_scan(
                Table::Data,
                key.as_bytes(),
                &key.end(),
                &mut |row, stored| {
                    rows += 1;
                    is_exposed = rows > MOST_ROWS || outlasted.exposes(&decode_keyed(row, stored)?);
                    Ok(match is_exposed {
                        true => ControlFlow::Break(()),
                        false => ControlFlow::Continue(()),
                    })
                },
            )?;
        }
        Ok((is_exposed, !is_exposed && outlasted.0.is_empty()))
    }

    fn outlasted(&self, register: &RowKey, source: &dyn Source) -> Result<Outlasted, SourceError> {
        let mut row = row_of(register, source)?;
        self.vnode.clears().hide(register, &mut row);
        let lifetimes = BTreeMap::from_iter(row.versions().windows());
        let lasting = row.versions().iter().filter(|(_, version)| {
            mutant!(ExpiringFieldCounts => return !register::is_default(version.hlc));
            version.expires_ms.is_none() && !register::is_default(version.hlc)
        });
        let lifetime_of = |(dot, _)| lifetimes.get(dot).map(|lifetime| lifetime.id);
        mutant!(FieldOutlastsAllLifetimes => return Ok(Outlasted(lasting.map(|_| None).collect())));
        Ok(Outlasted(lasting.map(lifetime_of).collect()))
    }
}

impl Outlasted {
    fn is_all(&self) -> bool {
        self.0.contains(&None)
    }

    /// Returns whether a row shows a version that may outlast the register.
    fn exposes(&self, KeyedRow { key, row }: &KeyedRow) -> bool {
        let is_content = key.lifetime().is_none() && key.leaf() != Leaf::Cleared;
        let lifetimes = row.versions().windows();
        let outlasted = lifetimes.filter(|(_, lifetime)| self.0.contains(&Some(lifetime.id)));
        is_content && outlasted.count() < row.versions().len() && shows_something(key, row)
    }
}

/// Returns whether every owner has those of the `awaited` events that this vnode has.
fn has_spread(awaited: &DotSet, vnode: &Vnode, everywhere: &DotSet) -> bool {
    everywhere.covers(&awaited.intersection(vnode.clock().dots()))
}

fn row_of(key: &RowKey, source: &dyn Source) -> Result<Row, SourceError> {
    let stored = source.get(Table::Data, key.as_bytes())?;
    stored.map_or_else(|| Ok(Row::default()), |it| decode_row(key.as_bytes(), &it))
}

/// A key is listed if so many of its rows do not tell whether it has to be.
const MOST_ROWS: usize = 1_024;
const EVENTS_AT_ONCE: usize = 256;
