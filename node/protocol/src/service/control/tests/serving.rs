//! Draining and stopping a node.

use std::time::Duration;

use super::{TestCluster, create};
use crate::service::api::{NodeTask, ServingState};
use wire::Kind;

fn with_bucket(owners: u64) -> TestCluster {
    let mut cluster = TestCluster::new(owners, 0);
    cluster.ask(1, create(Kind::Set));
    cluster
}

#[test]
fn the_last_owner_that_serves_is_drained_only_if_the_outage_is_accepted() {
    let mut cluster = with_bucket(2);
    let first = cluster.ask(1, NodeTask::Drain(true));
    let second = cluster.ask(2, NodeTask::Drain(true));
    assert!(cluster.has_succeeded(first));
    assert!(cluster.failure(second).message.contains("--accept-outage"));
    assert_eq!(cluster.node(2).serving, ServingState::Serving);
    cluster.ask(2, NodeTask::DrainAcceptingOutage);
    assert_eq!(cluster.node(2).serving, ServingState::Draining);
    cluster.ask(2, NodeTask::Drain(false));
    assert_eq!(cluster.node(2).serving, ServingState::Serving);
}

#[test]
fn two_nodes_that_are_drained_at_the_same_time_do_not_count_on_each_other() {
    let mut cluster = with_bucket(2);
    let tickets = [1, 2].map(|id| cluster.begin(id, NodeTask::Drain(true)));
    cluster.run();
    assert!(!tickets.iter().all(|ticket| cluster.has_succeeded(*ticket)));
}

#[test]
fn a_node_stops_when_it_is_idle_or_its_time_is_up() {
    let mut cluster = with_bucket(1);
    let now = cluster.now;
    let within = Duration::from_secs(5);
    let control = &mut cluster.node(1).control;
    assert!(!control.has_stopped(now.time, true));
    control.handle_stop(now, within);
    assert!(control.has_stopped(now.time, true) && !control.has_stopped(now.time, false));
    assert!(control.has_stopped(now.time.after(within), false));
}

#[test]
fn ending_a_drain_does_not_make_a_stopping_node_ready() {
    let mut cluster = with_bucket(1);
    let now = cluster.now;
    let within = Duration::from_secs(5);
    cluster.node(1).control.handle_stop(now, within);
    cluster.ask(1, NodeTask::Drain(false));
    assert_eq!(cluster.node(1).serving, ServingState::Draining);
    assert!(cluster.node(1).own.draining);
}
