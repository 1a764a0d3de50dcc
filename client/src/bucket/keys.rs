//! The keys of a bucket, listed by partitions of the ring.
//!
//! ```text
//!   position in a cursor   u32 partition | 1 or 0: is there a cursor of the node | that cursor
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use serde_bytes::ByteBuf;

use super::strong;
use crate::call::{CallOptions, Route};
use crate::context::hash;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, cursor};
use crate::operations::read_options;
use ring::NodeId;
use wire::{
    Bucket, EntriesRequest, EntriesResponse, EntryForm, Held, Key, KeysRequest, Kind, ListedKey,
    Outcome, Request, Response, validate_bucket_name,
};

/// The keys of a bucket, page by page, in no particular order. Call [`try_next`](Keys::try_next)
/// until it returns `None`.
///
/// ```no_run
/// # async fn run(users: starling::Bucket) -> Result<(), starling::Error> {
/// let mut keys = users.keys();
/// while let Some(key) = keys.try_next().await? {
///     println!("{key}");
/// }
/// # Ok(())
/// # }
/// ```
///
/// The list is not a snapshot. Keys that exist the whole time are listed; keys that are created or
/// removed meanwhile may be missing. If a page cannot be read, `try_next` returns an error and the
/// next call requests the same page again, so a list that reaches its end is complete.
#[derive(Debug)]
#[must_use = "nothing is read until `try_next` is called"]
pub struct Keys {
    target: KeyTarget,
    r: Option<u8>,
    timeout: Option<Duration>,
    pause: Duration,
    resume: Option<String>,
    /// How many partitions the ring had at the start.
    partitions: u32,
    buffer: VecDeque<ListedKey>,
    /// The node that has sent the current page.
    node: NodeId,
    /// `None` if only the keys are requested.
    wanted: Option<WantedContents>,
    /// Where the current page starts.
    page_start: ListPosition,
    /// Where the next page starts.
    next_page: ListPosition,
    has_paged: bool,
    /// Whether to list the leases of a strong bucket instead of the keys.
    lists_leases: bool,
    /// The first partition that is listed.
    first: u32,
    /// The first partition behind those that are listed.
    end: u32,
}

/// How pages show the contents of their keys.
#[derive(Debug, Clone, Copy)]
struct WantedContents {
    kind: Kind,
    form: EntryForm,
    limit: u32,
}

/// The start of a page.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ListPosition {
    partition: u32,
    cursor: Option<ByteBuf>,
}

impl Keys {
    pub(super) fn new(target: KeyTarget) -> Self {
        let (r, partitions) = {
            let client = &target.client;
            let map = client.map();
            (
                client.profile().default_r(),
                if map.is_placeholder() {
                    NOT_CONNECTED
                } else {
                    map.partitions()
                },
            )
        };
        Self {
            target,
            r,
            timeout: None,
            pause: Duration::ZERO,
            resume: None,
            partitions,
            buffer: VecDeque::new(),
            node: NodeId(0),
            wanted: None,
            page_start: ListPosition::default(),
            next_page: ListPosition::default(),
            has_paged: false,
            lists_leases: false,
            first: 0,
            end: partitions,
        }
    }

    /// Returns a list of the keys of a strong bucket.
    pub(super) fn of_strong(target: KeyTarget) -> Self {
        Self {
            r: None,
            ..Self::new(target)
        }
    }

    /// Returns a list of its leases.
    pub(super) fn of_leases(target: KeyTarget) -> Self {
        Self {
            lists_leases: true,
            ..Self::of_strong(target)
        }
    }

    read_options!(target.scope);

    /// Lists only the keys in one [partition](crate::ClusterMap::partitions) of the ring, so that
    /// several can be listed at a time.
    pub fn partition(mut self, partition: u32) -> Self {
        self.page_start = ListPosition {
            partition,
            cursor: None,
        };
        self.first = partition;
        self.end = self.partitions.min(partition.saturating_add(1));
        self
    }

    /// Skips the keys of the first partition whose [token](crate::ClusterMap::token) is below this
    /// one. Within a partition, keys are listed in the order of their tokens.
    #[doc(hidden)]
    pub fn starting_at(mut self, token: u64) -> Self {
        let n = self
            .target
            .client
            .map()
            .bucket(&self.target.bucket)
            .map(|bucket| bucket.n);
        self.page_start.cursor = n.map(|n| [&[n][..], &token.to_be_bytes()].concat().into());
        self
    }

    /// Lets [`try_next_entry`](Keys::try_next_entry) return the contents of the keys, in pages of
    /// at most `limit` keys. Large and strong keys remain [`Held::Unread`].
    #[doc(hidden)]
    pub fn with_contents(mut self, kind: Kind, form: EntryForm, limit: u32) -> Self {
        self.wanted = Some(WantedContents { kind, form, limit });
        self
    }

    /// Waits this long before each page except the first, to limit the load on the cluster.
    pub fn pause(mut self, pause: Duration) -> Self {
        self.pause = pause;
        self
    }

    /// Continues a list of the same bucket from its [`cursor`](Keys::cursor). An invalid cursor is
    /// reported by the first [`try_next`](Keys::try_next).
    pub fn resume(mut self, cursor: &str) -> Self {
        self.resume = Some(cursor.to_owned());
        self
    }

    /// Returns the position as text; `None` at the end. A list that continues from it repeats the
    /// keys of the current page and omits none.
    pub fn cursor(&self) -> Option<String> {
        if let Some(cursor) = &self.resume {
            return Some(cursor.clone());
        }
        let ListPosition { partition, cursor } = &self.page_start;
        if *partition >= self.end {
            return None;
        }
        let mut position = partition.to_be_bytes().to_vec();
        position.push(u8::from(cursor.is_some()));
        position.extend(cursor.iter().flat_map(|cursor| cursor.iter()));
        Some(cursor::encode(self.binding(), position))
    }

    /// Returns whether all keys of the pages read so far were returned. A list that continues from
    /// here then repeats none of them.
    #[doc(hidden)]
    pub fn is_between_pages(&self) -> bool {
        self.buffer.is_empty()
    }

    /// Returns how many partitions of the ring are finished, and how many there are.
    pub fn progress(&self) -> (u32, u32) {
        (self.page_start.partition, self.partitions)
    }

    /// Returns the next key, or `None` after the last one. If the future is dropped before it is
    /// ready, no key is lost.
    ///
    /// # Errors
    /// As for a read. After an error the next call requests the same page again.
    pub async fn try_next(&mut self) -> Result<Option<Key>, Error> {
        Ok(self.try_next_entry().await?.map(|entry| entry.key))
    }

    /// Returns the remaining keys of the next page that has any, or `None` after the last page.
    ///
    /// # Errors
    /// As for [`try_next`](Keys::try_next).
    #[doc(hidden)]
    pub async fn next_entries(&mut self) -> Result<Option<Vec<ListedKey>>, Error> {
        let Some(first) = self.try_next_entry().await? else {
            return Ok(None);
        };
        self.page_start = self.next_page.clone();
        let rest = self.buffer.drain(..);
        Ok(Some(std::iter::once(first).chain(rest).collect()))
    }

    /// Returns the node that has sent the last key.
    pub(super) fn node(&self) -> NodeId {
        self.node
    }

    /// Works like [`try_next`](Keys::try_next), and adds the [contents](Keys::with_contents).
    ///
    /// # Errors
    /// As for [`try_next`](Keys::try_next).
    #[doc(hidden)]
    pub async fn try_next_entry(&mut self) -> Result<Option<ListedKey>, Error> {
        if self.partitions == NOT_CONNECTED {
            self.target
                .client
                .wait_until_connected(self.timeout)
                .await?;
            self.partitions = self.target.client.map().partitions();
            self.end = self.end.min(self.partitions);
        }
        self.apply_cursor()?;
        loop {
            if let Some(key) = self.buffer.pop_front() {
                if self.buffer.is_empty() {
                    self.page_start = self.next_page.clone();
                }
                return Ok(Some(key));
            }
            if self.page_start.partition >= self.end {
                return Ok(None);
            }
            self.fetch().await?;
            if self.buffer.is_empty() {
                self.page_start = self.next_page.clone();
            }
        }
    }

    /// Collects all remaining keys in memory.
    ///
    /// # Errors
    /// As for [`try_next`](Keys::try_next). The keys read before the error are lost.
    pub async fn collect(mut self) -> Result<Vec<Key>, Error> {
        let mut all = Vec::new();
        while let Some(key) = self.try_next().await? {
            all.push(key);
        }
        Ok(all)
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        validate_bucket_name(&self.target.bucket)?;
        if self.target.client.map().partitions() != self.partitions {
            return Err(Error::local(ErrorKind::BadRequest, RING_CHANGED));
        }
        if self.has_paged && !self.pause.is_zero() {
            tokio::time::sleep(self.pause).await;
        }
        let request = KeysRequest {
            bucket: self.target.bucket.clone(),
            ring_partition: self.page_start.partition,
            cursor: self.page_start.cursor.clone(),
            r: self.r,
            scope: self.target.scope,
            timeout_ms: 0,
        };
        let client = &self.target.client;
        let is_strong = (client.map().bucket(&request.bucket)).is_some_and(Bucket::is_strong);
        let page = match self.wanted.filter(|_| !is_strong) {
            Some(wanted) => self.fetch_entries(request, wanted).await?,
            None => self.fetch_keys(request).await?,
        };
        self.buffer = page.entries.into();
        self.has_paged = true;
        self.next_page = match page.next {
            Some(cursor) => ListPosition {
                partition: self.page_start.partition,
                cursor: Some(cursor),
            },
            None => ListPosition {
                partition: self.page_start.partition.saturating_add(1),
                cursor: None,
            },
        };
        Ok(())
    }

    async fn fetch_entries(
        &mut self,
        keys: KeysRequest,
        WantedContents { kind, form, limit }: WantedContents,
    ) -> Result<EntriesResponse, Error> {
        let request = Request::Entries(EntriesRequest {
            keys,
            kind,
            form,
            limit,
        });
        let options = CallOptions::read(Route::Owners, self.timeout);
        let reply = self.target.call(options, request).await?;
        let Response::Entries(page) = reply.response else {
            return Err(Error::unexpected(reply.node, Outcome::NotApplied));
        };
        self.node = reply.node;
        Ok(page)
    }

    /// Returns a page whose keys are all unread.
    async fn fetch_keys(&self, keys: KeysRequest) -> Result<EntriesResponse, Error> {
        let request = match self.lists_leases {
            true => Request::Leases(keys),
            false => Request::Keys(keys),
        };
        let options = CallOptions::read(Route::Owners, self.timeout);
        let reply = self.target.call(options, request).await?;
        let Response::Keys(response) = reply.response else {
            return Err(Error::unexpected(reply.node, Outcome::NotApplied));
        };
        let confirmed =
            strong::confirmed(&self.target, response.keys, self.lists_leases, self.timeout);
        let unread = |key| ListedKey {
            key,
            held: Held::Unread,
        };
        Ok(EntriesResponse {
            entries: confirmed.await?.into_iter().map(unread).collect(),
            next: response.next,
        })
    }

    fn apply_cursor(&mut self) -> Result<(), Error> {
        let Some(cursor) = &self.resume else {
            return Ok(());
        };
        let position = cursor::decode(cursor, self.binding())?;
        let Some((&[p0, p1, p2, p3, has_cursor], cursor)) = position.split_first_chunk() else {
            return Err(cursor::damaged());
        };
        let resumed = ListPosition {
            partition: u32::from_be_bytes([p0, p1, p2, p3]),
            cursor: (has_cursor != 0).then(|| ByteBuf::from(cursor)),
        };
        // A cursor does not lead before the chosen partition.
        self.page_start = match resumed.partition < self.first {
            true => ListPosition {
                partition: self.first,
                cursor: None,
            },
            false => resumed,
        };
        self.resume = None;
        Ok(())
    }

    fn binding(&self) -> u64 {
        let partitions = self.partitions.to_be_bytes();
        hash(CURSORS, &self.target.bucket, &Key::new("", ""), &partitions)
    }

    /// Returns the keys as a [`Stream`](futures_util::Stream), which ends after an error. Use
    /// [`try_next`](Keys::try_next) to continue after one.
    pub fn stream(self) -> BoxStream<'static, Result<Key, Error>> {
        Box::pin(stream::try_unfold(self, async |mut keys| {
            Ok(keys.try_next().await?.map(|key| (key, keys)))
        }))
    }
}

/// The hash domain of these cursors. Contexts, operations and scans have others.
const CURSORS: u128 = 5;
const RING_CHANGED: &str =
    "the number of partitions has changed since the list began: start from the beginning";

/// The number of partitions until a lazy client has learnt the real one.
const NOT_CONNECTED: u32 = u32::MAX;
