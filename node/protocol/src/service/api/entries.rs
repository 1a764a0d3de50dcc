//! Pages of a bucket's keys with their contents.
//!
//! Unlike a listing, such a page has all rows of its keys. So the owners' replies are joined and
//! checked like those of a get, and a version that one owner has removed is not shown.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::accepted::{Accepted, Answer};
use super::client_api::{ClientApi, ClusterView};
use super::contents::changes;
use super::expiry::ttl_of;
use super::failure::{self, Work};
use super::keys::{key_of, rest_of_partition, seal_position};
use super::kinds::{StateQuery, key_exists, state, visible_rows};
use super::location::{deadline, quorum};
use super::read::checked_filters;
use super::scan::{rows_by_key, scanned_key};
use crate::base::keys::{KeyPrefix, RowKey, bucket_of, successor};
use crate::base::messages::{EntryRange, Selection, key_before_boundary};
use crate::coordinator::{ClientOperation, OperationError, ReadDone, ReadOperation};
use common::time::Moment;
use crdt::{Context, Row};
use ring::BucketId;
use wire::{
    EntriesRequest, EntriesResponse, EntryForm, Failure, Filter, Held, Kind, ListedKey, Page,
    Quota, ReadResponse, Response, State,
};

/// The parts of a request for a page that are kept while it is in flight.
#[derive(Debug)]
pub(super) struct EntryPage {
    query: StateQuery,
    bucket: BucketId,
    form: EntryForm,
    limit: usize,
    filters: Vec<Filter>,
}

impl ClientApi {
    pub(super) fn accept_entries(
        &self,
        now: Moment,
        request: &EntriesRequest,
    ) -> Result<Accepted, Failure> {
        let EntriesRequest {
            keys,
            kind,
            form,
            limit,
            filters,
        } = request;
        let cluster = self.serving()?;
        let bucket = cluster.bucket(&keys.bucket)?;
        let vnode = self.own_vnode(bucket.n, keys.ring_partition)?;
        if bucket.is_strong() {
            return Err(failure::only_strong(&bucket.name));
        } else if bucket.kind != *kind {
            return Err(failure::wrong_kind(&bucket.name, bucket.kind, *kind));
        }
        let size = Page {
            limit: *limit,
            ..Page::default()
        };
        size.check().map_err(|error| failure::of_limit(&error))?;
        let id = bucket.storage_id();
        let mut range = rest_of_partition(cluster, id, vnode, keys)?;
        // A listing may stop within a key that it has not named yet.
        if let Some(key) = own_key(id, &range.from) {
            range.from = ByteBuf::from(key.as_bytes());
        }
        let selection = Selection::Entries(Box::new(EntryRange {
            bucket: id,
            range,
            most_keys: *limit,
            with_values: *form != EntryForm::Outline,
        }));
        let r = quorum(cluster, bucket, "r", keys.r.or(bucket.life.defaults.r))?;
        let operation = ReadOperation {
            scope: Some(keys.scope),
            is_costly: true,
            ..ReadOperation::new(vnode, selection, r, deadline(now, keys.timeout_ms)?)
        };
        let page = EntryPage {
            query: StateQuery::new(*kind, bucket.siblings, now),
            bucket: id,
            form: *form,
            limit: usize::try_from(*limit).unwrap_or(usize::MAX),
            filters: checked_filters(filters)?,
        };
        Ok(Accepted::operation(
            ClientOperation::Read(operation),
            Answer::Entries(page),
        ))
    }

    /// Returns a page of keys. A key that is cut off or cannot be shown is only named, so that it
    /// has a read and a failure of its own.
    pub(super) fn entries_response(
        &self,
        page: &EntryPage,
        done: Result<ReadDone, OperationError>,
    ) -> Result<Response, Failure> {
        let done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
        let cluster = self.cluster()?;
        let cut = done.until.as_ref().and_then(|at| own_key(page.bucket, at));
        let mut next = done.until.map(|until| match &cut {
            Some(cut) => cut.end(),
            None if key_before_boundary(&until).is_some() => until.into_vec(),
            None => successor(&until),
        });
        let mut by_key = rows_by_key(done.rows);
        by_key.pop_if(|(prefix, _)| Some(&*prefix) == cut.as_ref());
        let whole = by_key.iter().filter_map(|(prefix, rows)| {
            let held = page.show(cluster, prefix, rows, (&done.bases, done.answered));
            Some((prefix, held.unwrap_or(Some(Held::Unread))?))
        });
        let mut entries = Vec::new();
        let mut context_bytes = 0;
        for (prefix, held) in whole.chain(cut.iter().map(|cut| (cut, Held::Unread))) {
            // The join may have more keys than any of the replies.
            if entries.len() == page.limit || context_bytes > MAX_CONTEXT_BYTES {
                next = Some(prefix.as_bytes().to_vec());
                break;
            }
            if let Held::State(read) = &held {
                context_bytes += read.context.len();
            }
            let key = key_of(prefix);
            entries.push(ListedKey { key, held });
        }
        let next = next.map(|position| seal_position(cluster, page.bucket, &position));
        Ok(Response::Entries(EntriesResponse {
            entries,
            next: next.transpose()?,
        }))
    }
}

impl EntryPage {
    /// Returns the contents of a key; `None` if the key shows nothing.
    fn show(
        &self,
        cluster: &ClusterView,
        prefix: &KeyPrefix,
        rows: &BTreeMap<RowKey, Row>,
        (bases, answered): (&Context, u8),
    ) -> Result<Option<Held>, Failure> {
        let Self { query, bucket, .. } = *self;
        let read = |state, context, ttl_ms| {
            Held::State(ReadResponse {
                state,
                context,
                answered,
                next: None,
                ttl_ms,
            })
        };
        Ok(match self.form {
            EntryForm::Contents => {
                let contents = changes(query, rows)?;
                // A sold-out bounded counter has no contents, but an export must list it.
                let is_sold_out = || {
                    let visible = visible_rows(query.now_ms, rows.iter());
                    query.kind == Kind::BoundedCounter
                        && key_exists(query.kind, &State::Counter(0), &visible)
                };
                (!contents.is_empty() || is_sold_out()).then_some(Held::Contents(contents))
            }
            EntryForm::State => {
                scanned_key(cluster, (query, bucket, &self.filters), prefix, rows, bases)?
                    .map(|key| read(key.state, key.context, key.ttl_ms))
            }
            EntryForm::Outline => {
                let visible = visible_rows(query.now_ms, rows.iter());
                let state = state(query, rows)?;
                key_exists(query.kind, &state, &visible)
                    .then(|| read(state, ByteBuf::new(), ttl_of(&visible, query.now_ms)))
            }
        })
    }
}

/// Shortens the page of a client with a quota. Each key counts as a request once it is read, and
/// the client must not run up a debt that outlasts its timeouts.
pub(super) fn fit_into_quota(request: &mut EntriesRequest, quota: Quota) {
    if quota.requests_per_second > 0 {
        let keys = (quota.requests_per_second / PAGES_PER_SECOND_OF_QUOTA).max(1);
        request.limit = request.limit.min(u32::try_from(keys).unwrap_or(u32::MAX));
    }
}

/// Returns the key that a position lies within, unless that is a key of another bucket.
fn own_key(bucket: BucketId, position: &[u8]) -> Option<KeyPrefix> {
    KeyPrefix::at_start_of(position).filter(|_| bucket_of(position) == Some(bucket))
}

/// The budget of a page counts rows, and each context may be far larger than the rows of its key.
const MAX_CONTEXT_BYTES: usize = 1 << 20;
const PAGES_PER_SECOND_OF_QUOTA: u64 = 16;
