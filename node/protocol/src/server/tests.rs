//! What a server decides without a control machine, as the shards after the first do. The simulator
//! tests the first one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::{
    Caller, Client, ClientRequest, Effect, NodeReply, NodeRequest, PeerCall, RowCache, Server,
    ServerSetup, SharedAccounts,
};
use crate::base::certainty::Certainty;
use crate::base::messages::{Fitness, OwnFitness, PeerReply, PeerRequest, Refusal};
use crate::coordinator::CoordinatorConfig;
use crate::mutants::{Mutant, assert_catches};
use crate::node::batch::{Input, Output};
use crate::node::shards::Shard;
use crate::service::access::Requester;
use crate::service::api::tests::{cluster, encoded, now, read, write};
use crate::service::api::{self, ServingState};
use crate::service::cluster::{ClusterState, Hello};
use crate::service::control::Update;
use crate::vnode::core::Limits;
use common::time::Time;
use ring::NodeId;
use wire::{
    AccessChange, Edit, FailureCode, FailureKind, Kind, KnockResult, Mutation, Quota, Request,
    Response, Role,
};

const HERE: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);

#[derive(Debug)]
struct Shop(Arc<Requester>);

impl Client for Shop {
    fn requester(&self) -> &Arc<Requester> {
        &self.0
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 0))
    }

    fn connection(&self) -> usize {
        0
    }
}

struct NoCache;

impl RowCache for NoCache {}

struct Case {
    server: Server<Shop, ()>,
    ticket: u64,
}

impl Case {
    fn new(state: &ClusterState, accounts: Arc<SharedAccounts>) -> Self {
        let setup = ServerSetup {
            here: Hello {
                cluster: state.cluster,
                node: HERE,
                instance: 1,
            },
            shard: Shard::ONLY,
            control: None,
            coordinator: CoordinatorConfig::default(),
            limits: Limits::default(),
            accounts,
            seed: 0,
        };
        let mut server = Server::new(now().time, setup);
        let ring = state.ring.as_ref().unwrap();
        server.handle_update(&Update::Ring {
            number: 1,
            ring: Box::new(ring.ring(state.cluster, ring.newest().id())),
            coordinates: true,
        });
        server.handle_update(&Update::Cluster(Arc::new(state.clone())));
        server.handle_update(&Update::Serving(ServingState::Serving));
        Self { server, ticket: 0 }
    }

    fn effects(&mut self) -> Vec<Effect<Shop, ()>> {
        std::iter::from_fn(|| self.server.poll_effect(now())).collect()
    }

    fn ask(&mut self, request: &Request) -> Vec<Effect<Shop, ()>> {
        self.ticket += 1;
        let role = Role::Client("shop".to_owned());
        let request = ClientRequest {
            ticket: self.ticket,
            client: Shop(Arc::new(Requester { role, key: None })),
            arrived: now(),
            certainty: Certainty::Agreed,
            bytes: &encoded(request),
        };
        self.server
            .handle_request(now(), request, &NoCache, |_, _| {});
        self.effects()
    }

    fn hear(&mut self, run_id: u64) -> Vec<Effect<Shop, ()>> {
        self.hear_request(run_id, PeerRequest::Compare(Vec::new()))
    }

    fn hear_request(&mut self, run_id: u64, request: PeerRequest) -> Vec<Effect<Shop, ()>> {
        self.ticket += 1;
        let call = PeerCall {
            ticket: self.ticket,
            from: PEER,
            instance: Some(run_id),
            arrived: now().time,
            request: NodeRequest::Replica {
                left: Duration::from_secs(1),
                request,
            },
            bytes: 0,
            reply_to: (),
        };
        self.server.handle_call(now(), call);
        self.effects()
    }

    fn call(&mut self) -> Vec<Effect<Shop, ()>> {
        let call = Output::Call {
            to: PEER,
            tag: 7,
            request: PeerRequest::Compare(Vec::new()),
            until: Time::NEVER,
        };
        self.server.handle_output(now(), call);
        self.effects()
    }
}

fn get() -> Request {
    Request::Read(read("values", Kind::Value))
}

#[test]
fn only_an_admitted_process_is_served() {
    let mut case = Case::new(&cluster(3), Arc::default());
    let (peer, run_id) = (PEER, 5);
    case.server.handle_update(&Update::Admitted {
        peer,
        instance: run_id,
    });
    assert!(matches!(
        case.hear(run_id + 1)[..],
        [Effect::Reply {
            reply: NodeReply::Replica(PeerReply::Refused(Refusal::NotOwner)),
            ..
        }]
    ));
    assert!(case.server.is_idle());
    assert!(matches!(case.hear(run_id)[..], [Effect::Submit(_)]));
    assert!(!case.server.is_idle());
}

#[test]
fn a_peer_is_greeted_first_and_called_only_while_it_is_connected_and_confirmed() {
    let fails = |effects: Vec<Effect<Shop, ()>>| {
        matches!(&effects[..], [Effect::Submit(queued)]
            if matches!(queued.input, Input::Reply { tag: 7, reply: None, .. }))
    };
    let mut case = Case::new(&cluster(3), Arc::default());
    case.server.handle_connected(now(), PEER, false);
    let greeting = case.effects();
    assert!(
        matches!(&greeting[..], [Effect::Call { calls, .. }] if calls[0].1 == Caller::Greeting)
    );
    assert!(fails(case.call()));
    case.server.handle_update(&Update::Confirmed(PEER, true));
    assert!(matches!(case.call()[..], [Effect::Call { .. }]));
    case.server.handle_disconnected(now(), PEER);
    assert!(fails(case.call()));
}

#[test]
fn pages_begin_only_while_the_largest_replies_would_fit_also_for_peers() {
    let mut case = Case::new(&cluster(1), Arc::default());
    let scan = Request::Scan(wire::ScanRequest {
        filters: Vec::new(),
        bucket: "values".to_owned(),
        kind: Kind::Value,
        partition: b"ada".to_vec().into(),
        page: wire::Page {
            limit: 100,
            ..wire::Page::default()
        },
        r: None,
        timeout_ms: 1_000,
        scope: wire::Scope::Local,
        only_keys: false,
    });
    let budget = CoordinatorConfig::default().read_bytes;
    let begun = Vec::from_iter((0..50).flat_map(|_| case.ask(&scan)));
    assert_eq!(begun.len(), budget.div_ceil(wire::MAX_MESSAGE));

    let Effect::Read(page) = &begun[0] else {
        panic!("{begun:?}")
    };
    let page = PeerRequest::Read(page.as_read().unwrap().clone());
    let (peer, instance) = (PEER, 5);
    (case.server).handle_update(&Update::Admitted { peer, instance });
    let mut begun = Vec::from_iter((0..50).flat_map(|_| case.hear_request(5, page.clone())));
    assert_eq!(begun.len(), (budget / 2).div_ceil(wire::MAX_MESSAGE));
    let Some(Effect::Read(ended)) = begun.pop() else {
        panic!("{begun:?}")
    };
    (case.server).handle_rows(now(), ended, Ok(Err(Refusal::TooLarge)));
    let next = case.effects();
    assert!(matches!(next[..], [Effect::Reply { .. }, Effect::Read(_)]));
}

#[test]
fn a_task_goes_to_the_first_shard() {
    let mut case = Case::new(&cluster(3), Arc::default());
    assert!(matches!(
        case.ask(&Request::Status)[..],
        [Effect::Forward(_)]
    ));
    assert!(case.server.is_idle());
}

#[test]
fn the_shards_of_a_node_share_a_quota() {
    let mut state = cluster(1);
    let limit = AccessChange::Limit {
        client: "shop".to_owned(),
        quota: Some(Quota {
            requests_per_second: 1,
            bytes_per_second: 0,
        }),
    };
    state.access.apply(&limit, HERE, 0).unwrap();
    let accounts = Arc::default();
    let [mut one, mut other] = [(); 2].map(|()| Case::new(&state, Arc::clone(&accounts)));
    assert!(matches!(one.ask(&get())[..], [Effect::Read(_)]));
    let refused = other.ask(&get());
    assert!(
        matches!(&refused[..], [Effect::Respond { response: Response::Failed(failure), .. }]
        if failure.code == Some(FailureCode::OVER_QUOTA))
    );
}

#[test]
fn a_read_waits_for_memory_until_another_one_has_ended() {
    let mut case = Case::new(&cluster(1), Arc::default());
    let mut begun = Vec::from_iter((0..1_000).map_while(|_| case.ask(&get()).pop()));
    assert!(begun.len() < 1_000);
    let Some(Effect::Read(input)) = begun.pop() else {
        panic!("no read has begun");
    };
    case.server
        .handle_rows(now(), input, Ok(Err(Refusal::Storage)));
    assert!(matches!(
        case.effects()[..],
        [Effect::Respond { .. }, Effect::Read(_)]
    ));
}

fn put(bytes: usize) -> Request {
    let mut request = write("values", api::tests::put());
    request.items[0].edits = vec![Edit::of_key(
        Kind::Value,
        Mutation::Put(vec![0; bytes].into()),
    )];
    request.w = Some(1);
    Request::Write(request)
}

#[test]
fn large_writes_in_flight_are_bounded_and_leave_room_for_small_writes() {
    let mut case = Case::new(&cluster(1), Arc::default());
    for sent in 0..240 {
        match &case.ask(&put(1 << 20))[..] {
            [Effect::Submit(_)] => assert!(sent < 24),
            [
                Effect::Respond {
                    response: Response::Failed(failure),
                    ..
                },
            ] => {
                assert!(sent >= 24 && failure.kind == FailureKind::Overloaded);
            }
            other => panic!("{other:?}"),
        }
    }
    assert!(matches!(case.ask(&put(100))[..], [Effect::Submit(_)]));
    let mut later = now();
    later.time = later.time.after(Duration::from_secs(100));
    case.server.handle_timeout(later);
    case.effects();
    assert_eq!(case.server.request_memory(), 0);
}

#[test]
fn the_compaction_lag_of_another_owner_paces_a_heavy_writer_and_no_reader() {
    let mut case = Case::new(&cluster(3), Arc::default());
    let fitness = Fitness {
        caller_lags: Some(false),
        own: Some(OwnFitness {
            lags: false,
            compaction_lag: 8,
        }),
        ..Fitness::default()
    };
    case.server
        .compaction_lag
        .handle_report(now().time, PEER, fitness);
    assert!(matches!(case.ask(&put(1 << 20))[..], [Effect::Submit(_)]));
    assert!(case.ask(&put(1 << 20)).is_empty());
    assert!(!case.ask(&get()).is_empty());
}

#[test]
fn clients_that_ask_at_once_share_one_knock() {
    let mut case = Case::new(&cluster(3), Arc::default());
    let knock = Request::Knock { node: PEER.0 };
    assert!(matches!(case.ask(&knock)[..], [Effect::Knock(PEER)]));
    assert!(case.ask(&knock).is_empty());
    let result = KnockResult::Refused;
    case.server.handle_knock(now().time, PEER, result);
    let (mut effects, answer) = (case.effects(), Response::Knocked(result));
    assert!(matches!(effects.pop(), Some(Effect::Submit(_))));
    assert_eq!(effects.len(), 2);
    for effect in effects {
        assert!(matches!(effect, Effect::Respond { response, .. } if response == answer));
    }
    assert!(matches!(case.ask(&knock)[..], [Effect::Knock(PEER)]));
}

#[test]
fn the_retry_of_an_exclusive_write_knocks_at_the_first_owner_beside_its_clock_query() {
    // Returns how many of these writes knock. This node is the first owner of some of their keys.
    let knocks = |age_ms, has_condition| {
        let knocking = (0..30).filter(|&key| {
            let mut request = write("values", api::tests::put());
            request.partition = vec![key].into();
            request.age_ms = age_ms;
            request.items[0].only_if_current = has_condition;
            let effects = Case::new(&cluster(3), Arc::default()).ask(&Request::Write(request));
            (effects.iter()).any(|effect| matches!(effect, Effect::Knock(node) if *node != HERE))
        });
        knocking.count()
    };
    assert_catches(Mutant::KnockFollowsClockQuery, || {
        (1..30).contains(&knocks(80, true))
    });
    assert_eq!((knocks(0, true), knocks(80, false)), (0, 0));
}
