//! A fixed run of gets or puts on three simulated nodes, whose instructions `make instructions`
//! counts. The argument is `get`, `put`, or `none` for the same run without operations.

use protocol::cluster::{BucketProperties, BucketStamp};
use ring::{NodeId, ReplicaCount};
use simulator::step_cluster::StepCluster;
use wire::{
    Edit, Finished, Key, Kind, Mutation, OperationId, Part, ReadRequest, Request, Response, Scope,
    Siblings, WriteItem, WriteRequest,
};

fn main() {
    let mut cluster = StepCluster::serving(|state| {
        let properties = BucketProperties {
            siblings: Siblings::Latest,
            ..BucketProperties::new(Kind::Value, ReplicaCount::DEFAULT)
        };
        let stamp = BucketStamp {
            wall_ms: 0,
            node: NodeId(1),
        };
        let created = state.buckets.create(BUCKET, properties, stamp);
        created.expect("a valid bucket");
    });
    cluster.advance(3);
    (1..=KEYS).for_each(|number| send(&mut cluster, &put(number)));
    let request: fn(u64) -> Option<Request> = match std::env::args().nth(1).as_deref() {
        Some("get") => |number| Some(get(number)),
        Some("put") => |number| Some(put(number)),
        Some("none") => |_| None,
        other => panic!("{other:?} is neither get, put nor none"),
    };
    for number in KEYS + 1..=KEYS + OPERATIONS {
        if let Some(request) = request(number) {
            send(&mut cluster, &request);
        }
        // Comparing clocks and trimming the event log are part of what a put costs.
        if number % 1_000 == 0 {
            cluster.advance(1);
        }
    }
}

fn send(cluster: &mut StepCluster, request: &Request) {
    let response = cluster.request(NodeId(1), request);
    assert!(!matches!(response, Response::Failed(_)), "{response:?}");
}

fn key(number: u64) -> Key {
    Key::new((number % KEYS).to_string(), "")
}

fn put(number: u64) -> Request {
    let Key { partition, sort } = key(number);
    Request::Write(WriteRequest {
        bucket: BUCKET.to_owned(),
        partition,
        items: vec![WriteItem {
            sort,
            edits: vec![Edit::of_key(
                Kind::Value,
                Mutation::Put(vec![7; 100].into()),
            )],
            context: Vec::new().into(),
            only_if_current: false,
            fingerprint: None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
        }],
        operation: OperationId {
            client: (0, 1),
            sequence: number,
        },
        age_ms: 0,
        ttl_ms: None,
        w: None,
        durability: None,
        return_value: false,
        timeout_ms: 1_000,
        sloppy: None,
        pw: None,
        scope: Scope::Local,
        finished: Some(Finished {
            start: 1,
            end: number,
        }),
    })
}

fn get(number: u64) -> Request {
    Request::Read(ReadRequest {
        bucket: BUCKET.to_owned(),
        key: key(number),
        path: Vec::new(),
        kind: Kind::Value,
        part: Part::Whole,
        r: None,
        local: false,
        timeout_ms: 1_000,
        pr: None,
        monotonic: false,
        scope: Scope::Local,
    })
}

const BUCKET: &str = "values";
const KEYS: u64 = 500;
/// `deploy/check_instructions.sh` divides by it.
const OPERATIONS: u64 = 10_000;
