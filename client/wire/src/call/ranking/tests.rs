//! Tests of the order in which nodes are asked.

use super::{Access, Duration, FIRST_PROBE, LONGEST_PROBE, NodeId, Ranking, SHORTEST_STALL};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);

fn at(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn ordered(ranking: &Ranking, ms: u64, access: Access) -> [u64; 3] {
    let mut nodes = [1, 2, 3].map(NodeId);
    match access {
        Access::Read => ranking.order_for_read(at(ms), &mut nodes),
        Access::Write => ranking.order_for_write(at(ms), false, &mut nodes),
    }
    nodes.map(|node| node.0)
}

/// Node 1 has answered once, in 40 ms, and the other two in 2 ms.
fn one_is_slow(access: Access) -> Ranking {
    let mut ranking = Ranking::default();
    for (node, ms) in [(1, 40), (2, 2), (3, 2)] {
        let request = ranking.handle_sent(at(0), NodeId(node), access);
        let measured = ranking.latencies(access);
        measured.handle_answer(at(ms), NodeId(node), request);
    }
    ranking
}

#[test]
fn a_node_that_hangs_on_reads_is_asked_last_for_writes_too() {
    let mut ranking = Ranking::default();
    ranking.handle_sent(at(0), NodeId(1), Access::Read);
    assert_eq!(ordered(&ranking, 100, Access::Write), [1, 2, 3]);
    assert_eq!(ordered(&ranking, 1_000, Access::Write), [2, 3, 1]);
    assert_eq!(ordered(&ranking, 1_000, Access::Read), [2, 3, 1]);
}

#[test]
fn a_node_is_stuck_if_it_answers_nothing_for_several_times_the_usual_latency() {
    let mut ranking = Ranking::default();
    let node = NodeId(1);
    let stuck_at = ranking.stuck_at(node, at(100));
    assert_eq!(stuck_at, at(100) + 3 * super::LONGEST);
    for _ in 0..100 {
        let request = ranking.handle_sent(at(0), node, Access::Write);
        let writes = ranking.latencies(Access::Write);
        writes.handle_answer(at(30), node, request);
    }
    // All of the hundred answers came within the 32 ms of their bucket.
    let patience = 3 * Duration::from_micros(32_768);
    assert_eq!(ranking.stuck_at(node, at(100)), at(100) + patience);
    // An answer to any other request counts too.
    ranking.handle_answer(at(170), node);
    assert_eq!(ranking.stuck_at(node, at(100)), at(170) + patience);
}

#[test]
fn a_short_pause_makes_no_node_stuck_however_fast_writes_are() {
    let mut ranking = Ranking::default();
    for _ in 0..100 {
        let request = ranking.handle_sent(at(0), NodeId(1), Access::Write);
        let writes = ranking.latencies(Access::Write);
        writes.handle_answer(at(1), NodeId(1), request);
    }
    let stuck_at = ranking.stuck_at(NodeId(1), at(9));
    assert_eq!(stuck_at, at(9) + SHORTEST_STALL);
}

#[test]
fn writes_without_affinity_move_away_from_a_slow_first_owner() {
    let ranking = one_is_slow(Access::Write);
    assert_eq!(ordered(&ranking, 100, Access::Write), [2, 3, 1]);
    let mut nodes = [1, 2, 3].map(NodeId);
    ranking.order_for_write(at(100), true, &mut nodes);
    assert_eq!(nodes.map(|node| node.0), [1, 2, 3]);
    let later = ordered(&ranking, 9_000, Access::Write);
    assert_eq!(later, [1, 2, 3], "the first owner is tried again");
}

#[test]
fn reads_prefer_a_faster_node_and_writes_their_first_owner() {
    let ranking = one_is_slow(Access::Read);
    assert_eq!(ordered(&ranking, 100, Access::Read), [2, 3, 1]);
    assert_eq!(ordered(&ranking, 100, Access::Write), [1, 2, 3]);
}

#[test]
fn a_failing_node_is_asked_after_one_that_hangs() {
    let mut ranking = Ranking::default();
    ranking.handle_failure(A);
    ranking.handle_sent(at(0), B, Access::Read);
    for access in [Access::Read, Access::Write] {
        assert_eq!(ordered(&ranking, 1_000, access), [3, 2, 1]);
    }
}

fn by_health(ranking: &Ranking) -> [NodeId; 3] {
    let mut nodes = [A, B, C];
    ranking.order(&mut nodes);
    nodes
}

#[test]
fn a_failing_node_is_asked_last_until_a_probe_succeeds() {
    let mut ranking = Ranking::default();
    assert_eq!(ranking.handle_failure(A), Some(FIRST_PROBE));
    assert_eq!(by_health(&ranking), [B, C, A]);
    assert_eq!(ranking.handle_probe(at(0), A, true), None);
    assert_eq!(by_health(&ranking), [A, B, C]);
}

#[test]
fn there_is_one_probe_at_a_time_after_ever_longer_pauses() {
    let mut ranking = Ranking::default();
    let mut pause = ranking.handle_failure(A);
    assert_eq!(ranking.handle_failure(A), None, "a probe is pending");
    let mut pauses = Vec::new();
    while let Some(next) = pause.filter(|_| pauses.len() < 8) {
        pauses.push(next);
        pause = ranking.handle_probe(at(0), A, false);
    }
    assert!(
        pauses
            .windows(2)
            .all(|pair| pair[0] < pair[1] || pair[1] == LONGEST_PROBE)
    );
    assert_eq!(pauses.last(), Some(&LONGEST_PROBE));
}

#[test]
fn only_a_successful_call_shortens_the_pause_again() {
    let mut ranking = Ranking::default();
    ranking.handle_failure(A);
    ranking.handle_probe(at(0), A, true);
    assert_eq!(ranking.handle_failure(A), Some(FIRST_PROBE * 2));
    ranking.handle_success(at(0), A);
    assert_eq!(by_health(&ranking), [A, B, C]);
    assert_eq!(ranking.handle_failure(A), Some(FIRST_PROBE));
}

#[test]
fn probing_ends_when_a_call_succeeds() {
    let mut ranking = Ranking::default();
    ranking.handle_failure(A);
    ranking.handle_success(at(0), A);
    assert_eq!(ranking.handle_probe(at(0), A, false), None);
    assert!(ranking.handle_failure(A) > Some(Duration::ZERO));
}

#[test]
fn a_stuck_node_is_asked_last_before_its_answer_is_overdue() {
    let mut ranking = Ranking::default();
    ranking.handle_stuck(at(50), A);
    assert_eq!(ordered(&ranking, 60, Access::Write), [2, 3, 1]);
    assert_eq!(ordered(&ranking, 1_050, Access::Write), [1, 2, 3]);
    ranking.handle_answer(at(70), A);
    assert_eq!(ordered(&ranking, 80, Access::Write), [1, 2, 3]);
}
