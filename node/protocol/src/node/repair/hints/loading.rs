//! Loading hint stores, and handling read errors. An error affects only the hints of one vnode.
//!
//! Owners also get these writes from each other, so no owner has to wait for a hint store. A
//! damaged store stays on disk, but neither accepts nor delivers hints until the node restarts.
//!
//! Other read errors may be transient. A failed delivery is retried after the next comparison. A
//! hint store is taken out of use once the error is permanent, or if the error interrupted a
//! change, which leaves the in-memory state half updated. Housekeeping then retries loading the
//! store indefinitely, with growing pauses ([`Backoff`]).

use crate::base::messages::Refusal;
use crate::base::storage::{Source, SourceError};
use crate::node::lifecycle::{Backoff, Slots};
use crate::node::repair::hints::Hints;
use crate::node::repair::hints::store::{self, HintStore, StoreSetup, StoreSize};
use ring::VnodeId;

/// The table of hints could not be read completely.
#[derive(Debug)]
pub(super) struct ListError {
    reason: String,
    backoff: Backoff,
}

impl Hints {
    /// Returns the damaged hint stores, each with a description of the damage.
    pub fn damaged(&self) -> impl Iterator<Item = (VnodeId, &str)> {
        let damaged = self.stores.damaged();
        damaged.map(|(id, reason)| (id, reason.as_str()))
    }

    /// Returns the hint stores that are out of use because of a read error, each with the error.
    pub fn unreadable(&self) -> impl Iterator<Item = (VnodeId, &str)> {
        let unreadable = self.stores.unreadable();
        unreadable.map(|(id, unreadable)| (id, unreadable.reason()))
    }

    /// Returns the error that may have hidden some hint stores during loading. Hints in a hidden
    /// store are not delivered until the store is found. All readable stores work as usual.
    pub fn list_error(&self) -> Option<&str> {
        self.list_error.as_ref().map(|error| &*error.reason)
    }

    /// Discards the in-memory state, and loads all hint stores from the hints table.
    pub(super) fn load(
        &mut self,
        source: &dyn Source,
        setup: &mut dyn FnMut(VnodeId) -> StoreSetup,
    ) {
        self.stores = Slots::default();
        self.are_loaded = true;
        self.list_error = None;
        self.asked.clear();
        self.load_new(source, setup);
    }

    /// Retries the failed loads whose backoff has expired.
    pub(super) fn retry(
        &mut self,
        source: &dyn Source,
        setup: &mut dyn FnMut(VnodeId) -> StoreSetup,
    ) {
        let now = self.now;
        let retries = self.stores.retries();
        let due = retries.filter(|(_, backoff)| backoff.next_read() <= now);
        for id in due.map(|(id, _)| id).collect::<Vec<_>>() {
            self.load_store(id, source, setup);
        }
        let list_error = self.list_error.as_ref();
        if list_error.is_some_and(|error| error.backoff.next_read() <= now) {
            self.load_new(source, setup);
        }
    }

    /// Loads the hint stores that are not known yet.
    fn load_new(&mut self, source: &dyn Source, setup: &mut dyn FnMut(VnodeId) -> StoreSetup) {
        let (found, failed) = store::list(source);
        for id in found {
            if self.shard.has(id) && !self.stores.contains(id) {
                self.load_store(id, source, setup);
            }
        }
        let before = self.list_error.take();
        self.list_error = failed.map(|error| {
            let mut backoff = before.map_or_else(Backoff::default, |before| before.backoff);
            backoff.count(self.now);
            let reason = error.to_string();
            ListError { reason, backoff }
        });
    }

    fn load_store(
        &mut self,
        id: VnodeId,
        source: &dyn Source,
        setup: &mut dyn FnMut(VnodeId) -> StoreSetup,
    ) {
        let loaded = StoreSize::of(id, source).and_then(|size| {
            let loaded = size.map(|size| HintStore::load(setup(id), size, source));
            loaded.transpose()
        });
        match loaded {
            Ok(Some(store)) => self.stores.serve(id, store),
            Ok(None) => self.stores.remove(id),
            Err(error) => self.take_out_of_use(id, &error),
        }
    }

    fn take_out_of_use(&mut self, id: VnodeId, error: &SourceError) {
        let reason = error.to_string();
        if let SourceError::Unreadable { .. } = error {
            self.stores.set_unreadable(id, reason, None);
            self.count_failure(id);
        } else {
            self.stores.set_damaged(id, reason);
        }
    }

    fn count_failure(&mut self, id: VnodeId) {
        if let Some(backoff) = self.stores.backoff(id) {
            backoff.count(self.now);
        }
    }

    /// Resets a hint store's backoff after a successful read.
    pub(super) fn handle_read(&mut self, id: VnodeId) {
        if let Some(backoff) = self.stores.backoff(id) {
            *backoff = Backoff::default();
        }
    }

    /// Notes that a hint store could not be read. A read changes nothing, so the store stays in use
    /// until the error is permanent.
    pub(super) fn handle_read_error(&mut self, id: VnodeId, error: &SourceError) {
        if let SourceError::Unreadable { .. } = error {
            self.count_failure(id);
            let backoff = self.stores.backoff(id);
            if backoff.is_some_and(|backoff| !backoff.is_permanent()) {
                return;
            }
        }
        self.take_out_of_use(id, error);
    }

    /// Turns an error in the middle of a change into a refusal. Nothing was staged, but the
    /// in-memory state may be half updated, so the hint store is out of use until reloaded.
    pub(super) fn changed<T>(
        &mut self,
        id: VnodeId,
        changed: Result<T, SourceError>,
    ) -> Result<T, Refusal> {
        match changed {
            Ok(changed) => {
                self.handle_read(id);
                Ok(changed)
            }
            Err(error) => {
                self.take_out_of_use(id, &error);
                Err(Refusal::Storage)
            }
        }
    }
}
