//! Finds documents by an indexed field: fetches candidates, and confirms each with a read.

use std::collections::VecDeque;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream};
use serde::Serialize;
use serde_bytes::ByteBuf;

use super::mapping::{Mismatch, search_value};
use crate::answers::ReadAnswer;
use crate::call::{CallOptions, Route};
use crate::context::hash;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, cursor};
use crate::operations::{Entry, MultiGetItem, Query, read_options};
use wire::{
    Candidate, Condition, FindBasis, FindCursor, FindRequest, IndexOrder, Key, Kind,
    MAX_CANDIDATES, MAX_PAGE, Outcome, Request, Response,
};

/// The documents whose [indexed](crate::Client::create_index) field meets a condition, in the order
/// of their values. Without a condition, every indexed value matches.
///
/// ```no_run
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Customer { name: String }
/// # async fn run(customers: starling::Documents<Customer>) -> Result<(), starling::Error> {
/// let ada = customers.find("emails").eq("ada@example.org").first().await?;
///
/// let mut adults = customers.find("age").range(18..).r(3);
/// while let Some(hit) = adults.try_next().await? {
///     if let Some(id) = hit.key.partition_text() {
///         println!("{id}: {}", hit.read.name);
///     }
/// }
/// # Ok(())
/// # }
/// ```
///
/// Every hit comes from an ordinary read with the find's r, and matches. With r + w > n, a find
/// returns every document whose matching value was acknowledged before the find and stays
/// unchanged. A find is not a snapshot: a document whose value changes may appear twice, or not at
/// all. A range can return a document once for each matching element of a set.
///
/// A page costs one request to each node of the region, and one read for each candidate. A find
/// works neither in a session nor with [`Scope::Each`](crate::Scope::Each).
#[must_use = "nothing is read until `first`, `try_next` or `next_page` is called"]
pub struct Find<T> {
    target: KeyTarget,
    /// The request for the next candidates, or the first invalid argument.
    request: Result<FindRequest, Error>,
    /// Refuses a request that cannot match the field in the program's struct. `None` for raw maps.
    check: Option<Check>,
    decode: fn(ReadAnswer) -> Result<T, Error>,
    r: Option<u8>,
    timeout: Option<Duration>,
    page_size: usize,
    unread: VecDeque<Candidate>,
    /// The basis of the unread candidates.
    basis: Option<FindBasis>,
    has_all_candidates: bool,
    ready: VecDeque<(MultiGetItem<T>, FindCursor)>,
    /// Every hit before this position was returned.
    position: Option<FindCursor>,
    /// The cursor to continue from. The first read decodes it, when the condition is known.
    resumed: Option<String>,
}

type Check = fn(&FindRequest) -> Result<(), Mismatch>;

impl<T: 'static> Find<T> {
    pub(crate) fn new(
        target: KeyTarget,
        field: &str,
        decode: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Self {
        let request = field
            .parse()
            .map_err(Error::of_field_path)
            .map(|field| FindRequest {
                bucket: target.bucket.clone(),
                field,
                condition: Condition::ANY,
                needs_numbers: false,
                cursor: None,
                limit: 0,
                r: None,
                timeout_ms: 0,
                extension: None,
            });
        Self {
            r: target.client.profile().default_r(),
            target,
            request,
            check: None,
            decode,
            timeout: None,
            page_size: DEFAULT_PAGE,
            unread: VecDeque::new(),
            basis: None,
            has_all_candidates: false,
            ready: VecDeque::new(),
            position: None,
            resumed: None,
        }
    }

    pub(super) fn checked_by(mut self, check: Check) -> Self {
        self.check = Some(check);
        self
    }

    /// Finds the documents whose register has this value, or whose set has this element.
    pub fn eq(self, value: impl Serialize) -> Self {
        match search_value(&value) {
            Ok((value, _)) => self.matching(Condition::equals(value)),
            Err(mismatch) => self.failing(refusal(mismatch)),
        }
    }

    /// Finds the documents with a text or a number in this range. A range of numbers needs an index
    /// of [numbers](crate::NewIndex::numbers).
    pub fn range<V: Serialize>(mut self, range: impl RangeBounds<V>) -> Self {
        let mut encode = |bound: Bound<&V>| {
            let (Bound::Included(value) | Bound::Excluded(value)) = bound else {
                return Ok(Bound::Unbounded);
            };
            let (value, order) = search_value(value)?;
            let order = order.ok_or_else(|| Mismatch::new(UNORDERED))?;
            if let Ok(request) = &mut self.request {
                request.needs_numbers |= order == IndexOrder::Numbers;
            }
            Ok::<_, Mismatch>(bound.map(|_| value.into()))
        };
        match (encode(range.start_bound()), encode(range.end_bound())) {
            (Ok(lower), Ok(upper)) => self.matching(Condition::Range(lower, upper)),
            (Err(mismatch), _) | (_, Err(mismatch)) => self.failing(refusal(mismatch)),
        }
    }

    /// Finds the documents with a text that begins with this prefix.
    pub fn prefix(self, prefix: impl AsRef<[u8]>) -> Self {
        self.matching(Condition::Prefix(ByteBuf::from(prefix.as_ref())))
    }

    /// Sets a condition on the stored bytes, for tools that do not know the field's type.
    pub fn matching(mut self, condition: Condition) -> Self {
        match &mut self.request {
            Ok(request) if request.condition == Condition::ANY => request.condition = condition,
            _ => {
                return self.failing(refusal(
                    "it takes only one condition; filter the hits instead",
                ));
            }
        }
        self
    }

    read_options!(target.scope);

    /// Sets how many documents are read and kept in memory at a time, 1 to 10,000. The default is
    /// 100.
    pub fn page_size(mut self, size: u32) -> Self {
        self.page_size = size.clamp(1, MAX_PAGE) as usize;
        self
    }

    /// Continues from a [`cursor`](Self::cursor) of the same field and condition. An empty cursor
    /// stands for the beginning. The first read reports an invalid cursor.
    pub fn resume(mut self, text: &str) -> Self {
        self.resumed = (!text.is_empty()).then(|| text.to_owned());
        self
    }

    /// Returns the position behind the last returned hit as text, or `None` at the end. Any process
    /// can continue from there, until the bucket is emptied.
    pub fn cursor(&self) -> Option<String> {
        if self.resumed.is_some() {
            return self.resumed.clone();
        }
        let has_ended = self.has_all_candidates && self.unread.is_empty() && self.ready.is_empty();
        let bytes = self
            .position
            .as_ref()
            .and_then(|position| rmp_serde::to_vec(position).ok());
        (!has_ended)
            .then(|| bytes.map_or_else(String::new, |bytes| cursor::encode(self.binding(), bytes)))
    }

    /// Returns the first hit.
    ///
    /// # Errors
    /// As for [`try_next`](Self::try_next).
    pub async fn first(self) -> Result<Option<Entry<T>>, Error> {
        self.page_size(1).try_next().await
    }

    /// Returns the next hit, or `None` after the last one. If the future is dropped before it is
    /// ready, no hit is lost.
    ///
    /// # Errors
    /// If the error has a [key](Error::key), that document is unreadable, and the next call
    /// continues behind it. After any other error, the next call tries again.
    pub async fn try_next(&mut self) -> Result<Option<Entry<T>>, Error> {
        self.fill(1).await?;
        self.pop()
            .map(|(key, read)| Ok(Entry { key, read: read? }))
            .transpose()
    }

    /// Returns the next page: each key with its document, or with the reason why the document is
    /// unreadable. Only the last page is shorter than the [page size](Self::page_size), and it may
    /// be empty.
    ///
    /// # Errors
    /// If a partition has fewer than r owners that answer. The next call tries the same page again.
    pub async fn next_page(&mut self) -> Result<Vec<MultiGetItem<T>>, Error> {
        self.fill(self.page_size).await?;
        Ok((0..self.page_size).map_while(|_| self.pop()).collect())
    }

    /// Collects all remaining hits in memory.
    ///
    /// # Errors
    /// As for [`try_next`](Self::try_next). The hits before the error are lost.
    pub async fn collect(mut self) -> Result<Vec<Entry<T>>, Error> {
        let mut hits = Vec::new();
        while let Some(hit) = self.try_next().await? {
            hits.push(hit);
        }
        Ok(hits)
    }

    /// Returns the hits as a [`Stream`](futures_util::Stream), which ends after an error without a
    /// [key](Error::key).
    pub fn stream(self) -> BoxStream<'static, Result<Entry<T>, Error>>
    where
        T: Send,
    {
        Box::pin(stream::unfold(Some(self), async |find| {
            let mut find = find?;
            let next = find.try_next().await.transpose()?;
            let has_ended = next.as_ref().is_err_and(|error| error.key().is_none());
            Some((next, (!has_ended).then_some(find)))
        }))
    }

    fn failing(mut self, error: Error) -> Self {
        self.request = self.request.and(Err(error));
        self
    }

    fn binding(&self) -> u64 {
        let request = self.request.as_ref().ok();
        let condition =
            rmp_serde::to_vec(&request.map(|request| &request.condition)).unwrap_or_default();
        hash(CURSORS, &self.target.bucket, &Key::new("", ""), &condition)
    }

    fn pop(&mut self) -> Option<MultiGetItem<T>> {
        let (hit, position) = self.ready.pop_front()?;
        self.position = Some(position);
        Some(hit)
    }

    /// Goes on until `hits` hits are ready, or no candidate is left.
    async fn fill(&mut self, hits: usize) -> Result<(), Error> {
        let mut rejected = 0;
        while self.ready.len() < hits {
            // The steps grow while candidates fail, as in a run of expired documents.
            let count = (self.page_size - self.ready.len()).max(rejected);
            if !self.unread.is_empty() {
                rejected += self.confirm(count.min(READS_AT_ONCE)).await?;
            } else if self.has_all_candidates {
                break;
            } else {
                self.fetch(count + SPARE_CANDIDATES).await?;
            }
        }
        Ok(())
    }

    async fn fetch(&mut self, count: usize) -> Result<(), Error> {
        let binding = self.binding();
        let request = self.request.as_mut().map_err(|error| error.clone())?;
        if let Some(text) = &self.resumed {
            let position = rmp_serde::from_slice(&cursor::decode(text, binding)?).ok();
            self.position = Some(position.ok_or_else(cursor::damaged)?);
            request.cursor.clone_from(&self.position);
            self.resumed = None;
        }
        if self.target.session.is_some() || !self.target.scope.is_local() {
            return Err(refusal(
                "it works neither in a session nor with the scope `each`",
            ));
        }
        wire::validate_bucket_name(&request.bucket)?;
        self.check
            .map_or(Ok(()), |check| check(request))
            .map_err(refusal)?;
        request.r = self.r;
        request.limit = u32::try_from(count).unwrap_or(u32::MAX).min(MAX_CANDIDATES);
        let options = CallOptions::read(Route::Any, self.timeout);
        let reply = self
            .target
            .client
            .call(options, Request::Find(Box::new(request.clone())))
            .await?;
        let Response::Candidates(found) = reply.response else {
            return Err(Error::unexpected(reply.node, Outcome::NotApplied));
        };
        let index = found.basis.index;
        request.cursor = found.page.next.map(|from| FindCursor { index, from });
        self.has_all_candidates = request.cursor.is_none();
        self.unread = found.page.candidates.into();
        self.basis = Some(found.basis);
        Ok(())
    }

    /// Reads the next candidates. Returns how many of them do not match.
    async fn confirm(&mut self, count: usize) -> Result<usize, Error> {
        let request = self.request.as_ref().map_err(Error::clone)?;
        let Some(FindBasis { index, order, .. }) = self.basis else {
            return Ok(0);
        };
        let mut reads = Vec::with_capacity(count);
        for Candidate { key, .. } in self.unread.iter().take(count) {
            let target = KeyTarget {
                key: key.clone(),
                ..self.target.clone()
            };
            // As with gets, only typed documents are read in slices when they exceed one message.
            let read = match self.check {
                Some(_) => Query::of_document(&target, Ok),
                None => Query::whole(&target, Kind::Map, Ok),
            };
            reads.push(read.with_options(self.r, self.timeout).into_future());
        }
        let mut rejected = 0;
        for read in join_all(reads).await {
            let read = match read {
                Err(error) if !error.is_about_content() => return Err(error),
                read => read,
            };
            let Some(candidate) = self.unread.pop_front() else {
                break;
            };
            let position = FindCursor {
                index,
                from: candidate.end(),
            };
            // Matching comes first, so that only a hit can fail to decode.
            if read
                .as_ref()
                .is_ok_and(|read| !request.is_hit(order, &candidate, &read.response.state))
            {
                rejected += 1;
                match self.ready.back_mut() {
                    Some((_, behind_hit)) => *behind_hit = position,
                    None => self.position = Some(position),
                }
            } else {
                let hit = read
                    .and_then(self.decode)
                    .map_err(|error| error.of_key(&candidate.key));
                self.ready.push_back(((candidate.key, hit), position));
            }
        }
        Ok(rejected)
    }
}

impl<T> fmt::Debug for Find<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Find")
            .field("request", &self.request)
            .finish_non_exhaustive()
    }
}

fn refusal(reason: impl fmt::Display) -> Error {
    Error::local(
        ErrorKind::BadRequest,
        format!("the find was not sent, because {reason}"),
    )
}

const UNORDERED: &str = "only texts and numbers have an order; store a time as a number";
/// The hash domain of these cursors.
const CURSORS: u128 = 9;
const DEFAULT_PAGE: usize = 100;
const READS_AT_ONCE: usize = 32;
/// A few stale candidates then cost no second request, and the last page is known as such.
const SPARE_CANDIDATES: usize = 4;
