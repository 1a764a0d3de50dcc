//! How a vnode changes its node's rights in bounded counters
//! ([`crate::vnode::counters::rights`]).

use std::collections::BTreeSet;

use crate::base::event::{Effect, Operation};
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::{Bundle, Change, KeyedRow};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::mutants::mutant;
use crate::vnode::core::folds::Folds;
use crate::vnode::core::{State, Vnode};
use crate::vnode::counters::rights::Inheritance;
use crate::vnode::owners::Filling;
use crate::vnode::retries::Record;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::bounded::{Rights, part};
use crdt::{Actor, Dot, Hlc, OpId, Row, Version};
use ring::NodeId;

impl Vnode {
    /// Returns how often rights have changed since the vnode started.
    pub(crate) fn rights_changes(&self) -> u64 {
        self.state.counters.changes()
    }

    /// Returns true if the stored rows of some bounded counter may include a duplicate. Such rows
    /// must be read through [`Vnode::read`], which corrects the totals.
    pub fn has_duplicate_rights(&self) -> bool {
        self.state.counters.may_count_twice()
    }

    /// Sets the owner that inherits the rights of former owners; `None` while the owners change.
    pub(crate) fn set_first_owner(&mut self, first_owner: Option<NodeId>) {
        if self.state.counters.first_owner != first_owner {
            self.state.counters.first_owner = first_owner;
            self.state.counters.heard_as_first_owner = Filling::default();
            self.state.rows.folds = Folds::default();
            if self.state.folds_shares() {
                self.state.rows.expiry.repeat();
            }
        }
    }

    /// Notes that the rights of a counter may be uneven.
    pub(crate) fn note_uneven(&mut self, counter: &KeyPrefix) {
        self.state.counters.uneven.insert(counter.clone());
    }

    /// Returns true if a delta changes a bounded counter, and its author is known to have restarted
    /// since. The node that delivered the delta does not matter.
    pub fn are_outdated(&self, changes: &[Change]) -> bool {
        let rights = changes.iter().filter(|change| is_right(&change.event.row));
        let mut actors = rights.map(|change| change.event.dot.actor);
        actors.any(|actor| {
            self.state
                .owners
                .has_restarted(NodeId(actor.node), actor.nonce)
        })
    }

    /// Returns true if `bundle` has a row of a bounded counter, and the sender is known to have
    /// restarted since.
    pub fn is_bundle_outdated(&self, from: NodeId, bundle: &Bundle) -> bool {
        let mut rows = bundle.rows.iter();
        rows.any(|keyed| is_right(&keyed.key))
            && self.state.owners.has_restarted(from, bundle.sender)
    }

    /// Returns true if a read may show other rights in this row than the store has.
    pub(crate) fn corrects_in_reads(&self, key: &RowKey) -> bool {
        mutant!(ScrubComparesCorrectedRights => return false);
        let counters = &self.state.counters;
        is_right(key) && counters.counting_twice(&key.prefix()).next().is_some()
    }

    /// Returns an owner that this vnode must sync with before changing a bounded counter; `None`
    /// once the vnode is fully synced.
    pub fn awaited(&self) -> Option<NodeId> {
        self.state.awaited()
    }
}

/// The dot and the amount of a duplicate application that a counter's rows still include.
type Duplicate = (Dot, i64);

/// Changes the rights of this node in the bounded counters of a vnode.
pub(crate) struct RightsWriter<'a> {
    pub(super) state: &'a mut State,
}

impl RightsWriter<'_> {
    /// Gives rights to the owner `to`, which is short by `lacking`. Returns the gift's event, or
    /// `None` if nothing was given.
    pub(crate) fn give(
        &mut self,
        hlc: Hlc,
        counter: &KeyPrefix,
        to: NodeId,
        lacking: u64,
        stage: &mut Stage<'_>,
    ) -> Result<Option<Change>, SourceError> {
        let row = self.state.rights(stage).row(counter);
        if !self.state.rows.owns(&row) || self.state.rows.clears.is_dropped(&row) {
            return Ok(None);
        }
        let given = self.state.rights(stage).after_gift(counter, to, lacking)?;
        let given = given.map(|rights| self.write_rights(hlc, counter, &rights, None, stage));
        given.transpose()
    }

    /// Tops up the `reachable` owners towards an equal part of the rights, in each counter marked
    /// as uneven. The first owner also inherits the rights of former owners here. Returns the new
    /// events.
    pub(crate) fn even_out_rights(
        &mut self,
        hlc: Hlc,
        reachable: &BTreeSet<NodeId>,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let mut gifts = Vec::new();
        if !self.state.has_uneven_rights() {
            return Ok(gifts);
        }
        for counter in self.state.counters.uneven.take() {
            if self.state.rows.clears.dropped.has_key(counter.as_bytes()) {
                continue;
            }
            for Inheritance { node, rights } in self.state.rights(stage).inherited(&counter)? {
                let row = counter.row(Leaf::Rights, &part(node));
                gifts.push(self.write_rights_of(hlc, &row, &rights, None, stage)?);
            }
            if let Some(rights) = self.state.rights(stage).evened_out(&counter, reachable)? {
                gifts.push(self.write_rights(hlc, &counter, &rights, None, stage)?);
            }
        }
        Ok(gifts)
    }

    /// Reverts this node's duplicate applications of operation `id`, once every owner holds both
    /// the duplicate and the application that counts. Appends the events to `changes`. Returns true
    /// if no node has a duplicate left to revert.
    pub(super) fn take_back_duplicates(
        &mut self,
        id: OpId,
        record: &Record,
        hlc: Hlc,
        stage: &mut Stage<'_>,
        changes: &mut Vec<Change>,
    ) -> Result<bool, SourceError> {
        let rights = self.state.rights(stage);
        let left = rights.duplicates(record);
        for (row, dot) in &left.released {
            self.state.counters.release(row, *dot);
        }
        let mut is_done = !left.others_open;
        for duplicate in left.own {
            let Some(rights) = self.state.rights(stage).without(&duplicate)? else {
                is_done = false;
                continue;
            };
            let operation = Operation {
                id,
                digest: record.digest,
                effect: Effect::TakenBack(duplicate.application),
                result: None,
            };
            let counter = &duplicate.counter;
            changes.push(self.write_rights(hlc, counter, &rights, Some(operation), stage)?);
        }
        Ok(is_done)
    }

    /// Writes this node's rights into its row.
    fn write_rights(
        &mut self,
        hlc: Hlc,
        counter: &KeyPrefix,
        rights: &Rights,
        operation: Option<Operation>,
        stage: &mut Stage<'_>,
    ) -> Result<Change, SourceError> {
        let row = self.state.rights(stage).row(counter);
        self.write_rights_of(hlc, &row, rights, operation, stage)
    }

    /// Overwrites `row` with `rights`. The row may belong to a former owner.
    fn write_rights_of(
        &mut self,
        hlc: Hlc,
        row: &RowKey,
        rights: &Rights,
        operation: Option<Operation>,
        stage: &mut Stage<'_>,
    ) -> Result<Change, SourceError> {
        let over = versions_of(&stage.row(row)?);
        let version = Version::new(hlc, None, rights.encode());
        let delta = Row::write(self.state.next_dot(), version, over);
        self.state.own_change_of(hlc, row, delta, operation, stage)
    }
}

impl State {
    pub(super) fn awaited(&self) -> Option<NodeId> {
        mutant!(SpentBeforeSynced => return None);
        let owners = self.owners.peers().map(|(node, _)| node);
        self.counters.first_clocks.awaited(owners, &self.clock)
    }

    /// Prepares for incoming rows whose events were `trimmed`. If this node created such an event
    /// and now lacks it, the disk is an old copy. The event may have refunded a duplicate spend
    /// that the old records still list as open, so these spends are marked as refunded. Counting a
    /// spend twice is safer than refunding it twice.
    pub(super) fn expect_trimmed(
        &mut self,
        trimmed: &DotSet,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let node = self.actor.node;
        let is_own = |actor: Actor| actor.node == node;
        if !self.counters.may_count_twice()
            || !trimmed.difference(self.clock.dots()).actors().any(is_own)
        {
            return Ok(());
        }
        for id in self.counters.take_duplicates_at_start() {
            let Some(mut record) = self.records.get(id, stage)? else {
                continue;
            };
            let spends = record.increments.iter().filter(|spend| spend.amount < 0);
            let duplicates = spends.flat_map(|spend| record.applied.at_offset(spend.place).skip(1));
            let own: Vec<Dot> = duplicates.filter(|dot| is_own(dot.actor)).collect();
            record.taken_back.extend(own);
            self.counters.withhold_duplicates(id, &record);
            self.records.write(id, record, stage);
        }
        Ok(())
    }

    /// Returns the duplicate applications that the rows of `counter` still include.
    pub(super) fn duplicate_rights(
        &self,
        counter: &KeyPrefix,
        stage: &Stage<'_>,
    ) -> Result<Vec<Duplicate>, SourceError> {
        let mut duplicates = Vec::new();
        for id in self.counters.counting_twice(counter) {
            let Some(record) = self.records.get(id, stage)? else {
                continue;
            };
            for increment in record.increments.iter().filter(|of| of.row.is_of(counter)) {
                let applications = record.applied.at_offset(increment.place);
                let here = applications.filter(|&dot| self.clock.contains(dot));
                let counting = here.filter(|dot| !record.taken_back.contains(dot));
                // The first remaining application is the legitimate increment.
                duplicates.extend(counting.skip(1).map(|dot| (dot, increment.amount)));
            }
        }
        Ok(duplicates)
    }

    /// Corrects the result of a read, as if all duplicates had already been reverted.
    pub(super) fn hide_duplicate_rights(
        &self,
        rows: &mut [KeyedRow],
        stage: &Stage<'_>,
    ) -> Result<(), SourceError> {
        if !self.counters.may_count_twice() {
            return Ok(());
        }
        for KeyedRow { key, row } in rows.iter_mut().filter(|keyed| is_right(&keyed.key)) {
            let duplicates = self.duplicate_rights(&key.prefix(), stage)?.into_iter();
            let own = duplicates.filter(|(dot, _)| key.part() == part(dot.actor.node));
            for (_, amount) in own {
                let mut rights = Rights::of(row)
                    .map_err(|error| SourceError::senseless(key.as_bytes(), error))?;
                // Both totals only grow, so a duplicate is offset in the opposite total.
                let total = match amount > 0 {
                    true => &mut rights.used,
                    false => &mut rights.added,
                };
                *total = total.saturating_add(amount.unsigned_abs());
                *row = row.map_bodies(|_| rights.encode());
            }
        }
        Ok(())
    }

    /// Returns true if some counter's rights need evening out, and this vnode is fully synced.
    pub(crate) fn has_uneven_rights(&self) -> bool {
        !self.counters.uneven.is_empty() && self.awaited().is_none()
    }
}

fn is_right(row: &RowKey) -> bool {
    row.leaf() == Leaf::Rights
}
