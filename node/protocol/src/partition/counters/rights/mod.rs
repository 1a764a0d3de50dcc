//! Bounded counters in a vnode: which node may spend, and when ([`crdt::kinds::bounded`]).
//!
//! A node spends from rights of its own, so it asks nobody, and no two nodes spend the same right.
//! That needs two things: a node knows all of its own row, and no right is made twice. Both must
//! survive lost and restored disks, late messages and retries.
//!
//! *A vnode is fully synced before it acts* (`owners/first_clocks`). It adds, spends, grants
//! and takes back only when it has heard from every other owner since it started, and has all that
//! each of them had seen then. What a lost disk knew of the node's own row is then known again, if
//! any disk still has it. An owner that has compared clocks with a new incarnation of a vnode
//! accepts no row of a bounded counter from an earlier one any more, so nothing of the past arrives
//! later.
//!
//! *No total without its events.* The value of a row is a running total. A vnode enters a total
//! only if it has the version that the total was written over (`Vnode::lacks_increments`). So an
//! owner that has a total has all events that it sums up, and their records.
//!
//! *What was added is reserved at first* (`reserved`). An add that was retried through another
//! coordinator is there twice, and would make its rights twice. So the node neither spends nor
//! grants what it added until every owner is fully synced and holds the add durably, and this vnode
//! has seen all that they had seen at that time. From then on every owner recognises a retry, and a
//! duplicate that was made before is known here. Of the duplicates only the one with the smallest
//! dot is ever released. (An owner that is not fully synced may have lost a duplicate that it made
//! and that a third owner has.) Two sorts of own adds are reserved: those that still have an entry
//! in the event log, and those that are known to be duplicates. Every owner keeps the record that
//! tells of a duplicate add until that add is taken back.
//!
//! *A duplicate is taken back once, by the node that made it* (`duplicates`). An add is used up,
//! and a spend is added again, by an event that names the duplicate and so enters it in the record
//! of the operation, in one batch with the row. As with other counters every owner must hold both
//! durably first, or the one that counts could be lost with all owners that had it. Nobody else
//! writes the row. So while an owner is down the duplicate stays in the rows, and its rights are
//! out of reach. Readers get the rows as they will be without it.
//!
//! *Rights are granted by a row* (`grants`). An owner grants rights by an event of its own row, and
//! the other owner may spend them when the row has arrived. No message is a promise. Owners even
//! out their rights ahead of need (`even_out`), so that an unreachable owner holds no more than its
//! part. For a spend that finds too few, the node asks the other owners for some.
//!
//! *Rights of a node that has left are inherited* (`inherited`) by the first owner.
//!
//! *Reserved rights are released early when a spend waits for them.* Otherwise they are released
//! when the entry of the add is trimmed, within about 3 s. For a waiting spend the replica has
//! every owner sync the add and tell its clock; then the same rules release it
//! (`Vnode::release_added`).
//!
//! So at every moment the spends (duplicates too, less those taken back) are at most the released
//! adds, each counted once: the counter is never below 0 by what disks hold. What was only on lost
//! disks is lost: a spend that w owners acknowledged survives the loss of w - 1 of them.

mod duplicates;
mod even_out;
mod grants;
mod inherited;
mod own;
mod reserved;

use std::collections::BTreeSet;

use crate::base::event::{Effect, Event};
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::storage::{Source, SourceError, Stage};
use crate::partition::owners::{Clocks, Filling, FirstClocks};
use crate::partition::retries::{Increment, Record, Records};
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, bounded};
use crdt::{Dot, OpId};
use even_out::Uneven;
use reserved::Reserved;
use ring::NodeId;

pub(crate) use grants::{Holder, Shortage};
pub(crate) use inherited::Inheritance;
pub(crate) use own::OwnRights;

/// What a vnode remembers of bounded counters. The rights themselves are rows.
#[derive(Debug)]
pub(crate) struct BoundedCounters {
    /// The vnode's node, which has one row in each counter.
    node: u64,
    pub(crate) first_clocks: FirstClocks,
    reserved: Reserved,
    pub(crate) uneven: Uneven,
    /// The owner that inherits the rights of former owners. `None` while the owners change.
    pub(crate) first_owner: Option<NodeId>,
    /// What the other owners have told since then.
    pub(crate) heard_as_first_owner: Filling,
    /// How often rights have changed since the vnode started.
    changes: u64,
    /// The operations in bounded counters that had duplicates when the vnode started.
    duplicates_at_start: BTreeSet<OpId>,
    /// The operations with a duplicate that has not been taken back, each after its counter.
    counting_twice: BTreeSet<(KeyPrefix, OpId)>,
}

impl BoundedCounters {
    /// Begins without reserves. A start passes the logged events to [`Self::observe`].
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            node: node.0,
            first_clocks: FirstClocks::default(),
            reserved: Reserved::default(),
            uneven: Uneven::default(),
            first_owner: None,
            heard_as_first_owner: Filling::default(),
            changes: 0,
            duplicates_at_start: BTreeSet::new(),
            counting_twice: BTreeSet::new(),
        }
    }

    /// Completes a start: reserves the additions of the duplicates among the records.
    pub(crate) fn recover(
        mut self,
        records: &Records,
        source: &dyn Source,
    ) -> Result<Self, SourceError> {
        let stage = Stage::new(source);
        for id in records.duplicates.operations() {
            if let Some(record) = records.get(id, &stage)? {
                self.reserve_duplicates(id, &record);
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

    /// Is something reserved that was added to a counter?
    pub(crate) fn has_reserved(&self) -> bool {
        !self.reserved.is_empty()
    }

    /// Returns the events by which this node added what is reserved.
    pub(crate) fn own_reserved(&self) -> DotSet {
        let own = self.reserved.all_events();
        own.filter(|dot| dot.actor.node == self.node).collect()
    }

    /// Notes that a row is written.
    pub(crate) fn handle_row(&mut self, row: &RowKey) {
        self.changes += u64::from(row.leaf() == Leaf::Rights);
    }

    /// Notes an event. If it is one of this node's own row, what it adds is reserved, and what it
    /// takes back no longer is.
    pub(crate) fn observe(&mut self, event: &Event) {
        if event.row.leaf() != Leaf::Rights {
            return;
        }
        self.uneven.insert(event.row.prefix());
        match event.operation.map(|operation| operation.effect) {
            Some(Effect::Increment(amount)) if self.is_own(event) => {
                self.reserved.insert(event.row.clone(), event.dot, amount);
            }
            Some(Effect::TakenBack(application)) => self.release(&event.row, application.dot),
            Some(
                Effect::Increment(_) | Effect::Carried | Effect::Removal | Effect::Proposed(_),
            )
            | None => {}
        }
    }

    /// Reserves what duplicates of an operation added, until they are taken back. The event log may
    /// have forgotten them.
    pub(crate) fn reserve_duplicates(&mut self, id: OpId, record: &Record) {
        self.forget_operation(id, record);
        for increment in increments_of(record) {
            let counter = increment.row.prefix();
            for duplicate in record.applied.at_offset(increment.place).skip(1) {
                let row = counter.row(Leaf::Rights, &bounded::part(duplicate.actor.node));
                if record.taken_back.contains(&duplicate) {
                    self.release(&row, duplicate);
                } else {
                    let amount = increment.amount;
                    self.reserved.insert(row.clone(), duplicate, amount);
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

    /// Returns the operations that had duplicates when the vnode started, and forgets them.
    pub(crate) fn take_duplicates_at_start(&mut self) -> BTreeSet<OpId> {
        std::mem::take(&mut self.duplicates_at_start)
    }

    /// May a duplicate still count in the rows of some counter?
    pub(crate) fn may_count_twice(&self) -> bool {
        !self.counting_twice.is_empty()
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

    /// Notes that the event log forgets an event: what it added may be spent.
    pub(crate) fn handle_trimmed(&mut self, event: &Event) {
        if self.is_own(event) {
            self.release(&event.row, event.dot);
        }
    }

    /// Forgets what the duplicates of an operation have reserved: their counter is gone.
    pub(crate) fn release_duplicates(&mut self, record: &Record) {
        for increment in increments_of(record) {
            let counter = increment.row.prefix();
            for duplicate in record.applied.at_offset(increment.place).skip(1) {
                let row = counter.row(Leaf::Rights, &bounded::part(duplicate.actor.node));
                self.release(&row, duplicate);
            }
        }
    }

    /// Lets the node spend what it added by this event.
    pub(crate) fn release(&mut self, row: &RowKey, dot: Dot) {
        if self.reserved.remove(row, dot) {
            self.changes += 1;
            self.uneven.insert(row.prefix());
        }
    }

    /// Has the operation an increment of this node that some owner may not hold yet? Then a
    /// duplicate of it may still appear, and only the record can tell that it is one.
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
