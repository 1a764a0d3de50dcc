//! Lists the documents of a bucket: pages of keys with their states, and a read of each key that
//! its page does not show. The cursors are those of the keys.

use std::collections::VecDeque;

use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Document;
use crate::answers::ReadAnswer;
use crate::bucket::{Bucket, KeySource};
use crate::error::Error;
use crate::key_target::OperationFuture;
use crate::operations::{Demand, Entry, Pager, Paging, Query, Source, paging_in};
use wire::{EntryForm, Held, Key, Kind, ListedKey, MAX_PAGE};

/// A [`Pager`] over the documents of a bucket, in no particular order.
pub type Listing<T> = Pager<ListingSource<T>>;

/// The source of a [`Listing`].
#[expect(missing_debug_implementations, reason = "its pager has one")]
pub struct ListingSource<T> {
    keys: KeySource,
    listed: VecDeque<Pending>,
    ready: VecDeque<Listed<T>>,
    has_begun: bool,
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
type Listed<T> = (Result<DocumentEntry<T>, Error>, Cursor);
type DocumentEntry<T> = Entry<Document<T>>;

impl<T: Serialize + DeserializeOwned + 'static> Listing<T> {
    pub(super) fn new(bucket: &Bucket) -> Self {
        let source = ListingSource {
            keys: bucket.keys().page_size(DEFAULT_PAGE).source,
            listed: VecDeque::new(),
            ready: VecDeque::new(),
            has_begun: false,
            cursor: Some(String::new()),
        };
        Self { source }
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Source for ListingSource<T> {
    type Item = DocumentEntry<T>;

    paging_in!(keys.paging);

    async fn fill(&mut self, demand: Demand) -> Result<(), Error> {
        if let Some(resumed) = &self.keys.paging.resumed {
            self.cursor = Some(resumed.clone());
        }
        if self.ready.len() >= demand.entries() {
            return Ok(());
        }
        // One more key tells whether a page is the last. With a filter, that key may be far away.
        let (size, ahead) = match self.keys.paging.filters.is_empty() {
            true => (self.keys.paging.next_page_size(), 1),
            false => (demand.entries(), 0),
        };
        let limit = u32::try_from(size + 1).map_or(MAX_PAGE, |limit| limit.min(MAX_PAGE));
        self.keys.want_contents(Kind::Map, EntryForm::State, limit);
        while self.ready.len() < size {
            let count = (size - self.ready.len()).min(READS_AT_ONCE);
            self.list_keys(count + ahead).await?;
            if self.listed.is_empty() {
                break;
            }
            self.decode(count).await?;
        }
        Ok(())
    }

    fn pop(&mut self) -> Option<Result<Self::Item, Error>> {
        let (item, cursor) = self.ready.pop_front()?;
        self.cursor = cursor;
        Some(item)
    }

    fn cursor(&self) -> Option<String> {
        match self.has_begun && self.listed.is_empty() && self.ready.is_empty() {
            true => self.keys.cursor(),
            false => self.cursor.clone(),
        }
    }
}

impl<T: Serialize + DeserializeOwned + 'static> ListingSource<T> {
    /// Makes documents of the first listed keys.
    async fn decode(&mut self, count: usize) -> Result<(), Error> {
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
            if let Some((Pending { key, cursor, .. }, result)) = self.listed.pop_front().zip(result)
            {
                let result = result.map_err(|error| error.of_key(&key));
                let entry = result.map(|read| Entry { key, read });
                self.ready.push_back((entry, cursor));
            }
        }
        Ok(())
    }

    fn read(&self, key: &Key) -> OperationFuture<Option<Document<T>>> {
        let Paging {
            target, r, timeout, ..
        } = &self.keys.paging;
        let read = Query::of_document(&target.with_key(key.clone()), Document::if_stored);
        read.with_options(*r, *timeout).into_future()
    }

    async fn list_keys(&mut self, count: usize) -> Result<(), Error> {
        while self.listed.len() < count {
            self.has_begun = true;
            self.keys.fill(Demand::One).await?;
            let Some(ListedKey { key, held }) = self.keys.pop_entry() else {
                break;
            };
            let answer = match held {
                Held::State(response) => Some(ReadAnswer {
                    target: self.keys.paging.target.with_key(key.clone()),
                    node: self.keys.node,
                    response,
                }),
                Held::Unread | Held::Contents(_) => None,
            };
            let cursor = self.keys.cursor();
            self.listed.push_back(Pending {
                key,
                answer,
                cursor,
            });
        }
        Ok(())
    }
}

const DEFAULT_PAGE: u32 = 100;
const READS_AT_ONCE: usize = 32;
