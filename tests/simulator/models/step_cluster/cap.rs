//! The cap on the event log: an owner that stays down costs the others a bounded amount of space,
//! and gets everything when it returns.

use bytes::Bytes;

use crdt::OpId;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, counter};
use protocol::disk_space::Room;
use protocol::messages::{Absorb, PeerReply, PeerRequest, PullKey};
use protocol::mutants::{Mutant, assert_catches};
use protocol::retries::RetryWindow;
use protocol::storage::Table;
use protocol::vnode::{Action, Command, Limits};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command, dots_of, increment};
use store::Engine;
use wire::{Durability, Finished};

/// The cap: about 100 entries.
const CAP: u64 = 20_000;

#[test]
fn log_and_records_stay_small_and_the_owner_that_returns_gets_writes_and_deletes() {
    let mut cluster = capped(3);
    let [a, b, c] = cluster.nodes();
    cluster.put(a, "k").unwrap();
    cluster.advance(10);
    cluster.cut(c);
    cluster.write(a, 1, Action::Clear(Some(Leaf::Value)));
    fill(&mut cluster, &[a, b], 30);
    for node in [a, b] {
        let usage = cluster.manager(node).log_usage();
        let stored = cluster.engine(node).statistics();
        assert!(usage.bytes <= CAP && usage.cut_vnodes == 1, "{usage:?}");
        assert!(stored.rows_of(Table::Dotlog) + stored.rows_of(Table::Records) < 300);
    }
    heal(&mut cluster, &[a, b, c]);
    assert!(cluster.read(c, "k").unwrap().rows.is_empty());
}

#[test]
fn an_owner_that_cannot_vote_without_truncated_events_reports_that() {
    let ring = capped(3).ring().clone();
    let mut cluster = StepCluster::with_strong_keys(3, ring, config());
    let [a, _, c] = cluster.nodes();
    let vnode = cluster.vnode();
    let is_reported = |cluster: &StepCluster| {
        let replica = cluster.manager(c);
        replica.recovers_votes(replica.vnode(vnode).unwrap())
    };
    cluster.cut(c);
    fill(&mut cluster, &[a], 10);
    cluster.put(a, "k").unwrap();
    assert!(!is_reported(&cluster));
    cluster.heal();
    cluster.pull_strong(c, a, "k");
    assert!(is_reported(&cluster));
    cluster.advance(40);
    assert!(!is_reported(&cluster));
}

#[test]
fn the_only_owner_that_is_left_cuts_its_log_too() {
    let mut cluster = capped(2);
    let [a, b] = cluster.nodes();
    cluster.cut(b);
    fill(&mut cluster, &[a], 10);
    assert!(cluster.manager(a).log_usage().bytes <= CAP);
    heal(&mut cluster, &[a, b]);
}

#[test]
fn a_disk_that_fills_up_keeps_the_log_for_full_owners_that_a_majority_needs() {
    for (full_peers, cut_vnodes) in [(1, 1), (2, 0)] {
        let mut config = config();
        config.limits.event_log_bytes = 100 * CAP;
        let mut cluster = StepCluster::new(3, 3, config);
        let owners: [NodeId; 3] = cluster.nodes();
        for &peer in &owners[1..=full_peers] {
            cluster.set_room(peer, Room::Scarce);
        }
        fill(&mut cluster, &owners[..1], 20);
        cluster.set_free_bytes(owners[0], 5 * CAP);
        cluster.advance(20);
        let usage = cluster.manager(owners[0]).log_usage();
        assert_eq!(usage.cut_vnodes, cut_vnodes, "{usage:?}");
    }
}

#[test]
fn full_owners_cannot_make_a_log_grow_beyond_the_configured_limit() {
    for (room, cut_vnodes) in [(Room::Ample, 1), (Room::Scarce, 0)] {
        let mut cluster = capped(3);
        let [a, b, c] = cluster.nodes();
        cluster.set_room(b, Room::Scarce);
        cluster.set_room(c, Room::Scarce);
        (0..1_000).for_each(|key| cluster.put(a, &key.to_string()).unwrap());
        // Without room for new data, the log has stopped growing.
        cluster.set_room(a, room);
        cluster.advance(30);
        assert_eq!(cluster.manager(a).log_usage().cut_vnodes, cut_vnodes);
        for owner in [a, b, c] {
            cluster.set_room(owner, Room::Ample);
        }
        heal(&mut cluster, &[a, b, c]);
    }
}

#[test]
fn a_majority_that_answers_need_not_copy_the_vnode_for_a_few_events() {
    assert_catches(Mutant::MajorityCopiesForFewEvents, || {
        let mut cluster = capped(3);
        let [a, b, c] = cluster.nodes();
        cluster.set_room(b, Room::Scarce);
        cluster.set_room(c, Room::Scarce);
        (0..200).for_each(|key| cluster.put(a, &key.to_string()).unwrap());
        cluster.advance(30);
        let usage = cluster.manager(a).log_usage();
        usage.bytes > CAP && usage.cut_vnodes == 0
    });
}

#[test]
fn both_sides_of_a_partition_cut_their_logs_and_copy_from_each_other() {
    let mut cluster = capped(3);
    let [a, b, c] = cluster.nodes();
    cluster.put(a, "k").unwrap();
    cluster.advance(10);
    cluster.cut(c);
    cluster.write(c, 1, Action::Clear(Some(Leaf::Value)));
    fill(&mut cluster, &[a, c], 10);
    assert!(
        [a, b, c]
            .iter()
            .all(|&node| cluster.manager(node).log_usage().cut_vnodes == 1)
    );
    heal(&mut cluster, &[a, b, c]);
    assert_eq!(cluster.rows(b).len(), 2 * 10 * 50);
}

#[test]
fn owners_that_keep_up_are_not_left_behind_by_a_burst() {
    let mut cluster = capped(3);
    let nodes: [NodeId; 3] = cluster.nodes();
    for round in 0..20 {
        (0..300).for_each(|key| cluster.put(nodes[0], &format!("{round}-{key}")).unwrap());
        cluster.advance(1);
        assert!(
            nodes
                .iter()
                .all(|&node| cluster.manager(node).log_usage().cut_vnodes == 0)
        );
    }
}

#[test]
fn an_increment_that_the_owner_applied_before_it_died_counts_once() {
    assert_catches(Mutant::CapDropsRetryRecord, || {
        let mut cluster = capped(3);
        let [a, b, c] = cluster.nodes();
        cluster.cut(c);
        // Uses up the space for spare records.
        fill(&mut cluster, &[a], 3);
        cluster.write_at(c, increment(1), false).unwrap();
        cluster.write_at(a, retry(increment(1)), false).unwrap();
        fill(&mut cluster, &[a], 10);
        cluster.restart(a);
        cluster.advance(20);
        heal(&mut cluster, &[a, b, c]);
        counts_once(&mut cluster, c)
    });
}

#[test]
fn the_record_of_a_retry_stays_also_in_a_vnode_that_is_short_of_room_for_records() {
    let mut config = config();
    config.limits.records = 4;
    // The first try fits into the log, and no record is spare.
    config.limits.event_log_bytes = 560;
    let mut cluster = StepCluster::new(3, 3, config);
    let [a, b, c] = cluster.nodes();
    cluster.advance(3);
    cluster.cut(c);
    cluster.write_at(c, increment(1), false).unwrap();
    cluster.write_at(a, retry(increment(1)), false).unwrap();
    add_elements(&mut cluster, a, 2);
    cluster.advance(30);
    assert_eq!(cluster.manager(a).log_usage().cut_vnodes, 1);
    heal(&mut cluster, &[a, b, c]);
    assert!(counts_once(&mut cluster, c));
}

#[test]
fn a_value_that_the_owner_applied_before_it_died_stays_deleted() {
    assert_catches(Mutant::CapDropsRetryRecord, || {
        let mut cluster = capped(3);
        let [a, b, c] = cluster.nodes();
        let put = command(1, Action::Put(Bytes::from_static(b"v")));
        cluster.cut(c);
        // Uses up the space for spare records.
        fill(&mut cluster, &[a], 3);
        cluster.write_at(c, put.clone(), false).unwrap();
        cluster.write_at(a, retry(put), false).unwrap();
        cluster.write(a, 2, Action::Clear(Some(Leaf::Value)));
        fill(&mut cluster, &[a], 10);
        heal(&mut cluster, &[a, b, c]);
        cluster.read(b, "k").unwrap().rows.is_empty()
    });
}

#[test]
fn a_retry_that_a_stand_in_delivers_late_counts_once() {
    assert_catches(Mutant::RecordsExpireDuringAbsence, || {
        let mut cluster = StepCluster::new(5, 3, config());
        let [a, _, _, stand_in, _] = cluster.nodes();
        cluster.advance(5);
        cluster.cut(stand_in);
        cluster.advance(10);
        cluster.write_at(a, increment(1), false).unwrap();
        let written = cluster.write_at(stand_in, retry(increment(1)), true);
        let dot = dots_of(&written.unwrap())[0];
        cluster.advance(60);
        cluster.heal();
        cluster.advance(40);
        assert!(cluster.has_seen(a, dot));
        assert_eq!(cluster.engine(a).statistics().rows_of(Table::Records), 0);
        counts_once(&mut cluster, a)
    });
}

#[test]
fn so_does_one_from_a_stand_in_that_shares_no_vnode_with_the_owner() {
    assert_catches(Mutant::OnlyPeersAreMissed, || {
        let mut cluster = StepCluster::new(2, 1, config());
        let [owner, stand_in] = cluster.nodes();
        let mut write = increment(1);
        write.targets[0].prefix = cluster.prefix("k");
        cluster.advance(5);
        cluster.cut(stand_in);
        cluster.notice_absence(owner, true);
        cluster.write_at(owner, write.clone(), false).unwrap();
        let written = cluster.write_at(stand_in, retry(write), true);
        let dot = dots_of(&written.unwrap())[0];
        cluster.advance(60);
        cluster.heal();
        cluster.advance(5);
        cluster.notice_absence(owner, false);
        cluster.advance(40);
        assert!(cluster.has_seen(owner, dot));
        let stored = cluster.engine(owner).statistics();
        assert_eq!(stored.rows_of(Table::Records), 0);
        counts_once(&mut cluster, owner)
    });
}

#[test]
fn a_retry_at_an_isolated_owner_counts_once_after_the_log_was_cut() {
    assert_catches(Mutant::RecordsExpireDuringAbsence, || {
        let mut cluster = capped(3);
        let [a, b, c] = cluster.nodes();
        cluster.cut(c);
        cluster.advance(10);
        cluster.write_at(a, increment(1), false).unwrap();
        cluster.write_at(c, retry(increment(1)), false).unwrap();
        // These fill the log, and leave few records.
        for sequence in 2..12 {
            add_elements(&mut cluster, a, sequence);
            add_elements(&mut cluster, c, sequence + 100);
            cluster.advance(2);
        }
        assert_eq!(cluster.manager(a).log_usage().cut_vnodes, 1);
        cluster.advance(20);
        heal(&mut cluster, &[a, b, c]);
        counts_once(&mut cluster, c)
    });
}

#[test]
fn a_truncated_first_attempt_counts_once_although_only_a_later_total_survives_its_disk() {
    for (isolated, restarts) in (0..3).flat_map(|owner| [(owner, false), (owner, true)]) {
        assert_catches(Mutant::ShareHidesCutIncrements, || {
            let mut cluster = capped(3);
            let mut owners: [NodeId; 3] = cluster.nodes();
            owners.rotate_left(isolated);
            let [a, b, _] = owners;
            cluster.cut(a);
            cluster.advance(10);
            cluster.write_at(a, increment(1), false).unwrap();
            cluster.write_at(b, retry(increment(1)), false).unwrap();
            for sequence in 10..20 {
                add_elements(&mut cluster, a, sequence);
                cluster.advance(2);
            }
            assert_eq!(cluster.manager(a).log_usage().cut_vnodes, 1);
            cluster.write_at(a, increment(2), false).unwrap();
            if restarts {
                cluster.restart(a);
                cluster.advance(2);
            }
            cluster.heal();
            copy_key(&mut cluster, a, b);
            cluster.replace_disk(a);
            cluster.advance(40);
            let rows = cluster.read(b, "k").unwrap().rows;
            counter::value(rows.iter().map(|keyed| &keyed.row)) == Ok(2)
        });
    }
}

#[test]
fn later_writes_do_not_displace_the_record_of_a_first_attempt() {
    let mut cluster = capped(3);
    let [a, b, c] = cluster.nodes();
    cluster.cut(c);
    cluster.advance(10);
    cluster.write_at(a, increment(1), false).unwrap();
    cluster.write_at(c, retry(increment(1)), false).unwrap();
    fill(&mut cluster, &[a, c], 20);
    heal(&mut cluster, &[a, b, c]);
    assert!(counts_once(&mut cluster, c));
}

#[test]
fn the_space_for_operation_ids_is_reported_as_it_fills() {
    let mut cluster = capped(3);
    let [a, b, c] = cluster.nodes();
    fill(&mut cluster, &[a], 2);
    assert_eq!(cluster.manager(a).id_space_percent(), 0);
    cluster.cut(c);
    cluster.advance(10);
    let mut reported = Vec::new();
    for key in 0..400 {
        cluster.put(a, &key.to_string()).unwrap();
        reported.push(cluster.manager(a).id_space_percent());
    }
    assert!(
        reported.is_sorted() && reported.ends_with(&[100]),
        "{reported:?}"
    );
    assert!(reported.iter().any(|percent| (25..30).contains(percent)));
    heal(&mut cluster, &[a, b, c]);
    assert_eq!(cluster.manager(a).id_space_percent(), 0);
}

#[test]
fn finished_writes_leave_the_spare_records_to_later_retries() {
    let mut cluster = capped(3);
    let [a, b, c] = cluster.nodes();
    cluster.cut(c);
    for sequence in 1..=1_000 {
        let mut write = increment(sequence);
        write.targets[0].prefix = cluster.prefix("other");
        write.operation = OpId {
            client: 3,
            sequence,
        };
        write.finished = Some(Finished {
            start: 1,
            end: sequence,
        });
        cluster.write_at(a, write, false).unwrap();
        cluster.advance(u64::from(sequence % 50 == 0));
    }
    cluster.write_at(a, increment(1), false).unwrap();
    cluster.write_at(c, retry(increment(1)), false).unwrap();
    fill(&mut cluster, &[a, c], 10);
    heal(&mut cluster, &[a, b, c]);
    assert!(counts_once(&mut cluster, c));
}

#[test]
fn a_value_stays_deleted_after_the_coordinator_of_its_retry_has_lost_its_disk() {
    assert_catches(Mutant::RecordsExpireDuringAbsence, || {
        let mut config = config();
        config.limits.event_log_bytes = 200;
        config.limits.least_spare_records = Limits::default().least_spare_records;
        let mut cluster = StepCluster::new(3, 3, config);
        let [a, b, c] = cluster.nodes();
        cluster.advance(3);
        let put = command(1, Action::Put(Bytes::from_static(b"v")));
        cluster.cut(a);
        cluster.advance(10);
        cluster.write_at(b, retry(put.clone()), false).unwrap();
        cluster.write(b, 2, Action::Clear(Some(Leaf::Value)));
        cluster.advance(3);
        cluster.cut(c);
        cluster.replace_disk(b);
        cluster.reconnect(a);
        cluster.write_at(a, put, false).unwrap();
        fill(&mut cluster, &[a, c], 10);
        heal(&mut cluster, &[a, b, c]);
        cluster.read(b, "k").unwrap().rows.is_empty()
    });
}

#[test]
fn a_retried_value_stays_deleted_behind_thousands_of_unshared_rows_on_both_sides() {
    let mut cluster = capped(2);
    let [a, b] = cluster.nodes();
    let last = cluster.prefix("the last key");
    let of_last = |mut command: Command| {
        command.targets[0].prefix = last.clone();
        command
    };
    let put = of_last(command(1, Action::Put(Bytes::from_static(b"v"))));
    let delete = of_last(command(2, Action::Clear(Some(Leaf::Value))));
    cluster.cut(b);
    cluster.write_at(b, put.clone(), false).unwrap();
    cluster.write_at(a, retry(put), false).unwrap();
    cluster.write_at(a, delete, false).unwrap();
    for sequence in 10..100 {
        add_elements(&mut cluster, a, sequence);
        add_elements(&mut cluster, b, sequence + 100);
    }
    cluster.advance(20);
    heal(&mut cluster, &[a, b]);
    assert!(cluster.read(a, "the last key").unwrap().rows.is_empty());
}

#[test]
fn a_restock_on_both_sides_of_a_cut_is_sold_exactly_once() {
    assert_catches(Mutant::CapReleasesRights, || {
        let mut cluster = capped(3);
        let [a, b, c] = cluster.nodes();
        cluster.advance(5);
        cluster.cut(c);
        // Uses up the space for spare records.
        fill(&mut cluster, &[a], 3);
        let restock = command(1, Action::Bounded(30));
        cluster.write_at(a, restock.clone(), false).unwrap();
        cluster.write_at(c, retry(restock), false).unwrap();
        fill(&mut cluster, &[a], 10);
        cluster.restart(a);
        cluster.heal();
        cluster.advance(30);
        let orders = (100..190).zip([a, b, c].into_iter().cycle());
        let sales = orders.filter(|&(sequence, seller)| {
            let spend = command(sequence, Action::Bounded(-1));
            cluster.coordinate(seller, spend, 2, 0, false).is_ok()
        });
        sales.count() == 30
    });
}

#[test]
fn a_large_set_that_was_cleared_stays_empty() {
    let mut cluster = capped(3);
    let [a, b, c] = cluster.nodes();
    let elements = (0..200_u8).map(|element| Bytes::from(vec![element]));
    cluster.write(
        a,
        1,
        Action::each(Leaf::Element, elements.collect(), &Update::Add),
    );
    cluster.advance(10);
    cluster.cut(c);
    cluster.write(a, 2, Action::Clear(Some(Leaf::Element)));
    fill(&mut cluster, &[a], 10);
    heal(&mut cluster, &[a, b, c]);
    assert!(cluster.read(c, "k").unwrap().rows.is_empty());
}

/// Writes 50 events with one record.
fn add_elements(cluster: &mut StepCluster, owner: NodeId, sequence: u8) {
    let elements = (0..50_u8).map(|element| Bytes::from(vec![sequence, element]));
    let add = Action::each(Leaf::Element, elements.collect(), &Update::Add);
    let mut add = command(sequence.into(), add);
    add.targets[0].prefix = cluster.prefix("set");
    cluster.write_at(owner, add, false).unwrap();
}

/// Pulls a single key, without the time in which a full sync could begin.
fn copy_key(cluster: &mut StepCluster, from: NodeId, to: NodeId) {
    let vnode = cluster.vnode();
    let pull = PeerRequest::PullKey(PullKey {
        vnode,
        incarnation: 0,
        prefix: cluster.prefix("k"),
        have: cluster.clock(to).unwrap(),
    });
    let Some(PeerReply::Pulled(pulled)) = cluster.ask(to, from, pull) else {
        panic!("the pull was refused");
    };
    let absorb = PeerRequest::Absorb(Box::new(Absorb {
        vnode,
        durability: Durability::Wal,
        bundle: pulled.bundle,
    }));
    assert_eq!(cluster.ask(from, to, absorb), Some(PeerReply::Acked));
}

fn counts_once(cluster: &mut StepCluster, owner: NodeId) -> bool {
    let rows = cluster.read(owner, "k").unwrap().rows;
    counter::value(rows.iter().map(|keyed| &keyed.row)) == Ok(1)
}

fn config() -> VnodeManagerConfig {
    let mut config = VnodeManagerConfig::default();
    config.limits.event_log_bytes = CAP;
    config.limits.least_spare_records = 0;
    config.limits.retry_window = RetryWindow::of_milliseconds(1_000);
    config
}

pub(super) fn capped(owners: u8) -> StepCluster {
    let mut cluster = StepCluster::new(owners.into(), owners, config());
    cluster.advance(3);
    cluster
}

fn retry(command: Command) -> Command {
    Command {
        age_ms: 5,
        ..command
    }
}

/// Lets each of these owners write 50 new keys a second, and then lets the records expire.
pub(super) fn fill(cluster: &mut StepCluster, owners: &[NodeId], seconds: u64) {
    for second in 0..seconds {
        for (&owner, key) in owners
            .iter()
            .flat_map(|owner| std::iter::repeat(owner).zip(0..50))
        {
            cluster
                .put(owner, &format!("{owner}-{second}-{key}"))
                .unwrap();
        }
        cluster.advance(1);
    }
    cluster.advance(10);
}

/// Heals the cluster, and checks that its owners become equal and quiet.
fn heal(cluster: &mut StepCluster, owners: &[NodeId]) {
    cluster.heal();
    cluster.advance(40);
    for &owner in owners {
        assert_eq!(cluster.clock(owner), cluster.clock(owners[0]));
        assert!(cluster.rows(owner) == cluster.rows(owners[0]), "{owner}");
        let usage = cluster.manager(owner).log_usage();
        assert_eq!((usage.bytes, usage.cut_vnodes), (0, 0));
    }
}
