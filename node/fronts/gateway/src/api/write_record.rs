//! The routes that write a document as a plain record.

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;

use super::KeyPath;
use super::records::{Record, RecordBody};
use super::session::InSession;
use super::writing::{WriteOptions, Writing, Written, with_options};
use crate::problem::Problem;
use crate::state::Shared;
use starling::{Batched, Context, Kind, RecordChange, RecordItem, RecordWrite};

/// Replaces a document by a record, or creates it.
///
/// The bucket's shape says how each field is stored, and a record that does not fit gets 400. A
/// field outside of the shape keeps its stored kind; a new one becomes a register, or a map if it
/// is an object. The write is exact, whatever other writers do. The gateway needs the right `read`.
#[utoipa::path(
    put,
    path = "/v1/buckets/{bucket}/keys/{key}/record",
    params(
        KeyPath,
        WriteOptions,
        ("Idempotency-Key" = Option<String>, Header, nullable = false),
        ("Starling-Session" = Option<String>, Header, nullable = false),
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    request_body = Record,
    responses((
        status = 200,
        description = "It is written.",
        body = Written,
        headers(("Starling-Context" = String), ("Starling-Session" = String)),
    )),
)]
pub(super) async fn put_record(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<WriteOptions>,
    headers: HeaderMap,
    Json(record): Json<RecordBody>,
) -> Result<Response, Problem> {
    let writing = Writing::new(&gateway, &session, &path, &options, &headers).await?;
    write_one(writing, RecordChange::Replace(record.into())).await
}

/// Changes some fields of a document, by a merge patch (RFC 7396).
///
/// `null` removes a field, a number sets a counter, an array replaces a set or a list, and an
/// object merges into a map or into JSON. 404 if the document does not exist. Otherwise like `PUT`.
#[utoipa::path(
    patch,
    path = "/v1/buckets/{bucket}/keys/{key}/record",
    params(
        KeyPath,
        WriteOptions,
        ("Idempotency-Key" = Option<String>, Header, nullable = false),
        ("Starling-Session" = Option<String>, Header, nullable = false),
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    request_body = Record,
    responses((
        status = 200,
        description = "It is written.",
        body = Written,
        headers(("Starling-Context" = String), ("Starling-Session" = String)),
    )),
)]
pub(super) async fn patch_record(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<WriteOptions>,
    headers: HeaderMap,
    Json(patch): Json<RecordBody>,
) -> Result<Response, Problem> {
    let writing = Writing::new(&gateway, &session, &path, &options, &headers).await?;
    write_one(writing, RecordChange::Patch(patch.into())).await
}

async fn write_one(mut writing: Writing<'_>, change: RecordChange) -> Result<Response, Problem> {
    if writing.context.is_some() || writing.options.return_contents.is_some() {
        return Err(Problem::bad_request(
            "a record takes no Starling-Context and no return_contents: to write only what you \
             have read, send its ETag in If-Match",
        ));
    }
    let conditions = std::mem::take(&mut writing.conditions);
    let holds = move |read: &Context| {
        let holds = conditions
            .tag_in(read)
            .and_then(|tag| conditions.check(tag));
        holds.unwrap_or(false)
    };
    let item = RecordItem {
        key: writing.key.clone(),
        change,
        condition: Some(Box::new(holds)),
    };
    let written = write_all(&writing, item, Vec::new()).await?;
    let context = written
        .as_ref()
        .and_then(|it| it.context(&writing.key.sort));
    Ok(Written::of_record(context))
}

/// Writes records atomically. Returns `None` if the write repeats an earlier one.
pub(super) async fn write_all(
    writing: &Writing<'_>,
    first: RecordItem,
    more: Vec<RecordItem>,
) -> Result<Option<Batched>, Problem> {
    if writing.properties.kind != Kind::Map {
        let detail = "only a bucket of maps takes records";
        return Err(Problem::new(StatusCode::CONFLICT, "wrong_kind", detail));
    }
    Ok(with_options!(RecordWrite::new(&writing.bucket, first, more), writing).await?)
}
