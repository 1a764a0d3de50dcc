//! Lists the documents of a bucket: pages of keys with their states, and a read of each key that
//! its page does not show.
//!
//! ```text
//!   cursor   the cursor of the keys | "." | the last key, as hexadecimal MessagePack
//! ```
//!
//! The cursor of the keys points to the start of a node's page. The last key says how much of that
//! page to skip, so no document is returned twice.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use data_encoding::HEXLOWER;
use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Document, Documents};
use crate::answers::ReadAnswer;
use crate::bucket::Keys;
use crate::error::Error;
use crate::key_target::{OperationFuture, cursor};
use crate::operations::{Entry, MultiGetItem, Query};
use wire::{EntryForm, Held, Key, Kind, ListedKey, MAX_PAGE, Scope};

/// The documents of a bucket, in no particular order. The listing is not a snapshot, but it
/// returns each document once that exists the whole time.
#[must_use = "nothing is read until `try_next` or `next_page` is called"]
pub struct Listing<T> {
    documents: Documents<T>,
    keys: Keys,
    page_size: usize,
    r: Option<u8>,
    scope: Option<Scope>,
    timeout: Option<Duration>,
    /// The last key before the resumed cursor.
    resumed_after: Result<Option<Key>, Error>,
    listed: VecDeque<Pending>,
    ready: VecDeque<Listed<T>>,
    has_all_keys: bool,
    cursor: Cursor,
}

/// A key that is listed and not decoded yet.
struct Pending {
    key: Key,
    /// `None` if the key must be read alone.
    answer: Option<ReadAnswer>,
    cursor: Cursor,
}

/// The position behind a key. `None` at the end.
type Cursor = Option<String>;
type DocumentEntry<T> = Entry<Document<T>>;
type Listed<T> = (MultiGetItem<Document<T>>, Cursor);

impl<T: Serialize + DeserializeOwned + 'static> Listing<T> {
    pub(super) fn new(documents: Documents<T>) -> Self {
        Self {
            keys: with_states(documents.raw().keys(), DEFAULT_PAGE),
            documents,
            page_size: DEFAULT_PAGE as usize,
            r: None,
            scope: None,
            timeout: None,
            resumed_after: Ok(None),
            listed: VecDeque::new(),
            ready: VecDeque::new(),
            has_all_keys: false,
            cursor: Some(String::new()),
        }
    }

    /// Sets how many documents are read and kept in memory at a time, 1 to 10,000. The default is
    /// 100.
    pub fn page_size(self, size: u32) -> Self {
        let size = size.clamp(1, MAX_PAGE);
        Self {
            keys: with_states(self.keys, size),
            page_size: size as usize,
            ..self
        }
    }

    /// Sets how many replicas must answer each request.
    pub fn r(self, r: u8) -> Self {
        Self {
            keys: self.keys.r(r),
            r: Some(r),
            ..self
        }
    }

    /// Sets the regions in which each request needs its replicas.
    pub fn scope(self, scope: Scope) -> Self {
        Self {
            keys: self.keys.scope(scope),
            scope: Some(scope),
            ..self
        }
    }

    /// Sets how long each request may take, all attempts together.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self {
            keys: self.keys.timeout(timeout),
            timeout: Some(timeout),
            ..self
        }
    }

    /// Continues from a [`cursor`](Self::cursor) of the same bucket. An empty cursor stands for the
    /// beginning. The first read reports an invalid cursor.
    pub fn resume(mut self, cursor: &str) -> Self {
        if !cursor.is_empty() {
            let (of_keys, last) = cursor.split_once('.').unwrap_or_default();
            let last = HEXLOWER.decode(last.as_bytes()).ok();
            let last = last.and_then(|bytes| rmp_serde::from_slice(&bytes).ok());
            self.resumed_after = last.map(Some).ok_or_else(cursor::damaged);
            self.keys = self.keys.resume(of_keys);
            self.cursor = Some(cursor.to_owned());
        }
        self
    }

    /// Returns the position behind the last returned document as text, or `None` at the end.
    pub fn cursor(&self) -> Option<String> {
        let has_ended = self.has_all_keys && self.listed.is_empty() && self.ready.is_empty();
        self.cursor.clone().filter(|_| !has_ended)
    }

    /// Returns the next page: each key with its document, or with the reason why that is
    /// unreadable. Only the last page is shorter than the [page size](Self::page_size), and it may
    /// be empty.
    ///
    /// # Errors
    /// As for a read. The next call tries the same page again.
    pub async fn next_page(&mut self) -> Result<Vec<MultiGetItem<Document<T>>>, Error> {
        self.fill_page().await?;
        Ok(std::iter::from_fn(|| self.pop()).collect())
    }

    /// Returns the next document, or `None` after the last one. If the future is dropped before it
    /// is ready, no document is lost.
    ///
    /// # Errors
    /// If the error has a [key](Error::key), that document is unreadable, and the next call
    /// continues behind it. After any other error, the next call tries again.
    pub async fn try_next(&mut self) -> Result<Option<DocumentEntry<T>>, Error> {
        if self.ready.is_empty() {
            self.fill_page().await?;
        }
        self.pop()
            .map(|(key, read)| Ok(Entry { key, read: read? }))
            .transpose()
    }

    /// Returns the documents as a [`Stream`](futures_util::Stream), which ends after an error
    /// without a [key](Error::key).
    pub fn stream(self) -> BoxStream<'static, Result<DocumentEntry<T>, Error>>
    where
        T: Send,
    {
        Box::pin(stream::unfold(Some(self), async |listing| {
            let mut listing = listing?;
            let next = listing.try_next().await.transpose()?;
            let has_ended = next.as_ref().is_err_and(|error| error.key().is_none());
            Some((next, (!has_ended).then_some(listing)))
        }))
    }

    fn pop(&mut self) -> Option<MultiGetItem<Document<T>>> {
        let (item, cursor) = self.ready.pop_front()?;
        self.cursor = cursor;
        Some(item)
    }

    async fn fill_page(&mut self) -> Result<(), Error> {
        while self.ready.len() < self.page_size {
            let count = (self.page_size - self.ready.len()).min(READS_AT_ONCE);
            // One more key tells whether this page is the last.
            self.list_keys(count + 1).await?;
            if self.listed.is_empty() {
                break;
            }
            let unread = self.listed.iter().take(count);
            let unread = unread.filter(|pending| pending.answer.is_none());
            let reads = Vec::from_iter(unread.map(|pending| self.read(&pending.key)));
            let mut reads = join_all(reads).await.into_iter();
            for _ in 0..count {
                let Some(pending) = self.listed.front_mut() else {
                    break;
                };
                let result = match pending.answer.take() {
                    Some(answer) => Some(Document::new(answer)),
                    // A document may have been deleted since its key was listed.
                    None => match reads.next().unwrap_or(Ok(None)) {
                        Err(error) if !error.is_about_content() => return Err(error),
                        result => result.transpose(),
                    },
                };
                if let Some((Pending { key, cursor, .. }, result)) =
                    self.listed.pop_front().zip(result)
                {
                    let result = result.map_err(|error| error.of_key(&key));
                    self.ready.push_back(((key, result), cursor));
                }
            }
        }
        Ok(())
    }

    fn read(&self, key: &Key) -> OperationFuture<Option<Document<T>>> {
        let read = self.documents.get(key).with_options(self.r, self.timeout);
        let read = self.scope.into_iter().fold(read, Query::scope);
        read.into_future()
    }

    async fn list_keys(&mut self, count: usize) -> Result<(), Error> {
        let resumed_after = self.resumed_after.clone()?;
        let target = self.documents.raw().target("");
        let token = |key: &Key| target.client.map().token(&target.bucket, key);
        while self.listed.len() < count {
            let Some(ListedKey { key, held }) = self.keys.try_next_entry().await? else {
                self.has_all_keys = true;
                break;
            };
            if resumed_after
                .as_ref()
                .is_none_or(|last| (token(last), last) < (token(&key), &key))
            {
                let last = HEXLOWER.encode(&wire::encode_own(&key));
                let cursor = self
                    .keys
                    .cursor()
                    .map(|of_keys| format!("{of_keys}.{last}"));
                let answer = match held {
                    Held::State(response) => Some(ReadAnswer {
                        target: self.documents.raw().target(&key),
                        node: self.keys.node(),
                        response,
                    }),
                    Held::Unread | Held::Contents(_) => None,
                };
                self.listed.push_back(Pending {
                    key,
                    answer,
                    cursor,
                });
            }
        }
        Ok(())
    }
}

impl<T> fmt::Debug for Listing<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listing")
            .field("documents", &self.documents)
            .finish_non_exhaustive()
    }
}

fn with_states(keys: Keys, page_size: u32) -> Keys {
    // One more key tells whether a page is the last.
    keys.with_contents(Kind::Map, EntryForm::State, MAX_PAGE.min(page_size + 1))
}

const DEFAULT_PAGE: u32 = 100;
const READS_AT_ONCE: usize = 32;
