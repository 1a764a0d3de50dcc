//! Which time a node goes by when clocks are wrong.

use std::time::Duration;

use crate::node::replication::wall_clock::{Certainty, Moment, NodeId, Time, WallClock};

const START: u64 = 1_700_000_000_000;
const DAY: i64 = 24 * 3_600 * 1_000;

/// One of several nodes, whose wall clock is ahead of the right time.
struct Node {
    clock: WallClock,
    ahead: i64,
    /// Milliseconds since the start.
    now: u64,
}

impl Node {
    fn new(nodes: usize, ahead: i64) -> Self {
        let mut clock = WallClock::new(500, START - 60_000);
        clock.nodes = nodes;
        let now = 0;
        let mut node = Self { clock, ahead, now };
        node.corrected();
        node
    }

    /// Returns by how much the corrected clock is ahead of the right time.
    fn corrected(&mut self) -> i64 {
        let right = START + self.now;
        let now = Moment {
            time: Time::at(Duration::from_millis(self.now)),
            wall_ms: right.saturating_add_signed(self.ahead),
        };
        let wall_ms = self.clock.correct(now).wall_ms;
        i64::try_from(wall_ms).unwrap() - i64::try_from(right).unwrap()
    }

    /// Asks peers whose clocks are ahead by so much. Each takes 20 ms to answer.
    fn ask(&mut self, peers: &[(u64, i64)]) {
        for &(peer, ahead) in peers {
            let asked = Time::at(Duration::from_millis(self.now));
            let theirs = (START + self.now + 10).saturating_add_signed(ahead);
            self.now += 20;
            self.corrected();
            self.clock.observe(asked, NodeId(peer), theirs, None);
        }
    }

    /// Asks a peer until it counts as down.
    fn miss(&mut self, peer: u64) {
        (0..2).for_each(|_| self.clock.handle_silence(NodeId(peer)));
    }

    /// Returns by how many milliseconds the time that has certainly passed is behind the right
    /// time.
    fn behind(&mut self) -> i64 {
        self.corrected();
        let right = i64::try_from(START + self.now).unwrap();
        right - i64::try_from(self.clock.passed_ms()).unwrap()
    }
}

#[test]
fn a_node_a_day_ahead_or_behind_goes_by_the_clocks_of_the_others() {
    for ahead in [DAY, -DAY] {
        let mut node = Node::new(3, ahead);
        assert_eq!(node.corrected(), ahead);
        node.ask(&[(2, 3)]);
        assert_eq!(node.corrected(), ahead, "one of three may be wrong itself");
        node.ask(&[(3, 40)]);
        assert!((0..=50).contains(&node.corrected()));
    }
}

#[test]
fn nodes_that_are_right_do_not_follow_the_one_that_is_wrong() {
    let mut node = Node::new(3, 0);
    node.ask(&[(2, DAY), (3, 200)]);
    assert_eq!(node.corrected(), 0);
    let mut pair = Node::new(2, 0);
    pair.ask(&[(2, DAY)]);
    assert_eq!(pair.corrected(), 0);
}

#[test]
fn a_node_without_replies_cannot_tell_that_its_timestamps_are_ahead() {
    let mut node = Node::new(1, -DAY);
    assert!(!node.clock.are_most_heard());
    node.clock.nodes = 3;
    node.ask(&[(2, 0)]);
    assert!(node.clock.are_most_heard());
}

#[test]
fn no_answer_and_no_jump_of_the_clock_overflows() {
    let mut node = Node::new(3, 0);
    for wall_ms in [0, 1 << 48, i64::MAX.unsigned_abs(), u64::MAX] {
        for own in [0, START, u64::MAX] {
            let time = Time::at(Duration::from_millis(node.now));
            node.clock.correct(Moment { time, wall_ms: own });
            node.clock.observe(time, NodeId(2), wall_ms, Some(0));
            node.clock.observe(time, NodeId(3), wall_ms, None);
        }
    }
}

#[test]
fn nothing_expires_by_a_clock_that_most_nodes_do_not_confirm() {
    for nodes in [2, 3, 5] {
        let mut node = Node::new(nodes, DAY);
        assert_eq!(node.behind(), 60_000, "by the time of the last shutdown");
        node.now += 10_000;
        assert_eq!(node.behind(), 60_000);
        node.ask(&[(2, 0)]);
        assert!((0..=60_000).contains(&node.behind()), "{nodes} nodes");
    }
    let mut pair = Node::new(2, DAY);
    pair.ask(&[(2, 0)]);
    assert!(pair.behind().abs() <= 50, "by the slower of both clocks");
    let mut right = Node::new(3, 5);
    right.ask(&[(2, DAY), (3, 0)]);
    assert_eq!(right.behind(), -5);
    let mut alone = Node::new(1, 7);
    assert_eq!(alone.behind(), -7);
    let mut slow = Node::new(3, -DAY);
    assert_eq!(slow.behind(), DAY);
    slow.ask(&[(2, 0), (3, 0)]);
    assert!(slow.behind().abs() <= 50);
}

#[test]
fn a_difference_within_the_allowed_drift_is_not_corrected() {
    let mut node = Node::new(3, 499);
    node.ask(&[(2, 0), (3, 0)]);
    assert_eq!(node.corrected(), 499);
}

#[test]
fn a_clock_jump_is_corrected_while_no_peer_replies() {
    let mut node = Node::new(3, 5);
    node.ask(&[(2, 0), (3, 0)]);
    for ahead in [DAY, -DAY, 90_000] {
        node.now += 60_000;
        node.ahead = ahead;
        assert!((-50..=50).contains(&node.corrected()));
    }
    node.ahead = 7;
    assert_eq!(node.corrected(), 7, "a clock that is right again is used");
}

#[test]
fn less_than_half_of_the_nodes_prove_nothing() {
    let mut node = Node::new(5, DAY);
    node.ask(&[(2, 0), (3, 0)]);
    assert_eq!(node.corrected(), DAY);
    node.ask(&[(4, 0)]);
    assert!(node.corrected().abs() < 50);
}

#[test]
fn the_time_is_unknown_until_most_clocks_agree_or_no_peer_answers() {
    let mut node = Node::new(3, 0);
    assert_eq!(node.clock.certainty(), Certainty::Unknown);
    node.miss(2);
    assert_eq!(node.clock.certainty(), Certainty::Unknown);
    node.miss(3);
    assert_eq!(node.clock.certainty(), Certainty::Alone);
    node.ask(&[(2, 0)]);
    assert_eq!(node.clock.certainty(), Certainty::Agreed);
    assert_eq!(Node::new(1, DAY).clock.certainty(), Certainty::Agreed);
}

#[test]
fn a_region_that_is_cut_off_agrees_on_the_time_by_itself() {
    let mut node = Node::new(6, DAY);
    node.ask(&[(2, 0), (3, 0)]);
    (4..=6).for_each(|peer| node.miss(peer));
    assert_eq!(node.clock.certainty(), Certainty::Agreed);
    assert!(node.corrected().abs() < 50);
}

#[test]
fn a_tie_goes_to_the_clock_that_has_the_agreed_time_or_is_not_provably_slow() {
    let two = |ahead| {
        let mut node = Node::new(3, ahead);
        node.miss(3);
        node.ask(&[(2, 0)]);
        node
    };
    let mut ahead = two(DAY);
    assert_eq!(ahead.clock.certainty(), Certainty::Unknown);
    assert_eq!(ahead.clock.dispute(), Some((NodeId(2), DAY)));
    let (asked, right_ms) = (
        Time::at(Duration::from_millis(ahead.now)),
        START + ahead.now,
    );
    ahead
        .clock
        .observe(asked, NodeId(2), right_ms, Some(right_ms));
    for mut node in [ahead, two(-DAY)] {
        assert_eq!(node.clock.certainty(), Certainty::Agreed);
        assert!(node.corrected().abs() < 50 && node.clock.dispute().is_none());
    }
}

#[test]
fn the_agreed_time_outlasts_a_jump_with_only_one_peer() {
    let mut node = Node::new(3, 0);
    node.ask(&[(2, 0)]);
    node.ahead = DAY;
    node.ask(&[(2, 0)]);
    assert!(node.corrected().abs() < 50);
}

#[test]
fn a_clock_that_is_a_few_seconds_off_follows_its_only_peer_if_that_has_the_agreed_time() {
    for ahead in [700, 4_000, -4_000] {
        let mut node = Node::new(3, ahead);
        for _ in 0..3 {
            node.clock
                .observe(Time::default(), NodeId(2), START, Some(START));
            node.miss(3);
            assert_eq!(node.corrected(), 0, "{ahead} ms ahead");
        }
    }
}
