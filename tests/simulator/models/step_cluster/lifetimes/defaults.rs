//! Default writes beside assignments, retries, removals and expiry.

use super::{
    Action, AtLeast, Expiry, Leaf, Mutant, Owners, Row, Selection, Update, assert_catches,
};
use crdt::kinds::value;

fn default(value: &str) -> Action {
    Action::PutDefault(value.to_owned().into())
}

fn assign(value: &'static str) -> Action {
    Action::one(Leaf::Register, Update::Assign(value.into()))
}

fn row(owners: &mut Owners) -> Row {
    let rows = owners.read(Selection::Key(owners.cluster.prefix("k")));
    rows.into_values().next().unwrap_or_default()
}

fn shows(owners: &mut Owners, expected: &str) -> bool {
    value::latest(&row(owners)).is_some_and(|latest| latest.value == expected)
}

#[test]
fn a_later_default_loses_against_a_concurrent_assignment() {
    assert_catches(Mutant::DefaultHasRealTimestamp, || {
        let mut owners = Owners::new();
        owners.cut(1);
        owners.write(1, assign("chosen"), Expiry::Never);
        owners.cluster.advance(1);
        owners.write(0, default("blank"), Expiry::Never);
        owners.heal();
        shows(&mut owners, "chosen")
    });
}

#[test]
fn a_crowd_of_creators_keeps_the_first_default_and_two_versions() {
    assert_catches(Mutant::DefaultReplacesWinner, || {
        let mut owners = Owners::new();
        (0..200).all(|creator| {
            owners.write(creator % 3, default(&creator.to_string()), Expiry::Never);

            // Most creators come in the same millisecond as the previous one.
            owners
                .cluster
                .advance_in_steps((creator % 8 == 7).into(), 20);
            shows(&mut owners, "0") && row(&mut owners).versions().len() <= 2
        })
    });
}

#[test]
fn a_default_that_was_applied_twice_stays_the_winner() {
    for (first, second) in [(0, 1), (1, 0)] {
        let mut owners = Owners::new();
        let mut command = owners.command("k", Some(default("first")), Expiry::Never);
        owners.cut(first);
        owners.send(first, command.clone());
        owners.cluster.advance(1);
        owners.write(second, default("between"), Expiry::Never);
        command.age_ms = 1_000;
        owners.send(second, command);
        owners.heal();
        for owner in 0..3 {
            owners.cluster.advance(3);
            owners.write(owner, default("later"), Expiry::Never);
            assert!(shows(&mut owners, "first"));
        }
    }
}

#[test]
fn a_removal_leaves_a_default_that_it_has_not_seen() {
    let mut owners = Owners::new();
    owners.write(0, default("seen"), Expiry::Never);
    let mut removal = owners.command("k", Some(Action::Clear(None)), Expiry::Default);
    removal.targets[0].context = row(&mut owners).seen();
    owners.write(1, default("unseen"), Expiry::Never);
    owners.send(1, removal);
    assert!(shows(&mut owners, "unseen"));
}

#[test]
fn a_default_outlives_the_values_of_an_expired_key_and_is_renewed_with_its_own() {
    for old in [assign("old"), default("old")] {
        let mut owners = Owners::new();
        owners.write(0, old, AtLeast(2_000));
        owners.cluster.advance(2);
        owners.write(0, default("new"), AtLeast(2_000));
        for _ in 0..10 {
            owners.write(1, default("renewal"), AtLeast(2_000));
            owners.cluster.advance(1);
            assert!(shows(&mut owners, "new"));
        }
        owners.cluster.advance(2);
        assert!(row(&mut owners).is_empty());
    }
}
