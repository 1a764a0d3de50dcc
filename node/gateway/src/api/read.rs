//! Reads one key, as JSON or as its bytes.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use utoipa::{IntoParams, ToSchema};

use super::conditions::{Conditions, etag};
use super::{CONTEXT, KeyPath, TTL};
use crate::forms::{Contents, Encoding, Scope};
use crate::problem::Problem;
use crate::state::{Gateway, Shared};
use starling::{Key, State as Held};
use views::bytes::JsonBytes;
use views::text::milliseconds;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadOptions {
    /// The sort key.
    sort: Option<String>,
    encoding: Option<Encoding>,
    /// How many replicas must answer.
    #[param(minimum = 1, maximum = 7)]
    r: Option<u8>,
    scope: Option<Scope>,
}

/// A key with what it holds.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Entry {
    key: JsonBytes,
    sort: JsonBytes,
    contents: Contents,
    /// For the header `Starling-Context` of a write that is based on these contents.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    context: Option<String>,
    /// The version of a strong key. Its `ETag` is this in quotes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    version: Option<String>,
    /// The milliseconds that the key has left, if it expires as a whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ttl_ms: Option<u64>,
}

/// The bytes of a value.
#[derive(Debug, ToSchema)]
#[schema(value_type = String, format = Binary)]
pub(super) struct RawValue(#[expect(dead_code, reason = "it only describes a body")] Vec<u8>);

impl Entry {
    pub(super) fn new(
        key: &Key,
        state: Held,
        context: Option<String>,
        ttl: Option<Duration>,
    ) -> Self {
        Self {
            key: JsonBytes::of(&key.partition),
            sort: JsonBytes::of(&key.sort),
            contents: state.into(),
            context,
            version: None,
            ttl_ms: ttl.map(milliseconds),
        }
    }
}

/// Reads a key of any kind.
///
/// 404 if a value, register, maximum, minimum or strong key does not exist. The other kinds have
/// their empty contents then.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/keys/{key}",
    params(
        KeyPath,
        ReadOptions,
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    responses(
        (
            status = 200,
            description = "The key.",
            body = Entry,
            headers(("Starling-Context" = String), ("ETag" = String), ("Starling-TTL-Ms" = u64)),
        ),
        (status = 304, description = "The key still has this ETag."),
    ),
)]
pub(super) async fn get_key(
    State(gateway): Shared,
    Path(path): Path<KeyPath>,
    Query(options): Query<ReadOptions>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    read(
        &gateway,
        &path,
        &options,
        &headers,
        |key, state, context, version, ttl| {
            let version = version.map(|version| version.to_string());
            Ok(Json(Entry {
                version,
                ..Entry::new(key, state, context, ttl)
            })
            .into_response())
        },
    )
    .await
}

/// Reads the bytes of a value, a register or a strong key.
///
/// 409 if it has siblings.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/keys/{key}/raw",
    params(
        KeyPath,
        ReadOptions,
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    responses(
        (
            status = 200,
            description = "The value.",
            body = inline(RawValue),
            content_type = "application/octet-stream",
            headers(("Starling-Context" = String), ("ETag" = String), ("Starling-TTL-Ms" = u64)),
        ),
        (status = 304, description = "The key still has this ETag."),
    ),
)]
pub(super) async fn get_raw(
    State(gateway): Shared,
    Path(path): Path<KeyPath>,
    Query(options): Query<ReadOptions>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    read(
        &gateway,
        &path,
        &options,
        &headers,
        |_, state, _, _, _| match state {
            Held::Register(Some(value)) => Ok(value.into_vec().into_response()),
            Held::Value(mut values) if values.len() == 1 => {
                Ok(values.remove(0).into_vec().into_response())
            }
            Held::Value(values) => {
                let detail = format!(
                    "the key has {} siblings: read it without /raw, and write their merge with its \
                     context",
                    values.len()
                );
                Err(Problem::new(StatusCode::CONFLICT, "conflict", detail))
            }
            _ => Err(Problem::new(
                StatusCode::CONFLICT,
                "wrong_kind",
                "keys of this kind have no bytes: read it without /raw",
            )),
        },
    )
    .await
}

async fn read(
    gateway: &Gateway,
    path: &KeyPath,
    options: &ReadOptions,
    headers: &HeaderMap,
    show: impl FnOnce(
        &Key,
        Held,
        Option<String>,
        Option<u64>,
        Option<Duration>,
    ) -> Result<Response, Problem>,
) -> Result<Response, Problem> {
    let key = options
        .encoding
        .unwrap_or_default()
        .key(&path.key, options.sort.as_deref())?;
    let bucket = gateway.bucket(&path.bucket).await?;
    let conditions = Conditions::of(headers)?;
    let absent = || Problem::new(StatusCode::NOT_FOUND, "not_found", "the key does not exist");
    if bucket.is_strong() {
        if options.r.is_some() {
            return Err(Problem::bad_request(
                "a strong key is always read by a majority: leave out r",
            ));
        }
        let (found, ttl) = gateway
            .client
            .strong(&path.bucket)
            .get_with_ttl(&key)
            .await?
            .ok_or_else(absent)?;
        let tag = tag_and_ttl(Some(found.version), ttl);
        if !conditions.check(Some(found.version))? {
            return Ok((StatusCode::NOT_MODIFIED, tag).into_response());
        }
        let state = Held::Value(vec![ByteBuf::from(found.value)]);
        return Ok((tag, show(&key, state, None, Some(found.version), ttl)?).into_response());
    }
    let mut query = gateway.client.bucket(&path.bucket).state(&key, bucket.kind);
    if let Some(scope) = options.scope {
        query = query.scope(scope.into());
    }
    let found = options
        .r
        .into_iter()
        .fold(query, |query, r| query.r(r))
        .await?;
    let context = found.context().to_token();
    let tag = conditions.tag_in(found.context())?;
    let ttl = found.ttl();
    let response = match found.into_value() {
        Held::Value(values) if values.is_empty() => absent().into_response(),
        Held::Register(None) | Held::Number(None) => absent().into_response(),
        _ if !conditions.check(tag)? => StatusCode::NOT_MODIFIED.into_response(),
        // No context comes with a refusal: a write with it would replace siblings unseen.
        state => show(&key, state, Some(context.clone()), None, ttl)?,
    };
    Ok(([(CONTEXT, context)], tag_and_ttl(tag, ttl), response).into_response())
}

fn tag_and_ttl(
    tag: Option<u64>,
    ttl: Option<Duration>,
) -> AppendHeaders<Vec<(&'static str, String)>> {
    let tag = tag.map(|tag| ("etag", etag(tag)));
    let ttl = ttl.map(|ttl| (TTL, milliseconds(ttl).to_string()));
    AppendHeaders(tag.into_iter().chain(ttl).collect())
}
