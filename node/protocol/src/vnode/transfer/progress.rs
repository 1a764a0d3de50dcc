//! The state machine of a full sync, and its stored cursor.
//!
//! ```text
//!   meta "syncing"   source | next page | events it brings | bases of the sources | missing events
//! ```
//!
//! Each page is stored in one batch with the next cursor, so a sync survives a restart. Any owner
//! that has seen all events of the sync can send the next page, because that owner's rows reflect
//! those events. A page counts only from the incarnation that reported the clock: a later
//! incarnation may have lost its disk.
//!
//! No event of the sync may enter the clock by another path, without the removals that the pages
//! imply. An earlier release, which ignores this entry, may have let that happen. Recovery then
//! finds fewer events missing than the entry says, and abandons the sync, which starts over.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use crate::base::keys::{RowKey, full_sync_key, successor};
use crate::base::messages::{Cursor, Page};
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::vnode::owners::PeerView;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use crdt::{Clock, Context, Dot};
use ring::{NodeId, Token, VnodeId};
use wire::Refill;

/// A full sync under way.
#[derive(Debug)]
pub(crate) struct Progress {
    source: NodeId,
    /// The only incarnation of the source whose pages are accepted; `None` until known.
    sender: Option<u64>,
    state: State,
    /// Where the next page begins.
    next: Cursor,
    /// `None` before the first page.
    brings: Option<Brings>,
}

/// Whether pages can be asked for.
#[derive(Debug)]
enum State {
    UnderWay,
    /// The source does not answer, or has restarted. Lists the owners that cannot take over.
    Interrupted(BTreeMap<NodeId, RuledOut>),
    /// The sync has ended, and the copied rows from this key on still need contexts. Either all
    /// pages have arrived, or no owner can continue the sync.
    LacksContexts {
        next: Vec<u8>,
        is_whole: bool,
    },
}

/// Why an owner cannot continue an interrupted sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RuledOut {
    Unreachable,
    /// The owner lacks some events of the sync, and this vnode already has the rest.
    Incomplete,
    /// The owner lacks some events of the sync, and has events that this vnode cannot take while
    /// the sync lasts.
    Blocked,
}

/// The events that a full sync brings.
#[derive(Debug, Clone)]
struct Brings {
    /// The events that the source had trimmed from its log before the first page.
    unlogged: Clock,
    /// The bases of the clocks of all sources.
    bases: DotSet,
}

/// The range of copied rows that need explicit contexts, because the clock will not account for
/// their removed versions.
#[derive(Debug)]
pub(crate) struct Unexplained {
    /// The first key.
    pub(crate) from: Vec<u8>,
    /// The first key that no page has reached; `None` if all rows have come.
    pub(crate) to: Option<Vec<u8>>,
    /// The events that the sync brings.
    pub(crate) brings: Clock,
    /// The context that each row needs.
    pub(crate) context: Context,
}

impl Brings {
    /// Returns the events of the sync within the sources' bases. The sources have stripped these
    /// dots from the contexts of their rows.
    fn within_bases(&self) -> DotSet {
        self.unlogged.dots().intersection(&self.bases)
    }
}

impl Progress {
    pub(crate) fn new(source: NodeId) -> Self {
        Self {
            source,
            sender: None,
            state: State::UnderWay,
            next: Cursor::Rows,
            brings: None,
        }
    }

    /// The owner that sends the pages.
    pub(crate) fn source(&self) -> NodeId {
        self.source
    }

    /// Returns where the next page begins; `None` while interrupted, and once copying has ended.
    pub(crate) fn next_page(&self) -> Option<&Cursor> {
        matches!(self.state, State::UnderWay).then_some(&self.next)
    }

    /// Returns true if the source had trimmed the event before the first page.
    pub(crate) fn will_bring(&self, dot: Dot) -> bool {
        let brings = self.brings.as_ref();
        brings.is_some_and(|brings| brings.unlogged.contains(dot))
    }

    /// Returns true after the first page, which decides the events that the sync brings.
    pub(crate) fn has_first_page(&self) -> bool {
        self.brings.is_some()
    }

    /// Returns true if copying has ended, but the copied rows still need their contexts.
    pub(crate) fn lacks_contexts(&self) -> bool {
        matches!(self.state, State::LacksContexts { .. })
    }

    /// Returns true if this incarnation of `owner` is currently sending the pages.
    pub(crate) fn is_sender(&self, owner: NodeId, incarnation: u64) -> bool {
        self.next_page().is_some() && self.source == owner && self.sender == Some(incarnation)
    }

    /// Estimates how many parts of a vnode with this range have yet to arrive. Rows are ordered by
    /// their tokens, which are spread evenly.
    pub(crate) fn parts_left(&self, (first, last): (Token, Token)) -> u64 {
        match &self.next {
            Cursor::Rows => Refill::PARTS_PER_VNODE,
            Cursor::RowsAfter(key) => {
                // A row key begins with one byte for n, and then the token.
                let token = key.get(1..).and_then(<[u8]>::first_chunk);
                let token = token.map_or(0, |token| u64::from_be_bytes(*token));
                let tokens_per_part = (last.0 - first.0).div_ceil(Refill::PARTS_PER_VNODE);
                (last.0 - token.clamp(first.0, last.0)) / tokens_per_part
            }
            Cursor::Records | Cursor::RecordsAfter(_) => 0,
        }
    }

    /// Returns true if `clock` has all events that the sync will bring.
    pub(crate) fn is_within(&self, clock: &Clock) -> bool {
        self.brings
            .as_ref()
            .is_none_or(|brings| clock.covers(&brings.unlogged))
    }

    /// Returns the events that the sync has brought, and the bases of the clocks of all sources;
    /// `None` if the sync was given up.
    pub(crate) fn brought(self) -> Option<(Clock, DotSet)> {
        let is_given_up = matches!(
            self.state,
            State::LacksContexts {
                is_whole: false,
                ..
            }
        );
        let brings = self.brings.filter(|_| !is_given_up);
        brings.map(|brings| (brings.unlogged, brings.bases))
    }

    /// Returns true if the copied rows need no contexts: with the events of the sync, the bases of
    /// `clock` would cover every such event that the sources have stripped from their rows.
    pub(crate) fn explains_rows(&self, clock: &Clock) -> bool {
        self.brings.as_ref().is_none_or(|brings| {
            let mut all = clock.dots().clone();
            all.join(brings.unlogged.dots());
            all.bases().covers(&brings.within_bases())
        })
    }

    /// Interrupts the sync. Returns `None` before the first page, when there is nothing to resume.
    pub(crate) fn interrupted(mut self) -> Option<Self> {
        if let State::UnderWay = self.state {
            self.state = State::Interrupted(BTreeMap::new());
        }
        self.brings.is_some().then_some(self)
    }

    /// Resumes an interrupted sync from this owner, if the owner has all events of the sync.
    /// `clock` is the receiving vnode's clock.
    pub(crate) fn resume(&mut self, owner: NodeId, view: &PeerView, clock: &Clock) {
        let (State::Interrupted(_), Some(brings)) = (&self.state, &self.brings) else {
            return;
        };
        if view.clock().covers(&brings.unlogged) {
            self.source = owner;
            self.sender = Some(view.incarnation);
            self.state = State::UnderWay;
        } else if (clock.dots()).covers(&brings.unlogged.dots().intersection(view.clock().dots())) {
            self.rule_out(owner, RuledOut::Incomplete);
        } else {
            self.rule_out(owner, RuledOut::Blocked);
        }
    }

    /// Notes that `owner` cannot take over. Has no effect unless the sync is interrupted.
    pub(crate) fn rule_out(&mut self, owner: NodeId, reason: RuledOut) {
        if let State::Interrupted(ruled_out) = &mut self.state {
            ruled_out.insert(owner, reason);
        }
    }

    /// Abandons an interrupted sync that none of these owners can continue.
    pub(crate) fn give_up_if_stuck(&mut self, owners: impl Iterator<Item = NodeId>) {
        let State::Interrupted(ruled_out) = &self.state else {
            return;
        };
        // `None` while some owner has not been ruled out.
        let reasons: Option<Vec<_>> = owners.map(|owner| ruled_out.get(&owner).copied()).collect();
        // Giving up rewrites every copied row, and leaves a gap in the clock for each. So wait for
        // an unreachable owner, unless waiting blocks another owner's events.
        if reasons.is_some_and(|reasons| {
            reasons.contains(&RuledOut::Blocked) || !reasons.contains(&RuledOut::Unreachable)
        }) {
            self.lack_contexts(false);
        }
    }

    /// Returns the context that the sync implies for a row; `None` if the row is not copied yet.
    pub(crate) fn context_of(&self, key: &RowKey) -> Option<Context> {
        let has_come = match &self.next {
            Cursor::Rows => false,
            Cursor::RowsAfter(last) => key.as_bytes() <= &last[..],
            Cursor::Records | Cursor::RecordsAfter(_) => true,
        };
        let brings = self.brings.as_ref().filter(|_| has_come)?;
        Some(Context::of(brings.within_bases()))
    }

    /// Ends copying, and starts adding contexts to the copied rows. `is_whole` is false if the sync
    /// is abandoned.
    pub(crate) fn lack_contexts(&mut self, is_whole: bool) {
        debug_assert!(
            self.has_first_page(),
            "only a sync that has copied a page adds contexts"
        );
        let next = Vec::new();
        self.state = State::LacksContexts { next, is_whole };
    }

    /// Returns the rows that still need contexts; `None` if there are none.
    pub(crate) fn unexplained(&self) -> Option<Unexplained> {
        let (State::LacksContexts { next, is_whole }, Some(brings)) = (&self.state, &self.brings)
        else {
            return None;
        };
        let to = match &self.next {
            _ if *is_whole => None,
            Cursor::Rows => Some(Vec::new()),
            Cursor::RowsAfter(last) => Some(successor(last)),
            Cursor::Records | Cursor::RecordsAfter(_) => None,
        };
        Some(Unexplained {
            from: next.clone(),
            to,
            brings: brings.unlogged.clone(),
            context: Context::of(brings.within_bases()),
        })
    }

    /// Sets from which key on rows still need contexts.
    pub(crate) fn add_contexts_from(&mut self, key: Vec<u8>) {
        debug_assert!(
            self.lacks_contexts(),
            "contexts are added only after copying has ended"
        );
        if let State::LacksContexts { next, .. } = &mut self.state {
            *next = key;
        }
    }

    /// Returns true if `page` begins at the cursor of a running sync.
    pub(crate) fn expects(&self, page: &Page) -> bool {
        self.next_page() == Some(&page.from)
    }

    /// Records the clocks of a page. Returns false if another incarnation of the source sent the
    /// page.
    pub(crate) fn accept(&mut self, page: &Page) -> bool {
        if *self.sender.get_or_insert(page.sender) != page.sender {
            return false;
        }
        let brings = self.brings.get_or_insert_with(|| Brings {
            unlogged: page.unlogged.clone(),
            bases: DotSet::default(),
        });
        brings.bases.join(page.bundle.bases.dots());
        true
    }

    /// Advances and stores the cursor. `clock` is the receiving vnode's clock.
    pub(crate) fn continue_at(
        &mut self,
        next: Cursor,
        vnode: VnodeId,
        clock: &Clock,
        stage: &mut Stage<'_>,
    ) {
        debug_assert!(
            self.has_first_page(),
            "the cursor advances only after an accepted page"
        );
        self.next = next;
        self.store(vnode, clock, stage);
    }

    /// Stores how far the sync is, and how many of its events the vnode's `clock` lacks.
    pub(crate) fn store(&self, vnode: VnodeId, clock: &Clock, stage: &mut Stage<'_>) {
        if let Some(brings) = &self.brings {
            let mut encoder = Encoder::with_capacity(128);
            encoder.u64(self.source.0);
            let (kind, after) = match &self.next {
                Cursor::Rows => (ROWS, &[][..]),
                Cursor::RowsAfter(key) => (ROWS_AFTER, &key[..]),
                Cursor::Records => (RECORDS, &[][..]),
                Cursor::RecordsAfter(key) => (RECORDS_AFTER, &key[..]),
            };
            encoder.u8(kind);
            encoder.bytes(after);
            brings.unlogged.dots().encode(&mut encoder);
            brings.bases.encode(&mut encoder);
            encoder.varint(brings.unlogged.missing_from(clock).len());
            stage.put(Table::Meta, full_sync_key(vnode), encoder.finish());
        }
    }

    /// Restores a stored sync as interrupted, or as abandoned if the number of its events that
    /// `clock` lacks has changed. `None` if no sync is stored.
    pub(crate) fn recover(
        vnode: VnodeId,
        clock: &Clock,
        source: &dyn Source,
    ) -> Result<Option<Self>, SourceError> {
        let key = full_sync_key(vnode);
        let stored = source.get(Table::Meta, &key)?;
        let decoded = stored.map(|stored| decode(&stored)).transpose();
        let decoded = decoded.map_err(|error| SourceError::corrupt(&key, error))?;
        Ok(decoded.map(|(mut progress, missing)| {
            let brings = progress.brings.as_ref();
            let missing_now = brings.map(|brings| brings.unlogged.missing_from(clock).len());
            if missing_now != Some(missing) {
                progress.lack_contexts(false);
            }
            progress
        }))
    }
}

/// Decodes an interrupted sync, and how many of its events were missing.
fn decode(stored: &[u8]) -> Result<(Progress, u64), DecodeError> {
    let mut decoder = Decoder::new(stored);
    let source = NodeId(decoder.u64("source")?);
    let kind = decoder.u8("kind of page")?;
    let after = ByteBuf::from(decoder.bytes("end of the last page")?);
    let next = match kind {
        ROWS => Cursor::Rows,
        ROWS_AFTER => Cursor::RowsAfter(after),
        RECORDS => Cursor::Records,
        RECORDS_AFTER => Cursor::RecordsAfter(after),
        _ => {
            return Err(DecodeError::Invalid {
                field: "kind of page",
            });
        }
    };
    let brings = Brings {
        unlogged: Clock::of(DotSet::decode(&mut decoder)?),
        bases: DotSet::decode(&mut decoder)?,
    };
    let missing = decoder.varint("missing events")?;
    let progress = Progress {
        source,
        sender: None,
        state: State::Interrupted(BTreeMap::new()),
        next,
        brings: Some(brings),
    };
    decoder.finish().map(|()| (progress, missing))
}

// The kinds of pages in the stored entry.
const ROWS: u8 = 0;
const ROWS_AFTER: u8 = 1;
const RECORDS: u8 = 2;
const RECORDS_AFTER: u8 = 3;
