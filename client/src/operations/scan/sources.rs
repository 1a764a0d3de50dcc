//! The sources of scans: how each kind of scan requests and decodes a page.

use bytes::Bytes;

use super::{Entry, PageReader, PageRequest, Scan};
use crate::answers::{ListItem, MapEntry, ReadAnswer, owned};
use crate::error::Error;
use crate::key_target::KeyTarget;
use wire::{
    Kind, Outcome, Page, Part, ReadRequest, ReadResponse, Request, Response, ScanRequest, State,
};

impl<T: 'static> Scan<Entry<T>> {
    /// Scans keys in order of their sort keys.
    pub(crate) fn of_keys(
        target: KeyTarget,
        kind: Kind,
        finish: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Self {
        Self::of_pages(target, kind, false, finish)
    }

    fn of_pages(
        target: KeyTarget,
        kind: Kind,
        only_keys: bool,
        finish: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Self {
        let bucket = target.bucket.clone();
        let partition = target.key.partition.clone();
        let request: PageRequest = Box::new(move |page, r, scope| {
            Request::Scan(ScanRequest {
                bucket: bucket.clone(),
                kind,
                partition: partition.clone(),
                page,
                r,
                scope,
                timeout_ms: 0,
                only_keys,
                filters: Vec::new(),
            })
        });
        let to_entry = move |answer: ReadAnswer| {
            let key = answer.target.key.clone();
            let read = finish(answer).map_err(|error| error.of_key(&key))?;
            Ok(Entry { key, read })
        };
        let of = target.clone();
        let read: PageReader<Entry<T>> = Box::new(move |node, response| {
            let Response::Scanned(response) = response else {
                return Err(Error::unexpected(node, Outcome::NotApplied));
            };
            let answered = response.answered;
            let mut entries = Vec::new();
            for scanned in response.keys {
                let mut target = of.clone();
                target.key.sort = scanned.sort.clone();
                let sort = owned(scanned.sort);
                let response = ReadResponse {
                    state: scanned.state,
                    context: scanned.context,
                    answered,
                    next: None,
                    ttl_ms: scanned.ttl_ms,
                };
                entries.push((
                    sort,
                    to_entry(ReadAnswer {
                        target,
                        node,
                        response,
                    }),
                ));
            }
            Ok((entries, response.next))
        });
        let mut scan = Self::new(target, request, read);
        scan.source.read_alone = Some((kind, Box::new(to_entry)));
        scan
    }
}

impl Scan<Entry<()>> {
    /// Scans keys without their contents.
    pub(super) fn of_bare_keys(target: KeyTarget, kind: Kind) -> Self {
        Self::of_pages(target, kind, true, |_| Ok(()))
    }
}

/// Decodes an element or an item. The target is for the error message.
type Decode<T> = fn(&KeyTarget, Bytes) -> Result<T, Error>;

impl<T: 'static> Scan<T> {
    /// Scans the elements of a set.
    pub(crate) fn of_elements(target: KeyTarget, kind: Kind, decode: Decode<T>) -> Self {
        let request = page_request(&target, kind, Part::Page);
        let of = target.clone();
        let read: PageReader<T> = Box::new(move |node, response| match response {
            Response::Read(ReadResponse {
                state: State::Set(elements),
                next,
                ..
            }) => {
                let elements = elements.into_iter().map(owned);
                let items = elements.map(|element| {
                    (
                        element.clone(),
                        decode(&of, element).map_err(|error| error.of_key(&of.key)),
                    )
                });
                Ok((items.collect(), next))
            }
            _ => Err(Error::unexpected(node, Outcome::NotApplied)),
        });
        Self::new(target, request, read)
    }
}

impl<T: 'static> Scan<ListItem<T>> {
    /// Scans the items of a list.
    pub(crate) fn of_items(target: KeyTarget, decode: Decode<T>) -> Self {
        let request = page_request(&target, Kind::List, Part::Page);
        let of = target.clone();
        let read: PageReader<ListItem<T>> = Box::new(move |node, response| match response {
            Response::Read(ReadResponse {
                state: State::List(items),
                next,
                ..
            }) => {
                let items = items.into_iter().map(|item| {
                    let item = ListItem::new(item);
                    (
                        item.position.to_bytes(),
                        item.decoded(|bytes| {
                            decode(&of, bytes).map_err(|error| error.of_key(&of.key))
                        }),
                    )
                });
                Ok((items.collect(), next))
            }
            _ => Err(Error::unexpected(node, Outcome::NotApplied)),
        });
        Self::new(target, request, read)
    }
}

impl Scan<MapEntry> {
    /// Scans the fields of a map.
    pub(crate) fn of_fields(target: KeyTarget) -> Self {
        let request = page_request(&target, Kind::Map, Part::Page);
        let read: PageReader<MapEntry> = Box::new(|node, response| match response {
            Response::Read(ReadResponse {
                state: State::Map(fields),
                next,
                ..
            }) => {
                let entries = MapEntry::all(fields).into_iter();
                let items = entries.map(|entry| (entry.name.clone(), Ok(entry)));
                Ok((items.collect(), next))
            }
            _ => Err(Error::unexpected(node, Outcome::NotApplied)),
        });
        Self::new(target, request, read).page_size(FIELDS_PAGE)
    }
}

impl Scan<u64> {
    /// Counts the elements, items or field names of each page, without sending them.
    pub(crate) fn of_lengths(target: KeyTarget, kind: Kind) -> Self {
        let request = page_request(&target, kind, Part::Count);
        let read: PageReader<u64> = Box::new(|node, response| match response {
            Response::Read(ReadResponse {
                state: State::Number(Some(count)),
                next,
                ..
            }) if count >= 0 => Ok((vec![(Bytes::new(), Ok(count.unsigned_abs()))], next)),
            _ => Err(Error::unexpected(node, Outcome::NotApplied)),
        });
        Self::new(target, request, read)
    }
}

fn page_request(target: &KeyTarget, kind: Kind, part: fn(Page) -> Part) -> PageRequest {
    let bucket = target.bucket.clone();
    let key = target.key.clone();
    let path = target.path.clone();
    Box::new(move |page, r, scope| {
        Request::Read(ReadRequest {
            bucket: bucket.clone(),
            key: key.clone(),
            path: path.clone(),
            kind,
            part: part(page),
            r,
            local: false,
            timeout_ms: 0,
            pr: None,
            monotonic: false,
            scope,
            precedes_removal: false,
            durability: None,
        })
    })
}

/// The default page size for the fields of a map. A node reads up to this many rows for a page.
const FIELDS_PAGE: u32 = 4_096;
