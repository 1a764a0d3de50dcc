//! Finds documents by an indexed field, in pages that take bounded memory and time.

use std::ops::Bound;

use axum::Json;
use axum::extract::{Extension, Path, Query, State};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use utoipa::{IntoParams, ToSchema};

use super::BucketPath;
use super::pages::{PAGE_BYTES, fill_page, filters, limit};
use super::priority::client_of;
use super::read::Entry;
use super::records::{self, Record};
use crate::forms::Encoding;
use crate::problem::Problem;
use crate::state::Shared;
use listener::Account;
use starling::wire::Condition;
use starling::{Bucket, Find, Found, Key};
use views::bytes::JsonBytes;
use views::members::Members;
use views::record::RecordForm;

#[derive(Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct FindOptions {
    /// The name of the index, which by default is the path of its field.
    #[param(example = "address.city")]
    pub(crate) field: String,
    /// The values of the first members of a compound index, as a JSON array. The other conditions
    /// apply to the next member.
    pub(crate) members: Option<String>,
    /// The value of the register, or an element of the set.
    pub(crate) value: Option<String>,
    /// The beginning of the value, for an index of text.
    pub(crate) prefix: Option<String>,
    /// The first value to include. Write the `+` of an offset as `%2B`.
    pub(crate) from: Option<String>,
    /// The first value to exclude.
    pub(crate) to: Option<String>,
    /// The only partition key to search. Equal values then come in the order of their sort keys.
    /// Anything but equality needs an index with `within_partition_key`.
    pub(crate) within: Option<String>,
    /// A test that each document must pass, such as `city=Paris`, `name^=Pre`, `age>=18` or
    /// `!rider`, or a JSON array of several.
    pub(crate) filter: Option<String>,
    /// Whether `from` and `to` compare as text although they are numbers, as for postal codes.
    pub(crate) as_text: Option<bool>,
    /// The encoding of `value`, `prefix`, `from`, `to` and `within`.
    pub(crate) encoding: Option<Encoding>,
    /// Whether the greatest values come first.
    pub(crate) descending: Option<bool>,
    /// Returns only the number of matching documents, up to this limit.
    #[param(minimum = 0, maximum = 100_000)]
    pub(crate) count: Option<u32>,
    /// `next` of the page before, which had the same index, direction and `within`.
    pub(crate) cursor: Option<String>,
    /// The most documents that the page may have; 100 by default.
    #[param(minimum = 1, maximum = 1_000)]
    pub(crate) limit: Option<u16>,
    /// How many owners of each partition must answer.
    #[param(minimum = 1, maximum = 7)]
    pub(crate) r: Option<u8>,
    /// Whether to return plain records in `records`, instead of `entries`.
    pub(crate) records: Option<bool>,
    /// With `records`, the fields that hold JSON: paths with commas between them, or a JSON array.
    pub(crate) json_fields: Option<String>,
    /// With `records`, whether to leave out `_key` and `_sort`.
    pub(crate) no_key: Option<bool>,
}

/// Some documents, in the order of their values. A page may be empty without being the last.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct FindPage {
    entries: Vec<Entry>,
    /// The documents, if the request has asked for plain records.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    records: Option<Vec<Record>>,
    unreadable: Vec<UnreadableDocument>,
    /// The cursor of the next page; null at the end.
    next: Option<String>,
    /// The number of matching documents, if the request has asked for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u32>,
}

/// A document that may match, but cannot be returned.
#[derive(Debug, Serialize, ToSchema)]
struct UnreadableDocument {
    key: JsonBytes,
    sort: JsonBytes,
    problem: Problem,
}

/// A document, or the reason why it is unreadable.
type Hit = Result<Found<starling::State>, Problem>;

/// Finds documents by an indexed field.
///
/// Give `value`, or `prefix`, or one or both of `from` and `to`. Without a condition, every indexed
/// value matches.
///
/// A page ends after `limit` documents, after 4 MiB, or after 10 seconds. A document above 4 MiB is
/// listed in `unreadable`, without a check that it still matches. Read it with the route `entries`.
///
/// 400 with the code `unknown_index` if no index has this name. 503 if too few owners answer, or
/// with the code `index_building` if too few have built the index. 504 if the find makes no
/// progress for 10 seconds.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/find",
    params(BucketPath, FindOptions),
    responses((status = 200, description = "A page.", body = FindPage)),
)]
pub(super) async fn find(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
    Query(mut options): Query<FindOptions>,
    account: Option<Extension<Account>>,
) -> Result<Json<FindPage>, Problem> {
    let name = super::indexes::resolve(&gateway.client, &path.bucket, &options.field);
    options.field = name.await?.to_string();
    let bucket = client_of(&gateway).bucket(&path.bucket);
    let mut page = FindPage::default();
    if let Some(limit) = options.count {
        page.count = Some(options.find(&bucket)?.count(limit).await?);
        return Ok(Json(page));
    }
    let (records, json_fields) = (options.records, options.json_fields.as_deref());
    let form = records::form_of_page(&gateway, &path.bucket, records, json_fields, options.no_key);
    let form = form.await?;
    let shaped = RecordForm::of_shape(&gateway.client, &path.bucket).await?;
    page.records = form.as_ref().map(|_| Vec::new());
    let mut bytes = 0;
    let mut held = account.map(|account| account.hold(0));
    let add = |key, hit| {
        bytes += page.add(&key, hit, form.as_ref(), shaped.as_ref());
        held.iter_mut().for_each(|held| held.resize(bytes));
        bytes < PAGE_BYTES
    };
    page.next = options.read_page(&bucket, add).await?;
    Ok(Json(page))
}

impl FindOptions {
    /// Passes the hits of one page to `add`, which returns whether the page has room for more.
    /// Returns the cursor of the next page.
    pub(crate) async fn read_page(
        &self,
        bucket: &Bucket,
        mut add: impl FnMut(Key, Hit) -> bool,
    ) -> Result<Option<String>, Problem> {
        let hits = self.find(bucket)?.limit(limit(self.limit)?);
        fill_page(hits, |hit| match hit {
            Ok(hit) => Ok(add(hit.key, Ok(hit.read))),
            Err(error) => match error.key().cloned() {
                Some(key) => Ok(add(key, Err(error.into()))),
                None => Err(error),
            },
        })
        .await
    }

    pub(crate) fn find(&self, bucket: &Bucket) -> Result<Find<Found<starling::State>>, Problem> {
        let Members(members) =
            self.members
                .as_deref()
                .unwrap_or("[]")
                .parse()
                .map_err(|error| {
                    Problem::bad_request(format_args!("members is not a JSON array: {error}"))
                })?;
        let find = match &self.within {
            Some(key) => {
                bucket.find_within(self.encoding.unwrap_or_default().decode(key)?, &self.field)
            }
            None => bucket.find(&self.field),
        };
        let mut find = (members.iter().fold(find, Find::eq))
            .matching(self.condition()?)
            .passing(filters(self.filter.as_deref())?)
            .resume(self.cursor.as_deref().unwrap_or_default());
        if self.as_text == Some(true) {
            find = find.as_text();
        }
        if self.descending == Some(true) {
            find = find.descending();
        }
        Ok(self.r.into_iter().fold(find, Find::r))
    }

    pub(crate) fn condition(&self) -> Result<Condition, Problem> {
        let encoding = self.encoding.unwrap_or_default();
        let decode = |text: &str| encoding.decode(text).map(ByteBuf::from);
        let [value, prefix, from, to] = [&self.value, &self.prefix, &self.from, &self.to]
            .map(|text| text.as_deref().map(decode).transpose());
        match (value?, prefix?, from?, to?) {
            (Some(value), None, None, None) => Ok(Condition::equals(value.into_vec())),
            (None, Some(prefix), None, None) => Ok(Condition::Prefix(prefix)),
            (None, None, from, to) => Ok(Condition::Range(
                from.map_or(Bound::Unbounded, Bound::Included),
                to.map_or(Bound::Unbounded, Bound::Excluded),
            )),
            _ => Err(Problem::bad_request(
                "a find takes one condition: give value, or prefix, or from and to",
            )),
        }
    }
}

impl FindPage {
    /// Adds a hit, and returns the size of its JSON.
    fn add(
        &mut self,
        key: &Key,
        hit: Hit,
        form: Option<&RecordForm>,
        shaped: Option<&RecordForm>,
    ) -> usize {
        let added = hit.and_then(|found| match form {
            Some(form) => Record::new(form, key, found.into_value())
                .map(|record| push_measured(self.records.get_or_insert_default(), record)),
            None => Ok(push_measured(
                &mut self.entries,
                Entry::new(key.clone(), found, shaped),
            )),
        });
        match added {
            Ok(bytes) => bytes,
            Err(mut problem) => {
                problem.applied = None;
                let document = UnreadableDocument {
                    key: JsonBytes::of(&key.partition),
                    sort: JsonBytes::of(&key.sort),
                    problem,
                };
                push_measured(&mut self.unreadable, document)
            }
        }
    }
}

fn push_measured<T: Serialize>(items: &mut Vec<T>, item: T) -> usize {
    let bytes = serde_json::to_vec(&item).map_or(0, |json| json.len());
    items.push(item);
    bytes
}
