//! The cache never shows a row or an outline that a write has replaced.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::{LARGEST_ROW, RowCache, SourceError, Table, WriteBatch};
use crdt::{Actor, Context, Dot, Hlc, Row, Version};
use protocol::keys::KeyPrefix;
use protocol::storage::{KeyRange, encode_row};
use ring::{BucketId, Token};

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

/// A cache over a database that counts its scans.
struct Cached {
    cache: RowCache,
    rows: RefCell<Entries>,
    scans: Cell<usize>,
}

type Entry = (Vec<u8>, Vec<u8>);
type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

impl Cached {
    fn new() -> Self {
        Self {
            cache: RowCache::new(1 << 22),
            rows: RefCell::default(),
            scans: Cell::new(0),
        }
    }

    fn write(&self, batch: &WriteBatch) {
        let mut rows = self.rows.borrow_mut();
        for (_, keys) in batch.removed() {
            rows.retain(|key, _| !keys.contains(key));
        }
        for (key, row) in batch.changes_of(Table::Data) {
            match row {
                Some(row) => rows.insert(key.to_vec(), row.to_vec()),
                None => rows.remove(key),
            };
        }
        self.cache.handle_write(batch);
    }

    fn stored(&self, range: KeyRange<'_>) -> Vec<Entry> {
        let mut rows = Vec::from_iter(self.rows.borrow().clone());
        rows.retain(|(key, _)| (range.from..range.to).contains(&&key[..]));
        rows.sort_by(|a, b| if range.reverse { b.cmp(a) } else { a.cmp(b) });
        rows
    }

    /// Checks a scan. `meanwhile` is written after the database was read.
    fn check(&self, range: KeyRange<'_>, meanwhile: &WriteBatch) {
        let (expected, mut found) = (self.stored(range), Vec::new());
        let mut visit = |key: &[u8], row: &[u8]| {
            found.push((key.to_vec(), row.to_vec()));
            ControlFlow::Continue(())
        };
        let scanned = self
            .cache
            .scan_from(Table::Data, range, &mut visit, &|range, visit| {
                self.scans.set(self.scans.get() + 1);
                let _flow = self
                    .stored(range)
                    .iter()
                    .try_for_each(|(key, row)| visit(key, row));
                self.write(meanwhile);
                Ok(())
            });
        assert_eq!((scanned, found), (Ok(()), expected));
    }
}

fn row_of(key: u8, row: u8) -> Vec<u8> {
    let prefix = KeyPrefix::new(3, Token(1), BucketId(1), &[key], b"");
    // Odd rows have a part, so the cache keeps them only with their key.
    [prefix.as_bytes(), &[row], &[0][..usize::from(row % 2)]].concat()
}

#[test]
fn a_small_key_is_scanned_once_unless_a_write_overtakes_that() {
    let store = Cached::new();
    let range = KeyRange {
        from: &row_of(1, 0),
        to: &row_of(1, 9),
        reverse: false,
    };
    for row in 0..5 {
        let mut batch = WriteBatch::default();
        batch.put(Table::Data, row_of(1, row), [row]);
        store.check(
            range,
            &if row == 0 {
                batch.clone()
            } else {
                WriteBatch::default()
            },
        );
        if row > 0 {
            store.write(&batch);
        }
    }
    assert_eq!(store.scans.get(), 2);
}

#[test]
fn scans_show_what_the_database_has_while_keys_grow_and_shrink() {
    let mut random = fastrand::Rng::with_seed(1);
    let store = Cached::new();
    for _ in 0..2_000 {
        let mut any = || row_of(random.u8(..3), random.u8(..60));
        let [from, to, removed_from, removed_to] = [(); 4].map(|()| any());
        let rows = [(); 4].map(|()| any());
        let mut batch = WriteBatch::default();
        if random.u8(..16) == 0 && removed_from < removed_to {
            batch.delete_range(Table::Data, removed_from..removed_to);
        }
        for row in rows {
            match random.u16(..200) {
                0 => batch.put(Table::Data, row, vec![7; 20_000]),
                1..70 => batch.delete(Table::Data, row),
                value => batch.put(Table::Data, row, value.to_be_bytes()),
            }
        }
        store.write(&batch);
        let range = KeyRange {
            from: &from,
            to: &to,
            reverse: random.bool(),
        };
        store.check(range, &WriteBatch::default());
        let stored = store.rows.borrow().get(&from).cloned();
        assert_eq!(store.cache.get(&from, || Ok(stored.clone())), Ok(stored));
    }
}

/// Returns a store that has scanned a key with so many rows, each of about 200 bytes.
fn after_scan_of(rows: u16) -> Cached {
    let (store, mut batch) = (Cached::new(), WriteBatch::default());
    (0..rows).for_each(|row| batch.put(Table::Data, field(row), [0; 170]));
    store.write(&batch);
    scan_fields(&store);
    store
}

fn field(number: u16) -> Vec<u8> {
    [&row_of(1, 0)[..], &number.to_be_bytes()].concat()
}

fn scan_fields(store: &Cached) {
    let range = KeyRange {
        from: &field(0),
        to: &field(1_000),
        reverse: false,
    };
    store.check(range, &WriteBatch::default());
}

#[test]
fn a_scanned_key_answers_for_each_of_its_rows_even_if_it_is_empty() {
    for rows in [0, 100] {
        let store = after_scan_of(rows);
        let mut batch = WriteBatch::default();
        batch.put(Table::Data, field(500), [1]);
        store.write(&batch);
        assert_eq!(store.cache.get(&field(500), unread), Ok(Some(vec![1])));
        assert_eq!(store.cache.get(&field(501), unread), Ok(None));
        assert_eq!(store.cache.count(&field(0), &field(500)), Some(rows.into()));
        assert!(
            !store.cache.rows.contains_key(&field(500)[..]),
            "a second copy"
        );
    }
}

#[test]
fn a_shrinking_queue_is_rarely_read_whole_and_is_cached_in_the_end() {
    let store = after_scan_of(400);
    let mut whole_scans = 0;
    for row in 0..400 {
        let mut batch = WriteBatch::default();
        batch.delete(Table::Data, field(row));
        store.write(&batch);
        store.scans.set(0);
        scan_fields(&store);
        whole_scans += store.scans.get() / 2;
    }
    assert!(whole_scans < 20, "{whole_scans}");
    assert_eq!(store.scans.get(), 0);
}
