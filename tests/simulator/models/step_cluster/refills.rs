//! Refills that take many steps: what happens to counters meanwhile, pauses, and progress.

use fastrand::Rng;

use super::ring_changes::begin_to_leave;
use crdt::Clock;
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, counter};
use protocol::coordinator::OperationError;
use protocol::keys::KeyPrefix;
use protocol::messages::{PeerReply, PeerRequest, Pull};
use protocol::vnode::{Action, Command, Policies};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::change::Phase;
use ring::{BucketId, NodeId, Token};
use simulator::step_cluster::{StepCluster, command};
use wire::Refill;

const COUNTERS: usize = 8;

/// Counters, and the values that a caller expects of them.
struct Counters {
    cluster: StepCluster,
    expected: [i128; COUNTERS],
    sent: Vec<Command>,
    random: Rng,
}

impl Counters {
    fn change(&mut self, coordinator: NodeId) {
        let index = self.random.usize(..COUNTERS);
        let (action, value) = match self.random.i64(0..6) {
            0 if coordinator != NodeId(3) => (Action::Clear(None), 0),
            amount => (
                Action::Increment(amount + 1),
                self.expected[index] + i128::from(amount + 1),
            ),
        };
        let mut command = command(self.sent.len() as u64 + 1, action);
        command.targets[0].prefix = self.cluster.prefix(&index.to_string());
        self.sent.push(command.clone());
        // Owners refuse a total that builds on an attempt which they lack, and pull that attempt.
        let is_acknowledged = (0..3).any(|age_ms| {
            let attempt = Command {
                age_ms,
                ..command.clone()
            };
            let mut written = self
                .cluster
                .coordinate(coordinator, attempt.clone(), 2, 0, false);
            if written == Err(OperationError::Lagging) {
                written = self.cluster.coordinate(NodeId(1), attempt, 2, 0, false);
            }
            written.is_ok()
        });
        assert!(is_acknowledged, "{command:?}");
        self.expected[index] = value;
    }

    /// Repeats an earlier increment at a replica, which may apply it again or refuse it.
    fn repeat(&mut self, node: NodeId) {
        let command = self.random.choice(&self.sent).unwrap().clone();
        if matches!(command.targets[0].edits[0].action, Action::Increment(_)) {
            let command = Command {
                age_ms: 1,
                ..command
            };
            self.cluster.write_at(node, command, false).ok();
        }
    }

    fn values(&mut self, node: NodeId) -> [i128; COUNTERS] {
        std::array::from_fn(|index| {
            let rows = self.cluster.read(node, &index.to_string()).unwrap().rows;
            let shares = rows.iter().filter(|keyed| keyed.key.leaf() == Leaf::Share);
            counter::value(shares.map(|keyed| &keyed.row)).unwrap()
        })
    }
}

#[test]
fn counters_stay_right_through_a_refill_with_resets_folds_and_duplicate_attempts() {
    for seed in 0..24 {
        let mut counters = Counters {
            cluster: with_small_pages(3),
            expected: [0; COUNTERS],
            sent: Vec::new(),
            random: Rng::with_seed(seed),
        };
        let all @ [_, second, lost] = [1, 2, 3].map(NodeId);
        (0..30).for_each(|turn| counters.change(all[turn % 3]));
        // The shares of the ended actor are folded before, during or after the refill.
        counters.cluster.restart(second);
        counters.cluster.advance(7 + seed);
        counters.cluster.replace_disk(lost);
        let mut turns_in_refill = 0;
        for turn in 0..60 {
            counters.cluster.advance_in_steps(1, 100);
            counters.change(all[turn % 3]);
            counters.repeat(lost);
            if seed % 4 == 0 && turn == 8 {
                counters.cluster.restart(lost);
            }
            turns_in_refill += usize::from(progress(&counters.cluster, lost).is_some());
        }
        assert!(turns_in_refill > 5, "seed {seed}");
        counters.cluster.advance_in_steps(300, 100);
        for node in all {
            assert_eq!(counters.values(node), counters.expected, "seed {seed}");
        }
    }
}

#[test]
fn a_transfer_slows_down_while_compactions_lag_but_does_not_stop() {
    let mut cluster = with_small_pages(4);
    let [leaver, owner, _, new] = cluster.nodes();
    load(&mut cluster, owner);
    cluster.set_compaction_lag(new, true);
    let newest = begin_to_leave(&mut cluster, leaver);
    cluster.begin_phase(Phase::Fill(newest));
    cluster.advance_in_steps(500, 10);
    let pages = progress(&cluster, new).expect("a transfer").rows;
    assert!((5..=21).contains(&pages), "{pages} pages in five seconds");
    cluster.set_compaction_lag(new, false);
    cluster.advance_in_steps(500, 10);
    assert!(cluster.rows(new).len() as u64 > 4 * pages);
}

#[test]
fn a_pause_stops_the_pages_and_lets_the_log_be_trimmed() {
    let mut cluster = with_small_pages(4);
    let [leaver, owner, _, new] = cluster.nodes();
    load(&mut cluster, owner);
    let newest = begin_to_leave(&mut cluster, leaver);
    cluster.begin_phase(Phase::Fill(newest));
    cluster.advance_in_steps(20, 100);
    set_paused(&mut cluster, true);
    cluster.advance_in_steps(20, 100);
    let paused = progress(&cluster, new).unwrap();
    assert!(paused.is_paused && paused.rows < ROWS, "{paused:?}");
    for key in 0..100 {
        cluster.put(owner, &format!("later {key}")).unwrap();
    }
    cluster.advance(30);
    let later = progress(&cluster, new).unwrap();
    assert_eq!((later.rows, later.stalled_seconds), (paused.rows, 0));
    for node in [owner, new] {
        assert_eq!(cluster.manager(node).log_usage().bytes, 0);
    }
    set_paused(&mut cluster, false);
    assert!(cluster.run_phase(Phase::Fill(newest)).is_some());
    assert_eq!(cluster.rows(new).len(), cluster.rows(owner).len());
}

#[test]
fn a_refill_reports_its_progress_and_continues_after_a_long_cut() {
    let mut cluster = with_small_pages(3);
    let [owner, _, lost] = cluster.nodes();
    load(&mut cluster, owner);
    cluster.replace_disk(lost);
    cluster.advance_in_steps(50, 100);
    let refill = progress(&cluster, lost).unwrap();
    let rows_left = refill.parts_left * ROWS / Refill::PARTS_PER_VNODE;
    assert!((refill.rows + rows_left).abs_diff(ROWS) <= 2, "{refill:?}");
    assert!(refill.rows_per_second > 0 && refill.parts_per_second > 0);
    cluster.cut(lost);
    cluster.advance(200);
    let stalled = progress(&cluster, lost).unwrap();
    assert!(stalled.stalled_seconds > 120 && stalled.rows_per_second == 0);
    assert!(stalled.parts_left <= refill.parts_left);
    assert_eq!(cluster.clock(lost).unwrap().size().beyond_bases, 0);
    cluster.heal();
    cluster.advance_in_steps(300, 100);
    assert_eq!(progress(&cluster, lost), None);
    assert_eq!(cluster.rows(lost), cluster.rows(owner));
}

#[test]
fn a_node_with_clients_sends_a_backlog_in_small_parts() {
    let mut config = VnodeManagerConfig::default();
    config.limits.events_per_pull = 80;
    let mut cluster = StepCluster::new(3, 3, config);
    cluster.advance(3);
    let [owner, asker, away] = cluster.nodes();
    cluster.cut(away);
    load(&mut cluster, owner);
    let events_sent = |cluster: &mut StepCluster, wanted: usize| {
        let mut want = DotSet::default();
        for dot in cluster.clock(owner).unwrap().dots().iter().take(wanted) {
            want.insert(dot);
        }
        let pull = Pull {
            vnode: cluster.vnode(),
            incarnation: 0,
            want,
            have: Clock::default(),
            need: None,
        };
        match cluster.ask(asker, owner, PeerRequest::Pull(pull)) {
            Some(PeerReply::Pulled(pulled)) => pulled.bundle.events.len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(events_sent(&mut cluster, 200), 80);
    cluster.read(owner, "key").unwrap();
    assert_eq!(events_sent(&mut cluster, 200), 10);
    assert_eq!(
        events_sent(&mut cluster, 80),
        80,
        "a confirmation needs all"
    );
}

fn with_small_pages(nodes: u64) -> StepCluster {
    let mut config = VnodeManagerConfig::default();
    config.limits.rows_per_page = 1;
    let mut cluster = StepCluster::new(nodes, 3, config);
    cluster.advance(3);
    cluster
}

const ROWS: u64 = 200;

/// Writes counters with evenly spread tokens, whose order is not that of their events.
fn load(cluster: &mut StepCluster, owner: NodeId) {
    let (_, last) = cluster
        .vnode()
        .partition
        .range(cluster.ring().layout().q_bits());
    for row in 0..ROWS {
        let mut increment = command(row + 1, Action::Increment(1));
        let token = Token(last.0 / ROWS * (row * 77 % ROWS));
        increment.targets[0].prefix = KeyPrefix::new(3, token, BucketId(1), b"counter", b"");
        cluster.write_at(owner, increment, false).unwrap();
    }
    cluster.advance(15);
}

fn progress(cluster: &StepCluster, node: NodeId) -> Option<Refill> {
    cluster.manager(node).refill(cluster.now().time)
}

fn set_paused(cluster: &mut StepCluster, is_ring_paused: bool) {
    cluster.set_policies(Policies {
        is_ring_paused,
        ..Policies::default()
    });
}
