//! Tracks the age of the long passes over the store, and bookmarks their positions for restarts.
//!
//! A pass over a large store takes hours. If every start began at the first row, a node that
//! restarts daily might never reach the last row.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::VnodeManager;
use crate::base::storage::{Source, Table};
use crate::node::batch::Batch;
use common::time::Time;
use ring::VnodeId;

#[derive(Debug, Default)]
pub(super) struct Passes {
    /// When to store the bookmarks next. `None` until the stored bookmarks have been loaded.
    store_at: Option<Time>,
    /// When the sweep for expired versions last reached the end of each vnode, or was not needed.
    pub(super) swept: BTreeMap<VnodeId, Time>,
}

/// Stored as MessagePack. Bookmarks that cannot be read only let the passes start over.
#[derive(Debug, Serialize, Deserialize)]
struct Bookmarks {
    checksums: VnodeId,
    comparison: Option<VnodeId>,
    expiry: Vec<(VnodeId, u64)>,
}

impl VnodeManager {
    /// Reads the bookmarks once, and stores them every minute.
    pub(super) fn update_bookmarks(&mut self, batch: &mut Batch<'_>) {
        let now = batch.now.time;
        if self.vnodes.count() == 0 || self.passes.store_at.is_some_and(|at| now < at) {
            return;
        }
        let idle = self.vnodes.values().filter(|vnode| !vnode.may_expire());
        self.passes
            .swept
            .extend(idle.map(|vnode| (vnode.id(), now)));
        let key = [&b"passes"[..], &(self.shard().index() as u64).to_be_bytes()].concat();
        if self
            .passes
            .store_at
            .replace(now.after(STORE_EVERY))
            .is_none()
        {
            let stored = batch.stage.get(Table::Meta, &key).ok().flatten();
            if let Some(bookmarks) = stored.and_then(|bytes| rmp_serde::from_slice(&bytes).ok()) {
                self.resume(bookmarks);
            }
        } else if let Some(bookmarks) = self.bookmarks() {
            batch
                .stage
                .put(Table::Meta, key, wire::encode_own(&bookmarks));
        }
    }

    /// Returns the positions of the passes. `None` unless the scrub pass is partway through a
    /// vnode, so that a small store causes no writes while idle.
    fn bookmarks(&self) -> Option<Bookmarks> {
        Some(Bookmarks {
            checksums: self.vnodes.pass.current()?,
            comparison: self.scrub.last_vnode(),
            expiry: self
                .vnodes
                .values()
                .filter_map(|vnode| Some((vnode.id(), vnode.swept_token()?)))
                .collect(),
        })
    }

    fn resume(&mut self, bookmarks: Bookmarks) {
        self.vnodes.pass.resume_at(bookmarks.checksums);
        self.scrub.resume_at(bookmarks.comparison);
        for (id, token) in bookmarks.expiry {
            if let Some(vnode) = self.vnodes.get_mut(&id) {
                vnode.resume_sweep(token);
            }
        }
    }

    /// Returns, for each job, the longest time that any vnode has gone without a completed pass.
    pub fn pass_ages(&self, now: Time) -> BTreeMap<&'static str, Duration> {
        let expiring = self.vnodes.values().filter(|vnode| vnode.may_expire());
        let expiry = expiring.map(|vnode| {
            self.passes
                .swept
                .get(&vnode.id())
                .copied()
                .unwrap_or_default()
        });
        let records = self
            .vnodes
            .values()
            .filter_map(|vnode| vnode.records_swept_at());
        let oldest = [
            ("expiry", expiry.min()),
            ("records", records.min()),
            ("checksums", Some(self.vnodes.pass.completed)),
        ];
        oldest
            .map(|(job, at)| (job, now.since(at.unwrap_or(now))))
            .into()
    }
}

/// A restart repeats at most this much of a pass, which is little beside the hours that a pass can
/// take. A shorter interval would only add writes.
const STORE_EVERY: Duration = Duration::from_secs(60);
