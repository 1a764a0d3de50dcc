//! The time by which a response judges a time to live.

use super::{accepted, api_of, cluster, now, put, write};
use crate::coordinator::{OperationResult, WriteDone};
use crate::service::cluster::{BucketProperties, BucketStamp};
use crdt::Context;
use crdt::dots::DotSet;
use crdt::window::End;
use ring::{NodeId, ReplicaCount};
use wire::{KeyExpiry, Kind, Request, Response};

#[test]
fn a_write_reports_its_time_to_live_by_the_clock_at_its_execution() {
    let mut state = cluster(3);
    let mut properties = BucketProperties::new(Kind::Value, ReplicaCount::DEFAULT);
    properties.defaults.key_expiry = Some(KeyExpiry::Renewed);
    let stamp = BucketStamp {
        wall_ms: 0,
        node: NodeId(1),
    };
    state.buckets.create("logins", properties, stamp).unwrap();
    let api = api_of(&state);
    let mut request = write("logins", put());
    request.ttl_ms = Some(300);
    let (_, format) = accepted(&api, &Request::Write(request));
    // The node has set its clock back since the request arrived.
    let at_ms = now().wall_ms - 500;
    let done = WriteDone {
        contexts: vec![Context::default()],
        acks: 2,
        stand_ins: 0,
        owners: 3,
        rows: None,
        repeated: false,
        seen: DotSet::default(),
        end: Some(End::at(at_ms + 300)),
        at_ms,
        omitted: DotSet::default(),
    };
    match api.respond(&format, OperationResult::Written(Ok(done))) {
        Response::Written(written) => assert_eq!(written.ttl_ms, Some(300)),
        other => panic!("{other:?}"),
    }
}
