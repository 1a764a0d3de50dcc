//! The result of one scan, and the differences between two results.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use crate::error::Error;
use ring::NodeId;
use wire::{Key, ReadResponse};

/// The documents that a scan has returned, newest first. Clones share the documents.
#[derive(Debug, Clone, Default)]
pub(super) struct Page {
    items: Vec<Arc<PageItem>>,
    /// The oldest key of a full page. The scan says nothing about older keys.
    floor: Option<Key>,
}

/// A document as a node has reported it.
#[derive(Debug)]
pub(super) struct PageItem {
    pub(super) key: Key,
    pub(super) read: Read,
    /// When the document expires, on the client's clock.
    expires: Option<Duration>,
}

/// A node's answer, or the reason why a document fits into none.
pub(super) type Read = Result<(NodeId, ReadResponse), Error>;

/// A [`PageChange`](super::PageChange) whose document is not decoded yet.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step<'a> {
    Inserted(&'a PageItem),
    Changed(&'a PageItem),
    Removed(&'a Key),
    PushedOut(&'a Key),
}

impl Page {
    /// Returns the page after this one, from a scan of up to `size` keys that ran `during` a time.
    pub(super) fn followed_by(
        &self,
        scanned: Vec<(Key, Read)>,
        size: usize,
        during: &RangeInclusive<Duration>,
    ) -> Self {
        let oldest = scanned.last().filter(|_| scanned.len() >= size);
        let floor = oldest.map(|(key, _)| key.clone());
        let items = scanned.into_iter().map(|(key, read)| {
            let ttl_ms = read.as_ref().ok().and_then(|(_, response)| response.ttl_ms);
            let known = self.find(&key).and_then(|item| item.expires);
            let expires = ttl_ms.map(|ms| expiry(Duration::from_millis(ms), during, known));
            Arc::new(PageItem { key, read, expires })
        });
        Self {
            items: items.collect(),
            floor,
        }
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &PageItem> {
        self.items.iter().map(Arc::as_ref)
    }

    /// Returns whether a change of this key can change the page.
    pub(super) fn covers(&self, key: &Key) -> bool {
        self.floor.as_ref().is_none_or(|floor| floor <= key)
    }

    pub(super) fn next_expiry(&self) -> Option<Duration> {
        self.items().filter_map(|item| item.expires).min()
    }

    pub(super) fn unexpired(mut self, now: Duration) -> Self {
        self.items
            .retain(|item| item.expires.is_none_or(|expires| now < expires));
        self
    }

    /// Returns the steps that turn this page into `next`. Departures come first.
    pub(super) fn steps_to<'a>(&'a self, next: &'a Self) -> Vec<Step<'a>> {
        let keys = self.items().map(|item| &item.key);
        let departures = keys.filter(|key| next.find(key).is_none()).map(|key| {
            if next.covers(key) {
                Step::Removed(key)
            } else {
                Step::PushedOut(key)
            }
        });
        let others = next.items().filter_map(|item| match self.find(&item.key) {
            None => Some(Step::Inserted(item)),
            Some(old) => (!old.has_content_of(item)).then_some(Step::Changed(item)),
        });
        departures.chain(others).collect()
    }

    fn find(&self, key: &Key) -> Option<&PageItem> {
        let at = self.items.binary_search_by(|item| key.cmp(&item.key));
        self.items.get(at.ok()?).map(Arc::as_ref)
    }
}

impl PageItem {
    /// Contexts do not count, because writes to other keys change them too.
    fn has_content_of(&self, other: &Self) -> bool {
        match (&self.read, &other.read) {
            (Ok((_, own)), Ok((_, other))) => own.state == other.state,
            (own, other) => own.is_err() == other.is_err(),
        }
    }
}

/// Returns when a document expires that had `ttl` left at some moment `during` a scan. An expiry
/// that is `known` from an earlier scan stays unless the document was extended. Otherwise a slow
/// answer would show the document again just after it has vanished.
fn expiry(ttl: Duration, during: &RangeInclusive<Duration>, known: Option<Duration>) -> Duration {
    let earliest = during.start().saturating_add(ttl).saturating_sub(SKEW);
    let latest = during.end().saturating_add(ttl);
    known
        .filter(|known| (earliest..latest).contains(known))
        .unwrap_or(latest)
}

/// How far the times of two coordinators may differ without looking like an extension. A smaller
/// extension lets a document vanish early by that much.
const SKEW: Duration = Duration::from_millis(50);
