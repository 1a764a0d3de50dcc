//! Reads many entries page by page. Scans, finds, listings and lists of keys differ only in their
//! [`Source`].

use std::fmt;
use std::time::Duration;

use futures_util::{Stream, stream};

use super::filters::Filters;
use super::multi_get::MultiGetItem;
use crate::error::Error;
use crate::key_target::KeyTarget;
use wire::{Key, MAX_PAGE};

/// Entries that are read page by page: a [`Scan`](crate::Scan), a [`Find`](crate::Find), a
/// [`Listing`](crate::Listing) or [`Keys`](crate::Keys). Take them one by one with
/// [`try_next`](Self::try_next), or in pages with `next_page`.
///
/// ```no_run
/// # async fn run(orders: starling::Bucket, cursor: &str) -> Result<(), starling::Error> {
/// let mut latest = orders.scan("customer-7").reverse().page_size(50).resume(cursor);
/// for (key, read) in latest.next_page().await? {
///     println!("{key}: {:?}", read?.single()?);
/// }
/// let next: Option<String> = latest.cursor();
/// # Ok(())
/// # }
/// ```
///
/// The entries are not a snapshot. One that stays unchanged the whole time is returned once, also
/// across a [cursor](Self::cursor). One that changes meanwhile may be returned or not.
///
/// An entry that cannot be decoded or is too large gives an error with a [key](Error::key), and the
/// next call continues behind that entry. After any other error, the next call tries again, so
/// nothing is skipped. Nor is an entry lost if a future is dropped before it is ready.
#[must_use = "nothing is read until an entry or a page is requested"]
pub struct Pager<S> {
    pub(crate) source: S,
}

/// A key and its content.
#[derive(Debug, Clone)]
pub struct Entry<T> {
    /// The key.
    pub key: Key,
    /// The content of the key.
    pub read: T,
}

/// Fetches the entries of a [`Pager`], and keeps those that were not returned yet.
#[expect(async_fn_in_trait, reason = "each future is `Send` if its entries are")]
pub trait Source: Sized {
    /// One entry.
    type Item;

    /// Returns the options.
    fn paging(&self) -> &Paging;

    /// Returns the options.
    fn paging_mut(&mut self) -> &mut Paging;

    /// Reads until it has the wanted entries, or all that are left.
    async fn fill(&mut self, demand: Demand) -> Result<(), Error>;

    /// Takes the next entry that was read. An unreadable one is an error with a key.
    fn pop(&mut self) -> Option<Result<Self::Item, Error>>;

    /// Returns the position behind the last entry that was taken, or `None` at the end.
    fn cursor(&self) -> Option<String>;

    /// Counts the remaining entries, up to the limit in the options.
    async fn count(self) -> Result<u32, Error> {
        Pager { source: self }.count_each().await
    }
}

/// How many entries a [`Source`] must have.
#[derive(Debug, Clone, Copy)]
pub enum Demand {
    /// The next entry.
    One,
    /// This many entries. The source should also find out whether they are the last.
    Page(usize),
}

/// The options of a [`Pager`].
#[derive(Debug)]
pub struct Paging {
    pub(crate) target: KeyTarget,
    pub(crate) r: Option<u8>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) page_size: u32,
    /// How many more entries to return at most.
    pub(crate) left: usize,
    /// The cursor to continue from, until the source has moved there.
    pub(crate) resumed: Option<String>,
    pub(crate) filters: Filters,
}

impl Paging {
    pub(crate) fn new(target: KeyTarget, page_size: u32) -> Self {
        Self {
            r: target.client.profile().default_r(),
            target,
            timeout: None,
            page_size,
            left: usize::MAX,
            resumed: None,
            filters: Filters::default(),
        }
    }

    pub(crate) fn timeout_or_default(&self) -> Duration {
        (self.timeout).unwrap_or_else(|| self.target.client.profile().default_timeout())
    }

    /// See [`Filters::may_go_on`].
    pub(crate) fn may_go_on(&self) -> Result<bool, Error> {
        self.filters.may_go_on(&self.target)
    }

    fn begin(&mut self, is_page: bool) -> Result<(), Error> {
        let (now, timeout) = (self.target.client.clock().now(), self.timeout_or_default());
        self.filters.begin(is_page, now, timeout)
    }

    /// Returns how many entries the next page has at most.
    pub(crate) fn next_page_size(&self) -> usize {
        (self.page_size.clamp(1, MAX_PAGE) as usize).min(self.left)
    }
}

impl Demand {
    pub(crate) fn entries(self) -> usize {
        match self {
            Self::One => 1,
            Self::Page(entries) => entries,
        }
    }
}

impl<S: Source> Pager<S> {
    /// Returns at most this many entries. The [`cursor`](Self::cursor) then points to the entries
    /// after them.
    pub fn limit(mut self, limit: usize) -> Self {
        self.source.paging_mut().left = limit;
        self
    }

    /// Sets how many entries are read and kept in memory at a time, 1 to 10,000. The default is 100
    /// for finds and listings, 4,096 for the fields of a map, and otherwise 1,000.
    pub fn page_size(mut self, size: u32) -> Self {
        self.source.paging_mut().page_size = size;
        self
    }

    /// Sets the regions in which each request needs its replicas.
    pub fn scope(mut self, scope: wire::Scope) -> Self {
        self.source.paging_mut().target.scope = scope;
        self
    }

    /// Sets how many replicas must answer each request.
    pub fn r(mut self, r: u8) -> Self {
        self.source.paging_mut().r = Some(r);
        self
    }

    /// Sets how long each request may take, all attempts together. A find, or a pager with a
    /// [filter](crate::Filter), has this time for all requests of its next entry, page or count.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.source.paging_mut().timeout = Some(timeout);
        self
    }

    /// Adds filters on the stored values, for tools that do not know the type of the documents.
    #[doc(hidden)]
    pub fn passing(mut self, filters: impl IntoIterator<Item = wire::Filter>) -> Self {
        for filter in filters {
            self.source.paging_mut().filters.add(Ok(filter.into()));
        }
        self
    }

    /// Continues from a [`cursor`](Self::cursor) of the same bucket, key or index, and direction.
    /// A range may differ, and no cursor leads outside of it. An empty cursor stands for the
    /// beginning. The first read reports an invalid cursor.
    pub fn resume(mut self, cursor: &str) -> Self {
        self.source.paging_mut().resumed = (!cursor.is_empty()).then(|| cursor.to_owned());
        self
    }

    /// Returns the position behind the last returned entry as text, or `None` at the end. Any
    /// process can continue from there.
    pub fn cursor(&self) -> Option<String> {
        let resumed = self.source.paging().resumed.clone();
        resumed.or_else(|| self.source.cursor())
    }

    /// Returns the next entry, or `None` at the end or at the [`limit`](Self::limit).
    ///
    /// # Errors
    /// As for a read, and if the entry is unreadable. The next call [continues](Self).
    pub async fn try_next(&mut self) -> Result<Option<S::Item>, Error> {
        self.source.paging_mut().begin(false)?;
        self.next().await
    }

    async fn next(&mut self) -> Result<Option<S::Item>, Error> {
        if self.source.paging().left == 0 {
            return Ok(None);
        }
        self.source.fill(Demand::One).await?;
        self.pop().transpose()
    }

    /// Returns the first entry.
    ///
    /// # Errors
    /// As for [`try_next`](Self::try_next).
    pub async fn first(self) -> Result<Option<S::Item>, Error> {
        self.limit(1).try_next().await
    }

    /// Collects all remaining entries in memory.
    ///
    /// # Errors
    /// As for [`try_next`](Self::try_next). The entries before the error are lost.
    pub async fn collect(mut self) -> Result<Vec<S::Item>, Error> {
        let mut all = Vec::new();
        while let Some(item) = self.try_next().await? {
            all.push(item);
        }
        Ok(all)
    }

    /// Counts the remaining entries, and stops at `limit`. An unreadable entry counts too.
    ///
    /// Without a filter, a scan of keys fetches no contents for this. A find counts each key once,
    /// and takes a limit of at most 100,000.
    ///
    /// # Errors
    /// As for a read.
    pub async fn count(mut self, limit: u32) -> Result<u32, Error> {
        let paging = self.source.paging_mut();
        paging.left = paging.left.min(limit as usize);
        paging.begin(false)?;
        self.source.count().await
    }

    /// Returns the remaining entries as a [`Stream`], which ends after an error without a
    /// [key](Error::key). Use [`try_next`](Self::try_next) to continue after one.
    pub fn stream(self) -> impl Stream<Item = Result<S::Item, Error>> + Unpin {
        Box::pin(stream::unfold(Some(self), |pager| async move {
            let mut pager = pager?;
            let next = pager.try_next().await.transpose()?;
            let has_ended = next.as_ref().is_err_and(|error| error.key().is_none());
            Some((next, (!has_ended).then_some(pager)))
        }))
    }

    pub(crate) async fn count_each(mut self) -> Result<u32, Error> {
        let mut count = 0;
        loop {
            match self.next().await {
                Ok(None) => return Ok(count),
                Err(error) if error.key().is_none() => return Err(error),
                Ok(Some(_)) | Err(_) => count += 1,
            }
        }
    }

    /// Returns the entries of the next page.
    pub(crate) async fn take_page(&mut self) -> Result<Vec<Result<S::Item, Error>>, Error> {
        self.source.paging_mut().begin(true)?;
        let size = self.source.paging().next_page_size();
        self.source.fill(Demand::Page(size)).await?;
        Ok((0..size).map_while(|_| self.pop()).collect())
    }

    fn pop(&mut self) -> Option<Result<S::Item, Error>> {
        let item = self.source.pop()?;
        self.source.paging_mut().left -= 1;
        Some(item)
    }
}

impl<T, S: Source<Item = Entry<T>>> Pager<S> {
    /// Returns the next page: each key with its content, or with the reason why that is unreadable.
    /// Without a [filter](crate::Filter), only the last page is shorter than the
    /// [page size](Self::page_size), and it may be empty.
    ///
    /// # Errors
    /// As for a read. The next call continues with the same page.
    pub async fn next_page(&mut self) -> Result<Vec<MultiGetItem<T>>, Error> {
        let with_key = |entry: Result<Entry<T>, Error>| match entry {
            Ok(Entry { key, read }) => Ok((key, Ok(read))),
            Err(error) => match error.key() {
                Some(key) => Ok((key.clone(), Err(error))),
                None => Err(error),
            },
        };
        self.take_page().await?.into_iter().map(with_key).collect()
    }
}

impl<S: Source> fmt::Debug for Pager<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pager")
            .field("bucket", &self.source.paging().target.bucket)
            .field("cursor", &self.cursor())
            .finish_non_exhaustive()
    }
}

/// Defines the accessors of a [`Source`] for the field with its [`Paging`].
macro_rules! paging_in {
    ($($field:ident).+) => {
        fn paging(&self) -> &$crate::operations::Paging {
            &self.$($field).+
        }

        fn paging_mut(&mut self) -> &mut $crate::operations::Paging {
            &mut self.$($field).+
        }
    };
}
pub(crate) use paging_in;
