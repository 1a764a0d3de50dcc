//! Ordered, paged scans: the keys with one partition key, the elements of a set, the items of a
//! list, the fields of a map.
//!
//! A scan holds one page and requests the next when that is used up. Its position can be stored as
//! a [`cursor`]:
//!
//! ```text
//!   0                         at the beginning; an empty text says the same
//!   1 | sort key or element   after this entry
//!   2 | cursor of the node    where the node's page ended
//! ```

mod sources;

use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::Query;
use super::pager::{Demand, Entry, Pager, Paging, Source, paging_in};
use crate::answers::ReadAnswer;
use crate::call::{CallOptions, Route};
use crate::context::hash;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, cursor};
use ring::NodeId;
use wire::{Key, Kind, MAX_PAGE, Page, Request, Response};

/// A [`Pager`] over a range of something ordered.
///
/// ```no_run
/// # async fn run(orders: starling::Bucket) -> Result<(), starling::Error> {
/// let mut november = orders.scan("customer-7").prefix("2026-11-").reverse();
/// while let Some(order) = november.try_next().await? {
///     println!("{}: {:?}", order.key, order.read.single()?);
/// }
/// # Ok(())
/// # }
/// ```
///
/// If a [`limit`](Pager::limit) fits into a page, and no expired entries lie among the first ones,
/// the scan sends one request.
pub type Scan<T> = Pager<ScanSource<T>>;

/// The source of a [`Scan`].
#[expect(missing_debug_implementations, reason = "its pager has one")]
pub struct ScanSource<T> {
    paging: Paging,
    /// The range and the direction.
    page: Page,
    /// The least limit of the next page. It grows while pages consist mostly of hidden rows.
    stride: u32,
    /// Entries that were read but not returned yet, each with its sort key.
    buffer: VecDeque<PageEntry<T>>,
    /// The position after the last returned entry.
    position: ScanPosition,
    /// The position after the buffered entries.
    next_page: ScanPosition,
    request: PageRequest,
    read: PageReader<T>,
    /// `None` unless the entries are keys.
    read_alone: Option<KeyReader<T>>,
    may_take_slices: bool,
}

/// Creates the request for a page with this r and scope.
type PageRequest = Box<dyn Fn(Page, Option<u8>, wire::Scope) -> Request + Send + Sync>;
/// Reads the answer to such a request.
type PageReader<T> = Box<dyn Fn(NodeId, Response) -> Result<PageEntries<T>, Error> + Send + Sync>;
/// The entries of a page with their sort keys, and the node's cursor unless it is the last page.
type PageEntries<T> = (Vec<PageEntry<T>>, Option<ByteBuf>);
type PageEntry<T> = (Bytes, Result<T, Error>);
/// Makes an entry of a key that did not fit into a page, and was read separately.
type KeyReader<T> = (Kind, Box<ToEntry<T>>);
type ToEntry<T> = dyn Fn(ReadAnswer) -> Result<T, Error> + Send + Sync;

#[derive(Debug, Clone, PartialEq, Eq)]
enum ScanPosition {
    Start,
    /// After the entry with this sort key.
    After(Bytes),
    /// At the cursor of a node.
    AtCursor(ByteBuf),
    End,
}

impl<T> Scan<T> {
    fn new(target: KeyTarget, request: PageRequest, read: PageReader<T>) -> Self {
        let source = ScanSource {
            paging: Paging::new(target, DEFAULT_PAGE),
            page: Page::default(),
            stride: 0,
            buffer: VecDeque::new(),
            position: ScanPosition::Start,
            next_page: ScanPosition::Start,
            request,
            read,
            read_alone: None,
            may_take_slices: false,
        };
        Self { source }
    }

    /// Also returns the maps that are too large for one message.
    pub(crate) fn with_large_maps(mut self) -> Self {
        self.source.may_take_slices = true;
        self
    }

    /// Limits the scan to a range of byte strings. An entry must meet all ranges and prefixes.
    pub fn range<B: AsRef<[u8]>>(mut self, range: impl RangeBounds<B>) -> Self {
        let from = match range.start_bound() {
            Bound::Included(from) => Some(ByteBuf::from(from.as_ref())),
            Bound::Excluded(from) => Some(successor(from.as_ref())),
            Bound::Unbounded => None,
        };
        let to = match range.end_bound() {
            Bound::Included(to) => Some(successor(to.as_ref())),
            Bound::Excluded(to) => Some(ByteBuf::from(to.as_ref())),
            Bound::Unbounded => None,
        };
        narrow(&mut self.source.page, from, to);
        self
    }

    /// Limits the scan to entries that start with these bytes. An entry must meet all ranges and
    /// prefixes.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        let prefix = prefix.as_ref();
        narrow(
            &mut self.source.page,
            Some(ByteBuf::from(prefix)),
            prefix_end(prefix),
        );
        self
    }

    /// Scans from the end to the beginning.
    pub fn reverse(mut self) -> Self {
        self.source.page.reverse = true;
        self
    }
}

impl<T> Source for ScanSource<T> {
    type Item = T;

    paging_in!(paging);

    async fn fill(&mut self, demand: Demand) -> Result<(), Error> {
        self.apply_cursor()?;
        self.page.limit = self.paging.page_size;
        self.page.check()?;
        let most = match demand {
            Demand::One => self.page.limit,
            // One more entry tells whether this page is the last.
            Demand::Page(_) => MAX_PAGE.min(self.page.limit + 1),
        };
        while self.buffer.len() < demand.entries()
            && self.next_page != ScanPosition::End
            && self.paging.may_go_on()?
        {
            let most = (most as usize).min(self.paging.left);
            let room = most.saturating_sub(self.buffer.len());
            let limit = u32::try_from(room).unwrap_or(u32::MAX).max(self.stride);
            let (items, next) = self.fetch(limit).await?;
            self.paging.filters.spend(limit as usize);
            // A page's limit also counts the maps that fail a filter, and the expired and deleted
            // rows that are not swept yet.
            let is_sparse = 2 * items.len() < limit as usize;
            self.stride = if is_sparse {
                limit.saturating_mul(4).min(DEFAULT_PAGE)
            } else {
                0
            };
            self.next_page = next.map_or(ScanPosition::End, ScanPosition::AtCursor);
            self.buffer.extend(items);
            if self.buffer.is_empty() {
                self.position = self.next_page.clone();
            }
        }
        Ok(())
    }

    fn pop(&mut self) -> Option<Result<T, Error>> {
        let (sort, item) = self.buffer.pop_front()?;
        self.position = if self.buffer.is_empty() {
            self.next_page.clone()
        } else {
            ScanPosition::After(sort)
        };
        Some(item)
    }

    fn cursor(&self) -> Option<String> {
        let (tag, bytes) = match &self.position {
            ScanPosition::End => return None,
            ScanPosition::Start => return Some(String::new()),
            ScanPosition::After(last) => (AFTER, &last[..]),
            ScanPosition::AtCursor(cursor) => (AT_CURSOR, &cursor[..]),
        };
        let position = [tag].into_iter().chain(bytes.iter().copied());
        Some(cursor::encode(self.binding([None, None]), position))
    }

    async fn count(mut self) -> Result<u32, Error> {
        self.apply_cursor()?;
        let (Some((kind, _)), true) = (&self.read_alone, self.paging.filters.is_empty()) else {
            return Pager { source: self }.count_each().await;
        };
        let bare = Scan::of_bare_keys(self.paging.target.clone(), *kind).source;
        let source = ScanSource {
            paging: Paging {
                page_size: DEFAULT_PAGE,
                ..self.paging
            },
            page: self.page,
            next_page: self.position,
            ..bare
        };
        Pager { source }.count_each().await
    }
}

impl<T> ScanSource<T> {
    /// Reads the entries that follow the buffered ones.
    async fn fetch(&self, limit: u32) -> Result<PageEntries<T>, Error> {
        self.paging.target.key.check()?;
        wire::check_path(&self.paging.target.path)?;
        let mut page = self.page.clone();
        page.limit = limit;
        match &self.next_page {
            ScanPosition::AtCursor(cursor) => page.cursor = Some(cursor.clone()),
            ScanPosition::After(last) if page.reverse => {
                narrow(&mut page, None, Some(ByteBuf::from(&last[..])));
            }
            ScanPosition::After(last) => narrow(&mut page, Some(successor(last)), None),
            ScanPosition::Start | ScanPosition::End => {}
        }
        page.check()?;
        let options = CallOptions::read(Route::Owners, self.paging.timeout);
        let mut request = (self.request)(page, self.paging.r, self.paging.target.scope);
        let filters = &self.paging.filters;
        match &mut request {
            Request::Scan(scan) if scan.kind == Kind::Map => {
                scan.filters = filters.for_nodes(&self.paging.target);
            }
            _ if filters.is_empty() => {}
            _ => return Err(Error::local(ErrorKind::WrongKind, NO_FIELDS)),
        }
        match (
            self.paging.target.call(options, request).await,
            &self.read_alone,
        ) {
            (Ok(mut reply), _) => {
                if let Response::Scanned(page) = &mut reply.response {
                    page.keys.retain(|key| filters.pass(&key.state));
                }
                (self.read)(reply.node, reply.response)
            }
            (Err(error), Some(reader)) => {
                let key = error.key().cloned().ok_or(error)?;
                self.fetch_alone(key, reader).await
            }
            (Err(error), None) => Err(error),
        }
    }

    /// Returns a page with one key. A read holds more rows than a page, and skips hidden rows.
    async fn fetch_alone(
        &self,
        key: Key,
        (kind, to_entry): &KeyReader<T>,
    ) -> Result<PageEntries<T>, Error> {
        let target = self.paging.target.with_key(key.clone());
        let query = if self.may_take_slices {
            Query::of_document(&target, Ok)
        } else {
            Query::whole(&target, *kind, Ok)
        };
        let entry = match query.with_options(self.paging.r, self.paging.timeout).await {
            Ok(answer) => {
                let state = &answer.response.state;
                let fingerprint = wire::fingerprint_in(&answer.response.context);
                (state.is_of_existing_key(fingerprint) && self.paging.filters.pass(state))
                    .then(|| to_entry(answer))
            }
            Err(error) if error.is_about_content() => Some(Err(error.of_key(&key))),
            Err(error) => return Err(error),
        };
        let entry = entry.map(|entry| (Bytes::copy_from_slice(&key.sort), entry));
        Ok((Vec::from_iter(entry), Some(key.sort)))
    }

    /// Moves to the position of the cursor that the scan continues from.
    fn apply_cursor(&mut self) -> Result<(), Error> {
        let Some(cursor) = &self.paging.resumed else {
            return Ok(());
        };
        self.position = self.position_of(cursor)?;
        self.next_page = self.position.clone();
        self.buffer.clear();
        self.paging.resumed = None;
        Ok(())
    }

    fn position_of(&self, cursor: &str) -> Result<ScanPosition, Error> {
        // A program may have stored a cursor of 0.6.0, which is bound to its range too.
        let range = [self.page.from.as_ref(), self.page.to.as_ref()];
        let position = cursor::decode(cursor, self.binding([None, None]))
            .or_else(|_| cursor::decode(cursor, self.binding(range)))?;
        match position.split_first() {
            Some((&START, _)) => Ok(ScanPosition::Start),
            Some((&AFTER, last)) => Ok(ScanPosition::After(Bytes::copy_from_slice(last))),
            Some((&AT_CURSOR, cursor)) => Ok(ScanPosition::AtCursor(ByteBuf::from(cursor))),
            _ => Err(cursor::damaged()),
        }
    }

    /// Returns a hash of the key, the field, the direction and a range, to which a cursor belongs.
    fn binding(&self, range: [Option<&ByteBuf>; 2]) -> u64 {
        let mut more = vec![u8::from(self.page.reverse)];
        for part in range
            .into_iter()
            .chain(self.paging.target.path.iter().map(Some))
        {
            let size = part.map_or(u64::MAX, |part| part.len() as u64);
            more.extend(size.to_be_bytes());
            more.extend(part.into_iter().flat_map(|part| part.iter()));
        }
        hash(
            CURSORS,
            &self.paging.target.bucket,
            &self.paging.target.key,
            &more,
        )
    }
}

/// Intersects the range of a page with another one. `None` is an open end.
fn narrow(page: &mut Page, from: Option<ByteBuf>, to: Option<ByteBuf>) {
    page.from = page.from.take().max(from);
    page.to = page.to.take().into_iter().chain(to).min();
}

/// Returns the first byte string after this one.
fn successor(bytes: &[u8]) -> ByteBuf {
    ByteBuf::from([bytes, &[0]].concat())
}

/// Returns the first byte string after all that start with `prefix`. `None` if there is none.
fn prefix_end(prefix: &[u8]) -> Option<ByteBuf> {
    let end = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut after = prefix.get(..=end)?.to_vec();
    *after.last_mut()? += 1;
    Some(ByteBuf::from(after))
}

const NO_FIELDS: &str = "a filter tests whole maps, and this scan returns something else; nothing \
    was read: scan the maps of a partition key, or leave out the filter";
const DEFAULT_PAGE: u32 = 1_000;
/// The first byte of a position in a cursor.
const START: u8 = 0;
const AFTER: u8 = 1;
const AT_CURSOR: u8 = 2;
/// The hash domain of these cursors. Contexts, operations and lists of keys have others.
const CURSORS: u128 = 4;

#[cfg(test)]
mod tests {
    use super::prefix_end;

    /// A prefix and its end.
    type PrefixCase = (&'static [u8], Option<&'static [u8]>);

    #[test]
    fn the_end_of_a_prefix_is_the_first_string_after_all_that_start_with_it() {
        let cases: [PrefixCase; 5] = [
            (b"a", Some(b"b")),
            (b"a\xff", Some(b"b")),
            (b"a\xff\x01", Some(b"a\xff\x02")),
            (b"\xff\xff", None),
            (b"", None),
        ];
        for (prefix, expected) in cases {
            assert_eq!(prefix_end(prefix).as_ref().map(|end| &end[..]), expected);
        }
    }
}
