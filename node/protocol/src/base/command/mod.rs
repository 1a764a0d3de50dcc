//! What a vnode is asked to write, and what it answers.

mod rejected;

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

/// A client's write. The server has checked it and decoded its contexts. All of it is applied in
/// one atomic batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// The keys to change. Each key is there once, and all belong to this vnode.
    pub targets: Vec<Target>,
    /// The id of the operation, the same in every retry.
    pub operation: OpId,
    /// Another id that an earlier attempt may be recorded under, around the end of an upgrade.
    pub other_id: Option<OpId>,
    /// A hash of everything that was asked for.
    pub digest: u32,
    /// Milliseconds since the first try.
    pub age_ms: u64,
    /// The milliseconds that this try has waited in the server's scheduler.
    pub queued_ms: u64,
    /// The time to live of the versions that are written, in milliseconds, from the first try on;
    /// `None` for ever.
    pub ttl_ms: Option<u64>,
    /// With `ttl_ms`, a load may give each target its own time to live. Otherwise empty.
    pub target_ttls_ms: Vec<u64>,
    /// The rows to answer with, as this vnode shows them right after the write.
    pub read_back: Option<Box<Selection>>,
    /// The events of its increments say what the counters were right after them.
    pub keeps_results: bool,
    /// Its quorum has other owners, which the coordinator hears if the vnode asks for that.
    pub can_hear: bool,
    /// What the owners had that the coordinator has heard. `None` if it asked none.
    pub heard: Option<Box<Heard>>,
    /// The client's finished operations. `None` unless it will report on this one too.
    pub finished: Option<Finished>,
}

/// The clocks of the owners that a coordinator has heard before a write, its own included.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Heard {
    /// The events that any of them has.
    pub by_any: DotSet,
    /// The events that all of them have.
    pub by_all: DotSet,
    /// Events of other keys that a full disk has not pulled. They are not part of `by_any`.
    pub unrelated: DotSet,
    /// Every owner was heard, so an event that none of them has is lost.
    pub is_everyone: bool,
    /// The events that cannot have followed this write, unless `by_any` has an attempt of it.
    pub earlier: DotSet,
    /// This was the second hearing, so others are writing to the key at the same time.
    pub is_second: bool,
    /// When the first hearing began.
    pub begun: Time,
    /// The milliseconds from then until the replica took the command.
    pub waited_ms: u64,
    /// Those of them that had passed when the last hearing began.
    pub waited_before_ms: u64,
}

/// A key to change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The key.
    pub prefix: KeyPrefix,
    /// What the client has seen of it.
    pub context: Context,
    /// The client sent a context, perhaps an empty one: it has seen that there is nothing. A
    /// removal without any context is *blind*, and removes what this vnode and the owners in
    /// [`Command::heard`] have seen.
    pub has_context: bool,
    /// The client's own increments that `context` leaves out, because the dot of an increment also
    /// stands for the earlier increments of other clients. Only the last one of each actor counts.
    pub omitted: DotSet,
    /// The maxima, minima and sketches that the context covers have been removed, whether this
    /// vnode has heard of that or not. So an offer is not compared with them.
    pub follows_removal: bool,
    /// Write only if the context covers everything that the key shows here.
    pub only_if_current: bool,
    /// With `only_if_current`: the key must instead show exactly what a read has shown.
    pub fingerprint: Option<Fingerprint>,
    /// Further conditions, with or without `only_if_current`.
    pub requirements: Vec<Requirement>,
    /// What becomes of the key's time to live. `None` unless keys of its bucket expire as a whole.
    pub expiry: Option<TargetExpiry>,
    /// What becomes of values that were written concurrently.
    pub siblings: Siblings,
    /// The changes, in order.
    pub edits: Vec<FieldEdit>,
}

/// What a read has shown of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fingerprint {
    /// The hash of the versions.
    pub hash: u64,
    /// The leaf of their rows. `None` for a map.
    pub leaf: Option<Leaf>,
    /// `None` if the whole key was read.
    pub excerpt: Option<Box<Excerpt>>,
}

/// A [`wire::Requirement`] whose path is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Requirement {
    /// The field shows nothing.
    Missing(Path),
    /// The field shows nothing, or the key shows something else too.
    NotAlone(Path),
    /// The field shows nothing but numbers that are far from overflowing.
    SmallNumber(Path),
    /// The key shows something.
    Exists,
    /// The register shows a value with this hash, or no value.
    Register(Path, Option<u64>),
    /// The key has no more than this in the store.
    AtMost {
        /// Its rows.
        rows: usize,
        /// Their bytes.
        bytes: usize,
    },
}

/// The time to live that a write gives a key. [`Expiry::Default`] stands for no change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TargetExpiry {
    /// If the write creates the key.
    pub if_new: Expiry,
    /// If the key shows something.
    pub if_present: Expiry,
    /// The client has asked for it. Otherwise it is the default of the bucket.
    pub is_asked: bool,
    /// The client wants to know the result.
    pub is_reported: bool,
}

/// A change of one field of a map, or of the key itself if the path is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldEdit {
    /// The field.
    pub path: Path,
    /// The change.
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
    /// Removes one leaf of the field, or with `None` the field and all below it: the versions that
    /// the context covers, or without a context those that were seen. Counters are reset.
    Clear(Option<Leaf>),
}

/// The part of a row, and the update of the row.
pub type PartUpdate = (Bytes, Update);

impl Command {
    /// Returns a command with one change of a key that is not a map, without a time to live.
    #[must_use]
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
            other_id: None,
            digest: 0,
            age_ms: 0,
            queued_ms: 0,
            ttl_ms: None,
            target_ttls_ms: Vec::new(),
            read_back: None,
            keeps_results: false,
            can_hear: false,
            heard: None,
            finished: None,
        }
    }

    /// Does it write versions, so that the store grows? Removals do not, except those from a
    /// remove-wins set and turning off a flag that prefers off.
    #[must_use]
    pub fn grows(&self) -> bool {
        self.targets.iter().any(Target::grows)
    }

    /// Returns the tokens of its keys, without consecutive duplicates.
    #[must_use]
    pub fn tokens(&self) -> Vec<Token> {
        let prefixes = self.targets.iter().map(|target| target.prefix.as_bytes());
        let mut tokens = Vec::from_iter(prefixes.filter_map(token_of));
        tokens.dedup();
        tokens
    }

    /// Returns the rows that a full disk may fetch for it. `None` unless it only removes.
    pub(crate) fn need(&self) -> Option<Box<Need>> {
        let keys = self.targets.iter().map(|target| &target.prefix);
        match self.grows() {
            true => None,
            false => Some(Need::of_removal(keys.clone().min()?, keys.max()?)),
        }
    }

    /// Do its keys expire as a whole?
    pub(crate) fn has_windows(&self) -> bool {
        self.targets.iter().any(|target| target.expiry.is_some())
    }

    /// Must its vnode have all that was acknowledged before? Otherwise it could join a window that
    /// has ended, overlook one, check a condition against an old state, or return one.
    pub(crate) fn needs_recent_state(&self) -> bool {
        let of_target = |target: &Target| {
            let of_action = |action: &Action| match action {
                // The new block of a sketch contains the old one, which may have been deleted.
                Action::Update(Leaf::Sketch, _) => true,
                // A version that is not overwritten would show again when this one expires.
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

    /// Does it remove what the owners have, and not what a context names?
    pub(crate) fn removes_blindly(&self) -> bool {
        self.targets.iter().any(|target| {
            let mut edits = target.edits.iter();
            edits.any(|edit| target.removes_blindly(&edit.action))
        })
    }

    /// Returns the keys from which it removes rows that it does not name.
    pub(crate) fn targets_of_ranges(&self) -> impl Iterator<Item = &Target> {
        let has_range =
            |target: &&Target| target.edits.iter().any(|edit| edit.action.is_of_range());
        self.targets.iter().filter(has_range)
    }

    /// Is it the removal of one key or field, without a context or a condition?
    pub(crate) fn is_one_delete(&self) -> bool {
        let [target] = &self.targets[..] else {
            return false;
        };
        let is_delete = matches!(&target.edits[..], [edit] if edit.action.is_of_range());
        is_delete && target.is_blind() && !target.has_condition()
    }

    /// Does it increment a field of a map that expires as a whole?
    pub(crate) fn counts_in_expiring_map(&self) -> bool {
        let mut edits = self.targets.iter().flat_map(|target| &target.edits);
        self.has_windows()
            && edits.any(|edit| {
                matches!(edit.action, Action::Increment(_)) && !edit.path.names().is_empty()
            })
    }

    /// Notes when the replica takes it. The node may have been paused since the hearing.
    pub(crate) fn note_start(&mut self, now: Time) {
        if let Some(heard) = &mut self.heard {
            heard.waited_ms = u64::try_from(now.since(heard.begun).as_millis()).unwrap_or(u64::MAX);
        }
    }

    /// Returns the milliseconds since the first try, with those that this try has waited.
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

    /// Returns the rows in which it writes versions that carry the operation's id.
    pub(crate) fn rows_with_id(&self) -> Vec<RowKey> {
        let has_id = |leaf: Leaf, update: &Update| {
            leaf.rules().duplicates == Duplicates::Aliases && leaf.rules().writes(update)
        };
        let mut rows = Vec::new();
        self.visit_rows(has_id, |_, row| rows.push(row));
        rows
    }

    /// Visits the rows to which it writes values, and those that it updates in a way that
    /// `includes` accepts.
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
    /// About how many bytes it holds.
    #[must_use]
    pub fn size(&self) -> usize {
        let payloads = self.edits.iter().map(|edit| edit.action.size());
        self.prefix.as_bytes().len() + payloads.sum::<usize>()
    }

    /// Is it written only if its key shows something particular?
    pub(crate) fn has_condition(&self) -> bool {
        self.only_if_current || !self.requirements.is_empty()
    }

    /// Does it write versions?
    pub(crate) fn grows(&self) -> bool {
        self.edits.iter().any(|edit| edit.action.grows())
    }

    /// Is it certain that a put overwrites the version with this dot?
    pub(crate) fn put_overwrites(&self, dot: Dot, is_retry: bool) -> bool {
        // What a retry leaves standing depends on the size of the bodies.
        !is_retry && (self.siblings == Siblings::Latest || self.context.contains(dot))
    }

    /// Did the client send no context at all?
    pub(crate) fn is_blind(&self) -> bool {
        self.context.is_empty() && !self.has_context
    }

    /// Does an action remove what the owners have of this key? A conditional write removes only
    /// what its condition has seen.
    pub(crate) fn removes_blindly(&self, action: &Action) -> bool {
        let removes = match action {
            Action::Clear(_) => self.is_blind(),
            // All updates of an action are of one sort.
            Action::Update(leaf, updates) => updates.first().is_some_and(|(_, update)| {
                match update {
                    // Where a removal wins, it is a version that the opposite update removes.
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
    /// Returns the update of the only row of a leaf.
    #[must_use]
    pub fn one(leaf: Leaf, update: Update) -> Self {
        Self::Update(leaf, vec![(Bytes::new(), update)])
    }

    /// Returns the same update of several rows of a leaf.
    #[must_use]
    pub fn each(leaf: Leaf, parts: Vec<Bytes>, update: &Update) -> Self {
        let updates = parts.into_iter().map(|part| (part, update.clone()));
        Self::Update(leaf, updates.collect())
    }

    /// Does the kind of the leaf have such an update? All updates of an action are of one sort.
    #[must_use]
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

    /// Does it remove a range of rows, of which it cannot name any?
    pub(crate) fn is_of_range(&self) -> bool {
        let has_one_row = |leaf: Leaf| matches!(leaf.rules().rows, RowLayout::One);
        matches!(self, Self::Clear(leaf) if !leaf.is_some_and(has_one_row))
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
    /// What the other owners must store.
    pub sending: Sending,
    /// For each key the client's context and the exact dots of the write.
    pub contexts: Vec<Context>,
    /// The increments that those contexts leave out: see [`Target::omitted`].
    pub omitted: DotSet,
    /// The operation had been applied before: this is a retry, and it counts once.
    pub repeated: bool,
    /// This was one step of a delete, which has to be sent again.
    pub is_unfinished: bool,
    /// The rows of [`Command::read_back`]. `None` too if they cannot be read.
    pub rows: Option<Box<RowsRead>>,
    /// The end of the first key, if that is [reported](TargetExpiry::is_reported) and exists.
    pub end: Option<End>,
    /// The time at which the rows and the end were read.
    pub at_ms: u64,
}

/// What a coordinator sends to the other owners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sending {
    /// New deltas.
    Changes(Vec<Change>),
    /// The question whether they hold these events of a repeated operation.
    Again(DotSet),
    /// Nothing: every owner held the repeated operation durably, so it is trimmed. These owners are
    /// known to hold it still. Another one may have lost its disk and has to catch up first.
    Held(Vec<NodeId>),
    /// Nothing: there was nothing to change, and every owner holds durably what is there.
    Nothing,
}

/// Stands for the dot that a planned version does not have yet. No actor has this name: the numbers
/// of nodes and the nonces are random.
pub(crate) const PENDING: Dot = Dot {
    actor: Actor {
        node: u64::MAX,
        nonce: u64::MAX,
    },
    counter: u64::MAX,
};
