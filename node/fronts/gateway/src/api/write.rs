//! The routes that write one key.

use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use serde_bytes::ByteBuf;

use super::KeyPath;
use super::changes::{Changes, Edits};
use super::read::RawValue;
use super::schema::Valid;
use super::session::{InSession, parse_context};
use super::writing::{WriteOptions, Writing, Written};
use crate::problem::Problem;
use crate::state::Shared;
use starling::Kind;
use starling::wire::{Edit, Mutation};

/// Writes the body into a value, a register or a strong key.
///
/// Without `Starling-Context`, a value becomes a sibling of those that exist, and the answer says
/// so.
#[utoipa::path(
    put,
    path = "/v1/buckets/{bucket}/keys/{key}",
    params(
        KeyPath,
        WriteOptions,
        ("Starling-Context" = Option<String>, Header, nullable = false),
        ("Idempotency-Key" = Option<String>, Header, nullable = false),
        ("Starling-Session" = Option<String>, Header, nullable = false),
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    request_body(content = inline(RawValue), content_type = "application/octet-stream"),
    responses((
        status = 200,
        description = "It is written.",
        body = Written,
        headers(
            ("Starling-Context" = String),
            ("Starling-Session" = String),
            ("ETag" = String),
        ),
    )),
)]
pub(super) async fn put_key(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<WriteOptions>,
    headers: HeaderMap,
    body: axum::body::Bytes,
) -> Result<Response, Problem> {
    let writing = Writing::new(&gateway, &session, &path, &options, &headers).await?;
    let kind = writing.properties.kind;
    if !matches!(kind, Kind::Value | Kind::Register) {
        let detail = format!("a key of the kind {kind} takes no bytes: change it with POST");
        return Err(Problem::new(StatusCode::CONFLICT, "wrong_kind", detail));
    }
    let edit = Edit::of_key(kind, Mutation::Put(ByteBuf::from(body)));
    edit.check().map_err(starling::Error::from)?;
    writing.send(&[edit]).await
}

/// Changes a key of any kind.
#[utoipa::path(
    post,
    path = "/v1/buckets/{bucket}/keys/{key}",
    params(
        KeyPath,
        WriteOptions,
        ("Starling-Context" = Option<String>, Header, nullable = false),
        ("Idempotency-Key" = Option<String>, Header, nullable = false),
        ("Starling-Session" = Option<String>, Header, nullable = false),
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    request_body = Changes,
    responses((
        status = 200,
        description = "It is written.",
        body = Written,
        headers(
            ("Starling-Context" = String),
            ("Starling-Session" = String),
            ("ETag" = String),
        ),
    )),
)]
pub(super) async fn change_key(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<WriteOptions>,
    headers: HeaderMap,
    Valid(body): Valid<Changes>,
) -> Result<Response, Problem> {
    let mut writing = Writing::new(&gateway, &session, &path, &options, &headers).await?;
    if let Some(context) = &body.context
        && writing.context.replace(parse_context(context)?).is_some()
    {
        return Err(Problem::bad_request(
            "send the context in the header or in the body, not both",
        ));
    }
    let edits = Edits::of(body.changes, writing.properties.kind)?;
    writing
        .send(&edits.locate_appends(&writing.bucket, &writing.key).await?)
        .await
}

/// Deletes a key, or resets a counter.
///
/// With `Starling-Context`, only what that read has seen is deleted.
#[utoipa::path(
    delete,
    path = "/v1/buckets/{bucket}/keys/{key}",
    params(
        KeyPath,
        WriteOptions,
        ("Starling-Context" = Option<String>, Header, nullable = false),
        ("Idempotency-Key" = Option<String>, Header, nullable = false),
        ("Starling-Session" = Option<String>, Header, nullable = false),
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    responses((
        status = 200,
        description = "It is written.",
        body = Written,
        headers(
            ("Starling-Context" = String),
            ("Starling-Session" = String),
            ("ETag" = String),
        ),
    )),
)]
pub(super) async fn delete_key(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<WriteOptions>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let writing = Writing::new(&gateway, &session, &path, &options, &headers).await?;
    writing
        .send(&[Edit::of_key(writing.properties.kind, Mutation::Delete)])
        .await
}
