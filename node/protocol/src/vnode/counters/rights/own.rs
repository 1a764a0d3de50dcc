//! Computes changes to this node's rights from the current rows and clocks. This module only reads:
//! the vnode writes the returned rights into the node's row.

use crate::base::command::Rejected;
use crate::base::event::{Effect, Event};
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::storage::{SourceError, Stage, Table, decode_keyed};
use crate::mutants::mutant;
use crate::vnode::counters::rights::BoundedCounters;
use crate::vnode::owners::Clocks;
use crate::vnode::retries::Records;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::bounded::{self, Ledger, Rights, RightsError};
use crdt::kinds::map::Path;
use ring::NodeId;

/// This node's rights in the bounded counters of a vnode.
#[derive(Clone, Copy)]
pub(crate) struct OwnRights<'a> {
    pub(super) counters: &'a BoundedCounters,
    pub(super) clocks: Clocks<'a>,
    pub(super) stage: &'a Stage<'a>,
}

impl<'a> OwnRights<'a> {
    pub(crate) fn new(
        counters: &'a BoundedCounters,
        clocks: Clocks<'a>,
        stage: &'a Stage<'a>,
    ) -> Self {
        Self {
            counters,
            clocks,
            stage,
        }
    }

    /// Returns the key of this node's row of a counter.
    pub(crate) fn row(&self, counter: &KeyPrefix) -> RowKey {
        self.counters.own_row(counter)
    }

    /// Returns an owner that the vnode must catch up with before changing a bounded counter; `None`
    /// once fully synced.
    pub(crate) fn awaited(&self) -> Option<NodeId> {
        mutant!(SpentBeforeSynced => return None);
        let owners = self.clocks.owners.peers().map(|(node, _)| node);
        self.counters.first_clocks.awaited(owners, self.clocks.seen)
    }

    /// Returns true if the vnode is fully synced, and covers every owner's last reported clock.
    pub(super) fn has_seen_all(&self) -> bool {
        self.awaited().is_none() && self.clocks.owners.are_covered_by(self.clocks.seen)
    }

    /// Reads the rights of all nodes.
    pub(super) fn ledger(&self, counter: &KeyPrefix) -> Result<Ledger, SourceError> {
        let (from, to) = counter.leaf_range(&Path::root(), Leaf::Rights);
        let mut rows = Vec::new();
        for (key, stored) in self.stage.range(Table::Data, &from, &to, usize::MAX)? {
            let keyed = decode_keyed(&key, &stored)?;
            let node = bounded::node_of(keyed.key.part());
            let node = node.map_err(|error| SourceError::corrupt(&key, error))?;
            rows.push((node, keyed.row));
        }
        let ledger = bounded::ledger(rows.iter().map(|(node, row)| (*node, row)));
        ledger.map_err(|error| SourceError::senseless(&from, error))
    }

    /// Returns the amount that this node may spend or give now: its rights minus withheld adds.
    pub(crate) fn spendable(&self, counter: &KeyPrefix) -> Result<u64, SourceError> {
        Ok(self.spendable_of(&self.ledger(counter)?, counter))
    }

    pub(super) fn spendable_of(&self, ledger: &Ledger, counter: &KeyPrefix) -> u64 {
        let rights = ledger.rights_of(self.counters.node);
        mutant!(AddedSpendableAtOnce => return rights);
        let row = self.row(counter);
        let withheld = self.counters.withheld.amount(&row, None, self.clocks.seen);
        rights.saturating_sub(withheld)
    }

    /// Returns the node's rights after adding `amount`, or after spending if `amount` is negative.
    pub(crate) fn changed(
        &self,
        counter: &KeyPrefix,
        amount: i64,
    ) -> Result<Result<Rights, Rejected>, SourceError> {
        let ledger = self.ledger(counter)?;
        let node = self.counters.node;
        let value = ledger.value();
        let magnitude = amount.unsigned_abs();
        let changed = if amount >= 0 {
            if value.saturating_add(i128::from(amount)) > i128::from(i64::MAX) {
                return Ok(Err(Rejected::CounterOverflow));
            }
            ledger.add(node, magnitude)
        } else {
            let available = self.spendable_of(&ledger, counter);
            if magnitude > available {
                mutant!(SpentBeyondRights => if let Ok(rights) = ledger.spend(node, available) {
                    return Ok(Ok(rights));
                });
                return Ok(Err(Rejected::Insufficient {
                    asked: magnitude,
                    available,
                    value: u64::try_from(value).unwrap_or(u64::MAX),
                }));
            }
            ledger.spend(node, magnitude)
        };
        Ok(changed.map_err(|refused| match refused {
            RightsError::Insufficient { .. } | RightsError::Overflow | RightsError::ToItself => {
                Rejected::CounterOverflow
            }
        }))
    }

    /// Returns this node's withheld adds to `counter` that are still logged. Any other withheld add
    /// is a duplicate, and is not to be released.
    pub(crate) fn withheld_events(&self, counter: &KeyPrefix) -> DotSet {
        let mut logged = DotSet::default();
        let row = self.row(counter);
        let events = self.counters.withheld.events(&row);
        events
            .filter(|&dot| self.clocks.is_logged(dot))
            .for_each(|dot| logged.insert(dot));
        logged
    }

    /// Returns true if an event that every owner holds durably may be trimmed from the log.
    ///
    /// Trimming releases withheld rights. So this node's increment stays until any duplicate would
    /// be known here, and for as long as the increment itself has to be taken back.
    pub(crate) fn may_forget(&self, event: &Event, records: &Records) -> Result<bool, SourceError> {
        let operation = event.operation.filter(|_| self.counters.is_own(event));
        let Some(operation) = operation else {
            return Ok(true);
        };
        if !matches!(operation.effect, Effect::Increment(_)) {
            return Ok(true);
        }
        if !self.clocks.owners.are_fully_synced() || !self.has_seen_all() {
            return Ok(false);
        }
        let record = records.get(operation.id, self.stage)?;
        // After a refill, the record may belong to another request with a reused id. Both count.
        let Some(record) = record.filter(|record| !record.has_id_reused_by(operation.digest))
        else {
            return Ok(true);
        };
        let place = event.dot.counter - event.first;
        Ok(records.duplicates.is_resolved(operation.id)
            || record.taken_back.contains(&event.dot)
            || self.remaining(&record, place).next() == Some(event.dot))
    }
}
