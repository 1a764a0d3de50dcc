//! Sessions at an owner whose rows are ahead of its clock.

use std::time::Duration;

use super::cap::{capped, fill};
use crdt::codec::Encoder;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use protocol::coordinator::{
    ClientOperation, OperationError, OperationResult, ReadDone, ReadOperation,
};
use protocol::disk_space::Room;
use protocol::keys::missing_causes_key;
use protocol::messages::Selection;
use protocol::mutants::{Mutant, assert_catches};
use protocol::storage::Table;
use protocol::vnode::Action;
use ring::NodeId;
use simulator::step_cluster::StepCluster;

#[test]
fn a_session_that_has_seen_a_copied_removal_does_not_see_the_value_again() {
    assert_catches(Mutant::SessionIgnoresMissingCauses, || {
        let mut cluster = copied_removal();
        let [_, b, c] = cluster.nodes();
        let first = read(&mut cluster, b, DotSet::default()).unwrap();
        assert!(first.rows.is_empty());
        read(&mut cluster, c, first.seen).is_err()
    });
}

#[test]
fn a_session_goes_on_while_the_only_owner_with_the_missing_events_is_down() {
    let mut cluster = copied_removal();
    let [a, b, c] = cluster.nodes();
    cluster.cut(a);
    cluster.reconnect(c);
    cluster.advance(10);
    let first = read(&mut cluster, b, DotSet::default()).unwrap();
    assert!(read(&mut cluster, b, first.seen).unwrap().rows.is_empty());
}

/// The first owner has deleted a key, and has truncated that event. The second has copied the
/// key, but lacks the event. The third is cut off, and still has the value.
fn copied_removal() -> StepCluster {
    let mut cluster = capped(3);
    let [a, b, c] = cluster.nodes();
    cluster.put(a, "k").unwrap();
    cluster.advance(10);
    cluster.cut(b);
    cluster.cut(c);
    let removal = cluster.write(a, 1, Action::Clear(Some(Leaf::Value)));
    fill(&mut cluster, &[a], 10);
    // This is what the first page of an interrupted full sync leaves on the disk.
    let (row, _) = cluster.row(b, "k");
    cluster.store(b, Table::Data, &row, None);
    let mut causes = DotSet::default();
    causes.insert(removal.changes[0].event.dot);
    let mut encoder = Encoder::with_capacity(64);
    causes.encode(&mut encoder);
    let key = missing_causes_key(cluster.vnode());
    cluster.store(b, Table::Meta, &key, Some(&encoder.finish()));
    cluster.restart(b);
    // The second owner hears of the first, but a full disk keeps it from a full sync.
    cluster.set_room(b, Room::Scarce);
    cluster.reconnect(b);
    cluster.advance(10);
    assert!(cluster.clock(b) != cluster.clock(a));
    cluster
}

fn read(cluster: &mut StepCluster, at: NodeId, seen: DotSet) -> Result<ReadDone, OperationError> {
    let deadline = cluster.now().time.after(Duration::from_secs(1));
    let key = Selection::Key(cluster.prefix("k"));
    let read = ReadOperation {
        session: Some(seen),
        ..ReadOperation::new(cluster.vnode(), key, 1, deadline)
    };
    match cluster.operate(at, ClientOperation::Read(read)) {
        OperationResult::Read(result) => result,
        other => panic!("a read cannot end with {other:?}"),
    }
}
