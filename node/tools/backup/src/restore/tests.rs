//! Tests of the decisions in restoring a single key.

use std::sync::Arc;

use super::fields::Fields;
use super::plan::Plan;
use super::{KeyProgress, KeyRestore, KeyRules, Outcome, Overwrites, Reason, RestoreStep};
use starling::wire::{BackupBucket, Content, Edit, Kind, Mutation};

fn elements(kind: Kind, all: &str) -> Vec<Content> {
    let add = |byte: u8| content(kind, Mutation::Add(vec![vec![byte].into()]));
    all.bytes().map(add).collect()
}

fn content(kind: Kind, mutation: Mutation) -> Content {
    Content {
        edit: Edit::of_key(kind, mutation),
        expires_ms: None,
    }
}

fn outcome(
    kind: Kind,
    [saved, live]: [Vec<Content>; 2],
    has_remains: bool,
    rules: KeyRules,
) -> Outcome {
    let bucket = Arc::new(BackupBucket {
        id: 1,
        name: String::new(),
        kind,
        n: 3,
        is_strong: false,
        settings: Vec::new(),
        key_expiry: None,
        indexes: Vec::new(),
        definitions: Vec::new(),
        indexes_within: Vec::new(),
        shape: None,
    });
    let mut restore = KeyRestore::new(&bucket, saved, Vec::new(), rules, 0);
    loop {
        match restore.next_step() {
            RestoreStep::ReadContents => restore.handle_contents(live.clone(), 0),
            RestoreStep::Survey => restore.handle_survey(has_remains),
            RestoreStep::Write(write)
                if write.only_if_missing && (has_remains || !live.is_empty()) =>
            {
                restore.handle_existing();
            }
            RestoreStep::Done(outcome) => return outcome,
            RestoreStep::ReadContext | RestoreStep::Begin | RestoreStep::Write(_) => {}
        }
    }
}

fn rules(overwrites: Overwrites, progress: KeyProgress) -> KeyRules {
    KeyRules {
        overwrites,
        progress,
        ..KeyRules::default()
    }
}

const CHANGED: Outcome = Outcome::Kept(Reason::Changed);

#[test]
fn stock_of_zero_is_restored_without_a_write() {
    let kind = Kind::BoundedCounter;
    let zero = || Fields::of(vec![content(kind, Mutation::Increment(0))], kind, false, 0);
    let missing = Fields::default;
    for (saved, live) in [(zero(), missing()), (missing(), zero())] {
        assert!(Plan::new(kind, 1, &saved, &live, false).steps.is_empty());
    }
}

#[test]
fn only_an_unspent_bounded_counter_is_restored_without_allow_oversell() {
    let kind = Kind::BoundedCounter;
    let contents = || [vec![content(kind, Mutation::Increment(5))], Vec::new()];
    for is_new in [false, true] {
        let rules = KeyRules {
            is_new,
            ..KeyRules::default()
        };
        assert_eq!(outcome(kind, contents(), false, rules), Outcome::Created);
        assert!(matches!(
            outcome(kind, contents(), true, rules),
            Outcome::Failed(_)
        ));
    }
}

#[test]
fn a_continued_restore_overwrites_nothing_that_a_program_has_written() {
    let decide = |live, progress| {
        let contents = ["ab", live].map(|letters| elements(Kind::Set, letters));
        outcome(
            Kind::Set,
            contents,
            false,
            rules(Overwrites::Unwritten, progress),
        )
    };
    assert_eq!(decide("", KeyProgress::Unknown), Outcome::Created);
    assert_eq!(decide("a", KeyProgress::Unknown), CHANGED);
    assert_eq!(decide("a", KeyProgress::Begun), Outcome::Replaced);
    assert!(matches!(
        decide("ax", KeyProgress::Begun),
        Outcome::Failed(_)
    ));
}

#[test]
fn an_incomplete_backup_deletes_no_key() {
    let rules = KeyRules {
        may_be_lacking: true,
        ..KeyRules::default()
    };
    let contents = ["", "a"].map(|letters| elements(Kind::Set, letters));
    assert!(matches!(
        outcome(Kind::Set, contents, false, rules),
        Outcome::Failed(_)
    ));
}
