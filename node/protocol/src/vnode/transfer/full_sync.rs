//! The full sync: a vnode takes over all rows of another owner, page by page.
//!
//! A vnode needs a full sync for events that the other owner has trimmed from the event log. That
//! happens after a new disk or a restored backup, after an absence that outlasted the log
//! (`vnode/cap`), and when a no-op for lost events is missing (`missing_causes`).
//!
//! ```text
//!   pages of rows       joined with the rows here; rows that a page lacks were removed there
//!   pages of records    by which retries are recognised
//!   after the last one  the clock gets all events that the source had trimmed when it sent the
//!                       *first* page: the rows reflect them, and nobody else would send them
//! ```
//!
//! Events that the source still logs are pulled between the first page and the second, and whenever
//! a backlog builds up. Pulls bring them in the order of their dots, which leaves few gaps.
//!
//! A sync resumes at the last stored page after a restart of either side, also from another source
//! (`progress`). A sync that no owner can continue is abandoned.
//!
//! During a sync, the vnode serves no watch, backup or strong key. If all healthy owners copy from
//! a sick node, those requests wait for the copy. A read that only this vnode answers may show a
//! part of an atomic write.
//!
//! If the source goes down, the copy may hold a delete that no running owner has logged. A session
//! or a monotonic read that has seen this delete may then see the value again at a third owner,
//! unless it reads with a majority.

use bytes::Bytes;

use crate::base::keys::{RowKey, full_sync_key};
use crate::base::messages::Bundle;
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crate::vnode::owners::{Owners, PeerView};
use crate::vnode::transfer::progress::{Progress, RuledOut};
use crate::vnode::transfer::settle::SettlePass;
use crdt::dots::DotSet;
use crdt::{Clock, Context, Dot, Row};
use ring::{NodeId, VnodeId};

/// A vnode's full sync, and the cleanup afterwards.
#[derive(Debug, Default)]
pub(crate) struct FullSync {
    progress: Option<Progress>,
    /// Copied events that enter the clock only after all earlier events of their actor.
    held_back: DotSet,
    /// Whether rows may have contexts that trimming the log will not strip, and so need a settle
    /// pass.
    has_contexts: bool,
    settle_pass: SettlePass,
    /// Rows to check for aliases once the sync has brought the records. Each key comes with the row
    /// of an owner that lacked a version, with that owner's clock as context.
    undecided: Vec<(RowKey, Row)>,
}

/// The most undecided rows that a sync remembers. The source checks further rows when they reach
/// the source.
const MOST_UNDECIDED: usize = 4_096;

impl FullSync {
    /// Queues a row for the alias check at the end of the sync. `other` is the row at an owner with
    /// the clock `seen`.
    pub(crate) fn note_undecided(&mut self, key: &RowKey, other: &Row, seen: &Clock) {
        mutant!(AliasesJudgedOnce => return);
        if self.undecided.len() < MOST_UNDECIDED {
            let mut other = other.map_bodies(|_| Bytes::new());
            other.fill(seen);
            self.undecided.push((key.clone(), other));
        }
    }

    pub(crate) fn take_undecided(&mut self) -> Vec<(RowKey, Row)> {
        std::mem::take(&mut self.undecided)
    }

    /// Restores an interrupted sync and settle pass from the store.
    pub(crate) fn recover(
        vnode: VnodeId,
        clock: &Clock,
        source: &dyn Source,
    ) -> Result<Self, SourceError> {
        Ok(Self {
            progress: Progress::recover(vnode, clock, source)?,
            has_contexts: !clock.dots().is_empty(),
            settle_pass: SettlePass::recover(vnode, source)?,
            ..Self::default()
        })
    }

    /// Ends the sync. Returns the events that the clock gets now.
    ///
    /// The other events are held back. At the source, both the version of such an event and the
    /// context of its removal are gone, so only the clock's base explains the removal. The same
    /// must hold here (I2), so the event waits until all earlier events are pulled.
    pub(crate) fn finish(
        &mut self,
        vnode: VnodeId,
        clock: &Clock,
        stage: &mut Stage<'_>,
    ) -> DotSet {
        stage.delete(Table::Meta, full_sync_key(vnode));
        let Some((unlogged, bases)) = self.progress.take().and_then(Progress::brought) else {
            return DotSet::default();
        };
        let brought = unlogged.missing_from(clock);
        let beyond_bases = brought.difference(&bases);
        if std::mem::take(&mut self.has_contexts) {
            self.settle_pass.begin(vnode, &bases, stage);
        }
        self.held_back.join(&brought.difference(&beyond_bases));
        beyond_bases
    }

    /// Returns the held-back events that no longer leave a gap in the clock.
    pub(crate) fn release(&mut self, clock: &Clock) -> DotSet {
        if self.held_back.is_empty() {
            return DotSet::default();
        }
        let mut all = clock.dots().clone();
        all.join(&self.held_back);
        let waiting = self.held_back.difference(&all.bases());
        let released = self.held_back.difference(&waiting);
        debug_assert!(
            all.bases().covers(&released),
            "released events leave no gap"
        );
        self.held_back = waiting.difference(clock.dots());
        released
    }

    /// Notes that a row was stored with a context that trimming the log will not strip.
    pub(crate) fn note_context(&mut self) {
        self.has_contexts = true;
    }

    /// Begins a full sync from `source`. If an interrupted sync is in the way, marks `source` as
    /// blocked instead, which may abandon that sync.
    pub(crate) fn begin(&mut self, source: NodeId, owners: &Owners) {
        match &mut self.progress {
            None => self.progress = Some(Progress::new(source)),
            Some(progress) => {
                progress.rule_out(source, RuledOut::Blocked);
                self.give_up_if_stuck(owners);
            }
        }
    }

    /// Interrupts a full sync: its source does not answer, or has sent a page that does not fit.
    pub(crate) fn interrupt(&mut self) {
        let progress = self.progress.take();
        self.progress = progress.and_then(Progress::interrupted);
    }

    /// Resumes an interrupted full sync, if the owner that just answered has all events of the
    /// sync.
    pub(crate) fn resume(&mut self, heard: NodeId, owners: &Owners, clock: &Clock) {
        if let Some(progress) = &mut self.progress
            && let Some(view) = owners.peer(heard)
        {
            progress.resume(heard, view, clock);
        }
        self.give_up_if_stuck(owners);
    }

    /// Notes that an unreachable owner cannot continue with an interrupted full sync.
    pub(crate) fn resume_without(&mut self, unreachable: NodeId, owners: &Owners) {
        if let Some(progress) = &mut self.progress {
            progress.rule_out(unreachable, RuledOut::Unreachable);
        }
        self.give_up_if_stuck(owners);
    }

    /// Abandons an interrupted full sync that no owner can continue.
    pub(crate) fn give_up_if_stuck(&mut self, owners: &Owners) {
        if let Some(progress) = self.progress.as_mut().filter(|_| owners.are_known()) {
            progress.give_up_if_stuck(owners.peers().map(|(owner, _)| owner));
        }
    }

    /// Returns true if a full sync is running, interrupted, or about to end.
    pub(crate) fn is_under_way(&self) -> bool {
        self.progress.is_some()
    }

    /// Returns true if neither a sync nor a settle pass is pending.
    pub(crate) fn is_over(&self, clock: &Clock) -> bool {
        !self.is_under_way() && !self.settle_pass.is_due(clock)
    }

    /// Returns true if the running sync will bring this missing event. Such an event must not
    /// arrive by another path meanwhile: its version may be long removed, and the page that omitted
    /// the version may have passed already.
    pub(crate) fn will_bring(&self, dot: Dot, clock: &Clock) -> bool {
        let Self {
            progress,
            held_back,
            ..
        } = self;
        let is_brought = progress.as_ref().is_some_and(|sync| sync.will_bring(dot));
        (is_brought || held_back.contains(dot)) && !clock.contains(dot)
    }

    /// Returns true if the event enters the clock only at the end of the sync, even if a row
    /// already shows its version. Adding such events in row order would fragment the clock.
    pub(crate) fn adds_at_end(&self, dot: Dot) -> bool {
        let progress = self.progress.as_ref();
        progress.is_some_and(|sync| !sync.lacks_contexts() && sync.will_bring(dot))
    }

    /// Returns true if `bundle` has an event or a version whose dot the sync will bring.
    pub(crate) fn will_bring_some(&self, bundle: &Bundle, clock: &Clock) -> bool {
        let rows = bundle.rows.iter();
        let shown = rows.flat_map(|keyed| keyed.row.versions().keys().copied());
        let mut dots = bundle.events.iter().map(|event| event.dot).chain(shown);
        dots.any(|dot| self.will_bring(dot, clock))
    }

    /// Returns true if an owner sends an event that the sync has yet to bring. An owner with all
    /// events of the sync is trusted, because that owner has seen the trimmed removals too. A
    /// restart ends the trust, since the owner may have started from a backup.
    pub(crate) fn sends_too_early(
        &self,
        owner: NodeId,
        owners: &Owners,
        bundle: &Bundle,
        clock: &Clock,
    ) -> bool {
        let is_current =
            |view: &&PeerView| view.is_fully_synced && view.incarnation == bundle.sender;
        let is_source = |sync: &Progress| sync.is_sender(owner, bundle.sender);
        let is_trusted = self.held_back.is_empty() && self.progress.as_ref().is_some_and(is_source)
            || owners
                .peer(owner)
                .filter(is_current)
                .is_some_and(|view| self.is_within(view.clock()));
        !is_trusted && self.will_bring_some(bundle, clock)
    }

    /// Returns whether a clock covers all events of the sync, including held-back events.
    fn is_within(&self, clock: &Clock) -> bool {
        mutant!(StaleSenderTrusted => return true);
        let progress = self.progress.as_ref();
        progress.is_none_or(|sync| sync.is_within(clock)) && clock.dots().covers(&self.held_back)
    }

    /// Returns whether events that `peer` has trimmed need a full sync. No sync is needed if an
    /// earlier sync holds all those events back, and the gaps before them can still be pulled.
    pub(crate) fn is_needed(
        &self,
        peer: Option<&PeerView>,
        trimmed: &DotSet,
        clock: &Clock,
    ) -> bool {
        let held_back = &self.held_back;
        let lacking = trimmed.difference(clock.dots());
        let can_pull_more = peer.is_some_and(|view| {
            let missing = view.clock().missing_from(clock);
            !missing.difference(held_back).is_empty()
        });
        !lacking.difference(held_back).is_empty() || (!lacking.is_empty() && !can_pull_more)
    }

    /// Adds to a row the context that the running sync implies.
    pub(crate) fn with_whole_context(&self, key: &RowKey, row: Row) -> Row {
        let progress = self.progress.as_ref();
        match progress.and_then(|progress| progress.context_of(key)) {
            Some(context) => with_more_context(row, &context),
            None => row,
        }
    }

    /// Returns true if copying has ended, but the copied rows still need their contexts.
    pub(crate) fn lacks_contexts(&self) -> bool {
        let progress = self.progress.as_ref();
        progress.is_some_and(Progress::lacks_contexts)
    }

    /// Returns how far the sync has come; `None` if none is under way.
    pub(crate) fn progress(&self) -> Option<&Progress> {
        self.progress.as_ref()
    }

    pub(crate) fn progress_mut(&mut self) -> Option<&mut Progress> {
        self.progress.as_mut()
    }

    /// Returns the pass that strips the contexts left by a sync, or by a gap in the clock.
    pub(crate) fn settle_pass(&mut self) -> &mut SettlePass {
        &mut self.settle_pass
    }
}

pub(crate) fn with_more_context(mut row: Row, context: &Context) -> Row {
    let mut whole = row.context().clone();
    whole.join(context);
    row.set_context(whole);
    row
}

#[cfg(test)]
mod tests {
    use super::{FullSync, Progress};
    use crate::base::messages::{Bundle, Cursor, Page};
    use crate::base::storage::Stage;
    use crate::base::storage::empty::EmptyStore;
    use crdt::{Actor, Clock, Dot};
    use ring::{NodeId, PartitionId, ReplicaCount, VnodeId};

    fn clock(counters: &[u64]) -> Clock {
        let mut clock = Clock::default();
        let actor = Actor { node: 1, nonce: 1 };
        counters
            .iter()
            .for_each(|&counter| clock.insert(Dot::new(actor, counter)));
        clock
    }

    /// A page of a source that has trimmed events 1, 2 and 4, and has these bases.
    fn page(bases: &[u64]) -> Page {
        Page {
            vnode: VnodeId {
                n: ReplicaCount::DEFAULT,
                partition: PartitionId(0),
            },
            incarnation: 1,
            sender: 7,
            bundle: Bundle {
                bases: clock(bases),
                ..Bundle::default()
            },
            records: Vec::new(),
            from: Cursor::Rows,
            next: Some(Cursor::Records),
            unlogged: clock(&[1, 2, 4]),
        }
    }

    #[test]
    fn an_event_above_a_gap_is_held_back_until_the_gap_is_closed() {
        let mut progress = Progress::new(NodeId(2));
        // The source closes the gap between two pages. Only its bases account for the removals in
        // the second page.
        assert!(progress.accept(&page(&[1, 2])));
        assert!(progress.accept(&page(&[1, 2, 3, 4])));
        let mut sync = FullSync {
            progress: Some(progress),
            ..FullSync::default()
        };
        let vnode = page(&[]).vnode;
        let mut stage = Stage::new(&EmptyStore);
        let brought = sync.finish(vnode, &Clock::default(), &mut stage);
        assert!(brought.is_empty());
        // Event 3 is still logged at the source and has to be pulled.
        let released = sync.release(&Clock::default());
        assert_eq!(&released, clock(&[1, 2]).dots());
        let released = sync.release(&clock(&[1, 2, 3]));
        assert_eq!(&released, clock(&[4]).dots());
    }
}
