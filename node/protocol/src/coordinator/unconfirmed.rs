//! Unconfirmed versions, which a read must not return until the owners have exchanged them.
//!
//! An owner may hold an abandoned attempt of a write, while the other owners applied the retry and
//! have since deleted the value. Only a vnode that has seen both attempts can detect this, and
//! sometimes only if the abandoned attempt arrives last ([`crate::vnode::retries`]). So a read
//! trusts a version only if `r` owners have the version, or if the write is recent enough to be
//! still in transit.
//!
//! ```text
//!   unconfirmed ──> read the other owners ──> owners pull the version ──> read again ──> answer
//! ```
//!
//! A read that begins within `YOUNG_MS` of a late attempt at a paused node may therefore show the
//! attempt. Later writes ignore it.
//!
//! Owners cannot exchange a version if a disk has used up its reserve, or if the event logs are
//! truncated. The read then cannot tell a late attempt from a write that fewer than `r` owners
//! have. It leaves out the owners with that version, and fails if too few remain.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::keys::RowKey;
use crate::base::messages::{Again, KeyedRow, PeerRequest, RowsRead, Selection};
use crate::coordinator::ReadOperation;
use crate::coordinator::outbox::Outbox;
use crate::coordinator::read_repair::dots;
use crate::mutants::mutant;
use crate::node::batch::Input;
use common::time::Time;
use crdt::dots::DotSet;
use crdt::kinds::register;
use crdt::{Dot, Row, Version};
use ring::NodeId;
use wire::Durability;

type Replies = BTreeMap<NodeId, RowsRead>;

/// Unconfirmed versions, keyed by the owner that returned them.
type UnconfirmedVersions = BTreeMap<NodeId, DotSet>;

/// A read's progress in resolving unconfirmed versions. The read alternates between waiting for
/// rows and waiting for pulls.
#[derive(Debug)]
pub(super) struct VersionCheck {
    /// The pulls that have not ended. `None` while the read waits for rows.
    pulls: Option<usize>,
    /// When the current wait ends. `None` once that time has passed.
    until: Option<Time>,
    /// The length of a wait. Doubles with each round of pulls, so as to soon exceed a round trip.
    patience: Duration,
    failed_pulls: u8,
    /// A refused pull does not shorten the current wait.
    outlasts_refusals: bool,
}

impl VersionCheck {
    /// Begins with a wait for the rows of more owners.
    pub(super) fn new(now: Time, patience: Duration) -> Self {
        Self {
            pulls: None,
            until: Some(now.after(patience)),
            patience,
            failed_pulls: 0,
            outlasts_refusals: false,
        }
    }

    /// Returns true if the current wait continues. `awaits_rows` means that some owner has not
    /// replied yet.
    pub(super) fn is_waiting(&self, awaits_rows: bool) -> bool {
        self.until.is_some() && self.pulls.map_or(awaits_rows, |pulls| pulls > 0)
    }

    /// Returns true if the last requests sent were pulls rather than reads.
    pub(super) fn is_pulling(&self) -> bool {
        self.pulls.is_some()
    }

    /// Returns true if too many pulls have failed, for example because a disk is full. The read
    /// then drops the replies with unconfirmed versions, and fails if no quorum remains.
    pub(super) fn do_pulls_fail(&self) -> bool {
        self.failed_pulls >= MOST_FAILED_PULLS
    }

    /// Starts a round of pulls: this node fetches the peers' unconfirmed versions, and the peers
    /// fetch this node's.
    pub(super) fn pull(
        &mut self,
        now: Time,
        ticket: u64,
        operation: &ReadOperation,
        (unconfirmed, replies): (UnconfirmedVersions, &Replies),
        out: &mut Outbox,
    ) {
        debug_assert!(!self.is_pulling(), "a read separates two rounds of pulls");
        let (here, vnode) = (out.node(), operation.vnode);
        let mut pulls = 0;
        for (holder, dots) in unconfirmed {
            let need = operation.need();
            if holder == here {
                let others = replies.keys().copied().filter(|&node| node != here);
                let others: Vec<NodeId> = others.collect();
                let durability = Durability::Memory;
                let request = PeerRequest::Again(Again {
                    vnode,
                    durability,
                    dots,
                    need,
                });
                out.call(ticket, &others, request, operation.deadline);
                pulls += others.len();
            } else {
                let from = Some(holder);
                out.submit(Input::Hold {
                    ticket,
                    vnode,
                    dots,
                    need,
                    from,
                });
                pulls += 1;
            }
        }
        self.patience = self.patience.saturating_mul(2);
        self.pulls = Some(pulls);
        // An owner also refuses while still pulling, so the last rounds wait despite refusals.
        self.outlasts_refusals = self.failed_pulls >= MOST_FAILED_PULLS - 3;
        self.until = Some(now.after(match self.outlasts_refusals {
            true => TIME_FOR_A_PULL,
            false => self.patience,
        }));
    }

    /// Handles the end of a pull.
    pub(super) fn handle_pulled(&mut self, has_succeeded: bool) {
        if let Some(pulls) = &mut self.pulls {
            *pulls = pulls.saturating_sub((has_succeeded || !self.outlasts_refusals).into());
            self.failed_pulls = self.failed_pulls.saturating_add(u8::from(!has_succeeded));
        }
    }

    /// Begins the wait for the rows after the pulls.
    pub(super) fn wait_for_rows(&mut self, now: Time) {
        debug_assert!(self.is_pulling(), "owners are read again only after pulls");
        self.pulls = None;
        self.until = Some(now.after(self.patience));
    }

    pub(super) fn handle_timeout(&mut self, now: Time) {
        self.until.take_if(|until| *until <= now);
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.until
    }
}

/// Returns the unconfirmed versions in the replies to a read.
pub(super) fn unconfirmed_versions(
    operation: &ReadOperation,
    replies: &Replies,
    now_ms: u64,
) -> UnconfirmedVersions {
    let mut unconfirmed = UnconfirmedVersions::new();
    mutant!(DoubtfulVersionShown => return unconfirmed);
    let reverse = match &operation.selection {
        Selection::Key(_) | Selection::Row(_) | Selection::Excerpt(_) | Selection::Entries(_) => {
            false
        }
        Selection::Range(range) | Selection::Page(range, _) => range.reverse,
        // Each owner picks different rows, so the replies cannot be compared.
        Selection::Keys { .. } | Selection::Sample(_) | Selection::Names { .. } => {
            return unconfirmed;
        }
    };
    let mut pairs = replies.values().zip(replies.values().skip(1));
    if operation.r < 2 || pairs.all(|(a, b)| dots(a).eq(dots(b))) {
        return unconfirmed;
    }
    let is_on_page = |keyed: &&KeyedRow| {
        let mut ends = replies.values().filter_map(|reply| reply.until.as_ref());
        ends.all(|end| match reverse {
            true => keyed.key.as_bytes() >= &end[..],
            false => keyed.key.as_bytes() <= &end[..],
        })
    };
    let mut rare: Vec<(NodeId, Dot, &Version)> = Vec::new();
    let mut actors: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (&holder, reply) in replies {
        for keyed in reply.rows.iter().filter(is_on_page) {
            for alias in aliases_beside_removed(keyed, replies) {
                unconfirmed.entry(holder).or_default().insert(alias);
            }
            let versions = keyed.row.versions().iter();
            for (dot, version) in versions.clone().filter(|(_, version)| version.op.is_some()) {
                actors.entry(version.op).or_default().insert(dot.actor);
            }
            let versions =
                versions.filter(|(dot, _)| is_rare(&keyed.key, **dot, operation.r, replies));
            rare.extend(versions.map(|(&dot, version)| (holder, dot, version)));
        }
    }
    // A young version is presumed to be in transit, unless several actors have written versions for
    // the same operation, which proves a retry.
    rare.retain(|(.., version)| {
        let is_duplicate = actors
            .get(&version.op)
            .is_some_and(|actors| actors.len() > 1);
        is_duplicate || register::written_ms(version.hlc).abs_diff(now_ms) > YOUNG_MS
    });
    for (holder, dot, _) in rare {
        unconfirmed.entry(holder).or_default().insert(dot);
    }
    unconfirmed
}

/// Drops replies until none has an unconfirmed version. A dropped reply no longer confirms the
/// versions of the others, and may be the only one with the cancellation of a duplicate.
pub(super) fn confirmed_replies(
    operation: &ReadOperation,
    mut replies: Replies,
    now_ms: u64,
) -> Replies {
    loop {
        let unconfirmed = unconfirmed_versions(operation, &replies, now_ms);
        if unconfirmed.is_empty() {
            return replies;
        }
        replies.retain(|owner, _| !unconfirmed.contains_key(owner));
        mutant!(LeftOutOwnerConfirms => return replies);
    }
}

fn row_in<'a>(reply: &'a RowsRead, key: &RowKey) -> Option<&'a Row> {
    let at = reply
        .rows
        .binary_search_by(|keyed| keyed.key.cmp(key))
        .ok()?;
    reply.rows.get(at).map(|keyed| &keyed.row)
}

/// Returns true if some owner has seen `dot` but no longer has that version.
fn is_removed(key: &RowKey, dot: Dot, replies: &Replies) -> bool {
    replies.values().any(|reply| match row_in(reply, key) {
        Some(row) if row.versions().contains_key(&dot) => false,
        Some(row) if row.context().contains(dot) => true,
        Some(_) | None => reply.clock.base(dot.actor) >= dot.counter,
    })
}

/// Returns true if the version survives the join although fewer than `r` intact owners have seen
/// its dot.
fn is_rare(key: &RowKey, dot: Dot, r: u8, replies: &Replies) -> bool {
    let shows = |reply: &&RowsRead| {
        reply.clock.contains(dot)
            || row_in(reply, key).is_some_and(|row| row.versions().contains_key(&dot))
    };
    // A new disk may have pulled a first attempt without the record of its retry.
    let counting = replies.values().filter(|reply| !reply.catching_up);
    counting.filter(shows).count() < r.into() && !is_removed(key, dot, replies)
}

/// Returns a row's aliases (versions written by the same operation) if other owners have removed
/// some of the aliases but not all.
fn aliases_beside_removed(KeyedRow { key, row }: &KeyedRow, replies: &Replies) -> Vec<Dot> {
    mutant!(AliasShownBesideRemoved => return Vec::new());
    let versions = || {
        row.versions()
            .iter()
            .filter(|(_, version)| version.op.is_some())
    };
    let has_other_fate = |&(&dot, version): &(&Dot, &Version)| {
        let mut aliases =
            versions().filter(|(other, alias)| **other != dot && alias.op == version.op);
        aliases.any(|(&other, _)| is_removed(key, other, replies) != is_removed(key, dot, replies))
    };
    versions()
        .filter(has_other_fate)
        .map(|(&dot, _)| dot)
        .collect()
}

/// The age up to which a version is presumed to be in transit. No client sends a write to a second
/// node sooner.
const YOUNG_MS: u64 = 40;
const MOST_FAILED_PULLS: u8 = 7;
/// How long each of the last rounds waits for an owner that is still pulling. Much less would give
/// up on a busy owner; much more would spend the read's deadline on one that cannot pull.
const TIME_FOR_A_PULL: Duration = Duration::from_millis(250);
