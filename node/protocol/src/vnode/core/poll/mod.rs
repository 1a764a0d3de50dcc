//! Answers the poll of a watch: subtracts the watcher's position from the clock, finds the keys of
//! the remaining events, and reads their current state.

mod page;

use crate::base::event::Event;
use crate::base::keys::ALL_BUCKETS;
use crate::base::messages::{
    ChangePage, ChangedRow, ChangedRows, Poll, PollAnswer, Position, Shape, Start,
};
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::core::strong::StrongRows;
use crate::vnode::core::{Limits, State, Vnode};
use crdt::dots::DotSet;
use page::PageReader;
use ring::BucketId;

impl Vnode {
    /// Returns true if the rows reflect exactly the events in the clock, which becomes the
    /// watcher's position.
    pub(crate) fn serves_polls(&self) -> bool {
        mutant!(PolledWhileSyncing => return true);
        self.may_be_compared()
    }
}

/// A read-only view of a vnode, for answering polls.
pub(crate) struct WatchReader<'a> {
    pub(super) state: &'a State,
    /// The rows reflect exactly the events in the clock.
    pub(super) serves_polls: bool,
}

impl WatchReader<'_> {
    /// Returns the next page for a watcher, or why this vnode has none.
    pub(crate) fn poll(
        &self,
        poll: &Poll,
        now_ms: u64,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<PollAnswer, SourceError> {
        if !self.serves_polls {
            return Ok(PollAnswer::CatchingUp);
        }
        let Some(mut position) = self.position_of(poll).filter(|_| self.has_heard(poll)) else {
            return Ok(PollAnswer::Behind);
        };
        let mut page = PageReader::new(poll, self.state, limits, stage);
        let is_scanned = position.scan.is_some();
        if let Some(rows) = position.scan.take() {
            position.scan = page.scan(rows)?;
            mutant!(ClockAfterSnapshot => position.unseen = DotSet::default());
        } else if !position.unseen.is_empty() {
            let changed =
                match self.changed_rows(poll.scope.bucket, &position.unseen, limits, stage)? {
                    Ok(changed) => changed,
                    Err(answer) => return Ok(answer),
                };
            let (sent, scan) = page.add_changes(&changed)?;
            position.unseen = position.unseen.difference(&sent);
            position.scan = scan;
        }
        mutant!(ShownForgotten => super::wrong::forget_unseen(&mut position));
        let (updates, bytes) = page.finish();
        let (term, counted_twice) = if poll.shape == Shape::Parts {
            (
                StrongRows { state: self.state }
                    .promised(|_| true, stage)?
                    .term,
                self.state.counted_twice(now_ms, stage)?,
            )
        } else {
            Default::default()
        };
        Ok(PollAnswer::Page(Box::new(ChangePage {
            updates,
            position,
            is_scanned,
            read_ms: now_ms,
            bytes,
            term,
            counted_twice,
        })))
    }

    /// Returns true if this vnode has all events that the other owners had when the backup began.
    fn has_heard(&self, poll: &Poll) -> bool {
        mutant!(OneOwnerAsked => return true);
        self.state.clock.dots().covers(&poll.covers)
    }

    /// Advances the poll's starting position to this vnode's clock, and marks the events in between
    /// as unseen. Returns `None` if this vnode is behind the watcher.
    fn position_of(&self, poll: &Poll) -> Option<Position> {
        let mut here = Position::after(self.state.clock.dots());
        match &poll.start {
            Start::Snapshot => here.scan = Some(poll.scope.rows.clone()),
            Start::Now => {}
            Start::At(before) if self.is_behind(before) => return None,
            Start::At(before) => {
                here.unseen = here.shown.difference(&seen_by(before));
                here.unseen.join(&before.unseen.intersection(&here.shown));
                here.scan.clone_from(&before.scan);
            }
        }
        Some(here)
    }

    fn is_behind(&self, position: &Position) -> bool {
        mutant!(OwnerBehindServes => return false);
        !self.state.clock.dots().covers(&position.shown)
    }

    /// Returns the changed rows for the first page of `events`. Events that the journal does not
    /// know are looked up in the event log, unless a subscription has ended in between. If neither
    /// source helps, the answer is `Behind` while the entries may still be copied from another
    /// owner, and otherwise `Gap`.
    fn changed_rows(
        &self,
        bucket: BucketId,
        events: &DotSet,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Result<ChangedRows, PollAnswer>, SourceError> {
        let journal = self.state.journals.get(bucket);
        let limit = 2 * limits.rows_per_page;
        let unknown = journal.map_or_else(
            || events.clone(),
            |journal| events.intersection(journal.unknown()),
        );
        if let Some(journal) = journal.filter(|_| unknown.is_empty()) {
            return journal.read(events.clone(), limit, stage).map(Ok);
        }
        let lacking =
            |dots: &DotSet| match journal.is_some_and(|journal| journal.wanted().covers(dots)) {
                true => PollAnswer::Behind,
                false => PollAnswer::Gap,
            };
        let trimmed = unknown.intersection(self.state.log.unlogged().dots());
        if !trimmed.is_empty() {
            return Ok(Err(lacking(&trimmed)));
        }
        let logged = self
            .state
            .log
            .search(&unknown, &self.state.clock, limit, stage)?
            .events;
        // Without a subscription, versions expire without events, so a watcher may have missed an
        // expiry. Backups do not need expiry events.
        let is_watch =
            |event: &&Event| event.row.subscribed_bucket() == Some(bucket) && bucket != ALL_BUCKETS;
        for event in logged.iter().filter(is_watch) {
            if !stage.row(&event.row)?.versions().contains_key(&event.dot) {
                return Ok(Err(lacking(&unknown)));
            }
        }
        let events = unknown.up_to(logged.last().map(|event| event.dot));
        let entries = logged.into_iter().map(|event| ChangedRow {
            dot: event.dot,
            row: event.row,
        });
        Ok(Ok(ChangedRows {
            events,
            entries: entries.collect(),
        }))
    }
}

/// Returns the events that a watcher was shown.
fn seen_by(position: &Position) -> DotSet {
    mutant!(HighestCounterSeen => return super::wrong::without_gaps(&position.shown));
    position.shown.clone()
}
