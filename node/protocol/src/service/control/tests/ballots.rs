//! A change of a bucket is decided once, by any majority of the nodes that own data.

use super::{BUCKET, Disk, TestCluster, create, join, plan, stage};
use crate::service::api::NodeTask;
use crate::service::cluster::{
    Ballot, BucketProperties, BucketRecord, ClusterRequest, Decisions, Gate, Voter,
};
use ring::{NodeId, ReplicaCount};
use wire::{
    AcceptedHarm, BucketChange, BucketSetting, Durability, FailureKind, Kind, Outcome, RingRequest,
    RoleChange,
};

impl TestCluster {
    pub(super) fn bucket(&self, id: u64) -> Option<&BucketRecord> {
        self.state(id).buckets.of_name(BUCKET)
    }

    fn kind(&self, id: u64) -> Option<Kind> {
        self.bucket(id).map(|record| record.kind)
    }

    fn voters(&self, id: u64) -> Vec<u64> {
        let electorate = self.state(id).electorate();
        electorate.voters().map(|voter| voter.0).collect()
    }

    pub(super) fn silence(&mut self, ids: &[u64]) {
        ids.iter().for_each(|&id| self.node(id).is_silent = true);
    }

    /// Hands a node a task, and waits for the answer. Returns its ticket.
    pub(super) fn finish(&mut self, id: u64, task: NodeTask) -> u64 {
        let ticket = self.ask(id, task);
        self.pass(4);
        ticket
    }

    /// Carries out effects until a condition holds.
    pub(super) fn run_until(&mut self, holds: impl Fn(&Self) -> bool) {
        while !holds(self) {
            assert!(self.step(), "the nodes have nothing more to do");
        }
    }

    fn promised(&self, id: u64) -> Option<Ballot> {
        self.nodes[&NodeId(id)].control.exchange.voter().promised()
    }

    fn has_accepted(&self, id: u64) -> bool {
        let stored = self.nodes[&NodeId(id)].stored.as_ref();
        let voter = stored.and_then(|stored| stored.voter.as_ref());
        voter.is_some_and(Voter::awaits_decision)
    }

    /// Turns the newest format on, as if the silent nodes had answered just before.
    pub(super) fn open_gate_at(&mut self, id: u64) {
        let now = self.now;
        let exchange = &mut self.node(id).control.exchange;
        let opened = exchange.change_access(now, |gate, _| gate.format = Gate::SUPPORTED);
        assert_eq!(opened, Ok(true));
        self.pass(10);
    }

    fn replace_disk(&mut self, id: u64) {
        self.node(id).stored = None;
        self.start(id);
    }
}

pub(super) fn change(change: BucketChange) -> NodeTask {
    let name = BUCKET.to_owned();
    NodeTask::ChangeBucket { name, change }
}

fn set(setting: BucketSetting) -> NodeTask {
    change(BucketChange::Set(vec![setting]))
}

#[test]
fn a_creation_without_a_majority_leaves_nothing_that_could_displace_a_later_one() {
    let mut cluster = TestCluster::new(3, 0);
    cluster.silence(&[1]);
    let failed = cluster.finish(1, create(Kind::Set));
    let failure = cluster.failure(failed);
    assert_eq!(failure.outcome, Outcome::NotApplied);
    assert!(failure.message.contains("node-2, node-3"), "{failure:?}");
    assert_eq!(cluster.kind(1), None);
    let created = cluster.finish(2, create(Kind::Counter));
    assert!(cluster.has_succeeded(created));
    cluster.reconnect(1);
    assert!((1..=3).all(|id| cluster.kind(id) == Some(Kind::Counter)));
}

#[test]
fn a_proposal_is_not_served_before_its_decision_and_yields_to_a_later_one() {
    let mut cluster = TestCluster::new(5, 0);
    let before = cluster.promised(2);
    let ticket = cluster.begin(1, create(Kind::Set));
    // The promises still arrive, and the proposal reaches nobody.
    cluster.run_until(|cluster| cluster.promised(2) != before);
    cluster.silence(&[1]);
    cluster.pass(4);
    assert_eq!(cluster.failure(ticket).outcome, Outcome::MaybeApplied);
    assert!(cluster.has_accepted(1) && cluster.kind(1).is_none());
    let created = cluster.finish(2, create(Kind::Counter));
    assert!(cluster.has_succeeded(created));
    cluster.reconnect(1);
    assert!((1..=5).all(|id| cluster.kind(id) == Some(Kind::Counter)));
}

#[test]
fn the_voters_finish_what_a_node_has_proposed_before_it_died_also_after_their_own_restart() {
    let mut cluster = TestCluster::new(3, 0);
    cluster.silence(&[3]);
    cluster.begin(1, create(Kind::Set));
    cluster.run_until(|cluster| cluster.has_accepted(2));
    cluster.silence(&[1]);
    // The vote of node 2 is lost on its way.
    cluster.calls.clear();
    cluster.start(2);
    assert_eq!(cluster.kind(2), None);
    cluster.reconnect(3);
    assert!((2..=3).all(|id| cluster.kind(id) == Some(Kind::Set)));
}

#[test]
fn simultaneous_changes_at_all_nodes_all_count() {
    let mut cluster = TestCluster::new(3, 1);
    cluster.ask(1, create(Kind::Set));
    let settings = [
        BucketSetting::W(Some(3)),
        BucketSetting::R(Some(1)),
        BucketSetting::Durability(Durability::Synced),
        BucketSetting::Sloppy(true),
    ];
    let wanted = BucketProperties::new(Kind::Set, ReplicaCount::DEFAULT).with(&settings);
    // Each node begins before it can hear of the others.
    (1..=4).for_each(|id| cluster.set_disk(id, Disk::Hangs));
    let asked = (1..).zip(settings);
    let tickets: Vec<_> = asked
        .map(|(id, setting)| cluster.begin(id, set(setting)))
        .collect();
    cluster.run();
    (1..=4).for_each(|id| cluster.node(id).disk = Disk::Works);
    cluster.pass(2);
    assert!(tickets.iter().all(|&ticket| cluster.has_succeeded(ticket)));
    for id in 1..=4 {
        assert_eq!(Ok(cluster.bucket(id).unwrap().properties()), wanted);
    }
}

#[test]
fn a_node_that_has_missed_a_change_does_not_take_its_own_for_one_without_effect() {
    let mut cluster = TestCluster::new(3, 0);
    cluster.ask(1, create(Kind::Set));
    cluster.silence(&[3]);
    cluster.finish(1, set(BucketSetting::Sloppy(true)));
    cluster.node(3).is_silent = false;
    let ticket = cluster.finish(3, set(BucketSetting::Sloppy(false)));
    assert!(cluster.has_succeeded(ticket));
    assert!((1..=3).all(|id| !cluster.bucket(id).unwrap().sloppy));
}

#[test]
fn a_vote_that_is_not_on_the_disk_does_not_count() {
    for failing in [[1, 2], [2, 3]] {
        let mut cluster = TestCluster::new(3, 0);
        for id in failing {
            cluster.set_disk(id, Disk::Fails);
        }
        let ticket = cluster.ask(1, create(Kind::Set));
        assert_eq!(cluster.failure(ticket).outcome, Outcome::NotApplied);
        cluster.set_disk(2, Disk::Works);
        let ticket = cluster.ask(1, create(Kind::Counter));
        assert!(cluster.has_succeeded(ticket));
    }
}

#[test]
fn a_node_without_a_role_proposes_and_does_not_vote() {
    let mut cluster = TestCluster::new(3, 2);
    cluster.silence(&[2, 3]);
    let ticket = cluster.finish(4, create(Kind::Set));
    assert_eq!(cluster.failure(ticket).outcome, Outcome::NotApplied);
    assert!((1..=5).all(|id| cluster.kind(id).is_none()));
    cluster.reconnect(2);
    let ticket = cluster.finish(4, create(Kind::Set));
    assert!(cluster.has_succeeded(ticket));
}

#[test]
fn any_majority_of_the_nodes_decides_while_the_ring_changes() {
    let leave = |node| RoleChange::Leave { node };
    for (owners, changes, down) in [
        (3, [join(4), join(5)], [1, 2]),
        (3, [join(4), join(5)], [4, 5]),
        (5, [leave(4), leave(5)], [1, 2]),
    ] {
        let mut cluster = TestCluster::new(owners, 5 - owners);
        // An operation that does not end holds the change up.
        cluster.node(3).is_busy = true;
        cluster.ask(1, NodeTask::Ring(RingRequest::Stage(changes.to_vec())));
        cluster.finish(1, NodeTask::Ring(RingRequest::Apply));
        assert!(!cluster.ring(3).is_single());
        assert_eq!(cluster.ring(3).participants().len(), 5);
        cluster.silence(&down);
        let ticket = cluster.finish(3, create(Kind::Set));
        assert!(cluster.has_succeeded(ticket), "without {down:?}");
        let refused = cluster.finish(down[0], create(Kind::Counter));
        assert_eq!(cluster.failure(refused).outcome, Outcome::NotApplied);
    }
}

#[test]
fn a_node_has_left_only_when_its_vote_is_no_longer_needed() {
    let mut cluster = TestCluster::new(2, 0);
    cluster.ask(1, stage(RoleChange::Leave { node: 2 }));
    let accepted = AcceptedHarm {
        data_loss: false,
        fewer_copies: true,
    };
    cluster.ask(1, NodeTask::Ring(RingRequest::ApplyAccepting(accepted)));
    for _ in 0..1_000 {
        cluster.tick();
        for id in [1, 2] {
            let owners = cluster.ring(id).participants();
            assert_eq!(cluster.voters(id).len(), owners.len());
        }
    }
    assert_eq!(cluster.voters(1), [1]);
}

#[test]
fn a_node_that_has_lost_its_disk_makes_no_majority_with_one_that_has_missed_a_creation() {
    let mut cluster = TestCluster::new(3, 0);
    cluster.silence(&[3]);
    cluster.finish(1, create(Kind::Set));
    cluster.silence(&[1]);
    cluster.node(3).is_silent = false;
    cluster.replace_disk(2);
    let ticket = cluster.finish(3, create(Kind::Counter));
    assert_eq!(cluster.failure(ticket).kind, FailureKind::Unavailable);
    cluster.reconnect(1);
    cluster.silence(&[1]);
    let ticket = cluster.finish(2, set(BucketSetting::Sloppy(true)));
    assert!(cluster.has_succeeded(ticket), "its new disk is named");
    assert!((1..=3).all(|id| cluster.kind(id) == Some(Kind::Set)));
}

#[test]
fn all_nodes_together_decide_when_most_have_lost_their_disks_or_were_removed() {
    let mut cluster = TestCluster::new(3, 0);
    cluster.silence(&[1]);
    cluster.replace_disk(2);
    cluster.replace_disk(3);
    cluster.reconnect(1);
    let ticket = cluster.finish(2, create(Kind::Set));
    assert!(cluster.has_succeeded(ticket));

    cluster.silence(&[2, 3]);
    cluster.pass(15);
    for node in [2, 3] {
        cluster.ask(1, stage(RoleChange::Remove { node }));
    }
    let accepted = AcceptedHarm {
        data_loss: true,
        fewer_copies: true,
    };
    cluster.finish(1, NodeTask::Ring(RingRequest::ApplyAccepting(accepted)));
    let ticket = cluster.finish(1, set(BucketSetting::Sloppy(true)));
    assert!(cluster.has_succeeded(ticket));
    assert_eq!(cluster.voters(1), [1]);
}

#[test]
fn an_initial_member_that_starts_late_makes_a_majority_with_any_other() {
    let mut cluster = TestCluster::blank(3);
    cluster.silence(&[3]);
    cluster.request(1, ClusterRequest::Init(plan(3)));
    let ticket = cluster.finish(1, create(Kind::Set));
    assert!(cluster.has_succeeded(ticket));
    cluster.silence(&[1]);
    cluster.reconnect(3);
    let ticket = cluster.finish(3, set(BucketSetting::Sloppy(true)));
    assert!(cluster.has_succeeded(ticket));
}

#[test]
fn a_node_that_is_cut_off_confirms_a_decided_bucket_and_nothing_else() {
    let mut cluster = TestCluster::new(3, 0);
    cluster.ask(1, create(Kind::Set));
    cluster.silence(&[3]);
    let same = cluster.finish(3, create(Kind::Set));
    let other = cluster.finish(3, create(Kind::Counter));
    assert!(cluster.has_succeeded(same));
    assert_eq!(cluster.failure(other).outcome, Outcome::NotApplied);
}

#[test]
fn vnodes_for_a_new_n_count_at_once_unless_the_node_may_have_had_them_on_another_disk() {
    let mut cluster = TestCluster::new(3, 0);
    let n = ReplicaCount::new(2).unwrap();
    let creation = NodeTask::CreateBucket {
        name: BUCKET.to_owned(),
        properties: BucketProperties::new(Kind::Set, n),
    };
    cluster.silence(&[3]);
    cluster.finish(1, creation);
    assert!((1..=2).all(|id| cluster.node(id).new_counts.contains(&n)));
    // Node 2 gets an old state first, and hears of the bucket later.
    cluster.silence(&[1]);
    cluster.node(3).is_silent = false;
    cluster.replace_disk(2);
    assert_eq!(cluster.kind(2), None);
    cluster.reconnect(1);
    assert_eq!(cluster.kind(2), Some(Kind::Set));
    assert_eq!(cluster.node(2).new_counts, []);
    assert!(cluster.node(3).new_counts.contains(&n));
}

#[test]
fn vnodes_catch_up_on_a_copy_of_a_disk_from_before_the_first_decision() {
    let mut cluster = TestCluster::new(3, 0);
    let mut copy = cluster.node(2).stored.clone().unwrap();
    copy.state.decisions = Decisions::default();
    copy.forget_votes().unwrap();
    cluster.finish(1, create(Kind::Set));
    cluster.node(2).stored = Some(copy);
    cluster.start(2);
    cluster.pass(5);
    assert_eq!(cluster.kind(2), Some(Kind::Set));
    assert_eq!(cluster.node(2).new_counts, []);
}

#[test]
fn an_empty_node_that_first_meets_a_peer_without_decisions_notices_its_loss_later() {
    for seconds_apart in [0, 10] {
        let mut cluster = TestCluster::new(3, 0);
        cluster.silence(&[3]);
        cluster.finish(1, create(Kind::Set));
        cluster.silence(&[1, 2]);
        let outdated = cluster.node(3).stored.as_mut().unwrap();
        outdated.state.decisions = Decisions::default();
        outdated.forget_votes().unwrap();
        cluster.start(3);
        cluster.replace_disk(2);
        cluster.pass(seconds_apart);
        assert_eq!(cluster.node(2).new_counts, [ReplicaCount::DEFAULT]);
        cluster.reconnect(1);
        cluster.pass(5);
        assert_eq!(cluster.kind(2), Some(Kind::Set));
        assert_eq!([1, 2].map(|id| cluster.node(id).noticed_losses), [0, 1]);
    }
}
