//! Tests of the limits of requests.

use serde_bytes::ByteBuf;

use super::{
    Edit, Key, LimitError, MAX_DEPTH, MAX_EDITS, MAX_ELEMENTS, MAX_FIELD_NAME, MAX_ITEMS, MAX_KEY,
    MAX_PAGE, MAX_VALUE, Mutation, Page, WriteRequest, check_path, validate_bucket_name,
};
use crate::{Kind, OperationId, WriteItem};

fn item(sort: usize, edits: usize) -> WriteItem {
    WriteItem {
        sort: ByteBuf::from(sort.to_string()),
        edits: vec![Edit::of_key(Kind::Value, Mutation::Delete); edits],
        context: ByteBuf::new(),
        only_if_current: false,
    }
}

fn write(items: Vec<WriteItem>) -> WriteRequest {
    let operation = OperationId {
        client: (0, 0),
        sequence: 0,
    };
    WriteRequest {
        bucket: "b".to_owned(),
        partition: ByteBuf::from(b"p"),
        items,
        operation,
        age_ms: 0,
        ttl_ms: None,
        w: None,
        durability: None,
        return_value: false,
        timeout_ms: 1,
        sloppy: None,
        pw: None,
        scope: crate::Scope::Local,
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
    assert!(matches!(
        key(1, MAX_KEY).check(),
        Err(LimitError::TooLarge { .. })
    ));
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
