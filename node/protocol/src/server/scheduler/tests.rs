//! The shares that writers and background work get, in virtual time.

use std::iter;
use std::time::Duration;

use super::{Cost, Decision, Demand, MAX_COMPACTION_LAG, MAX_WAITING, Scheduler, Time, Token};

fn at(ms: u64) -> Time {
    Time::at(Duration::from_millis(ms))
}

fn write(rows: usize, token: u64, lag: u8) -> Demand {
    Demand {
        connection: 0,
        cost: Cost::of_rows(rows),
        is_background: false,
        tokens: vec![Token(token)],
        lag,
        limit: at(5_000),
    }
}

fn background(rows: usize) -> Demand {
    Demand {
        is_background: true,
        ..write(rows, 0, 0)
    }
}

fn queued(scheduler: &mut Scheduler, count: u64, demand: &Demand) {
    (0..count).for_each(|ticket| scheduler.push(at(0), ticket, demand.clone()));
}

fn begun(scheduler: &mut Scheduler, ms: u64) -> Vec<u64> {
    let decided = iter::from_fn(|| scheduler.poll(at(ms)));
    decided
        .filter_map(|(ticket, decision)| (decision == Decision::Begin).then_some(ticket))
        .collect()
}

#[test]
fn each_level_of_lag_halves_a_heavy_writer_and_never_delays_a_light_writer() {
    for lag in 1..=MAX_COMPACTION_LAG {
        let mut scheduler = Scheduler::default();
        queued(&mut scheduler, 3_000, &write(25, 0, lag));
        begun(&mut scheduler, 0);
        let mut rows = 0_usize;
        for ms in (10..=1_000).step_by(10) {
            scheduler.push(at(ms), 10_000 + ms, write(1, 1, lag));
            let begun = begun(&mut scheduler, ms);
            assert!(begun.contains(&(10_000 + ms)));
            rows += 25 * (begun.len() - 1);
        }
        assert!(rows.abs_diff(128_000 >> lag) <= 25, "{rows} at {lag}");
    }
}

#[test]
fn a_small_write_stays_behind_its_clients_batches_to_the_same_key() {
    let mut scheduler = Scheduler::default();
    queued(&mut scheduler, 3, &write(100, 0, MAX_COMPACTION_LAG));
    scheduler.push(at(0), 3, write(1, 0, 0));
    scheduler.push(
        at(0),
        4,
        Demand {
            connection: 1,
            ..write(1, 0, 0)
        },
    );
    let order = Vec::from_iter((0..4_000).flat_map(|ms| begun(&mut scheduler, ms)));
    assert_eq!(order, [0, 4, 1, 2, 3]);
    assert!(scheduler.flows.is_empty() && scheduler.keys.is_empty());
    assert_eq!(scheduler.poll_timeout(), None);
}

#[test]
fn background_work_alone_never_waits() {
    let mut scheduler = Scheduler::default();
    queued(&mut scheduler, 100, &background(1_000));
    assert_eq!(begun(&mut scheduler, 0).len(), 100);
}

#[test]
fn only_background_work_beside_live_traffic_gives_way() {
    let mut scheduler = Scheduler::default();
    scheduler.push(at(0), 0, background(1));
    scheduler.begin_live(at(0));
    scheduler.push(at(0), 1, write(1, 1, 0));
    scheduler.push(at(0), 2, background(1));
    assert_eq!(begun(&mut scheduler, 0), [0, 1, 2]);
    let gives_way = [0, 1, 2].map(|ticket| scheduler.gives_way(ticket));
    assert_eq!(gives_way, [false, false, true]);
}

#[test]
fn background_work_takes_the_gaps_of_live_traffic_and_otherwise_a_small_share() {
    for (has_gaps, expected) in [(true, 1_500..2_100), (false, 19..22)] {
        let mut scheduler = Scheduler::default();
        scheduler.begin_live(at(0));
        queued(&mut scheduler, 3_000, &background(50));
        let mut count = 0;
        for ms in 0..1_000 {
            if has_gaps {
                scheduler.handle_end(at(ms), u64::MAX, true);
            }
            let begun = begun(&mut scheduler, ms);
            assert!(begun.len() <= 2);
            count += begun.len();
            scheduler.begin_live(at(ms));
            for ticket in begun {
                scheduler.handle_end(at(ms), ticket, false);
            }
        }
        assert!(expected.contains(&count), "{count}");
    }
}

#[test]
fn at_its_limit_a_paced_write_is_refused_and_background_work_begins() {
    for (demand, expected) in [
        (write(1_000, 0, MAX_COMPACTION_LAG), 1),
        (background(1_000), 10),
    ] {
        let mut scheduler = Scheduler::default();
        scheduler.begin_live(at(0));
        queued(
            &mut scheduler,
            10,
            &Demand {
                limit: at(1),
                ..demand
            },
        );
        assert_eq!(begun(&mut scheduler, 1).len(), expected);
        assert!(scheduler.is_empty());
    }
}

#[test]
fn a_full_queue_refuses_only_operations_that_would_wait() {
    let mut scheduler = Scheduler::default();
    queued(
        &mut scheduler,
        10 * MAX_WAITING as u64,
        &write(1_000, 0, MAX_COMPACTION_LAG),
    );
    scheduler.push(at(0), 99_999, write(1, 1, MAX_COMPACTION_LAG));
    assert_eq!(begun(&mut scheduler, 0), [0, 99_999]);
    assert_eq!(scheduler.waiting.len(), MAX_WAITING);
}
