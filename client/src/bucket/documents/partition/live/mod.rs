//! A page of the newest documents that stays current.
//!
//! ```text
//!   a watch of the partition key ── triggers ──> a scan ── the latest page ──> LivePage
//!   └────────────────── a task (`tracker`) ───────────┘      compares it with the page shown last
//! ```
//!
//! Only scans supply documents. A scan and a watch can be ahead of each other, so applying events
//! to the result of a scan could bring a removed document back.

mod page;
#[cfg(test)]
mod tests;
mod tracker;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Within;
use crate::answers::ReadAnswer;
use crate::bucket::documents::Document;
use crate::bucket::watch::{Outage, Outages, task_lost};
use crate::clock::Clock;
use crate::error::{Error, ErrorKind};
use crate::operations::MultiGetItem;
use page::{Page, PageItem, Step};
use tracker::{Latest, Tracker};
use wire::{Key, MAX_PAGE};

/// The documents with the greatest sort keys under one partition key. [`Within::newest`] returns
/// this request.
#[must_use = "nothing is read until `live` is awaited"]
pub struct Newest<T> {
    within: Within<T>,
    size: u32,
}

/// The newest documents under one partition key. A task keeps the page current until it is dropped.
///
/// ```no_run
/// use starling::PageChange;
///
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Message { text: String }
/// # async fn run(messages: starling::Documents<Message>) -> Result<(), starling::Error> {
/// let mut screen = messages.within("acme/general").newest(50).live().await?;
/// for (key, message) in screen.documents()? {
///     println!("{key}: {}", message?.text);
/// }
/// loop {
///     for change in screen.changes().await? {
///         match change {
///             PageChange::Inserted(key, message) => println!("{key}: {}", message?.text),
///             PageChange::Changed(key, message) => println!("{key} says {}", message?.text),
///             PageChange::Removed(key) | PageChange::PushedOut(key) => println!("hide {key}"),
///         }
///     }
/// }
/// # }
/// ```
///
/// - Once writes stop, the page equals a fresh scan. After a removal, it fills up with older
///   documents.
/// - The page reports states, not writes. A slow reader skips states, and never sees a document
///   that has come and gone between two calls. Memory does not grow with the delay.
/// - The page does not step back, unless every node that had a shown write is unreachable.
/// - The page needs a majority of the owners, whatever the bucket's r. Without them it stays
///   readable and reports an [`outage`](Self::outage). Documents still vanish when they expire.
///
/// A change on the page costs one poll and one scan, at most 20 times a second, and one more scan
/// follows after five quiet seconds. A change of an older document costs one poll, an idle page two
/// polls a minute, and a write to another partition key nothing. Each page scans for itself, so
/// many viewers of one partition key should share a page.
pub struct LivePage<T> {
    within: Within<T>,
    clock: Clock,
    latest: watch::Receiver<Latest>,
    /// The page as the program knows it.
    shown: Page,
    /// The outages of the watch, and those of the scans.
    outages: [Arc<Outages>; 2],
    /// Dropping the page aborts the task.
    _task: JoinSet<()>,
}

/// A difference between two states of a [`LivePage`]. An unreadable document keeps its place on the
/// page, with the error instead of the struct.
#[derive(Debug)]
pub enum PageChange<T> {
    /// The document has entered the page: it is new, or fills the page up after a removal.
    Inserted(Key, Result<Document<T>, Error>),
    /// The stored fields of a document on the page have changed.
    Changed(Key, Result<Document<T>, Error>),
    /// The document was deleted or has expired.
    Removed(Key),
    /// The page is full of newer documents. Whether this document still exists is unknown.
    PushedOut(Key),
}

type Listed<T> = MultiGetItem<Document<T>>;
type NextChanges<T> = Result<Vec<PageChange<T>>, Error>;

impl<T> Within<T> {
    /// Selects the `size` documents with the greatest sort keys, for a [live](Newest::live) page.
    pub fn newest(&self, size: u32) -> Newest<T> {
        Newest {
            within: self.clone(),
            size,
        }
    }
}

impl<T> Newest<T> {
    /// Loads the page, and keeps it current. That costs one poll and one scan of the page, however
    /// many documents the partition key has.
    ///
    /// # Errors
    /// If the size is not 1 to 10,000, and as for a scan.
    pub async fn live(self) -> Result<LivePage<T>, Error> {
        let Self { within, size } = self;
        if !(1..=MAX_PAGE).contains(&size) {
            let message = format!(
                "a page cannot have {size} documents; nothing was read: ask for 1 to {MAX_PAGE}"
            );
            return Err(Error::local(ErrorKind::BadRequest, message));
        }
        let key = Key::new(&within.partition_key, "");
        let target = within.documents.bucket.target(key);
        let clock = target.client.clock();
        let runtime = target.client.runtime().clone();
        let tracker = Box::pin(Tracker::load(target, size)).await?;
        let (sender, latest) = watch::channel(Ok(tracker.page().clone()));
        let outages = tracker.outages();
        let mut task = JoinSet::new();
        task.spawn_on(tracker.run(sender), &runtime);
        Ok(LivePage {
            within,
            clock,
            latest,
            shown: Page::default(),
            outages,
            _task: task,
        })
    }
}

impl<T: Serialize + DeserializeOwned + 'static> LivePage<T> {
    /// Returns the current page, newest first, without a round trip. Each key comes with its
    /// document, or with the reason why that is unreadable.
    ///
    /// # Errors
    /// If the page has failed for good: the bucket was dropped, the right to read was revoked, or
    /// the client was closed.
    pub fn documents(&mut self) -> Result<Vec<Listed<T>>, Error> {
        self.shown = self.current()?;
        let items = self.shown.items();
        Ok(Vec::from_iter(
            items.map(|item| (item.key.clone(), self.decode(item))),
        ))
    }

    /// Waits until the page differs from the one that this method or [`documents`](Self::documents)
    /// has reported last, and returns the differences. Before any report, that page is empty.
    ///
    /// The documents that leave the page come first, and then the others, newest first. If the
    /// future is dropped before it is ready, nothing is lost.
    ///
    /// # Errors
    /// As for [`documents`](Self::documents).
    pub async fn changes(&mut self) -> Result<Vec<PageChange<T>>, Error> {
        loop {
            let current = self.current()?;
            let steps = self.shown.steps_to(&current).into_iter();
            let changes = Vec::from_iter(steps.map(|step| self.change_of(step)));
            self.shown = current;
            if !changes.is_empty() {
                return Ok(changes);
            }
            let expiry = self.shown.next_expiry().unwrap_or(Duration::MAX);
            tokio::select! {
                _ = self.latest.changed() => {}
                () = self.clock.sleep_until(expiry) => {}
            }
        }
    }

    /// Returns the [changes](Self::changes) as a [`Stream`](futures_util::Stream), which ends after
    /// an error.
    pub fn stream(self) -> BoxStream<'static, NextChanges<T>>
    where
        T: Send,
    {
        Box::pin(stream::try_unfold(self, async |mut page| {
            Ok(Some((page.changes().await?, page)))
        }))
    }

    /// Returns why changes do not arrive, if they do not. The page keeps trying.
    pub fn outage(&self) -> Option<Outage> {
        let now = self.clock.now();
        let outages = self.outages.iter().filter_map(|of| of.longest(now));
        outages.max_by_key(|outage| outage.duration)
    }

    fn current(&mut self) -> Result<Page, Error> {
        // The task owns the sender, so a closed channel means that nothing updates the page.
        let has_ended = self.latest.has_changed().is_err();
        let latest = self.latest.borrow_and_update().clone()?;
        if has_ended {
            return Err(task_lost());
        }
        Ok(latest.unexpired(self.clock.now()))
    }

    fn change_of(&self, step: Step<'_>) -> PageChange<T> {
        match step {
            Step::Inserted(item) => PageChange::Inserted(item.key.clone(), self.decode(item)),
            Step::Changed(item) => PageChange::Changed(item.key.clone(), self.decode(item)),
            Step::Removed(key) => PageChange::Removed(key.clone()),
            Step::PushedOut(key) => PageChange::PushedOut(key.clone()),
        }
    }

    /// The document belongs to the program's handle, so a save runs in the program's session.
    fn decode(&self, item: &PageItem) -> Result<Document<T>, Error> {
        let (node, response) = item.read.clone()?;
        let answer = ReadAnswer {
            target: self.within.documents.raw().target(&item.key),
            node,
            response,
        };
        Document::new(answer).map_err(|error| error.of_key(&item.key))
    }
}

impl<T> fmt::Debug for Newest<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Newest")
            .field("within", &self.within)
            .field("size", &self.size)
            .finish()
    }
}

impl<T> fmt::Debug for LivePage<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LivePage")
            .field("within", &self.within)
            .finish_non_exhaustive()
    }
}
