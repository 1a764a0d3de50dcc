//! Retried writes and removals at three owners that meet only in pairs.

use std::collections::BTreeSet;

use bytes::Bytes;

use self::Step::{Attempt, Pull, Remove, Retry};
use crate::mutants::{Mutant, assert_catches};
use crate::vnode::core::tests::{NODES, Owner, changes, command, edit, key, pull_all};
use crate::vnode::core::{Action, Sending};
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use crdt::{Context, Dot};

#[derive(Debug, Clone, Copy)]
enum Step {
    /// An owner applies the first attempt of the write with this number, perhaps late.
    Attempt(usize, u64),
    /// An owner applies a later attempt.
    Retry(usize, u64),
    /// An owner removes all that it has.
    Remove(usize),
    /// The first owner pulls from the second.
    Pull(usize, usize),
}

/// Each is a way to write to one row.
const LEAVES: [Leaf; 3] = [Leaf::Element, Leaf::Register, Leaf::Max];

fn action(leaf: Leaf, write: u64) -> Action {
    if leaf == Leaf::Element {
        Action::each(leaf, vec![Bytes::from("x")], &Update::Add)
    } else if leaf == Leaf::Register {
        Action::one(leaf, Update::Assign(write.to_string().into()))
    } else {
        Action::one(leaf, Update::Offer(write.try_into().unwrap()))
    }
}

/// Returns whether the owners agree on some version in the end.
fn ends_with_version(mut owners: [Owner; 3], leaf: Leaf) -> bool {
    (0..4).for_each(|_| pull_all(&mut owners));
    let row = key().row(leaf, if leaf == Leaf::Element { b"x" } else { b"" });
    let [a, b, c] = owners.map(|owner| owner.row(&row).versions().is_empty());
    assert!(a == b && b == c);
    !a
}

/// Returns whether a version is left after `steps`, and whether some write escaped all removals.
fn play(leaf: Leaf, steps: &[Step]) -> (bool, bool) {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    let mut attempts: Vec<(u64, Dot)> = Vec::new();
    let mut removed = BTreeSet::new();
    for (number, &step) in (100..).zip(steps) {
        match step {
            Attempt(at, write) | Retry(at, write) => {
                let mut command = command(write, vec![edit(&[], action(leaf, write))]);
                command.age_ms = matches!(step, Retry(..)).into();
                if let Sending::Changes(changes) = owners[at].run(&command).unwrap().sending {
                    attempts.push((write, changes[0].event.dot));
                }
            }
            Remove(at) => {
                let clock = owners[at].vnode.clock();
                let seen = attempts.iter().filter(|(_, dot)| clock.contains(*dot));
                removed.extend(seen.map(|(write, _)| *write));
                (owners[at].write(number, &none, Action::Clear(None))).unwrap();
            }
            Pull(to, from) => {
                let [to, from] = owners.get_disjoint_mut([to, from]).unwrap();
                to.pull(from);
            }
        }
    }
    let has_escaped = attempts.iter().any(|(write, _)| !removed.contains(write));
    (ends_with_version(owners, leaf), has_escaped)
}

#[test]
fn an_attempt_goes_although_the_write_beneath_it_and_its_retry_were_removed_at_different_owners() {
    let apart = [Attempt(0, 2), Remove(1), Retry(2, 2), Remove(2)];
    for (leaf, meeting) in LEAVES.map(|leaf| [(leaf, 0), (leaf, 1)]).concat() {
        assert_catches(Mutant::EvidenceNeedsDuplicate, || {
            let meetings = [Pull(meeting, 1 - meeting), Pull(1 - meeting, meeting)];
            let steps = [&[Attempt(0, 1), Pull(1, 0)], &apart[..], &meetings].concat();
            play(leaf, &steps) == (false, false)
        });
    }
}

#[test]
fn so_it_does_if_the_first_two_owners_exchange_deltas() {
    for (leaf, receiver) in LEAVES.map(|leaf| [(leaf, 0), (leaf, 1)]).concat() {
        assert_catches(Mutant::EvidenceNeedsDuplicate, || {
            let mut owners = NODES.map(Owner::new);
            let write = |owner: &mut Owner, op, action| {
                changes(&owner.write(op, &Context::default(), action).unwrap()).to_vec()
            };
            let beneath = write(&mut owners[0], 1, action(leaf, 1));
            owners[1].receive(&beneath);
            let deltas = [
                write(&mut owners[0], 2, action(leaf, 2)),
                write(&mut owners[1], 3, Action::Clear(None)),
            ];
            write(&mut owners[2], 2, action(leaf, 2));
            write(&mut owners[2], 4, Action::Clear(None));
            owners[receiver].receive(&deltas[1 - receiver]);
            owners[1 - receiver].receive(&deltas[receiver]);
            !ends_with_version(owners, leaf)
        });
    }
}

#[test]
fn two_first_attempts_go_although_their_retries_were_removed_at_different_owners() {
    for leaf in LEAVES {
        assert_catches(Mutant::EvidenceNeedsDuplicate, || {
            let firsts = [Attempt(1, 1), Attempt(1, 2)];
            let retries = [Retry(0, 1), Remove(0), Retry(2, 2), Remove(2)];
            play(leaf, &[&firsts[..], &retries].concat()) == (false, false)
        });
    }
}

#[test]
fn a_write_survives_two_attempts_over_it_that_meet_before_their_removed_retries() {
    assert_catches(Mutant::EarlyEvidenceIsMutual, || {
        let beneath = [Attempt(0, 1), Pull(1, 0), Attempt(0, 2), Attempt(1, 3)];
        let retries = [Retry(2, 2), Retry(2, 3), Remove(2)];
        let crossed = [Pull(0, 1), Pull(1, 0)];
        play(Leaf::Element, &[&beneath[..], &retries, &crossed].concat()) == (true, true)
    });
}

fn random_steps(seed: u64, writes: u64) -> Vec<Step> {
    let mut random = fastrand::Rng::with_seed(seed);
    let length = random.usize(4..14);
    let mut begun = BTreeSet::new();
    let step = |_| {
        let (at, write) = (random.usize(..3), random.u64(1..=writes));
        match random.u32(..7) {
            0..2 if begun.insert(write) => Attempt(at, write),
            0..3 => Retry(at, write),
            3..5 => Remove(at),
            _ => Pull(at, (at + random.usize(1..3)) % 3),
        }
    };
    (0..length).map(step).collect()
}

#[test]
fn after_two_adds_with_any_attempts_an_element_stays_exactly_if_an_add_escaped_the_removals() {
    for seed in 0..300 {
        let steps = random_steps(seed, 2);
        let (is_left, has_escaped) = play(Leaf::Element, &steps);
        assert_eq!(is_left, has_escaped, "{steps:?}");
    }
}

#[test]
fn an_add_that_escaped_the_removals_stays_among_any_attempts_of_other_adds() {
    for seed in 0..300 {
        let steps = random_steps(seed, 4);
        let (is_left, has_escaped) = play(Leaf::Element, &steps);
        assert!(is_left || !has_escaped, "{steps:?}");
    }
}
