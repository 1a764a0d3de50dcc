//! Which steps commands take.

use bytes::Bytes;

use super::{Commit, Refusal, Step, Stored, Write, batch_length};
use crate::commands::{Call, Command, Look, Watch, run_all};
use crate::entry::Entry;
use crate::resp::Reply;
use starling::wire::{Field, Kind, Pick, Requirement, State};

static KEY: Bytes = Bytes::from_static(b"k");

fn calls(lines: &str) -> Vec<Call> {
    let of_line = |line: &str| {
        let words = Vec::from_iter(line.split(' ').map(|word| Bytes::from(word.to_owned())));
        let plan = Command::of(&words).unwrap().plan(&words);
        plan.unwrap().unwrap().calls
    };
    lines.split("; ").flat_map(of_line).collect()
}

fn field(name: &str, kind: Kind, state: State) -> Field {
    let name = name.as_bytes().to_vec().into();
    Field::new(name, kind, state)
}

fn stored(fields: Vec<Field>) -> Stored {
    Stored {
        state: State::Map(fields),
        ttl_ms: None,
        fingerprint: 7,
    }
}

fn hash(names: &[&str]) -> Stored {
    let register = || State::Register(Some(b"1".to_vec().into()));
    let fields = names
        .iter()
        .map(|name| field(name, Kind::Register, register()));
    stored(vec![field("h", Kind::Map, State::Map(fields.collect()))])
}

/// Carries out a step that needs no cluster.
fn run(commit: &mut Commit<'_>, step: Step) -> Step {
    let Step::Run(mut entry) = step else {
        return step;
    };
    let replies = run_all(commit.calls, &mut entry).unwrap();
    commit.handle_run(&entry, replies)
}

fn begin(calls: &[Call]) -> (Commit<'_>, Step) {
    let (mut commit, step) = Commit::begin(&KEY, calls, Entry::default());
    let step = run(&mut commit, step);
    (commit, step)
}

fn read(commit: &mut Commit<'_>, stored: Stored) -> Step {
    let step = commit.handle_read(Some(stored), Entry::default());
    run(commit, step)
}

fn write_of(step: Step) -> Write {
    match step {
        Step::Write(write) => write,
        other => panic!("{other:?}"),
    }
}

#[test]
fn commands_read_no_more_than_they_declare() {
    let first = |lines| match begin(&calls(lines)).1 {
        Step::ReadWhole => "whole",
        Step::ReadExcerpt(_) => "excerpt",
        Step::Write(_) => "write",
        other => panic!("{other:?}"),
    };
    for (lines, step) in [
        ("SET k v", "write"),
        ("INCR k; DECRBY k 5", "write"),
        ("HINCRBY k a 1", "write"),
        ("INCR k; HINCRBY k a 1", "whole"),
        (
            "INCRBY k 9223372036854775807; DECRBY k 9223372036854775807",
            "whole",
        ),
        ("HGET k a; HSET k b 1; EXPIRE k 9", "excerpt"),
        ("SISMEMBER k a; TTL k; TYPE k; EXISTS k", "excerpt"),
        ("ZADD k NX 1 a; ZSCORE k a; ZREM k b", "excerpt"),
        ("HGET k a; HLEN k", "excerpt"),
        ("LPUSH k a; LTRIM k 0 99; LRANGE k -9 -1; LLEN k", "excerpt"),
        ("SCARD k; HLEN k", "whole"),
        ("LRANGE k 0 -1", "whole"),
        ("DEL k", "excerpt"),
    ] {
        assert_eq!(first(lines), step, "{lines}");
    }
}

#[test]
fn an_increment_takes_its_reply_from_the_write() {
    let calls = calls("INCR k; INCRBY k 5");
    let (mut commit, step) = begin(&calls);
    let write = write_of(step);
    assert!(write.fingerprint.is_none() && !write.requirements.is_empty());
    let after = stored(vec![field("n", Kind::Counter, State::Counter(46))]);
    let step = commit.handle_written(&write, Some(after), Entry::default());
    assert_eq!(
        step,
        Step::Finish(vec![Reply::Integer(41), Reply::Integer(46)])
    );

    let (mut commit, _) = begin(&calls);
    let step = commit.handle_written(&write, None, Entry::default());
    assert!(matches!(step, Step::Finish(replies) if replies.iter().all(Reply::is_error)));
}

#[test]
fn an_increment_of_another_type_is_answered_from_a_read() {
    let calls = calls("INCR k");
    let (mut commit, step) = begin(&calls);
    let step = commit.handle_refusal(step, Refusal::Conflict);
    assert_eq!(step, Some(Step::ReadWhole));
    let step = read(&mut commit, hash(&["a"]));
    assert!(matches!(step, Step::Finish(replies) if replies[0].is_error()));
}

#[test]
fn only_a_write_that_grows_asks_for_room() {
    for (line, rows) in [("HSET k a 2", None), ("HSET k a 2 c 3", Some(9_999))] {
        let calls = calls(line);
        let (mut commit, _) = begin(&calls);
        let write = write_of(read(&mut commit, hash(&["a", "b"])));
        assert!(write.fingerprint == Some(7) && !write.excerpt.is_empty());
        let asked = write
            .requirements
            .first()
            .map(|requirement| match requirement {
                Requirement::AtMost { rows, .. } => *rows,
                other => panic!("{other:?}"),
            });
        assert_eq!(asked, rows, "{line}");
        let step = commit.handle_refusal(Step::Write(write), Refusal::TooLarge);
        assert_eq!(step, Some(Step::ReadWhole));
    }
}

#[test]
fn nothing_that_an_excerpt_has_not_shown_is_removed_by_its_write() {
    for lines in [
        "EXPIRE k 0",
        "EXPIRE k 0; HSET k c 1",
        "HGET k a; SET k v",
        "HDEL k a b",
    ] {
        let calls = calls(lines);
        let (mut commit, _) = begin(&calls);
        assert_eq!(
            read(&mut commit, hash(&["a", "b"])),
            Step::ReadWhole,
            "{lines}"
        );
        assert!(
            write_of(read(&mut commit, hash(&["a", "b"])))
                .excerpt
                .is_empty()
        );
    }
}

#[test]
fn a_key_that_is_too_large_for_one_read_is_deleted_unread_or_read_in_pages() {
    for (line, next) in [
        ("DEL k", Some(Step::Delete)),
        ("GETDEL k", Some(Step::ReadPages)),
    ] {
        let calls = calls(line);
        let (mut commit, mut step) = begin(&calls);
        if step != Step::ReadWhole {
            step = commit.handle_read(None, Entry::default());
        }
        assert_eq!(commit.handle_refusal(step, Refusal::TooLarge), next);
    }
}

#[test]
fn only_a_plain_delete_of_many_counters_drops_a_condition_that_keeps_failing() {
    let last_resort = |calls: &[Call], count: u32| {
        let counter = |name: u32| field(&name.to_string(), Kind::Counter, State::Counter(1));
        let counters = field(
            "c",
            Kind::Map,
            State::Map((0..count).map(counter).collect()),
        );
        let (mut commit, _) = begin(calls);
        let write = write_of(read(&mut commit, stored(vec![counters])));
        let step = commit.handle_refusal(Step::Write(write), Refusal::Conflict);
        assert_eq!(step, Some(Step::StartOver));
        commit.last_resort()
    };
    assert_eq!(last_resort(&calls("DEL k"), 5_001), Some(Step::Delete));
    assert_eq!(last_resort(&calls("DEL k"), 5_000), None);
    assert_eq!(last_resort(&calls("HGETALL k; DEL k"), 5_001), None);
}

#[test]
fn increments_and_reads_are_kept_apart_unless_another_write_joins_them() {
    let length = |lines| batch_length(calls(lines).chunks(1));
    assert_eq!(length("INCR k; INCR k; GET k; INCR k"), 2);
    assert_eq!(length("GET k; TTL k; INCR k"), 2);
    assert_eq!(length("INCR k; GET k; EXPIRE k 9"), 3);
}

#[test]
fn more_increments_than_a_plain_write_takes_get_a_condition() {
    let lines = Vec::from_iter((0..1_001).map(|field| format!("HINCRBY k {field} 1")));
    let calls = calls(&lines.join("; "));
    let (mut commit, _) = begin(&calls);
    assert_eq!(commit.handle_read(None, Entry::default()), Step::ReadWhole);
    let write = write_of(read(&mut commit, hash(&[])));
    assert_eq!((write.edits.len(), write.fingerprint), (1_001, Some(7)));
}

#[test]
fn a_watched_increment_is_written_only_if_its_key_is_unchanged() {
    let watch = Watch::new(KEY.clone());
    watch
        .call(Look::Begin)
        .run(&mut Entry::default().with_version(7));
    let calls = [vec![watch.call(Look::Guard)], calls("DECR k")].concat();
    let (mut commit, step) = begin(&calls);
    assert_eq!(step, Step::ReadWhole);
    assert_eq!(write_of(read(&mut commit, hash(&[]))).fingerprint, Some(7));

    let (mut commit, _) = begin(&calls);
    let changed = Stored {
        fingerprint: 8,
        ..hash(&[])
    };
    assert_eq!(
        read(&mut commit, changed),
        Step::Finish(vec![Reply::NilArray; 2])
    );
    let others = self::calls("SET k 1");
    assert_eq!(batch_length([&calls[..], &others].into_iter()), 1);
    assert_eq!(batch_length([&others[..], &others, &calls].into_iter()), 2);
}

fn list(positions: impl Iterator<Item = u128>) -> Stored {
    let item = |position: u128| Field {
        is_default: false,
        name: (1 << 127 | position).to_be_bytes().to_vec().into(),
        ..field("", Kind::Register, State::Register(Some(vec![1].into())))
    };
    let items = field("l", Kind::Map, State::Map(positions.map(item).collect()));
    stored(vec![field("o", Kind::Map, State::Map(vec![items]))])
}

#[test]
fn a_trim_beside_other_writes_depends_only_on_the_items_that_it_removes() {
    let calls = calls("LTRIM k 5 9");
    for (found, is_written) in [(0..2, true), (1..2, false)] {
        let (mut commit, _) = begin(&calls);
        assert_eq!(read(&mut commit, list(0..2)), Step::ReadWhole);
        let whole = read(&mut commit, list(0..2));
        let next = commit.handle_refusal(whole, Refusal::Conflict);
        assert!(matches!(next, Some(Step::ReadExcerpt(picks)) if picks.len() == 2));
        match read(&mut commit, list(found)) {
            // Deleting the whole key would also remove concurrently pushed items.
            Step::Write(write) => assert!(is_written && write.edits.len() == 2),
            other => assert!(!is_written && other == Step::StartOver),
        }
    }
}

#[test]
fn a_key_that_has_outgrown_a_read_is_counted_and_trimmed_but_does_not_grow() {
    let after_pages = |line| {
        let calls = calls(line);
        let (mut commit, mut step) = begin(&calls);
        for _ in ["the excerpt", "the whole key"] {
            step = commit.handle_refusal(step, Refusal::TooLarge).unwrap();
        }
        assert_eq!(step, Step::ReadPages);
        read(&mut commit, list(0..3))
    };
    assert_eq!(after_pages("LLEN k"), Step::Finish(vec![Reply::Integer(3)]));
    assert!(matches!(after_pages("LTRIM k 0 0"), Step::ReadExcerpt(_)));
    assert!(matches!(after_pages("RPUSH k a"), Step::Refuse(_)));
}

/// Returns the answer to the picks of a step, for a list of this length.
fn excerpt_of_list(step: &Step, length: u32) -> Stored {
    let Step::ReadExcerpt(picks) = step else {
        panic!("{step:?}");
    };
    let mut ends = picks.iter().filter_map(|pick| match pick {
        Pick::Ends { first, last, .. } => Some((*first, *last)),
        _ => None,
    });
    let (first, last) = ends.next().unwrap();
    let positions = (0..first).chain(length - last..length).map(u128::from);
    let mut stored = list(positions);
    if let (State::Map(fields), Some(Pick::Count(_))) = (&mut stored.state, picks.last()) {
        fields.push(field("", Kind::Counter, State::Counter(length.into())));
    }
    stored
}

#[test]
fn a_list_is_read_whole_only_for_the_items_between_its_ends() {
    for (lines, edits) in [
        ("RPUSH k a b", Some(2)),
        ("LPUSH k a; LTRIM k 0 4999", Some(2)),
        ("LTRIM k 100 -3", Some(102)),
        ("LTRIM k -4990 -1; LINDEX k -1", Some(10)),
        ("LTRIM k 0 99", None),
        ("LTRIM k 5 -1; LRANGE k 0 9", None),
    ] {
        let calls = calls(lines);
        let (mut commit, step) = begin(&calls);
        match read(&mut commit, excerpt_of_list(&step, 5_000)) {
            Step::Write(write) => {
                assert_eq!(Some(write.edits.len()), edits, "{lines}");
                assert!(write.fingerprint == Some(7) && write.excerpt.is_empty());
            }
            other => assert_eq!((other, edits), (Step::ReadWhole, None), "{lines}"),
        }
    }
}
