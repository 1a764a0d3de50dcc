//! How the defaults and the generation of a bucket change its requests.

use std::time::Duration;

use super::{accepted, api_of, cluster, read, refused, write};
use crate::coordinator::{ClientOperation, WriteOperation};
use crate::service::api::ClientApi;
use crate::service::cluster::BucketStamp;
use ring::NodeId;
use wire::{
    BucketChange, BucketSetting, Durability, FailureCode, FailureKind, Kind, Mutation, NO_TTL,
    OperationId, ReadRequest, Request, WriteRequest,
};

const ID: OperationId = OperationId {
    client: (1, 2),
    sequence: 3,
};

fn after(change: &BucketChange) -> ClientApi {
    let mut state = cluster(3);
    let wall_ms = 5;
    let node = NodeId(1);
    let stamp = BucketStamp { wall_ms, node };
    state.buckets.change("values", change, stamp).unwrap();
    api_of(&state)
}

fn put(api: &ClientApi, ttl_ms: Option<u64>) -> WriteOperation {
    let put = write("values", Mutation::Put(b"v".to_vec().into()));
    match accepted(api, &Request::Write(WriteRequest { ttl_ms, ..put })).0 {
        ClientOperation::Write(write) => write,
        ClientOperation::Read(_)
        | ClientOperation::ReadMany(_)
        | ClientOperation::Inspect(_)
        | ClientOperation::Strong(_)
        | ClientOperation::Poll(_) => {
            panic!("not a write")
        }
    }
}

#[test]
fn the_defaults_apply_unless_a_request_says_otherwise() {
    let api = after(&BucketChange::Set(vec![
        BucketSetting::R(Some(1)),
        BucketSetting::W(Some(3)),
        BucketSetting::Durability(Durability::Synced),
        BucketSetting::Ttl(Some(Duration::from_secs(1))),
    ]));
    let plain = put(&api, None);
    assert_eq!((plain.w, plain.durability), (3, Durability::Synced));
    let ttls = [None, Some(5), Some(NO_TTL)].map(|ttl| put(&api, ttl).command.ttl_ms);
    assert_eq!(ttls, [Some(1_000), Some(5), None]);
    let before = put(&after(&BucketChange::Set(Vec::new())), None);
    assert_eq!(
        plain.command.digest, before.command.digest,
        "a retry is recognised"
    );
    for (monotonic, r) in [(false, 1), (true, 2)] {
        let read = ReadRequest {
            monotonic,
            ..read("values", Kind::Value)
        };
        let (operation, _) = accepted(&api, &Request::Read(read));
        assert!(matches!(operation, ClientOperation::Read(read) if read.r == r));
    }
}

#[test]
fn an_emptied_bucket_has_other_rows_and_operation_ids_in_the_same_vnodes() {
    let before = put(&after(&BucketChange::Set(Vec::new())), None);
    let emptied = put(&after(&BucketChange::Empty(ID)), None);
    assert_eq!(before.vnode, emptied.vnode);
    assert_ne!(
        before.command.targets[0].prefix,
        emptied.command.targets[0].prefix
    );
    assert_ne!(before.command.operation, emptied.command.operation);
}

#[test]
fn a_dropped_bucket_is_unknown_and_says_why() {
    let api = after(&BucketChange::Drop(ID));
    let failure = refused(&api, &Request::Read(read("values", Kind::Value)));
    assert_eq!(failure.kind, FailureKind::UnknownBucket);
    assert_eq!(failure.code, Some(FailureCode::DROPPED_BUCKET));
    assert!(!api.has_bucket("values"));
}
