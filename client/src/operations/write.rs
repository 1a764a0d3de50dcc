//! Writes of one key.

use std::fmt;
use std::future::IntoFuture;
use std::marker::PhantomData;
use std::ops::ControlFlow;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::Query;
use super::options::{sloppy_options, write_options};
use super::send::{Condition, Draft, WriteOptions, send};
use crate::answers::{ReadAnswer, Written};
use crate::clock::Deadline;
use crate::context::Context;
use crate::error::Error;
use crate::key_target::{IntoBytes, KeyTarget, OperationFuture};
use wire::{Edit, EndSearch, Kind, Mutation, Outcome, Part, Pick, Requirement, State};

/// A write, which is sent when awaited. An operation id lets automatic retries count once. The
/// changes of one write are atomic: a reader sees all or none.
#[must_use = "a write does nothing until it is awaited"]
pub struct Write<M> {
    target: KeyTarget,
    draft: Draft,
    options: WriteOptions,
    /// Set if the gap of an insertion has to be read first.
    end: Option<ListEnd>,
    marker: PhantomData<M>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListEnd {
    Front,
    Back,
}

/// Marks a write that takes no more elements.
#[derive(Debug, Clone, Copy)]
pub struct Plain;

/// Marks a write to which elements can be added.
#[derive(Debug, Clone, Copy)]
pub struct Adding;

/// Marks a write in which elements can be added and removed.
#[derive(Debug, Clone, Copy)]
pub struct Elements;

impl<M> Write<M> {
    pub(crate) fn new(target: KeyTarget, kind: Kind, mutation: Mutation) -> Self {
        let edit = Edit {
            path: target.path.clone(),
            kind,
            mutation,
        };
        Self::of_draft(target, Draft::new(vec![edit]))
    }

    /// Returns a write with several changes of a key.
    pub(crate) fn of_draft(target: KeyTarget, draft: Draft) -> Self {
        let options = WriteOptions::new(target.client.profile());
        Self {
            target,
            draft,
            options,
            end: None,
            marker: PhantomData,
        }
    }

    /// Returns the same write with all options replaced.
    pub(crate) fn with_options(mut self, options: WriteOptions) -> Self {
        self.options = options;
        self
    }

    /// Moves an insertion to one end of its list.
    pub(crate) fn at_end(mut self, end: ListEnd) -> Self {
        self.end = Some(end);
        self
    }

    /// Sets the context that the write is based on. It comes from a read or from an earlier write
    /// of the same key. A write without a context is [*blind*](Self::blind): a value becomes a
    /// sibling of existing ones, and a removal removes everything that the owners have.
    ///
    /// Contexts do not expire. But the context of a retried write, or of a read while an owner was
    /// away, may cover only one copy of that write. From about 30 minutes later, a delete or an
    /// overwrite with such a context fails with [`NotCurrent`](crate::ErrorKind::NotCurrent): read
    /// the key, and use the new context.
    ///
    /// The removal of a counter may fail in the same way if the counter has changed since the read,
    /// or if the context came from an increment and other clients have incremented the counter too.
    pub fn context(mut self, context: &Context) -> Self {
        self.draft.context = Some(context.clone());
        self.draft.is_blind = false;
        self
    }

    /// Says explicitly that the write has no context, and removes one that was set. If the profile
    /// has [`explicit_blind_puts`](crate::Profile::explicit_blind_puts), a put without a context
    /// must say so.
    pub fn blind(mut self) -> Self {
        self.draft.context = None;
        self.draft.is_blind = true;
        self
    }

    /// Writes only if the context covers everything that the key has; without a context, only if
    /// the key has nothing. Otherwise nothing is written, and the error is
    /// [`NotCurrent`](crate::ErrorKind::NotCurrent).
    ///
    /// Within a region and with majority quorums, a condition has one winner, whatever a node does.
    /// In two regions, with `w(1)` or with `sloppy`, two such writes can both succeed and leave
    /// siblings. So can a conditional write and a concurrent plain one.
    ///
    /// The condition does not notice a delete or an expiry. For that, use
    /// [`only_if_unchanged`](Self::only_if_unchanged).
    pub fn only_if_current(mut self) -> Self {
        self.draft.condition = Condition::Current;
        self
    }

    /// Writes only if the key shows exactly what the read of the [`context`](Self::context) has
    /// shown; without a context, only if it shows nothing. Otherwise nothing is written, and the
    /// error is [`NotCurrent`](crate::ErrorKind::NotCurrent).
    ///
    /// Unlike [`only_if_current`](Self::only_if_current), this also notices a removal or an expiry.
    /// A change of the key's time to live does not count. The context must come from a read of the
    /// whole key.
    ///
    /// The condition sees every earlier acknowledged write, if the two quorums overlap. Like
    /// `only_if_current`, it has one winner in its region.
    pub fn only_if_unchanged(mut self) -> Self {
        self.draft.condition = Condition::Unchanged;
        self
    }

    /// Like [`only_if_unchanged`](Self::only_if_unchanged), for a program that has kept only the
    /// [fingerprint](Context::fingerprint) of its read.
    pub fn only_if_fingerprint(mut self, fingerprint: u64) -> Self {
        self.draft.condition = Condition::Fingerprint(fingerprint);
        self
    }

    /// Narrows the [fingerprint](Self::only_if_fingerprint) and the
    /// [returned state](Self::return_value) to an [excerpt](crate::Bucket::excerpt) of a map.
    #[doc(hidden)]
    pub fn excerpt(mut self, picks: Vec<Pick>) -> Self {
        self.draft.excerpt = picks;
        self
    }

    /// Writes a map only if it meets these requirements. They need no read before, and otherwise
    /// work like [`only_if_unchanged`](Self::only_if_unchanged).
    #[doc(hidden)]
    pub fn only_if_all(mut self, requirements: Vec<Requirement>) -> Self {
        self.draft.requirements = requirements;
        self
    }

    write_options!(options, target);

    sloppy_options!(options);

    /// Requests the key's state right after this write, for which the coordinator first hears w
    /// owners. A repeated increment returns its own number; other repeated writes may return a
    /// later state.
    ///
    /// The state includes every write that was acknowledged before. Within a region and with
    /// majority quorums, 40 concurrent increments return 1 to 40.
    ///
    /// A repeated increment gets its own number only if its first attempt also asked for the value.
    /// That holds for a counter in a map too, even if the map is gone since. The map's other
    /// fields show their current state.
    pub fn return_value(mut self) -> Self {
        self.options.returns_value = true;
        self
    }

    /// Says how long before this call the same operation, with the same
    /// [`operation_id`](Self::operation_id), was first tried. If the operation is too old to be
    /// recognised, the node refuses it ([`BadOperation`](crate::ErrorKind::BadOperation)) instead
    /// of perhaps applying it twice. A time to live starts at the first try.
    pub fn tried_before(mut self, ago: Duration) -> Self {
        self.options.tried_before = ago;
        self
    }
}

impl Write<Adding> {
    /// Adds another element in the same write.
    #[expect(
        clippy::should_implement_trait,
        reason = "`set.add(a).add(b)` is not a sum"
    )]
    pub fn add(mut self, element: impl IntoBytes) -> Self {
        let elements = vec![buffer(element)];
        self.draft.push_elements(Mutation::Add(elements));
        self
    }
}

impl Write<Elements> {
    /// Adds another element in the same write.
    #[expect(
        clippy::should_implement_trait,
        reason = "`set.add(a).add(b)` is not a sum"
    )]
    pub fn add(mut self, element: impl IntoBytes) -> Self {
        let elements = vec![buffer(element)];
        self.draft.push_elements(Mutation::Add(elements));
        self
    }

    /// Removes another element in the same write: the additions that the context covers, or without
    /// a context all that the owners have.
    pub fn remove(mut self, element: impl IntoBytes) -> Self {
        let elements = vec![buffer(element)];
        self.draft.push_elements(Mutation::Remove(elements));
        self
    }
}

impl<M> IntoFuture for Write<M> {
    type Output = Result<Written, Error>;
    type IntoFuture = OperationFuture<Written>;

    fn into_future(self) -> Self::IntoFuture {
        let Self {
            target,
            mut draft,
            mut options,
            end,
            ..
        } = self;
        Box::pin(async move {
            if let Some(end) = end
                && draft.error.is_none()
                && let Some(edit) = draft.edits.first_mut()
                && let Mutation::Insert { after, before, .. } = &mut edit.mutation
            {
                let deadline = target.deadline(options.timeout);
                let neighbour = if end == ListEnd::Back { after } else { before };
                *neighbour = Box::pin(find_end(&target, end, deadline)).await?;
                options.timeout = Some(deadline.left());
            }
            let drafts = vec![(target.key.sort.clone(), draft)];
            let (mut contexts, info) = send(&target, drafts, &options).await?;
            match contexts.pop() {
                Some((_, context)) => Ok(Written { context, info }),
                None => Err(Error::unexpected(info.node, Outcome::MaybeApplied)),
            }
        })
    }
}

impl<M> fmt::Debug for Write<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Write")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .field("changes", &self.draft.edits.len())
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

/// Reads the position of the item at one end of a list, as the neighbour of an insertion. Nodes
/// ignore the neighbours when they compare two attempts, so a repeated push counts once.
pub(crate) async fn find_end(
    target: &KeyTarget,
    end: ListEnd,
    deadline: Deadline,
) -> Result<Option<ByteBuf>, Error> {
    let mut search = EndSearch::new(end == ListEnd::Back);
    loop {
        let page = Part::Page(search.page());
        let read = Query::new(target.clone(), Kind::List, page, Ok);
        let ReadAnswer { node, response, .. } = read.timeout(deadline.left()).await?;
        let State::List(items) = response.state else {
            return Err(Error::unexpected(node, Outcome::NotApplied));
        };
        if let ControlFlow::Break(position) = search.handle_page(&items, response.next) {
            return Ok(position);
        }
    }
}

/// Converts bytes to the type of the wire format.
pub(crate) fn buffer(bytes: impl IntoBytes) -> ByteBuf {
    ByteBuf::from(Vec::from(bytes.into_bytes()))
}

/// Converts several byte strings.
pub(crate) fn buffers<E: IntoBytes>(all: impl IntoIterator<Item = E>) -> Vec<ByteBuf> {
    all.into_iter().map(buffer).collect()
}
