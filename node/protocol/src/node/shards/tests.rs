//! Tests of the division among shards.

use std::collections::BTreeSet;

use super::{Dispatcher, Shard};
use crate::base::messages::{Differences, Fingerprint, PeerReply, PeerRequest, Refusal};
use crate::node::batch::{Input, Output};
use common::time::Time;
use ring::change::Phase;
use ring::{Layout, NodeId, NodeRole, PartitionId, QBits, ReplicaCount, Roles, VnodeId, Zone};

const PEER: NodeId = NodeId(2);

fn vnode(partition: u32) -> VnodeId {
    VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(partition),
    }
}

/// Returns the number of the shard for each part of an input.
fn dispatch(dispatcher: &mut Dispatcher, input: Input) -> Vec<(usize, Input)> {
    let mut parts = Vec::new();
    dispatcher.dispatch(input, |shard, input| parts.push((shard, input)));
    parts
}

fn comparison(call: u64, partitions: &[u32]) -> Input {
    let print = |partition: &u32| Fingerprint {
        vnode: vnode(*partition),
        incarnation: 1,
        clock: 1,
        known_durable: 1,
        archive: None,
    };
    Input::Request {
        from: PEER,
        call,
        request: PeerRequest::Compare(partitions.iter().map(print).collect()),
        until: Time::NEVER,
    }
}

fn answer(call: u64, reply: PeerReply) -> Output {
    let to = PEER;
    Output::Answer { to, call, reply }
}

fn unknown(partitions: &[u32]) -> PeerReply {
    PeerReply::Differences(Differences {
        unknown: partitions.iter().copied().map(vnode).collect(),
        ..Differences::default()
    })
}

#[test]
fn the_shards_of_a_node_have_about_equally_many_vnodes() {
    for nodes in 3..=8 {
        let role = NodeRole::first(NodeId(1), 1, Zone::default());
        let roles: Roles = (1..=nodes)
            .map(|node| (NodeId(node), role.clone()))
            .collect();
        let layout = Layout::first(roles, QBits::DEFAULT, ReplicaCount::DEFAULT).unwrap();
        for node in (1..=nodes).map(NodeId) {
            let owned: Vec<VnodeId> = layout.vnodes_of(node, &[ReplicaCount::DEFAULT]).collect();
            for shards in [2, 4] {
                let sizes = Shard::all(shards).map(|shard| {
                    let vnodes = owned.iter().filter(|id| shard.has(**id));
                    vnodes.count()
                });
                let sizes: Vec<usize> = sizes.collect();
                let largest = sizes.iter().max().copied().unwrap_or_default();
                assert_eq!(sizes.iter().sum::<usize>(), owned.len());
                assert!(3 * largest * shards <= 4 * owned.len(), "{sizes:?}");
            }
        }
    }
}

#[test]
fn a_comparison_is_divided_and_answered_once() {
    let mut dispatcher = Dispatcher::new(2);
    let parts = dispatch(&mut dispatcher, comparison(7, &[0, 1, 2]));
    assert_eq!(parts.len(), 2);
    assert_eq!(dispatcher.collect(0, answer(7, unknown(&[0, 2]))), None);
    let whole = dispatcher.collect(1, answer(7, unknown(&[1])));
    assert_eq!(whole, Some(answer(7, unknown(&[0, 2, 1]))));
    let parts = dispatch(&mut dispatcher, comparison(8, &[1, 3]));
    assert_eq!(parts.len(), 1, "one shard has all of these vnodes");
    let one = answer(8, unknown(&[1]));
    assert_eq!(dispatcher.collect(1, one.clone()), Some(one));
}

#[test]
fn a_comparison_that_one_shard_refuses_is_refused() {
    let mut dispatcher = Dispatcher::new(2);
    let refused = || answer(7, PeerReply::Refused(Refusal::Overloaded));
    for replies in [
        [refused(), answer(7, unknown(&[1]))],
        [answer(7, unknown(&[1])), refused()],
    ] {
        dispatch(&mut dispatcher, comparison(7, &[0, 1]));
        let [first, second] = replies;
        assert_eq!(dispatcher.collect(0, first), None);
        assert_eq!(dispatcher.collect(1, second), Some(refused()));
    }
}

#[test]
fn the_reply_to_a_call_returns_to_the_shard_that_has_made_it() {
    let mut dispatcher = Dispatcher::new(3);
    for shard in 0..3 {
        let call = Output::Call {
            to: PEER,
            tag: 5,
            request: PeerRequest::Compare(Vec::new()),
            until: Time::NEVER,
        };
        let Some(Output::Call { tag, .. }) = dispatcher.collect(shard, call) else {
            panic!("a call is passed on");
        };
        let from = PEER;
        let reply = None;
        let parts = dispatch(&mut dispatcher, Input::Reply { from, tag, reply });
        assert!(matches!(parts[..], [(to, Input::Reply { tag: 5, .. })] if to == shard));
    }
}

#[test]
fn phase_and_lag_reports_are_merged_across_shards() {
    let mut dispatcher = Dispatcher::new(2);
    let phase = Phase::Idle;
    for _ in 0..2 {
        assert_eq!(dispatch(&mut dispatcher, Input::Phase(phase)).len(), 2);
        let done = || Output::PhaseDone(phase);
        assert_eq!(dispatcher.collect(1, done()), None);
        assert_eq!(dispatcher.collect(1, done()), None);
        assert_eq!(dispatcher.collect(0, done()), Some(done()));
    }
    let behind = |partitions: &[u32]| Output::Behind {
        peer: PEER,
        vnodes: partitions
            .iter()
            .copied()
            .map(vnode)
            .collect::<BTreeSet<_>>(),
    };
    dispatcher.collect(0, behind(&[0, 2]));
    let both = dispatcher.collect(1, behind(&[1]));
    assert_eq!(both, Some(behind(&[0, 1, 2])));
    assert_eq!(dispatcher.collect(0, behind(&[])), Some(behind(&[1])));
}
