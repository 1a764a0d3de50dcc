//! What responses keep from a client. Who may send which request is shown on real nodes, in
//! `tests/features/access`.

use serde_bytes::ByteBuf;

use super::{api_of, cluster, command_of, encoded, now, put, read, write};
use crate::base::excerpts::Unread;
use crate::base::messages::Selection;
use crate::coordinator::{ClientOperation, OperationError, OperationResult, ReadDone};
use crate::service::access::Requester;
use crate::service::api::token::{SealedDots, TokenKey};
use crate::service::api::{Accepted, ClientApi, ResponseFormat};
use crate::vnode::core::{Command, Rejected};
use crdt::Context;
use crdt::dots::DotSet;
use ring::NodeId;
use wire::{
    AccessChange, Failure, FailureKind, Grant, KeysRequest, Kind, Mutation, Request, Response,
    Right, RingReport, Role, VnodeStatus, WriteRequest,
};

/// Returns the API of a cluster that enforces these grants to `anonymous`.
fn enforcing(grants: &[(Right, &str)]) -> ClientApi {
    let mut state = cluster(3);
    let grants = grants.iter().map(|&(right, bucket)| {
        AccessChange::Grant(Grant {
            client: "anonymous".to_owned(),
            rights: vec![right],
            buckets: vec![bucket.parse().unwrap()],
        })
    });
    for change in grants.chain([AccessChange::Enforce(true)]) {
        state.access.apply(&change, NodeId(1), 0).unwrap();
    }
    api_of(&state)
}

fn listing(bucket: &str, cursor: Option<ByteBuf>) -> Request {
    Request::Keys(KeysRequest {
        bucket: bucket.to_owned(),
        ring_partition: 0,
        cursor,
        r: None,
        timeout_ms: 1_000,
        scope: wire::Scope::Local,
    })
}

/// Returns the cursor of a listing that has stopped at a row.
fn cursor_at(api: &ClientApi, row: &[u8]) -> ByteBuf {
    let (_, format) = super::accepted(api, &listing("values", None));
    let done = ReadDone {
        seen: DotSet::default(),
        rows: [].into(),
        until: Some(ByteBuf::from(row)),
        sampled: None,
        unread: Unread::default(),
        bases: Context::default(),
        context: Context::default(),
        answered: 2,
    };
    match api.respond(&format, OperationResult::Read(Ok(done))) {
        Response::Keys(page) => page.next.unwrap(),
        other => panic!("{other:?}"),
    }
}

/// Returns the row key at which a listing continues.
fn start_of(api: &ClientApi, cursor: &ByteBuf) -> Vec<u8> {
    match super::accepted(api, &listing("values", Some(cursor.clone()))).0 {
        ClientOperation::Read(read) => match read.selection {
            Selection::Keys { range, .. } => range.from.into_vec(),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

const ROW: &[u8] = b"\x03\x01 the secret key of another bucket\x80\x00";

#[test]
fn a_cursor_shows_neither_the_row_at_which_a_listing_stopped_nor_its_length() {
    let api = enforcing(&[(Right::Read, "*")]);
    let cursor = cursor_at(&api, ROW);
    assert!(!cursor.windows(6).any(|part| part == b"secret"));
    assert_eq!(cursor.len(), cursor_at(&api, &ROW[..3]).len());
    assert_eq!(start_of(&api, &cursor), [ROW, &[0]].concat());
    let refused = |bucket, cursor| super::refused(&api, &listing(bucket, Some(cursor))).kind;
    assert_eq!(refused("sets", cursor.clone()), FailureKind::BadRequest);
    for at in 0..cursor.len() {
        let mut changed = cursor.clone();
        changed[at] ^= 1;
        assert_eq!(refused("values", changed), FailureKind::BadRequest);
    }
}

#[test]
fn a_listing_takes_no_position_that_its_client_has_chosen() {
    let api = enforcing(&[(Right::Read, "values")]);
    let position = start_of(&api, &cursor_at(&api, ROW));
    let refused = super::refused(&api, &listing("values", Some(position.to_vec().into())));
    assert_eq!(refused.kind, FailureKind::BadRequest);
}

#[test]
fn a_context_that_a_node_of_0_7_0_has_sealed_is_accepted() {
    let state = cluster(3);
    let tokens = TokenKey::new(state.cluster, &state.secret);
    let subject = tokens.scope(ring::BucketId(1), &wire::Key::new(b"key", b""), None);
    let token = tokens.seal_with(subject, &SealedDots::default(), Some(1));
    let mut token = token.unwrap();
    token.truncate(token.len() - size_of::<u64>());
    token[0] |= wire::HAS_FORMAT_7;
    token.extend(tokens.authenticator(&token).to_be_bytes());
    assert!(tokens.open(&token, &[subject]).is_ok());
}

#[test]
fn a_cursor_grants_no_right() {
    let cursor = cursor_at(&enforcing(&[(Right::Read, "values")]), ROW);
    let refused = super::refused(&enforcing(&[]), &listing("values", Some(cursor)));
    assert_eq!(refused.kind, FailureKind::Denied);
}

fn command(api: &ClientApi, write: WriteRequest) -> Command {
    let request = Request::Write(write);
    match api.accept(now(), &Requester::anonymous(), &encoded(&request)) {
        Accepted::Operation { operation, .. } => command_of(operation),
        other => panic!("{other:?}"),
    }
}

#[test]
fn one_bucket_cannot_use_up_the_operation_ids_of_another() {
    let api = api_of(&cluster(3));
    let writes = [
        write("values", put()),
        write("counts", Mutation::Increment(1)),
    ];
    let [one, other] = writes.map(|request| command(&api, request).operation);
    assert!(one != other && one.sequence == other.sequence);
}

#[test]
fn a_denial_is_the_same_whether_the_bucket_exists_or_not() {
    let api = enforcing(&[]);
    let denial = |bucket| super::refused(&api, &Request::Read(read(bucket, Kind::Value)));
    assert_eq!(
        denial("counts").message,
        "access denied: client/anonymous lacks `read` on bucket counts; nothing was done: an admin \
         can allow it with `starling access grant anonymous read counts`"
    );
    let message = denial("absent").message.replace("absent", "counts");
    assert_eq!(message, denial("counts").message);
    assert!(!denial("x; rm -r ~").message.contains("rm -r"));
}

#[test]
fn a_refused_spend_tells_what_is_left_only_to_a_reader() {
    let failure = |api: &ClientApi| {
        let request = Request::Write(write("tickets", Mutation::Increment(-500)));
        let (_, format): (_, ResponseFormat) = super::accepted(api, &request);
        let error = OperationError::Rejected(Rejected::Insufficient {
            asked: 500,
            available: 17,
            value: 471,
        });
        match api.respond(&format, OperationResult::Written(Err(error))) {
            Response::Failed(Failure { kind, message, .. }) => (kind, message.contains("471")),
            other => panic!("{other:?}"),
        }
    };
    let writes = (Right::Write, "tickets");
    let reads = (Right::Read, "tickets");
    let insufficient = FailureKind::Insufficient;
    assert_eq!(failure(&enforcing(&[writes])), (insufficient, false));
    assert_eq!(failure(&enforcing(&[writes, reads])), (insufficient, true));
    assert_eq!(failure(&api_of(&cluster(3))), (insufficient, true));
}

#[test]
fn responses_about_the_cluster_name_no_bucket_or_key_of_another_client() {
    let api = enforcing(&[(Right::Write, "sets"), (Right::Monitor, "*")]);
    let buckets = |role| {
        let requester = Requester { role, key: None };
        match api.accept(now(), &requester, &encoded(&Request::Topology)) {
            Accepted::Reply(Response::Topology(topology)) => topology.buckets,
            other => panic!("{other:?}"),
        }
    };
    let all = buckets(Role::Node(NodeId(2)));
    let own = buckets(Requester::anonymous().role);
    assert_eq!((all.len(), own.len(), &*own[0].name), (4, 1, "sets"));
    let ring = Response::Ring(Box::new(RingReport {
        buckets: Some(all),
        ..RingReport::default()
    }));
    let vnodes = Response::Vnodes(vec![VnodeStatus {
        damage: "the stored value of values is damaged".to_owned(),
        ..VnodeStatus::default()
    }]);
    for (mut response, kept) in [(ring, "(hidden)"), (vnodes, "damaged")] {
        api.conceal(&Requester::anonymous(), &mut response);
        let text = format!("{response:?}");
        assert_eq!(text.matches(kept).count(), 1, "{text}");
        assert!(
            !text.contains("values") && !text.contains("tickets"),
            "{text}"
        );
    }
}
