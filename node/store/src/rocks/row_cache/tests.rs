//! The cache never shows a row or an outline that a write has replaced.

use super::{LARGEST_ROW, RowCache, SourceError, Table, WriteBatch};
use crdt::{Actor, Context, Dot, Hlc, Row, Version};
use protocol::storage::encode_row;

fn unread() -> Result<Option<Vec<u8>>, SourceError> {
    panic!("the row is in the cache")
}

fn row(bytes: usize) -> Row {
    let version = Version::new(Hlc::at(1), None, vec![7; bytes].into());
    let dot = Dot::new(Actor { node: 1, nonce: 1 }, 1);
    Row::write(dot, version, Context::default())
}

#[test]
fn rows_are_read_once_and_follow_the_writes() {
    let cache = RowCache::new(1 << 20);
    assert_eq!(cache.get(b"key", || Ok(Some(vec![1]))), Ok(Some(vec![1])));
    assert_eq!(cache.get(b"key", unread), Ok(Some(vec![1])));
    cache.replace(b"key", Some(&[2]));
    assert_eq!(cache.get(b"key", unread), Ok(Some(vec![2])));
    cache.replace(b"key", None);
    assert_eq!(cache.get(b"key", || Ok(None)), Ok(None));
    assert_eq!(cache.get(b"key", unread), Ok(None));
}

#[test]
fn a_read_that_a_write_has_overtaken_leaves_nothing_behind() {
    let cache = RowCache::new(1 << 20);
    for row in [Some(vec![2]), None, Some(vec![2; LARGEST_ROW + 1])] {
        let key = format!("{:?}", row.as_ref().map(Vec::len));
        let overtaken = cache.get(key.as_bytes(), || {
            cache.replace(key.as_bytes(), row.as_deref());
            Ok(Some(vec![1]))
        });
        assert_eq!(overtaken, Ok(Some(vec![1])));
        assert_eq!(cache.get(key.as_bytes(), || Ok(row.clone())), Ok(row));
    }
}

#[test]
fn no_row_of_a_removed_range_stays() {
    let cache = RowCache::new(1 << 20);
    let mut removal = WriteBatch::default();
    removal.delete_range(Table::Data, b"b".to_vec()..b"c".to_vec());
    for key in [b"a", b"b", b"c"] {
        cache.replace(key, Some(&[1]));
    }
    cache.handle_write(&removal);
    assert_eq!(cache.get(b"a", unread), Ok(Some(vec![1])));
    assert_eq!(cache.get(b"b", || Ok(None)), Ok(None));
    assert_eq!(cache.get(b"c", unread), Ok(Some(vec![1])));
    // A read that began before the removal ends after it.
    let overtaken = cache.get(b"bb", || {
        cache.handle_write(&removal);
        Ok(Some(vec![1]))
    });
    assert_eq!(overtaken, Ok(Some(vec![1])));
    assert_eq!(cache.get(b"bb", || Ok(None)), Ok(None));
}

#[test]
fn removals_that_overlap_hide_all_their_rows_and_no_later_one() {
    let cache = RowCache::new(1 << 20);
    let keys: Vec<Vec<u8>> = (0..20).map(|key| vec![key]).collect();
    keys.iter().for_each(|key| cache.replace(key, Some(&[1])));
    for (from, to) in [(2, 4), (8, 12), (3, 9), (15, 16), (15, 16)] {
        let mut removal = WriteBatch::default();
        removal.delete_range(Table::Data, vec![from]..vec![to]);
        cache.handle_write(&removal);
    }
    for (key, number) in keys.iter().zip(0..) {
        let is_removed = (2..12).contains(&number) || number == 15;
        let row = (!is_removed).then(|| vec![1]);
        assert_eq!(cache.get(key, || Ok(None)), Ok(row), "{number}");
        cache.replace(key, Some(&[2]));
        assert_eq!(cache.get(key, unread), Ok(Some(vec![2])));
    }
}

#[test]
fn the_outline_of_a_large_row_stays_until_the_row_changes() {
    let mut changes: [WriteBatch; 3] = Default::default();
    changes[0].put(Table::Data, *b"key", encode_row(b"key", &row(1)));
    changes[1].delete(Table::Data, *b"key");
    changes[2].delete_range(Table::Data, b"a".to_vec()..b"z".to_vec());
    let cache = RowCache::new(1 << 20);
    for change in changes {
        cache.replace(b"key", Some(&encode_row(b"key", &row(5_000))));
        let outline = cache.outline(b"key").expect("the row is large");
        assert_eq!((outline.row, outline.shortest_body), (row(0), 5_000));
        assert!(!cache.contains(b"key"));
        cache.handle_write(&change);
        assert_eq!(cache.outline(b"key"), None);
    }
}

#[test]
fn a_failed_read_is_not_remembered() {
    let cache = RowCache::new(1 << 20);
    let error = SourceError::corrupt(b"key", "damaged");
    assert_eq!(cache.get(b"key", || Err(error.clone())), Err(error));
    assert_eq!(cache.get(b"key", || Ok(Some(vec![1]))), Ok(Some(vec![1])));
}

/// Returns a cache that has read a large row.
fn after_large_read() -> RowCache {
    let cache = RowCache::new(1 << 20);
    let stored = encode_row(b"first", &row(5_000));
    cache.get(b"first", || Ok(Some(stored))).unwrap();
    cache
}

#[test]
fn a_read_of_a_large_row_leaves_its_outline_unless_the_row_is_damaged() {
    let cache = after_large_read();
    let stored = encode_row(b"key", &row(LARGEST_ROW));
    for key in [&b"key"[..], b"with another checksum"] {
        cache.get(key, || Ok(Some(stored.clone()))).unwrap();
        let outline = cache.outline(key).map(|outline| outline.row);
        assert_eq!(outline, (key == b"key").then(|| row(0)));
    }
}

#[test]
fn a_read_that_a_write_has_overtaken_leaves_no_outline() {
    let old = encode_row(b"key", &row(5_000));
    let mut changes: [WriteBatch; 4] = Default::default();
    changes[0].put(Table::Data, *b"key", encode_row(b"key", &row(1)));
    changes[1].put(Table::Data, *b"key", encode_row(b"key", &row(6_000)));
    changes[2].delete(Table::Data, *b"key");
    changes[3].delete_range(Table::Data, b"a".to_vec()..b"z".to_vec());
    for (change, body) in changes.iter().zip([None, Some(6_000), None, None]) {
        for cache in [RowCache::new(1 << 20), after_large_read()] {
            let overtaken = || {
                cache.handle_write(change);
                Ok(Some(old.clone()))
            };
            cache.get(b"key", overtaken).unwrap();
            let outline = cache.outline(b"key");
            assert_eq!(outline.map(|outline| outline.shortest_body), body);
        }
    }
}
