//! Of the owners that get writes with the same condition, only one applies its write.

use std::time::Duration;

use bytes::Bytes;

use super::ring_changes::begin_to_leave;
use crdt::Context;
use protocol::coordinator::{ClientOperation, OperationError, OperationResult};
use protocol::vnode::{Action, Command, Rejected};
use protocol::vnode_manager::{VnodeManagerConfig, WriteError};
use ring::change::Phase;
use ring::{ClusterId, NodeId, QBits, Region, ReplicaCount, Zone};
use simulator::rings::of_zones;
use simulator::step_cluster::{StepCluster, put};

/// Returns `n` owners whose start is long ago.
fn owners(n: u8) -> StepCluster {
    started_long_ago(StepCluster::new(n.into(), n, VnodeManagerConfig::default()))
}

fn started_long_ago(mut cluster: StepCluster) -> StepCluster {
    cluster.advance(3);
    cluster
}

/// Returns a put that requires that its key is missing.
fn create(cluster: &StepCluster, key: &str, sequence: u64) -> Command {
    let (value, operation) = (Action::Put(Bytes::new()), put(sequence).operation);
    let mut command = Command::single(cluster.prefix(key), value, Context::default(), operation);
    command.targets[0].only_if_current = true;
    command
}

/// Creates a key at the replica of an owner. The write does not reach the other owners.
fn create_unsent(cluster: &mut StepCluster, owner: NodeId, key: &str, sequence: u64) {
    let command = create(cluster, key, sequence);
    cluster.write_at(owner, command, false).unwrap();
}

/// Creates a key through a coordinator. Returns how long the answer has taken.
fn coordinate(
    cluster: &mut StepCluster,
    owner: NodeId,
    (key, sequence): (&str, u64),
    w: u8,
) -> Result<Duration, OperationError> {
    let begun = cluster.now().time;
    let mut operation = cluster.operation(create(cluster, key, sequence), w, 0, false);
    if let ClientOperation::Write(write) = &mut operation {
        write.deadline = begun.after(Duration::from_secs(5));
    }
    let OperationResult::Written(result) = cluster.operate(owner, operation) else {
        panic!("the result is not that of a write");
    };
    result.map(|_| cluster.now().time.since(begun))
}

const NOT_CURRENT: Result<Duration, OperationError> =
    Err(OperationError::Rejected(Rejected::NotCurrent));

#[test]
fn a_returning_owner_sees_the_write_that_its_substitute_has_in_flight() {
    for (substitute, w) in [(1, 1), (1, 2), (2, 1), (2, 2)] {
        let mut cluster = owners(3);
        let owners @ [first, ..] = cluster.nodes::<3>();
        cluster.cut(first);
        create_unsent(&mut cluster, owners[substitute], "k", 1);
        cluster.heal();
        cluster.restart(first);
        assert_eq!(coordinate(&mut cluster, first, ("k", 2), w), NOT_CURRENT);
        // The substitute had found the first owner absent, and still has clients.
        create_unsent(&mut cluster, first, "other", 3);
        let late = coordinate(&mut cluster, owners[substitute], ("other", 4), w);
        assert_eq!(late, NOT_CURRENT);
    }
}

#[test]
fn one_of_the_owners_that_ask_at_once_passes_the_condition() {
    for n in 1..=5 {
        let mut cluster = owners(n);
        let nodes = 1..=u64::from(n);
        for round in 0..3 {
            let key = round.to_string();
            let write = |node| (NodeId(node), create(&cluster, &key, 10 * round + node));
            let writes = Vec::from_iter(nodes.clone().map(write));
            let results = cluster.write_at_once(writes);
            let losers = results.into_iter().map(Result::err);
            let lost = Some(WriteError::Rejected(Rejected::NotCurrent));
            let expected = nodes.clone().map(|place| lost.filter(|_| place > 1));
            assert_eq!(Vec::from_iter(losers), Vec::from_iter(expected), "n = {n}");
        }
    }
}

#[test]
fn an_owner_that_has_just_started_waits_for_its_connections() {
    let mut cluster = owners(3);
    let [first, second, _] = cluster.nodes();
    cluster.cut_link(first, second);
    cluster.restart(first);
    let write = (first, create(&cluster, "k", 1));
    assert_eq!(cluster.write_at_once([write]), []);
}

#[test]
fn an_owner_waits_for_its_connection_to_one_that_has_just_asked_for_consent() {
    let mut cluster = owners(3);
    let [first, second, _] = cluster.nodes();
    cluster.cut_calls(second, first);
    create_unsent(&mut cluster, second, "other", 1);
    create_unsent(&mut cluster, first, "k", 2);
    let write = (second, create(&cluster, "k", 3));
    assert_eq!(cluster.write_at_once([write]), []);
}

#[test]
fn the_last_write_of_an_owner_that_has_stopped_is_fetched_from_a_third_one() {
    let mut cluster = owners(3);
    let [first, second, _] = cluster.nodes();
    coordinate(&mut cluster, second, ("other", 1), 2).unwrap();
    coordinate(&mut cluster, first, ("another", 2), 2).unwrap();
    cluster.cut_link(first, second);
    coordinate(&mut cluster, first, ("k", 3), 2).unwrap();
    cluster.kill(first);
    assert_eq!(coordinate(&mut cluster, second, ("k", 4), 1), NOT_CURRENT);
}

#[test]
fn a_steady_coordinator_and_plain_writes_ask_nobody() {
    let mut cluster = owners(3);
    let [first, second, _] = cluster.nodes();
    create_unsent(&mut cluster, first, "other", 1);
    cluster.take_bytes();
    cluster.write_at(second, put(2), false).unwrap();
    create_unsent(&mut cluster, first, "another", 3);
    assert_eq!(cluster.take_bytes(), 0);
}

#[test]
fn no_write_waits_for_an_owner_that_is_cut_off_or_killed() {
    for fault in [StepCluster::cut, StepCluster::kill] {
        let mut cluster = owners(3);
        let [first, second, _] = cluster.nodes();
        fault(&mut cluster, first);
        let took = coordinate(&mut cluster, second, ("k", 1), 2);
        assert_eq!(took, Ok(Duration::ZERO));
    }
}

#[test]
fn only_one_write_waits_for_an_owner_that_hangs() {
    let mut cluster = owners(3);
    let [first, second, _] = cluster.nodes();
    cluster.freeze(first);
    assert!(coordinate(&mut cluster, second, ("k", 1), 2).unwrap() > Duration::ZERO);
    let took = coordinate(&mut cluster, second, ("other", 2), 2);
    assert_eq!(took, Ok(Duration::ZERO));
}

#[test]
fn no_write_waits_for_an_owner_that_has_hung_for_the_grace_of_its_clients() {
    let mut cluster = owners(3);
    let [first, second, _] = cluster.nodes();
    cluster.freeze(first);
    cluster.advance_only(second, 1);
    let took = coordinate(&mut cluster, second, ("k", 1), 2);
    assert_eq!(took, Ok(Duration::ZERO));
}

#[test]
fn owners_need_consents_again_after_a_cut() {
    let mut cluster = owners(3);
    let [first, second, _] = cluster.nodes();
    cluster.cut(first);
    create_unsent(&mut cluster, first, "a", 1);
    create_unsent(&mut cluster, second, "b", 2);
    cluster.heal();
    cluster.advance(1);
    // This write makes the first owner probe the others.
    create_unsent(&mut cluster, first, "c", 3);
    create_unsent(&mut cluster, second, "k", 4);
    assert_eq!(coordinate(&mut cluster, first, ("k", 5), 1), NOT_CURRENT);
}

#[test]
fn an_old_and_a_new_owner_need_consents_while_the_ring_changes() {
    let mut cluster = started_long_ago(StepCluster::new(4, 3, VnodeManagerConfig::default()));
    let [leaver, _, _, new] = cluster.nodes();
    create_unsent(&mut cluster, leaver, "other", 1);
    let newest = begin_to_leave(&mut cluster, leaver);
    cluster.run_phase(Phase::Fill(newest)).unwrap();
    let writes = [(leaver, 2), (new, 3)].map(|(node, id)| (node, create(&cluster, "k", id)));
    let results = cluster.write_at_once(writes);
    assert!(matches!(results[..], [Ok(_), Err(_)]), "{results:?}");
}

#[test]
fn no_consent_is_needed_from_another_region() {
    let regions = ["east", "east", "east", "west", "west", "west"].into_iter();
    let zones = regions.map(|name| Zone::default().in_region(Region::new(name).unwrap()));
    let n = ReplicaCount::DEFAULT;
    let ring = of_zones(ClusterId(1), zones, QBits::new(0).unwrap(), n);
    let mut cluster = started_long_ago(StepCluster::on_ring(6, ring, vec![n]));
    cluster.take_link_bytes();
    let writes = [1, 2].map(|node| (NodeId(node), create(&cluster, "k", node)));
    let results = cluster.write_at_once(writes);
    assert!(matches!(results[..], [Ok(_), Err(_)]), "{results:?}");
    assert_eq!(cluster.take_link_bytes(), 0);
}
