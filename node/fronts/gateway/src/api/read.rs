//! Reads one key, as JSON, as its bytes or as a plain record, or many keys at once.

use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Response};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use utoipa::{IntoParams, ToSchema};

use super::conditions::{Conditions, etag};
use super::priority::client_of;
use super::records::{self, Record};
use super::schema::Valid;
use super::session::{InSession, bucket_in};
use super::{BucketPath, CONTEXT, KeyPath, TTL};
use crate::forms::{Contents, Encoding, Scope, decode};
use crate::problem::Problem;
use crate::state::{Gateway, Shared};
use listener::Account;
use starling::{Bucket, BucketProperties, Context, Key, Kind, State as Held};
use views::bytes::JsonBytes;
use views::record::RecordForm;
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

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordOptions {
    /// The sort key.
    sort: Option<String>,
    encoding: Option<Encoding>,
    /// How many replicas must answer.
    #[param(minimum = 1, maximum = 7)]
    r: Option<u8>,
    scope: Option<Scope>,
    /// The fields that hold JSON: paths with commas between them, or a JSON array of paths.
    json_fields: Option<String>,
    /// Whether to leave out `_key` and `_sort`.
    no_key: Option<bool>,
}

#[derive(Debug, Clone, Copy, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct Quorum {
    /// How many replicas must answer.
    #[param(minimum = 1, maximum = 7)]
    r: Option<u8>,
    scope: Option<Scope>,
}

/// The keys to read.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WantedKeys {
    #[schema(max_items = 1_000)]
    keys: Vec<WantedKey>,
}

/// A partition key, and a sort key unless that is empty.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct WantedKey {
    key: JsonBytes,
    sort: Option<JsonBytes>,
}

/// An entry for each key that was asked for, in the same order.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Entries {
    entries: Vec<Entry>,
}

/// What a read has found.
struct Found {
    key: Key,
    state: Held,
    /// A strong key has a version instead.
    context: Option<Context>,
    version: Option<u64>,
    ttl: Option<Duration>,
}

/// A key with what it holds.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Entry {
    key: JsonBytes,
    sort: JsonBytes,
    contents: Contents,
    /// The same as a plain record, if the bucket has a shape.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    record: Option<Record>,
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
    /// `shaped` is the form of the bucket's records, if the bucket has a shape.
    pub(super) fn new(key: Key, found: starling::Found<Held>, shaped: Option<&RecordForm>) -> Self {
        Found::of_mergeable(key, found).into_entry(shaped)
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
        ("Starling-Session" = Option<String>, Header, nullable = false),
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    responses(
        (
            status = 200,
            description = "The key.",
            body = Entry,
            headers(
                ("Starling-Context" = String),
                ("Starling-Session" = String),
                ("ETag" = String),
                ("Starling-TTL-Ms" = u64),
            ),
        ),
        (status = 304, description = "The key still has this ETag."),
    ),
)]
pub(super) async fn get_key(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<ReadOptions>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let shaped = RecordForm::of_shape(&gateway.client, &path.bucket).await?;
    let show = |found: Found| Ok(Json(found.into_entry(shaped.as_ref())).into_response());
    read(&gateway, &session, &path, &options, &headers, show).await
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
        ("Starling-Session" = Option<String>, Header, nullable = false),
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    responses(
        (
            status = 200,
            description = "The value.",
            body = inline(RawValue),
            content_type = "application/octet-stream",
            headers(
                ("Starling-Context" = String),
                ("Starling-Session" = String),
                ("ETag" = String),
                ("Starling-TTL-Ms" = u64),
            ),
        ),
        (status = 304, description = "The key still has this ETag."),
    ),
)]
pub(super) async fn get_raw(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<ReadOptions>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let show = |found: Found| match found.state {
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
    };
    read(&gateway, &session, &path, &options, &headers, show).await
}

/// Reads a document as a plain record.
///
/// A register is a string, unless the bucket's shape gives it another type or `json_fields` names
/// it. 404 if the document does not exist. 409 if it is no plain record, for instance because a
/// field has siblings. Counters are JSON numbers here, which JavaScript rounds above 2^53.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/keys/{key}/record",
    params(
        KeyPath,
        RecordOptions,
        ("Starling-Session" = Option<String>, Header, nullable = false),
        ("If-Match" = Option<String>, Header, nullable = false),
        ("If-None-Match" = Option<String>, Header, nullable = false),
    ),
    responses(
        (
            status = 200,
            description = "The record.",
            body = Record,
            headers(
                ("Starling-Context" = String),
                ("Starling-Session" = String),
                ("ETag" = String),
                ("Starling-TTL-Ms" = u64),
            ),
        ),
        (status = 304, description = "The key still has this ETag."),
    ),
)]
pub(super) async fn get_record(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<RecordOptions>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let json_fields = options.json_fields.as_deref();
    let form = records::form(&gateway, &path.bucket, json_fields, options.no_key).await?;
    let options = ReadOptions {
        sort: options.sort,
        encoding: options.encoding,
        r: options.r,
        scope: options.scope,
    };
    let show =
        |found: Found| Ok(Json(Record::new(&form, &found.key, found.state)?).into_response());
    read(&gateway, &session, &path, &options, &headers, show).await
}

/// Reads many keys.
///
/// Each is read by itself, so the answer is no snapshot. A key that does not exist has empty
/// contents. If one read fails, the whole request does.
#[utoipa::path(
    post,
    path = "/v1/buckets/{bucket}/read",
    params(BucketPath, Quorum, ("Starling-Session" = Option<String>, Header, nullable = false)),
    request_body = WantedKeys,
    responses((
        status = 200,
        description = "The keys.",
        body = Entries,
        headers(("Starling-Session" = String)),
    )),
)]
pub(super) async fn read_keys(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<BucketPath>,
    Query(quorum): Query<Quorum>,
    account: Option<Extension<Account>>,
    Valid(wanted): Valid<WantedKeys>,
) -> Result<Json<Entries>, Problem> {
    let keys = wanted.keys.iter().map(|wanted| {
        let sort = wanted.sort.as_ref().map(decode).transpose()?;
        let key = Key::new(decode(&wanted.key)?, sort.unwrap_or_default());
        key.check().map_err(starling::Error::from)?;
        Ok(key)
    });
    let keys = keys.collect::<Result<Vec<_>, Problem>>()?;
    let bucket = gateway.bucket(&path.bucket).await?;
    let shaped = RecordForm::of_shape(&gateway.client, &path.bucket).await?;
    let mut reads = fetch_all(&gateway, &session, &bucket, keys, quorum).await;
    let mut entries = Vec::new();
    let mut bytes = 0;
    let mut held = account.map(|account| account.hold(0));
    while let Some(found) = reads.try_next().await? {
        let entry = found.into_entry(shaped.as_ref());
        bytes += serde_json::to_vec(&entry).map_or(0, |json| json.len());
        held.iter_mut().for_each(|held| held.resize(bytes));
        if bytes > MAX_ANSWER {
            let detail = "these keys hold more than 16 MiB: read fewer at a time";
            return Err(Problem::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "too_large",
                detail,
            ));
        }
        entries.push(entry);
    }
    Ok(Json(Entries { entries }))
}

async fn read(
    gateway: &Gateway,
    session: &InSession,
    path: &KeyPath,
    options: &ReadOptions,
    headers: &HeaderMap,
    show: impl FnOnce(Found) -> Result<Response, Problem>,
) -> Result<Response, Problem> {
    let key = options
        .encoding
        .unwrap_or_default()
        .key(&path.key, options.sort.as_deref())?;
    let conditions = Conditions::of(headers)?;
    let bucket = gateway.bucket(&path.bucket).await?;
    let quorum = Quorum {
        r: options.r,
        scope: options.scope,
    };
    let found = fetch(gateway, session, &bucket, key, quorum).await?;
    let tag = match &found.context {
        Some(context) => conditions.tag_in(context)?,
        None => found.version,
    };
    let context = found
        .context
        .as_ref()
        .map(|context| (CONTEXT, context.to_token()));
    let headers = (AppendHeaders(context), tag_and_ttl(tag, found.ttl));
    if found.is_absent() {
        let absent = Problem::new(StatusCode::NOT_FOUND, "not_found", "the key does not exist");
        return Ok((headers, absent).into_response());
    }
    // No context comes with a refusal: a write with it would replace siblings unseen. Conditions
    // count only for a request that would succeed without them (RFC 9110, 13.2.1).
    let shown = show(found)?;
    let response = if conditions.check(tag)? {
        shown
    } else {
        StatusCode::NOT_MODIFIED.into_response()
    };
    Ok((headers, response).into_response())
}

async fn fetch(
    gateway: &Gateway,
    session: &InSession,
    bucket: &BucketProperties,
    key: Key,
    quorum: Quorum,
) -> Result<Found, Problem> {
    if bucket.is_strong() {
        if quorum.r.is_some() {
            return Err(Problem::bad_request(
                "a strong key is always read by a majority: leave out r",
            ));
        }
        let (found, ttl) = client_of(gateway)
            .strong(&bucket.name)
            .get_with_ttl(&key)
            .await?
            .unzip();
        return Ok(Found {
            key,
            version: found.as_ref().map(|found| found.version),
            state: Held::Value(Vec::from_iter(
                found.map(|found| ByteBuf::from(found.value)),
            )),
            context: None,
            ttl: ttl.flatten(),
        });
    }
    let found = query_of(
        &bucket_in(session, gateway, &bucket.name),
        bucket.kind,
        &key,
        quorum,
    )
    .await?;
    Ok(Found::of_mergeable(key, found))
}

/// Reads keys in their order. Those that are not strong share requests.
async fn fetch_all<'a>(
    gateway: &'a Gateway,
    session: &'a InSession,
    bucket: &'a BucketProperties,
    keys: Vec<Key>,
    quorum: Quorum,
) -> BoxStream<'a, Result<Found, Problem>> {
    if bucket.is_strong() {
        let reads = stream::iter(keys).map(move |key| fetch(gateway, session, bucket, key, quorum));
        return reads.buffered(READS_AT_ONCE).boxed();
    }
    let handle = bucket_in(session, gateway, &bucket.name);
    let query = |key| query_of(&handle, bucket.kind, key, quorum);
    let mut queries = Vec::from_iter(keys.iter().map(query));
    starling::Query::read_together(&mut queries).await;
    let reads = stream::iter(keys.into_iter().zip(queries));
    let reads = reads.map(|(key, query)| async { Ok(Found::of_mergeable(key, query.await?)) });
    reads.buffered(READS_AT_ONCE).boxed()
}

fn query_of(
    bucket: &Bucket,
    kind: Kind,
    key: &Key,
    quorum: Quorum,
) -> starling::Query<starling::Found<Held>> {
    let mut query = bucket.state(key, kind);
    if let Some(scope) = quorum.scope {
        query = query.scope(scope.into());
    }
    quorum.r.into_iter().fold(query, starling::Query::r)
}

impl Found {
    fn of_mergeable(key: Key, found: starling::Found<Held>) -> Self {
        Self {
            key,
            context: Some(found.context().clone()),
            version: None,
            ttl: found.ttl(),
            state: found.into_value(),
        }
    }

    /// The other kinds have empty contents instead.
    fn is_absent(&self) -> bool {
        match &self.state {
            Held::Value(values) => values.is_empty(),
            state => matches!(state, Held::Register(None) | Held::Number(None)),
        }
    }

    fn into_entry(self, shaped: Option<&RecordForm>) -> Entry {
        Entry {
            key: JsonBytes::of(&self.key.partition),
            sort: JsonBytes::of(&self.key.sort),
            record: Record::beside(shaped, &self.key, &self.state),
            contents: self.state.into(),
            context: self.context.map(|context| context.to_token()),
            version: self.version.map(|version| version.to_string()),
            ttl_ms: self.ttl.map(milliseconds),
        }
    }
}

fn tag_and_ttl(
    tag: Option<u64>,
    ttl: Option<Duration>,
) -> AppendHeaders<Vec<(&'static str, String)>> {
    let tag = tag.map(|tag| ("etag", etag(tag)));
    let ttl = ttl.map(|ttl| (TTL, milliseconds(ttl).to_string()));
    AppendHeaders(tag.into_iter().chain(ttl).collect())
}

const READS_AT_ONCE: usize = 16;
const MAX_ANSWER: usize = 16 << 20;
