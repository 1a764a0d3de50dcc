//! The claims about reading and writing, one function each.

use std::ops::ControlFlow;

use super::{Durability, KeyRange, Subject, Table, WriteBatch};
use super::{entries, get, keys, put, reversed};

pub(super) fn values_put_are_read<S: Subject>() {
    let subject = S::new();
    put(subject.engine(), Table::Data, b"key", b"first");
    assert_eq!(
        get(subject.engine(), Table::Data, b"key"),
        Some(b"first".to_vec())
    );
    put(subject.engine(), Table::Data, b"key", b"");
    assert_eq!(get(subject.engine(), Table::Data, b"key"), Some(Vec::new()));
    assert_eq!(get(subject.engine(), Table::Data, b"ke"), None);
    assert_eq!(get(subject.engine(), Table::Data, b"key\0"), None);
}

pub(super) fn deleted_keys_are_gone<S: Subject>() {
    let subject = S::new();
    put(subject.engine(), Table::Data, b"key", b"value");
    let mut batch = WriteBatch::default();
    batch.delete(Table::Data, b"key");
    batch.delete(Table::Data, b"never there");
    subject.engine().write(&batch).expect("a write");
    assert_eq!(get(subject.engine(), Table::Data, b"key"), None);
    assert!(entries(subject.engine(), Table::Data, KeyRange::ALL).is_empty());
}

pub(super) fn the_last_change_of_a_key_wins<S: Subject>() {
    let subject = S::new();
    let mut batch = WriteBatch::default();
    batch.put(Table::Data, b"a", b"1");
    batch.delete(Table::Data, b"a");
    batch.put(Table::Data, b"b", b"1");
    batch.put(Table::Data, b"b", b"2");
    batch.delete(Table::Data, b"c");
    batch.put(Table::Data, b"c", b"3");
    subject.engine().write(&batch).expect("a write");
    let expected = [
        (b"b".to_vec(), b"2".to_vec()),
        (b"c".to_vec(), b"3".to_vec()),
    ];
    assert_eq!(
        entries(subject.engine(), Table::Data, KeyRange::ALL),
        expected
    );
}

pub(super) fn ranges_are_removed_before_keys_are_written<S: Subject>() {
    let subject = S::new();
    for key in ["a", "b", "c", "d"] {
        put(subject.engine(), Table::Data, key.as_bytes(), b"old");
    }
    let mut batch = WriteBatch::default();
    batch.put(Table::Data, b"b", b"new");
    batch.delete_range(Table::Data, b"b".to_vec()..b"d".to_vec());
    batch.put(Table::Data, b"c", b"new");
    subject.engine().write(&batch).expect("a write");
    let found = ["a", "b", "c", "d"].map(|key| get(subject.engine(), Table::Data, key.as_bytes()));
    let [old, new] = [b"old", b"new"].map(|value| Some(value.to_vec()));
    assert_eq!(found, [old.clone(), None, new, old]);
}

pub(super) fn scans_go_in_the_order_of_bytes<S: Subject>() {
    let subject = S::new();
    let sorted: [&[u8]; 7] = [b"", &[0], &[0, 0], &[1], b"a", &[0x80], &[0xff, 0xff]];
    for index in [4, 0, 6, 2, 5, 1, 3] {
        put(subject.engine(), Table::Data, sorted[index], b"");
    }
    let mut found = keys(subject.engine(), Table::Data, KeyRange::ALL);
    assert_eq!(found, sorted);
    found.reverse();
    let backward = keys(subject.engine(), Table::Data, reversed(KeyRange::ALL));
    assert_eq!(backward, found);
}

/// The bounds of a range, and the keys in it.
type Expected<'a> = (&'a [u8], &'a [u8], &'a [&'a [u8]]);

pub(super) fn scans_keep_to_their_bounds<S: Subject>() {
    let subject = S::new();
    for key in ["a", "b", "ba", "c", "d"] {
        put(subject.engine(), Table::Data, key.as_bytes(), b"");
    }
    put(subject.engine(), Table::Data, &[0xff], b"");
    put(subject.engine(), Table::Data, &[0xff, 0xff], b"");
    let end = KeyRange::ALL.to;
    let cases: [Expected<'_>; 6] = [
        (b"b", b"d", &[b"b", b"ba", b"c"]),
        (b"aa", b"bb", &[b"b", b"ba"]),
        (b"", b"a", &[]),
        (b"c", b"c", &[]),
        (b"d", b"a", &[]),
        (b"d", end, &[b"d", &[0xff], &[0xff, 0xff]]),
    ];
    for (from, to, expected) in cases {
        let reverse = false;
        let range = KeyRange { from, to, reverse };
        let found = keys(subject.engine(), Table::Data, range);
        assert_eq!(found, expected, "{range:?}");
        let mut backward = keys(subject.engine(), Table::Data, reversed(range));
        backward.reverse();
        assert_eq!(backward, expected, "{range:?} backward");
    }
}

pub(super) fn scans_stop_when_told<S: Subject>() {
    let subject = S::new();
    for key in ["a", "b", "c", "d"] {
        put(subject.engine(), Table::Data, key.as_bytes(), b"");
    }
    for (range, expected) in [
        (KeyRange::ALL, ["a", "b"]),
        (reversed(KeyRange::ALL), ["d", "c"]),
    ] {
        let mut seen = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            seen.push(key.to_vec());
            if seen.len() < 2 {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        subject
            .engine()
            .scan_range(Table::Data, range, &mut visit)
            .expect("a scan");
        assert_eq!(seen, expected.map(|key| key.as_bytes().to_vec()));
    }
}

pub(super) fn scans_see_one_state<S: Subject>() {
    let subject = S::new();
    for key in ["a", "b", "c"] {
        put(subject.engine(), Table::Data, key.as_bytes(), b"old");
    }
    let mut seen = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        put(subject.engine(), Table::Data, b"c", b"new");
        put(subject.engine(), Table::Data, b"d", b"new");
        seen.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    };
    subject
        .engine()
        .scan_range(Table::Data, KeyRange::ALL, &mut visit)
        .expect("a scan");
    assert_eq!(
        seen,
        ["a", "b", "c"].map(|key| (key.as_bytes().to_vec(), b"old".to_vec()))
    );
}

pub(super) fn snapshots_show_no_later_write<S: Subject>() {
    let subject = S::new();
    put(subject.engine(), Table::Data, b"a", b"old");
    let mut seen = Vec::new();
    subject.engine().read_snapshot(&mut |snapshot| {
        put(subject.engine(), Table::Data, b"a", b"new");
        put(subject.engine(), Table::Data, b"b", b"new");
        seen.extend(snapshot.get(Table::Data, b"a").expect("a read"));
        let mut visit = |_: &[u8], value: &[u8]| {
            seen.push(value.to_vec());
            ControlFlow::Continue(())
        };
        let scanned = snapshot.scan_range(Table::Data, KeyRange::ALL, &mut visit);
        scanned.expect("a scan");
    });
    assert_eq!(seen, [b"old", b"old"]);
}

pub(super) fn tables_are_apart<S: Subject>() {
    let subject = S::new();
    let mut batch = WriteBatch::default();
    for table in Table::ALL {
        batch.put(table, b"key", table.name().as_bytes());
    }
    subject.engine().write(&batch).expect("a write");
    let mut batch = WriteBatch::default();
    batch.delete(Table::Hints, b"key");
    subject.engine().write(&batch).expect("a write");
    for table in Table::ALL {
        let expected = (table != Table::Hints).then(|| table.name().as_bytes().to_vec());
        assert_eq!(get(subject.engine(), table, b"key"), expected);
    }
}

pub(super) fn empty_and_binary_keys_are_keys<S: Subject>() {
    let subject = S::new();
    let every_byte: Vec<u8> = (0..=u8::MAX).collect();
    for key in [every_byte.as_slice(), &[0, 0xff], &[0], &[]] {
        assert_eq!(get(subject.engine(), Table::Records, key), None);
        put(subject.engine(), Table::Records, key, &every_byte);
        assert_eq!(
            get(subject.engine(), Table::Records, key).as_ref(),
            Some(&every_byte)
        );
        let range = KeyRange {
            from: key,
            ..KeyRange::ALL
        };
        assert_eq!(keys(subject.engine(), Table::Records, range)[0], key);
    }
    let mut batch = WriteBatch::default();
    batch.delete(Table::Records, b"");
    subject.engine().write(&batch).expect("a write");
    assert_eq!(get(subject.engine(), Table::Records, b""), None);
    assert_eq!(
        keys(subject.engine(), Table::Records, KeyRange::ALL).len(),
        3
    );
}

pub(super) fn large_values_come_back_whole<S: Subject>() {
    let mut subject = S::new();
    let large: Vec<u8> = (0..=u8::MAX).cycle().take(3 << 20).collect();
    for key in ["a", "b", "c", "d"] {
        put(subject.engine(), Table::Data, key.as_bytes(), &large);
    }
    subject.barrier(Durability::Wal);
    let subject = subject.crash_process();
    assert_eq!(
        get(subject.engine(), Table::Data, b"c").as_ref(),
        Some(&large)
    );
    let found = entries(subject.engine(), Table::Data, KeyRange::ALL);
    assert!(found.len() == 4 && found.iter().all(|(_, value)| *value == large));
}

pub(super) fn empty_batches_change_nothing<S: Subject>() {
    let mut subject = S::new();
    subject
        .engine()
        .write(&WriteBatch::default())
        .expect("a write of nothing");
    for level in [Durability::Memory, Durability::Wal, Durability::Synced] {
        subject.barrier(level);
    }
    for table in Table::ALL {
        assert!(entries(subject.engine(), table, KeyRange::ALL).is_empty());
    }
}

pub(super) fn statistics_count_rows_and_bytes<S: Subject>() {
    let mut subject = S::new();
    for index in 0..10_u8 {
        put(subject.engine(), Table::Hints, &[index], &[0; 100]);
    }
    subject.barrier(Durability::Wal);
    let statistics = subject.engine().statistics();
    assert_eq!(statistics.rows_of(Table::Hints), 10);
    assert_eq!(statistics.rows_of(Table::Data), 0);
    assert!(statistics.disk_bytes >= 1000, "{statistics:?}");
}
