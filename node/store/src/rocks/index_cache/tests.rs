//! Compares the cache with a database that keeps its tombstones.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use super::{IndexCache, MAX_BYTES};
use protocol::field_index::all_entries;
use protocol::storage::{KeyRange, Table, WriteBatch};

#[derive(Default)]
struct Cached {
    cache: IndexCache,
    /// Whether each key that was ever written exists.
    database: RefCell<BTreeMap<Vec<u8>, bool>>,
    passed: Cell<usize>,
    reverse: Cell<bool>,
}

fn key(number: u32) -> Vec<u8> {
    [all_entries().0, number.to_be_bytes().to_vec()].concat()
}

impl Cached {
    fn write(&self, key: Vec<u8>, exists: bool) {
        let mut batch = WriteBatch::default();
        match exists {
            true => batch.put(Table::Meta, key.clone(), []),
            false => batch.delete(Table::Meta, key.clone()),
        }
        self.database.borrow_mut().insert(key, exists);
        self.cache.handle_write(&batch);
    }

    /// `meanwhile` runs after each scan of the database, before the cache gets the result.
    fn search(&self, numbers: Range<u32>, limit: usize, meanwhile: &dyn Fn()) -> Vec<Vec<u8>> {
        let (from, to) = (&key(numbers.start), &key(numbers.end));
        let mut found = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            found.push(key.to_vec());
            if found.len() < limit {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        self.cache
            .scan(
                KeyRange {
                    from,
                    to,
                    reverse: self.reverse.get(),
                },
                &mut visit,
                &|range, visit| {
                    let database = self.database.borrow();
                    let keys = range.from.to_vec()..range.to.to_vec();
                    let mut entries = Vec::from_iter(database.range(keys));
                    if range.reverse {
                        entries.reverse();
                    }
                    for (key, &exists) in entries {
                        self.passed.update(|passed| passed + 1);
                        if exists && visit(key, &[]).is_break() {
                            break;
                        }
                    }
                    drop(database);
                    meanwhile();
                    Ok(())
                },
            )
            .unwrap();
        found
    }
}

#[test]
fn searches_equal_the_database_after_concurrent_writes_and_searches() {
    fastrand::seed(1);
    let number = || fastrand::u32(..24);
    for _ in 0..500 {
        let cached = Cached::default();
        let write = || {
            cached.write(key(number()), fastrand::bool());
            cached.reverse.set(fastrand::bool());
        };
        for _ in 0..20 {
            write();
            cached.search(number()..number(), 2, &|| {
                write();
                cached.search(number()..number(), 2, &write);
            });
            let (from, to) = (number(), number());
            let stored = (from..to)
                .map(key)
                .filter(|key| cached.database.borrow().get(key) == Some(&true));
            let expected: Vec<_> = match cached.reverse.get() {
                true => stored.rev().take(3).collect(),
                false => stored.take(3).collect(),
            };
            assert_eq!(cached.search(from..to, 3, &|| ()), expected);
        }
    }
}

#[test]
fn a_queue_passes_each_entry_at_most_once() {
    fastrand::seed(1);
    for reverse in [false, true] {
        let cached = Cached::default();
        cached.reverse.set(reverse);
        let add = || cached.write(key(fastrand::u32(..)), true);
        (0..1_000).for_each(|_| add());
        for _ in 0..500 {
            for done in cached.search(0..u32::MAX, 20, &|| ()) {
                cached.write(done, false);
                add();
            }
        }
        assert!(cached.passed.get() <= cached.database.borrow().len());
        assert!(cached.cache.lock().by_start.len() <= 1_001);
    }
}

#[test]
fn the_cache_keeps_its_limit() {
    let cached = Cached::default();
    for number in 0..10 * (u32::try_from(MAX_BYTES).unwrap() >> 13) {
        cached.search(number..number + 1, 1, &|| ());
        cached.write([key(number), vec![0; 4 << 10]].concat(), true);
        assert!(cached.cache.bytes() <= MAX_BYTES);
    }
    assert_eq!(cached.search(0..100, usize::MAX, &|| ()).len(), 100);
}
