//! Messages between clients and nodes. The input is one message. A request goes through the API to
//! a small cluster with some data, and its response comes back.

mod seeds;

use bytes::BytesMut;
use serde::Serialize;

use super::cluster_state::{HERE, STAMP, admin, first_state, run_task};
use protocol::access::Requester;
use protocol::api::{Accepted, ClientApi, ServingState, encode_response};
use protocol::cluster::BucketProperties;
use protocol::vnode_manager::VnodeManagerConfig;
use ring::ReplicaCount;
pub use seeds::seeds;
use simulator::step_cluster::StepCluster;
use wire::{
    ContentsRequest, Edit, Key, KeysRequest, Kind, Mutation, OperationId, Page, Part, ReadRequest,
    Request, Response, ScanRequest, SessionRequest, SessionWork, WriteItem, WriteRequest, decode,
    decode_response,
};

/// A message survives its encoding. A request gets a response that a client can read, also when it
/// is sent again, and the bucket can still be read. A client without rights gets no operation.
pub fn check(input: &[u8]) {
    if let Ok(response) = decode_response::<Response>(input) {
        assert_eq!(decode(&encoded(&response)).as_ref(), Ok(&response));
    }
    let Ok(request) = decode::<Request>(input) else {
        return;
    };
    assert_eq!(decode(&encoded(&request)).as_ref(), Ok(&request));
    let mut server = Server::new();
    let stranger = server
        .api
        .accept(server.cluster.now(), &Requester::anonymous(), input);
    assert!(!matches!(
        stranger,
        Accepted::Operation { .. } | Accepted::Find(_)
    ));
    match server.accept(input) {
        Accepted::Operation { .. } | Accepted::Find(_) => {}
        Accepted::Knock(_) => return,
        Accepted::Reply(response) => return assert_readable(&response),
        Accepted::Task(task) => return run_task(task).iter().for_each(assert_readable),
    }
    // Filling every bucket would take most of the time.
    let is_named = |name: &str| input.windows(name.len()).any(|at| at == name.as_bytes());
    let kinds = Kind::ALL.into_iter().filter(|(_, name)| is_named(name));
    let kinds: Vec<Kind> = kinds.map(|(kind, _)| kind).collect();
    for &kind in &kinds {
        server.ask(&Request::Write(write(kind, 1)));
    }
    server.answer(input);
    server.answer(input);
    for &kind in &kinds {
        server.ask(&Request::Read(read(kind, Part::Whole)));
        server.ask(&Request::Contents(contents(kind)));
    }
    assert_eq!(
        server.cluster.failures(),
        0,
        "a replica could not use its store"
    );
}

/// The API of one node, and the cluster behind it.
pub(super) struct Server {
    api: ClientApi,
    cluster: StepCluster,
}

impl Server {
    pub(super) fn new() -> Self {
        let mut state = first_state(0);
        let strong = BucketProperties::strong(ReplicaCount::DEFAULT);
        let created = state.buckets.create(STRONG, strong, STAMP);
        created.expect("the bucket is valid");
        let declared = state.buckets.change(
            Kind::Map.name(),
            &wire::BucketChange::CreateIndex(index()),
            STAMP,
        );
        declared.expect("the index is valid");
        let mut api = ClientApi::new(HERE);
        api.set_cluster(&state);
        api.set_state(ServingState::Serving);
        let ring = state.ring.expect("the cluster has a ring");
        let ring = ring.ring(state.cluster, ring.newest().id());
        let cluster = StepCluster::with_strong_keys(3, ring, VnodeManagerConfig::default());
        Self { api, cluster }
    }

    pub(super) fn accept(&self, request: &[u8]) -> Accepted {
        self.api.accept(self.cluster.now(), &admin(), request)
    }

    pub(super) fn ask(&mut self, request: &Request) -> Option<Response> {
        self.answer(&encoded(request))
    }

    /// Returns the response, unless it needs other nodes' control machines or the runtime.
    fn answer(&mut self, request: &[u8]) -> Option<Response> {
        let response = match self.accept(request) {
            Accepted::Operation { operation, format } => self
                .api
                .respond(&format, self.cluster.operate(HERE, operation)),
            Accepted::Find(find) => Response::Candidates(Box::new(wire::FindResponse {
                basis: find.basis,
                is_stale: false,
                page: self.cluster.search(HERE, find.search).ok()?,
            })),
            Accepted::Knock(_) => return None,
            Accepted::Reply(response) => response,
            Accepted::Task(task) => run_task(task)?,
        };
        assert_readable(&response);
        Some(response)
    }
}

fn index() -> wire::Index {
    wire::Index {
        field: "inner.set".parse().expect("the path is valid"),
        order: wire::IndexOrder::Text,
    }
}

fn assert_readable(response: &Response) {
    let bytes = encode_response(response, wire::MAX_MESSAGE);
    assert_eq!(decode(&bytes).as_ref(), Ok(response));
}

pub(super) fn encoded(message: &impl Serialize) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    wire::encode(message, &mut bytes).expect("a small message can be encoded");
    bytes.to_vec()
}

pub(super) fn write(kind: Kind, sequence: u64) -> WriteRequest {
    let edits = if kind == Kind::Map {
        let field = |kind: Kind| Edit {
            path: vec![
                b"inner".to_vec().into(),
                kind.name().as_bytes().to_vec().into(),
            ],
            ..Edit::of_key(kind, mutation(kind))
        };
        [Kind::Register, Kind::Counter, Kind::Set, Kind::List]
            .map(field)
            .into()
    } else {
        vec![Edit::of_key(kind, mutation(kind))]
    };
    let item = WriteItem {
        sort: Default::default(),
        edits,
        context: Default::default(),
        only_if_current: false,
        fingerprint: None,
        excerpt: Vec::new(),
        requirements: Vec::new(),
    };
    WriteRequest {
        bucket: kind.name().to_owned(),
        partition: Key::from(KEY).partition,
        items: vec![item],
        operation: OperationId {
            client: (1, 2),
            sequence,
        },
        age_ms: 0,
        ttl_ms: (kind == Kind::Value).then_some(1 << 33),
        w: None,
        durability: None,
        return_value: true,
        timeout_ms: TIMEOUT_MS,
        sloppy: None,
        pw: None,
        scope: wire::Scope::Local,
        finished: None,
    }
}

fn mutation(kind: Kind) -> Mutation {
    let values = || vec![b"v".to_vec().into(), b"w".to_vec().into()];
    match kind {
        Kind::Value | Kind::Register => Mutation::Put(b"v".to_vec().into()),
        Kind::Counter | Kind::BoundedCounter => Mutation::Increment(1 << 40),
        Kind::Set | Kind::GrowSet | Kind::RemoveSet | Kind::Sketch => Mutation::Add(values()),
        Kind::Max | Kind::Min => Mutation::Offer(-1 << 40),
        Kind::Flag | Kind::DisableFlag => Mutation::Switch(true),
        Kind::List => Mutation::Insert {
            after: None,
            before: None,
            items: values(),
        },
        Kind::Map => Mutation::Delete,
    }
}

pub(super) fn read(kind: Kind, part: Part) -> ReadRequest {
    ReadRequest {
        bucket: kind.name().to_owned(),
        key: Key::from(KEY),
        path: Vec::new(),
        kind,
        part,
        r: Some(2),
        local: false,
        timeout_ms: TIMEOUT_MS,
        pr: None,
        monotonic: false,
        scope: wire::Scope::Local,
        precedes_removal: false,
        durability: None,
    }
}

pub(super) fn page() -> Page {
    Page {
        from: Some(b"a".to_vec().into()),
        to: None,
        reverse: false,
        cursor: None,
        limit: 1,
    }
}

pub(super) fn scan(kind: Kind) -> ScanRequest {
    ScanRequest {
        filters: Vec::new(),
        bucket: kind.name().to_owned(),
        kind,
        partition: Key::from(KEY).partition,
        page: Page {
            from: None,
            ..page()
        },
        r: None,
        timeout_ms: TIMEOUT_MS,
        scope: wire::Scope::Local,
        only_keys: false,
    }
}

pub(super) fn keys(kind: Kind) -> KeysRequest {
    KeysRequest {
        bucket: kind.name().to_owned(),
        ring_partition: 0,
        cursor: None,
        r: None,
        timeout_ms: TIMEOUT_MS,
        scope: wire::Scope::Local,
    }
}

pub(super) fn contents(kind: Kind) -> ContentsRequest {
    ContentsRequest {
        bucket: kind.name().to_owned(),
        kind,
        key: Key::from(KEY),
        cursor: None,
        r: None,
        timeout_ms: TIMEOUT_MS,
        scope: wire::Scope::Local,
    }
}

pub(super) fn in_session(seen: Vec<Vec<u8>>, work: SessionWork) -> Request {
    let seen = seen.into_iter().map(Into::into).collect();
    Request::InSession(Box::new(SessionRequest { seen, work }))
}

pub(super) const KEY: &str = "k";
const STRONG: &str = "strong";
const TIMEOUT_MS: u32 = 1_000;
