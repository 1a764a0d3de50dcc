//! Fake nodes, which use the real transport and answer as a test tells them.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde_bytes::ByteBuf;
use tokio::sync::oneshot;

use crate::api::authority::Authority;
use crate::api::relay::Relay;
use crate::api::sessions::{in_session, without_session};
use ring::{
    ClusterId, FormingId, Layout, NodeId, NodeRole, NodeState, QBits, ReplicaCount, RoleStamp,
    Roles, Zone,
};
use starling::transport::{
    AcceptConfig, CloseCode, Connection, Endpoint, EndpointConfig, Identity, Incoming, Limits,
    TrustRoots,
};
use starling::wire::{
    Bucket, Durability, Failure, FailureCode, FailureKind, Forming, Kind, Markers, MemberAddress,
    Mutation, Outcome, ReadResponse, Request, Response, Siblings, State, Topology, WriteRequest,
    WriteResponse, decode, encode,
};
use starling::{Client, ClientBuilder, Tls};

pub(crate) const CLUSTER: ClusterId = ClusterId(0xf1ec);

/// How a fake node reacts to a request.
#[expect(clippy::large_enum_variant, reason = "a test makes few of them")]
pub(crate) enum Action {
    Reply(Response),
    /// Answers when the test says so.
    Later(oneshot::Receiver<Response>),
    /// Lags, and serves only a client that insists.
    IfInsisted(Box<Self>),
    /// Does not answer.
    Silence,
    /// Closes the connection instead of answering.
    Hangup,
}

type Script = Box<dyn FnMut(&Request) -> Action + Send>;

/// A cluster of fake nodes with the ids 1, 2, ...
pub(crate) struct FakeCluster {
    authority: Authority,
    pub(crate) nodes: Vec<FakeNode>,
}

pub(crate) struct FakeNode {
    pub(crate) id: NodeId,
    pub(crate) address: SocketAddr,
    state: Arc<Mutex<FakeState>>,
    endpoint: Arc<Endpoint>,
}

struct FakeState {
    requests: Vec<Request>,
    background_requests: usize,
    script: Script,
    topology: Topology,
    /// How many requests for the topology have arrived.
    topology_requests: usize,
    /// How many requests for the forming have arrived, which serve as pings.
    pings: usize,
    /// The nodes that this one reports as unreachable.
    unreachable: Vec<u64>,
    /// The format that this node reports.
    format: u8,
}

impl FakeCluster {
    /// Starts nodes that answer requests for the topology, and everything else with `respond`. From
    /// now on the test's clock runs slowly.
    pub(crate) fn start(
        count: u64,
        respond: impl Fn(NodeId, &Request) -> Action + Clone + Send + 'static,
    ) -> Self {
        crate::api::slow_clock::slow_down();
        let authority = Authority::new();
        let mut nodes: Vec<FakeNode> = Vec::new();
        for id in (1..=count).map(NodeId) {
            let respond = respond.clone();
            let script: Script = Box::new(move |request| respond(id, request));
            nodes.push(FakeNode::start(&authority, id, script));
        }
        let fake = Self { authority, nodes };
        fake.publish(&layout(count));
        fake
    }

    /// Lets new clients reach each node only through a relay. Returns the relays in the order of
    /// the nodes.
    pub(crate) fn add_relays(&mut self, round_trip: Duration) -> Vec<Relay> {
        let mut relays = Vec::new();
        for node in &mut self.nodes {
            let relay = Relay::to(node.address, round_trip);
            node.address = relay.address;
            relays.push(relay);
        }
        self.publish(&layout(relays.len().try_into().expect("a few nodes")));
        relays
    }

    /// Makes all nodes return this layout from now on.
    pub(crate) fn publish(&self, layout: &Layout) {
        for node in &self.nodes {
            node.lock().topology = self.topology(layout);
        }
    }

    /// Makes all nodes know one more bucket from now on.
    pub(crate) fn add_bucket(&self, name: &str, kind: Kind) {
        for node in &self.nodes {
            node.lock().topology.buckets.push(bucket(name, kind));
        }
    }

    pub(crate) fn background_requests(&self) -> usize {
        self.nodes
            .iter()
            .map(|node| node.lock().background_requests)
            .sum()
    }

    pub(crate) fn builder(&self) -> ClientBuilder {
        let (certificate, key) = self.credentials();
        Client::builder()
            .seeds(self.nodes.iter().map(|node| node.address.to_string()))
            .tls(Tls::ca_pem(self.authority.pem()).identity_pem(certificate, key))
            .app_name("tests")
    }

    /// Returns a client's certificate and key.
    pub(crate) fn credentials(&self) -> (String, String) {
        self.authority.issue("client/tester")
    }

    pub(crate) fn authority(&self) -> String {
        self.authority.pem()
    }

    pub(crate) async fn client(&self) -> Client {
        self.builder()
            .connect()
            .await
            .expect("the fake nodes admit the client")
    }

    pub(crate) fn node(&self, id: NodeId) -> &FakeNode {
        self.nodes
            .iter()
            .find(|node| node.id == id)
            .expect("tests name nodes that exist")
    }

    /// Returns all writes that have arrived, with their nodes.
    pub(crate) fn writes(&self) -> Vec<(NodeId, WriteRequest)> {
        let writes = |node: &FakeNode| {
            let of = |request: Request| match request {
                Request::Write(write) => Some((node.id, write)),
                _ => None,
            };
            node.requests()
                .into_iter()
                .filter_map(of)
                .collect::<Vec<_>>()
        };
        self.nodes.iter().flat_map(writes).collect()
    }

    fn topology(&self, layout: &Layout) -> Topology {
        let member = |node: &FakeNode| MemberAddress {
            node: node.id.0,
            name: format!("kv-{}", node.id.0),
            addresses: vec![node.address.to_string()],
        };
        Topology {
            cluster: ByteBuf::from(CLUSTER.0.to_be_bytes()),
            layout: ByteBuf::from(rmp_serde::to_vec(layout).expect("layouts encode")),
            members: self.nodes.iter().map(member).collect(),
            buckets: vec![
                bucket("values", Kind::Value),
                bucket("counters", Kind::Counter),
                bucket("sets", Kind::Set),
                bucket("lists", Kind::List),
                bucket("maps", Kind::Map),
            ],
            regions: None,
        }
    }
}

pub(crate) fn bucket(name: &str, kind: Kind) -> Bucket {
    let name = name.to_owned();
    let durability = Durability::Wal;
    Bucket {
        name,
        kind,
        n: 3,
        siblings: Siblings::default(),
        r: 2,
        w: 2,
        durability,
        sloppy: false,
    }
}

impl FakeNode {
    fn start(authority: &Authority, id: NodeId, script: Script) -> Self {
        let (certificate, key) = authority.issue(&format!("node/{id}"));
        let config = EndpointConfig {
            identity: Some(
                Identity::from_pem(certificate.as_bytes(), key.as_bytes()).expect("it is ours"),
            ),
            roots: TrustRoots::from_pem(authority.pem().as_bytes()).expect("it is ours"),
            accept: Some(AcceptConfig::default()),
            limits: Limits::default(),
        };
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let endpoint = Arc::new(Endpoint::bind(any, config).expect("port 0 is free"));
        let address = endpoint.local_addr().expect("it is bound");
        let topology = Topology {
            cluster: ByteBuf::new(),
            layout: ByteBuf::new(),
            members: Vec::new(),
            buckets: Vec::new(),
            regions: None,
        };
        let requests = Vec::new();
        let state = FakeState {
            background_requests: 0,
            requests,
            script,
            topology,
            topology_requests: 0,
            pings: 0,
            unreachable: Vec::new(),
            format: 9,
        };
        let state = Arc::new(Mutex::new(state));
        tokio::spawn(accept(Arc::clone(&endpoint), Arc::clone(&state)));
        Self {
            id,
            address,
            state,
            endpoint,
        }
    }

    /// Replaces the script of the node.
    pub(crate) fn respond(&self, script: impl FnMut(&Request) -> Action + Send + 'static) {
        self.lock().script = Box::new(script);
    }

    /// Returns the requests that have arrived, without those for the topology.
    pub(crate) fn requests(&self) -> Vec<Request> {
        self.lock().requests.clone()
    }

    pub(crate) fn topology_requests(&self) -> usize {
        self.lock().topology_requests
    }

    pub(crate) fn pings(&self) -> usize {
        self.lock().pings
    }

    /// Sets the nodes that this one reports as unreachable.
    pub(crate) fn set_unreachable(&self, nodes: &[NodeId]) {
        self.lock().unreachable = nodes.iter().map(|node| node.0).collect();
    }

    pub(crate) fn set_format(&self, format: u8) {
        self.lock().format = format;
    }

    /// Makes the node return an invalid topology, so that all probes of it fail.
    pub(crate) fn break_topology(&self) {
        self.lock().topology.cluster.clear();
    }

    pub(crate) async fn stop(&self) {
        self.close(CloseCode::SHUTDOWN).await;
    }

    /// Closes all connections, and accepts no new ones.
    pub(crate) async fn close(&self, code: CloseCode) {
        self.endpoint.close(code, "stopped by the test").await;
    }

    fn lock(&self) -> MutexGuard<'_, FakeState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn accept(endpoint: Arc<Endpoint>, state: Arc<Mutex<FakeState>>) {
    while let Some(connection) = endpoint.accept().await {
        let state = Arc::clone(&state);
        let handle = connection.clone();
        connection.serve(move |incoming| answer(&handle, &state, incoming));
    }
}

fn answer(connection: &Connection, state: &Mutex<FakeState>, incoming: Incoming) {
    let (markers, message) = Markers::split(&incoming.body);
    let request: Request = decode(message).expect("the client sends good requests");
    let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
    state.pings += usize::from(request == Request::Forming);
    let action = match request {
        Request::Topology => {
            state.topology_requests += 1;
            Action::Reply(Response::Topology(state.topology.clone()))
        }
        Request::Unreachable => Action::Reply(Response::Unreachable(state.unreachable.clone())),
        // The client then reads each key alone, so a script needs to know only such reads.
        Request::ReadMany(many) => {
            Action::Reply(Response::ReadMany(vec![None; 1 + many.others.len()]))
        }
        Request::Forming => Action::Reply(Response::Forming(Forming {
            map_digest: Some(
                BuildHasherDefault::<DefaultHasher>::new().hash_one(&state.topology.layout),
            ),
            id: FormingId(1),
            has_met_another: false,
            reserved_1: false,
            reserved_2: false,
            format: state.format,
            shards: 1,
        })),
        request => {
            let (request, is_in_session) = without_session(request);
            let action = (state.script)(&request);
            state.requests.push(request);
            state.background_requests += usize::from(markers.is_background);
            match action {
                Action::Reply(response) if is_in_session => Action::Reply(in_session(response)),
                action => action,
            }
        }
    };
    act(connection, action, markers.insists, incoming);
}

fn act(connection: &Connection, action: Action, insists: bool, incoming: Incoming) {
    match action {
        Action::IfInsisted(action) if insists => act(connection, *action, insists, incoming),
        Action::IfInsisted(_) => incoming.reply.send(body(&Response::Failed(Failure {
            code: Some(FailureCode::LAGGING),
            ..failure(FailureKind::ShuttingDown, Outcome::NotApplied)
        }))),
        Action::Reply(response) => incoming.reply.send(body(&response)),
        Action::Later(response) => drop(tokio::spawn(async move {
            if let Ok(response) = response.await {
                incoming.reply.send(body(&response));
            }
        })),
        Action::Silence => std::mem::forget(incoming.reply),
        Action::Hangup => {
            connection.close(CloseCode::SHUTDOWN, "closed by the test");
        }
    }
}

fn body(response: &Response) -> Bytes {
    let mut buffer = BytesMut::new();
    encode(response, &mut buffer).expect("test responses are small");
    buffer.freeze()
}

/// Returns a layout with the nodes 1, 2, ..., `count`.
pub(crate) fn layout(count: u64) -> Layout {
    Layout::first(roles(count, 1), QBits::DEMO, ReplicaCount::DEFAULT).expect("there are nodes")
}

pub(crate) fn roles(count: u64, counter: u64) -> Roles {
    let role = |id| {
        let stamp = RoleStamp {
            counter,
            author: NodeId(1),
        };
        let zone = Zone::new(format!("z{id}")).expect("the name is plain");
        (
            NodeId(id),
            NodeRole {
                stamp,
                state: NodeState::Normal,
                weight: 100,
                zone,
            },
        )
    };
    (1..=count).map(role).collect()
}

pub(crate) fn written(context: &[u8]) -> Action {
    written_all(&[context])
}

/// The answer to a write of several keys.
pub(crate) fn written_all(contexts: &[&[u8]]) -> Action {
    Action::Reply(Response::Written(WriteResponse {
        contexts: contexts
            .iter()
            .map(|context| ByteBuf::from(*context))
            .collect(),
        acks: 2,
        state: None,
        repeated: false,
        stand_ins: 0,
        owners: 3,
        ttl_ms: None,
    }))
}

pub(crate) fn read(state: State, context: &[u8]) -> Action {
    page(state, context, None)
}

/// A page, and the cursor of the next one.
pub(crate) fn page(state: State, context: &[u8], next: Option<&[u8]>) -> Action {
    let context = ByteBuf::from(context);
    Action::Reply(Response::Read(ReadResponse {
        state,
        context,
        answered: 2,
        next: next.map(ByteBuf::from),
        ttl_ms: None,
    }))
}

/// Returns the only mutation of a write.
pub(crate) fn mutation(write: &WriteRequest) -> &Mutation {
    assert_eq!(write.items.len(), 1, "the write has one key");
    let changes = write.items[0].edits.iter();
    let changes = changes.filter(|edit| edit.expiry() != Some(wire::Expiry::Keep));
    assert_eq!(changes.count(), 1, "the key has one change");
    &write.items[0].edits[0].mutation
}

pub(crate) fn failed(kind: FailureKind, outcome: Outcome) -> Action {
    Action::Reply(Response::Failed(failure(kind, outcome)))
}

pub(crate) fn failure(kind: FailureKind, outcome: Outcome) -> Failure {
    Failure {
        kind,
        outcome,
        message: format!("the fake node reports {kind:?}"),
        retry_after_ms: 0,
        code: None,
        key: None,
        is_final: false,
    }
}
