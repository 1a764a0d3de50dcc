//! Storing hints, and the limits beyond which a stand-in refuses writes.

use crate::base::messages::{
    Again, Bundle, Change, Kept, PeerRequest, Pull, PullKey, Pulled, Refusal, Replicate,
};
use crate::base::storage::{SourceError, Stage};
use crate::node::batch::WriteError;
use crate::node::repair::hints::Hints;
use crate::node::repair::hints::store::{HintStore, StoreSetup, StoreSize};
use crate::node::replication::HintConfig;
use crate::vnode::core::{Command, Conditions, Limits, Sending, Written};
use crdt::Hlc;
use crdt::kinds::Leaf;
use ring::VnodeId;

/// The result of a request to store a hint.
#[derive(Debug)]
pub(super) enum KeepResult {
    /// The hint is stored. Holds the events that the hint store generated in response.
    Kept(Vec<Change>),
    /// The hint store lacks events, which this request pulls from the sender.
    Lacks(PeerRequest),
    /// Nothing has changed.
    Refused(Refusal),
}

impl Hints {
    /// Stores a coordinator's write as a hint. Rights of bounded counters are refused.
    pub(super) fn keep(
        &mut self,
        hlc: Hlc,
        setup: StoreSetup,
        kept: &Kept,
        stage: &mut Stage<'_>,
    ) -> KeepResult {
        let id = setup.id;
        let events = match kept {
            Kept::Changes(replicate) => replicate.changes.len(),
            Kept::Again(again) => usize::try_from(again.dots.len()).unwrap_or(usize::MAX),
        };
        let is_right = |change: &Change| change.event.row.leaf() == Leaf::Rights;
        if let Kept::Changes(replicate) = kept
            && replicate.changes.iter().any(is_right)
        {
            return KeepResult::Refused(Refusal::Malformed);
        }
        if let Err(refusal) = self.check_limits(id, events, hlc) {
            return KeepResult::Refused(refusal);
        }
        let kept = self.store_kept(hlc, setup, kept, stage);
        let kept = self.changed(id, kept);
        kept.unwrap_or_else(KeepResult::Refused)
    }

    fn store_kept(
        &mut self,
        hlc: Hlc,
        setup: StoreSetup,
        kept: &Kept,
        stage: &mut Stage<'_>,
    ) -> Result<KeepResult, SourceError> {
        let id = setup.id;
        let Some(store) = self.open(hlc, setup, stage)? else {
            return Ok(KeepResult::Refused(Refusal::Storage));
        };
        match kept {
            Kept::Changes(Replicate { changes, .. }) => {
                if let Some(prefix) = store.vnode.lacks_increments(changes) {
                    return Ok(KeepResult::Lacks(PeerRequest::PullKey(PullKey {
                        vnode: id,
                        incarnation: store.vnode.actor().nonce,
                        prefix,
                        have: store.vnode.clock().clone(),
                    })));
                }
                let received =
                    store.change(stage, |vnode, stage| vnode.receive(hlc, changes, stage));
                received.map(KeepResult::Kept)
            }
            Kept::Again(Again { dots, .. }) => {
                let want = dots.difference(store.vnode.clock().dots());
                if want.is_empty() {
                    return Ok(KeepResult::Kept(Vec::new()));
                }
                Ok(KeepResult::Lacks(PeerRequest::Pull(Pull {
                    vnode: id,
                    incarnation: store.vnode.actor().nonce,
                    want,
                    have: store.vnode.clock().clone(),
                    need: None,
                })))
            }
        }
    }

    /// Stores the coordinator's reply to [`KeepResult::Lacks`]. A partial reply is refused, because
    /// the totals in its rows would include increments that are still missing.
    pub(super) fn complete(
        &mut self,
        hlc: Hlc,
        pulled: &Pulled,
        stage: &mut Stage<'_>,
    ) -> KeepResult {
        let Pulled { vnode, bundle, .. } = pulled;
        if let Err(refusal) = self.check_limits(*vnode, bundle.events.len(), hlc) {
            return KeepResult::Refused(refusal);
        }
        let store = self.stores.get_mut(vnode);
        let same = store.filter(|store| store.vnode.actor().nonce == pulled.incarnation);
        let Some(store) = same.filter(|_| !pulled.more && !has_rights(bundle)) else {
            return KeepResult::Refused(Refusal::Behind);
        };
        let absorbed = store.change(stage, |vnode, stage| vnode.absorb(hlc, bundle, stage));
        let absorbed = self.changed(*vnode, absorbed);
        absorbed.map_or_else(KeepResult::Refused, KeepResult::Kept)
    }

    /// Accepts a client's write for which no owner can be reached, under the store's own actor.
    ///
    /// # Errors
    /// The write was refused, and nothing is staged.
    pub(super) fn write(
        &mut self,
        hlc: Hlc,
        setup: StoreSetup,
        command: &Command,
        limits: &Limits,
        conditions: &Conditions,
        stage: &mut Stage<'_>,
    ) -> Result<Written, WriteError> {
        let id = setup.id;
        self.check_limits(id, 1, hlc).map_err(WriteError::Refused)?;
        let written = self.open(hlc, setup, stage).and_then(|store| {
            let written = store.map(|store| {
                store.change(stage, |vnode, stage| {
                    vnode.write(hlc, command, limits, conditions, stage)
                })
            });
            written.transpose()
        });
        let written = self.changed(id, written).map_err(WriteError::Refused)?;
        let written = written.ok_or(WriteError::Refused(Refusal::Storage))?;
        let mut written = written.map_err(WriteError::Rejected)?;
        written.at_ms = hlc.milliseconds();
        // The coordinator counts this store as a copy, so a retry succeeds only if the original
        // events are logged here.
        let is_kept = match &written.sending {
            Sending::Again(dots) => self.holds(id, dots.iter()),
            Sending::Held(_) => false,
            Sending::Changes(_) | Sending::Nothing => true,
        };
        if !is_kept {
            return Err(WriteError::Refused(Refusal::Behind));
        }
        Ok(written)
    }

    /// Checks that the vnode's hint store is usable, and that `events` more events are within the
    /// limits on count, size and age.
    fn check_limits(&self, id: VnodeId, events: usize, now: Hlc) -> Result<(), Refusal> {
        if self.stores.contains(id) && self.stores.get(&id).is_none() {
            return Err(Refusal::Storage);
        }
        let HintConfig {
            events: max_events,
            bytes: max_bytes,
            age_ms: max_age_ms,
            ..
        } = self.config;
        let (kept, bytes) = self.total();
        let stores = self.stores.values();
        let oldest = stores.map(|store| store.size.since_ms).min();
        let age_ms = oldest.map_or(0, |since| now.milliseconds().saturating_sub(since));
        let kept = kept.saturating_add(u64::try_from(events).unwrap_or(u64::MAX));
        if kept > max_events || bytes >= max_bytes || age_ms > max_age_ms {
            return Err(Refusal::HintsFull);
        }
        Ok(())
    }

    /// Returns the vnode's hint store, creating one if necessary; `None` if the store is out of
    /// use. Also loads a store that exists on disk but was missed at startup.
    fn open(
        &mut self,
        hlc: Hlc,
        setup: StoreSetup,
        stage: &mut Stage<'_>,
    ) -> Result<Option<&mut HintStore>, SourceError> {
        let id = setup.id;
        if !self.stores.contains(id) {
            let stored = StoreSize::of(id, stage)?;
            let size = stored.unwrap_or_else(|| StoreSize::since(hlc.milliseconds()));
            let mut store = HintStore::load(setup, size, stage)?;
            if stored.is_none() {
                store.create(stage)?;
            }
            self.stores.serve(id, store);
        }
        Ok(self.stores.get_mut(&id))
    }
}

fn has_rights(bundle: &Bundle) -> bool {
    let mut rows = bundle.rows.iter();
    rows.any(|keyed| keyed.key.leaf() == Leaf::Rights)
}
