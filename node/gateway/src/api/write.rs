//! Writes one key.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use utoipa::{IntoParams, ToSchema};

use super::changes::Changes;
use super::conditions::{self, Conditions, etag};
use super::read::RawValue;
use super::{CONTEXT, KeyPath, header};
use crate::forms::{Encoding, Scope};
use crate::problem::Problem;
use crate::state::{Gateway, Shared};
use starling::wire::{Edit, Mutation, NOTHING_SHOWN};
use starling::{BucketProperties, Context, Key, Kind, Plain, Write};
use views::text::milliseconds;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct WriteOptions {
    /// The sort key.
    sort: Option<String>,
    encoding: Option<Encoding>,
    /// How many replicas must have the write.
    #[param(minimum = 1, maximum = 7)]
    w: Option<u8>,
    scope: Option<Scope>,
    durability: Option<Durability>,
    /// The time to live, such as `90s` or `7d`; `never` overrides the default of the bucket. In a
    /// bucket with `key_expiry` it is that of the whole key.
    ttl: Option<String>,
    /// In a bucket with `key_expiry`: the time to live of only the elements that are added.
    element_ttl: Option<String>,
}

/// What a write survives at each replica: nothing, `kill -9`, or a power loss.
#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Durability {
    Memory,
    Wal,
    Synced,
}

/// The result of a write.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct Written {
    /// Whether an earlier request with this `Idempotency-Key` had been applied.
    repeated: bool,
    /// For the next write, which then replaces this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    context: Option<String>,
    /// The new version of a strong key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    version: Option<String>,
    /// After a write with a time to live in a bucket with `key_expiry`: whether the key exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    exists: Option<bool>,
    /// The milliseconds that it has left then, if it expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ttl_ms: Option<u64>,
}

/// A write whose changes are not known yet.
struct Writing<'a> {
    gateway: &'a Gateway,
    bucket: BucketProperties,
    key: Key,
    options: &'a WriteOptions,
    headers: &'a HeaderMap,
}

/// Writes the body into a value, a register or a strong key.
///
/// Without `Starling-Context`, a value becomes a sibling of those that exist.
#[utoipa::path(
    put,
    path = "/v1/buckets/{bucket}/keys/{key}",
    params(
        KeyPath,
        WriteOptions,
        ("Starling-Context" = Option<String>, Header, nullable = false),
        ("Idempotency-Key" = Option<String>, Header, nullable = false),
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    request_body(content = inline(RawValue), content_type = "application/octet-stream"),
    responses((
        status = 200,
        description = "It is written.",
        body = Written,
        headers(("Starling-Context" = String), ("ETag" = String)),
    )),
)]
pub(super) async fn put_key(
    State(gateway): Shared,
    Path(path): Path<KeyPath>,
    Query(options): Query<WriteOptions>,
    headers: HeaderMap,
    body: axum::body::Bytes,
) -> Result<Response, Problem> {
    let writing = Writing::new(&gateway, &path, &options, &headers).await?;
    let kind = writing.bucket.kind;
    if !matches!(kind, Kind::Value | Kind::Register) {
        let detail = format!("a key of the kind {kind} takes no bytes: change it with POST");
        return Err(Problem::new(StatusCode::CONFLICT, "wrong_kind", detail));
    }
    writing
        .send(vec![Edit::of_key(kind, Mutation::Put(ByteBuf::from(body)))])
        .await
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
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    request_body = Changes,
    responses((
        status = 200,
        description = "It is written.",
        body = Written,
        headers(("Starling-Context" = String), ("ETag" = String)),
    )),
)]
pub(super) async fn change_key(
    State(gateway): Shared,
    Path(path): Path<KeyPath>,
    Query(options): Query<WriteOptions>,
    headers: HeaderMap,
    Json(body): Json<Changes>,
) -> Result<Response, Problem> {
    let writing = Writing::new(&gateway, &path, &options, &headers).await?;
    let bucket = gateway.client.bucket(&path.bucket);
    let mut edits = Vec::new();
    for change in body.changes {
        let (mut edit, appends) = change.into_edit(writing.bucket.kind)?;
        if appends {
            bucket.move_to_end(&writing.key, &mut edit, None).await?;
        }
        edits.push(edit);
    }
    writing.send(edits).await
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
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    responses((
        status = 200,
        description = "It is written.",
        body = Written,
        headers(("Starling-Context" = String), ("ETag" = String)),
    )),
)]
pub(super) async fn delete_key(
    State(gateway): Shared,
    Path(path): Path<KeyPath>,
    Query(options): Query<WriteOptions>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let writing = Writing::new(&gateway, &path, &options, &headers).await?;
    writing
        .send(vec![Edit::of_key(writing.bucket.kind, Mutation::Delete)])
        .await
}

impl<'a> Writing<'a> {
    async fn new(
        gateway: &'a Gateway,
        path: &KeyPath,
        options: &'a WriteOptions,
        headers: &'a HeaderMap,
    ) -> Result<Self, Problem> {
        let key = options
            .encoding
            .unwrap_or_default()
            .key(&path.key, options.sort.as_deref())?;
        Ok(Self {
            gateway,
            bucket: gateway.bucket(&path.bucket).await?,
            key,
            options,
            headers,
        })
    }

    async fn send(&self, edits: Vec<Edit>) -> Result<Response, Problem> {
        let conditions = Conditions::of(self.headers)?;
        if self.bucket.is_strong() {
            return self.send_strong(&edits, &conditions).await;
        }
        let puts_value =
            |edit: &Edit| edit.kind == Kind::Value && matches!(edit.mutation, Mutation::Put(_));
        let needs_context = edits.iter().any(puts_value);
        let mut write = self
            .gateway
            .client
            .bucket(&self.bucket.name)
            .change_all(&self.key, edits);
        if conditions != Conditions::default() {
            write = self.conditional(write, &conditions, needs_context).await?;
        }
        if let Some(ttl) = &self.options.element_ttl {
            write = write.element_ttl(duration(ttl)?);
        }
        if let Some(token) = header(self.headers, CONTEXT)? {
            let bad = |error| Problem::new(StatusCode::BAD_REQUEST, "bad_context", error);
            write = write.context(&Context::from_token(token).map_err(bad)?);
        }
        if let Some(name) = header(self.headers, IDEMPOTENCY_KEY)? {
            write = write.idempotency_key(name);
        }
        if let Some(w) = self.options.w {
            write = write.w(w);
        }
        if let Some(scope) = self.options.scope {
            write = write.scope(scope.into());
        }
        if let Some(durability) = self.options.durability {
            write = write.durability(durability.into());
        }
        let written = match self.options.ttl.as_deref() {
            None => write,
            Some("never") => write.no_ttl(),
            Some(ttl) => write.ttl(duration(ttl)?),
        }
        .await?;
        let context = written.context().to_token();
        let body = Written {
            repeated: written.is_repeated(),
            context: Some(context.clone()),
            version: None,
            exists: written.exists(),
            ttl_ms: written.ttl().map(milliseconds),
        };
        Ok(([(CONTEXT, context)], Json(body)).into_response())
    }

    /// Lets a write of a key that is not strong demand the fingerprint that the conditions allow.
    /// With `needs_context` it replaces the values that have this fingerprint.
    async fn conditional(
        &self,
        write: Write<Plain>,
        conditions: &Conditions,
        needs_context: bool,
    ) -> Result<Write<Plain>, Problem> {
        let bucket = self.gateway.client.bucket(&self.bucket.name);
        let found = bucket.state(&self.key, self.bucket.kind).await?;
        let tag = conditions.tag_in(found.context())?;
        let may_be_retry = self.headers.contains_key(IDEMPOTENCY_KEY);
        let required = match conditions.fixed_tag(may_be_retry)? {
            Some(required) => required,
            None if conditions.check(tag)? => tag,
            None => return Err(conditions::failed()),
        };
        let write = write.only_if_fingerprint(required.unwrap_or(NOTHING_SHOWN));
        Ok(if needs_context {
            write.context(found.context())
        } else {
            write
        })
    }

    async fn send_strong(
        &self,
        edits: &[Edit],
        conditions: &Conditions,
    ) -> Result<Response, Problem> {
        let WriteOptions {
            w,
            durability,
            ttl,
            element_ttl,
            ..
        } = self.options;
        if w.is_some()
            || durability.is_some()
            || element_ttl.is_some()
            || self.headers.contains_key(CONTEXT)
        {
            return Err(Problem::bad_request(
                "a strong key takes no w, durability, element_ttl or context: use If-Match",
            ));
        }
        let value = match edits {
            [edit] if edit.path.is_empty() => Some(&edit.mutation),
            _ => None,
        };
        let value = match value {
            Some(Mutation::Put(value)) => Some(value),
            Some(Mutation::Delete) => None,
            _ => {
                return Err(Problem::bad_request(
                    "a strong key takes one `put` or `delete`",
                ));
            }
        };
        let bucket = self.gateway.client.strong(&self.bucket.name);
        let key = &self.key;
        let name = header(self.headers, IDEMPOTENCY_KEY)?;
        let required = self
            .required(conditions, value.is_some(), name.is_some())
            .await?;
        let write = match (value, required) {
            (Some(value), Some(None)) => bucket.create(key, value),
            (Some(value), _) => bucket.put(key, value),
            (None, Some(None)) => return Ok(Json(Written::default()).into_response()),
            (None, _) => bucket.delete(key),
        };
        let write = required
            .flatten()
            .into_iter()
            .fold(write, |write, version| write.if_version(version));
        let ttl = ttl
            .as_deref()
            .filter(|&ttl| ttl != "never")
            .map(duration)
            .transpose()?;
        let write = ttl.into_iter().fold(write, |write, ttl| write.ttl(ttl));
        let written = name
            .into_iter()
            .fold(write, |write, key| write.idempotency_key(key))
            .await?;
        let version = value.map(|_| written.version());
        let body = Written {
            repeated: written.is_repeated(),
            version: version.map(|version| version.to_string()),
            ..Written::default()
        };
        Ok((
            AppendHeaders(version.map(|version| ("etag", etag(version)))),
            Json(body),
        )
            .into_response())
    }

    /// Returns the version that a strong key must have; `Some(None)` if it must not exist.
    async fn required(
        &self,
        conditions: &Conditions,
        is_put: bool,
        may_be_retry: bool,
    ) -> Result<Option<Option<u64>>, Problem> {
        if *conditions == Conditions::default() {
            return Ok(None);
        }
        // A delete cannot demand that a strong key is missing.
        let fixed = conditions.fixed_tag(may_be_retry)?;
        if let Some(required) = fixed.filter(|required| is_put || required.is_some()) {
            return Ok(Some(required));
        }
        let bucket = self.gateway.client.strong(&self.bucket.name);
        let version = bucket.get(&self.key).await?.map(|found| found.version);
        let holds = conditions.check(version)?;
        holds
            .then_some(Some(version))
            .ok_or_else(conditions::failed)
    }
}

fn duration(text: &str) -> Result<Duration, Problem> {
    starling::parse_duration(text).map_err(Problem::bad_request)
}

impl From<Durability> for starling::Durability {
    fn from(durability: Durability) -> Self {
        match durability {
            Durability::Memory => Self::Memory,
            Durability::Wal => Self::Wal,
            Durability::Synced => Self::Synced,
        }
    }
}

const IDEMPOTENCY_KEY: &str = "idempotency-key";
