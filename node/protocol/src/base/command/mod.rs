//! Write commands for a vnode, and their results.

mod rejected;
mod requirement;

use bytes::Bytes;

use crate::base::keys::{KeyPrefix, RowKey, token_of};
use crate::base::messages::{Change, Excerpt, Need, RowsRead, Selection};
use common::time::Time;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use crdt::kinds::rules::{Duplicates, RowLayout, Update};
use crdt::window::End;
use crdt::{Actor, Context, Dot, OpId};
use ring::{NodeId, Token};
use wire::{Expiry, Finished, Siblings};

pub use rejected::Rejected;
pub use requirement::Requirement;

/// A client's write, validated by the server and with its contexts decoded. The whole command is
/// applied in one atomic batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// The keys to change. The keys are distinct, and all belong to this vnode.
    pub targets: Vec<Target>,
    /// The id of the operation, the same in every retry.
    pub operation: OpId,
    /// A hash of the whole request, which detects a reused id.
    pub digest: u32,
    /// Milliseconds since the first try.
    pub age_ms: u64,
    /// The milliseconds that this try has waited in the server's scheduler.
    pub queued_ms: u64,
    /// The time to live of the new versions, counted from the first try. `None` never expires.
    pub ttl_ms: Option<u64>,
    /// With `ttl_ms`, a load may give each target its own time to live. Otherwise empty.
    pub target_ttls_ms: Vec<u64>,
    /// The rows to answer with, as this vnode shows them right after the write.
    pub read_back: Option<Box<Selection>>,
    /// Whether each increment's event records the resulting value of the counter.
    pub keeps_results: bool,
    /// Whether the quorum includes other owners, so that the vnode can ask for a clock query.
    pub can_hear: bool,
    /// Whether the write needs a majority of its owners, and no stand-in counts.
    pub has_majority: bool,
    /// The first dot of the changes that this try has last proposed in an intent, which may still
    /// be chosen.
    pub proposed: Option<Dot>,
    /// Whether other owners with full disks would keep new data from reaching the quorum.
    pub lacks_space: bool,
    /// Whether the command restores a backup, whose siblings may be beyond the limits of a put.
    pub is_restore: bool,
    /// The result of the coordinator's clock query. `None` if there was no query.
    pub heard: Option<Box<QuorumClocks>>,
    /// The client's finished operations. `None` unless the client will also report on this write.
    pub finished: Option<Finished>,
}

/// The result of a clock query: a summary of the owners' clocks that a coordinator collected before
/// a write, including its own clock.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuorumClocks {
    /// The union of the clocks: the events that at least one replying owner has.
    pub by_any: DotSet,
    /// The intersection of the clocks of the owners that count towards the quorum.
    pub by_all: DotSet,
    /// Events of other keys that were not pulled because the disk is full. Not part of `by_any`.
    pub unrelated: DotSet,
    /// Every owner has replied or was removed, so an event missing from all the clocks is lost.
    pub is_everyone: bool,
    /// The events that cannot be causally later than this write, unless `by_any` includes another
    /// attempt of the write.
    pub earlier: DotSet,
    /// Whether the clock query was repeated, as happens when other clients are writing to the key.
    pub is_second: bool,
    /// When the first clock query began.
    pub begun: Time,
    /// The time from `begun` until the vnode manager started the command.
    pub waited_ms: u64,
    /// The time from `begun` until the latest clock query began.
    pub waited_before_ms: u64,
}

/// A key to change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub prefix: KeyPrefix,
    /// The events of this key that the client has seen.
    pub context: Context,
    /// Whether the client sent a context. An empty context means that the client saw no value. A
    /// removal with no context at all is *blind*: it removes everything seen by this vnode and by
    /// the owners in [`Command::heard`].
    pub has_context: bool,
    /// The client's own increments that `context` omits, because an increment's dot also covers
    /// earlier increments by other clients. Only each actor's last dot matters.
    pub omitted: DotSet,
    /// The maxima, minima and sketches that the context covers have been removed, even if the
    /// removal has not reached this vnode yet. An offered value is not compared with the removed
    /// values.
    pub follows_removal: bool,
    /// Write only if the context covers all of the key's visible versions on this vnode.
    pub only_if_current: bool,
    /// With `only_if_current`, the key is checked against this fingerprint instead of the context.
    pub fingerprint: Option<Fingerprint>,
    /// Further conditions, with or without `only_if_current`.
    pub requirements: Vec<Requirement>,
    /// The change to the key's time to live. `None` unless the bucket's keys expire as a whole.
    pub expiry: Option<TargetExpiry>,
    /// The put of a value takes over the time to live of the value that it replaces, if any.
    pub keeps_ttl: bool,
    /// How concurrently written values are resolved.
    pub siblings: Siblings,
    /// The changes, in order.
    pub edits: Vec<FieldEdit>,
}

/// Identifies the state of a key that a read returned, for a conditional write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fingerprint {
    /// The hash of the versions.
    pub hash: u64,
    /// The leaf of the rows that were read. `None` for a map.
    pub leaf: Option<Leaf>,
    /// `None` if the whole key was read.
    pub excerpt: Option<Box<Excerpt>>,
}

/// The time to live that a write gives a key. [`Expiry::Default`] stands for no change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TargetExpiry {
    /// Applies if the write creates the key.
    pub if_new: Expiry,
    /// Applies if the key already exists.
    pub if_present: Expiry,
    /// Whether the client set the expiry explicitly, instead of using the bucket's default.
    pub is_asked: bool,
    /// The client wants to know the result.
    pub is_reported: bool,
}

/// A change of one field of a map, or of the key itself if the path is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldEdit {
    pub path: Path,
    pub action: Action,
}

/// A change of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Writes a value over the versions that the context covers.
    Put(Bytes),
    /// Gives a register a default, which loses against every version that the register has.
    PutDefault(Bytes),
    /// Adds to a counter.
    Increment(i64),
    /// Adds to a bounded counter, or spends from it if the amount is negative.
    Bounded(i64),
    /// Updates rows of one leaf of the field.
    Update(Leaf, Vec<PartUpdate>),
    /// Removes one leaf of the field, or with `None` the field and everything nested in it. Removes
    /// the versions that the context covers or, without a context, all versions seen so far.
    /// Counters are reset.
    Clear(Option<Leaf>),
}

/// The part of a row, and the update of the row.
pub type PartUpdate = (Bytes, Update);

impl Command {
    /// Returns a command with one change of a key that is not a map, without a time to live.
    pub fn single(prefix: KeyPrefix, action: Action, context: Context, operation: OpId) -> Self {
        let edit = FieldEdit {
            path: Path::root(),
            action,
        };
        let target = Target {
            prefix,
            context,
            has_context: false,
            omitted: DotSet::default(),
            follows_removal: false,
            keeps_ttl: false,
            only_if_current: false,
            siblings: Siblings::default(),
            edits: vec![edit],
            expiry: None,
            fingerprint: None,
            requirements: Vec::new(),
        };
        Self {
            targets: vec![target],
            operation,
            digest: 0,
            age_ms: 0,
            queued_ms: 0,
            ttl_ms: None,
            target_ttls_ms: Vec::new(),
            read_back: None,
            keeps_results: false,
            can_hear: false,
            has_majority: false,
            proposed: None,
            lacks_space: false,
            is_restore: false,
            heard: None,
            finished: None,
        }
    }

    /// Returns true if the command writes versions, and so grows the store. Removals do not, except
    /// for removing from a remove-wins set and turning off a flag that prefers off.
    pub fn grows(&self) -> bool {
        self.targets.iter().any(Target::grows)
    }

    /// Returns the tokens of the target keys, without consecutive duplicates.
    pub fn tokens(&self) -> Vec<Token> {
        let prefixes = self.targets.iter().map(|target| target.prefix.as_bytes());
        let mut tokens = Vec::from_iter(prefixes.filter_map(token_of));
        tokens.dedup();
        tokens
    }

    /// Returns the rows that an owner with a full disk may pull for this command. `None` if the
    /// command grows the store.
    pub(crate) fn need(&self) -> Option<Box<Need>> {
        let keys = self.targets.iter().map(|target| &target.prefix);
        match self.grows() {
            true => None,
            false => Some(Need::of_removal(keys.clone().min()?, keys.max()?)),
        }
    }

    /// Returns true if the target keys have lifetimes, that is, expire as a whole.
    pub(crate) fn has_lifetimes(&self) -> bool {
        self.targets.iter().any(|target| target.expiry.is_some())
    }

    /// Returns true if the vnode must first have all previously acknowledged writes. A stale vnode
    /// could write into a lifetime that has ended, overlook a lifetime, check a condition against
    /// old state, or return old state.
    pub(crate) fn needs_recent_state(&self) -> bool {
        let of_target = |target: &Target| {
            let of_action = |action: &Action| match action {
                // A sketch's new block includes the old block, which may have been deleted.
                Action::Update(Leaf::Sketch, _) => true,
                // A version that is not overwritten would reappear when the new version expires.
                Action::Update(leaf, _) => *leaf != Leaf::Item && self.ttl_ms.is_some(),
                Action::Put(_) => target.siblings == Siblings::Latest && self.ttl_ms.is_some(),
                Action::PutDefault(_)
                | Action::Increment(_)
                | Action::Bounded(_)
                | Action::Clear(_) => false,
            };
            target.expiry.is_some()
                || target.has_condition()
                || target.edits.iter().any(|edit| of_action(&edit.action))
        };
        self.read_back.is_some() || self.targets.iter().any(of_target)
    }

    /// Returns true if only one owner at a time may apply such commands: those with a condition,
    /// those that return their result, and deletes of maps, whose updates require that they exist.
    pub(crate) fn is_exclusive(&self) -> bool {
        let deletes_map = |target: &Target| {
            matches!(&target.edits[..], [FieldEdit { path, action: Action::Clear(None) }]
                if path.names().is_empty())
        };
        let mut targets = self.targets.iter();
        // The siblings that a put has met promise no order.
        let has_result = self.read_back.is_some() && !self.targets.iter().all(Target::adds_sibling);
        has_result || targets.any(|it| it.has_condition() || deletes_map(it))
    }

    /// Returns true if a majority must choose the command's outcome before it is applied. A restore
    /// has its keys to itself, and bounded counters are protected by their rights.
    pub(crate) fn needs_intent(&self) -> bool {
        let mut edits = self.targets.iter().flat_map(|target| &target.edits);
        self.has_majority
            && self.is_exclusive()
            && !self.is_restore
            && !edits.any(|edit| matches!(edit.action, Action::Bounded(_)))
    }

    /// Returns true if any edit removes the owners' current versions, regardless of a context.
    pub(crate) fn removes_blindly(&self) -> bool {
        self.targets.iter().any(|target| {
            let mut edits = target.edits.iter();
            edits.any(|edit| target.removes_blindly(&edit.action))
        })
    }

    /// Returns true if the command removes a row in which the latest write wins, by a context. The
    /// vnode must first have the earlier writes, which would otherwise appear after the removal.
    pub(crate) fn removes_latest(&self) -> bool {
        self.targets.iter().any(|target| {
            let removes = |edit: &FieldEdit| {
                matches!(edit.action, Action::Clear(Some(leaf)) if target.shows_latest(leaf))
            };
            !target.context.is_empty() && target.edits.iter().any(removes)
        })
    }

    /// Returns the targets that remove a whole range of rows.
    pub(crate) fn targets_of_ranges(&self) -> impl Iterator<Item = &Target> {
        let has_range =
            |target: &&Target| target.edits.iter().any(|edit| edit.action.is_of_range());
        self.targets.iter().filter(has_range)
    }

    /// Returns true if the command only clears one range of rows, with no context or condition.
    pub(crate) fn is_one_delete(&self) -> bool {
        let [target] = &self.targets[..] else {
            return false;
        };
        let is_delete = matches!(&target.edits[..], [edit] if edit.action.is_of_range());
        is_delete && target.is_blind() && !target.has_condition()
    }

    /// Records when the vnode manager starts the command. The node may have been paused since the
    /// clock query.
    pub(crate) fn note_start(&mut self, now: Time) {
        if let Some(heard) = &mut self.heard {
            heard.waited_ms = u64::try_from(now.since(heard.begun).as_millis()).unwrap_or(u64::MAX);
        }
    }

    /// Returns the time since the first try, including this try's queueing and clock queries.
    pub(crate) fn elapsed_ms(&self) -> u64 {
        let waited_ms = self.heard.as_ref().map_or(0, |heard| heard.waited_ms);
        self.age_ms
            .saturating_add(waited_ms)
            .saturating_add(self.queued_ms)
    }

    /// Returns the rest of a target's time to live. A retry expires when its first try would have.
    pub(crate) fn remaining_ttl_ms(&self, target: usize) -> Option<u64> {
        let ttl_ms = self.target_ttls_ms.get(target).copied().or(self.ttl_ms);
        ttl_ms.map(|ttl| ttl.saturating_sub(self.elapsed_ms()))
    }

    /// Returns the rows whose new versions will carry the operation's id.
    pub(crate) fn rows_with_id(&self) -> Vec<RowKey> {
        let has_id = |leaf: Leaf, update: &Update| {
            leaf.rules().duplicates == Duplicates::Aliases && leaf.rules().writes(update)
        };
        let mut rows = Vec::new();
        self.visit_rows(has_id, |_, row| rows.push(row));
        rows
    }

    /// Visits the row of every put, and of every update that `includes` accepts.
    pub(crate) fn visit_rows(
        &self,
        includes: impl Fn(Leaf, &Update) -> bool,
        mut visit: impl FnMut(&Target, RowKey),
    ) {
        for target in &self.targets {
            for FieldEdit { path, action } in &target.edits {
                let row = |leaf, part: &[u8]| target.prefix.row_at(path, leaf, part);
                match action {
                    Action::Put(_) => visit(target, row(Leaf::Value, &[])),
                    Action::PutDefault(value) => {
                        if includes(Leaf::Register, &Update::Assign(value.clone())) {
                            visit(target, row(Leaf::Register, &[]));
                        }
                    }
                    Action::Update(leaf, updates) => {
                        let included = updates.iter().filter(|(_, update)| includes(*leaf, update));
                        included.for_each(|(part, _)| visit(target, row(*leaf, part)));
                    }
                    Action::Increment(_) | Action::Bounded(_) | Action::Clear(_) => {}
                }
            }
        }
    }
}

impl Target {
    /// Returns the approximate size of the changed rows in bytes. Each row repeats the key and the
    /// path to its field.
    pub fn size(&self) -> usize {
        let of_edit = |FieldEdit { path, action }: &FieldEdit| {
            let names: usize = path.names().iter().map(Bytes::len).sum();
            (self.prefix.as_bytes().len() + names) * action.rows() + action.size()
        };
        self.edits.iter().map(of_edit).sum()
    }

    pub(crate) fn has_condition(&self) -> bool {
        self.only_if_current || !self.requirements.is_empty()
    }

    /// Returns true if the only edit puts a value beside the concurrent ones.
    fn adds_sibling(&self) -> bool {
        matches!(
            &self.edits[..],
            [FieldEdit {
                action: Action::Put(_),
                ..
            }]
        ) && self.siblings != Siblings::Latest
    }

    /// Returns true if any edit writes a version.
    pub(crate) fn grows(&self) -> bool {
        self.edits.iter().any(|edit| edit.action.grows())
    }

    /// Returns true if a put is certain to overwrite the version `dot`.
    pub(crate) fn put_overwrites(&self, dot: Dot, is_retry: bool) -> bool {
        // Which siblings a retry keeps depends on the size of their bodies.
        !is_retry && (self.siblings == Siblings::Latest || self.context.contains(dot))
    }

    /// Returns true if readers see only the latest version in the rows of this leaf.
    pub(crate) fn shows_latest(&self, leaf: Leaf) -> bool {
        leaf == Leaf::Register || (leaf == Leaf::Value && self.siblings == Siblings::Latest)
    }

    /// Returns true if the client sent no context, not even an empty context.
    pub(crate) fn is_blind(&self) -> bool {
        self.context.is_empty() && !self.has_context
    }

    /// Returns true if `action` removes the owners' current versions, regardless of a context. A
    /// conditional write never does: it removes only the versions that the condition checked.
    pub(crate) fn removes_blindly(&self, action: &Action) -> bool {
        let removes = match action {
            Action::Clear(_) => self.is_blind(),
            // An action's updates are all the same variant, so checking the first is enough.
            Action::Update(leaf, updates) => updates.first().is_some_and(|(_, update)| {
                match update {
                    // In remove-wins kinds a removal is stored as a version, which an add removes.
                    Update::Add | Update::Switch(true) => leaf.rules().vetoes,
                    Update::Remove => leaf.rules().vetoes || self.is_blind(),
                    Update::Switch(false) => true,
                    Update::Assign(_)
                    | Update::Insert(_)
                    | Update::Offer(_)
                    | Update::Observe(_) => false,
                }
            }),
            Action::Put(_) | Action::PutDefault(_) | Action::Increment(_) | Action::Bounded(_) => {
                false
            }
        };
        removes && !self.only_if_current
    }
}

impl Action {
    /// Creates an action that updates the only row of a leaf.
    pub fn one(leaf: Leaf, update: Update) -> Self {
        Self::Update(leaf, vec![(Bytes::new(), update)])
    }

    /// Creates an action that applies `update` to the row of each of `parts`.
    pub fn each(leaf: Leaf, parts: Vec<Bytes>, update: &Update) -> Self {
        let updates = parts.into_iter().map(|part| (part, update.clone()));
        Self::Update(leaf, updates.collect())
    }

    /// Returns true if the leaf's kind supports the updates, which are all the same variant.
    pub fn is_of_kind(&self) -> bool {
        match self {
            Self::Update(leaf, updates) => {
                let first = updates.first();
                first.is_none_or(|(_, update)| leaf.rules().takes(update))
            }
            Self::Put(_)
            | Self::PutDefault(_)
            | Self::Increment(_)
            | Self::Bounded(_)
            | Self::Clear(_) => true,
        }
    }

    /// Returns true if the action clears a range of rows, whose keys are not known in advance.
    pub(crate) fn is_of_range(&self) -> bool {
        let has_one_row = |leaf: Leaf| matches!(leaf.rules().rows, RowLayout::One);
        matches!(self, Self::Clear(leaf) if !leaf.is_some_and(has_one_row))
    }

    /// Returns the estimated number of rows that the action changes.
    pub(crate) fn rows(&self) -> usize {
        match self {
            Self::Update(_, updates) => updates.len(),
            Self::Put(_)
            | Self::PutDefault(_)
            | Self::Increment(_)
            | Self::Bounded(_)
            | Self::Clear(_) => 1,
        }
    }

    fn size(&self) -> usize {
        match self {
            Self::Put(value) | Self::PutDefault(value) => value.len(),
            Self::Update(_, updates) => {
                let sizes = updates
                    .iter()
                    .map(|(part, update)| part.len() + update.size());
                sizes.sum()
            }
            Self::Increment(_) | Self::Bounded(_) | Self::Clear(_) => 0,
        }
    }

    fn grows(&self) -> bool {
        match self {
            Self::Put(_) | Self::PutDefault(_) | Self::Increment(_) | Self::Bounded(_) => true,
            Self::Update(leaf, updates) => {
                let rules = leaf.rules();
                updates.iter().any(|(_, update)| rules.writes(update))
            }
            Self::Clear(_) => false,
        }
    }
}

/// A write that this vnode has applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// The data to replicate to the other owners.
    pub sending: Sending,
    /// For each key the client's context and the exact dots of the write.
    pub contexts: Vec<Context>,
    /// The increments that `contexts` omits: see [`Target::omitted`].
    pub omitted: DotSet,
    /// Whether this was a retry of an operation that had already been applied.
    pub repeated: bool,
    /// This was one step of a delete, which has to be sent again.
    pub is_unfinished: bool,
    /// The rows for [`Command::read_back`]. Also `None` if reading failed.
    pub rows: Option<Box<RowsRead>>,
    /// When the first key expires, if the key exists and the client
    /// [asked](TargetExpiry::is_reported).
    pub end: Option<End>,
    /// The time at which the rows and the end were read.
    pub at_ms: u64,
}

/// How the coordinator replicates a write to the other owners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sending {
    /// Send these new deltas.
    Changes(Vec<Change>),
    /// The operation was already applied, or finds nothing to change. Ask the owners to confirm or
    /// pull these events.
    Again(DotSet),
    /// Send nothing: the retried operation was durable on every owner, and its events are trimmed.
    /// The listed owners are known to still hold the events. Any other owner may have lost its
    /// disk, and has to catch up first.
    Held(Vec<NodeId>),
    /// Send nothing: the write changed nothing, and the current state is durable on every owner.
    Nothing,
}

/// A placeholder for the dot of a planned version. Node ids and nonces are random, so no real actor
/// collides with the placeholder.
pub(crate) const PENDING: Dot = Dot {
    actor: Actor {
        node: u64::MAX,
        nonce: u64::MAX,
    },
    counter: u64::MAX,
};
