//! Batches: several keys with the same partition key, changed together or not at all.

use std::collections::BTreeMap;
use std::future::IntoFuture;

use serde_bytes::ByteBuf;

use super::edits::{
    CounterEdits, EditTarget, FlagEdits, ListEdits, NumberEdits, RegisterEdits, SetEdits,
    SketchEdits, ValueEdits,
};
use super::map_edits::MapEdits;
use super::options::{sloppy_options, write_options};
use super::send::{Condition, Draft, WriteOptions, send};
use crate::answers::{Batched, owned};
use crate::context::Context;
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};
use wire::{Edit, Kind, Mutation};

/// An atomic write of several keys with the same partition key, which is sent when awaited.
#[derive(Debug)]
#[must_use = "a batch does nothing until it is awaited"]
pub struct Batch {
    target: KeyTarget,
    edits: BatchEdits,
    options: WriteOptions,
}

/// The changes of a batch, by sort key.
#[derive(Debug, Default)]
pub struct BatchEdits {
    items: Vec<(ByteBuf, Draft)>,
}

/// The changes of one key in a batch. Only the methods for the bucket's kind are allowed; another
/// one makes the node refuse the whole batch.
#[derive(Debug)]
pub struct BatchItem<'a> {
    draft: &'a mut Draft,
}

impl Batch {
    pub(crate) fn new(target: KeyTarget, edits: BatchEdits) -> Self {
        let options = WriteOptions::new(target.client.profile());
        Self {
            target,
            edits,
            options,
        }
    }

    /// Returns the batch of these changes, by sort key.
    pub(crate) fn of_drafts(
        target: KeyTarget,
        items: Vec<(ByteBuf, Draft)>,
        options: WriteOptions,
    ) -> Self {
        Self {
            target,
            edits: BatchEdits { items },
            options,
        }
    }

    write_options!(options, target);

    sloppy_options!(options);
}

impl BatchEdits {
    /// Returns the changes of the key with this sort key. The same sort key always means the same
    /// changes.
    pub fn key(&mut self, sort: impl AsRef<[u8]>) -> BatchItem<'_> {
        let sort = sort.as_ref();
        let known = self
            .items
            .iter()
            .position(|(own, _)| own.as_slice() == sort);
        let index = known.unwrap_or_else(|| {
            self.items
                .push((ByteBuf::from(sort), Draft::new(Vec::new())));
            self.items.len() - 1
        });
        BatchItem {
            draft: &mut self.items[index].1,
        }
    }
}

impl BatchItem<'_> {
    /// Sets the context that the changes of this key are based on.
    pub fn context(&mut self, context: &Context) -> &mut Self {
        self.draft.context = Some(context.clone());
        self.draft.is_blind = false;
        self
    }

    /// Marks the changes of this key as blind: see [`Write::blind`](super::Write::blind).
    pub fn blind(&mut self) -> &mut Self {
        self.draft.context = None;
        self.draft.is_blind = true;
        self
    }

    /// Writes the *whole batch* only if the key has no value that the context does not cover: see
    /// [`Write::only_if_current`](super::Write::only_if_current).
    pub fn only_if_current(&mut self) -> &mut Self {
        self.draft.condition = Condition::Current;
        self
    }

    /// Writes the *whole batch* only if this key shows what the read of the context has shown: see
    /// [`Write::only_if_unchanged`](super::Write::only_if_unchanged).
    pub fn only_if_unchanged(&mut self) -> &mut Self {
        self.draft.condition = Condition::Unchanged;
        self
    }

    /// Removes the key, whatever its kind.
    pub fn delete(&mut self) -> &mut Self {
        self.draft.is_of_any_kind = true;
        self.at().push(Kind::Value, Mutation::Delete);
        self
    }

    /// Makes changes of any kind, like [`Bucket::change_all`](crate::Bucket::change_all).
    #[doc(hidden)]
    pub fn change_all(&mut self, edits: impl IntoIterator<Item = Edit>) -> &mut Self {
        self.draft.edits.extend(edits);
        self
    }

    /// Changes a value.
    pub fn value(&mut self) -> ValueEdits<'_> {
        ValueEdits(self.at())
    }

    /// Changes a counter.
    pub fn counter(&mut self) -> CounterEdits<'_> {
        CounterEdits(self.at())
    }

    /// Changes a set in which an add wins over a concurrent removal.
    pub fn set(&mut self) -> SetEdits<'_> {
        SetEdits(self.at(), Kind::Set)
    }

    /// Changes a set in which a removal wins over a concurrent add.
    pub fn remove_set(&mut self) -> SetEdits<'_> {
        SetEdits(self.at(), Kind::RemoveSet)
    }

    /// Changes a set that only grows.
    pub fn grow_set(&mut self) -> SetEdits<'_> {
        SetEdits(self.at(), Kind::GrowSet)
    }

    /// Changes a register.
    pub fn register(&mut self) -> RegisterEdits<'_> {
        RegisterEdits(self.at())
    }

    /// Changes a maximum.
    pub fn max(&mut self) -> NumberEdits<'_> {
        NumberEdits(self.at(), Kind::Max)
    }

    /// Changes a minimum.
    pub fn min(&mut self) -> NumberEdits<'_> {
        NumberEdits(self.at(), Kind::Min)
    }

    /// Changes a flag in which enabling wins.
    pub fn flag(&mut self) -> FlagEdits<'_> {
        FlagEdits(self.at(), Kind::Flag)
    }

    /// Changes a flag in which disabling wins.
    pub fn disable_flag(&mut self) -> FlagEdits<'_> {
        FlagEdits(self.at(), Kind::DisableFlag)
    }

    /// Changes a sketch.
    pub fn hll(&mut self) -> SketchEdits<'_> {
        SketchEdits(self.at())
    }

    /// Changes a list.
    pub fn list(&mut self) -> ListEdits<'_> {
        ListEdits(self.at())
    }

    /// Changes a map.
    pub fn map(&mut self) -> MapEdits<'_> {
        MapEdits(self.at())
    }

    fn at(&mut self) -> EditTarget<'_> {
        EditTarget {
            edits: &mut self.draft.edits,
            path: Vec::new(),
        }
    }
}

impl IntoFuture for Batch {
    type Output = Result<Batched, Error>;
    type IntoFuture = OperationFuture<Batched>;

    fn into_future(self) -> Self::IntoFuture {
        let Self {
            target,
            edits,
            options,
        } = self;
        Box::pin(async move {
            let (contexts, info) = send(&target, edits.items, &options).await?;
            let contexts = contexts
                .into_iter()
                .map(|(sort, context)| (owned(sort), context));
            Ok(Batched {
                contexts: contexts.collect::<BTreeMap<_, _>>(),
                info,
            })
        })
    }
}
