//! Bounded counters in a vnode: which node may spend, and when ([`crdt::kinds::bounded`]).
//!
//! A node spends only its own rights, so spending needs no coordination. This is safe if each node
//! knows the whole history of its own row, and no right is created twice. The rules below keep both
//! true despite lost and restored disks, late messages and retries.
//!
//! *A vnode is fully synced before acting* (`owners/first_clocks`). A vnode adds, spends, gives
//! and takes back only after every other owner has reported its clock since the vnode started, and
//! all these events have arrived. That recovers the node's own row after a disk loss, as far as any
//! disk still has it. An owner that has compared clocks with a vnode's new incarnation refuses rows
//! of bounded counters from earlier incarnations, so no old event turns up later.
//!
//! *No total without its events.* A row holds a running total. A vnode accepts a total only after
//! the version that the total replaced (`Vnode::lacks_increments`). So an owner with a total also
//! has all events in that total, and their records.
//!
//! *Added rights are withheld at first* (`withheld`). An add that was retried through another
//! coordinator would create its rights twice. So the node neither spends nor gives new rights
//! until every owner is fully synced and holds the add durably, and this vnode has all events that
//! the owners had by then. From then on every owner recognises a retry, and any earlier duplicate
//! is known here. (An owner that is not fully synced may have lost its own duplicate, which a third
//! owner still has.) Among duplicates, only the smallest dot is ever released. So a node's add is
//! withheld while still in the event log, or while known to be a duplicate. Every owner keeps the
//! record of a duplicate add until that add is taken back.
//!
//! *A duplicate is taken back once, by the node that made it* (`duplicates`). The node spends a
//! duplicate add, or refunds a duplicate spend. That event names the duplicate, which updates the
//! operation's record in the same batch as the row. Every owner must first hold both applications
//! durably, or the winner could be lost with its disks (*cause first*). Nobody else writes the row,
//! so while an owner is down the duplicate stays and its rights are unavailable. Readers get the
//! rows with the duplicate already subtracted. If the node has left for good, the record stays for
//! as long as the counter.
//!
//! *Rights are given through a row* (`gifts`). The giver writes the gift into its own row, and
//! the receiver may spend once that row has arrived. No other message transfers rights. Owners
//! balance their rights ahead of need (`even_out`), so that an unreachable owner holds no more than
//! its part. A node with too few rights for a spend asks the other owners.
//!
//! *The first owner inherits the rights of a node that has left* (`inherited`).
//!
//! *A waiting spend speeds up the release of withheld rights.* Normally the release happens when
//! the add is trimmed from the log, within about 3 s. For a waiting spend, the vnode manager has
//! every owner sync the add and report its clock. Then the same rules apply
//! (`Vnode::release_added`).
//!
//! So the spends, including duplicates not yet taken back, never exceed the released adds, each
//! counted once: the counter on the disks is never below 0. Events that were only on lost disks are
//! lost. A spend that w owners acknowledged survives the loss of w - 1 disks.

mod duplicates;
mod even_out;
mod gifts;
mod inherited;
mod own;
mod withheld;

use std::collections::BTreeSet;

use crate::base::event::{Effect, Event};
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::storage::{Source, SourceError, Stage};
use crate::vnode::owners::{Clocks, Filling, FirstClocks};
use crate::vnode::retries::{Increment, Record, Records};
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, bounded};
use crdt::{Dot, OpId};
use even_out::Uneven;
use ring::NodeId;
use withheld::Withheld;

pub(crate) use duplicates::has_orphaned_duplicate;
pub(crate) use gifts::{Holder, Shortage};
pub(crate) use inherited::Inheritance;
pub(crate) use own::OwnRights;

/// A vnode's in-memory state for bounded counters. The rights themselves are stored in rows.
#[derive(Debug)]
pub(crate) struct BoundedCounters {
    /// The vnode's node, which has one row in each counter.
    node: u64,
    pub(crate) first_clocks: FirstClocks,
    withheld: Withheld,
    pub(crate) uneven: Uneven,
    /// The owner that inherits the rights of former owners. `None` while the owners change.
    pub(crate) first_owner: Option<NodeId>,
    /// The clocks that the other owners have reported since `first_owner` last changed.
    pub(crate) heard_as_first_owner: Filling,
    /// How often rights have changed since the vnode started.
    changes: u64,
    /// The operations in bounded counters that had duplicates when the vnode started.
    duplicates_at_start: BTreeSet<OpId>,
    /// The operations with a duplicate that has not been taken back, ordered by counter.
    counting_twice: BTreeSet<(KeyPrefix, OpId)>,
}

impl BoundedCounters {
    /// Starts with nothing withheld. Recovery then passes the logged events to [`Self::observe`].
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            node: node.0,
            first_clocks: FirstClocks::default(),
            withheld: Withheld::default(),
            uneven: Uneven::default(),
            first_owner: None,
            heard_as_first_owner: Filling::default(),
            changes: 0,
            duplicates_at_start: BTreeSet::new(),
            counting_twice: BTreeSet::new(),
        }
    }

    /// Completes recovery by withholding the duplicate adds that the records list.
    pub(crate) fn recover(
        mut self,
        records: &Records,
        source: &dyn Source,
    ) -> Result<Self, SourceError> {
        let stage = Stage::new(source);
        for id in records.duplicates.operations() {
            if let Some(record) = records.get(id, &stage)? {
                self.withhold_duplicates(id, &record);
                if increments_of(&record).next().is_some() {
                    self.duplicates_at_start.insert(id);
                }
            }
        }
        Ok(self)
    }

    /// Returns how often rights have changed since the vnode started. A request that waits for
    /// rights is tried again when this number has changed.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns true if any add is still withheld.
    pub(crate) fn has_withheld(&self) -> bool {
        !self.withheld.is_empty()
    }

    /// Returns the dots of this node's withheld adds.
    pub(crate) fn own_withheld(&self) -> DotSet {
        let own = self.withheld.all_events();
        own.filter(|dot| dot.actor.node == self.node).collect()
    }

    /// Counts a write to a row of rights, so that waiting requests are tried again.
    pub(crate) fn handle_row(&mut self, row: &RowKey) {
        self.changes += u64::from(row.leaf() == Leaf::Rights);
    }

    /// Updates the withheld rights for a new event: withholds an add by this node, or releases a
    /// duplicate that was taken back. Also queues the counter for balancing.
    pub(crate) fn observe(&mut self, event: &Event) {
        if event.row.leaf() != Leaf::Rights {
            return;
        }
        self.uneven.insert(event.row.prefix());
        match event.operation.map(|operation| operation.effect) {
            Some(Effect::Increment(amount)) if self.is_own(event) => {
                self.withheld.insert(event.row.clone(), event.dot, amount);
            }
            Some(Effect::TakenBack(application)) => self.release(&event.row, application.dot),
            Some(
                Effect::Increment(_) | Effect::Carried | Effect::Removal | Effect::Proposed(_),
            )
            | None => {}
        }
    }

    /// Withholds an operation's duplicate adds until they are taken back. Works from the record,
    /// since the events may have been trimmed from the log.
    pub(crate) fn withhold_duplicates(&mut self, id: OpId, record: &Record) {
        self.forget_operation(id, record);
        for increment in increments_of(record) {
            let counter = increment.row.prefix();
            for duplicate in record.applied.at_offset(increment.place).skip(1) {
                let row = counter.row(Leaf::Rights, &bounded::part(duplicate.actor.node));
                if record.taken_back.contains(&duplicate) {
                    self.release(&row, duplicate);
                } else {
                    let amount = increment.amount;
                    self.withheld.insert(row.clone(), duplicate, amount);
                    self.counting_twice.insert((counter.clone(), id));
                }
            }
        }
    }

    /// Forgets that an operation counts twice.
    pub(crate) fn forget_operation(&mut self, id: OpId, record: &Record) {
        for increment in increments_of(record) {
            self.counting_twice.remove(&(increment.row.prefix(), id));
        }
    }

    /// Takes the operations that had duplicates when the vnode started.
    pub(crate) fn take_duplicates_at_start(&mut self) -> BTreeSet<OpId> {
        std::mem::take(&mut self.duplicates_at_start)
    }

    /// Returns true if some counter may have a duplicate that has not been taken back.
    pub(crate) fn may_count_twice(&self) -> bool {
        !self.counting_twice.is_empty()
    }

    /// Returns the operations that may count twice in any counter.
    pub(crate) fn all_counting_twice(&self) -> impl Iterator<Item = OpId> {
        self.counting_twice.iter().map(|(_, id)| *id)
    }

    /// Returns the operations that may count twice in a counter.
    pub(crate) fn counting_twice(&self, counter: &KeyPrefix) -> impl Iterator<Item = OpId> {
        let first = OpId {
            client: 0,
            sequence: 0,
        };
        let from_here = self.counting_twice.range((counter.clone(), first)..);
        from_here.map_while(move |(of, id)| (of == counter).then_some(*id))
    }

    /// Releases an add of this node when its event is trimmed from the log.
    pub(crate) fn handle_trimmed(&mut self, event: &Event) {
        if self.is_own(event) {
            self.release(&event.row, event.dot);
        }
    }

    /// Releases an operation's duplicates, because their counter is gone.
    pub(crate) fn release_duplicates(&mut self, record: &Record) {
        for increment in increments_of(record) {
            let counter = increment.row.prefix();
            for duplicate in record.applied.at_offset(increment.place).skip(1) {
                let row = counter.row(Leaf::Rights, &bounded::part(duplicate.actor.node));
                self.release(&row, duplicate);
            }
        }
    }

    /// Releases the add `dot`, if it is withheld.
    pub(crate) fn release(&mut self, row: &RowKey, dot: Dot) {
        if self.withheld.remove(row, dot) {
            self.changes += 1;
            self.uneven.insert(row.prefix());
        }
    }

    /// Returns true if the operation changes a bounded counter, and this node's application is
    /// still logged. A duplicate may then still appear, which only the record can identify.
    pub(crate) fn needs_record(&self, record: &Record, clocks: Clocks<'_>) -> bool {
        let is_open = |dot: Dot| dot.actor.node == self.node && clocks.is_logged(dot);
        increments_of(record).next().is_some() && record.applied.dots().any(is_open)
    }

    /// Returns the key of this node's row of a counter.
    fn own_row(&self, counter: &KeyPrefix) -> RowKey {
        counter.row(Leaf::Rights, &bounded::part(self.node))
    }

    fn is_own(&self, event: &Event) -> bool {
        event.row.leaf() == Leaf::Rights && event.dot.actor.node == self.node
    }
}

/// Returns the increments of bounded counters in an operation.
fn increments_of(record: &Record) -> impl Iterator<Item = &Increment> {
    let increments = record.increments.iter();
    increments.filter(|increment| increment.row.leaf() == Leaf::Rights)
}
