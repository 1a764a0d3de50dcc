//! Backups: polls of all buckets in a vnode, whose pages hold the changes that would create them.
//!
//! No entry depends on the record of its bucket. A node may have rows of a bucket before it has
//! heard of it, and the cursor passes them only once.
//!
//! A backup first collects the clocks of enough owners, and reads only from one that covers them.

use std::collections::BTreeMap;

use serde_bytes::ByteBuf;

use super::accepted::{Accepted, Answer};
use super::client_api::ClientApi;
use super::contents::changes_of_field;
use super::expiry::expiry_content;
use super::failure::{self, Work};
use super::kinds::{StateQuery, kind_of, visible_rows};
use super::location::deadline;
use super::watch::{check_times, poll_operation};
use super::watch_cursor::Cursor;
use super::watch_events::key_of;
use crate::base::keys::{ALL_BUCKETS, RowKey, bucket_of, data_range};
use crate::base::messages::{
    ChangePage, KeyUpdate, Poll, PollAnswer, PollScope, Position, Shape, Start,
};
use crate::coordinator::OperationError;
use crate::service::cluster::BucketRecord;
use common::time::Moment;
use crdt::Row;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use ring::{ReplicaCount, VnodeId};
use wire::{
    BackupBucket, BackupChange, BackupEntry, BackupPage, BackupRead, BackupRequest, BackupResponse,
    BucketSetting, Content, Durability, Edit, Failure, Kind, Mutation, Response, Role, Siblings,
    WatchStart,
};

impl ClientApi {
    pub(super) fn accept_backup(
        &self,
        now: Moment,
        role: &Role,
        request: BackupRequest,
    ) -> Result<Accepted, Failure> {
        let cluster = self.cluster()?;
        match request {
            BackupRequest::Read(read) => self.accept_backup_read(now, role, &read),
            BackupRequest::RevokedKeys => {
                let revoked = cluster.access.list().revoked;
                Ok(reply(BackupResponse::RevokedKeys(revoked)))
            }
            BackupRequest::AccessRules => {
                Ok(reply(BackupResponse::AccessRules(cluster.access.list())))
            }
            BackupRequest::BucketsWithDefinitions => {
                let buckets = cluster.buckets.iter().map(describe).collect();
                Ok(reply(BackupResponse::Buckets(buckets)))
            }
        }
    }

    fn accept_backup_read(
        &self,
        now: Moment,
        role: &Role,
        read: &BackupRead,
    ) -> Result<Accepted, Failure> {
        let bits = self.serving()?.ring.layout().q_bits();
        check_times(read.keep_ms, 0)?;
        let n = ReplicaCount::new(read.n).map_err(|error| failure::bad_request(&error))?;
        let vnode = self.own_vnode(n, read.partition)?;
        let mut covers = DotSet::default();
        for cursor in &read.covers {
            match self.backup_position(vnode, cursor) {
                Ok(position) => covers.join(&position.shown),
                Err(response) => return Ok(reply(response)),
            }
        }
        let start = match &read.start {
            WatchStart::Snapshot => Start::Snapshot,
            WatchStart::Now => Start::Now,
            WatchStart::Cursor(cursor) => match self.backup_position(vnode, cursor) {
                Ok(position) => Start::At(position),
                Err(response) => return Ok(reply(response)),
            },
        };
        let deadline = deadline(now, read.timeout_ms)?;
        let poll = Box::new(Poll {
            needs_current_owner: false,
            vnode,
            scope: PollScope {
                bucket: ALL_BUCKETS,
                rows: data_range(vnode, bits),
            },
            shape: Shape::Parts,
            start,
            covers,
            // If what a page shows is lost, no owner continues its cursor, and a scan corrects it.
            r: 1,
            durability: Durability::Wal,
            keep_ms: read.keep_ms,
            wait_until: None,
            patience: deadline.since(now.time),
        });
        Ok(Accepted::operation(
            poll_operation(poll, role, deadline),
            Answer::Backup(vnode),
        ))
    }

    /// Returns the position in a cursor. One that cannot be opened may be from a cluster that was
    /// created again with the same certificates.
    fn backup_position(&self, vnode: VnodeId, cursor: &[u8]) -> Result<Position, BackupResponse> {
        let opened = self
            .cluster()
            .ok()
            .and_then(|cluster| cluster.tokens.open_cursor(ALL_BUCKETS, cursor));
        let cursor = opened.and_then(|bytes| Cursor::decode(&bytes).ok());
        let cursor = cursor.filter(|cursor| cursor.scope == cursor_id(vnode));
        let Cursor {
            shown,
            unseen,
            scan,
            ..
        } = cursor.ok_or(BackupResponse::Gap)?;
        let shown = self.expand(vnode, &shown).ok_or(BackupResponse::Behind)?;
        Ok(Position {
            shown,
            unseen,
            scan,
        })
    }

    pub(super) fn backup_response(
        &self,
        vnode: VnodeId,
        done: Result<PollAnswer, OperationError>,
    ) -> Result<Response, Failure> {
        let page = match done.map_err(|error| failure::of_operation(error, Work::Read))? {
            PollAnswer::Page(page) => page,
            PollAnswer::Gap => return Ok(Response::Backup(BackupResponse::Gap)),
            PollAnswer::Behind
            | PollAnswer::Interrupted
            | PollAnswer::CatchingUp
            | PollAnswer::Lagging
            | PollAnswer::Unconfirmed { .. } => {
                return Ok(Response::Backup(BackupResponse::Behind));
            }
        };
        let cursor = Cursor::of(ALL_BUCKETS, cursor_id(vnode), &page.position).encode();
        let cursor = self.cluster()?.tokens.seal_cursor(ALL_BUCKETS, &cursor);
        let cursor = cursor.ok_or_else(|| failure::unshowable("a cursor cannot be encrypted"))?;
        Ok(Response::Backup(BackupResponse::Page(BackupPage {
            entries: page
                .updates
                .iter()
                .map(|update| entry(update, &page))
                .collect(),
            cursor: ByteBuf::from(cursor),
            is_scanned: page.is_scanned,
            is_caught_up: page.position.is_caught_up(),
            term: page.term,
        })))
    }
}

fn reply(response: BackupResponse) -> Accepted {
    Accepted::Reply(Response::Backup(response))
}

fn cursor_id(vnode: VnodeId) -> u64 {
    u64::from(u8::from(vnode.n)) << u32::BITS | u64::from(vnode.partition.0)
}

fn describe(bucket: &BucketRecord) -> BackupBucket {
    let defaults = bucket.life.defaults;
    let settings = [
        BucketSetting::R(defaults.r),
        BucketSetting::W(defaults.w),
        BucketSetting::Durability(defaults.durability()),
        BucketSetting::Ttl(defaults.ttl_ms.map(std::time::Duration::from_millis)),
        BucketSetting::Sloppy(bucket.sloppy),
        BucketSetting::Siblings(bucket.siblings),
    ];
    let (indexes_within, definitions) = bucket
        .index_definitions()
        .filter(|index| index.to_plain().is_none())
        .partition(|index| index.is_within_partition_key);
    BackupBucket {
        id: bucket.storage_id().0,
        name: bucket.name.clone(),
        kind: bucket.kind,
        n: bucket.n.into(),
        is_strong: bucket.is_strong(),
        key_expiry: defaults.key_expiry,
        indexes: bucket.indexes().to_vec(),
        definitions,
        indexes_within,
        shape: bucket.shape().map(str::to_owned),
        settings: settings
            .into_iter()
            .filter(|_| !bucket.is_strong())
            .chain(
                defaults
                    .max_size
                    .map(|bytes| BucketSetting::MaxSize(Some(bytes))),
            )
            .collect(),
    }
}

fn entry(update: &KeyUpdate, page: &ChangePage) -> BackupEntry {
    let (position, change) = match update {
        KeyUpdate::Whole(key, _) => (key.as_bytes(), BackupChange::Candidate),
        KeyUpdate::Cleared(key) => (key.as_bytes(), BackupChange::Cleared),
        KeyUpdate::TooLarge(key) => {
            let reason = "a part of it does not fit into a message".to_owned();
            (key.as_bytes(), BackupChange::Unreadable(reason))
        }
        KeyUpdate::Part(row, rows) => {
            let is_element = row.leaf().rules().rows.presence().is_some();
            let change = match contents(row, rows, page) {
                Ok(contents) => BackupChange::Contents(contents),
                Err(failure) => BackupChange::Unreadable(failure.message),
            };
            (
                if is_element {
                    row.as_bytes()
                } else {
                    row.head()
                },
                change,
            )
        }
    };
    BackupEntry {
        bucket: bucket_of(position).map_or(0, |bucket| bucket.0),
        position: ByteBuf::from(position),
        key: key_of(update),
        change,
    }
}

/// Returns the changes that would create the part of a key to which `row` belongs.
fn contents(
    row: &RowKey,
    rows: &BTreeMap<RowKey, Row>,
    page: &ChangePage,
) -> Result<Vec<Content>, Failure> {
    let visible = visible_rows(page.read_ms, rows.iter());
    let kind = match row.leaf() {
        Leaf::Rights => Some(Kind::BoundedCounter),
        leaf => kind_of(leaf),
    };
    let Some(kind) = kind.filter(|_| !visible.is_empty()) else {
        return Ok(Vec::new());
    };
    let query = StateQuery::at(kind, Siblings::default(), page.read_ms);
    let path = row.path();
    let path: Vec<_> = path
        .names()
        .iter()
        .map(|name| ByteBuf::from(&name[..]))
        .collect();
    let mut changes = changes_of_field(query, &visible)?;
    if let Some(&twice) = page.counted_twice.get(row.head()) {
        // A bounded counter at 0 has no change.
        let shown = match changes.pop() {
            Some((Mutation::Increment(shown), _)) => shown,
            _ => 0,
        };
        let exact =
            Some(shown.saturating_sub(twice)).filter(|&value| kind == Kind::Counter || value > 0);
        changes.extend(exact.map(|exact| (Mutation::Increment(exact), None)));
    }
    let content = |(mutation, expires_ms)| Content {
        edit: Edit {
            path: path.clone(),
            kind,
            mutation,
        },
        expires_ms,
    };
    let expiry = expiry_content(&visible).filter(|_| !changes.is_empty());
    Ok(expiry
        .into_iter()
        .chain(changes.into_iter().map(content))
        .collect())
}
