//! The state of the cluster, as `cluster.state` stores it and as peers exchange it. The input is a
//! stored state, or a message about the cluster.

use std::time::Duration;

use bytes::BytesMut;

use super::peer_messages::assert_round_trip;
use crdt::Hlc;
use protocol::access::Requester;
use protocol::api::{Accepted, ClientApi, NodeReport, NodeTask};
use protocol::cluster::{
    Ballot, BucketProperties, BucketStamp, ClusterRefusal, ClusterReply, ClusterRequest,
    ClusterState, DiskId, Gate, Hello, InitGate, InitMember, InitPlan, Motion, Offer, Proposal,
    Secret, Vote,
};
use protocol::control::{Control, ControlSetup, Effect, StoredState};
use protocol::coordinator::{Coordinator, CoordinatorConfig};
use protocol::messages::codec::{decode, decode_reply, encode};
use protocol::time::{Moment, Time};
use ring::change::Progress;
use ring::{Address, ClusterId, MemberName, NodeId, NodeRole, QBits, ReplicaCount, Zone};
use wire::{
    AccessChange, BucketPattern, CertifiedKey, Grant, KeyId, Kind, Quota, Request, Response, Right,
    RingRequest, Role, RoleChange,
};

/// A state survives its encoding, joins obey their laws, and a node can start with it.
pub fn check(input: &[u8]) {
    if let Ok(mut stored) = StoredState::decode(input)
        && stored.raise(HERE).is_ok()
    {
        let bytes = encoded(&stored.state);
        assert_eq!(ClusterState::decode(&bytes).as_ref(), Ok(&stored.state));
        check_joins(&stored.state);
        run_node(stored.state.cluster, Some(stored), |_| {});
    }
    // A large ring is valid, and only slow.
    let is_small =
        |request: &_| !matches!(request, ClusterRequest::Init(plan) if plan.q_bits > QBits::DEMO);
    if let Some(request) = decode::<ClusterRequest>(input).ok().filter(is_small) {
        assert_round_trip(&request);
        for stored in [None, Some(stored_state())] {
            let send = |node: &mut Control| node.handle_request(at(0), 1, PEER, request.clone());
            run_node(CLUSTER, stored, send);
        }
    }
    decode_reply::<ClusterReply>(input)
        .iter()
        .for_each(assert_round_trip);
    decode_reply::<NodeReport>(input)
        .iter()
        .for_each(assert_round_trip);
}

/// Returns some states, and a message of every sort.
pub fn seeds() -> Vec<Vec<u8>> {
    let gate = InitGate {
        format: Gate::OLDEST - 1,
        enforces_access: false,
    };
    let retired = InitPlan {
        gate,
        ..plan(SOME_BITS)
    };
    let mut state = ClusterState::from_plan(&retired).expect("the plan is valid");
    state.buckets = first_state(SOME_BITS).buckets;
    let first = encoded(&state);

    let ring = state.ring.as_mut().expect("the cluster has a ring");
    let role = NodeRole::first(HERE, 200, Zone::new("other").expect("a valid zone"));
    state.plan.stage(ring.roles(), HERE, NodeId(4), role);
    let staged = state.plan.staged(ring.roles());
    state.plan.record_applied(1, HERE, None, &staged);
    state.plan.set_transfers(HERE, false, 1 << 20);
    ring.set_roles(&staged);
    let next = ring.next_layout(&[ReplicaCount::DEFAULT], 1);
    let progress = rmp_serde::to_vec(&Progress::done(ring.oldest().id()));
    ring.add(next.expect("the roles have a layout"));
    let second = encoded(&state);

    state
        .join(&first_state(SOME_BITS))
        .expect("the cluster is the same");
    for change in access_changes() {
        state
            .access
            .apply(&change, PEER, 2)
            .expect("the change is valid");
    }
    let third = encoded(&state);

    let requests = requests(&state);
    let replies = replies(&state);
    let messages = requests.iter().map(encode);
    let messages = messages.chain(replies.iter().map(encode));
    let mut seeds: Vec<Vec<u8>> = messages
        .chain([encode(&NodeReport::default())])
        .map(|bytes| bytes.expect("a message can be encoded"))
        .collect();
    let progress = progress.expect("the progress can be encoded");
    seeds.extend([first, [second, progress].concat(), third]);
    seeds
}

fn requests(state: &ClusterState) -> [ClusterRequest; 5] {
    let offer = Offer::State(encoded(state).into());
    let requests = [
        ClusterRequest::Hello(hello(CLUSTER, PEER)),
        ClusterRequest::Init(plan(SOME_BITS)),
        ClusterRequest::Exchange { instance: 1, offer },
        ClusterRequest::Prepare {
            ballot: BALLOT,
            state: encoded(state).into(),
        },
        ClusterRequest::Accept(motion(state)),
    ];
    assert_every_variant!(
        requests,
        ClusterRequest::Hello(_)
            | ClusterRequest::Init(_)
            | ClusterRequest::Exchange { .. }
            | ClusterRequest::Prepare { .. }
            | ClusterRequest::Accept(_)
    );
    requests
}

fn replies(state: &ClusterState) -> [ClusterReply; 8] {
    let vote = Vote::Granted {
        disk: DiskId(1),
        accepted: Some(motion(state)),
    };
    let replies = [
        ClusterReply::Welcome {
            instance: 1,
            initialised: true,
        },
        ClusterReply::Same,
        ClusterReply::State(encoded(state).into()),
        ClusterReply::Blank,
        ClusterReply::Joined,
        ClusterReply::Initialised { already: false },
        ClusterReply::Refused(ClusterRefusal::OtherCluster { cluster: CLUSTER }),
        ClusterReply::Vote { vote, state: None },
    ];
    assert_every_variant!(
        replies,
        ClusterReply::Welcome { .. }
            | ClusterReply::Same
            | ClusterReply::State(_)
            | ClusterReply::Blank
            | ClusterReply::Joined
            | ClusterReply::Initialised { .. }
            | ClusterReply::Refused(_)
            | ClusterReply::Vote { .. }
    );
    replies
}

/// Returns a proposal for the first decision, with all buckets of a state.
fn motion(state: &ClusterState) -> Box<Motion> {
    let ring = state.ring.as_ref().expect("the cluster has a ring");
    let owners = ring.participants();
    let heard = [(HERE, DiskId(1))].into();
    let proposal = Proposal {
        decisions: state.decisions.next(&state.electorate(), &owners, &heard),
        records: state.buckets.clone(),
        oldest: ring.oldest().id(),
    };
    Box::new(Motion {
        ballot: BALLOT,
        proposal,
    })
}

/// Returns a new cluster of three nodes, with a bucket of every kind that has the kind's name.
/// It enforces access rules, and no client has a right.
pub(super) fn first_state(q_bits: u8) -> ClusterState {
    let mut state = ClusterState::from_plan(&plan(q_bits)).expect("the plan is valid");
    for (kind, name) in Kind::ALL {
        let properties = BucketProperties::new(kind, ReplicaCount::DEFAULT);
        let created = state.buckets.create(name, properties, STAMP);
        created.expect("the bucket is valid");
    }
    state
}

/// Returns a change of the access rules of each sort.
pub(super) fn access_changes() -> [AccessChange; 5] {
    let grant = |rights: &[Right]| Grant {
        client: "app".to_owned(),
        rights: rights.to_vec(),
        buckets: vec![BucketPattern::all()],
    };
    let quota = Some(Quota {
        requests_per_second: 10,
        bytes_per_second: 1 << 40,
    });
    let key = CertifiedKey {
        id: KeyId([1; 32]),
        cluster: CLUSTER,
        holder: Role::Client("lost".to_owned()),
    };
    [
        AccessChange::Grant(grant(&[Right::Read, Right::Write])),
        AccessChange::Revoke(grant(&[Right::Write])),
        AccessChange::Limit {
            client: "app".to_owned(),
            quota,
        },
        AccessChange::RevokeKey {
            key,
            accepts_outage: false,
        },
        AccessChange::Enforce(false),
    ]
}

/// Gives a task of an operator to a node of a new cluster. Returns the response, if there is one.
pub(super) fn run_task(task: NodeTask) -> Option<Response> {
    let start = |node: &mut Control| node.handle_task(at(0), 1, &admin(), task);
    run_node(CLUSTER, Some(stored_state()), start)
}

pub(super) fn admin() -> Requester {
    Requester {
        role: Role::Admin("root".to_owned()),
        key: None,
    }
}

fn check_joins(state: &ClusterState) {
    let mut same = state.clone();
    assert!(same.join(state).is_ok_and(|changed| changed.is_nothing()));
    assert_eq!(&same, state);

    let other = first_state(SOME_BITS);
    let mut here = other.clone();
    let mut there = state.clone();
    match (here.join(state), there.join(&other)) {
        (Ok(_), Ok(_)) => assert_eq!(here, there),
        (Err(_), Err(_)) => assert_eq!((&here, &there), (&other, state)),
        results => panic!("only one of two nodes joins the other's state: {results:?}"),
    }
}

/// Lets a node run and answer an operator. It must be able to read all that it stores. Returns
/// the response for ticket 1.
fn run_node(
    cluster: ClusterId,
    stored: Option<StoredState>,
    act: impl FnOnce(&mut Control),
) -> Option<Response> {
    let setup = ControlSetup {
        here: hello(cluster, HERE),
        member: member(HERE.0),
        http: None,
        stored,
        is_restored: false,
        last_stamp: Hlc::at(1),
        oldest_format: Gate::OLDEST,
        seed: 1,
    };
    let mut node = Control::new(at(0), setup).ok()?;
    let mut answer = None;
    act(&mut node);
    let weight = RoleChange::Weight {
        node: 2,
        weight: 50,
    };
    let [grant, ..] = access_changes();
    let tasks = [
        NodeTask::Ring(RingRequest::Stage(vec![weight])),
        NodeTask::Ring(RingRequest::Show),
        NodeTask::ChangeAccess(grant),
    ];
    let mut api = ClientApi::new(HERE);
    let mut coordinator = Coordinator::new(HERE, CoordinatorConfig::default());
    for (second, task) in (1..).zip(tasks) {
        let now = at(second);
        node.handle_timeout(now);
        node.handle_task(now, 1 + second, &admin(), task);
        while let Some(effect) = node.poll_effect(now) {
            match effect {
                Effect::Update(update) => update.apply(&mut coordinator, &mut api),
                Effect::MakeLayout(job) => node.handle_layout(now, job.run()),
                Effect::Persist { number, bytes } => {
                    StoredState::decode(&bytes).expect("a node can read what it has stored");
                    node.handle_written(now, number, true);
                }
                Effect::Respond {
                    ticket: 1,
                    response,
                } => answer = Some(response),
                _ => {}
            }
        }
    }
    let mut request = BytesMut::new();
    wire::encode(&Request::Topology, &mut request).expect("a request can be encoded");
    let topology = api.accept(at(3), &admin(), &request);
    assert!(matches!(topology, Accepted::Reply(_)));
    answer
}

fn stored_state() -> StoredState {
    StoredState::decode(&encoded(&first_state(SOME_BITS))).expect("the state is valid")
}

fn encoded(state: &ClusterState) -> Vec<u8> {
    state.encode().expect("a state can be encoded")
}

fn plan(q_bits: u8) -> InitPlan {
    InitPlan {
        cluster: CLUSTER,
        secret: Secret::new(SECRET),
        members: (1..=3).map(member).collect(),
        q_bits: QBits::new(q_bits).expect("a valid number of partitions"),
        n: ReplicaCount::DEFAULT,
        gate: InitGate::newest(true),
    }
}

fn member(id: u64) -> InitMember {
    InitMember {
        node: NodeId(id),
        name: MemberName::new(format!("node-{id}")).expect("a valid name"),
        addresses: vec![Address::new(format!("127.0.0.{id}:7401")).expect("a valid address")],
        zone: Zone::new("z").expect("a valid zone"),
        weight: 100,
    }
}

fn hello(cluster: ClusterId, node: NodeId) -> Hello {
    Hello {
        cluster,
        node,
        instance: 1,
    }
}

fn at(seconds: u64) -> Moment {
    Moment {
        time: Time::at(Duration::from_secs(seconds)),
        wall_ms: 1_700_000_000_000 + 1_000 * seconds,
    }
}

pub(super) const SECRET: [u8; 16] = [9; 16];
pub(super) const HERE: NodeId = NodeId(1);
pub(super) const STAMP: BucketStamp = BucketStamp {
    wall_ms: 1,
    node: HERE,
};
const PEER: NodeId = NodeId(2);
const CLUSTER: ClusterId = ClusterId(7);
const SOME_BITS: u8 = 2;
const BALLOT: Ballot = Ballot {
    number: 1,
    round: 1,
    instance: 1,
};
