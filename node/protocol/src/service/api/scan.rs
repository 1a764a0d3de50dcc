//! Scans: the keys of one partition key in the order of their sort keys.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::accepted::{Accepted, Answer, ScanPage};
use super::client_api::{ClientApi, ClusterView};
use super::expiry::ttl_of;
use super::failure::{self, Work};
use super::keys::key_of;
use super::kinds::{StateQuery, fingerprint_of, is_one_row, key_exists, state, visible_rows};
use super::location::deadline;
use super::read::{checked_filters, passes};
use super::selection::keys_of_scan;
use crate::base::keys::{KeyPrefix, RowKey};
use crate::base::messages::key_before_boundary;
use crate::coordinator::{
    ClientOperation, OperationError, ReadDone, ReadOperation, context_of_reader,
};
use common::time::Moment;
use crdt::{Context, Row};
use ring::BucketId;
use wire::{
    Failure, FailureCode, Filter, Key, Response, ScanRequest, ScanResponse, ScannedKey, State,
};

impl ClientApi {
    pub(super) fn accept_scan(&self, now: Moment, scan: &ScanRequest) -> Result<Accepted, Failure> {
        let first = Key {
            partition: scan.partition.clone(),
            sort: ByteBuf::new(),
        };
        let location = self.locate(&scan.bucket, &first)?;
        location.check_kind(&[], scan.kind)?;
        scan.page
            .check()
            .map_err(|error| failure::of_limit(&error))?;
        let selection = keys_of_scan(&location, scan);
        let vnode = location.vnode;
        let r = location.read_quorum(scan.r)?;
        let deadline = deadline(now, scan.timeout_ms)?;
        let operation = ReadOperation {
            scope: Some(scan.scope),
            is_costly: scan.page.limit > SHORT_PAGE,
            with_windows: location.bucket.has_key_expiry(),
            ..ReadOperation::new(vnode, selection, r, deadline)
        };
        let page = ScanPage {
            query: StateQuery::new(scan.kind, location.bucket.siblings, now),
            bucket: location.bucket.storage_id(),
            partition: scan.partition.clone(),
            limit: usize::try_from(scan.page.limit).unwrap_or(usize::MAX),
            reverse: scan.page.reverse,
            is_one_row: is_one_row(scan.kind) && !location.bucket.has_key_expiry(),
            only_keys: scan.only_keys,
            filters: checked_filters(&scan.filters)?,
        };
        Ok(Accepted::operation(
            ClientOperation::Read(operation),
            Answer::Scan(page),
        ))
    }

    /// Returns a page of keys. If the rows were cut off, the last key may lack rows, so it is left
    /// to the next page.
    pub(super) fn scan_response(
        &self,
        page: &ScanPage,
        done: Result<ReadDone, OperationError>,
    ) -> Result<Response, Failure> {
        let done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
        let mut by_key = rows_by_key(done.rows);
        if page.reverse {
            by_key.reverse();
        }
        let mut next = None;
        if let Some(last) = done.until.as_ref().and_then(|at| key_before_boundary(at)) {
            next = Some(ByteBuf::from(last.keys().1));
        } else if let Some(until) = &done.until {
            let cut = RowKey::decode(until).map(|key| key.prefix());
            let cut = cut.map_err(|error| failure::unshowable(&error.to_string()))?;
            if page.is_one_row {
                next = Some(ByteBuf::from(cut.keys().1));
            } else {
                if by_key.last().is_some_and(|(prefix, _)| *prefix == cut) {
                    by_key.pop();
                }
                let too_large = || unscannable(page, &cut, failure::key_too_large_to_scan());
                next = Some(last_sort_key(&by_key).ok_or_else(too_large)?);
            }
        }
        if by_key.len() > page.limit {
            by_key.truncate(page.limit);
            next = last_sort_key(&by_key);
        }
        let cluster = self.cluster()?;
        let mut keys = Vec::with_capacity(by_key.len());
        let mut bytes = 0;
        for (index, (prefix, rows)) in by_key.iter().enumerate() {
            let scanned = if page.only_keys {
                bare_key(page, prefix, rows)
            } else {
                let shown_as = (page.query, page.bucket, &page.filters[..]);
                scanned_key(cluster, shown_as, prefix, rows, &done.bases)
            };
            let scanned = scanned.and_then(|key| {
                bytes += key.as_ref().map_or(0, |key| {
                    key.sort.len() + key.context.len() + key.state.size()
                });
                if bytes > MAX_PAGE_BYTES {
                    return Err(failure::key_too_large_to_scan());
                }
                Ok(key)
            });
            match scanned {
                Ok(key) => keys.extend(key),
                Err(failure) => {
                    // The keys before this one are returned. The next page then begins with this
                    // key.
                    next = Some(
                        last_sort_key(&by_key[..index])
                            .ok_or_else(|| unscannable(page, prefix, failure))?,
                    );
                    break;
                }
            }
        }
        Ok(Response::Scanned(ScanResponse {
            keys,
            next,
            answered: done.answered,
        }))
    }
}

type RowsOfKey = (KeyPrefix, BTreeMap<RowKey, Row>);

/// Splits rows by their keys, in order.
pub(super) fn rows_by_key(rows: BTreeMap<RowKey, Row>) -> Vec<RowsOfKey> {
    let mut by_key: Vec<RowsOfKey> = Vec::new();
    for (key, row) in rows {
        match by_key.last_mut() {
            Some((prefix, of_key)) if key.is_of(prefix) => drop(of_key.insert(key, row)),
            Some(_) | None => by_key.push((key.prefix(), BTreeMap::from([(key, row)]))),
        }
    }
    by_key
}

/// Returns a key with its state and context, unless it shows nothing or fails a filter.
pub(super) fn scanned_key(
    cluster: &ClusterView,
    (query, bucket, filters): (StateQuery, BucketId, &[Filter]),
    prefix: &KeyPrefix,
    rows: &BTreeMap<RowKey, Row>,
    bases: &Context,
) -> Result<Option<ScannedKey>, Failure> {
    let now_ms = query.now_ms;
    let visible = visible_rows(now_ms, rows.iter());
    let state = state(query, rows)?;
    if !key_exists(query.kind, &state, &visible) || !passes(filters, &state) {
        return Ok(None);
    }
    let key = key_of(prefix);
    let subject = cluster.tokens.scope(bucket, &key, None);
    let fingerprint = Some(fingerprint_of(query.kind, &visible));
    let token =
        cluster
            .tokens
            .seal_read(subject, &context_of_reader(bases, rows), rows, fingerprint);
    Ok(Some(ScannedKey {
        sort: key.sort,
        state,
        context: ByteBuf::from(token.ok_or_else(failure::context_too_large)?),
        ttl_ms: ttl_of(&visible, now_ms),
    }))
}

/// Returns a key without its state and context, unless it shows nothing or fails a filter.
fn bare_key(
    page: &ScanPage,
    prefix: &KeyPrefix,
    rows: &BTreeMap<RowKey, Row>,
) -> Result<Option<ScannedKey>, Failure> {
    let visible = visible_rows(page.query.now_ms, rows.iter());
    let state = state(page.query, rows)?;
    let exists = key_exists(page.query.kind, &state, &visible) && passes(&page.filters, &state);
    Ok(exists.then(|| ScannedKey {
        sort: key_of(prefix).sort,
        state: State::Register(None),
        context: ByteBuf::new(),
        ttl_ms: None,
    }))
}

/// Names the key that has caused a failure, so that the client can continue behind that key.
fn unscannable(page: &ScanPage, prefix: &KeyPrefix, failure: Failure) -> Failure {
    Failure {
        code: Some(FailureCode::UNSCANNABLE_KEY),
        key: Some(Box::new(Key::new(&page.partition, prefix.keys().1))),
        ..failure
    }
}

fn last_sort_key<T>(by_key: &[(KeyPrefix, T)]) -> Option<ByteBuf> {
    let (last, _) = by_key.last()?;
    Some(ByteBuf::from(last.keys().1))
}

/// So few rows cost a peer no more than its whole clock.
const SHORT_PAGE: u32 = 4;
/// Leaves room in a message for the framing of 10,000 keys, and for the token of a session.
const MAX_PAGE_BYTES: usize = wire::MAX_MESSAGE - (512 << 10);
