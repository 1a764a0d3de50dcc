//! A fixed run of one operation on three simulated nodes, whose instructions `make instructions`
//! counts. The argument is `get` or `put`, or `GET`, `SET` or `INCR` for what the Redis front asks
//! of the nodes. With `none` behind it, the run ends when its keys are written.

use protocol::cluster::{BucketProperties, BucketStamp};
use ring::{NodeId, ReplicaCount};
use simulator::step_cluster::StepCluster;
use wire::{
    Edit, Expiry, Finished, Key, KeyExpiry, Kind, Mutation, OperationId, Part, ReadRequest,
    Request, Requirement, Response, Scope, Siblings, WriteItem, WriteRequest,
};

type Read = fn(u64) -> ReadRequest;
type Write = fn(u64) -> WriteRequest;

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
        let mut properties = BucketProperties::new(Kind::Map, ReplicaCount::DEFAULT);
        properties.defaults.key_expiry = Some(KeyExpiry::Fixed);
        for name in [STRINGS, NUMBERS] {
            let created = state.buckets.create(name, properties, stamp);
            created.expect("a valid bucket");
        }
    });
    cluster.advance(3);
    let mut arguments = std::env::args().skip(1);
    let (write, read): (Write, Option<Read>) = match arguments.next().as_deref() {
        Some("get") => (put, Some(get)),
        Some("put") => (put, None),
        Some("GET") => (redis_set, Some(redis_get)),
        Some("SET") => (redis_set, None),
        Some("INCR") => (redis_incr, None),
        other => panic!("{other:?} is none of get, put, GET, SET and INCR"),
    };
    (1..=KEYS).for_each(|number| send(&mut cluster, &Request::Write(write(number))));
    // The baseline run lets no time pass either: an idle node sweeps faster, which would hide a
    // part of the cost.
    if arguments.next().is_some() {
        return;
    }
    for number in KEYS + 1..=KEYS + OPERATIONS {
        let request = match read {
            Some(read) => Request::Read(read(number)),
            None => Request::Write(write(number)),
        };
        send(&mut cluster, &request);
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

fn put(number: u64) -> WriteRequest {
    let Key { partition, sort } = key(number);
    WriteRequest {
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
    }
}

fn get(number: u64) -> ReadRequest {
    ReadRequest {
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
        precedes_removal: false,
        durability: None,
    }
}

fn redis_get(number: u64) -> ReadRequest {
    ReadRequest {
        bucket: STRINGS.to_owned(),
        kind: Kind::Map,
        monotonic: true,
        ..get(number)
    }
}

fn redis_set(number: u64) -> WriteRequest {
    let mut write = put(number);
    STRINGS.clone_into(&mut write.bucket);
    write.items[0].edits = vec![
        edit("s", Kind::Register, Mutation::Put(vec![7; 100].into())),
        edit("n", Kind::Counter, Mutation::Delete),
        edit("h", Kind::Map, Mutation::Delete),
        edit("c", Kind::Map, Mutation::Delete),
        edit("e", Kind::Set, Mutation::Delete),
        edit("o", Kind::Map, Mutation::Delete),
        Edit::of_expiry(Expiry::Never),
    ];
    write
}

fn redis_incr(number: u64) -> WriteRequest {
    let mut write = put(number);
    NUMBERS.clone_into(&mut write.bucket);
    write.return_value = true;
    let item = &mut write.items[0];
    item.edits = vec![edit("n", Kind::Counter, Mutation::Increment(1))];
    let field = |name: &str| vec![name.as_bytes().to_vec().into()];
    item.requirements
        .extend(["s", "n"].map(field).map(Requirement::SmallNumber));
    item.requirements
        .extend(["h", "c", "e", "o"].map(field).map(Requirement::Missing));
    item.requirements.push(Requirement::NotAlone(field("t")));
    write
}

fn edit(field: &str, kind: Kind, mutation: Mutation) -> Edit {
    Edit {
        path: vec![field.as_bytes().to_vec().into()],
        kind,
        mutation,
    }
}

const BUCKET: &str = "values";
const STRINGS: &str = "redis-0";
const NUMBERS: &str = "redis-1";
const KEYS: u64 = 500;
/// `deploy/check_instructions.sh` divides the instruction count by this number.
const OPERATIONS: u64 = 10_000;
