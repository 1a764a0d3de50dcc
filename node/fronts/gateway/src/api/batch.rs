//! Changes several keys with one partition key, together or not at all.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::KeyPath;
use super::changes::{Change, Edits};
use super::records::{Record, RecordBody};
use super::schema::Valid;
use super::session::{InSession, parse_context};
use super::write_record;
use super::writing::{Durability, WriteOptions, Writing, with_options};
use crate::forms::{Encoding, Scope, decode};
use crate::problem::Problem;
use crate::state::Shared;
use starling::wire::{MAX_EDITS, NOTHING_SHOWN};
use starling::{Batched, Context, Key, Kind, RecordChange, RecordItem};
use views::bytes::JsonBytes;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct BatchOptions {
    encoding: Option<Encoding>,
    /// How many replicas must have the batch.
    #[param(minimum = 1, maximum = 7)]
    w: Option<u8>,
    scope: Option<Scope>,
    durability: Option<Durability>,
    /// The time to live, as for the write of one key.
    ttl: Option<String>,
    /// In a bucket with `key_expiry`: the time to live of only the elements that are added.
    element_ttl: Option<String>,
}

/// Changes of several keys, at most 1,000 changes in all.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Batch {
    #[schema(min_items = 1, max_items = 1_000)]
    keys: Vec<BatchKey>,
}

/// One key of a batch, with either `changes`, `record` or `patch`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BatchKey {
    /// Its sort key.
    sort: JsonBytes,
    #[schema(min_items = 1, max_items = 1_000)]
    changes: Option<Vec<Change>>,
    /// Replaces the document, as a `PUT` of its record does.
    #[schema(value_type = Option<Record>)]
    record: Option<RecordBody>,
    /// Changes the document, as a `PATCH` of its record does.
    #[schema(value_type = Option<Record>)]
    patch: Option<RecordBody>,
    /// That of the read on which the changes are based.
    context: Option<String>,
    /// Refuse the whole batch with 412 unless this key shows what the read of `context` has shown;
    /// without a context, unless it does not exist.
    if_unchanged: Option<bool>,
}

/// The result of a batch.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct BatchWritten {
    /// Whether an earlier request with this `Idempotency-Key` had been applied.
    repeated: bool,
    /// For the next writes, in the order of the batch's keys. Empty if a batch with records was
    /// repeated.
    contexts: Vec<String>,
}

/// Changes several keys with this partition key atomically.
#[utoipa::path(
    post,
    path = "/v1/buckets/{bucket}/keys/{key}/batch",
    params(
        KeyPath,
        BatchOptions,
        ("Starling-Session" = Option<String>, Header, nullable = false),
        ("Idempotency-Key" = Option<String>, Header, nullable = false),
    ),
    request_body = Batch,
    responses((
        status = 200,
        description = "All are written.",
        body = BatchWritten,
        headers(("Starling-Session" = String)),
    )),
)]
pub(super) async fn change_keys(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<BatchOptions>,
    headers: HeaderMap,
    Valid(body): Valid<Batch>,
) -> Result<Json<BatchWritten>, Problem> {
    let changes = body.keys.iter().flat_map(|key| &key.changes);
    if changes.map(Vec::len).sum::<usize>() > MAX_EDITS {
        let detail = format!("the batch has more than {MAX_EDITS} changes: send several");
        return Err(Problem::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "too_large",
            detail,
        ));
    }
    let BatchOptions {
        encoding,
        w,
        scope,
        durability,
        ttl,
        element_ttl,
    } = options;
    let options = WriteOptions {
        sort: None,
        encoding,
        w,
        scope,
        durability,
        ttl,
        element_ttl,
        return_contents: None,
    };
    let writing = Writing::new(&gateway, &session, &path, &options, &headers).await?;
    if writing.properties.is_strong() {
        let detail = "strong keys have no batches: write them one at a time";
        return Err(Problem::new(StatusCode::CONFLICT, "wrong_kind", detail));
    } else if writing.context.is_some() {
        return Err(Problem::bad_request(
            "each key of a batch has its own `context`: leave out the header",
        ));
    }
    let mut checked = Vec::new();
    let mut sorts = BTreeSet::new();
    for item in body.keys {
        let item = item.check(&writing.key, writing.properties.kind)?;
        if !sorts.insert(item.key.sort.clone()) {
            return Err(Problem::bad_request(
                "a batch names a sort key twice: join its changes",
            ));
        }
        checked.push(item);
    }
    let keys = Vec::from_iter(checked.iter().map(|item| item.key.clone()));
    let written = match checked.iter().any(|item| item.record.is_some()) {
        true => write_with_records(&writing, checked).await?,
        false => Some(write_changes(&writing, checked).await?),
    };
    let contexts = (keys.iter()).filter_map(|key| written.as_ref()?.context(&key.sort));
    Ok(Json(BatchWritten {
        contexts: contexts.map(Context::to_token).collect(),
        repeated: written.is_none_or(|written| written.is_repeated()),
    }))
}

/// A key of a batch, as far as it can be checked without the cluster.
struct CheckedKey {
    key: Key,
    edits: Edits,
    record: Option<RecordChange>,
    context: Option<Context>,
    is_conditional: bool,
}

impl BatchKey {
    fn check(self, batch: &Key, kind: Kind) -> Result<CheckedKey, Problem> {
        let key = Key::new(&batch.partition, decode(&self.sort)?);
        key.check().map_err(starling::Error::from)?;
        let (changes, record) = match (self.changes, self.record, self.patch) {
            (Some(changes), None, None) => (changes, None),
            (None, Some(record), None) => (Vec::new(), Some(RecordChange::Replace(record.into()))),
            (None, None, Some(patch)) => (Vec::new(), Some(RecordChange::Patch(patch.into()))),
            _ => {
                let detail = "each key of a batch has either `changes`, `record` or `patch`";
                return Err(Problem::bad_request(detail));
            }
        };
        let is_conditional = self.if_unchanged == Some(true);
        if record.is_some() && self.context.is_some() && !is_conditional {
            let detail = "the `context` of a record serves only `if_unchanged`: add that";
            return Err(Problem::bad_request(detail));
        }
        Ok(CheckedKey {
            key,
            edits: Edits::of(changes, kind)?,
            record,
            context: self.context.as_deref().map(parse_context).transpose()?,
            is_conditional,
        })
    }
}

async fn write_changes(writing: &Writing<'_>, keys: Vec<CheckedKey>) -> Result<Batched, Problem> {
    let mut items = Vec::new();
    for item in keys {
        let edits = item.edits.locate_appends(&writing.bucket, &item.key);
        items.push((edits.await?, item.key, item.context, item.is_conditional));
    }
    let batch = writing.bucket.batch(&writing.key.partition, |batch| {
        for (edits, key, context, is_conditional) in items {
            let mut item = batch.key(&key.sort);
            item.change_all(edits);
            if let Some(context) = &context {
                item.context(context);
            }
            if is_conditional {
                item.only_if_unchanged();
            }
        }
    });
    Ok(with_options!(batch, writing).await?)
}

async fn write_with_records(
    writing: &Writing<'_>,
    keys: Vec<CheckedKey>,
) -> Result<Option<Batched>, Problem> {
    let mut items = Vec::new();
    for item in keys {
        let shown = (item.context.as_ref()).map_or(Some(NOTHING_SHOWN), Context::fingerprint);
        let is_unchanged = move |read: &Context| read.fingerprint() == shown;
        let edits = item.edits.locate_appends(&writing.bucket, &item.key);
        let edits = RecordChange::Edits(edits.await?, item.context);
        items.push(RecordItem {
            key: item.key,
            change: item.record.unwrap_or(edits),
            condition: match item.is_conditional {
                true => Some(Box::new(is_unchanged)),
                false => None,
            },
        });
    }
    let first = items.remove(0);
    write_record::write_all(writing, first, items).await
}
