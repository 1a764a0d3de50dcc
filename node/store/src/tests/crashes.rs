//! The claims about what survives a crash, one function each.

use super::{Durability, KeyRange, Subject, Table, WriteBatch};
use super::{get, keys, put};

pub(super) fn wal_barriers_survive_the_process<S: Subject>() {
    let mut subject = S::new();
    put(subject.engine(), Table::Data, b"key", b"value");
    subject.barrier(Durability::Wal);
    let subject = subject.crash_process();
    assert_eq!(
        get(subject.engine(), Table::Data, b"key"),
        Some(b"value".to_vec())
    );
}

pub(super) fn synced_barriers_survive_the_machine<S: Subject>() {
    let mut subject = S::new();
    put(subject.engine(), Table::Data, b"key", b"value");
    subject.barrier(Durability::Synced);
    put(subject.engine(), Table::Data, b"later", b"value");
    subject.barrier(Durability::Wal);
    let subject = subject.crash_machine(0);
    assert_eq!(
        get(subject.engine(), Table::Data, b"key"),
        Some(b"value".to_vec())
    );
    assert_eq!(get(subject.engine(), Table::Data, b"later"), None);
}

pub(super) fn barriers_cover_every_earlier_batch<S: Subject>() {
    let mut subject = S::new();
    put(subject.engine(), Table::Data, b"a", b"");
    subject.barrier(Durability::Memory);
    put(subject.engine(), Table::Meta, b"b", b"");
    subject.barrier(Durability::Wal);
    put(subject.engine(), Table::Dotlog, b"c", b"");
    subject.barrier(Durability::Synced);
    let subject = subject.crash_machine(0);
    for (table, key) in [
        (Table::Data, b"a"),
        (Table::Meta, b"b"),
        (Table::Dotlog, b"c"),
    ] {
        assert_eq!(get(subject.engine(), table, key), Some(Vec::new()));
    }
}

pub(super) fn crashes_leave_whole_batches_in_order<S: Subject>() {
    for kept in [0, 40, 100, 128, 200, 255] {
        let mut subject = S::new();
        for index in 0..20_u8 {
            let mut batch = WriteBatch::default();
            batch.put(Table::Data, [index], [index; 100]);
            batch.put(Table::Dotlog, [index], b"dot");
            batch.put(Table::Meta, b"clock", [index]);
            subject.engine().write(&batch).expect("a write");
            match index {
                4 => subject.barrier(Durability::Synced),
                _ => subject.barrier(Durability::Wal),
            }
        }
        let subject = subject.crash_machine(kept);
        let clock = get(subject.engine(), Table::Meta, b"clock").expect("a synced clock")[0];
        assert!(clock >= 4, "lost what was synced: {clock}");
        let expected: Vec<Vec<u8>> = (0..=clock).map(|index| vec![index]).collect();
        for table in [Table::Data, Table::Dotlog] {
            assert_eq!(
                keys(subject.engine(), table, KeyRange::ALL),
                expected,
                "{table}"
            );
        }
    }
}

pub(super) fn crashed_stores_can_be_written_again<S: Subject>() {
    let mut subject = S::new();
    for round in 0..6_u8 {
        put(subject.engine(), Table::Data, &[round], &[round]);
        subject.barrier(if round % 2 == 0 {
            Durability::Wal
        } else {
            Durability::Synced
        });
        put(subject.engine(), Table::Data, b"lost", &[round]);
        subject = if round % 2 == 0 {
            subject.crash_process()
        } else {
            subject.crash_machine(0)
        };
        for earlier in 0..=round {
            assert_eq!(
                get(subject.engine(), Table::Data, &[earlier]),
                Some(vec![earlier])
            );
        }
    }
}
