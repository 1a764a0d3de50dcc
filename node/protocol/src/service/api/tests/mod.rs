//! Tests the client API from outside: bytes in, operations and responses out.

mod accept;
mod access;
mod archives;
mod buckets;
mod contents;
mod contexts;
mod digests;
mod fields;
mod inspect;
mod kinds;
mod respond;
mod scans;
mod sessions;
mod times;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde_bytes::ByteBuf;

use super::{Accepted, ClientApi, ResponseFormat, ServingState};
use crate::coordinator::ClientOperation;
use crate::service::access::Requester;
use crate::service::cluster::{
    BucketProperties, BucketStamp, ClusterState, InitGate, InitMember, InitPlan, Secret,
};
use crate::vnode::core::{Action, Command};
use common::time::{Moment, Time};
use crdt::{Actor, Context, Dot, Hlc, Row, Version};
use ring::{Address, ClusterId, MemberName, NodeId, QBits, ReplicaCount, Zone};
use wire::{
    Edit, Failure, Key, Kind, Mutation, OperationId, Part, ReadRequest, Request, Response,
    WriteItem, WriteRequest,
};

/// Returns the state of a cluster with the buckets `values`, `counts`, `sets` and `tickets`.
pub(crate) fn cluster(nodes: u64) -> ClusterState {
    let member = |id| InitMember {
        node: NodeId(id),
        name: MemberName::new(format!("node-{id}")).unwrap(),
        addresses: vec![Address::new(format!("127.0.0.1:{}", 7400 + id)).unwrap()],
        zone: Zone::new("z").unwrap(),
        weight: 100,
    };
    let mut state = ClusterState::from_plan(&InitPlan {
        cluster: ClusterId(7),
        secret: Secret::new([9; 16]),
        members: (1..=nodes).map(member).collect(),
        q_bits: QBits::new(4).unwrap(),
        n: ReplicaCount::DEFAULT,
        gate: InitGate::newest(false),
    })
    .unwrap();
    let stamp = BucketStamp {
        wall_ms: 0,
        node: NodeId(1),
    };
    for (name, kind) in [
        ("values", Kind::Value),
        ("counts", Kind::Counter),
        ("sets", Kind::Set),
        ("tickets", Kind::BoundedCounter),
    ] {
        state
            .buckets
            .create(
                name,
                BucketProperties::new(kind, ReplicaCount::DEFAULT),
                stamp,
            )
            .unwrap();
    }
    state
}

/// Returns the API of node 1 of a cluster.
fn api_of(state: &ClusterState) -> ClientApi {
    let mut api = ClientApi::new(NodeId(1));
    api.set_cluster(state);
    api.set_state(ServingState::Serving);
    api
}

fn api() -> ClientApi {
    api_of(&cluster(3))
}

/// Returns the API of a cluster with a bucket of every kind, which has the name of the kind.
fn api_of_all_kinds() -> ClientApi {
    let mut state = cluster(3);
    for (kind, name) in Kind::ALL {
        let stamp = BucketStamp {
            wall_ms: 0,
            node: NodeId(1),
        };
        let n = ReplicaCount::DEFAULT;
        state
            .buckets
            .create(name, BucketProperties::new(kind, n), stamp)
            .unwrap();
    }
    api_of(&state)
}

pub(crate) fn now() -> Moment {
    Moment {
        time: Time::at(Duration::from_secs(10)),
        wall_ms: 1_000,
    }
}

pub(crate) fn read(bucket: &str, kind: Kind) -> ReadRequest {
    ReadRequest {
        bucket: bucket.to_owned(),
        key: Key::from("ada"),
        path: Vec::new(),
        kind,
        part: Part::Whole,
        r: None,
        local: false,
        timeout_ms: 1_000,
        pr: None,
        monotonic: false,
        scope: wire::Scope::Local,
        precedes_removal: false,
        durability: None,
    }
}

/// Returns the kind of a bucket of these tests.
fn kind_of(bucket: &str) -> Kind {
    match bucket {
        "counts" => Kind::Counter,
        "sets" => Kind::Set,
        "tickets" => Kind::BoundedCounter,
        _ => bucket.parse().unwrap_or(Kind::Value),
    }
}

pub(crate) fn write(bucket: &str, mutation: Mutation) -> WriteRequest {
    write_edits(bucket, vec![Edit::of_key(kind_of(bucket), mutation)])
}

fn write_edits(bucket: &str, edits: Vec<Edit>) -> WriteRequest {
    let item = WriteItem {
        sort: ByteBuf::new(),
        edits,
        context: ByteBuf::new(),
        only_if_current: false,
        fingerprint: None,
        excerpt: Vec::new(),
        requirements: Vec::new(),
    };
    WriteRequest {
        bucket: bucket.to_owned(),
        partition: ByteBuf::from("ada"),
        items: vec![item],
        operation: OperationId {
            client: (1, 2),
            sequence: 3,
        },
        age_ms: 0,
        ttl_ms: None,
        w: None,
        durability: None,
        return_value: false,
        timeout_ms: 1_000,
        sloppy: None,
        pw: None,
        scope: wire::Scope::Local,
        finished: None,
    }
}

/// Adds a context token to a write of one key.
fn over(token: &ByteBuf, mut write: WriteRequest) -> WriteRequest {
    write.items[0].context = token.clone();
    write
}

/// Returns a change of a field of a map.
fn field(names: &[&str], kind: Kind, mutation: Mutation) -> Edit {
    Edit {
        path: names.iter().map(|name| ByteBuf::from(*name)).collect(),
        kind,
        mutation,
    }
}

/// Returns the actions of a write.
fn actions(operation: &ClientOperation) -> Vec<&Action> {
    let ClientOperation::Write(operation) = operation else {
        panic!("{operation:?}")
    };
    let edits = operation.command.targets.iter().flat_map(|t| &t.edits);
    edits.map(|edit| &edit.action).collect()
}

/// Returns the context of a write of one key.
fn context_of(operation: &ClientOperation) -> &Context {
    match operation {
        ClientOperation::Write(operation) => &operation.command.targets[0].context,
        ClientOperation::Read(_)
        | ClientOperation::ReadMany(_)
        | ClientOperation::Inspect(_)
        | ClientOperation::Strong(_)
        | ClientOperation::Poll(_) => {
            panic!("{operation:?}")
        }
    }
}

fn command_of(operation: ClientOperation) -> Command {
    match operation {
        ClientOperation::Write(operation) => operation.command,
        ClientOperation::Read(_)
        | ClientOperation::ReadMany(_)
        | ClientOperation::Inspect(_)
        | ClientOperation::Strong(_)
        | ClientOperation::Poll(_) => {
            panic!("{operation:?}")
        }
    }
}

pub(crate) fn put() -> Mutation {
    Mutation::Put(ByteBuf::from(b"v"))
}

pub(crate) fn encoded(request: &Request) -> Bytes {
    let mut bytes = BytesMut::new();
    wire::encode(request, &mut bytes).unwrap();
    bytes.freeze()
}

fn accept(api: &ClientApi, request: &Request) -> Accepted {
    api.accept(now(), &Requester::anonymous(), &encoded(request))
}

/// Returns the operation that a request becomes.
fn accepted(api: &ClientApi, request: &Request) -> (ClientOperation, ResponseFormat) {
    match accept(api, request) {
        Accepted::Operation { operation, format } => (operation, format),
        other => panic!("not accepted: {other:?}"),
    }
}

/// Returns the failure in the response to a request.
fn refused(api: &ClientApi, request: &Request) -> Failure {
    match accept(api, request) {
        Accepted::Reply(Response::Failed(failure)) => failure,
        other => panic!("not refused: {other:?}"),
    }
}

fn dot(node: u64, counter: u64) -> Dot {
    Dot::new(Actor { node, nonce: 5 }, counter)
}

/// Returns a row with one version.
fn row(dot: Dot, body: impl Into<Bytes>) -> Row {
    let version = Version {
        hlc: Hlc::at(1_000),
        op: None,
        expires_ms: None,
        body: body.into(),
    };
    Row::write(dot, version, Context::default())
}
