//! Deletes in a partition whose clocks have a gap, because an event was lost with a disk.

use bytes::Bytes;

use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use crdt::{Context, Row};
use protocol::messages::{PeerReply, PeerRequest, Replicate};
use protocol::storage::decode_row;
use protocol::vnode::{Action, Command, Vnode};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};

/// Fewer than any test makes.
const CLEARS: usize = 2;

fn add(elements: &[&'static str]) -> Action {
    let elements = elements.iter().copied().map(Bytes::from).collect();
    Action::each(Leaf::Element, elements, &Update::Add)
}

/// Returns owners that have a set with the elements after a lost one, and the lost write.
fn with_gap() -> (StepCluster, [NodeId; 3], Replicate) {
    let mut config = VnodeManagerConfig::default();
    config.limits.clears = CLEARS;
    config.limits.rows_cleared_singly = 1;
    config.limits.rows_per_operation = 4;
    let mut cluster = StepCluster::new(3, 3, config);
    let owners @ [first, ..] = cluster.nodes::<3>();
    cluster.advance(1);
    let lost = cluster.write(first, 1, add(&["lost"]));
    let later = command(2, add(&["a", "b", "c"]));
    cluster.coordinate(first, later, 3, 0, false).unwrap();
    cluster.replace_disk(first);
    cluster.advance(15);
    assert!(!cluster.has_seen(first, lost.changes[0].event.dot));
    (cluster, owners, lost)
}

fn delete(sequence: u64, key: &str, cluster: &StepCluster) -> Command {
    on_key(sequence, key, Action::Clear(Some(Leaf::Element)), cluster)
}

fn on_key(sequence: u64, key: &str, action: Action, cluster: &StepCluster) -> Command {
    let mut command = command(sequence, action);
    command.targets[0].prefix = cluster.prefix(key);
    command
}

fn vnode(cluster: &StepCluster, owner: NodeId) -> &Vnode {
    cluster.manager(owner).vnode(cluster.vnode()).unwrap()
}

fn rows(cluster: &StepCluster, owner: NodeId) -> Vec<Row> {
    let stored = cluster.rows(owner).into_iter();
    stored
        .map(|(key, row)| decode_row(&key, &row).unwrap())
        .collect()
}

/// Fills a set beyond what one operation can remove one by one, and deletes it.
fn fill_and_delete(cluster: &mut StepCluster, at: NodeId, round: u64) {
    let key = format!("set-{round}");
    let sequence = 100 * round;
    let writes = [
        on_key(sequence, &key, add(&["a", "b", "c"]), cluster),
        on_key(sequence + 1, &key, add(&["d", "e", "f"]), cluster),
        delete(sequence + 2, &key, cluster),
    ];
    for write in writes {
        cluster.coordinate(at, write, 3, 0, false).unwrap();
    }
    cluster.advance(15);
}

fn deliver(cluster: &mut StepCluster, lost: Replicate) {
    let [first, second, _] = cluster.nodes();
    let reply = cluster.ask(first, second, PeerRequest::Replicate(lost));
    assert_eq!(reply, Some(PeerReply::Acked));
    cluster.advance(20);
}

#[test]
fn large_deletes_go_on_and_leave_nothing() {
    let (mut cluster, owners, _) = with_gap();
    for round in 1..=2 * CLEARS as u64 {
        fill_and_delete(&mut cluster, owners[1], round);
    }
    for owner in owners {
        assert!(vnode(&cluster, owner).clears().is_empty());
        assert_eq!(vnode(&cluster, owner).logged_events(), 0);
        assert_eq!(rows(&cluster, owner).len(), 3, "the first set");
    }
}

#[test]
fn rows_above_the_gap_are_purged_and_settled_when_the_lost_write_arrives() {
    for restarts in [false, true] {
        let (mut cluster, owners, lost) = with_gap();
        let remove = Action::each(Leaf::Element, vec!["a".into()], &Update::Remove);
        for removal in [command(3, remove), delete(4, "k", &cluster)] {
            cluster.coordinate(owners[1], removal, 3, 0, false).unwrap();
        }
        cluster.advance(20);
        for owner in owners {
            assert!(vnode(&cluster, owner).clears().is_empty());
            assert_eq!(vnode(&cluster, owner).logged_events(), 0);
            // Each row says by itself that its version is gone, which the bases do not (I2).
            let left = rows(&cluster, owner);
            assert_eq!(left.len(), 3);
            assert!(left.iter().all(|row| row.versions().is_empty()));
            if restarts {
                cluster.restart(owner);
            }
        }
        deliver(&mut cluster, lost);
        for owner in owners {
            let [row] = &rows(&cluster, owner)[..] else {
                panic!("{:?}", rows(&cluster, owner));
            };
            assert_eq!(row.versions().len(), 1, "no delete has seen the lost write");
        }
    }
}

#[test]
fn deletes_that_cover_the_lost_write_wait_for_it_and_hold_up_no_others() {
    let (mut cluster, owners, lost) = with_gap();
    let mut seen = Context::of(cluster.clock(owners[1]).unwrap().dots().clone());
    seen.insert(lost.changes[0].event.dot);
    for (sequence, key) in (3..).zip(["k", "other", "another"]) {
        let mut removal = delete(sequence, key, &cluster);
        removal.targets[0].context = seen.clone();
        cluster.coordinate(owners[1], removal, 3, 0, false).unwrap();
    }
    fill_and_delete(&mut cluster, owners[1], 1);
    deliver(&mut cluster, lost);
    for owner in owners {
        assert!(vnode(&cluster, owner).clears().is_empty());
        assert_eq!(rows(&cluster, owner), []);
    }
}
