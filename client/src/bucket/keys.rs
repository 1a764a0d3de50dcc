//! The keys of a bucket, listed by partitions of the ring.
//!
//! ```text
//!   position in a cursor   u32 partition | 1 or 0: is there a cursor of the node | that cursor
//! ```
//!
//! That position is the start of a node's page. Within a page, "." and the last key follow the
//! cursor, as hexadecimal MessagePack. They say how much of the page to skip.

use std::collections::VecDeque;
use std::time::Duration;

use data_encoding::HEXLOWER;
use serde_bytes::ByteBuf;

use super::strong;
use crate::answers::ReadAnswer;
use crate::call::{CallOptions, Route};
use crate::context::hash;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, cursor};
use crate::operations::{Demand, Pager, Paging, Query, Source, paging_in};
use ring::NodeId;
use wire::{
    Bucket, EntriesRequest, EntriesResponse, EntryForm, Held, Key, KeysRequest, Kind, ListedKey,
    Outcome, Request, Response, validate_bucket_name,
};

/// A [`Pager`] over the keys of a bucket, in no particular order.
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
pub type Keys = Pager<KeySource>;

/// The source of [`Keys`].
#[derive(Debug)]
pub struct KeySource {
    pub(super) paging: Paging,
    pause: Duration,
    /// How many partitions the ring had at the start.
    partitions: u32,
    /// The last key of each page has the position behind that page.
    buffer: VecDeque<(ListedKey, Option<ListPosition>)>,
    /// The node that has sent the last page.
    pub(super) node: NodeId,
    /// `None` if only the keys are requested.
    wanted: Option<WantedContents>,
    /// Where the page of the next key starts.
    page_start: ListPosition,
    /// The last key that was returned since that position.
    last: Option<Key>,
    /// Where the first page starts that was not fetched.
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
        let map = target.client.map();
        let partitions = match map.is_placeholder() {
            true => NOT_CONNECTED,
            false => map.partitions(),
        };
        let source = KeySource {
            paging: Paging::new(target, DEFAULT_PAGE),
            pause: Duration::ZERO,
            partitions,
            buffer: VecDeque::new(),
            node: NodeId(0),
            wanted: None,
            page_start: ListPosition::default(),
            last: None,
            next_page: ListPosition::default(),
            has_paged: false,
            lists_leases: false,
            first: 0,
            end: partitions,
        };
        Self { source }
    }

    /// Returns a list of the keys of a strong bucket.
    pub(super) fn of_strong(target: KeyTarget) -> Self {
        let mut keys = Self::new(target);
        keys.source.paging.r = None;
        keys
    }

    /// Returns a list of its leases.
    pub(super) fn of_leases(target: KeyTarget) -> Self {
        let mut leases = Self::of_strong(target);
        leases.source.lists_leases = true;
        leases
    }

    /// Lists only the keys in one [partition](crate::ClusterMap::partitions) of the ring, so that
    /// several can be listed at a time.
    pub fn partition(mut self, partition: u32) -> Self {
        let source = &mut self.source;
        source.move_to(partition, None);
        source.first = partition;
        source.end = source.partitions.min(partition.saturating_add(1));
        self
    }

    /// Skips the keys of the first partition whose [token](crate::ClusterMap::token) is below this
    /// one. Within a partition, keys are listed in the order of their tokens.
    #[doc(hidden)]
    pub fn starting_at(mut self, token: u64) -> Self {
        let KeyTarget { client, bucket, .. } = &self.source.paging.target;
        let n = client.map().bucket(bucket).map(|bucket| bucket.n);
        let cursor = n.map(|n| [&[n][..], &token.to_be_bytes()].concat().into());
        self.source
            .move_to(self.source.page_start.partition, cursor);
        self
    }

    /// Lets [`try_next_entry`](Keys::try_next_entry) return the contents of the keys, in pages of
    /// at most `limit` keys. Large and strong keys remain [`Held::Unread`].
    #[doc(hidden)]
    pub fn with_contents(mut self, kind: Kind, form: EntryForm, limit: u32) -> Self {
        self.source.want_contents(kind, form, limit);
        self
    }

    /// Waits this long before each page except the first, to limit the load on the cluster.
    pub fn pause(mut self, pause: Duration) -> Self {
        self.source.pause = pause;
        self
    }

    /// Returns how many partitions of the ring are finished, and how many there are.
    pub fn progress(&self) -> (u32, u32) {
        (self.source.page_start.partition, self.source.partitions)
    }

    /// Returns the next page. Only the last page is shorter than the
    /// [page size](Self::page_size), and it may be empty.
    ///
    /// # Errors
    /// As for a read. The next call continues with the same page.
    pub async fn next_page(&mut self) -> Result<Vec<Key>, Error> {
        self.take_page().await?.into_iter().collect()
    }

    /// Returns the remaining keys of a node's next page that has any, or `None` at the end.
    ///
    /// # Errors
    /// As for [`try_next`](Keys::try_next).
    #[doc(hidden)]
    pub async fn next_entries(&mut self) -> Result<Option<Vec<ListedKey>>, Error> {
        self.source.fill(Demand::One).await?;
        let entries = Vec::from_iter(std::iter::from_fn(|| self.source.pop_entry()));
        Ok((!entries.is_empty()).then_some(entries))
    }

    /// Works like [`try_next`](Keys::try_next), and adds the [contents](Keys::with_contents).
    ///
    /// # Errors
    /// As for [`try_next`](Keys::try_next).
    #[doc(hidden)]
    pub async fn try_next_entry(&mut self) -> Result<Option<ListedKey>, Error> {
        self.source.fill(Demand::One).await?;
        Ok(self.source.pop_entry())
    }
}

impl Source for KeySource {
    type Item = Key;

    paging_in!(paging);

    async fn fill(&mut self, demand: Demand) -> Result<(), Error> {
        if self.partitions == NOT_CONNECTED {
            let client = &self.paging.target.client;
            client.wait_until_connected(self.paging.timeout).await?;
            self.partitions = client.map().partitions();
            self.end = self.end.min(self.partitions);
        }
        self.apply_cursor()?;
        let wanted = match demand {
            Demand::One => 1,
            // One more key tells whether this page is the last.
            Demand::Page(entries) => entries + 1,
        };
        while self.buffer.len() < wanted
            && self.next_page.partition < self.end
            && self.paging.may_go_on()?
        {
            self.fetch().await?;
        }
        Ok(())
    }

    fn pop(&mut self) -> Option<Result<Key, Error>> {
        self.pop_entry().map(|entry| Ok(entry.key))
    }

    fn cursor(&self) -> Option<String> {
        let ListPosition { partition, cursor } = &self.page_start;
        if *partition >= self.end {
            return None;
        }
        let mut position = partition.to_be_bytes().to_vec();
        position.push(u8::from(cursor.is_some()));
        position.extend(cursor.iter().flat_map(|cursor| cursor.iter()));
        let mut text = cursor::encode(self.binding(), position);
        if let Some(last) = &self.last {
            text.push('.');
            HEXLOWER.encode_append(&wire::encode_own(last), &mut text);
        }
        Some(text)
    }
}

impl KeySource {
    pub(super) fn want_contents(&mut self, kind: Kind, form: EntryForm, limit: u32) {
        self.wanted = Some(WantedContents { kind, form, limit });
    }

    pub(super) fn pop_entry(&mut self) -> Option<ListedKey> {
        let (entry, page_end) = self.buffer.pop_front()?;
        match page_end {
            Some(position) => (self.page_start, self.last) = (position, None),
            None => self.last = Some(entry.key.clone()),
        }
        Some(entry)
    }

    fn move_to(&mut self, partition: u32, cursor: Option<ByteBuf>) {
        self.page_start = ListPosition { partition, cursor };
        self.next_page = self.page_start.clone();
        self.buffer.clear();
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        validate_bucket_name(&self.paging.target.bucket)?;
        if self.paging.target.client.map().partitions() != self.partitions {
            return Err(Error::local(ErrorKind::BadRequest, RING_CHANGED));
        }
        if self.has_paged && !self.pause.is_zero() {
            tokio::time::sleep(self.pause).await;
        }
        let request = KeysRequest {
            bucket: self.paging.target.bucket.clone(),
            ring_partition: self.next_page.partition,
            cursor: self.next_page.cursor.clone(),
            r: self.paging.r,
            scope: self.paging.target.scope,
            timeout_ms: 0,
        };
        let client = &self.paging.target.client;
        let is_strong = (client.map().bucket(&request.bucket)).is_some_and(Bucket::is_strong);
        let page = match self.wanted.filter(|_| !is_strong) {
            _ if !self.paging.filters.is_empty() => self.fetch_passing(request).await?,
            Some(wanted) => self.fetch_entries(request, wanted).await?,
            None => self.fetch_keys(request).await?,
        };
        self.has_paged = true;
        self.next_page = ListPosition {
            partition: (self.next_page.partition).saturating_add(page.next.is_none().into()),
            cursor: page.next,
        };
        let returned = self.count_returned(&page.entries);
        let entries = page.entries.into_iter().skip(returned);
        self.buffer.extend(entries.map(|entry| (entry, None)));
        match self.buffer.back_mut() {
            Some((_, page_end)) => *page_end = Some(self.next_page.clone()),
            None => self.page_start = self.next_page.clone(),
        }
        Ok(())
    }

    /// Returns how many of a page's first keys were returned before the cursor that was resumed.
    fn count_returned(&self, page: &[ListedKey]) -> usize {
        let Some(last) = self.last.as_ref().filter(|_| self.buffer.is_empty()) else {
            return 0;
        };
        // That key may have been deleted since.
        let found = page.iter().position(|entry| entry.key == *last);
        let map = self.paging.target.client.map();
        let token = |key: &Key| map.token(&self.paging.target.bucket, key);
        let is_returned =
            |entry: &&ListedKey| (token(&entry.key), &entry.key) < (token(last), last);
        found.map_or_else(|| page.iter().take_while(is_returned).count(), |at| at + 1)
    }

    /// Returns the maps of a page that pass the filters. A map that cannot be read stays unread.
    async fn fetch_passing(&mut self, keys: KeysRequest) -> Result<EntriesResponse, Error> {
        let wanted = WantedContents {
            kind: Kind::Map,
            form: EntryForm::State,
            limit: FILTERED_PAGE,
        };
        let EntriesResponse { entries, next } = self.fetch_entries(keys, wanted).await?;
        let Paging {
            target,
            filters,
            r,
            timeout,
            ..
        } = &self.paging;
        let mut passing = Vec::new();
        for ListedKey { key, held } in entries {
            let is_passing = if let Held::State(read) = &held {
                filters.pass(&read.state)
            } else {
                let read = Query::of_document(&target.with_key(key.clone()), Ok);
                match read
                    .of_part(filters.part(target))
                    .with_options(*r, *timeout)
                    .await
                {
                    Ok(ReadAnswer { response, .. }) => {
                        response.state.is_something() && filters.pass(&response.state)
                    }
                    Err(error) if error.is_about_content() => true,
                    Err(error) => return Err(error),
                }
            };
            passing.extend(is_passing.then_some(ListedKey { key, held }));
        }
        // The last page of a partition does not tell how many maps have failed.
        let examined = next.as_ref().map_or(1, |_| FILTERED_PAGE as usize);
        self.paging.filters.spend(examined);
        Ok(EntriesResponse {
            entries: passing,
            next,
        })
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
            filters: self.paging.filters.for_nodes(&self.paging.target),
        });
        let options = CallOptions::read(Route::Owners, self.paging.timeout);
        let reply = self.paging.target.call(options, request).await?;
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
        let options = CallOptions::read(Route::Owners, self.paging.timeout);
        let reply = self.paging.target.call(options, request).await?;
        let Response::Keys(response) = reply.response else {
            return Err(Error::unexpected(reply.node, Outcome::NotApplied));
        };
        let confirmed = strong::confirmed(
            &self.paging.target,
            response.keys,
            self.lists_leases,
            self.paging.timeout,
        );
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
        let Some(text) = &self.paging.resumed else {
            return Ok(());
        };
        let (of_page, last) = match text.split_once('.') {
            Some((of_page, last)) => {
                let last = HEXLOWER.decode(last.as_bytes()).ok();
                let last = last.and_then(|bytes| rmp_serde::from_slice(&bytes).ok());
                (of_page, Some(last.ok_or_else(cursor::damaged)?))
            }
            None => (&text[..], None),
        };
        let position = cursor::decode(of_page, self.binding())?;
        let Some((&[p0, p1, p2, p3, has_cursor], cursor)) = position.split_first_chunk() else {
            return Err(cursor::damaged());
        };
        match u32::from_be_bytes([p0, p1, p2, p3]) {
            // A cursor does not lead before the chosen partition.
            partition if partition < self.first => self.move_to(self.first, None),
            partition => self.move_to(partition, (has_cursor != 0).then(|| cursor.to_vec().into())),
        }
        (self.last, self.paging.resumed) = (last, None);
        Ok(())
    }

    fn binding(&self) -> u64 {
        let partitions = self.partitions.to_be_bytes();
        hash(
            CURSORS,
            &self.paging.target.bucket,
            &Key::new("", ""),
            &partitions,
        )
    }
}

const DEFAULT_PAGE: u32 = 1_000;
/// How many maps a node tests for one page.
const FILTERED_PAGE: u32 = 250;
/// The hash domain of these cursors. Contexts, operations and scans have others.
const CURSORS: u128 = 5;
const RING_CHANGED: &str =
    "the number of partitions has changed since the list began: start from the beginning";

/// The number of partitions until a lazy client has learnt the real one.
const NOT_CONNECTED: u32 = u32::MAX;
