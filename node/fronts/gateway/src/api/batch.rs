//! Changes several keys with one partition key, together or not at all.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::KeyPath;
use super::changes::{Change, Edits};
use super::schema::Valid;
use super::session::{InSession, parse_context};
use super::writing::{Durability, WriteOptions, Writing, with_options};
use crate::forms::{Encoding, Scope, decode};
use crate::problem::Problem;
use crate::state::Shared;
use starling::Key;
use starling::wire::MAX_EDITS;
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

/// The changes of one key of a batch.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BatchKey {
    /// Its sort key.
    sort: JsonBytes,
    #[schema(min_items = 1, max_items = 1_000)]
    changes: Vec<Change>,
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
    /// For the next writes, in the order of the batch's keys.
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
    if body.keys.iter().map(|key| key.changes.len()).sum::<usize>() > MAX_EDITS {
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
        let key = Key::new(&writing.key.partition, decode(&item.sort)?);
        key.check().map_err(starling::Error::from)?;
        if !sorts.insert(key.sort.clone()) {
            return Err(Problem::bad_request(
                "a batch names a sort key twice: join its changes",
            ));
        }
        let context = item.context.as_deref().map(parse_context).transpose()?;
        checked.push((
            key,
            Edits::of(item.changes, writing.properties.kind)?,
            context,
            item.if_unchanged,
        ));
    }
    let mut items = Vec::new();
    for (key, edits, context, if_unchanged) in checked {
        items.push((
            edits.locate_appends(&writing.bucket, &key).await?,
            key,
            context,
            if_unchanged,
        ));
    }
    let batch = writing.bucket.batch(&writing.key.partition, |batch| {
        for (edits, key, context, if_unchanged) in &mut items {
            let mut item = batch.key(&key.sort);
            item.change_all(edits.drain(..));
            if let Some(context) = context {
                item.context(context);
            }
            if *if_unchanged == Some(true) {
                item.only_if_unchanged();
            }
        }
    });
    let written = with_options!(batch, writing).await?;
    let contexts = items
        .iter()
        .filter_map(|(_, key, ..)| written.context(&key.sort));
    Ok(Json(BatchWritten {
        repeated: written.is_repeated(),
        contexts: contexts.map(starling::Context::to_token).collect(),
    }))
}
