//! Filters of finds, scans and listings.

use std::fmt;
use std::ops::RangeBounds;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::mapping::{Criterion, DocumentType, predicate};
use super::{Document, Find, FindSource, Listing, ListingSource};
use crate::answers::{Found, MapState};
use crate::operations::{Entry, Pager, Scan, ScanSource, Source};
use wire::{Condition, FieldPath};

/// A filter of a find, a scan or a listing that waits for its condition. The field needs no index,
/// and an entry must pass all filters.
///
/// ```no_run
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Scooter { battery: u8, district: String, rider: Option<String> }
/// # async fn run(scooters: starling::Documents<Scooter>) -> Result<(), starling::Error> {
/// let charged = scooters.find("battery").range(31..).descending();
/// let mut free = charged.filter("district").eq("mitte").filter("rider").eq(None::<&str>);
/// let best = free.page_size(20).next_page().await?;
/// # Ok(())
/// # }
/// ```
///
/// A filter tests the merged document, with its defaults and aliases. Like a [`Find`], it selects
/// the documents that the same comparison selects in Rust, or fails with
/// [`BadRequest`](crate::ErrorKind::BadRequest). A filter also takes a counter, a flag, a `Max` or
/// a `Min`. A set passes if any of its elements does. A raw map is tested by its stored values.
///
/// The nodes read every document that the find, the scan or the listing has without its filters,
/// but send few of those that fail. A page ends after about 10,000 such documents, or after half of
/// its timeout. **So a page can be short or empty, and only a [cursor](Pager::cursor) of `None`
/// marks the end.** Give the filters again with each cursor. Other calls go on until their
/// [timeout](Pager::timeout), and the next call continues from there.
#[must_use = "a filter needs a condition"]
pub struct Filter<S> {
    pager: Pager<S>,
    field: String,
    document_type: Option<DocumentType>,
}

impl<S: Source> Filter<S> {
    fn new(pager: Pager<S>, field: &str, document_type: Option<DocumentType>) -> Self {
        Self {
            pager,
            field: field.to_owned(),
            document_type,
        }
    }

    /// Keeps the documents whose field has this value, or whose set has this element. `None` keeps
    /// those without a value.
    pub fn eq(self, value: impl Serialize) -> Pager<S> {
        self.finish(Criterion::equal(&value))
    }

    /// Keeps the documents with a text, a number or a time in this range.
    pub fn range<V: Serialize>(self, range: impl RangeBounds<V>) -> Pager<S> {
        self.finish(Criterion::range(&range))
    }

    /// Keeps the documents with a text that begins with this prefix.
    pub fn prefix(self, prefix: impl AsRef<[u8]>) -> Pager<S> {
        let prefix = Condition::Prefix(prefix.as_ref().to_vec().into());
        self.finish(Ok(Criterion::Stored(prefix)))
    }

    fn finish(mut self, criterion: Result<Criterion, String>) -> Pager<S> {
        let field = (self.field.parse::<FieldPath>()).map_err(|error| error.to_string());
        let test = field.and_then(|field| predicate(&field, &criterion?, self.document_type));
        self.pager.source.paging_mut().filters.add(test);
        self.pager
    }
}

impl<T: 'static> Find<T> {
    /// Begins a [`Filter`] by the path of a field.
    pub fn filter(self, field: &str) -> Filter<FindSource<T>> {
        let document_type = self.source.document_type;
        Filter::new(self, field, document_type)
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Listing<T> {
    /// Begins a [`Filter`] by the path of a field.
    pub fn filter(self, field: &str) -> Filter<ListingSource<T>> {
        Filter::new(self, field, Some(DocumentType::of::<T>()))
    }
}

impl<T: Serialize + DeserializeOwned> Scan<Entry<Document<T>>> {
    /// Begins a [`Filter`] by the path of a field.
    pub fn filter(self, field: &str) -> Filter<ScanSource<Entry<Document<T>>>> {
        Filter::new(self, field, Some(DocumentType::of::<T>()))
    }
}

impl Scan<Entry<Found<MapState>>> {
    /// Begins a [`Filter`] by the path of a field.
    pub fn filter(self, field: &str) -> Filter<ScanSource<Entry<Found<MapState>>>> {
        Filter::new(self, field, None)
    }
}

impl<S: Source> fmt::Debug for Filter<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Filter")
            .field("pager", &self.pager)
            .field("field", &self.field)
            .finish_non_exhaustive()
    }
}
