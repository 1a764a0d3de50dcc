//! Decides how the waiting calls of one key are read, run and written. It does no I/O: the store
//! carries out each [`Step`], and reports how it has ended.
//!
//! | the calls | are run on | and written |
//! |---|---|---|
//! | only overwrite | a missing key | without a condition |
//! | only increment | a missing key | if the key has their type, which its node checks |
//! | name what they read | an excerpt | if that is unchanged |
//! | need a length or a version | an excerpt with a count | if the whole key is unchanged |
//! | others | the whole key | if that is unchanged |
//!
//! If the cluster refuses one method, the commit falls back to a later row. Increments never
//! depend on the number itself: fronts and regions that share a hot counter would starve each
//! other. For the same reason, a lone DEL or trim depends only on what decides its reply.
//!
//! Concurrent writes can make a key too large for one read. Such a key is read in pages, and can
//! only shrink.

mod extent;
mod removal;
mod size;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use self::extent::Extent;
use self::removal::Removal;
use crate::commands::{Call, MAY_BE_APPLIED, Writes};
use crate::entry::{Entry, Fields, picks_of_increments, requirements_of_increments};
use crate::resp::Reply;
pub(crate) use size::{Growth, MAX_BYTES, MAX_ENTRIES};
use starling::wire::{Edit, Kind, MAX_EDITS, Mutation, Pick, Requirement, State};

/// One attempt to commit some calls on a key that is not strong.
pub(crate) struct Commit<'a> {
    key: &'a Bytes,
    calls: &'a [Call],
    basis: Basis,
    fields: Fields,
    /// The size of the copy before the calls ran on it.
    size: (usize, usize),
    /// The replies to send if the write succeeds.
    replies: Vec<Reply>,
    /// The write that follows a [`Step::Delete`].
    after_delete: Option<Write>,
    has_deleted: bool,
    /// The edits of a lone trim, entry by entry.
    trimmed: Vec<Edit>,
}

/// The store's next action.
#[derive(Debug, PartialEq)]
pub(crate) enum Step {
    ReadWhole,
    ReadExcerpt(Vec<Pick>),
    ReadPages,
    /// Runs the calls on this copy.
    Run(Entry),
    Write(Write),
    /// Deletes the key without a condition, in as many steps as that takes.
    Delete,
    /// Another front has changed the key.
    StartOver,
    Finish(Vec<Reply>),
    /// One of the calls was refused, so nothing was written.
    Refuse(Reply),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Write {
    pub(crate) edits: Vec<Edit>,
    pub(crate) fingerprint: Option<u64>,
    /// The part of the key that the fingerprint and the returned state cover. Empty for the whole
    /// key.
    pub(crate) excerpt: Vec<Pick>,
    pub(crate) requirements: Vec<Requirement>,
    pub(crate) returns_state: bool,
}

/// A key as read from the bucket.
#[derive(Debug)]
pub(crate) struct Stored {
    pub(crate) state: State,
    pub(crate) ttl_ms: Option<i64>,
    pub(crate) fingerprint: u64,
}

/// Why the cluster has certainly not carried out a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The key does not meet the write's condition.
    Conflict,
    /// The write would exceed the limit on rows per operation.
    TooManyRows,
    /// The request, the answer or the key exceeds another limit.
    TooLarge,
    Malformed,
    Full,
}

/// The state of the key that the calls run on.
#[derive(Debug)]
enum Basis {
    /// The key was not read, and whatever it holds is replaced.
    Nothing,
    /// The key was not read, and is assumed to be missing. The node checks the type.
    Assumption,
    /// Some parts of the key, with their fingerprint.
    Excerpt(Extent, u64),
    Whole(u64),
    /// The whole key, which has no fingerprint because it was read in pages.
    Pages,
    /// The calls have run, and the entries that they remove are checked one by one.
    Removal(Removal),
}

impl<'a> Commit<'a> {
    /// Here and below, `missing` is the entry to use if the key does not exist.
    pub(crate) fn begin(key: &'a Bytes, calls: &'a [Call], missing: Entry) -> (Self, Step) {
        let mut commit = Self {
            key,
            calls,
            basis: Basis::Assumption,
            fields: Fields::default(),
            size: (0, 0),
            replies: Vec::new(),
            after_delete: None,
            has_deleted: false,
            trimmed: Vec::new(),
        };
        let step = if commit.has_only(Writes::Overwrite) {
            (commit.basis, commit.fields) = (Basis::Nothing, Fields::unread());
            Step::Run(missing)
        } else if commit.has_only(Writes::Increment) {
            Step::Run(missing)
        } else {
            commit.read()
        };
        (commit, step)
    }

    /// Handles the result of a read. `stored` is `None` if the nodes could not give the
    /// excerpt, so that the whole key must be read.
    pub(crate) fn handle_read(&mut self, stored: Option<Stored>, missing: Entry) -> Step {
        let Some(stored) = stored else {
            return self.read_whole();
        };
        match &mut self.basis {
            Basis::Excerpt(_, fingerprint) | Basis::Whole(fingerprint) => {
                *fingerprint = stored.fingerprint;
            }
            Basis::Removal(removal) => {
                let next = removal.handle_read(&self.fields, stored);
                return self.continue_removal(next);
            }
            Basis::Nothing | Basis::Assumption | Basis::Pages => {}
        }
        self.fields = Fields::of(stored.state);
        if let Basis::Excerpt(extent, _) = &self.basis {
            extent.complete(&mut self.fields);
        }
        let missing = missing.with_version(stored.fingerprint);
        let entry = self.fields.show(missing, stored.ttl_ms);
        self.size = entry.size(self.key);
        Step::Run(entry)
    }

    pub(crate) fn handle_run(&mut self, entry: &Entry, replies: Vec<Reply>) -> Step {
        debug_assert!(replies.len() == self.calls.len(), "each call has one reply");
        if matches!(self.basis, Basis::Excerpt(..)) && self.fields.lacks_items_for(entry) {
            return self.read_whole();
        }
        if self.has_only(Writes::Never) {
            return Step::Finish(replies);
        }
        let growth = match Growth::between(self.size, entry.size(self.key)) {
            Ok(growth) => growth,
            Err(too_large) => return Step::Refuse(too_large),
        };
        let mut write = Write {
            edits: self.fields.edits(entry),
            ..Write::default()
        };
        let edits = &write.edits;
        if self.is_lone(Writes::Trim) {
            self.trimmed = self.fields.removals(entry);
        }
        // Only a write with a fingerprint may have more edits.
        write.returns_state = self.has_only(Writes::Increment)
            && edits.len() <= MAX_EDITS
            && edits
                .iter()
                .all(|it| matches!(it.mutation, Mutation::Increment(_)))
            && !replies.iter().any(Reply::is_error);
        match &self.basis {
            Basis::Assumption if !(write.returns_state && replies.iter().all(is_small)) => {
                return self.read();
            }
            _ if edits.is_empty() => return Step::Finish(replies),
            Basis::Nothing => {}
            Basis::Assumption => {
                write.excerpt = picks_of_increments(edits);
                write.requirements = requirements_of_increments(edits);
                write.requirements.extend(growth.requirement());
            }
            Basis::Pages | Basis::Removal(_) => {
                self.replies = replies;
                return self
                    .begin_removal()
                    .unwrap_or_else(|| Step::Refuse(Reply::limit(OVERGROWN)));
            }
            // The condition must cover everything that the write removes. A lone DEL is exempt,
            // because it removes the key whatever its contents.
            Basis::Excerpt(..)
                if !self.is_lone(Writes::Delete)
                    && (entry.is_deleted() || edits.iter().any(removes_all_of_a_type)) =>
            {
                return self.read_whole();
            }
            Basis::Excerpt(..) if write.returns_state => {
                write.excerpt = picks_of_increments(edits);
                write.requirements.extend(growth.requirement());
            }
            Basis::Excerpt(extent, fingerprint) => {
                write.excerpt = extent.condition();
                write.fingerprint = Some(*fingerprint);
                write.requirements.extend(growth.requirement());
            }
            Basis::Whole(fingerprint) => {
                // Increments commute, so they need no condition. Their replies come from the
                // returned state.
                write.fingerprint = (!write.returns_state).then_some(*fingerprint);
            }
        }
        self.replies = replies;
        Step::Write(write)
    }

    /// Handles a successful write. `after` is the state that the write returned, if any.
    pub(crate) fn handle_written(
        &mut self,
        write: &Write,
        after: Option<Stored>,
        missing: Entry,
    ) -> Step {
        if let Basis::Removal(removal) = &mut self.basis {
            self.has_deleted = true;
            let next = removal.handle_written(write.edits.len());
            return self.continue_removal(next);
        }
        let replies = std::mem::take(&mut self.replies);
        Step::Finish(match (after, &self.basis) {
            // The calls run again, on the key as it was right before their increments.
            (Some(after), _) => {
                let mut fields = Fields::of(after.state);
                fields.undo(&write.edits);
                let mut entry = fields.show(missing, after.ttl_ms);
                self.calls.iter().map(|call| call.run(&mut entry)).collect()
            }
            (None, Basis::Assumption) => {
                let unknown = format!("{MAY_BE_APPLIED} its result could not be read");
                vec![Reply::Error(unknown); replies.len()]
            }
            (None, _) => replies,
        })
    }

    pub(crate) fn handle_deleted(&mut self) -> Step {
        self.has_deleted = true;
        let finish = || Step::Finish(std::mem::take(&mut self.replies));
        self.after_delete.take().map_or_else(finish, Step::Write)
    }

    /// Returns a fallback step after a refusal, or `None` if there is none and the calls fail.
    pub(crate) fn handle_refusal(&mut self, step: Step, refusal: Refusal) -> Option<Step> {
        use Refusal::{Conflict, Full, Malformed, TooLarge, TooManyRows};
        if let Basis::Removal(removal) = &mut self.basis {
            return removal.handle_conflict().filter(|_| refusal == Conflict);
        }
        if matches!(refusal, Conflict | TooManyRows | TooLarge)
            && let Some(first) = self.begin_removal()
        {
            return Some(first);
        }
        match (step, &self.basis, refusal) {
            (Step::Write(write), _, Full) => {
                // A full bucket must still let its keys expire.
                let edits = Fields::only_expiry(&write.edits)?;
                Some(Step::Write(Write { edits, ..write }))
            }
            (_, Basis::Assumption, _) => Some(self.read()),
            (_, _, Conflict) => Some(Step::StartOver),
            (_, Basis::Excerpt(..), TooLarge | TooManyRows | Malformed) => Some(self.read_whole()),
            // Concurrent writes of several regions can make a key too large to be read.
            (Step::ReadWhole, _, TooLarge) if self.is_lone(Writes::Delete) => {
                self.replies = vec![Reply::Integer(1)];
                Some(Step::Delete)
            }
            (Step::Write(write), Basis::Nothing, TooManyRows) if !self.has_deleted => {
                self.after_delete = Some(write);
                Some(Step::Delete)
            }
            // A delete in steps has no condition.
            _ if self.calls.iter().any(Call::is_watch) => None,
            (Step::ReadWhole, _, TooLarge) => {
                self.basis = Basis::Pages;
                Some(Step::ReadPages)
            }
            (Step::Write(write), _, TooManyRows) if write.edits.iter().any(deletes_key) => {
                Some(Step::Delete)
            }
            _ => None,
        }
    }

    /// Returns a fallback for when there is no time left to start over.
    ///
    /// After a restart, the nodes fold the shares of counters, and each fold fails a condition on
    /// the whole key. With two shares each, so many counters would be deleted in steps anyway.
    pub(crate) fn last_resort(&self) -> Option<Step> {
        let has_many_counters = self.fields.counters() > MAX_ENTRIES / 2;
        (has_many_counters && self.has_only(Writes::Delete)).then_some(Step::Delete)
    }

    /// Returns whether the old value is already deleted, although the calls have not succeeded yet.
    pub(crate) fn has_deleted(&self) -> bool {
        self.has_deleted
    }

    fn read(&mut self) -> Step {
        let extent = match self.is_lone(Writes::Delete) {
            true => Some(Extent::default()),
            false => Extent::of(self.calls),
        };
        let Some(extent) = extent else {
            return self.read_whole();
        };
        let picks = extent.picks();
        self.basis = Basis::Excerpt(extent, 0);
        Step::ReadExcerpt(picks)
    }

    fn read_whole(&mut self) -> Step {
        self.trimmed.clear();
        self.basis = Basis::Whole(0);
        Step::ReadWhole
    }

    /// Begins to remove a lone trim's entries under the weaker condition of a [`Removal`].
    fn begin_removal(&mut self) -> Option<Step> {
        let removal = Removal::new(std::mem::take(&mut self.trimmed));
        let first = removal.read()?;
        self.basis = Basis::Removal(removal);
        Some(first)
    }

    fn continue_removal(&mut self, next: Option<Step>) -> Step {
        next.unwrap_or_else(|| {
            // Another front may have removed entries of a later part first.
            if let (Basis::Removal(removal), [count @ Reply::Integer(_)]) =
                (&self.basis, &mut self.replies[..])
            {
                *count = Reply::count(removal.done);
            }
            Step::Finish(std::mem::take(&mut self.replies))
        })
    }

    fn is_lone(&self, writes: Writes) -> bool {
        self.calls.len() == 1 && self.has_only(writes)
    }

    fn has_only(&self, writes: Writes) -> bool {
        self.calls.iter().all(|call| call.writes == writes)
    }
}

/// Returns how many of a key's waiting jobs to commit together.
///
/// Increments need no condition unless they are committed with reads, so increments and reads are
/// batched separately unless another write needs the condition anyway. A watch is committed alone,
/// because a copy keeps its version when calls change it. A lone DEL or trim is also committed
/// alone, to keep its weaker condition.
#[expect(
    single_use_lifetimes,
    reason = "an anonymous lifetime is not allowed here"
)]
pub(crate) fn batch_length<'a>(jobs: impl Iterator<Item = &'a [Call]> + Clone) -> usize {
    let is_lone_removal = |calls: &[Call]| {
        calls.len() == 1 && matches!(calls[0].writes, Writes::Trim | Writes::Delete)
    };
    let jobs =
        jobs.take_while(|calls| !calls.iter().any(Call::is_watch) && !is_lone_removal(calls));
    let is_plain = |call: &Call| matches!(call.writes, Writes::Never | Writes::Increment);
    if !jobs.clone().flatten().all(is_plain) {
        return jobs.count();
    }
    let mut only_read = jobs.map(|calls| calls.iter().all(|call| call.writes == Writes::Never));
    let first = only_read.next();
    1 + only_read.take_while(|&next| Some(next) == first).count()
}

fn deletes_key(edit: &Edit) -> bool {
    edit.mutation == Mutation::Delete && edit.path.is_empty()
}

fn removes_all_of_a_type(edit: &Edit) -> bool {
    edit.mutation == Mutation::Delete && (edit.path.len() <= 1 || edit.kind == Kind::Map)
}

/// Returns whether a sum of increments can be added to any small number without overflow.
fn is_small(reply: &Reply) -> bool {
    matches!(reply, Reply::Integer(sum) if sum.unsigned_abs() < 1 << 60)
}

const OVERGROWN: &str = "concurrent writes have made the key too large for this command; nothing \
    was written: remove entries with HDEL, SREM, ZREM or a trim, outside of MULTI";
