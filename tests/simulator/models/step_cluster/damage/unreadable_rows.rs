//! Unreadable rows: temporary and permanent read errors.

use std::ops::ControlFlow;

use super::NODES;
use protocol::messages::Refusal;
use protocol::storage::{KeyRange, Source, Table};
use protocol::vnode::Vnode;
use protocol::vnode_manager::VnodeManagerConfig;
use simulator::step_cluster::StepCluster;

#[test]
fn a_temporary_read_error_fails_no_batch_and_quarantines_no_vnode() {
    let mut cluster = unreadable();
    cluster.advance(5);
    assert_eq!(
        (cluster.failures(), cluster.manager(NODES[1]).quarantines()),
        (0, 0)
    );
    cluster.engine(NODES[1]).heal();
    cluster.advance(30);
    assert_eq!(
        (cluster.failures(), cluster.manager(NODES[1]).quarantines()),
        (0, 0)
    );
    let agreed = NODES.map(|node| cluster.manager(node).agreed(cluster.vnode()));
    assert!(agreed.iter().all(Option::is_some));
}

/// Meanwhile other nodes compare their rows with the unreadable ones.
#[test]
fn a_permanent_read_error_quarantines_the_vnode_after_one_failed_batch() {
    let mut cluster = unreadable();
    cluster.advance(120);
    assert_eq!(
        (cluster.failures(), cluster.manager(NODES[1]).quarantines()),
        (1, 1)
    );
    let [others @ .., damaged] = [NODES[0], NODES[2], NODES[1]];
    for node in others {
        assert_eq!(cluster.manager(node).quarantined().count(), 0);
    }
    let damaged = cluster.manager(damaged).quarantined().next();
    let (_, damaged) = damaged.expect("an unreadable vnode cannot be emptied");
    assert!(
        damaged.stuck().is_some(),
        "no operator action is requested: {damaged:?}"
    );
    // On a readable disk the vnode is restored automatically.
    cluster.engine(NODES[1]).heal();
    cluster.restart(NODES[1]);
    cluster.advance(10);
    assert_eq!(cluster.manager(NODES[1]).quarantined().count(), 0);
    assert_eq!(cluster.rows(NODES[1]), cluster.rows(NODES[0]));
    assert_eq!(cluster.failures(), 1);
}

/// While there is more to trim, housekeeping runs up to fifty times a second.
#[test]
fn a_temporary_read_error_does_not_count_as_damage_however_often_it_occurs() {
    let mut cluster = trimming();
    make_unreadable(&cluster);
    assert_eq!(cluster.read(NODES[1], "k5"), Err(Refusal::Storage));
    let before = logged(&cluster);
    cluster.advance_in_steps(40, 20);
    assert_eq!(
        (cluster.failures(), cluster.manager(NODES[1]).quarantines()),
        (0, 0)
    );
    let trimmed = before - logged(&cluster);
    assert!(
        trimmed >= 40,
        "housekeeping did not run at each step: {trimmed}"
    );
    cluster.engine(NODES[1]).heal();
    cluster.advance(30);
    assert!(cluster.read(NODES[1], "k5").is_ok());
    assert_eq!(
        (cluster.failures(), cluster.manager(NODES[1]).quarantines()),
        (0, 0)
    );
}

#[test]
fn occasional_read_errors_of_one_vnode_do_not_stop_the_scrub_pass_of_others() {
    let config = VnodeManagerConfig {
        verify_rows: 1,
        // Nothing else reads the rows.
        scrub_rows: 0,
        ..VnodeManagerConfig::default()
    };
    let mut cluster = StepCluster::new(5, 3, config);
    let [owner, _, _, _, _] = cluster.nodes();
    for key in 0..10 {
        assert_eq!(cluster.put(owner, &format!("k{key}")), Ok(()));
    }
    cluster.advance(10);
    cluster.damage(owner, "k9");
    let other = {
        let mut vnodes = cluster.manager(owner).vnodes().map(Vnode::id);
        let other = vnodes.find(|id| *id != cluster.vnode());
        other.expect("the node owns other vnodes")
    };
    for _ in 0..60 {
        cluster.report_unreadable(owner, other);
        cluster.advance(1);
    }
    assert_eq!(
        (cluster.failures(), cluster.manager(owner).quarantines()),
        (1, 1)
    );
}

/// Returns three owners with many events to trim, one in each step.
fn trimming() -> StepCluster {
    let mut config = VnodeManagerConfig::default();
    config.limits.events_per_trim = 1;
    config.limits.events_per_range = u64::MAX;
    let mut cluster = StepCluster::new(3, 3, config);
    assert_eq!(cluster.put(NODES[1], "k5"), Ok(()));
    cluster.advance(5);
    cluster.cut(NODES[2]);
    for key in 0..200 {
        assert_eq!(cluster.put(NODES[1], &format!("more-{key}")), Ok(()));
    }
    cluster.heal();
    cluster.advance(10);
    cluster
}

/// Returns the number of events in the dotlog.
fn logged(cluster: &StepCluster) -> usize {
    let mut count = 0;
    let mut visit = |_: &[u8], _: &[u8]| {
        count += 1;
        ControlFlow::Continue(())
    };
    let engine = cluster.engine(NODES[1]);
    engine
        .scan_range(Table::Dotlog, KeyRange::ALL, &mut visit)
        .expect("no fault is injected");
    count
}

/// Returns three owners of the same rows. One of them cannot read one row.
fn unreadable() -> StepCluster {
    let cluster = super::filled();
    make_unreadable(&cluster);
    cluster
}

fn make_unreadable(cluster: &StepCluster) {
    let (key, _) = cluster.row(NODES[1], "k5");
    let end = [&key[..], &[0]].concat();
    cluster.engine(NODES[1]).spoil(Table::Data, &key, &end);
}
