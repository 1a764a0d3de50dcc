//! Writes records of plain JSON, for programs in other languages. Like a closure, such a write
//! reads its documents, and starts again if one of them has changed.

use std::fmt;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::change::Change;
use super::mapping::{check_size, patch, replacement_by_record};
use super::refusals::not_found;
use super::rounds::{Author, DocumentRounds};
use crate::answers::{Batched, Found, MapState, ReadAnswer};
use crate::bucket::Bucket;
use crate::clock::Deadline;
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operation_id::{of_idempotency_key, of_update};
use crate::operations::rounds::{self, Ending};
use crate::operations::{Query, WriteOptions, quorum_and_ttl_options};
use wire::{Edit, Key, Shape};

/// An atomic write of documents with one partition key. Its result is `None` if an earlier write
/// with the same idempotency key was applied.
#[must_use = "nothing is written until this is awaited"]
pub struct RecordWrite {
    target: KeyTarget,
    items: Vec<RecordItem>,
    options: WriteOptions,
}

/// The part of a [`RecordWrite`] that concerns one document.
pub struct RecordItem {
    /// The document's key.
    pub key: Key,
    /// The change.
    pub change: RecordChange,
    /// Says whether the write may go on, given the context of the document's read.
    pub condition: Option<Box<RecordCondition>>,
}

type RecordCondition = dyn Fn(&Context) -> bool + Send + Sync;

/// The change that a write of records makes to one document.
#[derive(Debug)]
pub enum RecordChange {
    /// The document becomes exactly this JSON object.
    Replace(String),
    /// The document gets this merge patch (RFC 7396), and must exist.
    Patch(String),
    /// The document gets these edits, which are based on the read with this context.
    Edits(Vec<Edit>, Option<Context>),
}

struct Records {
    items: Vec<RecordItem>,
    shape: Arc<Shape>,
    /// Why the last round has written nothing. An earlier attempt may be the cause.
    refusal: Option<Error>,
}

impl RecordWrite {
    /// Prepares the write of one item, and of more with the same partition key.
    pub fn new(bucket: &Bucket, first: RecordItem, more: Vec<RecordItem>) -> Self {
        let target = bucket.target(&first.key);
        Self {
            options: WriteOptions::new(target.client.profile()),
            target,
            items: [first].into_iter().chain(more).collect(),
        }
    }

    quorum_and_ttl_options!(options, target);

    /// Of all writes of these records under this name, one is applied within 15 minutes.
    pub fn idempotency_key(mut self, name: &str) -> Self {
        // The edits of two attempts differ, so the nodes could not tell another record under the
        // same name from a repetition. It must not be dropped as one.
        let mut name = name.to_owned();
        for RecordItem { key, change, .. } in &self.items {
            name += &match change {
                // An append goes to another place in each attempt.
                RecordChange::Edits(..) => format!("\0{key}"),
                RecordChange::Replace(json) => format!("\0{key}\0={json}"),
                RecordChange::Patch(json) => format!("\0{key}\0+{json}"),
            };
        }
        let KeyTarget { bucket, key, .. } = &self.target;
        let operation = of_update(of_idempotency_key(bucket, key, &name), bucket, key);
        self.options.operation = Some(operation);
        self
    }

    async fn run(self) -> Result<Option<Batched>, Error> {
        let KeyTarget { client, bucket, .. } = &self.target;
        let shape = client.recent_shape(bucket).await?;
        let records = Records {
            items: self.items,
            shape: shape.unwrap_or_else(|| Arc::new(Shape::Untyped)),
            refusal: None,
        };
        let turn = self.target.wait_for_turn(self.options.timeout).await?;
        let mut subject = DocumentRounds::new(self.target, self.options, None, records);
        match rounds::run(&mut subject, &turn).await?.value {
            Ending::Applied(written) => Ok(Some(written)),
            Ending::Repeated(_) => Ok(None),
            Ending::Refused => subject.author.refusal.map_or(Ok(None), Err),
        }
    }
}

impl IntoFuture for RecordWrite {
    type Output = Result<Option<Batched>, Error>;
    type IntoFuture = OperationFuture<Option<Batched>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl Author for Records {
    async fn change(
        &mut self,
        target: &KeyTarget,
        first: Found<MapState>,
        deadline: Deadline,
    ) -> Result<Option<Vec<Change>>, Error> {
        let read = |item: &RecordItem| {
            let query = Query::of_document(&target.with_key(item.key.clone()), ReadAnswer::map);
            query.timeout(deadline.left()).into_future()
        };
        let reads = Vec::from_iter(self.items.iter().skip(1).map(read));
        let others = stream::iter(reads).buffered(READS_AT_ONCE);
        let documents = stream::iter([Ok(first)]).chain(others);
        let mut documents = std::pin::pin!(documents);
        let mut changes = Vec::new();
        for item in &self.items {
            let Some(stored) = documents.try_next().await? else {
                break;
            };
            let target = target.with_key(item.key.clone());
            if let Some(refusal) = item.refusal(&target, &stored) {
                self.refusal = Some(refusal);
                return Ok(None);
            }
            changes.push(item.change_of(&self.shape, &target, &stored)?);
        }
        Ok(Some(changes))
    }
}

impl RecordItem {
    fn refusal(&self, target: &KeyTarget, stored: &Found<MapState>) -> Option<Error> {
        let holds = (self.condition.as_ref()).is_none_or(|holds| holds(stored.context()));
        if matches!(self.change, RecordChange::Patch(_)) && stored.value().is_empty() {
            return Some(not_found(target));
        }
        let message = || {
            let key = &self.key;
            format!("the condition on {key} does not hold; nothing was written: read it again")
        };
        (!holds).then(|| Error::local(ErrorKind::NotCurrent, message()))
    }

    fn change_of(
        &self,
        shape: &Shape,
        target: &KeyTarget,
        stored: &Found<MapState>,
    ) -> Result<Change, Error> {
        let (key, document) = (&self.key, stored.value());
        let edits = match &self.change {
            RecordChange::Replace(json) => replacement_by_record(shape, key, document, json),
            RecordChange::Patch(json) => patch(shape, key, document, json),
            // If the condition holds, this read has seen the same as that of the edits.
            RecordChange::Edits(edits, _) if self.condition.is_some() => Ok(edits.clone()),
            RecordChange::Edits(edits, Some(context)) => {
                return Ok(Change::new(key, edits.clone(), context));
            }
            RecordChange::Edits(edits, None) => return Ok(Change::blind(key, edits.clone())),
        };
        let edits = edits.map_err(|mismatch| mismatch.into_error(target, "saved"))?;
        check_size(target, document, &edits)?;
        Ok(Change::new(key, edits, stored.context()).only_if_unchanged())
    }
}

impl fmt::Debug for RecordWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.items).finish()
    }
}

impl fmt::Debug for RecordItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordItem")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

/// Each document takes up to 4 MiB.
const READS_AT_ONCE: usize = 16;
