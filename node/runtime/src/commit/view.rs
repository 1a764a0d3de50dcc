//! Views of the vnodes, with which the network thread reads rows and their clock atomically,
//! without the committer.
//!
//! ```text
//!   committer   number odd | engine.write | clock, catching up, number even
//!   reader      number ----------- clock, rows ------------ number
//!               even                                        the same: they belong together
//! ```
//!
//! If the number is odd, or has changed after the read of a small row, the reader tries again a few
//! times. Then it sends the read to the committer. A clock newer than the row would turn a new
//! write into a delete. An older one would make a deleted sibling reappear.
//!
//! Other reads take too long to be repeated, or to hold up the committer. A reader thread takes a
//! snapshot of the store for them, and the number has to stay the same only until it has that.
//!
//! A monotonic read may show only what is as durable as it asks. So batches are counted, and a view
//! says after which batch it was published. If no such barrier has followed, the committer answers.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering, fence};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::thread;
use std::time::Duration;

use rustc_hash::FxHashMap;

use super::barriers::Barriers;
use crdt::Clock;
use crdt::kinds::Leaf;
use protocol::messages::{ReadRows, Selection};
use protocol::server::RowsWithClock;
use protocol::storage::Source;
use protocol::vnode::clears::Clears;
use protocol::vnode::{Limits, Selected, Vnode, select};
use protocol::vnode_manager::VnodeManager;
use ring::VnodeId;
use store::Engine;

/// The views of all vnodes of a node. The committer updates them.
#[derive(Debug, Default)]
pub(crate) struct Views {
    vnodes: RwLock<FxHashMap<VnodeId, Arc<VnodeView>>>,
    pub(super) barriers: Barriers,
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
    /// The whole clock, if it has events beyond its bases.
    with_gaps: Option<Arc<Clock>>,
    /// How many batches had been written.
    written: u64,
    clears: Arc<Clears>,
    catching_up: bool,
    has_duplicate_rights: bool,
    has_missing_causes: bool,
}

impl VnodeView {
    fn begin(&self) {
        // After a failed batch the number is odd already, and stays odd.
        self.number.fetch_or(1, Ordering::SeqCst);
    }

    /// Returns the sequence number and the published state, unless a commit is under way.
    fn look(&self) -> Option<(u64, Shown)> {
        let number = self.number.load(Ordering::SeqCst);
        let shown = || self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        number.is_multiple_of(2).then(|| (number, shown().clone()))
    }

    /// Whether no commit has begun since `look` returned this number.
    fn is_at(&self, number: u64) -> bool {
        fence(Ordering::SeqCst);
        self.number.load(Ordering::SeqCst) == number
    }
}

impl Shown {
    /// Returns `None` for a reply that only the committer can correct or complete.
    fn read(self, read: &ReadRows, limits: &Limits, source: &dyn Source) -> Option<RowsWithClock> {
        if self.has_missing_causes && read.needs_missing_causes() {
            return None;
        }
        let rows = select(source, read, &self.clears, limits);
        if let (true, Ok(Ok(selected))) = (self.has_duplicate_rights, &rows)
            && selected
                .rows
                .iter()
                .any(|row| row.key.leaf() == Leaf::Rights)
        {
            return None;
        }
        let whole = self.with_gaps.filter(|_| read.whole_clock);
        let clock = whole.map_or(self.bases, Arc::unwrap_or_clone);
        let answer = |selected: Selected| selected.answer(read, clock, self.catching_up);
        Some(rows.map(|rows| rows.map(answer)))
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

    /// Invalidates all views before the store is reopened. The store may then have rows older than
    /// the published clocks, so only the committers read until their vnodes have restarted.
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
                with_gaps: (!bases.covers(vnode.clock())).then(|| Arc::new(vnode.clock().clone())),
                written: self.barriers.written(),
                bases,
                clears: Arc::clone(vnode.clears()),
                catching_up: vnode.is_catching_up(),
                has_duplicate_rights: vnode.has_duplicate_rights(),
                has_missing_causes: !vnode.missing_causes().is_empty(),
            },
        );
    }

    /// After a failure: publishes the restarted vnodes, and removes all others of their shard.
    pub(crate) fn replace(&self, manager: &VnodeManager) {
        let mut kept = BTreeSet::new();
        for vnode in manager.vnodes() {
            self.publish(vnode);
            kept.insert(vnode.id());
        }
        let mut views = self.vnodes.write().unwrap_or_else(PoisonError::into_inner);
        views.retain(|id, _| kept.contains(id) || !manager.shard().has(*id));
    }

    /// Publishes and returns whether the vnode is catching up, which can change without a write.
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

    /// Reads rows and the clock that belongs to them. Returns `None` if a write came between, the
    /// vnode has no view, or the answer would be less durable than the request wants.
    pub(crate) fn read(
        &self,
        read: &ReadRows,
        limits: &Limits,
        source: &dyn Source,
    ) -> Option<RowsWithClock> {
        let view = self.view_of(read.vnode)?;
        for (number, shown) in (0..ATTEMPTS).filter_map(|_| view.look()) {
            let written = shown.written;
            let rows = shown.read(read, limits, source);
            // A read that selects no rows cannot be inconsistent with the clock.
            if view.is_at(number) || read.selection.is_empty() {
                return rows.filter(|_| self.is_durable(written, read));
            }
            if may_be_long(read, source) {
                break;
            }
        }
        None
    }

    /// Reads as [`Views::read`] does, but is not disturbed by writes. It waits for a commit that is
    /// under way, so it is not for the network thread.
    pub(crate) fn read_waiting(
        &self,
        read: &ReadRows,
        limits: &Limits,
        engine: &dyn Engine,
    ) -> Option<RowsWithClock> {
        // A snapshot would not bring the row into the cache.
        if matches!(read.selection, Selection::Row(_))
            && let Some(rows) = self.read(read, limits, engine)
        {
            return Some(rows);
        }
        let view = self.view_of(read.vnode)?;
        for _ in 0..LOOKS {
            let mut rows = None;
            if let Some((number, shown)) = view.look() {
                engine.read_snapshot(&mut |snapshot| {
                    let is_same = view.is_at(number);
                    rows = is_same.then(|| {
                        // Read even if the result is discarded: the committer then finds the rows
                        // in memory.
                        let rows = shown.clone().read(read, limits, snapshot);
                        rows.filter(|_| self.is_durable(shown.written, read))
                    });
                });
            }
            if let Some(rows) = rows {
                return rows;
            }
            thread::sleep(LOOK_EVERY);
        }
        None
    }

    /// Whether a read that [`Views::read`] has given up should go to [`Views::read_waiting`] rather
    /// than to the committer.
    pub(crate) fn is_worth_waiting(&self, read: &ReadRows, source: &dyn Source) -> bool {
        may_be_long(read, source) && self.view_of(read.vnode).is_some()
    }

    /// Returns whether the first `batches` batches are as durable as the read requires.
    fn is_durable(&self, batches: u64, read: &ReadRows) -> bool {
        (read.durable).is_none_or(|level| self.barriers.cover(batches, level))
    }

    fn view_of(&self, id: VnodeId) -> Option<Arc<VnodeView>> {
        let views = self.vnodes.read().unwrap_or_else(PoisonError::into_inner);
        views.get(&id).map(Arc::clone)
    }

    fn show(&self, id: VnodeId, shown: Shown) {
        match self.view_of(id) {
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

/// Whether a read selects many rows, or a large one.
fn may_be_long(read: &ReadRows, source: &dyn Source) -> bool {
    match &read.selection {
        Selection::Row(key) => source
            .outline(key.as_bytes())
            .is_some_and(|row| row.length > SMALL_ROW),
        selection => !selection.is_empty(),
    }
}

/// The attempts of a reader before it turns to the committer.
const ATTEMPTS: usize = 3;
/// A row of up to this size is read quickly enough to retry on the network thread.
const SMALL_ROW: usize = 64 << 10;
/// How often a reader checks a view before it hands the read to the committer. A commit ends
/// sooner, unless it has failed or the store has stalled.
const LOOKS: usize = 1_000;
/// Short, because each sleep adds to a read's latency. With `LOOKS`, a reader waits about 100 ms in
/// all; a much shorter sleep would hand long reads to the committer, where they delay writes.
const LOOK_EVERY: Duration = Duration::from_micros(100);
