//! Pages of a bucket's keys, of the keys with one partition key, and of a large key.

use std::ops::Bound;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::priority::client_of;
use super::read::Entry;
use super::records::{self, Record};
use super::session::{InSession, bucket_in};
use super::{BucketPath, KeyPath};
use crate::forms::{Contents, Encoding, Field, Item, KeyName, Scope};
use crate::problem::Problem;
use crate::state::Shared;
use starling::wire::Filter;
use starling::{Error, ErrorKind, Found, Key, Keys, Kind, Pager, Scan, Source};
use views::bytes::JsonBytes;
use views::filters::Filters;
use views::record::RecordForm;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct ListOptions {
    /// `next` of the page before.
    cursor: Option<String>,
    /// The page ends soon after so many keys; 100 by default.
    #[param(minimum = 1, maximum = 1_000)]
    limit: Option<u16>,
    /// A test that each map must pass, such as `city=Paris`, `name^=Pre`, `age>=18` or `!rider`, or
    /// a JSON array of several.
    filter: Option<String>,
    scope: Option<Scope>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct ScanOptions {
    /// For `entries`: the sort key.
    sort: Option<String>,
    encoding: Option<Encoding>,
    /// Only those that begin with this.
    prefix: Option<String>,
    /// The first one to include.
    from: Option<String>,
    /// The first one to exclude.
    to: Option<String>,
    reverse: Option<bool>,
    /// For `scan`: a test that each map must pass, such as `city=Paris`, `name^=Pre`, `age>=18` or
    /// `!rider`, or a JSON array of several.
    filter: Option<String>,
    /// For `scan`: whether to return plain records in `records`, instead of `entries`.
    records: Option<bool>,
    /// With `records`, the fields that hold JSON: paths with commas between them, or a JSON array.
    json_fields: Option<String>,
    /// With `records`, whether to leave out `_key` and `_sort`.
    no_key: Option<bool>,
    /// `next` of the page before, which had the same other parameters.
    cursor: Option<String>,
    /// The most that the page may have; 100 by default.
    #[param(minimum = 1, maximum = 1_000)]
    limit: Option<u16>,
    /// How many replicas must answer.
    #[param(minimum = 1, maximum = 7)]
    r: Option<u8>,
    scope: Option<Scope>,
}

/// Some keys, in no particular order. A page may be empty without being the last.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct KeyPage {
    keys: Vec<KeyName>,
    /// The cursor of the next page; null at the end.
    next: Option<String>,
}

/// Some keys, in the order of their sort keys. A page may be empty without being the last.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct ScanPage {
    entries: Vec<Entry>,
    /// The documents, if the request has asked for plain records.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    records: Option<Vec<Record>>,
    /// The cursor of the next page; null at the end.
    next: Option<String>,
}

/// Some elements, items or fields of a key.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct EntryPage {
    contents: Contents,
    /// The cursor of the next page; null at the end.
    next: Option<String>,
}

/// Lists the keys of a bucket.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/keys",
    params(BucketPath, ListOptions),
    responses((status = 200, description = "A page.", body = KeyPage)),
)]
pub(super) async fn get_keys(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
    Query(options): Query<ListOptions>,
) -> Result<Json<KeyPage>, Problem> {
    let all = client_of(&gateway).bucket(path.bucket).keys();
    let all = all.passing(filters(options.filter.as_deref())?);
    let all = options
        .scope
        .into_iter()
        .fold(all, |keys, scope| keys.scope(scope.into()));
    let (keys, next) = list_keys(all, options.cursor.as_deref(), limit(options.limit)?).await?;
    Ok(Json(KeyPage {
        keys: keys.iter().map(KeyName::from).collect(),
        next,
    }))
}

/// Returns at most `limit` keys, and the cursor after them. The time may run out first, because a
/// small bucket beside a large one has many empty pages.
pub(crate) async fn list_keys(
    all: Keys,
    cursor: Option<&str>,
    limit: usize,
) -> Result<(Vec<Key>, Option<String>), Problem> {
    let listing = all.resume(cursor.unwrap_or_default()).limit(limit);
    let mut keys = Vec::new();
    let next = fill_page(listing, |key| key.map(|key| keys.push(key)).map(|()| true)).await?;
    Ok((keys, next))
}

/// Passes entries to `add`, which returns whether the page has room for more. Returns the cursor of
/// the next page. A long run of keys that fail a filter, or have expired, ends a page early.
pub(super) async fn fill_page<S: Source>(
    mut pager: Pager<S>,
    mut add: impl FnMut(Result<S::Item, Error>) -> Result<bool, Error>,
) -> Result<Option<String>, Problem> {
    let start = pager.cursor();
    let fill = async {
        while let Some(entry) = pager.try_next().await.transpose()
            && add(entry)?
        {}
        Ok::<_, Error>(())
    };
    match tokio::time::timeout(LISTING_TIME, fill).await {
        Ok(Err(error)) if error.kind() != ErrorKind::Timeout || pager.cursor() == start => {
            Err(error.into())
        }
        Err(_) if pager.cursor() == start => Err(Problem::new(
            StatusCode::GATEWAY_TIMEOUT,
            "timeout",
            NO_PROGRESS,
        )),
        Ok(_) | Err(_) => Ok(pager.cursor()),
    }
}

/// Looks behind the cursor of a page, and returns no cursor if nothing follows. `all` is the pager
/// of all pages. If that look fails, the next page shows why.
pub(crate) async fn cursor_unless_at_end<S: Source>(
    all: Pager<S>,
    cursor: Option<String>,
) -> Option<String> {
    let cursor = cursor?;
    let mut has_more = false;
    let reached = fill_page(all.resume(&cursor).limit(1), |_| {
        has_more = true;
        Ok(false)
    });
    match reached.await {
        Ok(further) if !has_more => further,
        Ok(_) | Err(_) => Some(cursor),
    }
}

pub(crate) fn filters(text: Option<&str>) -> Result<Vec<Filter>, Problem> {
    let filters = text.map(str::parse::<Filters>).transpose();
    Ok(filters.map_err(Problem::bad_request)?.unwrap_or_default().0)
}

/// Reads the keys with one partition key.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/keys/{key}/scan",
    params(KeyPath, ScanOptions, ("Starling-Session" = Option<String>, Header, nullable = false)),
    responses((
        status = 200,
        description = "A page.",
        body = ScanPage,
        headers(("Starling-Session" = String)),
    )),
)]
pub(super) async fn scan(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<ScanOptions>,
) -> Result<Json<ScanPage>, Problem> {
    if options.sort.is_some() {
        return Err(Problem::bad_request(
            "a scan reads many sort keys: use prefix, from and to",
        ));
    }
    let partition_key = options.encoding.unwrap_or_default().decode(&path.key)?;
    let kind = gateway.bucket(&path.bucket).await?.kind;
    let scan = bucket_in(&session, &gateway, &path.bucket).scan_states(partition_key, kind);
    let (records, json_fields) = (options.records, options.json_fields.as_deref());
    let form = records::form_of_page(&gateway, &path.bucket, records, json_fields, options.no_key);
    let mut page = ScanPage::default();
    if let Some(form) = form.await? {
        let record =
            |it: starling::Entry<Found<_>>| Record::new(&form, &it.key, it.read.into_value());
        let (records, next) = options.page(scan, record).await?;
        (page.records, page.next) = (Some(records), next);
    } else {
        let shaped = RecordForm::of_shape(&gateway.client, &path.bucket).await?;
        let entry = |it: starling::Entry<_>| Ok(Entry::new(it.key, it.read, shaped.as_ref()));
        (page.entries, page.next) = options.page(scan, entry).await?;
    }
    Ok(Json(page))
}

/// Reads a set, a list or a map by pages.
///
/// For a list, `from` and `to` are positions.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/keys/{key}/entries",
    params(KeyPath, ScanOptions, ("Starling-Session" = Option<String>, Header, nullable = false)),
    responses((
        status = 200,
        description = "A page.",
        body = EntryPage,
        headers(("Starling-Session" = String)),
    )),
)]
pub(super) async fn get_entries(
    State(gateway): Shared,
    session: InSession,
    Path(path): Path<KeyPath>,
    Query(options): Query<ScanOptions>,
) -> Result<Json<EntryPage>, Problem> {
    if options.records.or(options.no_key).is_some() || options.json_fields.is_some() {
        return Err(Problem::bad_request("only a scan returns records"));
    }
    let key = options
        .encoding
        .unwrap_or_default()
        .key(&path.key, options.sort.as_deref())?;
    let bucket = bucket_in(&session, &gateway, &path.bucket);
    let mut contents = Contents::default();
    let elements = match gateway.bucket(&path.bucket).await?.kind {
        Kind::Set => bucket.set(key).scan(),
        Kind::GrowSet => bucket.grow_set(key).scan(),
        Kind::RemoveSet => bucket.remove_set(key).scan(),
        Kind::List => {
            // Positions are hexadecimal, whatever the encoding of the key.
            let options = ScanOptions {
                encoding: Some(Encoding::Hex),
                ..options
            };
            let (items, next) = options
                .page(bucket.list(key).scan(), |item| Ok(Item::from(&item)))
                .await?;
            contents.items = Some(items);
            return Ok(Json(EntryPage { contents, next }));
        }
        Kind::Map => {
            let (fields, next) = options
                .page(bucket.map(key).scan(), |entry| {
                    Ok(Field::all_of(&entry.fields))
                })
                .await?;
            contents.fields = Some(fields.into_iter().flatten().collect());
            return Ok(Json(EntryPage { contents, next }));
        }
        _ => {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                "wrong_kind",
                "only sets, lists and maps have entries: read the key whole",
            ));
        }
    };
    let (elements, next) = options.page(elements, |it| Ok(JsonBytes::of(it))).await?;
    contents.elements = Some(elements);
    Ok(Json(EntryPage { contents, next }))
}

impl ScanOptions {
    async fn page<T, U: Serialize>(
        &self,
        mut scan: Scan<T>,
        convert: impl Fn(T) -> Result<U, Problem>,
    ) -> Result<(Vec<U>, Option<String>), Problem> {
        let decode = |text: &Option<String>| {
            text.as_deref()
                .map(|text| self.encoding.unwrap_or_default().decode(text))
                .transpose()
        };
        scan = scan.range::<Vec<u8>>((
            decode(&self.from)?.map_or(Bound::Unbounded, Bound::Included),
            decode(&self.to)?.map_or(Bound::Unbounded, Bound::Excluded),
        ));
        scan = decode(&self.prefix)?.into_iter().fold(scan, Scan::prefix);
        if self.reverse == Some(true) {
            scan = scan.reverse();
        }
        let limit = limit(self.limit)?;
        scan = self.r.into_iter().fold(
            scan.page_size(self.limit.unwrap_or(100).into()),
            |scan, r| scan.r(r),
        );
        if let Some(scope) = self.scope {
            scan = scan.scope(scope.into());
        }
        scan = self
            .cursor
            .iter()
            .fold(scan, |scan, cursor| scan.resume(cursor));
        let (mut page, mut bytes, mut failed) = (Vec::new(), 0, None);
        let scan = scan.passing(filters(self.filter.as_deref())?);
        let next = fill_page(scan, |entry| {
            let Ok(entry) = convert(entry?).map_err(|problem| failed = Some(problem)) else {
                return Ok(false);
            };
            bytes += serde_json::to_vec(&entry).map_or(0, |json| json.len());
            page.push(entry);
            Ok(page.len() < limit && bytes < PAGE_BYTES)
        });
        let next = next.await?;
        failed.map_or(Ok((page, next)), Err)
    }
}

pub(super) fn limit(asked: Option<u16>) -> Result<usize, Problem> {
    let limit = Some(asked.unwrap_or(100)).filter(|limit| (1..=1_000).contains(limit));
    limit
        .map(usize::from)
        .ok_or_else(|| Problem::bad_request("limit is 1 to 1000"))
}

pub(super) const PAGE_BYTES: usize = 4 << 20;
/// Longer than a request may take by default, so that an outage is an error and no empty page.
const LISTING_TIME: Duration = Duration::from_secs(10);
const NO_PROGRESS: &str = "the page made no progress for 10 seconds, and was not read: see \
                           `starling status` for index builds and slow nodes, and try again";
