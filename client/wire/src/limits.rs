//! The size limits of requests, which both the client and the node check.
//!
//! The client checks before sending, to save a round trip. The node checks again, because clients
//! are untrusted. A request that exceeds a limit is refused as a whole.

use serde_bytes::ByteBuf;
use thiserror::Error;

use super::backup::LoadRequest;
use super::{Edit, FailureKind, Key, Mutation, Page, Pick, Requirement, WriteRequest};

/// The largest key in bytes, partition key and sort key together: 4 KiB.
pub const MAX_KEY: usize = 4 * 1024;
/// The largest value in bytes: 1 MiB.
pub const MAX_VALUE: usize = 1024 * 1024;
/// The largest element of a set in bytes: 4 KiB.
pub const MAX_ELEMENT: usize = 4 * 1024;
/// The maximum number of elements in one request: 1,000.
pub const MAX_ELEMENTS: usize = 1_000;
/// The maximum number of keys in one write: 1,000.
pub const MAX_ITEMS: usize = 1_000;
/// The maximum number of changes to one key in one write: 1,000.
pub const MAX_EDITS: usize = 1_000;
/// Replaces [`MAX_EDITS`] for a write with a fingerprint, because the caller cannot split such a
/// write.
const MAX_CONDITIONAL_EDITS: usize = 20_000 + MAX_EDITS;
/// The maximum number of requirements on one key in a write: 1,000.
pub const MAX_REQUIREMENTS: usize = 1_000;
/// The maximum number of picks in an excerpt.
const MAX_PICKS: usize = 1_000;
/// The maximum total size of the names and elements in an excerpt.
const MAX_PICKED_BYTES: usize = 256 * 1024;
/// The longest path to a field of a map: 8 names.
pub const MAX_DEPTH: usize = 8;
/// The longest name of a field in bytes: 255.
pub const MAX_FIELD_NAME: usize = 255;
/// The maximum number of entries in one page: 10,000.
pub const MAX_PAGE: u32 = 10_000;
/// The longest time to live: ten years.
pub const MAX_TTL_MS: u64 = 10 * 366 * 24 * 3_600 * 1_000;
/// The longest bucket name in bytes: 255.
pub const MAX_BUCKET_NAME: usize = 255;
/// The largest context token in bytes: 64 KiB.
pub const MAX_CONTEXT: usize = 64 * 1024;
/// The largest encoded request in bytes: 8 MiB, the default limit of the transport's frames. Pages
/// stay below this size too, unless one key is larger.
pub const MAX_MESSAGE: usize = 8 * 1024 * 1024;
/// The largest encoded response in bytes: 256 MiB, which holds 255 siblings of the largest value.
pub const MAX_RESPONSE: usize = 256 * 1024 * 1024;

/// A part of a request exceeds its limit or is malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum LimitError {
    /// A key, value, element, context or count is too large.
    #[error("{what} ({size}, at most {limit}); nothing was written: make it smaller")]
    TooLarge {
        /// What is too large, and the unit.
        what: &'static str,
        /// The actual size.
        size: usize,
        /// The limit.
        limit: usize,
    },
    /// The partition key is empty, so the key has no place on the ring.
    #[error("the partition key is empty; nothing was sent: a key needs at least one byte")]
    EmptyKey,
    /// The request contains no element.
    #[error("the request names no element; nothing was sent: add or remove at least one")]
    NoElements,
    /// A write contains no key, or a key without changes.
    #[error("the write changes nothing; nothing was sent: give it at least one change")]
    NoChange,
    /// A write contains the same key twice.
    #[error("the write names a key twice; nothing was sent: combine all changes to a key")]
    RepeatedKey,
    /// The name of a map's field is empty.
    #[error("the name of a field is empty; nothing was sent: a name has 1 to 255 bytes")]
    EmptyName,
    /// A page has a limit of 0 entries.
    #[error("a page needs at least one entry; nothing was read: request at least one")]
    EmptyPage,
    /// The name of a bucket is not allowed: see [`validate_bucket_name`].
    #[error(
        "a bucket's name has 1 to 255 letters, digits, '.', '_' and '-'; nothing was sent: choose \
         another name"
    )]
    BucketName,
}

impl LimitError {
    /// Returns the failure kind for this error.
    #[must_use]
    pub fn failure_kind(self) -> FailureKind {
        match self {
            Self::TooLarge { .. } => FailureKind::TooLarge,
            Self::EmptyKey
            | Self::NoElements
            | Self::NoChange
            | Self::RepeatedKey
            | Self::EmptyName
            | Self::EmptyPage
            | Self::BucketName => FailureKind::BadRequest,
        }
    }
}

/// Checks that a bucket's name is 1 to 255 bytes of ASCII letters, digits, `.`, `_`, `-`.
///
/// # Errors
/// If the name is empty, too long, or contains any other character.
pub fn validate_bucket_name(name: &str) -> Result<(), LimitError> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let fits = !name.is_empty() && name.len() <= MAX_BUCKET_NAME && name.bytes().all(plain);
    if fits {
        Ok(())
    } else {
        Err(LimitError::BucketName)
    }
}

impl Key {
    /// Checks the key's size.
    ///
    /// # Errors
    /// If the partition key is empty, or both parts together exceed [`MAX_KEY`].
    pub fn check(&self) -> Result<(), LimitError> {
        if self.partition.is_empty() {
            return Err(LimitError::EmptyKey);
        }
        let size = self.partition.len().saturating_add(self.sort.len());
        at_most("the key has too many bytes", size, MAX_KEY)
    }
}

impl Mutation {
    /// Checks the sizes of the data in the change.
    ///
    /// # Errors
    /// If the value or an element is too large, or if there are no elements or too many.
    pub fn check(&self) -> Result<(), LimitError> {
        match self {
            Self::Put(value) | Self::PutDefault(value) => {
                at_most("the value has too many bytes", value.len(), MAX_VALUE)
            }
            Self::Delete
            | Self::Increment(_)
            | Self::Offer(_)
            | Self::Switch(_)
            | Self::Expire(_) => Ok(()),
            Self::Add(elements) | Self::Remove(elements) => check_elements(elements),
            Self::Insert {
                after,
                before,
                items,
            } => {
                let mut ends = [after, before].into_iter().flatten();
                ends.try_for_each(|position| check_element(position))?;
                check_elements(items)
            }
        }
    }
}

impl Edit {
    /// Checks the path and the change.
    ///
    /// # Errors
    /// If the path is too long, a name is empty or too long, or the change is too large.
    pub fn check(&self) -> Result<(), LimitError> {
        check_path(&self.path)?;
        self.mutation.check()
    }
}

impl WriteRequest {
    /// Checks the sizes of everything in the write.
    ///
    /// # Errors
    /// If anything exceeds its limit, is missing, or appears twice.
    pub fn check(&self) -> Result<(), LimitError> {
        at_most("the request has too many keys", self.items.len(), MAX_ITEMS)?;
        if self.items.is_empty() || self.items.iter().any(|item| item.edits.is_empty()) {
            return Err(LimitError::NoChange);
        }
        let mut sorts = std::collections::BTreeSet::new();
        for item in &self.items {
            let key = Key {
                partition: self.partition.clone(),
                sort: item.sort.clone(),
            };
            key.check()?;
            if !sorts.insert(&item.sort) {
                return Err(LimitError::RepeatedKey);
            }
            let most = match item.fingerprint {
                Some(_) => MAX_CONDITIONAL_EDITS,
                None => MAX_EDITS,
            };
            at_most("a key has too many changes", item.edits.len(), most)?;
            item.edits.iter().try_for_each(Edit::check)?;
            check_picks(&item.excerpt)?;
            check_requirements(&item.requirements)?;
            check_context(&item.context)?;
        }
        Ok(())
    }
}

/// Checks the number and the sizes of the picks of an excerpt.
///
/// # Errors
/// If the picks are too many or too large, or a pick has an empty path.
pub fn check_picks(picks: &[Pick]) -> Result<(), LimitError> {
    at_most("the excerpt has too many picks", picks.len(), MAX_PICKS)?;
    let mut bytes = 0_usize;
    for pick in picks {
        check_field(pick.path())?;
        let element = match pick {
            Pick::Element(_, element) => check_element(element).map(|()| element.len())?,
            Pick::Field(_)
            | Pick::AnyOther(_)
            | Pick::Ends { .. }
            | Pick::Count(_)
            | Pick::Ranked { .. } => 0,
        };
        let names = pick.path().iter().map(|name| name.len());
        bytes = names.chain([element]).fold(bytes, usize::saturating_add);
    }
    at_most("the excerpt names too many bytes", bytes, MAX_PICKED_BYTES)
}

fn check_requirements(all: &[Requirement]) -> Result<(), LimitError> {
    at_most(
        "a key has too many requirements",
        all.len(),
        MAX_REQUIREMENTS,
    )?;
    // Each of these visits the whole key.
    let is_of_key =
        |it: &&Requirement| matches!(it, Requirement::AsRead(_) | Requirement::SeenRegister);
    let of_key = all.iter().filter(is_of_key).count();
    at_most("a key has too many requirements on its read", of_key, 1)?;
    all.iter().try_for_each(|requirement| match requirement {
        Requirement::Missing(path)
        | Requirement::Present(path)
        | Requirement::NotAlone(path)
        | Requirement::SmallNumber(path)
        | Requirement::Register(path, _)
        | Requirement::Counter(path, _) => check_field(path),
        Requirement::AsRead(read) => {
            at_most("too many fields are closed", read.closed.len(), MAX_EDITS)?;
            read.closed.iter().try_for_each(|path| check_field(path))
        }
        Requirement::AtMost { .. }
        | Requirement::Exists
        | Requirement::NoOwnExpiry
        | Requirement::SeenRegister => Ok(()),
    })
}

fn check_field(path: &[ByteBuf]) -> Result<(), LimitError> {
    path.first().ok_or(LimitError::EmptyName)?;
    check_path(path)
}

impl LoadRequest {
    /// Checks the total number of keys and the sizes in `others`. Does not check the contents of
    /// `first`.
    ///
    /// # Errors
    /// If anything exceeds its limit, or is missing.
    pub fn check(&self) -> Result<(), LimitError> {
        let keys = self.first.items.len().saturating_add(self.others.len());
        at_most("the request has too many keys", keys, MAX_ITEMS)?;
        self.others.iter().try_for_each(|(key, edits)| {
            key.check()?;
            edits.first().ok_or(LimitError::NoChange)?;
            at_most("a key has too many changes", edits.len(), MAX_EDITS)?;
            edits.iter().try_for_each(Edit::check)
        })
    }
}

impl Page {
    /// Checks the page's limit, bounds and cursor.
    ///
    /// # Errors
    /// If the limit is 0, or anything is too large.
    pub fn check(&self) -> Result<(), LimitError> {
        let limit = usize::try_from(self.limit).unwrap_or(usize::MAX);
        let most = usize::try_from(MAX_PAGE).unwrap_or(usize::MAX);
        at_most("the page has too many entries", limit, most)?;
        let mut ends = [&self.from, &self.to, &self.cursor].into_iter().flatten();
        ends.try_for_each(|end| {
            at_most(
                "the bound of the page has too many bytes",
                end.len(),
                4 * MAX_KEY,
            )
        })?;
        if limit == 0 {
            Err(LimitError::EmptyPage)
        } else {
            Ok(())
        }
    }
}

/// Checks the path to a field of a map.
///
/// # Errors
/// If the path is longer than [`MAX_DEPTH`], or a name is empty or longer than [`MAX_FIELD_NAME`].
pub fn check_path(path: &[ByteBuf]) -> Result<(), LimitError> {
    at_most("the path has too many fields", path.len(), MAX_DEPTH)?;
    for name in path {
        if name.is_empty() {
            return Err(LimitError::EmptyName);
        }
        at_most(
            "the field name has too many bytes",
            name.len(),
            MAX_FIELD_NAME,
        )?;
    }
    Ok(())
}

fn check_elements(elements: &[ByteBuf]) -> Result<(), LimitError> {
    if elements.is_empty() {
        return Err(LimitError::NoElements);
    }
    at_most(
        "the request has too many elements",
        elements.len(),
        MAX_ELEMENTS,
    )?;
    let mut elements = elements.iter();
    elements.try_for_each(|element| check_element(element))
}

/// Checks one element of a set.
///
/// # Errors
/// If the element exceeds [`MAX_ELEMENT`].
pub fn check_element(element: &[u8]) -> Result<(), LimitError> {
    at_most("an element has too many bytes", element.len(), MAX_ELEMENT)
}

/// Checks the size of a context token. Only a node can check its content.
///
/// # Errors
/// If the token exceeds [`MAX_CONTEXT`].
pub fn check_context(token: &[u8]) -> Result<(), LimitError> {
    at_most(
        "the context token has too many bytes",
        token.len(),
        MAX_CONTEXT,
    )
}

pub(super) fn at_most(what: &'static str, size: usize, limit: usize) -> Result<(), LimitError> {
    if size <= limit {
        Ok(())
    } else {
        Err(LimitError::TooLarge { what, size, limit })
    }
}

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::{
        Edit, Key, LimitError, MAX_DEPTH, MAX_EDITS, MAX_ELEMENTS, MAX_FIELD_NAME, MAX_ITEMS,
        MAX_KEY, MAX_PAGE, MAX_VALUE, Mutation, Page, WriteRequest, check_path,
        validate_bucket_name,
    };
    use crate::{Kind, OperationId, WriteItem};

    fn item(sort: usize, edits: usize) -> WriteItem {
        WriteItem {
            sort: ByteBuf::from(sort.to_string()),
            edits: vec![Edit::of_key(Kind::Value, Mutation::Delete); edits],
            context: ByteBuf::new(),
            only_if_current: false,
            fingerprint: None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
        }
    }

    fn write(items: Vec<WriteItem>) -> WriteRequest {
        let (client, sequence) = ((0, 0), 0);
        WriteRequest {
            bucket: "b".to_owned(),
            partition: ByteBuf::from(b"p"),
            items,
            operation: OperationId { client, sequence },
            age_ms: 0,
            ttl_ms: None,
            w: None,
            durability: None,
            return_value: false,
            timeout_ms: 1,
            sloppy: None,
            pw: None,
            scope: crate::Scope::Local,
            finished: None,
        }
    }

    #[test]
    fn a_bucket_name_is_short_and_has_only_safe_characters() {
        for name in ["a", "words.2026_en-GB", &"x".repeat(255)] {
            assert_eq!(validate_bucket_name(name), Ok(()), "{name}");
        }
        for name in ["", "a b", "a/b", "größe", "a\0", &"x".repeat(256)] {
            assert_eq!(
                validate_bucket_name(name),
                Err(LimitError::BucketName),
                "{name}"
            );
        }
    }

    #[test]
    fn the_limit_of_a_key_covers_both_parts() {
        let key = |partition, sort| Key {
            partition: ByteBuf::from(vec![1; partition]),
            sort: ByteBuf::from(vec![1; sort]),
        };
        assert_eq!(key(1, MAX_KEY - 1).check(), Ok(()));
        let large = key(1, MAX_KEY).check();
        assert!(matches!(large, Err(LimitError::TooLarge { .. })));
        assert_eq!(key(0, 1).check(), Err(LimitError::EmptyKey));
    }

    #[test]
    fn a_change_above_a_limit_is_refused() {
        let elements = |count| Mutation::Add(vec![ByteBuf::from(b"x"); count]);
        assert_eq!(elements(MAX_ELEMENTS).check(), Ok(()));
        assert!(elements(MAX_ELEMENTS + 1).check().is_err());
        assert_eq!(elements(0).check(), Err(LimitError::NoElements));
        let value = |size| Mutation::Put(ByteBuf::from(vec![0; size]));
        assert_eq!(value(MAX_VALUE).check(), Ok(()));
        assert!(value(MAX_VALUE + 1).check().is_err());
    }

    #[test]
    fn a_write_changes_at_least_one_key_and_none_twice() {
        let items = |count| (0..count).map(|sort| item(sort, 1)).collect();
        assert_eq!(write(items(MAX_ITEMS)).check(), Ok(()));
        assert!(write(items(MAX_ITEMS + 1)).check().is_err());
        for empty in [vec![], vec![item(0, 1), item(1, 0)]] {
            assert_eq!(write(empty).check(), Err(LimitError::NoChange));
        }
        let twice = write(vec![item(0, 1), item(1, 1), item(0, 1)]);
        assert_eq!(twice.check(), Err(LimitError::RepeatedKey));
        assert_eq!(write(vec![item(0, MAX_EDITS)]).check(), Ok(()));
        assert!(write(vec![item(0, MAX_EDITS + 1)]).check().is_err());
    }

    #[test]
    fn the_path_to_a_field_is_limited() {
        let path = |depth, name| vec![ByteBuf::from(vec![b'n'; name]); depth];
        for fits in [path(0, 1), path(MAX_DEPTH, MAX_FIELD_NAME)] {
            assert_eq!(check_path(&fits), Ok(()));
        }
        assert_eq!(check_path(&path(1, 0)), Err(LimitError::EmptyName));
        for large in [path(MAX_DEPTH + 1, 1), path(1, MAX_FIELD_NAME + 1)] {
            assert!(matches!(
                check_path(&large),
                Err(LimitError::TooLarge { .. })
            ));
        }
    }

    #[test]
    fn the_number_of_entries_in_a_page_is_limited() {
        let page = |limit, end| Page {
            limit,
            from: Some(ByteBuf::from(vec![0; end])),
            ..Page::default()
        };
        assert_eq!(page(MAX_PAGE, 4 * MAX_KEY).check(), Ok(()));
        assert_eq!(page(0, 0).check(), Err(LimitError::EmptyPage));
        for large in [page(MAX_PAGE + 1, 0), page(1, 4 * MAX_KEY + 1)] {
            assert!(matches!(large.check(), Err(LimitError::TooLarge { .. })));
        }
    }
}
