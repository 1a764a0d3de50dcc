//! An increment that two owners have applied counts once, whichever disk is lost.

use crdt::kinds::counter;
use protocol::storage::decode_row;
use protocol::vnode::Action;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};

/// The owner of the first try cancels the acknowledged retry, or its own try, and is then wiped.
#[test]
fn an_increment_at_two_owners_survives_the_loss_of_its_other_copy() {
    for (lost, steps) in (0..3).flat_map(|lost| (0..8).map(move |steps| (lost, steps))) {
        let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
        cluster.advance(3);
        let owners: [NodeId; 3] = cluster.nodes();
        let (first, second) = (owners[lost], owners[(lost + 1) % 3]);
        let increment = || command(1, Action::Increment(7));
        cluster.cut(first);
        cluster.write_at(first, increment(), false).unwrap();
        cluster
            .coordinate(second, increment(), 2, 0, false)
            .unwrap();
        cluster.heal();
        (0..steps).for_each(|_| cluster.advance_only(first, 1));
        cluster.replace_disk(first);
        cluster.advance(20);
        for owner in owners {
            let rows = cluster.rows(owner).into_iter();
            let shares = Vec::from_iter(rows.map(|(key, row)| decode_row(&key, &row).unwrap()));
            let value = counter::value(&shares).unwrap();
            assert_eq!(value, 7, "{first} was wiped after {steps} s");
        }
    }
}
