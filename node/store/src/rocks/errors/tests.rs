//! The texts of RocksDB, and what they mean.

use std::sync::mpsc;
use std::thread;

use super::{Failure, LogFailure, Path, StoreError};

fn failure(message: &str) -> Failure<'_> {
    Failure {
        database: Path::new("/data/db"),
        message,
    }
}

#[test]
fn damage_names_its_file() {
    let cases = [
        (
            "Corruption: block checksum mismatch: stored = 1, computed = 2  in \
          /data/db/000012.sst offset 0 size 40",
            "/data/db/000012.sst",
        ),
        (
            "Corruption: Sst file size mismatch: /data/db/000007.sst. Size recorded",
            "/data/db/000007.sst",
        ),
        (
            "Corruption: checksum mismatch in file MANIFEST-000005",
            "/data/db/MANIFEST-000005",
        ),
        ("Corruption: bad entry in block", "/data/db"),
    ];
    for (message, expected) in cases {
        match failure(message).to("read from") {
            StoreError::Corruption { file, .. } => assert_eq!(file, Path::new(expected)),
            other => panic!("{other}"),
        }
    }
}

#[test]
fn full_disks_are_told_from_failing_ones() {
    let appending = "IO error: No space left on device: While appending to file: \
                     /data/db/000004.log: No space left on device";
    let syncing = "IO error: No space left on device: While fdatasync: /data/db/000004.log";
    assert!(failure(appending).to("write to").is_disk_full());
    assert!(failure(appending).to_sync().is_disk_full());
    assert!(failure(syncing).to_sync().must_abort());
    let quota = "IO error: While appending to file: /data/db/000004.log: Disk quota exceeded";
    assert!(failure(quota).to("write to").is_disk_full());
    assert!(failure(quota).to_sync().is_disk_full());
    assert!(
        failure("IO error: While fdatasync: Input/output error")
            .to_sync()
            .must_abort()
    );
}

const APPENDING: &str = "IO error: No space left on device: While appending to file: \
                         /data/db/000004.log: No space left on device";
const SYNCING: &str = "IO error: While fdatasync: /data/db/000004.log: Input/output error";
const SEEN: &str = "IO error: Seen error. Skip writing buffer.";
const PREVIOUS: &str = "IO error: Writer has previous error.";

fn reported(log: &LogFailure, error: StoreError, background: Option<&str>) -> StoreError {
    let background = || background.map(|text| failure(text).to("write to"));
    log.watch(|| Err(error), background).unwrap_err()
}

#[test]
fn a_sync_that_failed_in_the_background_ends_the_node_at_the_next_write() {
    for message in [
        SYNCING,
        "IO error: While fdatasync: /data/db/000009.sst: Input/output error",
        "IO error: While fdatasync: /data/db/MANIFEST-000005: Input/output error",
        "IO error: While fsync: a directory: Input/output error",
        "IO error: While sync_file_range returned -1: /data/db/000010.blob: Input/output error",
        "IO error: No space left on device: While fdatasync: /data/db/000004.log",
    ] {
        assert!(failure(message).to("write to").must_abort(), "{message}");
    }
    let dropped = "IO error: No space left on device: While fdatasync: /data/db/000009.sst";
    assert!(failure(dropped).to("write to").is_disk_full());
}

#[test]
fn all_threads_learn_why_the_log_failed() {
    assert!(!failure(SEEN).to_sync().must_abort(), "no sync was tried");
    for later in [SEEN, PREVIOUS].map(failure) {
        let log = LogFailure::default();
        assert!(reported(&log, failure(APPENDING).to("write to"), None).is_disk_full());
        assert!(reported(&log, later.to_sync(), Some(SEEN)).is_disk_full());
        assert!(reported(&log, later.to_sync(), Some(SYNCING)).must_abort());
        let log = LogFailure::default();
        assert!(reported(&log, later.to_sync(), Some(APPENDING)).is_disk_full());
        assert!(reported(&log, failure(SYNCING).to_sync(), None).must_abort());
        assert!(reported(&log, later.to("write to"), None).must_abort());
    }
    let unexplained = failure(PREVIOUS).to_sync();
    assert!(reported(&LogFailure::default(), unexplained, Some(PREVIOUS)).must_abort());
}

#[test]
fn a_sync_that_overtakes_a_failed_write_waits_for_its_cause() {
    let log = LogFailure::default();
    let (failed, has_failed) = mpsc::channel();
    let (synced, has_synced) = mpsc::channel();
    let write = move || {
        failed.send(()).unwrap();
        has_synced.recv().unwrap();
        Err(failure(APPENDING).to("write to"))
    };
    let sync = || {
        synced.send(()).unwrap();
        Err(failure(PREVIOUS).to_sync())
    };
    thread::scope(|scope| {
        scope.spawn(|| log.watch(write, || None));
        has_failed.recv().unwrap();
        assert!(log.watch(sync, || None).unwrap_err().is_disk_full());
    });
}

#[test]
fn an_unknown_file_format_is_newer_and_not_damaged() {
    let message = "Corruption: Corrupt or unsupported format_version 9 in /data/db/000012.sst";
    for error in [failure(message).to("read from"), failure(message).to_open()] {
        assert!(matches!(error, StoreError::NewerFormat { .. }), "{error}");
    }
}

#[test]
fn locks_are_told_from_other_reasons_not_to_open() {
    let theirs = "IO error: While lock file: /data/db/LOCK: Resource temporarily unavailable";
    let ours = "IO error: lock hold by current process, acquire time 1 acquiring thread 2: \
                /data/db/LOCK: No locks available";
    for message in [theirs, ours] {
        assert!(matches!(
            failure(message).to_open(),
            StoreError::InUse { .. }
        ));
    }
    let newer = "Invalid argument: Column families not opened: cells";
    assert!(matches!(
        failure(newer).to_open(),
        StoreError::NewerFormat { .. }
    ));
    let permission = "IO error: While open a file for appending: /data/db/LOCK: Permission";
    assert!(matches!(
        failure(permission).to_open(),
        StoreError::Io { action: "open", .. }
    ));
}
