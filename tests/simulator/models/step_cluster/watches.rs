//! Watches: what goes wrong without each rule, and what journals and waiting polls cost.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::ring_changes::begin_to_leave;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::disk_space::Room;
use protocol::keys::{Bounds, RowKey};
use protocol::messages::{
    KeyUpdate, PeerRequest, Poll, PollAnswer, PollScope, Refusal, Shape, Start,
};
use protocol::mutants::{Mutant, assert_catches};
use protocol::storage::Table;
use protocol::vnode::{Action, Command};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::change::Phase;
use ring::{BucketId, NodeId};
use simulator::step_cluster::{StepCluster, put};
use store::Engine;
use wire::Durability;

/// A consumer of the bucket of all keys. Its copy has the number of versions of each row.
struct Watcher {
    start: Start,
    rows: Bounds,
    shape: Shape,
    r: u8,
    durability: Durability,
    needs_current_owner: bool,
    keep_ms: u64,
    copy: BTreeMap<RowKey, usize>,
}

impl Watcher {
    fn new() -> Self {
        Self {
            start: Start::Snapshot,
            rows: (Vec::new(), vec![u8::MAX]),
            shape: Shape::Row(Leaf::Value),
            r: 2,
            durability: Durability::Wal,
            needs_current_owner: false,
            keep_ms: 3_600_000,
            copy: BTreeMap::new(),
        }
    }

    fn send(&self, cluster: &mut StepCluster, node: NodeId, wait: Option<Duration>) -> u64 {
        let poll = Poll {
            vnode: cluster.vnode(),
            scope: PollScope {
                bucket: BucketId(1),
                rows: self.rows.clone(),
            },
            shape: self.shape,
            start: self.start.clone(),
            covers: Default::default(),
            r: self.r,
            durability: self.durability,
            needs_current_owner: self.needs_current_owner,
            keep_ms: self.keep_ms,
            wait_until: wait.map(|wait| cluster.now().time.after(wait)),
            patience: Duration::from_secs(1),
        };
        cluster.poll(node, poll)
    }

    /// Polls once. Returns whether it has caught up.
    fn step(&mut self, cluster: &mut StepCluster, node: NodeId) -> Result<bool, PollAnswer> {
        let ticket = self.send(cluster, node, None);
        loop {
            match cluster.polled(ticket) {
                Some(answer) => return self.take(answer.unwrap()),
                None => cluster.advance_in_steps(1, 100),
            }
        }
    }

    fn take(&mut self, answer: PollAnswer) -> Result<bool, PollAnswer> {
        let PollAnswer::Page(page) = answer else {
            return Err(answer);
        };
        for update in page.updates {
            match &update {
                KeyUpdate::Whole(key, _) | KeyUpdate::Cleared(key) => {
                    self.copy.retain(|row, _| !row.is_of(key))
                }
                KeyUpdate::Part(row, _) => drop(self.copy.remove(row)),
                KeyUpdate::TooLarge(key) => panic!("{key:?} is small"),
            }
            if let KeyUpdate::Whole(_, rows) | KeyUpdate::Part(_, rows) = update {
                let rows = rows
                    .into_iter()
                    .map(|(key, row)| (key, row.versions().len()));
                self.copy.extend(rows.filter(|(_, versions)| *versions > 0));
            }
        }
        let is_caught_up = page.position.is_caught_up();
        self.start = Start::At(page.position);
        Ok(is_caught_up)
    }

    /// Polls until it has caught up. Returns how many rows it has then.
    fn follow(&mut self, cluster: &mut StepCluster, node: NodeId) -> Result<usize, PollAnswer> {
        while !self.step(cluster, node)? {}
        Ok(self.copy.len())
    }
}

/// Returns nodes whose pages have two keys.
fn config() -> VnodeManagerConfig {
    let mut config = VnodeManagerConfig::default();
    config.limits.rows_per_page = 1;
    config.limits.rows_cleared_singly = 2;
    config
}

/// Returns three owners, and a watcher that has caught up at the first one.
fn watched(watcher: Watcher) -> (StepCluster, [NodeId; 3], Watcher) {
    let mut cluster = StepCluster::new(3, 3, config());
    let mut watcher = watcher;
    cluster.advance(3);
    let nodes = cluster.nodes();
    assert_eq!(watcher.follow(&mut cluster, nodes[0]), Ok(0));
    cluster.advance(3);
    (cluster, nodes, watcher)
}

#[test]
fn a_watch_of_a_synced_bucket_shows_only_what_r_owners_have_synced() {
    for resumed in [[0, 1], [1, 2]] {
        assert_catches(Mutant::WatchShowsUnsynced, || {
            let (mut cluster, nodes, mut watcher) = watched(Watcher {
                durability: Durability::Synced,
                ..Watcher::new()
            });
            nodes.iter().for_each(|&node| cluster.stall_disk(node));
            cluster.put(nodes[0], "k").unwrap();
            let ticket = watcher.send(&mut cluster, nodes[0], None);
            for owner in resumed {
                cluster.advance_in_steps(2, 100);
                if cluster.polled(ticket).is_some() {
                    return false;
                }
                cluster.resume_disk(nodes[owner]);
            }
            cluster.advance_in_steps(1, 1);
            let answer = cluster.polled(ticket).unwrap().unwrap();
            watcher.take(answer) == Ok(true) && watcher.copy.len() == 1
        });
    }
}

fn alone() -> Watcher {
    Watcher {
        r: 1,
        ..Watcher::new()
    }
}

fn fill(cluster: &mut StepCluster, node: NodeId, keys: impl IntoIterator<Item = u32>) {
    keys.into_iter()
        .for_each(|key| cluster.put(node, &key.to_string()).unwrap());
}

#[test]
fn an_event_that_arrives_after_a_later_one_is_not_skipped() {
    assert_catches(Mutant::HighestCounterSeen, || {
        let (mut cluster, [a, b, _], mut watcher) = watched(alone());
        fill(&mut cluster, a, 0..1);
        let later = cluster.write(a, 1, Action::Put(Bytes::new()));
        cluster.ask(a, b, PeerRequest::Replicate(later));
        assert_eq!(watcher.follow(&mut cluster, b), Ok(1));
        cluster.advance(3);
        watcher.follow(&mut cluster, b) == Ok(2)
    });
}

#[test]
fn an_owner_that_lacks_what_was_shown_does_not_answer() {
    assert_catches(Mutant::OwnerBehindServes, || {
        let (mut cluster, [a, b, _], mut watcher) = watched(alone());
        fill(&mut cluster, a, 0..1);
        assert_eq!(watcher.follow(&mut cluster, a), Ok(1));
        watcher.step(&mut cluster, b) == Err(PollAnswer::Behind)
    });
}

#[test]
fn a_state_that_is_newer_than_its_page_does_not_step_back() {
    assert_catches(Mutant::ShownForgotten, || {
        let (mut cluster, [a, b, _], mut watcher) = watched(alone());
        fill(&mut cluster, a, 0..2);
        cluster.advance(3);
        // The first page names two keys, and shows the sibling of one that only a has.
        fill(&mut cluster, a, 0..1);
        watcher.step(&mut cluster, a).unwrap();
        assert!(watcher.copy.values().any(|&versions| versions == 2));
        watcher.step(&mut cluster, b) == Err(PollAnswer::Behind)
    });
}

#[test]
fn the_loss_of_the_owner_that_answered_resets_nothing() {
    assert_catches(Mutant::ShownUnconfirmed, || {
        let (mut cluster, [a, b, c], mut watcher) = watched(Watcher::new());
        fill(&mut cluster, a, 0..1);
        assert_eq!(watcher.follow(&mut cluster, a), Ok(1));
        cluster.cut(a);
        cluster.advance(3);
        [b, c]
            .iter()
            .all(|&node| watcher.follow(&mut cluster, node) == Ok(1))
    });
}

#[test]
fn an_owner_that_is_cut_off_shows_nothing_new() {
    let (mut cluster, [a, ..], mut watcher) = watched(Watcher::new());
    cluster.cut(a);
    fill(&mut cluster, a, 0..1);
    let unconfirmed = PollAnswer::Unconfirmed {
        holding: 1,
        required: 2,
    };
    assert_eq!(watcher.step(&mut cluster, a), Err(unconfirmed));
}

#[test]
fn an_owner_that_is_being_refilled_gives_no_snapshot() {
    assert_catches(Mutant::PolledWhileSyncing, || {
        let (mut cluster, [a, _, c], _) = watched(alone());
        fill(&mut cluster, a, 0..5);
        cluster.advance(20);
        cluster.replace_disk(c);
        alone().follow(&mut cluster, c) == Err(PollAnswer::CatchingUp)
    });
}

#[test]
fn a_refilled_owner_continues_a_cursor_with_the_journals_of_the_others() {
    for mutant in [Mutant::SyncCountsAsJournaled, Mutant::JournalNotCopied] {
        assert_catches(mutant, || {
            let (mut cluster, [a, _, c], mut watcher) = watched(Watcher::new());
            fill(&mut cluster, a, 0..5);
            cluster.advance(20);
            // Its own subscription comes before the rows, as that of a running watch may.
            cluster.replace_disk(c);
            Watcher {
                keep_ms: 7_200_000,
                ..Watcher::new()
            }
            .follow(&mut cluster, a)
            .unwrap();
            cluster.advance(20);
            watcher.follow(&mut cluster, c) == Ok(5)
        });
    }
}

#[test]
fn the_only_owner_hands_its_journal_over_before_it_leaves() {
    assert_catches(Mutant::JournalNotCopied, || {
        let mut cluster = StepCluster::new(2, 1, config());
        let mut watcher = alone();
        let [old, new] = cluster.nodes();
        cluster.advance(3);
        watcher.follow(&mut cluster, old).unwrap();
        fill(&mut cluster, old, 0..5);
        cluster.advance(20);
        let newest = begin_to_leave(&mut cluster, old);
        assert!(cluster.run_phase(Phase::Fill(newest)).is_some());
        cluster.cut(old);
        watcher.follow(&mut cluster, new) == Ok(5)
    });
}

#[test]
fn every_owner_keeps_the_journal_also_across_a_restart() {
    assert_catches(Mutant::SubscriptionNotSpread, || {
        let (mut cluster, [a, b, _], mut watcher) = watched(Watcher::new());
        fill(&mut cluster, a, 0..5);
        cluster.advance(20);
        cluster.cut(a);
        cluster.restart(b);
        watcher.follow(&mut cluster, b) == Ok(5)
    });
}

#[test]
fn a_cursor_lasts_as_long_as_was_asked_and_then_meets_a_gap() {
    assert_catches(Mutant::RetentionUnnoticed, || {
        let brief = || Watcher {
            keep_ms: 20_000,
            ..Watcher::new()
        };
        let (mut cluster, [a, ..], mut other) = watched(brief());
        let paused = || Watcher {
            start: other.start.clone(),
            ..brief()
        };
        let mut in_time = paused();
        let mut late = paused();
        fill(&mut cluster, a, 0..5);
        cluster.advance(16);
        assert_eq!(in_time.follow(&mut cluster, a), Ok(5));
        for _ in 0..3 {
            cluster.advance(5);
            other.follow(&mut cluster, a).unwrap();
        }
        late.follow(&mut cluster, a) == Err(PollAnswer::Gap)
    });
}

#[test]
fn a_key_that_changes_behind_the_snapshot_arrives_after_it() {
    assert_catches(Mutant::ClockAfterSnapshot, || {
        let (mut cluster, [a, ..], _) = watched(Watcher::new());
        fill(&mut cluster, a, 1..6);
        let mut watcher = Watcher::new();
        assert_eq!(watcher.step(&mut cluster, a), Ok(false));
        fill(&mut cluster, a, 0..1);
        watcher.follow(&mut cluster, a) == Ok(6)
    });
}

#[test]
fn a_key_ahead_of_an_older_cursor_is_removed_from_the_copy() {
    let (mut cluster, [a, ..], _) = watched(Watcher::new());
    fill(&mut cluster, a, 0..4);
    cluster.put(a, "k").unwrap();
    let mut watcher = Watcher::new();
    watcher.step(&mut cluster, a).unwrap();
    let saved = watcher.start.clone();
    assert_eq!(watcher.follow(&mut cluster, a), Ok(5));
    cluster.write(a, 1, Action::Clear(Some(Leaf::Value)));
    watcher.start = saved;
    assert_eq!(watcher.follow(&mut cluster, a), Ok(4));
}

#[test]
fn concurrent_adds_survive_a_large_clear() {
    assert_catches(Mutant::ClearTakenForDelete, || {
        let sets = Watcher {
            shape: Shape::Collection,
            ..alone()
        };
        let (mut cluster, [a, b, _], mut watcher) = watched(sets);
        let add = |elements: std::ops::Range<u8>| {
            Action::Update(
                Leaf::Element,
                elements
                    .map(|element| (vec![element].into(), Update::Add))
                    .collect(),
            )
        };
        cluster.write(a, 1, add(0..10));
        cluster.advance(3);
        cluster.write(b, 2, add(10..15));
        assert_eq!(watcher.follow(&mut cluster, b), Ok(15));
        cluster.write(a, 3, Action::Clear(Some(Leaf::Element)));
        cluster.advance(3);
        watcher.follow(&mut cluster, b) == Ok(5)
    });
}

#[test]
fn an_expiry_arrives_within_seconds_also_after_a_restart() {
    assert_catches(Mutant::SilentExpiry, || {
        [false, true].into_iter().all(|restarts| {
            let (mut cluster, nodes, mut watcher) = watched(Watcher::new());
            let expiring = Command {
                ttl_ms: Some(20_000),
                ..put(1)
            };
            cluster.write_at(nodes[0], expiring, false).unwrap();
            assert_eq!(watcher.follow(&mut cluster, nodes[0]), Ok(1));
            cluster.advance(10);
            nodes
                .iter()
                .filter(|_| restarts)
                .for_each(|&node| cluster.restart(node));
            cluster.advance(13);
            watcher.follow(&mut cluster, nodes[0]) == Ok(0)
        })
    });
}

#[test]
fn the_event_log_does_not_continue_a_cursor_whose_subscription_has_ended() {
    let mut cluster = StepCluster::new(3, 3, config());
    let mut watcher = Watcher {
        keep_ms: 1_000,
        ..Watcher::new()
    };
    let [a, _, c] = cluster.nodes();
    cluster.advance(3);
    cluster.cut(c);
    let expiring = Command {
        ttl_ms: Some(200_000),
        ..put(1)
    };
    cluster.write_at(a, expiring, false).unwrap();
    assert_eq!(watcher.follow(&mut cluster, a), Ok(1));
    cluster.advance(150);
    cluster
        .nodes::<3>()
        .into_iter()
        .for_each(|node| cluster.restart(node));
    cluster.advance(150);
    assert_ne!(watcher.follow(&mut cluster, a), Ok(1));
}

#[test]
fn a_waiting_poll_is_woken_only_by_its_keys_and_keeps_no_vnode_awake() {
    let (mut cluster, [a, ..], mut watcher) = watched(Watcher::new());
    let key = cluster.prefix("k");
    watcher.rows = (key.as_bytes().to_vec(), key.end());
    let ticket = watcher.send(&mut cluster, a, Some(Duration::from_secs(30)));
    fill(&mut cluster, a, 0..5);
    cluster.advance(25);
    assert_eq!(
        (cluster.polled(ticket), cluster.manager(a).awake().count()),
        (None, 0)
    );
    cluster.advance(6);
    assert_eq!(
        watcher.take(cluster.polled(ticket).unwrap().unwrap()),
        Ok(true)
    );
    let Start::At(position) = &watcher.start else {
        unreachable!()
    };
    assert_eq!(&position.shown, cluster.clock(a).unwrap().dots());

    let ticket = watcher.send(&mut cluster, a, Some(Duration::from_secs(30)));
    cluster.put(a, "k").unwrap();
    assert_eq!(
        watcher.take(cluster.polled(ticket).unwrap().unwrap()),
        Ok(true)
    );
    assert_eq!(watcher.copy.len(), 1);
}

#[test]
fn a_journal_leaves_nothing_behind_when_its_watchers_have_gone_or_its_bucket() {
    for is_dropped in [false, true] {
        let keep_ms = if is_dropped { 3_600_000 } else { 20_000 };
        let (mut cluster, nodes, watcher) = watched(Watcher {
            keep_ms,
            ..Watcher::new()
        });
        let before = cluster.engine(nodes[0]).statistics().rows_of(Table::Meta);
        fill(&mut cluster, nodes[0], 0..50);
        cluster.advance(10);
        assert!(cluster.manager(nodes[1]).watch_counts().journal_bytes > 50 * 50);
        if is_dropped {
            nodes.iter().for_each(|&node| cluster.drop_bucket(node));
            let ticket = watcher.send(&mut cluster, nodes[0], None);
            assert_eq!(cluster.polled(ticket), Some(Err(Refusal::Dropped)));
        }
        // Each key has a row, and an entry in the index of its bucket.
        let keys = if is_dropped { 0 } else { 50 };
        cluster.advance(40);
        for node in nodes {
            assert_eq!(cluster.manager(node).watch_counts().journals, 0);
            assert_eq!(
                cluster.engine(node).statistics().rows_of(Table::Meta),
                before - 1 + keys as u64
            );
            assert_eq!(cluster.rows(node).len(), keys);
        }
    }
}

#[test]
fn a_journal_is_cut_at_the_cap_and_its_watcher_is_told() {
    let mut config = config();
    config.limits.event_log_bytes = 20_000;
    let mut cluster = StepCluster::new(3, 3, config);
    let mut watcher = Watcher::new();
    let [a, ..] = cluster.nodes::<3>();
    cluster.advance(3);
    watcher.follow(&mut cluster, a).unwrap();
    for round in 0..50 {
        fill(&mut cluster, a, 10 * round..10 * (round + 1));
        cluster.advance(1);
        let logs = cluster.manager(a).log_usage();
        let journals = cluster.manager(a).watch_counts();
        assert!(journals.journal_bytes <= logs.limit - logs.bytes && logs.cut_vnodes == 0);
    }
    assert!(cluster.manager(a).watch_counts().journal_cuts > 0);
    assert_eq!(watcher.follow(&mut cluster, a), Err(PollAnswer::Gap));
}

#[test]
fn the_first_caught_up_covers_the_writes_that_an_owner_has_missed() {
    for (needs_current_owner, rows) in [(false, 0), (true, 1)] {
        let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
        let [a, _, c] = cluster.nodes();
        cluster.advance(5);
        cluster.cut(c);
        cluster.coordinate(a, put(1), 2, 0, false).unwrap();
        cluster.restart(c);
        cluster.heal();
        let mut watcher = Watcher {
            needs_current_owner,
            ..Watcher::new()
        };
        assert_eq!(watcher.follow(&mut cluster, c), Ok(rows));
    }
}

#[test]
fn a_watcher_leaves_an_owner_whose_disk_is_full_or_that_is_cut_off() {
    for is_full in [true, false] {
        let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
        let [a, _, sick] = cluster.nodes();
        cluster.advance(5);
        let mut watcher = Watcher {
            needs_current_owner: true,
            ..Watcher::new()
        };
        assert_eq!(watcher.follow(&mut cluster, sick), Ok(0));
        let waiting = watcher.send(&mut cluster, sick, Some(Duration::from_secs(30)));
        match is_full {
            true => cluster.set_room(sick, Room::Scarce),
            false => cluster.cut(sick),
        }
        cluster.coordinate(a, put(1), 2, 0, false).unwrap();
        cluster.advance(6);
        assert_eq!(cluster.polled(waiting), Some(Ok(PollAnswer::Lagging)));
        assert_eq!(watcher.follow(&mut cluster, sick), Err(PollAnswer::Lagging));
        assert_eq!(watcher.follow(&mut cluster, a), Ok(1));
    }
}
