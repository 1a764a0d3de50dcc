//! Watches: from a client's request to a poll, and from its answer to the response.

use std::time::Duration;

use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64;

use super::accepted::{Accepted, Answer, Watched};
use super::client_api::ClientApi;
use super::failure::{self, Work};
use super::kinds::{StateQuery, kind_entry};
use super::location::{deadline, quorum};
use super::watch_cursor::Cursor;
use super::watch_events::events_of;
use crate::base::keys::{Bounds, data_range};
use crate::base::messages::{Poll, PollAnswer, PollScope, Position, Shape, Start};
use crate::coordinator::{ClientOperation, OperationError, PollOperation};
use crate::service::cluster::BucketRecord;
use common::time::{Moment, Time};
use crdt::dots::DotSet;
use crdt::kinds::rules::RowLayout;
use ring::{BucketId, VnodeId};
use wire::{
    Durability, Failure, MAX_KEEP_MS, MAX_KEY, MAX_WAIT_MS, MIN_KEEP_MS, Response, Role, WatchPage,
    WatchRequest, WatchResponse, WatchScope, WatchStart,
};

impl ClientApi {
    pub(super) fn accept_watch(
        &self,
        now: Moment,
        role: &Role,
        watch: &WatchRequest,
    ) -> Result<Accepted, Failure> {
        let cluster = self.serving()?;
        let bucket = cluster.bucket(&watch.bucket)?;
        if bucket.is_strong() && watch.r.is_some() {
            return Err(failure::strong_without_r());
        }
        check_times(watch.keep_ms, watch.wait_ms)?;
        let (vnode, rows) = self.rows_of(bucket, watch)?;
        let watched = Watched {
            name: bucket.id,
            bucket: bucket.storage_id(),
            scope: xxh3_64(&wire::encode_own(&watch.scope)),
            is_strong: bucket.is_strong(),
            query: StateQuery::new(bucket.kind, bucket.siblings, now),
        };
        let start = match &watch.start {
            WatchStart::Snapshot => Start::Snapshot,
            WatchStart::Now => Start::Now,
            WatchStart::Cursor(cursor) => match self.position_in(cursor, vnode, watched)? {
                Ok(position) => Start::At(position),
                Err(response) => return Ok(Accepted::Reply(Response::Watch(response))),
            },
        };
        let deadline = deadline(now, watch.timeout_ms)?;
        let wait = Duration::from_millis(watch.wait_ms.into());
        let r = quorum(cluster, bucket, "r", watch.r.or(bucket.life.defaults.r))?;
        let poll = Box::new(Poll {
            vnode,
            scope: PollScope {
                bucket: watched.bucket,
                rows,
            },
            shape: shape_of(bucket),
            start,
            covers: DotSet::default(),
            r,
            durability: bucket.life.defaults.durability().max(Durability::Wal),
            needs_current_owner: r > 1,
            keep_ms: watch.keep_ms,
            wait_until: (!wait.is_zero()).then(|| now.time.after(wait)),
            patience: deadline.since(now.time),
        });
        let operation = poll_operation(poll, role, deadline);
        Ok(Accepted::operation(operation, Answer::Watch(watched)))
    }

    /// Returns the vnode and the range of rows that a poll names.
    fn rows_of(
        &self,
        bucket: &BucketRecord,
        watch: &WatchRequest,
    ) -> Result<(VnodeId, Bounds), Failure> {
        let (key, to) = match &watch.scope {
            WatchScope::Partition(number) => {
                let vnode = self.own_vnode(bucket.n, *number)?;
                return Ok((
                    vnode,
                    data_range(vnode, self.cluster()?.ring.layout().q_bits()),
                ));
            }
            WatchScope::Key(key) => (key, None),
            WatchScope::Range { from, to } => (from, Some(to)),
        };
        let location = self.locate(&watch.bucket, key)?;
        let end = match to {
            None => location.prefix.end(),
            Some(None) => location.prefix.partition_range().1,
            Some(Some(sort)) => {
                // A bound may be one byte longer than a key, to include that key.
                let sort = sort.get(..=MAX_KEY).unwrap_or(sort);
                location.prefix_of(&key.partition, sort).as_bytes().to_vec()
            }
        };
        Ok((location.vnode, (location.prefix.as_bytes().to_vec(), end)))
    }

    /// Returns the position in a cursor, or why this node cannot continue from it.
    fn position_in(
        &self,
        cursor: &[u8],
        vnode: VnodeId,
        watched: Watched,
    ) -> Result<Result<Position, WatchResponse>, Failure> {
        // It may be from before the cluster formed again, or was restored from another one.
        let Some(opened) = self.cluster()?.tokens.open_cursor(watched.name, cursor) else {
            return Ok(Err(WatchResponse::Gap));
        };
        let cursor = Cursor::decode(&opened).ok();
        let Some(cursor) = cursor.filter(|cursor| cursor.is_of(watched)) else {
            return Err(failure::bad_request(
                &"the cursor belongs to another watch or partition; the watch has ended: start \
                  without it",
            ));
        };
        let generation = |id: BucketId| id.0.wrapping_sub(watched.name.0);
        if generation(cursor.bucket) < generation(watched.bucket) {
            return Ok(Err(WatchResponse::Emptied));
        }
        if cursor.has_other_siblings(watched) {
            return Ok(Err(WatchResponse::Gap));
        }
        let shown = self
            .expand(vnode, &cursor.shown)
            .filter(|_| cursor.bucket == watched.bucket);
        let Cursor { unseen, scan, .. } = cursor;
        Ok(shown
            .map(|shown| Position {
                shown,
                unseen,
                scan,
            })
            .ok_or(WatchResponse::Behind))
    }

    pub(super) fn watch_response(
        &self,
        watched: Watched,
        done: Result<PollAnswer, OperationError>,
    ) -> Result<Response, Failure> {
        let page = match done.map_err(|error| failure::of_operation(error, Work::Read))? {
            PollAnswer::Page(page) => page,
            PollAnswer::Interrupted => return Ok(Response::Watch(WatchResponse::Interrupted)),
            PollAnswer::Behind => return Ok(Response::Watch(WatchResponse::Behind)),
            PollAnswer::Gap => return Ok(Response::Watch(WatchResponse::Gap)),
            PollAnswer::CatchingUp => return Err(failure::watch_catching_up()),
            PollAnswer::Lagging => return Err(failure::watch_lagging()),
            PollAnswer::Unconfirmed { holding, required } => {
                return Err(failure::watch_unconfirmed(holding, required));
            }
        };
        let tokens = &self.cluster()?.tokens;
        let cursor = Cursor::of_watch(watched, &page.position).encode();
        let cursor = tokens.seal_cursor(watched.name, &cursor);
        let cursor = cursor.ok_or_else(|| failure::unshowable("a cursor cannot be encrypted"))?;
        Ok(Response::Watch(WatchResponse::Page(WatchPage {
            is_caught_up: page.position.is_caught_up(),
            events: events_of(self.cluster()?, watched, &page),
            cursor: ByteBuf::from(cursor),
        })))
    }
}

pub(super) fn poll_operation(poll: Box<Poll>, role: &Role, deadline: Time) -> ClientOperation {
    let client = xxh3_64(role.to_string().as_bytes());
    ClientOperation::Poll(PollOperation {
        poll,
        client,
        deadline,
    })
}

pub(super) fn check_times(keep_ms: u64, wait_ms: u32) -> Result<(), Failure> {
    if !(MIN_KEEP_MS..=MAX_KEEP_MS).contains(&keep_ms) {
        return Err(failure::bad_request(&format_args!(
            "changes cannot be kept for {keep_ms} ms; nothing was read: ask for 1 second to 7 days"
        )));
    } else if wait_ms > MAX_WAIT_MS {
        return Err(failure::bad_request(&format_args!(
            "a poll cannot wait for {wait_ms} ms; nothing was read: allow up to {MAX_WAIT_MS} ms"
        )));
    }
    Ok(())
}

fn shape_of(bucket: &BucketRecord) -> Shape {
    match kind_entry(bucket.kind)
        .leaf
        .map(|leaf| (leaf, leaf.rules().rows))
    {
        _ if bucket.is_strong() => Shape::Strong,
        Some((leaf, RowLayout::One)) => Shape::Row(leaf),
        Some((_, RowLayout::Parts)) => Shape::Sum,
        Some((_, RowLayout::Elements(_) | RowLayout::Items(_))) | None => Shape::Collection,
    }
}
