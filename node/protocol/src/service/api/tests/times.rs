//! The time by which a response judges a time to live.

use super::{accepted, api, api_of, cluster, now, put, read, write};
use crate::base::certainty::Certainty;
use crate::base::messages::Refusal;
use crate::coordinator::{ClientOperation, OperationError, OperationResult, WriteDone};
use crate::mutants::{Mutant, assert_catches};
use crate::service::cluster::{BucketProperties, BucketStamp};
use crdt::Context;
use crdt::dots::DotSet;
use crdt::window::End;
use ring::{NodeId, ReplicaCount};
use wire::{FailureCode, KeyExpiry, Kind, Request, Response, WriteRequest};

/// Returns the time to live in the answer to a write that was carried out half a second before its
/// arrival, by a clock that was corrected in between. The answer has no state.
fn reported_ttl_ms(request: WriteRequest) -> Option<u64> {
    let mut state = cluster(3);
    let mut properties = BucketProperties::new(Kind::Value, ReplicaCount::DEFAULT);
    properties.defaults.key_expiry = Some(KeyExpiry::Renewed);
    let stamp = BucketStamp {
        wall_ms: 0,
        node: NodeId(1),
    };
    state.buckets.create("logins", properties, stamp).unwrap();
    let api = api_of(&state);
    let (_, format) = accepted(&api, &Request::Write(request));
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
        Response::Written(written) => written.ttl_ms,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_write_reports_its_time_to_live_by_the_clock_at_its_execution() {
    let mut request = write("logins", put());
    request.ttl_ms = Some(300);
    assert_eq!(reported_ttl_ms(request), Some(300));
}

#[test]
fn a_write_whose_state_is_left_out_reports_no_time_to_live_either() {
    let mut request = write("logins", put());
    request.return_value = true;
    assert_eq!(reported_ttl_ms(request), None);
}

#[test]
fn a_large_key_is_not_read_without_the_rows_that_an_unconfirmed_clock_takes_for_expired() {
    assert_catches(Mutant::AbridgedByUnconfirmedClock, || {
        [Certainty::Agreed, Certainty::Unknown]
            .iter()
            .all(|&certainty| {
                let mut api = api();
                api.set_certainty(certainty);
                let (operation, format) = accepted(&api, &Request::Read(read("sets", Kind::Set)));
                let too_large =
                    OperationResult::Read(Err(OperationError::Refused(Refusal::TooLarge)));
                let (ClientOperation::Read(read), Response::Failed(failure)) =
                    (operation, api.respond(&format, too_large))
                else {
                    panic!("a read has not failed")
                };
                let is_agreed = certainty == Certainty::Agreed;
                read.may_abridge == is_agreed
                    && (failure.code == Some(FailureCode::TIME_UNKNOWN)) != is_agreed
            })
    });
}
