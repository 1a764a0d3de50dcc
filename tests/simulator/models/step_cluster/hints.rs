//! Hinted handoff with three owners and two other nodes: which hints a stand-in keeps, when it
//! drops them, and which acknowledgements a sloppy write counts.

use bytes::Bytes;

use crate::step_cluster::five;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::coordinator::OperationError;
use protocol::messages::{Again, Kept, PeerReply, PeerRequest, Refusal, Replicate};
use protocol::mutants::{Mutant, assert_catches};
use protocol::repair::hints::HintConfig;
use protocol::vnode::Action;
use protocol::vnode_manager::{VnodeManagerConfig, WriteError};
use ring::ReplicaCount;
use simulator::step_cluster::{StepCluster, command, dots_of, increment, put};

#[test]
fn a_write_for_a_vnode_without_owners_is_refused_so_that_it_is_retried() {
    let mut cluster = five(HintConfig::default());
    let [first, .., stand_in] = cluster.nodes::<5>();
    let mut changes = cluster.write(first, 1, Action::Put(Bytes::from_static(b"v")));
    changes.vnode.partition = ring::PartitionId(9_999);
    let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
    assert_eq!(reply, Some(PeerReply::Refused(Refusal::NotOwner)));
}

#[test]
fn a_node_that_owns_nothing_does_not_stand_in() {
    assert_catches(Mutant::GuestStandsIn, || {
        let n = ReplicaCount::DEFAULT;
        let owners = StepCluster::new(3, 3, VnodeManagerConfig::default());
        let mut cluster = StepCluster::on_ring(4, owners.ring().clone(), vec![n]);
        let [.., guest] = cluster.nodes::<4>();
        cluster.advance(3);
        cluster.cut(guest);
        let written = cluster.coordinate(guest, put(1), 1, 0, true);
        written.err() == Some(OperationError::NotOwner)
    });
}

#[test]
fn a_hint_is_delivered_with_its_dot_and_dropped_when_all_owners_hold_it_durably() {
    let mut cluster = five(HintConfig::default());
    let [first, second, third, stand_in, _] = cluster.nodes();
    cluster.cut(third);
    let changes = cluster.write(first, 1, Action::Put(Bytes::from_static(b"v")));
    let dot = changes.changes[0].event.dot;
    cluster.ask(first, second, PeerRequest::Replicate(changes.clone()));
    let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
    assert_eq!(reply, Some(PeerReply::Acked));
    cluster.advance(10);
    assert!(
        cluster.has_hint(stand_in, dot),
        "dropped although an owner is unreachable"
    );
    let kept = cluster.manager(stand_in).hints().kept();
    assert_eq!(kept.get(&third).map(|kept| kept.events), Some(1));
    assert!(!kept.contains_key(&first) && !kept.contains_key(&second));

    // The owners cannot reach each other, so only the stand-in can deliver the write.
    cluster.heal();
    cluster.cut_link(first, third);
    cluster.cut_link(second, third);
    cluster.advance(10);
    assert!(cluster.has_seen(third, dot));
    assert!(cluster.manager(stand_in).hints().is_empty());
    assert_eq!(cluster.manager(stand_in).hints().delivered(), 1);
}

#[test]
fn hints_survive_a_restart_of_the_stand_in() {
    let mut cluster = five(HintConfig::default());
    let [first, second, third, stand_in, _] = cluster.nodes();
    cluster.cut(third);
    let changes = cluster.write(first, 1, Action::Put(Bytes::from_static(b"v")));
    let dot = changes.changes[0].event.dot;
    cluster.ask(first, second, PeerRequest::Replicate(changes.clone()));
    cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
    cluster.restart(stand_in);
    assert!(cluster.has_hint(stand_in, dot));
    assert_eq!(cluster.manager(stand_in).hints().total().0, 1);
    cluster.heal();
    cluster.advance(10);
    assert!(cluster.has_seen(third, dot) && cluster.manager(stand_in).hints().is_empty());
    cluster.restart(stand_in);
    assert!(
        cluster.manager(stand_in).hints().is_empty(),
        "the dropped hint has reappeared"
    );
}

#[test]
fn a_write_without_a_reachable_owner_is_applied_by_a_stand_in_and_reaches_all_owners() {
    let mut cluster = five(HintConfig::default());
    let [first, second, third, stand_in, _] = cluster.nodes();
    for owner in [first, second, third] {
        cluster.cut(owner);
    }
    let mut dots = Vec::new();
    for sequence in 1..=3 {
        let written = cluster.write_at(stand_in, command(sequence, Action::Increment(2)), true);
        let written = written.expect("the write is accepted");
        assert!(!written.repeated);
        dots.extend(dots_of(&written));
    }
    let retried = cluster.write_at(stand_in, command(2, Action::Increment(2)), true);
    assert!(
        retried.expect("a retry is accepted").repeated,
        "the retry was applied as a new write"
    );
    cluster.heal();
    cluster.advance(10);
    for owner in [first, second, third] {
        assert!(dots.iter().all(|&dot| cluster.has_seen(owner, dot)));
    }
    assert_eq!(dots.len(), 3);
    assert!(cluster.manager(stand_in).hints().is_empty());
}

#[test]
fn a_stand_in_also_stores_the_earlier_increments_that_an_increment_includes() {
    let mut cluster = five(HintConfig::default());
    let [first, second, third, stand_in, _] = cluster.nodes();
    cluster.cut(third);
    let mut dots = Vec::new();
    let mut last = None;
    for sequence in 1..=3 {
        let changes = cluster.write(first, sequence, Action::Increment(1));
        cluster.ask(first, second, PeerRequest::Replicate(changes.clone()));
        dots.extend(changes.changes.iter().map(|change| change.event.dot));
        last = Some(changes);
    }
    let last = last.expect("there were three increments");
    let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(last)));
    assert_eq!(reply, Some(PeerReply::Acked));
    assert!(dots.iter().all(|&dot| cluster.has_hint(stand_in, dot)));
    cluster.heal();
    cluster.cut_link(first, third);
    cluster.cut_link(second, third);
    cluster.advance(10);
    assert!(dots.iter().all(|&dot| cluster.has_seen(third, dot)));
}

#[test]
fn a_stand_in_does_not_count_as_a_copy_of_a_write_that_it_will_not_deliver() {
    let mut cluster = five(HintConfig::default());
    let [first, _, third, stand_in, _] = cluster.nodes();
    let value = Action::Put(Bytes::from_static(b"v"));
    let trimmed = cluster.write(third, 1, value.clone());
    cluster.advance(20);
    cluster.cut(third);
    let logged = cluster.write(first, 2, value.clone());
    let again = |writes: &[&Replicate]| {
        let changes = writes.iter().flat_map(|write| write.changes.iter());
        Kept::Again(Again {
            vnode: logged.vnode,
            durability: logged.durability,
            dots: changes.map(|change| change.event.dot).collect(),
            need: None,
        })
    };

    // The row of the logged write also shows the trimmed one.
    let refused = PeerReply::Refused(Refusal::Behind);
    for (kept, expected) in [
        (again(&[&trimmed, &logged]), refused.clone()),
        (again(&[&trimmed]), refused.clone()),
        (Kept::Changes(trimmed.clone()), refused),
        (again(&[&logged]), PeerReply::Acked),
    ] {
        let reply = cluster.ask(first, stand_in, PeerRequest::Keep(kept));
        assert_eq!(reply, Some(expected));
    }
    let retried = cluster.write_at(stand_in, command(1, value), true);
    assert_eq!(retried, Err(WriteError::Refused(Refusal::Behind)));
}

#[test]
fn a_stand_in_refuses_hints_over_its_limits_and_accepts_them_again_after_delivery() {
    for limits in [
        HintConfig {
            events: 2,
            ..HintConfig::default()
        },
        HintConfig {
            bytes: 1,
            ..HintConfig::default()
        },
    ] {
        let most = if limits.bytes == 1 { 1 } else { 2 };
        let mut cluster = five(limits);
        let [first, second, third, stand_in, _] = cluster.nodes();
        cluster.cut(third);
        for sequence in 1..=3 {
            let value = Action::Put(Bytes::from_static(b"v"));
            let changes = cluster.write(first, sequence, value);
            cluster.ask(first, second, PeerRequest::Replicate(changes.clone()));
            let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
            let full = PeerReply::Refused(Refusal::HintsFull);
            let expected = if sequence <= most {
                PeerReply::Acked
            } else {
                full
            };
            assert_eq!(reply, Some(expected));
        }
        cluster.heal();
        cluster.advance(10);
        assert!(cluster.manager(stand_in).hints().is_empty());
        let written = cluster.write_at(stand_in, command(9, Action::Put(Bytes::new())), true);
        assert!(written.is_ok());
    }
}

#[test]
fn overwritten_values_take_no_space_for_hints() {
    let mut cluster = five(HintConfig {
        bytes: 100_000,
        ..HintConfig::default()
    });
    let [first, _, third, stand_in, _] = cluster.nodes();
    cluster.cut(third);
    for sequence in 1..=100 {
        let value = Update::Assign(vec![7; 10_000].into());
        let changes = cluster.write(first, sequence, Action::one(Leaf::Register, value));
        let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
        assert_eq!(reply, Some(PeerReply::Acked), "write {sequence}");
    }
    cluster.advance(3);
    let counted = cluster.manager(stand_in).hints().total();
    cluster.restart(stand_in);
    assert_eq!(counted, cluster.manager(stand_in).hints().total());
}

#[test]
fn a_stand_in_with_too_old_hints_refuses_new_ones_and_keeps_the_old_ones() {
    let mut cluster = five(HintConfig {
        age_ms: 5_000,
        ..HintConfig::default()
    });
    let [first, _, third, stand_in, _] = cluster.nodes();
    cluster.cut(third);
    let keep = |cluster: &mut StepCluster, sequence| {
        let changes = cluster.write(first, sequence, Action::Put(Bytes::from_static(b"v")));
        let dot = changes.changes[0].event.dot;
        let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
        (dot, reply)
    };
    let (dot, reply) = keep(&mut cluster, 1);
    assert_eq!(reply, Some(PeerReply::Acked));
    cluster.advance(10);
    let (_, reply) = keep(&mut cluster, 2);
    assert_eq!(reply, Some(PeerReply::Refused(Refusal::HintsFull)));
    assert!(cluster.has_hint(stand_in, dot));
}

#[test]
fn a_node_without_a_hint_store_refuses_hints() {
    let mut cluster = five(HintConfig {
        events: 0,
        ..HintConfig::default()
    });
    let [first, .., stand_in] = cluster.nodes::<5>();
    let changes = cluster.write(first, 1, Action::Put(Bytes::new()));
    let reply = cluster.ask(first, stand_in, PeerRequest::Keep(Kept::Changes(changes)));
    assert_eq!(reply, Some(PeerReply::Refused(Refusal::HintsFull)));
    let refused = cluster.write_at(stand_in, command(2, Action::Put(Bytes::new())), true);
    assert_eq!(refused, Err(WriteError::Refused(Refusal::HintsFull)));
}

#[test]
fn stand_ins_count_towards_w_but_not_towards_pw() {
    let mut cluster = five(HintConfig::default());
    let [first, second, third, ..] = cluster.nodes::<5>();
    cluster.cut(second);
    cluster.cut(third);
    let unavailable = |reachable, required| {
        Err(OperationError::Unavailable {
            reachable,
            required,
        })
    };
    assert_eq!(
        cluster.coordinate(first, put(1), 2, 0, false),
        unavailable(1, 2)
    );
    assert_eq!(
        cluster.coordinate(first, put(2), 2, 2, true),
        unavailable(1, 2)
    );
    let done = cluster
        .coordinate(first, put(3), 3, 1, true)
        .expect("two stand-ins are available");
    assert_eq!((done.acks, done.stand_ins, done.owners), (3, 2, 3));
    let too_few = OperationError::TooFewStandIns {
        owners: 1,
        stand_ins: 2,
        required: 4,
    };
    assert_eq!(cluster.coordinate(first, put(4), 4, 0, true), Err(too_few));
}

#[test]
fn a_node_that_does_not_own_a_key_coordinates_only_if_it_reaches_no_owner() {
    let mut cluster = five(HintConfig::default());
    let [first, second, third, fourth, _] = cluster.nodes();
    assert_eq!(
        cluster.coordinate(fourth, put(1), 1, 0, true),
        Err(OperationError::NotOwner)
    );
    for owner in [first, second, third] {
        cluster.cut(owner);
    }
    assert_eq!(
        cluster.coordinate(fourth, put(2), 1, 0, false),
        Err(OperationError::NotOwner)
    );
    let done = cluster
        .coordinate(fourth, put(3), 2, 0, true)
        .expect("two stand-ins are available");
    assert_eq!((done.acks, done.stand_ins, done.owners), (2, 2, 3));
    let both = |cluster: &mut StepCluster, sequence| {
        let done = cluster.coordinate(fourth, increment(sequence), 2, 0, true);
        let done = done.expect("two stand-ins are available");
        (done.acks, done.stand_ins)
    };
    let counted = [11, 12, 13].map(|sequence| both(&mut cluster, sequence));
    assert_eq!(
        counted,
        [(2, 2); 3],
        "the second stand-in did not store an increment"
    );
    let no_owner = OperationError::Unavailable {
        reachable: 0,
        required: 1,
    };
    assert_eq!(
        cluster.coordinate(fourth, put(4), 1, 1, true),
        Err(no_owner)
    );
    cluster.heal();
    cluster.advance(10);
    assert!(cluster.manager(fourth).hints().is_empty());
}
