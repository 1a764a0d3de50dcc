//! What operators may do with the ring, and what is refused.

use crate::service::cluster::tests::{node, plan};
use crate::service::cluster::{Asked, ClusterState, RingError, RingPlan, Survey, apply, stage};
use common::health::Condition;
use ring::{Member, NodeState, Region, RingState};
use wire::{AcceptedHarm, RingRequest, RoleChange};

/// Asks node 1 of a cluster of three without buckets, of which no other node answers.
fn ask(
    ring: &mut RingState,
    plan_of_ring: &mut RingPlan,
    request: &RingRequest,
) -> Result<(), RingError> {
    let state = ClusterState::from_plan(&plan([1, 2, 3])).unwrap();
    let asked = Asked {
        operator: &wire::Role::Node(ring::NodeId(1)),
        here: node(1),
        members: &state.members,
        wall_ms: 5,
    };
    if let RingRequest::Stage(changes) = request {
        return stage(ring.roles(), plan_of_ring, asked, changes);
    }
    let survey = Survey {
        layout: &ring.oldest().clone(),
        buckets: &[],
        conditions: &[(node(1), Condition::SOUND)].into(),
        is_up: &|_| false,
        name_of: &|node| node.to_string(),
    };
    apply(ring, plan_of_ring, asked, &survey, AcceptedHarm::default())
}

fn first() -> RingState {
    let state = ClusterState::from_plan(&plan([1, 2, 3])).unwrap();
    state.ring.unwrap()
}

/// Stages a possible change and this one, which is refused.
fn refusal(change: RoleChange) -> RingError {
    let mut ring = first();
    let mut plan = RingPlan::default();
    let changes = vec![RoleChange::Weight { node: 2, weight: 7 }, change];
    let error = ask(&mut ring, &mut plan, &RingRequest::Stage(changes)).unwrap_err();
    assert!(plan.is_empty(), "all changes or none");
    error
}

#[test]
fn a_plan_is_staged_and_then_applied_once() {
    let mut ring = first();
    let mut plan = RingPlan::default();
    let changes = vec![
        RoleChange::Leave { node: 3 },
        RoleChange::Weight { node: 2, weight: 7 },
    ];
    ask(&mut ring, &mut plan, &RingRequest::Stage(changes)).unwrap();
    assert!(!ring.wants_change());
    ask(&mut ring, &mut plan, &RingRequest::Apply).unwrap();
    assert!(ring.wants_change());
    let role = |id| ring.roles().role(node(id)).unwrap().clone();
    assert_eq!(role(3).state, NodeState::Draining);
    assert_eq!(role(2).weight, 7);
    assert_eq!(plan.applied().len(), 1);
    let again = ask(&mut ring, &mut plan, &RingRequest::Apply);
    assert_eq!(again, Err(RingError::NothingStaged));
}

#[test]
fn a_removed_node_never_returns() {
    let mut ring = first();
    let mut plan = RingPlan::default();
    let remove = RingRequest::Stage(vec![RoleChange::Remove { node: 3 }]);
    ask(&mut ring, &mut plan, &remove).unwrap();
    ask(&mut ring, &mut plan, &RingRequest::Apply).unwrap();
    let join = RingRequest::Stage(vec![RoleChange::Join {
        node: 3,
        weight: None,
        zone: None,
    }]);
    let joined = ask(&mut ring, &mut plan, &join);
    assert_eq!(joined, Err(RingError::Removed { node: node(3) }));
}

#[test]
fn impossible_changes_are_refused() {
    let unknown = RingError::Unknown { node: node(9) };
    let join = RoleChange::Join {
        node: 9,
        weight: None,
        zone: None,
    };
    assert_eq!(refusal(join), unknown);
    assert_eq!(refusal(RoleChange::Leave { node: 9 }), unknown);
    let has_role = RingError::HasRole { node: node(2) };
    assert_eq!(refusal(RoleChange::Replace { lost: 3, new: 2 }), has_role);
    let zone = "A B".to_owned();
    let zone = refusal(RoleChange::Zone { node: 2, zone });
    assert!(matches!(zone, RingError::Zone(_)));
    let mut ring = first();
    let mut plan = RingPlan::default();
    let all = [1, 2, 3].map(|node| RoleChange::Leave { node });
    let refused = ask(&mut ring, &mut plan, &RingRequest::Stage(all.to_vec()));
    assert_eq!(refused, Err(RingError::NoOwner));
}

#[test]
fn a_node_gets_no_role_in_another_region_and_five_regions_are_the_most() {
    let mut members = ClusterState::from_plan(&plan([1, 2, 3])).unwrap().members;
    let like = members.member(node(1)).unwrap().clone();
    for id in 4..=8 {
        let region = Region::new(format!("region-{id}")).unwrap();
        let id = node(id);
        let zone = like.zone.clone().in_region(region);
        members
            .insert(Member {
                id,
                zone,
                ..like.clone()
            })
            .unwrap();
    }
    let staged = |changes: &[RoleChange]| {
        let asked = Asked {
            operator: &wire::Role::Node(ring::NodeId(1)),
            here: node(1),
            members: &members,
            wall_ms: 5,
        };
        stage(first().roles(), &mut RingPlan::default(), asked, changes)
    };
    let replaced = staged(&[RoleChange::Replace { lost: 3, new: 4 }]);
    assert!(matches!(replaced, Err(RingError::OtherRegion { .. })));
    let joins = [4, 5, 6, 7, 8].map(|node| RoleChange::Join {
        node,
        weight: None,
        zone: None,
    });
    assert_eq!(staged(&joins[..4]), Ok(()));
    assert_eq!(staged(&joins), Err(RingError::TooManyRegions));
}
