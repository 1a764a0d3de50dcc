//! Deletes the keys of a partition key, or of all partition keys with a prefix.
//!
//! The keys are named in the body of a `POST`. With `DELETE` and a path, a key with an unescaped
//! slash could turn the delete of one key into that of many.

use std::ops::Bound;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::schema::Valid;
use super::session::{InSession, bucket_in};
use super::writing::Durability;
use super::{BucketPath, CONTEXT};
use crate::forms::{KeyName, Scope, decode};
use crate::problem::Problem;
use crate::state::Shared;
use views::bytes::JsonBytes;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteRangeOptions {
    /// How many replicas must answer each read; by default enough to overlap the bucket's w.
    #[param(minimum = 1, maximum = 7)]
    r: Option<u8>,
    /// How many replicas must have each batch of deletes.
    #[param(minimum = 1, maximum = 7)]
    w: Option<u8>,
    scope: Option<Scope>,
    durability: Option<Durability>,
}

/// The keys to delete. It has either `key` or `key_prefix`, and no property is empty or null.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct KeyRange {
    /// The partition key.
    #[schema(nullable = false)]
    key: Option<JsonBytes>,
    /// All partition keys that begin with this. It lists the whole bucket, and takes no session.
    #[schema(nullable = false)]
    key_prefix: Option<JsonBytes>,
    /// Only the sort keys that begin with this.
    #[schema(nullable = false)]
    prefix: Option<JsonBytes>,
    /// The first sort key to include.
    #[schema(nullable = false)]
    from: Option<JsonBytes>,
    /// The first sort key to exclude.
    #[schema(nullable = false)]
    to: Option<JsonBytes>,
}

/// The result of deleting a range.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RangeDeleted {
    /// How many keys were found and are gone.
    deleted: u64,
    /// How many keys have changed meanwhile, and still exist. A repetition deletes them.
    kept: u64,
    /// The first 1,000 of the kept keys.
    kept_keys: Vec<KeyName>,
}

/// Deletes the keys of a partition key, a range of them, or all partition keys with a prefix.
///
/// It is not atomic, and answers only at its end. After an error or a lost connection, repeat the
/// request: it deletes the rest, and also what was written since.
#[utoipa::path(
    post,
    path = "/v1/buckets/{bucket}/delete-range",
    params(
        BucketPath,
        DeleteRangeOptions,
        ("Starling-Session" = Option<String>, Header, nullable = false),
    ),
    request_body = KeyRange,
    responses((
        status = 200,
        description = "Each key of the range is deleted or kept.",
        body = RangeDeleted,
        headers(("Starling-Session" = String)),
    )),
)]
pub(super) async fn delete_range(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<BucketPath>,
    Query(options): Query<DeleteRangeOptions>,
    headers: HeaderMap,
    Valid(body): Valid<KeyRange>,
) -> Result<Json<RangeDeleted>, Problem> {
    if headers.contains_key("idempotency-key") || headers.contains_key(CONTEXT) {
        return Err(Problem::bad_request(
            "each request deletes what the range holds at that time: leave out Idempotency-Key and \
             Starling-Context",
        ));
    }
    let bucket = bucket_in(&session, &gateway, &path.bucket);
    let deletion = match (bytes_of(body.key)?, bytes_of(body.key_prefix)?) {
        (Some(key), None) => bucket.delete_within(key),
        (None, Some(prefix)) => bucket.delete_partition_keys(prefix),
        _ => return Err(Problem::bad_request("send either `key` or `key_prefix`")),
    };
    let mut deletion = deletion.range::<Vec<u8>>((
        bytes_of(body.from)?.map_or(Bound::Unbounded, Bound::Included),
        bytes_of(body.to)?.map_or(Bound::Unbounded, Bound::Excluded),
    ));
    if let Some(prefix) = bytes_of(body.prefix)? {
        deletion = deletion.prefix(prefix);
    }
    if let Some(r) = options.r {
        deletion = deletion.r(r);
    }
    if let Some(w) = options.w {
        deletion = deletion.w(w);
    }
    if let Some(scope) = options.scope {
        deletion = deletion.scope(scope.into());
    }
    if let Some(durability) = options.durability {
        deletion = deletion.durability(durability.into());
    }
    let report = deletion.await?;
    Ok(Json(RangeDeleted {
        deleted: report.deleted,
        kept: report.kept,
        kept_keys: report.kept_keys.iter().map(KeyName::from).collect(),
    }))
}

/// Refuses an empty property, because a variable that the caller has not set would widen the range.
fn bytes_of(property: Option<JsonBytes>) -> Result<Option<Vec<u8>>, Problem> {
    match property.map(|bytes| decode(&bytes)).transpose()? {
        Some(bytes) if bytes.is_empty() => Err(Problem::bad_request(
            "a property of the range is empty: give it a value, or leave it out",
        )),
        bytes => Ok(bytes),
    }
}
