//! Tests suspicions in all orders, and the verdicts they lead to.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::{prop_assert_eq, proptest};

use super::super::config::DetectorConfig;
use super::super::suspicion::{Level, Suspicion};
use super::{Verdicts, quorum, suspicion_timeout};
use crate::id::NodeId;
use crate::membership::{Incarnation, MemberState};

const SUBJECT: NodeId = NodeId(100);

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn suspicion(observer: u64, sequence: u64) -> Suspicion {
    Suspicion {
        subject: SUBJECT,
        incarnation: Incarnation::at(1),
        observer: NodeId(observer),
        sequence,
        level: Level::of_phi(9.0),
        age: Duration::ZERO,
    }
}

/// Returns the verdicts after the reports have arrived at their seconds, judged every second, and
/// the second at which the subject was declared down.
fn verdict(reports: &[(u64, Suspicion)], until: u64) -> (Verdicts, Option<u64>) {
    let config = DetectorConfig::default();
    let mut verdicts = Verdicts::default();
    let mut down = None;
    for second in 0..=until {
        for (_, report) in reports.iter().filter(|(when, _)| *when == second) {
            verdicts.handle_suspicion(at(second), report);
        }
        verdicts.expire(at(second), &config);
        let state = verdicts.judge(at(second), SUBJECT, 8, &config);
        if state == Some(MemberState::Down) {
            down = Some(second);
        }
    }
    (verdicts, down)
}

#[test]
fn a_member_is_down_when_more_than_half_of_its_observers_agree() {
    assert_eq!([1, 2, 3, 7, 8].map(quorum), [1, 2, 2, 4, 5]);
    let four: Vec<_> = (0..4).map(|observer| (0, suspicion(observer, 1))).collect();
    let (verdicts, down) = verdict(&four, 29);
    assert_eq!(
        (verdicts.state(SUBJECT), down),
        (MemberState::Suspect, None)
    );
    let five: Vec<_> = (0..5).map(|observer| (0, suspicion(observer, 1))).collect();
    assert_eq!(verdict(&five, 29).1, Some(3));
    let all: Vec<_> = (0..8).map(|observer| (0, suspicion(observer, 1))).collect();
    assert_eq!(verdict(&all, 29).1, Some(1));
}

#[test]
fn a_repeated_suspicion_counts_as_one_observer() {
    let reports: Vec<_> = (0..60)
        .map(|second| (second, suspicion(1, second)))
        .collect();
    let (verdicts, down) = verdict(&reports, 59);
    assert_eq!(
        (verdicts.state(SUBJECT), down),
        (MemberState::Suspect, None)
    );
}

#[test]
fn suspicions_that_are_far_apart_do_not_add_up() {
    let reports: Vec<_> = (0..8).map(|n| (n * 31, suspicion(n, 1))).collect();
    assert_eq!(verdict(&reports, 300).1, None);
}

#[test]
fn a_suspicion_ends_when_it_is_withdrawn_or_expires() {
    let back = Suspicion {
        level: Level::NONE,
        ..suspicion(1, 2)
    };
    let (verdicts, _) = verdict(&[(0, suspicion(1, 1)), (5, back)], 6);
    assert_eq!(verdicts.state(SUBJECT), MemberState::Alive);
    let (verdicts, _) = verdict(&[(0, suspicion(1, 1))], 29);
    assert_eq!(verdicts.state(SUBJECT), MemberState::Suspect);
    let (verdicts, _) = verdict(&[(0, suspicion(1, 1))], 33);
    assert_eq!(verdicts.state(SUBJECT), MemberState::Alive);
    assert_eq!(verdicts.subjects().count(), 0);
}

#[test]
fn a_verdict_stands_until_a_higher_incarnation_refutes_it() {
    let all: Vec<_> = (0..8).map(|observer| (0, suspicion(observer, 1))).collect();
    let (mut verdicts, _) = verdict(&all, 3_600);
    assert_eq!(verdicts.state(SUBJECT), MemberState::Down);
    assert_eq!(verdicts.evidence(at(3_600), SUBJECT).len(), 8);
    assert_eq!(verdicts.handle_alive(SUBJECT, Incarnation::at(1)), None);
    let refuted = Incarnation::at(1).refute(Incarnation::at(1));
    assert_eq!(
        verdicts.handle_alive(SUBJECT, refuted),
        Some(MemberState::Down)
    );
    assert_eq!(verdicts.state(SUBJECT), MemberState::Alive);
}

#[test]
fn a_member_that_is_down_has_something_to_refute_after_all_have_withdrawn() {
    let all: Vec<_> = (0..8).map(|observer| (0, suspicion(observer, 1))).collect();
    let (mut verdicts, _) = verdict(&all, 60);
    for observer in 0..8 {
        let withdrawal = Suspicion {
            level: Level::NONE,
            ..suspicion(observer, 2)
        };
        verdicts.handle_suspicion(at(61), &withdrawal);
    }
    assert_eq!(verdicts.state(SUBJECT), MemberState::Down);
    assert!(!verdicts.evidence(at(61), SUBJECT).is_empty());
}

#[test]
fn a_higher_incarnation_ends_earlier_suspicions() {
    let mut verdicts = Verdicts::default();
    let later = Suspicion {
        incarnation: Incarnation::at(2),
        ..suspicion(1, 1)
    };
    assert!(verdicts.handle_suspicion(at(0), &later));
    assert!(!verdicts.handle_suspicion(at(0), &suspicion(2, 9)));
    assert_eq!(verdicts.evidence(at(0), SUBJECT).len(), 1);
}

#[test]
fn a_new_node_reaches_the_verdict_from_old_suspicions() {
    let all: Vec<_> = (0..8).map(|observer| (0, suspicion(observer, 1))).collect();
    let (verdicts, _) = verdict(&all, 600);
    let config = DetectorConfig::default();
    let mut joiner = Verdicts::default();
    for report in verdicts.evidence(at(600), SUBJECT) {
        joiner.handle_suspicion(at(5), &report);
    }
    let state = joiner.judge(at(5), SUBJECT, 8, &config);
    // The new node's clock starts after the suspicions, so the shortest timeout has passed.
    assert_eq!(state, Some(MemberState::Down));
}

#[test]
fn the_suspicion_timeout_shrinks_with_every_observer_that_agrees() {
    let config = DetectorConfig::default();
    let waits: Vec<Duration> = (1..=8).map(|n| suspicion_timeout(n, 8, &config)).collect();
    assert_eq!(waits.first(), Some(&config.suspicion_max));
    assert_eq!(waits.last(), Some(&config.suspicion_min));
    assert!(waits.is_sorted_by(|a, b| a > b));
    assert_eq!(suspicion_timeout(1, 1, &config), config.suspicion_min);
    assert_eq!(suspicion_timeout(1, 0, &config), config.suspicion_min);
}

proptest! {
    #[test]
    fn the_order_of_suspicions_does_not_matter(
        reports in vec((0_u64..4, 0_u64..4, 0_u64..3, 0_u8..3), 0..20),
        seed in 0_u64..1_000,
    ) {
        // An observer never sends different reports with the same sequence.
        let reports: Vec<Suspicion> = reports
            .into_iter()
            .map(|(observer, sequence, boot, _)| Suspicion {
                incarnation: Incarnation::at(boot),
                level: Level::from(u8::from(sequence % 2 == 0) * 18),
                ..suspicion(observer, sequence)
            })
            .collect();
        let mut shuffled = reports.clone();
        fastrand::Rng::with_seed(seed).shuffle(&mut shuffled);
        let all = |reports: &[Suspicion]| {
            let mut verdicts = Verdicts::default();
            for report in reports.iter().chain(reports) {
                verdicts.handle_suspicion(at(50), report);
            }
            verdicts.evidence(at(50), SUBJECT)
        };
        prop_assert_eq!(all(&reports), all(&shuffled));
    }
}
