//! Missing causes: events that are not here, although rows here already show their effects.
//!
//! A row from another owner lacks the versions that were removed there. The sender includes the
//! removal events that are still in its log, but trimmed removals arrive only at the end of a full
//! sync. Until then, this vnode's clock has the removed version's dot and not the removal's. If
//! every disk with the removal is lost meanwhile, an owner that still shows the version has the
//! same clock as this vnode. With nothing to pull, the two would never converge.
//!
//! So the batch that stores such rows also stores the dots of the events that the rows may reflect:
//! the *missing causes*. An owner that copies rows from this vnode inherits the missing causes too.
//!
//! ```text
//!   rows arrive without some of their events   the dots of these are stored
//!   the events arrive                          the dots are deleted
//!   no owner has the events any more           the vnode puts a no-op into its clock:
//!                                              one dot of its own, without a row or a log entry
//! ```
//!
//! A dot without a log entry reaches other owners only by a full sync. So the no-op forces each
//! owner to copy this vnode's rows, and with these the removals. Until then, the no-op may be among
//! that owner's own missing causes.
//!
//! The vnode remembers a no-op until it is durable at every owner. If the vnode is damaged before
//! that, nobody must wait for another owner to have the no-op (`Remains`).
//!
//! ```text
//!   meta "borrowed"   the missing causes | the no-ops, left out if there are none
//! ```

use std::collections::BTreeMap;

use crate::base::keys::missing_causes_key;
use crate::base::messages::Bundle;
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::{Mutant, is_active};
use crate::vnode::owners::{Owners, PeerView};
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use crdt::{Clock, Dot};
use ring::VnodeId;

/// The missing causes of a vnode.
#[derive(Debug)]
pub(crate) struct MissingCauses {
    vnode: VnodeId,
    /// May include events that have arrived since.
    causes: DotSet,
    /// No-ops that some owner may not hold durably yet.
    no_ops: DotSet,
    /// The trimmed events that senders of rows have, by the sender's incarnation. A sender's last
    /// report of its clock may be older than these events.
    held: BTreeMap<u64, DotSet>,
}

impl MissingCauses {
    pub(crate) fn recover(vnode: VnodeId, source: &dyn Source) -> Result<Self, SourceError> {
        let key = missing_causes_key(vnode);
        let stored = source.get(Table::Meta, &key)?;
        let decoded = stored.map(|stored| decode(&stored)).transpose();
        let decoded = decoded.map_err(|error| SourceError::corrupt(&key, error))?;
        let (causes, no_ops) = decoded.unwrap_or_default();
        Ok(Self {
            vnode,
            causes,
            no_ops,
            held: BTreeMap::new(),
        })
    }

    /// The no-ops that some owner may not hold durably yet.
    pub(crate) fn no_ops(&self) -> &DotSet {
        &self.no_ops
    }

    /// Returns true if no cause is left to resolve, and no no-op to forget.
    pub(crate) fn is_empty(&self) -> bool {
        self.causes.is_empty() && self.no_ops.is_empty()
    }

    /// Returns the causes that `clock` still lacks.
    pub(crate) fn missing(&self, clock: &Clock) -> DotSet {
        self.causes.difference(clock.dots())
    }

    /// Adds the events that a bundle's rows may reflect. The events that came with these rows are
    /// not in `clock` yet, and so may be added too.
    pub(crate) fn add(&mut self, bundle: &Bundle, clock: &Clock, stage: &mut Stage<'_>) {
        let missing = bundle.missing_causes.difference(clock.dots());
        let held = missing.intersection(&bundle.trimmed);
        if !held.is_empty() && !is_active(Mutant::CausesLostByOldReport) {
            self.held.insert(bundle.sender, held);
        }
        if !self.causes.covers(&missing) {
            self.causes.join(&missing);
            self.store(stage);
        }
    }

    /// Deletes the missing causes once all have arrived or are lost. Causes are lost if every owner
    /// has reported (`have_all_told`), and no owner has any. Then `next` becomes a no-op that
    /// replaces the lost causes. Returns true if the caller must add `next` to the clock.
    pub(crate) fn resolve(
        &mut self,
        next: Dot,
        clock: &Clock,
        owners: &Owners,
        have_all_told: bool,
        stage: &mut Stage<'_>,
    ) -> bool {
        self.forget_no_ops(owners, stage);
        if self.causes.is_empty() {
            return false;
        }
        let missing = self.missing(clock);
        let has_some = |events: &DotSet| missing.difference(events) != missing;
        let holds_some = |view: &PeerView| {
            let held = view.latest_incarnation().and_then(|it| self.held.get(&it));
            has_some(view.clock().dots()) || held.is_some_and(has_some)
        };
        let may_arrive = !have_all_told || owners.peers().any(|(_, view)| holds_some(view));
        if !missing.is_empty() && may_arrive {
            return false;
        }
        self.causes = DotSet::default();
        self.held.clear();
        if !missing.is_empty() {
            debug_assert!(!clock.contains(next), "a no-op takes an unused dot");
            self.no_ops.insert(next);
        }
        self.store(stage);
        !missing.is_empty()
    }

    /// Forgets the no-ops that every owner holds durably.
    fn forget_no_ops(&mut self, owners: &Owners, stage: &mut Stage<'_>) {
        if self.no_ops.is_empty() {
            return;
        }
        let lacking = self.no_ops.difference(&owners.durable_everywhere());
        if lacking != self.no_ops {
            self.no_ops = lacking;
            self.store(stage);
        }
    }

    fn store(&self, stage: &mut Stage<'_>) {
        let key = missing_causes_key(self.vnode);
        if self.is_empty() {
            stage.delete(Table::Meta, key);
            return;
        }
        let mut encoder = Encoder::with_capacity(64);
        self.causes.encode(&mut encoder);
        if !self.no_ops.is_empty() {
            self.no_ops.encode(&mut encoder);
        }
        stage.put(Table::Meta, key, encoder.finish());
    }
}

/// Decodes the missing causes and the no-ops.
fn decode(stored: &[u8]) -> Result<(DotSet, DotSet), DecodeError> {
    let mut decoder = Decoder::new(stored);
    let causes = DotSet::decode(&mut decoder)?;
    let no_ops = if decoder.rest().is_empty() {
        DotSet::default()
    } else {
        DotSet::decode(&mut decoder)?
    };
    decoder.finish().map(|()| (causes, no_ops))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Bundle, MissingCauses};
    use crate::base::storage::Stage;
    use crate::base::storage::empty::EmptyStore;
    use crate::vnode::owners::{CatchUp, Owners};
    use crdt::{Actor, Clock, Dot};
    use ring::{PartitionId, ReplicaCount, VnodeId};

    const ID: VnodeId = VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    };

    fn dot(node: u64) -> Dot {
        Dot::new(Actor { node, nonce: 1 }, 1)
    }

    fn clock(dot: Dot) -> Clock {
        let mut clock = Clock::default();
        clock.insert(dot);
        clock
    }

    /// A vnode without other owners, so that nobody else can have the events that it misses.
    fn alone() -> Owners {
        let mut owners = Owners::new(Clock::default(), CatchUp::new(false, false));
        owners.set_peers(&BTreeSet::new());
        owners
    }

    fn bundle(cause: Dot) -> Bundle {
        Bundle {
            missing_causes: clock(cause).dots().clone(),
            ..Bundle::default()
        }
    }

    #[test]
    fn causes_that_arrive_are_not_replaced() {
        let mut stage = Stage::new(&EmptyStore);
        let mut causes = MissingCauses::recover(ID, &EmptyStore).unwrap();
        causes.add(&bundle(dot(2)), &Clock::default(), &mut stage);
        assert!(causes.missing(&Clock::default()).contains(dot(2)));
        let arrived = clock(dot(2));
        assert!(!causes.resolve(dot(1), &arrived, &alone(), true, &mut stage));
        assert!(causes.missing(&Clock::default()).is_empty());
    }

    #[test]
    fn lost_causes_get_a_no_op_when_every_owner_has_reported_its_clock() {
        let mut stage = Stage::new(&EmptyStore);
        let mut causes = MissingCauses::recover(ID, &EmptyStore).unwrap();
        let here = Clock::default();
        let owners = alone();
        causes.add(&bundle(dot(2)), &here, &mut stage);
        assert!(!causes.resolve(dot(1), &here, &owners, false, &mut stage));
        assert!(causes.resolve(dot(1), &here, &owners, true, &mut stage));
        // The store has the no-op until every owner holds it durably.
        let stored = MissingCauses::recover(ID, &stage).unwrap();
        assert!(stored.no_ops().contains(dot(1)));
        assert!(stored.missing(&here).is_empty());
        let mut durable = alone();
        durable.set_durable(&clock(dot(1)));
        assert!(!causes.resolve(dot(1), &here, &durable, true, &mut stage));
        assert!(causes.no_ops().is_empty());
    }
}
