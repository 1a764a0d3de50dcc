//! Views of the vnodes, with which the network thread reads rows and their clock atomically,
//! without the committer.
//!
//! ```text
//!   committer   number odd | engine.write | clock, catching up, number even
//!   reader      number ----------- clock, rows ------------ number
//!               even                                        the same: they belong together
//! ```
//!
//! If the number is odd, or has changed after the read, the reader tries again a few times. Then it
//! sends the read to the committer. A clock newer than the row would turn a new write into a
//! delete. An older one would make a deleted sibling reappear.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering, fence};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use rustc_hash::FxHashMap;

use crate::protocol::messages::{ReadRows, Refusal, RowsRead};
use crate::protocol::replica::Replica;
use crate::protocol::storage::{Source, SourceError};
use crate::protocol::vnode::clears::Clears;
use crate::protocol::vnode::{Limits, Vnode, select};
use crdt::Clock;
use ring::VnodeId;

/// The views of all vnodes of a node. The committer updates them.
#[derive(Debug, Default)]
pub(crate) struct Views {
    vnodes: RwLock<FxHashMap<VnodeId, Arc<VnodeView>>>,
}

/// The view of one vnode.
#[derive(Debug, Default)]
struct VnodeView {
    /// Incremented at the beginning and at the end of every commit, so it is odd during a commit.
    number: AtomicU64,
    shown: Mutex<Shown>,
}

#[derive(Clone, Debug, Default)]
struct Shown {
    bases: Clock,
    clears: Arc<Clears>,
    catching_up: bool,
}

impl VnodeView {
    fn begin(&self) {
        // After a failed batch the number is odd already, and stays odd.
        self.number.fetch_or(1, Ordering::SeqCst);
    }
}

impl Views {
    /// A batch that changes these vnodes is about to be written.
    pub(crate) fn begin(&self, touched: &[VnodeId]) {
        let views = self.vnodes.read().unwrap_or_else(PoisonError::into_inner);
        for view in touched.iter().filter_map(|id| views.get(id)) {
            view.begin();
        }
    }

    /// The store is about to be reopened. It may show older rows then than the published clocks, so
    /// only the committers read them until their vnodes have restarted.
    pub(crate) fn begin_all(&self) {
        let views = self.vnodes.read().unwrap_or_else(PoisonError::into_inner);
        views.values().for_each(|view| view.begin());
    }

    /// The batch is written: publishes the new state of a vnode.
    pub(crate) fn publish(&self, vnode: &Vnode) {
        let bases = Clock::of(vnode.clock().dots().bases());
        self.show(
            vnode.id(),
            Shown {
                bases,
                clears: Arc::clone(vnode.clears()),
                catching_up: vnode.is_catching_up(),
            },
        );
    }

    /// After a failure: publishes the restarted vnodes, and removes all others of their shard.
    pub(crate) fn replace(&self, replica: &Replica) {
        let mut kept = BTreeSet::new();
        for vnode in replica.vnodes() {
            self.publish(vnode);
            kept.insert(vnode.id());
        }
        let mut views = self.vnodes.write().unwrap_or_else(PoisonError::into_inner);
        views.retain(|id, _| kept.contains(id) || !replica.shard().has(*id));
    }

    /// Publishes whether the vnode is catching up, which can change without a write. Returns it.
    pub(crate) fn refresh(&self, vnode: &Vnode) -> bool {
        let catching_up = vnode.is_catching_up();
        let views = self.vnodes.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(view) = views.get(&vnode.id()) {
            view.shown
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .catching_up = catching_up;
        }
        catching_up
    }

    /// Reads rows and the clock that belongs to them. Returns `None` when the committer has to do
    /// it: the vnode has no view or is written all the time, or the request wants the whole clock
    /// or a durable answer.
    pub(crate) fn read(
        &self,
        read: &ReadRows,
        limits: &Limits,
        source: &dyn Source,
    ) -> Option<RowsWithClock> {
        if read.whole_clock || read.durable.is_some() {
            return None;
        }
        let view = {
            let views = self.vnodes.read().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(views.get(&read.vnode)?)
        };
        for _ in 0..ATTEMPTS {
            let before = view.number.load(Ordering::SeqCst);
            if before % 2 == 1 {
                continue;
            }
            let shown = view
                .shown
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone();
            let rows = select(source, read, &shown.clears, limits);
            fence(Ordering::SeqCst);
            if view.number.load(Ordering::SeqCst) == before {
                return Some(rows.map(|rows| {
                    rows.map(|selected| selected.answer(read, shown.bases, shown.catching_up))
                }));
            }
        }
        None
    }

    fn show(&self, id: VnodeId, shown: Shown) {
        let known = {
            let views = self.vnodes.read().unwrap_or_else(PoisonError::into_inner);
            views.get(&id).map(Arc::clone)
        };
        match known {
            Some(view) => {
                let number = view.number.load(Ordering::SeqCst);
                *view.shown.lock().unwrap_or_else(PoisonError::into_inner) = shown;
                // The next even number, also if no batch was begun.
                view.number.store((number | 1) + 1, Ordering::SeqCst);
            }
            None => {
                let view = VnodeView {
                    number: AtomicU64::new(0),
                    shown: Mutex::new(shown),
                };
                let mut views = self.vnodes.write().unwrap_or_else(PoisonError::into_inner);
                views.insert(id, Arc::new(view));
            }
        }
    }
}

/// Rows and their clock. The outer error is that of the store. The inner one refuses the request.
pub(crate) type RowsWithClock = Result<Result<RowsRead, Refusal>, SourceError>;

/// The attempts of a reader before it turns to the committer.
const ATTEMPTS: usize = 3;
