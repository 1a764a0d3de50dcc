//! Finds documents by an indexed field: fetches candidates, and confirms each with a read.

mod confirm;
mod cursors;
mod kinds;
mod lacking;
mod steps;

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::ops::RangeBounds;

use serde::Serialize;
use serde_bytes::ByteBuf;

use super::mapping::{Criterion, DocumentType, FieldView};
use crate::answers::ReadAnswer;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::{Demand, Entry, Pager, Paging, Source, paging_in};
use wire::{
    Candidate, Condition, FieldPath, FindCursor, FindHits, FindRequest, IndexDefinition, Key,
    MAX_COUNT,
};

/// A [`Pager`] over the documents whose [indexed](crate::Client::create_index) field meets a
/// condition, in the order of their values. Without a condition, every indexed value matches. A
/// compound index takes one condition for each of its first members: values, and then perhaps a
/// range or a prefix.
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
/// unchanged. A range can return a document once for each matching element of a set.
///
/// A find is not a snapshot. It reads its candidates in rounds: a page at a time, or 512 if it has
/// the default page size and is read hit by hit. A value that moves within a round is returned at
/// its new place. One that moves to another round may appear twice, or not at all.
///
/// A find selects the documents that the same comparison selects in Rust, also those that lack the
/// field and have its default, or have it under an `alias`. Unless the index is known to do that
/// for the field's type, the find fails with [`BadRequest`](ErrorKind::BadRequest).
///
/// Ranges and order work for texts, `char`, `bool`, `Uuid`, numbers, decimals, `SystemTime`, the
/// `Naive` types of `chrono`, the types of `chrono` and `time` that have a date, and any type or
/// `with` module that writes RFC 3339. For other fields:
///
/// - A newtype is found like its content. A hand-written `Ord` or `Eq` is not seen.
/// - An enum, an IP address, `time::Time`, a version, a struct in a `Whole`, or a type with
///   `try_from` has only [`eq`](Find::eq), in an index of text. That compares the stored form.
/// - A `Decimal`, or a time with an offset or a zone, cannot be found in an index of text, where
///   equal values differ.
/// - A `String` in an index of numbers, decimals or times is compared as a number or a time.
/// - If a `with` module converts a field to anything but a time or a `Uuid`, search for the stored
///   form with [`Bucket::find`](crate::Bucket::find).
/// - With `skip_serializing_if`, only `eq` works, unless the skipped default is `None`, a variant,
///   `0`, `1`, `""`, a `bool` or a bound of the range.
/// - With an `alias` or a generated default, a find reads every document that lacks the register,
///   which for a set is every document. A range is refused beyond 1,000 of those.
/// - A variant is found under each `alias`, except in a compound index or within a partition key. A
///   variant with `serde(other)` cannot be found.
/// - A compound index knows neither the defaults nor the aliases of its members.
/// - A member of an enum or of a `serde_json::Value` is compared without a type, in the order of
///   the index.
/// - A counter, a flag, a `Max`, a `Min`, a `List` or a nested struct cannot be found.
///
/// The order of the hits considers the first 128 bytes of a text, and the nearest `f64` of a
/// number. Documents with equal values come in the order of their tokens, not of their age.
///
/// A page costs one request to each node of the region, or to r owners [within a partition
/// key](crate::Within::find), and a read of the candidates as in [`MultiGet`](crate::MultiGet). A
/// find works neither in a session nor with [`Scope::Each`](crate::Scope::Each).
///
/// A find needs the right `read`, counts towards the quota at each node that it asks, and may wait
/// while the nodes switch layouts.
///
/// A [cursor](Pager::cursor) is valid until the bucket is emptied. Give the condition again with
/// each cursor, and discard the cursor if a value of [`eq`](Find::eq) changes.
pub type Find<T> = Pager<FindSource<T>>;

/// The source of a [`Find`].
#[expect(missing_debug_implementations, reason = "its pager has one")]
pub struct FindSource<T> {
    paging: Paging,
    /// The name of the index, or the first invalid argument.
    name: Result<FieldPath, Error>,
    criteria: Vec<Criterion>,
    is_descending: bool,
    /// The only partition key to search.
    within: Option<ByteBuf>,
    compares_digits_as_text: bool,
    /// `None` for raw maps.
    pub(super) document_type: Option<DocumentType>,
    decode: fn(ReadAnswer) -> Result<T, Error>,
    /// Known after the first reply.
    search: Option<Search>,
    /// `None` between two rounds.
    round: Option<FindHits<Option<Hit<T>>>>,
    has_all_candidates: bool,
    /// How many documents were read, and how many of those were hits.
    examined: (usize, usize),
    ready: VecDeque<(Hit<T>, FindCursor)>,
    /// The keys of the hits, if the find only counts them.
    counted: Option<BTreeSet<Key>>,
    /// Every hit before this position was returned.
    position: Option<FindCursor>,
}

type Hit<T> = Result<Entry<T>, Error>;

/// A find that is encoded for its index, and checked.
struct Search {
    index: IndexDefinition,
    /// See [`FindCursor::index`].
    index_hash: u64,
    /// The request for the next candidates.
    request: FindRequest,
    /// The conditions that follow that of the request, for the other names of a variant.
    later: VecDeque<Condition>,
    view: FieldView,
    /// The hits that no node can place, because they lack the field and have different values.
    unplaced: Vec<Candidate>,
}

impl<T: 'static> Find<T> {
    pub(crate) fn new(
        target: KeyTarget,
        name: &str,
        decode: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Self {
        let source = FindSource {
            paging: Paging::new(target, DEFAULT_PAGE),
            name: name.parse().map_err(Error::of_field_path),
            criteria: Vec::new(),
            is_descending: false,
            within: None,
            compares_digits_as_text: false,
            document_type: None,
            decode,
            search: None,
            round: None,
            has_all_candidates: false,
            examined: (0, 0),
            ready: VecDeque::new(),
            counted: None,
            position: None,
        };
        Self { source }
    }

    pub(super) fn of_type(mut self, document_type: DocumentType) -> Self {
        self.source.document_type = Some(document_type);
        self
    }

    pub(crate) fn within(mut self, partition_key: &[u8]) -> Self {
        self.source.within = Some(ByteBuf::from(partition_key));
        self
    }

    /// Finds the documents whose register has this value, or whose set has this element. `None`
    /// finds the documents without a value.
    pub fn eq(self, value: impl Serialize) -> Self {
        self.and(Criterion::equal(&value))
    }

    /// Finds the documents with a text, a number or a time in this range. Numbers and times need an
    /// index with their [order](crate::ValueOrder).
    pub fn range<V: Serialize>(self, range: impl RangeBounds<V>) -> Self {
        self.and(Criterion::range(&range))
    }

    /// Finds the documents with a text that begins with this prefix.
    pub fn prefix(self, prefix: impl AsRef<[u8]>) -> Self {
        self.matching(Condition::Prefix(ByteBuf::from(prefix.as_ref())))
    }

    /// Sets a condition on the stored bytes, for tools that do not know the field's type. A range
    /// is refused if it runs backwards, or has only numbers as its bounds in an index of text.
    #[doc(hidden)]
    pub fn matching(self, condition: Condition) -> Self {
        if condition == Condition::ANY {
            return self;
        }
        self.and(Ok(Criterion::Stored(condition)))
    }

    /// Lets [`matching`](Self::matching) compare numbers as text, as for postal codes.
    #[doc(hidden)]
    pub fn as_text(mut self) -> Self {
        self.source.compares_digits_as_text = true;
        self
    }

    /// Returns the greatest values first.
    pub fn descending(mut self) -> Self {
        if self.source.search.is_some() {
            return self.failing(refusal(HAS_BEGUN));
        }
        self.source.is_descending = true;
        self
    }

    fn and(mut self, criterion: Result<Criterion, String>) -> Self {
        match criterion {
            _ if self.source.search.is_some() => return self.failing(refusal(HAS_BEGUN)),
            Ok(criterion) => self.source.criteria.push(criterion),
            Err(problem) => return self.failing(refusal(problem)),
        }
        self
    }

    fn failing(mut self, error: Error) -> Self {
        self.source.name = self.source.name.and(Err(error));
        self
    }
}

impl<T: 'static> Source for FindSource<T> {
    type Item = Entry<T>;

    paging_in!(paging);

    async fn fill(&mut self, demand: Demand) -> Result<(), Error> {
        let is_streamed = matches!(demand, Demand::One) && self.paging.page_size == DEFAULT_PAGE;
        let at_once = match is_streamed {
            true => self.paging.left.min(STREAMED_ROUND),
            false => self.paging.next_page_size(),
        };
        self.search_for(demand.entries(), at_once).await
    }

    fn pop(&mut self) -> Option<Result<Entry<T>, Error>> {
        let (hit, position) = self.ready.pop_front()?;
        self.position = Some(position);
        Some(hit)
    }

    fn cursor(&self) -> Option<String> {
        let has_ended = self.is_searched() && self.ready.is_empty();
        let encode = |position| cursors::encode(position, self.is_descending);
        (!has_ended).then(|| self.position.as_ref().map_or_else(String::new, encode))
    }

    async fn count(mut self) -> Result<u32, Error> {
        let limit = self.paging.left;
        if limit > MAX_COUNT as usize {
            return Err(refusal(format_args!(
                "a count stops at {MAX_COUNT} or earlier; lower its limit"
            )));
        }
        let keys = self.ready.drain(..).filter_map(|(hit, _)| match hit {
            Ok(hit) => Some(hit.key),
            Err(error) => error.key().cloned(),
        });
        self.counted = Some(keys.collect());
        self.search_for(limit, limit).await?;
        Ok(u32::try_from(self.hits().min(limit)).unwrap_or(MAX_COUNT))
    }
}

fn refusal(reason: impl fmt::Display) -> Error {
    Error::local(
        ErrorKind::BadRequest,
        format!("the find is refused, and nothing was read: {reason}"),
    )
}

const HAS_BEGUN: &str = "it has already returned hits; set its condition and direction first";
const DEFAULT_PAGE: u32 = 100;
/// A few hundred hits fit into one round, within which no changing value is missed.
const STREAMED_ROUND: usize = 512;
