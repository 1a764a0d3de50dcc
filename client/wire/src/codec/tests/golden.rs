//! Encoded messages of 0.7.0. Both releases must read what the other one writes.

use std::fmt::Debug;

use data_encoding::HEXLOWER;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::encoded;
use crate::{
    Durability, Edit, Failure, FailureKind, Field, Item, Key, KeysRequest, KeysResponse, Kind,
    Mutation, NodeStatus, OperationId, Outcome, Overdue, Page, Part, ReadRequest, Reason, Request,
    Response, RingNode, RingReport, RingRequest, RoleChange, ScanRequest, ScanResponse, ScannedKey,
    State, Status, WriteItem, WriteRequest, WriteResponse, decode,
};

fn read_request() -> Request {
    Request::Read(ReadRequest {
        bucket: "users".to_owned(),
        key: Key {
            partition: ByteBuf::from(b"ada"),
            sort: ByteBuf::new(),
        },
        path: vec![ByteBuf::from(b"address")],
        kind: Kind::Register,
        part: Part::Element(ByteBuf::from(b"e")),
        r: Some(2),
        local: false,
        timeout_ms: 500,
        pr: Some(1),
        monotonic: true,
        scope: crate::Scope::Local,
        precedes_removal: false,
        durability: None,
    })
}

pub(super) fn write_request() -> Request {
    Request::Write(WriteRequest {
        bucket: "stats".to_owned(),
        partition: ByteBuf::from(b"k"),
        items: vec![WriteItem {
            sort: ByteBuf::from(b"s"),
            edits: vec![
                Edit::of_key(Kind::Counter, Mutation::Increment(-3)),
                Edit {
                    path: vec![ByteBuf::from(b"tags")],
                    kind: Kind::List,
                    mutation: Mutation::Insert {
                        after: Some(ByteBuf::from(b"p")),
                        before: None,
                        items: vec![ByteBuf::from(b"i")],
                    },
                },
            ],
            context: ByteBuf::from(b"\x01\xff"),
            only_if_current: true,
            fingerprint: None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
        }],
        operation: OperationId {
            client: (1, 2),
            sequence: 3,
        },
        age_ms: 40,
        ttl_ms: Some(60_000),
        w: None,
        durability: Some(Durability::Synced),
        return_value: true,
        timeout_ms: 1000,
        sloppy: Some(true),
        pw: Some(1),
        scope: crate::Scope::Local,
        finished: None,
    })
}

fn write_response() -> Response {
    Response::Written(WriteResponse {
        contexts: vec![ByteBuf::from(b"c")],
        acks: 2,
        state: Some(State::Counter(7)),
        repeated: true,
        stand_ins: 1,
        owners: 3,
        ttl_ms: None,
    })
}

fn page() -> Page {
    Page {
        from: Some(ByteBuf::from(b"a")),
        to: None,
        reverse: true,
        cursor: Some(ByteBuf::from(b"c")),
        limit: 100,
    }
}

fn scan_request() -> Request {
    Request::Scan(ScanRequest {
        bucket: "orders".to_owned(),
        kind: Kind::Map,
        partition: ByteBuf::from(b"k"),
        page: page(),
        r: None,
        timeout_ms: 500,
        scope: crate::Scope::Local,
        only_keys: false,
        filters: Vec::new(),
    })
}

fn keys_request() -> Request {
    Request::Keys(KeysRequest {
        bucket: "orders".to_owned(),
        ring_partition: 300,
        cursor: None,
        r: Some(1),
        timeout_ms: 500,
        scope: crate::Scope::Local,
    })
}

fn scan_response() -> Response {
    let field = |name: &[u8], kind, state| Field {
        name: ByteBuf::from(name),
        kind,
        state,
        is_default: false,
    };
    let item = Item {
        position: ByteBuf::from(b"p"),
        item: ByteBuf::from(b"i"),
    };
    let state = State::Map(vec![
        field(b"a", Kind::Max, State::Number(Some(-1))),
        field(b"b", Kind::Flag, State::Flag(true)),
        field(b"c", Kind::Sketch, State::Estimate(9)),
        field(b"d", Kind::List, State::List(vec![item])),
        field(b"e", Kind::Register, State::Register(None)),
    ]);
    Response::Scanned(ScanResponse {
        keys: vec![ScannedKey {
            sort: ByteBuf::from(b"s"),
            state,
            context: ByteBuf::from(b"c"),
            ttl_ms: None,
        }],
        next: Some(ByteBuf::from(b"n")),
        answered: 2,
    })
}

fn keys_response() -> Response {
    Response::Keys(KeysResponse {
        keys: vec![Key {
            partition: ByteBuf::from(b"k"),
            sort: ByteBuf::from(b"s"),
        }],
        next: None,
    })
}

fn failure() -> Response {
    Response::Failed(Failure {
        kind: FailureKind::QuorumNotReached,
        outcome: Outcome::AppliedBelowQuorum {
            acks: 1,
            required: 2,
        },
        message: "no".to_owned(),
        retry_after_ms: 0,
        code: None,
        key: None,
        is_final: false,
    })
}

fn node_status() -> Response {
    Response::NodeStatus(Box::new(NodeStatus {
        formats: None,
        enforces_access: false,
        vitals: None,
        status: Status {
            cluster: ByteBuf::from([7]),
            node: 1,
            layout: "1:0".to_owned(),
            partitions: 16,
            members: Vec::new(),
        },
        ready: false,
        reasons: vec![Reason {
            code: "disk_full".to_owned(),
            what: "w".to_owned(),
            next: "n".to_owned(),
            refuses_writes: true,
        }],
        overdue: vec![Overdue { node: 2, events: 3 }],
    }))
}

fn ring_request() -> Request {
    Request::Ring(RingRequest::Stage(vec![
        RoleChange::Join {
            node: 4,
            weight: None,
            zone: Some("a".to_owned()),
        },
        RoleChange::Replace { lost: 2, new: 5 },
    ]))
}

fn ring_report() -> Response {
    Response::Ring(Box::new(RingReport {
        node: 1,
        counts: vec![3],
        nodes: vec![RingNode {
            node: 4,
            name: "n4".to_owned(),
            is_up: true,
            stage: 2,
        }],
        ..RingReport::default()
    }))
}

/// Checks that `message` is written as these bytes, and read from them.
fn assert_golden<T>(message: &T, golden: &str)
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    assert_eq!(HEXLOWER.encode(&encoded(message)), golden);
    assert_eq!(decoded::<T>(golden), *message);
}

fn decoded<T: DeserializeOwned>(golden: &str) -> T {
    decode(&HEXLOWER.decode(golden.as_bytes()).unwrap()).unwrap()
}

#[test]
fn the_bytes_do_not_change() {
    assert_golden(&read_request(), GOLDEN_READ);
    assert_golden(&write_request(), GOLDEN_WRITE);
    assert_golden(&scan_request(), GOLDEN_SCAN);
    assert_golden(&keys_request(), GOLDEN_KEYS);
    assert_golden(&scan_response(), GOLDEN_SCANNED);
    assert_golden(&keys_response(), GOLDEN_LISTED);
    assert_golden(&Request::Topology, GOLDEN_TOPOLOGY);
    assert_golden(&write_response(), GOLDEN_WRITTEN);
    assert_golden(&failure(), GOLDEN_FAILED);
    assert_golden(&Request::NodeStatus, GOLDEN_ASKED);
    assert_golden(&node_status(), GOLDEN_STATUS);
    assert_golden(&ring_request(), GOLDEN_CHANGE);
    assert_golden(&ring_report(), GOLDEN_RING);
}

#[test]
fn a_scan_may_lack_its_last_fields() {
    assert_eq!(decoded::<Request>(SHORT_SCAN), scan_request());
}

const GOLDEN_READ: &str = concat!(
    "0181a4526561649ca5757365727392c403616461c40091c40761646472657373a852656769737465",
    "7281a7456c656d656e74c4016502c2cd01f401c3a54c6f63616cc2",
);
const GOLDEN_WRITE: &str = concat!(
    "0181a557726974659ea57374617473c4016b9197c40173929390a7436f756e74657281a9496e6372",
    "656d656e74fd9391c40474616773a44c69737481a6496e7365727493c40170c091c40169c40201ff",
    "c3c09090929201020328cdea60c0a653796e636564c3cd03e8c301a54c6f63616cc0",
);
const GOLDEN_FAILED: &str = concat!(
    "0181a64661696c656496b051756f72756d4e6f745265616368656481b24170706c69656442656c6f",
    "7751756f72756d920102a26e6f00c0c0",
);
/// 0.7.0 reads this form of a scan, and writes the short one.
const GOLDEN_SCAN: &str =
    "0181a45363616e98a66f7264657273a34d6170c4016b95c40161c0c3c4016364c0cd01f4a54c6f63616cc2";
const SHORT_SCAN: &str = "0181a45363616e96a66f7264657273a34d6170c4016b95c40161c0c3c4016364c0cd01f4";
const GOLDEN_KEYS: &str = "0181a44b65797395a66f7264657273cd012cc001cd01f4";
const GOLDEN_SCANNED: &str = concat!(
    "0181a75363616e6e6564939193c4017381a34d61709593c40161a34d617881a64e756d626572ff93",
    "c40162a4466c616781a4466c6167c393c40163a6536b6574636881a8457374696d6174650993c401",
    "64a44c69737481a44c6973749192c40170c4016993c40165a8526567697374657281a85265676973",
    "746572c0c40163c4016e02",
);
const GOLDEN_LISTED: &str = "0181a44b657973929192c4016bc40173c0";
const GOLDEN_TOPOLOGY: &str = "01a8546f706f6c6f6779";
const GOLDEN_WRITTEN: &str = "0181a75772697474656e9691c401630281a7436f756e74657207c30103";
const GOLDEN_ASKED: &str = "01aa4e6f6465537461747573";
const GOLDEN_STATUS: &str = concat!(
    "0181aa4e6f64655374617475739495c4010701a3313a301090c29194a96469736b5f66756c6ca177",
    "a16ec391920203",
);
const GOLDEN_CHANGE: &str =
    "0181a452696e6781a553746167659281a44a6f696e9304c0a16181a75265706c616365920205";
const GOLDEN_RING: &str = "0181a452696e679801c400c4009103919404a26e34c30290c200";
