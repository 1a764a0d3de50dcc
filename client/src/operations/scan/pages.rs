//! Whole pages of a scan of keys, and their count, in the form that finds and listings have.

use serde_bytes::ByteBuf;

use super::{DEFAULT_PAGE, Entry, Scan};
use crate::error::{Error, ErrorKind};
use crate::operations::MultiGetItem;
use wire::{MAX_PAGE, Page};

impl<T> Scan<Entry<T>> {
    /// Returns the next page: each key with its content, or with the reason why that is unreadable.
    /// Only the last page is shorter than the [page size](Self::page_size), and it may be empty.
    /// If the future is dropped before it is ready, no entry is lost.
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
    /// # Errors
    /// As for a read. The next call continues with the same page.
    pub async fn next_page(&mut self) -> Result<Vec<MultiGetItem<T>>, Error> {
        self.apply_cursor()?;
        self.page.check()?;
        let size = (self.page.limit as usize).min(self.left.unwrap_or(usize::MAX));
        // One more key tells whether this page is the last.
        self.fill(size, MAX_PAGE.min(self.page.limit + 1)).await?;
        let next = |_| {
            let (sort, entry) = self.pop()?;
            let key = self.target.sibling(&ByteBuf::from(&sort[..]));
            Some((key, entry.map(|entry| entry.read)))
        };
        Ok((0..size).map_while(next).collect())
    }

    /// Counts the remaining keys of the range, and stops at `limit`. An unreadable key counts too.
    ///
    /// The nodes read the keys as for a page, but send only their sort keys to the client. Values
    /// are sent only for a key that is too large for a page.
    ///
    /// # Errors
    /// As for a read.
    pub async fn count(mut self, limit: u32) -> Result<u32, Error> {
        self.apply_cursor()?;
        let Some((kind, _)) = self.read_alone else {
            return Err(Error::local(ErrorKind::BadRequest, NO_KEYS));
        };
        let mut keys = Scan {
            page: Page {
                limit: DEFAULT_PAGE,
                ..self.page
            },
            left: Some((limit as usize).min(self.left.unwrap_or(usize::MAX))),
            r: self.r,
            timeout: self.timeout,
            next_page: self.position,
            ..Scan::of_bare_keys(self.target, kind)
        };
        let mut count = 0;
        loop {
            match keys.try_next().await {
                Ok(None) => return Ok(count),
                Err(error) if error.key().is_none() => return Err(error),
                Ok(Some(_)) | Err(_) => count += 1,
            }
        }
    }
}

const NO_KEYS: &str = "only a scan of keys has a count; nothing was read: use `len`";
