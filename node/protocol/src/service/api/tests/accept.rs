//! Which requests are accepted, with which defaults, and which are refused.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::{any, prop_assert, proptest};
use serde_bytes::ByteBuf;

use super::{
    accept, accepted, actions, api, api_of, cluster, context_of, dot, encoded, kind_of, now, put,
    read, refused, write,
};
use crate::base::messages::Selection;
use crate::coordinator::ClientOperation;
use crate::service::access::Requester;
use crate::service::api::accepted::Answer;
use crate::service::api::{Accepted, ClientApi, NodeTask, ServingState};
use crate::service::cluster::{Alarm, BucketProperties, BucketStamp};
use crate::vnode::core::Action;
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use ring::{NodeId, ReplicaCount};
use wire::{
    CreateBucket, Durability, Failure, FailureKind, InspectRequest, Key, Kind, MAX_VALUE, Mutation,
    Outcome, Page, Part, ReadRequest, Request, Response, Siblings, WriteRequest,
};

#[test]
fn a_read_asks_a_majority_by_default() {
    let (operation, format) = accepted(&api(), &Request::Read(read("values", Kind::Value)));
    let ClientOperation::Read(operation) = operation else {
        panic!("{operation:?}")
    };
    assert_eq!((operation.r, operation.local), (2, false));
    assert!(matches!(format.answer, Answer::Read { .. }));
    assert_eq!(operation.deadline.since(now().time), Duration::from_secs(1));
    assert!(matches!(&operation.selection, Selection::Row(row) if row.leaf() == Leaf::Value));

    let local = ReadRequest {
        local: true,
        ..read("counts", Kind::Counter)
    };
    let (operation, _) = accepted(&api(), &Request::Read(local));
    let ClientOperation::Read(operation) = operation else {
        panic!("{operation:?}")
    };
    assert_eq!((operation.r, operation.local), (1, true));
    // All rows of the counter: its value is their sum.
    let Selection::Range(range) = &operation.selection else {
        panic!("{operation:?}")
    };
    assert!(!range.reverse && range.limit.is_none());
    let prefix = operation.repair.unwrap();
    let share = prefix.share(&Path::root(), dot(1, 1).actor);
    let within = &range.from[..]..&range.to[..];
    assert!(within.contains(&share.as_bytes()));
    assert!(!within.contains(&prefix.row(Leaf::Value, b"").as_bytes()));
}

#[test]
fn a_bucket_with_properties_of_a_later_version_is_left_to_other_nodes() {
    let mut state = cluster(3);
    let mut buckets = Vec::from(state.buckets);
    let newer = buckets.iter_mut().find(|bucket| bucket.name == "values");
    newer.unwrap().extension = ByteBuf::from([1]);
    state.buckets = buckets.try_into().unwrap();
    let api = api_of(&state);
    let failure = refused(&api, &Request::Read(read("values", Kind::Value)));
    assert_eq!(failure.kind, FailureKind::Unavailable);
    assert!(failure.message.contains("upgrade this node"), "{failure:?}");
    accepted(&api, &Request::Read(read("counts", Kind::Counter)));
}

#[test]
fn a_monotonic_read_asks_a_majority_for_versions_that_survive_a_power_failure() {
    for (r, asked) in [(None, 2), (Some(1), 2), (Some(3), 3)] {
        let monotonic = ReadRequest {
            r,
            monotonic: true,
            ..read("values", Kind::Value)
        };
        let (operation, _) = accepted(&api(), &Request::Read(monotonic));
        let ClientOperation::Read(operation) = operation else {
            panic!("{operation:?}")
        };
        assert_eq!(
            (operation.r, operation.monotonic),
            (asked, Some(Durability::Synced))
        );
    }
    let local = ReadRequest {
        local: true,
        ..read("sets", Kind::Set)
    };
    let paged = ReadRequest {
        part: Part::Page(Page {
            limit: 10,
            ..Page::default()
        }),
        ..read("sets", Kind::Set)
    };
    let estimated = ReadRequest {
        part: Part::Estimate,
        ..read("sets", Kind::Set)
    };
    for read in [local, paged, estimated] {
        let request = Request::Read(ReadRequest {
            monotonic: true,
            ..read
        });
        let failure = refused(&api(), &request);
        assert_eq!(failure.kind, FailureKind::BadRequest);
        assert!(failure.message.contains("monotonic"), "{}", failure.message);
    }
}

#[test]
fn a_write_survives_a_power_failure_at_a_majority_by_default() {
    let (operation, format) = accepted(&api(), &Request::Write(write("values", put())));
    assert_eq!(actions(&operation), [&Action::Put("v".into())]);
    assert!(context_of(&operation).is_empty());
    let ClientOperation::Write(operation) = operation else {
        panic!("{operation:?}")
    };
    assert_eq!((operation.w, operation.durability), (2, Durability::Synced));
    assert!(matches!(format.answer, Answer::Write { .. }));
    assert_eq!(operation.command.operation.sequence, 3);
    assert!(operation.command.read_back.is_none());
}

#[test]
fn a_delete_clears_the_rows_of_its_kind() {
    for (bucket, action) in [
        ("values", Action::Clear(Some(Leaf::Value))),
        ("counts", Action::Clear(Some(Leaf::Share))),
        ("sets", Action::Clear(Some(Leaf::Element))),
    ] {
        let (operation, _) = accepted(&api(), &Request::Write(write(bucket, Mutation::Delete)));
        assert_eq!(actions(&operation), [&action]);
    }
}

#[test]
fn a_mutation_or_read_of_another_kind_is_refused() {
    let elements = || vec![ByteBuf::from(b"e")];
    let mutations: [(Mutation, &str); 4] = [
        (put(), "values"),
        (Mutation::Increment(1), "counts"),
        (Mutation::Add(elements()), "sets"),
        (Mutation::Remove(elements()), "sets"),
    ];
    for (mutation, home) in mutations {
        for bucket in ["values", "counts", "sets"] {
            let mut asked = write(bucket, mutation.clone());
            // The client asks for the kind that its mutation needs.
            asked.items[0].edits[0].kind = kind_of(home);
            let request = Request::Write(asked);
            if bucket == home {
                accepted(&api(), &request);
            } else {
                let failure = refused(&api(), &request);
                assert_eq!(failure.kind, FailureKind::WrongKind, "{bucket}");
                assert_eq!(failure.outcome, Outcome::NotApplied);
            }
        }
    }
    let failure = refused(&api(), &Request::Read(read("values", Kind::Set)));
    assert_eq!(failure.kind, FailureKind::WrongKind);
    assert!(
        failure.message.contains("holds kind value"),
        "{}",
        failure.message
    );
}

/// A change that makes a request invalid, and a part of the refusal.
type Case<T> = (fn(&mut T), &'static str);

/// Asserts that a request is refused, and that the message contains the expected text.
fn assert_refused(request: &Request, expected: &str) {
    let Failure {
        outcome, message, ..
    } = refused(&api(), request);
    assert_eq!(outcome, Outcome::NotApplied);
    assert!(message.contains(expected), "{expected}: {message}");
}

#[test]
fn a_read_out_of_range_is_refused_with_the_range() {
    let cases: [Case<ReadRequest>; 7] = [
        (|read| read.r = Some(0), "ask for 1 to 3"),
        (|read| read.r = Some(4), "ask for 1 to 3"),
        (|read| read.timeout_ms = 0, "allow 1 to 60000 ms"),
        (|read| read.timeout_ms = 60_001, "allow 1 to 60000 ms"),
        (
            |read| read.part = Part::Element(ByteBuf::from(b"e")),
            "only a set",
        ),
        (
            |read| (read.local, read.r) = (true, Some(2)),
            "cannot be combined",
        ),
        (|read| read.key = Key::from(""), "empty"),
    ];
    for (change, expected) in cases {
        let mut read = read("values", Kind::Value);
        change(&mut read);
        assert_refused(&Request::Read(read), expected);
    }
    let inspect = InspectRequest {
        bucket: "values".to_owned(),
        key: Key::from("ada"),
        timeout_ms: 0,
    };
    assert_refused(&Request::Inspect(inspect), "allow 1 to 60000 ms");
}

#[test]
fn a_write_out_of_range_is_refused_with_the_range() {
    let cases: [Case<WriteRequest>; 6] = [
        (|write| write.w = Some(9), "w = 9"),
        (|write| write.timeout_ms = 0, "allow 1 to 60000 ms"),
        (
            |write| write.partition = ByteBuf::from(vec![b'k'; 5_000]),
            "too many bytes",
        ),
        (
            |write| write.items[0].edits[0].mutation = huge(),
            "too many bytes",
        ),
        (|write| write.bucket = "b".to_owned(), "no bucket b"),
        (
            |write| write.bucket = "no name".to_owned(),
            "no bucket of that name",
        ),
    ];
    for (change, expected) in cases {
        let mut write = write("values", put());
        change(&mut write);
        assert_refused(&Request::Write(write), expected);
    }
}

fn huge() -> Mutation {
    Mutation::Put(ByteBuf::from(vec![0; MAX_VALUE + 1]))
}

#[test]
fn a_node_that_does_not_own_the_key_names_an_owner() {
    let api = api_of(&cluster(5));
    let asked = (0..100).map(|index| {
        let key = Key::from(format!("k{index}"));
        let request = Request::Read(ReadRequest {
            key,
            ..read("values", Kind::Value)
        });
        accept(&api, &request)
    });
    let mut owned = 0;
    let mut not_owned = 0;
    for accepted in asked {
        match accepted {
            Accepted::Operation { .. } => owned += 1,
            Accepted::Reply(Response::Failed(failure)) => {
                assert_eq!(failure.kind, FailureKind::NotOwner);
                assert!(failure.message.contains("ask node-"), "{}", failure.message);
                not_owned += 1;
            }
            other => panic!("{other:?}"),
        }
    }
    assert!(owned > 30 && not_owned > 15, "{owned} {not_owned}");
}

#[test]
fn a_node_that_cannot_serve_says_why() {
    let request = Request::Write(write("values", put()));
    let blank = ClientApi::new(NodeId(1));
    assert_eq!(refused(&blank, &request).kind, FailureKind::NotInitialised);
    assert_eq!(
        refused(&blank, &Request::Status).kind,
        FailureKind::NotInitialised
    );
    assert_eq!(
        refused(&blank, &Request::Topology).kind,
        FailureKind::NotInitialised
    );
    let mut api = api();
    let duplicate = Alarm::DuplicateNode { node: NodeId(1) };
    for (state, kind) in [
        (ServingState::Starting, FailureKind::Overloaded),
        (ServingState::Draining, FailureKind::ShuttingDown),
        (ServingState::AwaitingLayout, FailureKind::Unavailable),
        (ServingState::Alarmed(duplicate), FailureKind::Unavailable),
    ] {
        api.set_state(state);
        assert_eq!(refused(&api, &request).kind, kind);
        // Clients still learn where the other nodes are.
        let topology = accept(&api, &Request::Topology);
        assert!(matches!(topology, Accepted::Reply(Response::Topology(_))));
        assert!(matches!(
            accept(&api, &Request::Status),
            Accepted::Task(NodeTask::Status)
        ));
    }
}

#[test]
fn the_topology_is_what_the_cluster_agreed_on() {
    let state = cluster(3);
    let Accepted::Reply(Response::Topology(topology)) = accept(&api_of(&state), &Request::Topology)
    else {
        panic!("no topology");
    };
    let layout: ring::Layout = rmp_serde::from_slice(&topology.layout).unwrap();
    assert_eq!(&layout, &**state.ring.as_ref().unwrap().newest());
    assert_eq!(topology.cluster[15], 7);
    assert_eq!(topology.members[2].addresses, ["127.0.0.1:7403"]);
    let mut buckets: Vec<_> = topology
        .buckets
        .iter()
        .map(|b| (&b.name[..], b.n, b.r))
        .collect();
    buckets.sort_unstable();
    assert_eq!(
        buckets,
        [
            ("counts", 3, 2),
            ("sets", 3, 2),
            ("tickets", 3, 2),
            ("values", 3, 2)
        ]
    );
}

#[test]
fn a_new_bucket_needs_a_valid_name_and_n() {
    let bucket = |name: &str, n| {
        Request::CreateBucket(CreateBucket {
            name: name.to_owned(),
            kind: Kind::Set,
            n,
            siblings: Siblings::default(),
            sloppy: false,
            settings: Vec::new(),
            key_expiry: None,
        })
    };
    let made = accept(&api(), &bucket("tags", 2));
    assert!(matches!(made, Accepted::Task(NodeTask::CreateBucket { name, .. }) if name == "tags"));
    for wrong in [bucket("a b", 2), bucket("tags", 0), bucket("tags", 8)] {
        assert_eq!(refused(&api(), &wrong).kind, FailureKind::BadRequest);
    }
}

#[test]
fn in_a_cluster_of_one_the_default_is_one_replica() {
    let mut state = cluster(1);
    let stamp = BucketStamp {
        wall_ms: 0,
        node: NodeId(1),
    };
    let n = ReplicaCount::new(5).unwrap();
    let wide = BucketProperties::new(Kind::Value, n);
    state.buckets.create("wide", wide, stamp).unwrap();
    let (operation, _) = accepted(&api_of(&state), &Request::Write(write("wide", put())));
    assert!(matches!(operation, ClientOperation::Write(operation) if operation.w == 1));
}

proptest! {
    #[test]
    fn any_bytes_give_an_answer(bytes in vec(any::<u8>(), 0..200), versioned in any::<bool>()) {
        let bytes = if versioned { [&[1], &bytes[..]].concat() } else { bytes };
        let accepted = api().accept(now(), &Requester::anonymous(), &bytes);
        let is_failure = matches!(accepted, Accepted::Reply(Response::Failed(_)));
        // Random bytes may be a request without arguments, which is a short text.
        prop_assert!(is_failure || bytes.len() < 24);
    }

    #[test]
    fn a_damaged_request_is_accepted_or_refused(at in 0_usize..200, byte in any::<u8>()) {
        let mut bytes = encoded(&Request::Write(write("values", put()))).to_vec();
        let at = at % bytes.len();
        bytes[at] = byte;
        let accepted = api().accept(now(), &Requester::anonymous(), &bytes);
        let is_expected =
            matches!(accepted, Accepted::Reply(Response::Failed(_)) | Accepted::Operation { .. });
        prop_assert!(is_expected);
        prop_assert!(matches!(
            api().accept(now(), &Requester::anonymous(), &bytes[..at]),
            Accepted::Reply(Response::Failed(_))
        ));
    }
}
