//! Tests of scans: how many requests a limit needs, and the result for each kind.

use serde_bytes::ByteBuf;

use crate::api::fake::{Action, FakeCluster};
use crate::api::scans::{cluster, sorts};
use starling::wire::{Field, Item, Kind, Request, Response, ScanResponse, ScannedKey, State};
use starling::{Bucket, ErrorKind};

fn buffer(text: &str) -> ByteBuf {
    ByteBuf::from(text.as_bytes())
}

#[tokio::test]
async fn a_scan_of_ten_entries_is_one_request() {
    let fake = cluster();
    let orders = fake.client().await.bucket("values");
    let mut scan = orders.scan("c-7").limit(10);
    let mut found = Vec::new();
    while let Some(entry) = scan.try_next().await.unwrap() {
        found.push(String::from_utf8(entry.key.sort.into_vec()).unwrap());
    }
    assert_eq!(found, sorts()[..10]);
    let requests: Vec<Request> = fake.nodes.iter().flat_map(|node| node.requests()).collect();
    assert_eq!(requests.len(), 1);
    assert!(matches!(&requests[0], Request::Scan(scan) if scan.page.limit == 10));
    // The next scan starts after these entries.
    let cursor = scan.cursor().unwrap();
    let next = orders.scan("c-7").limit(10).resume(&cursor);
    let next = next.collect().await.unwrap();
    assert_eq!(next[0].key.sort.as_slice(), sorts()[10].as_bytes());
}

#[tokio::test]
async fn a_limit_can_span_pages_and_exceed_the_number_of_entries() {
    let fake = cluster();
    let orders = fake.client().await.bucket("values");
    for (limit, found) in [(0, 0), (1, 1), (7, 7), (25, 25), (60, 60), (1_000_000, 60)] {
        let scan = orders.scan("c-7").page_size(7).limit(limit);
        assert_eq!(scan.collect().await.unwrap().len(), found, "{limit}");
    }
    let set = fake.client().await.bucket("sets").set("k");
    assert_eq!(set.scan().limit(3).collect().await.unwrap().len(), 3);
}

/// Returns the state of a key in a bucket of this kind.
fn state(kind: Kind) -> State {
    match kind {
        Kind::Value => State::Value(vec![buffer("v")]),
        Kind::Counter | Kind::BoundedCounter => State::Counter(7),
        Kind::Set | Kind::RemoveSet | Kind::GrowSet => State::Set(vec![buffer("e")]),
        Kind::Register => State::Register(Some(buffer("r"))),
        Kind::Max | Kind::Min => State::Number(Some(7)),
        Kind::Flag | Kind::DisableFlag => State::Flag(true),
        Kind::Sketch => State::Estimate(7),
        Kind::List => State::List(vec![Item {
            position: buffer("p"),
            item: buffer("i"),
        }]),
        Kind::Map => State::Map(vec![Field {
            name: buffer("f"),
            kind: Kind::Counter,
            state: State::Counter(7),
            is_default: false,
        }]),
    }
}

/// Starts a node with one key, which has any kind that is requested.
async fn of_any_kind() -> (FakeCluster, Bucket) {
    let fake = FakeCluster::start(1, |_, request| {
        let Request::Scan(scan) = request else {
            return Action::Silence;
        };
        let keys = vec![ScannedKey {
            sort: buffer("s"),
            state: state(scan.kind),
            context: buffer("c"),
            ttl_ms: None,
        }];
        Action::Reply(Response::Scanned(ScanResponse {
            keys,
            next: None,
            answered: 2,
        }))
    });
    let bucket = fake.client().await.bucket("any");
    (fake, bucket)
}

/// Returns the result for the only entry of a scan.
macro_rules! only {
    ($scan:expr) => {{
        let mut found = $scan.collect().await.unwrap();
        let entry = found.pop().unwrap();
        assert_eq!((found.len(), entry.key.to_string()), (0, "k/s".to_owned()));
        assert_eq!(entry.read.answered(), 2);
        entry.read
    }};
}

#[tokio::test]
async fn a_scan_has_the_same_results_as_the_handle_of_each_kind() {
    let (_fake, b) = of_any_kind().await;
    assert_eq!(only!(b.scan("k")).into_single().unwrap().unwrap(), "v");
    assert_eq!(only!(b.scan_counters("k")).value(), 7);
    assert_eq!(only!(b.scan_bounded_counters("k")).value(), 7);
    assert_eq!(only!(b.scan_registers("k")).into_value().unwrap(), "r");
    assert!(only!(b.scan_sets("k")).contains("e"));
    assert!(only!(b.scan_remove_sets("k")).contains("e"));
    assert!(only!(b.scan_grow_sets("k")).contains("e"));
    assert_eq!(only!(b.scan_max("k")).into_value(), Some(7));
    assert_eq!(only!(b.scan_min("k")).into_value(), Some(7));
    assert!(only!(b.scan_flags("k")).into_value());
    assert!(only!(b.scan_disable_flags("k")).into_value());
    assert_eq!(only!(b.scan_hlls("k")).into_value(), 7);
    assert_eq!(only!(b.scan_lists("k")).values().next().unwrap(), "i");
    assert_eq!(only!(b.scan_maps("k")).value().counter("f"), 7);
}

#[tokio::test]
async fn a_typed_scan_returns_decoded_contents() {
    let (_fake, b) = of_any_kind().await;
    // As MessagePack, one letter is a small number.
    let numbers = b.typed::<u8>();
    assert_eq!(only!(numbers.scan("k")).siblings(), [b'v']);
    assert_eq!(only!(numbers.scan_registers("k")).into_value(), Some(b'r'));
    assert_eq!(only!(numbers.scan_sets("k")).elements(), [b'e']);
    assert_eq!(only!(numbers.scan_lists("k")).values().next(), Some(&b'i'));
    let error = b.typed::<String>().scan_registers("k").collect().await;
    let error = error.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Codec);
    assert!(
        error.to_string().contains("key k/s of bucket any"),
        "{error}"
    );
}
