//! What the next run learns from a progress file.

use super::{BTreeSet, Duration, Generation, Path, Progress, RecordEnding, RecordStatus};

const NOW: Duration = Duration::from_secs(100);

fn start_all(progress: &mut Progress, records: u64) -> Vec<u64> {
    let all = 1..=records;
    all.filter(|record| progress.start(*record, NOW) != RecordStatus::Done)
        .collect()
}

fn save(progress: &mut Progress, path: &Path, ahead: u64) {
    progress.generation = Some(Generation { since_ms: 1 });
    progress.save(path, NOW, ahead).unwrap();
}

fn saved(progress: &mut Progress, ahead: u64) -> Progress {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("progress");
    save(progress, &path, ahead);
    Progress::load(&path, (1, 2)).unwrap()
}

#[test]
fn records_that_finish_out_of_order_are_remembered() {
    let mut progress = Progress::new((1, 2)).unwrap();
    assert_eq!(start_all(&mut progress, 4), [1, 2, 3, 4]);
    progress.finish(2, RecordEnding::Written);
    progress.finish(4, RecordEnding::Written);
    assert_eq!(
        (progress.through, &progress.beyond),
        (0, &BTreeSet::from([2, 4]))
    );
    progress.finish(1, RecordEnding::Written);
    assert_eq!(
        (progress.through, &progress.beyond),
        (2, &BTreeSet::from([4]))
    );
    progress.finish(3, RecordEnding::Written);
    assert_eq!((progress.through, &progress.beyond), (4, &BTreeSet::new()));
    assert_eq!(progress.start(3, NOW), RecordStatus::Done);
    assert_eq!(progress.start(5, NOW), RecordStatus::New);
}

#[test]
fn the_next_run_writes_the_rest_and_knows_what_may_have_been_sent() {
    let mut progress = Progress::new((1, 2)).unwrap();
    start_all(&mut progress, 5);
    for (record, is_written) in [(1, true), (2, false), (4, true)] {
        let ending = if is_written {
            RecordEnding::Written
        } else {
            RecordEnding::Failed
        };
        progress.finish(record, ending);
    }
    let mut next = saved(&mut progress, 1);
    let later = Duration::from_secs(130);
    let statuses: Vec<_> = (1..=7).map(|record| next.start(record, later)).collect();
    let maybe_sent = RecordStatus::MaybeSent(Duration::from_secs(30));
    let expected = [
        RecordStatus::Done,
        RecordStatus::New,
        maybe_sent,
        RecordStatus::Done,
        maybe_sent,
        maybe_sent,
        RecordStatus::New,
    ];
    assert_eq!(statuses, expected);
    // The age is kept for as long as one of these records is open.
    let mut third = saved(&mut next, 0);
    assert_eq!(third.start(3, later), maybe_sent);
}

#[test]
fn records_are_saved_as_possibly_sent_before_they_are() {
    let mut progress = Progress::new((1, 2)).unwrap();
    assert!(progress.announce(1));
    saved(&mut progress, 10);
    assert!(!progress.announce(10) && progress.announce(11));
}

#[test]
fn a_retried_record_is_not_done_before_it_has_finished() {
    let mut progress = Progress::new((1, 2)).unwrap();
    start_all(&mut progress, 2);
    progress.finish(1, RecordEnding::Failed);
    progress.finish(2, RecordEnding::Written);
    assert_eq!(progress.start(1, NOW), RecordStatus::New);
    let mut next = saved(&mut progress, 0);
    assert_eq!(start_all(&mut next, 2), [1]);
}

#[test]
fn progress_without_writes_is_ignored_and_that_of_another_import_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("progress");
    let load = |path: &Path, id| Progress::load(path, id);
    let mut progress = Progress::new((1, 2)).unwrap();
    start_all(&mut progress, 2);
    progress.finish(1, RecordEnding::Failed);
    progress.finish(2, RecordEnding::Failed);
    save(&mut progress, &path, 0);
    let fresh = load(&path, (1, 3)).unwrap();
    assert_eq!((fresh.id, fresh.through), ((1, 3), 0));
    progress.start(1, NOW);
    progress.finish(1, RecordEnding::Written);
    save(&mut progress, &path, 0);
    let error = load(&path, (1, 3)).unwrap_err().to_string();
    assert!(error.contains("another file"), "{error}");
}

#[test]
fn the_progress_of_a_version_before_0_6_0_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("progress");
    for (version, rest) in [
        (1, r#""is_settled":true,"saved_ms":1"#),
        (2, r#""begun":9,"since_ms":5"#),
        (3, r#""run":[3,4],"begun":9,"since_ms":5"#),
    ] {
        let old =
            format!(r#"{{"v":{version},"id":[1,2],"through":3,"beyond":[],"failed":[],{rest}}}"#);
        std::fs::write(&path, old).unwrap();
        super::check_path(&path).unwrap();
        let error = Progress::load(&path, (1, 2)).unwrap_err().to_string();
        assert!(
            error.contains("before 0.6.0") && error.contains("--restart"),
            "{error}"
        );
    }
}

#[test]
fn operation_ids_belong_to_one_run_and_its_resumptions() {
    let mut first = Progress::new((1, 2)).unwrap();
    let ids = first.operation_client();
    assert_ne!(Progress::new((1, 2)).unwrap().operation_client(), ids);
    start_all(&mut first, 1);
    let mut second = saved(&mut first, u64::MAX);
    // The second run writes nothing itself, but the first one may have.
    second.ignore_age();
    assert_eq!(second.start(1, NOW), RecordStatus::New);
    second.finish(1, RecordEnding::Failed);
    assert_eq!(saved(&mut second, 0).operation_client(), ids);
}

#[test]
fn a_failed_record_that_was_sent_again_keeps_its_age() {
    let mut first = Progress::new((1, 2)).unwrap();
    start_all(&mut first, 2);
    first.finish(2, RecordEnding::Failed);
    let mut second = saved(&mut first, 0);
    start_all(&mut second, 2);
    assert!(second.announce(2));
    second.finish(1, RecordEnding::Written);
    let mut third = saved(&mut second, 0);
    let status = saved(&mut third, 0).start(2, NOW * 2);
    assert_eq!(status, RecordStatus::MaybeSent(NOW));
}

#[test]
fn a_split_load_is_remembered_until_all_of_its_records_are_written() {
    let mut progress = Progress::new((1, 2)).unwrap();
    progress.begin_loads(7);
    start_all(&mut progress, 2);
    progress.split(1, 2);
    assert!(saved(&mut progress, 0).is_split(1));
    progress.finish(1, RecordEnding::Failed);
    progress.finish(2, RecordEnding::Written);
    let mut next = saved(&mut progress, 0);
    assert!(next.is_split(1) && next.loads() == Some(7));
    assert_eq!(start_all(&mut next, 2), [1]);
    next.finish(1, RecordEnding::Written);
    assert!(!saved(&mut next, 0).is_split(1));
}
