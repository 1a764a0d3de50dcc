//! Changes of the access rules, the gate, and what removed nodes may do.

use serde_bytes::ByteBuf;

use super::{CLUSTER, Disk, LOWER_FORMAT, TestCluster, admin, create, join, key_of};
use crate::service::api::NodeTask;
use crate::service::cluster::{ClusterRefusal, ClusterReply, ClusterRequest, Gate, Offer};
use crate::service::control::Standing;
use ring::{ClusterId, NodeId};
use wire::{
    AccessChange, CertifiedKey, Confirmation, FailureKind, Grant, Kind, Response, Right, Role,
    RoleChange,
};

fn carts() -> Grant {
    Grant {
        client: "shop".to_owned(),
        rights: vec![Right::Read],
        buckets: vec!["carts".parse().unwrap()],
    }
}

fn grant() -> NodeTask {
    NodeTask::ChangeAccess(AccessChange::Grant(carts()))
}

fn revoke() -> NodeTask {
    NodeTask::ChangeAccess(AccessChange::Revoke(carts()))
}

fn revoke_key(key: u64, holder: Role, cluster: ClusterId, accepts_outage: bool) -> NodeTask {
    let id = key_of(key);
    NodeTask::ChangeAccess(AccessChange::RevokeKey {
        key: CertifiedKey {
            id,
            cluster,
            holder,
        },
        accepts_outage,
    })
}

impl TestCluster {
    fn shop_reads(&self, id: u64) -> bool {
        let rules = &self.state(id).access;
        rules.grant_for("shop", Right::Read, "carts").is_some()
    }

    /// Returns the nodes that have not confirmed a change.
    fn unconfirmed(&mut self, id: u64, task: NodeTask) -> Vec<u64> {
        let ticket = self.ask(id, task);
        self.pass(2);
        match &self.answers[&ticket] {
            Some(Response::Confirmed(Confirmation { unconfirmed, .. })) => unconfirmed.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn refusal(&mut self, id: u64, task: NodeTask) -> String {
        let ticket = self.ask(id, task);
        self.pass(1);
        self.failure(ticket).message.clone()
    }

    /// Sends a node an offer in the name of another, and returns the reply.
    fn offer(&mut self, from: u64, to: u64, offer: Offer) -> ClusterReply {
        let instance = self.node(from).control.here.instance;
        let now = self.now;
        let ticket = self.ticket();
        let request = ClusterRequest::Exchange { instance, offer };
        let control = &mut self.node(to).control;
        control.handle_request(now, ticket, NodeId(from), request);
        self.run();
        self.replies[&ticket].clone()
    }
}

#[test]
fn a_change_is_answered_when_every_node_has_it_on_disk_or_names_those_that_have_not() {
    let mut cluster = TestCluster::new(4, 1);
    let ticket = cluster.ask(1, grant());
    assert!(cluster.has_succeeded(ticket));
    for id in 1..=5 {
        let stored = cluster.node(id).stored.clone().unwrap();
        assert_eq!(stored.state.access.list().grants, [carts()]);
    }
    cluster.node(2).is_silent = true;
    cluster.set_disk(3, Disk::Fails);
    cluster.set_disk(5, Disk::Hangs);
    assert_eq!(cluster.unconfirmed(1, revoke()), [2, 3, 5]);
    assert!(cluster.shop_reads(2) && !cluster.shop_reads(3));
    cluster.reconnect(2);
    assert!((1..=5).all(|id| !cluster.shop_reads(id)));
}

#[test]
fn a_revocation_on_the_smaller_side_wins_when_the_partition_heals() {
    let mut cluster = TestCluster::new(3, 0);
    cluster.node(3).is_silent = true;
    assert_eq!(cluster.unconfirmed(3, revoke()), [1, 2]);
    assert_eq!(cluster.unconfirmed(1, grant()), [3]);
    assert!(cluster.shop_reads(2));
    cluster.reconnect(3);
    assert!((1..=3).all(|id| !cluster.shop_reads(id)));
}

#[test]
fn a_change_that_is_on_no_disk_fails() {
    let mut cluster = TestCluster::new(1, 0);
    cluster.set_disk(1, Disk::Fails);
    let ticket = cluster.ask(1, grant());
    assert_eq!(cluster.failure(ticket).kind, FailureKind::Storage);
}

#[test]
fn the_gate_opens_only_when_every_node_with_a_role_answers_that_it_may() {
    let mut cluster = TestCluster::before_the_gate(3, 1);
    let format = |cluster: &mut TestCluster| cluster.node(2).stored.clone().unwrap().state.encode();
    cluster.node(2).supports = LOWER_FORMAT;
    cluster.node(3).is_silent = true;
    let refusal = cluster.refusal(1, NodeTask::FinishUpgrade);
    assert!(refusal.ends_with("upgrade node-2, and start or remove node-3, which did not answer"));
    assert_eq!(format(&mut cluster).unwrap()[0], LOWER_FORMAT);
    cluster.node(2).supports = Gate::SUPPORTED;
    cluster.node(4).supports = LOWER_FORMAT;
    cluster.reconnect(3);
    assert_eq!(cluster.unconfirmed(1, NodeTask::FinishUpgrade), [0_u64; 0]);
    assert_eq!(format(&mut cluster).unwrap()[0], Gate::SUPPORTED);
    let gate = cluster.state(1).gate;
    assert_eq!(cluster.unconfirmed(2, NodeTask::FinishUpgrade), [0_u64; 0]);
    assert_eq!(cluster.state(3).gate, gate, "it opens once");
    let applied = cluster.apply(join(4));
    assert!(
        cluster
            .failure(applied)
            .message
            .contains("node-4 runs an older")
    );
}

#[test]
fn nodes_that_miss_the_end_of_an_upgrade_learn_the_format_without_another_change() {
    let mut cluster = TestCluster::before_the_gate(3, 1);
    cluster.pass(10);
    cluster.silence(&[3, 4]);
    cluster.open_gate_at(1);
    for id in [3, 4] {
        assert_eq!(cluster.state(id).gate.format, LOWER_FORMAT);
        cluster.reconnect(id);
        assert_eq!(cluster.state(id).gate, cluster.state(1).gate);
    }
}

#[test]
fn a_state_from_before_the_gate_is_not_joined_but_its_changes_follow_later() {
    let mut cluster = TestCluster::before_the_gate(3, 0);
    cluster.node(3).is_silent = true;
    cluster.unconfirmed(3, grant());
    let now = cluster.now;
    let format = Gate::SUPPORTED;
    let exchange = &mut cluster.node(1).control.exchange;
    exchange
        .change_access(now, |gate, _| gate.format = format)
        .unwrap();
    let older = ByteBuf::from(cluster.state(3).encode().unwrap());
    let reply = cluster.offer(3, 1, Offer::State(older));
    assert!(matches!(reply, ClusterReply::Refused(_)) && !cluster.shop_reads(1));
    cluster.reconnect(3);
    assert!(cluster.shop_reads(1));
}

#[test]
fn the_history_names_the_operator() {
    let mut cluster = TestCluster::new(1, 1);
    cluster.apply(join(2));
    let operator = &cluster.state(2).plan.applied()[0].operator;
    assert_eq!(*operator, Some(admin().role));
}

#[test]
fn a_removed_node_changes_nothing_and_learns_only_that_it_was_removed() {
    let mut cluster = TestCluster::new(4, 0);
    cluster.node(4).is_silent = true;
    cluster.pass(15);
    cluster.apply(RoleChange::Remove { node: 4 });
    cluster.pass(15);
    cluster.ask(1, create(Kind::Set));
    cluster.unconfirmed(4, grant());
    let state = ByteBuf::from(cluster.state(4).encode().unwrap());
    for offer in [Offer::State(state), Offer::Digest(0)] {
        let reply = cluster.offer(4, 1, offer);
        assert!(matches!(
            reply,
            ClusterReply::Refused(ClusterRefusal::Removed { .. })
        ));
    }
    cluster.reconnect(4);
    assert!(cluster.shop_reads(4) && !cluster.shop_reads(1));
    assert_eq!(cluster.node(4).own.standing, Standing::Removed);
    assert!(cluster.state(4).buckets.is_empty());
    assert!(cluster.refusal(4, revoke()).contains("was removed"));
}

#[test]
fn a_key_is_not_revoked_by_mistake() {
    let mut cluster = TestCluster::new(3, 0);
    let node = |id| Role::Node(NodeId(id));
    for (task, expected) in [
        (
            revoke_key(0, admin().role, CLUSTER, true),
            "made with the key",
        ),
        (
            revoke_key(9, admin().role, ClusterId(8), true),
            "belongs to cluster",
        ),
        (
            revoke_key(2, node(2), CLUSTER, false),
            "node-2 uses this key",
        ),
        (revoke_key(1, node(1), CLUSTER, true), "ask another node"),
    ] {
        assert!(cluster.refusal(1, task).contains(expected), "{expected}");
    }
    assert!(cluster.state(1).access.revoked_keys().is_empty());
    let earlier_key = revoke_key(9, node(1), CLUSTER, false);
    assert_eq!(cluster.unconfirmed(1, earlier_key), [0_u64; 0]);
    cluster.node(2).is_silent = true;
    let ticket = cluster.ask(1, revoke_key(2, node(2), CLUSTER, false));
    cluster.pass(3);
    let refusal = &cluster.failure(ticket).message;
    assert!(refusal.contains("node-2 does not answer"), "{refusal}");
    assert_eq!(
        cluster.unconfirmed(1, revoke_key(2, node(2), CLUSTER, true)),
        [0_u64; 0]
    );
    assert_eq!(
        cluster.state(3).access.revoked_keys(),
        [key_of(2), key_of(9)].into()
    );
}
