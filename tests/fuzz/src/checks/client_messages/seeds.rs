//! The seeds of the messages between clients and nodes.

use super::super::cluster_state::access_changes;
use super::{
    KEY, STRONG, Server, TIMEOUT_MS, contents, encoded, in_session, index, keys, page, read, scan,
    write,
};
use wire::{
    AcceptedHarm, AccessAudit, AccessRequest, BackupRead, BackupRequest, BucketChange,
    BucketSetting, Confirmation, CreateBucket, Edit, InspectRequest, Key, KeySurvey, KeysRequest,
    Kind, LeaseAction, LoadRequest, Mutation, NodeStatus, NotesChange, OperationId, Part,
    Precondition, Request, Response, RestoreAction, RestoreRequest, Right, RingRequest, RoleChange,
    SampleRequest, Scope, SessionWork, Siblings, Status, StrongAction, StrongRequest, VnodeStatus,
    WatchRequest, WatchScope, WatchStart,
};

/// Returns requests and responses of every sort.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut requests = requests_about_the_cluster();
    for (kind, _) in Kind::ALL {
        requests.extend([
            Request::Write(write(kind, 2)),
            Request::Read(read(kind, Part::Whole)),
            Request::ReadMany(Box::new(wire::ReadManyRequest {
                first: read(kind, Part::Whole),
                others: vec![Key::from("other")],
            })),
        ]);
    }
    for kind in [Kind::Set, Kind::List, Kind::Map] {
        let parts = [
            Part::Element(b"v".to_vec().into()),
            Part::Page(page()),
            Part::Count(page()),
            Part::Estimate,
            Part::Excerpt(vec![
                wire::Pick::Field(vec![b"a".to_vec().into()]),
                wire::Pick::AnyOther(vec![b"b".to_vec().into()]),
                wire::Pick::Count(vec![b"b".to_vec().into()]),
                wire::Pick::Ranked {
                    path: vec![b"b".to_vec().into()],
                    lowest: 2,
                    highest: 1,
                },
                wire::Pick::Ends {
                    path: vec![b"c".to_vec().into()],
                    first: 1,
                    last: 2,
                },
            ]),
        ];
        requests.extend(parts.map(|part| Request::Read(read(kind, part))));
        let bucket = kind.name().to_owned();
        let key = Key::from(KEY);
        requests.extend([
            Request::Contents(contents(kind)),
            Request::Keys(keys(kind)),
            Request::Entries(wire::EntriesRequest {
                keys: keys(kind),
                kind,
                form: wire::EntryForm::State,
                limit: 3,
                filters: Vec::new(),
            }),
            Request::Scan(scan(kind)),
            Request::Inspect(InspectRequest {
                bucket,
                key,
                timeout_ms: TIMEOUT_MS,
            }),
            in_session(Vec::new(), SessionWork::Write(write(kind, 3))),
        ]);
    }
    for mutation in [
        Mutation::Delete,
        Mutation::Remove(vec![b"v".to_vec().into()]),
    ] {
        let mut removal = write(Kind::Set, 4);
        removal.items[0].edits = vec![Edit::of_key(Kind::Set, mutation)];
        requests.push(Request::Write(removal));
    }
    requests.extend(strong_requests().into_iter().chain(feeds()));
    requests.extend(restore_requests());
    requests.extend(index_requests());
    let mut server = Server::new();
    let mut responses = responses_of_the_runtime();
    responses.extend(requests.iter().filter_map(|request| server.ask(request)));
    if let Some(Response::Topology(mut topology)) = server.ask(&Request::Topology) {
        responses.extend(topology.buckets.pop().map(Response::Bucket));
    }
    let expiring = responses.iter().find_map(|response| match response {
        Response::BucketDetails(details) => Some(Response::ExpiringBucket(
            details.clone(),
            wire::KeyExpiry::Renewed,
        )),
        _ => None,
    });
    responses.extend(expiring);
    assert_every_request(&requests);
    assert_every_response(&responses);
    let responses = responses.iter().map(encoded);
    requests.iter().map(encoded).chain(responses).collect()
}

fn requests_about_the_cluster() -> Vec<Request> {
    let join = RoleChange::Join {
        node: 4,
        weight: Some(100),
        zone: Some("z".to_owned()),
    };
    let harm = AcceptedHarm {
        data_loss: false,
        fewer_copies: true,
    };
    let check = AccessRequest::Check {
        client: "app".to_owned(),
        right: Right::Read,
        bucket: "set".to_owned(),
    };
    let mut requests = vec![
        Request::Access(AccessRequest::List),
        Request::Access(check),
        Request::FinishUpgrade,
        Request::Topology,
        Request::Access(AccessRequest::Audit),
        Request::Unreachable,
        Request::NodeStatus,
        Request::DrainAcceptingOutage,
        Request::AcknowledgeLoss,
        Request::Forming,
        Request::Time,
        Request::Knock { node: 2 },
        Request::Traffic,
        Request::ShowBucket {
            name: "set".to_owned(),
        },
        Request::CreateStrongBucket {
            name: "new".to_owned(),
            n: 3,
        },
        Request::Status,
        Request::MemberInfo { node: 2 },
        Request::Vnodes { scrub: true },
        Request::Drain(true),
        Request::Ring(RingRequest::Show),
        Request::Ring(RingRequest::Stage(vec![join])),
        Request::Ring(RingRequest::ApplyAccepting(harm)),
        Request::CreateBucket(CreateBucket {
            name: "new".to_owned(),
            kind: Kind::Value,
            n: 3,
            siblings: Siblings::default(),
            sloppy: false,
            settings: vec![BucketSetting::W(Some(1))],
            key_expiry: None,
        }),
        Request::ChangeBucket {
            name: "new".to_owned(),
            change: BucketChange::Set(vec![BucketSetting::Ttl(None)]),
        },
    ];
    requests.extend(
        access_changes()
            .map(AccessRequest::Change)
            .map(Request::Access),
    );
    requests
}

fn strong_requests() -> Vec<Request> {
    let put = |condition| StrongAction::Write {
        value: Some(b"v".to_vec().into()),
        condition,
        ttl_ms: None,
        extended_ttl: None,
    };
    let acquire = LeaseAction::Acquire {
        ttl_ms: 5_000,
        note: "note".to_owned(),
        wait_ms: Some(1),
    };
    let leases = [
        acquire,
        LeaseAction::Renew,
        LeaseAction::Show,
        LeaseAction::Release,
    ];
    let writes = [
        Precondition::Absent,
        Precondition::None,
        Precondition::Version(1),
    ]
    .map(put);
    let actions = leases
        .map(StrongAction::Lease)
        .into_iter()
        .chain(writes)
        .chain([StrongAction::Get]);
    let request = |(sequence, action)| {
        Request::Strong(StrongRequest {
            bucket: STRONG.to_owned(),
            key: Key::from(KEY),
            action,
            operation: OperationId {
                client: (1, 3),
                sequence,
            },
            age_ms: 0,
            timeout_ms: TIMEOUT_MS,
        })
    };
    let listing = Request::Leases(KeysRequest {
        bucket: STRONG.to_owned(),
        ..keys(Kind::Value)
    });
    (1..).zip(actions).map(request).chain([listing]).collect()
}

/// Returns the requests that read or write many keys.
fn feeds() -> Vec<Request> {
    let watch = |scope, start| {
        Request::Watch(WatchRequest {
            bucket: "set".to_owned(),
            scope,
            start,
            r: None,
            keep_ms: 60_000,
            wait_ms: 0,
            timeout_ms: TIMEOUT_MS,
        })
    };
    let first = write(Kind::Set, 5);
    let from = Key::from(KEY);
    let others = vec![(Key::from("other"), first.items[0].edits.clone())];
    vec![
        watch(WatchScope::Partition(0), WatchStart::Snapshot),
        watch(WatchScope::Key(from.clone()), WatchStart::Now),
        watch(
            WatchScope::Range { from, to: None },
            WatchStart::Cursor(vec![0].into()),
        ),
        Request::Backup(BackupRequest::BucketsWithDefinitions),
        Request::Backup(BackupRequest::Read(BackupRead {
            n: 3,
            partition: 0,
            start: WatchStart::Snapshot,
            covers: Vec::new(),
            keep_ms: 60_000,
            timeout_ms: TIMEOUT_MS,
        })),
        Request::Load(LoadRequest {
            first,
            others,
            ttls_ms: Vec::new(),
            is_plain: false,
        }),
        Request::Sample(SampleRequest {
            bucket: "set".to_owned(),
            ring_partition: 0,
            timeout_ms: TIMEOUT_MS,
        }),
    ]
}

fn index_requests() -> [Request; 9] {
    let name = || Kind::Map.name().to_owned();
    let change = |change| Request::ChangeBucket {
        name: name(),
        change,
    };
    let find = wire::FindRequest {
        lacking: None,
        bucket: name(),
        field: index().field,
        condition: wire::Condition::equals(b"v".to_vec()),
        needs_numbers: false,
        extension: Some(wire::FindExtension {
            within: Some(b"k".to_vec().into()),
            ..wire::FindExtension::default()
        }),
        cursor: None,
        limit: 1,
        r: None,
        timeout_ms: TIMEOUT_MS,
    };
    [
        Request::Find(Box::new(find)),
        Request::Indexes { name: name() },
        Request::IndexDefinitions {
            name: name(),
            includes_within: true,
        },
        change(BucketChange::CreateIndex(index())),
        change(BucketChange::DefineIndex((&index()).into())),
        change(BucketChange::DefineIndexLackingDefaults((&index()).into())),
        change(BucketChange::UniteShape(
            r#"{"a":["set",["integer",0,9]],"b":{"*":"counter"}}"#.into(),
        )),
        change(BucketChange::ConfirmDefaults((&index()).into())),
        change(BucketChange::DropIndex(index().field)),
    ]
}

fn restore_requests() -> [Request; 3] {
    let change = NotesChange {
        add: vec![vec![1; 21].into()],
        remove: vec![vec![2; 21].into()],
        ttl_ms: 60_000,
        operation: write(Kind::Set, 6).operation,
        scope: Scope::Local,
    };
    let actions = [
        RestoreAction::Survey(Key::from(KEY), KeySurvey::default()),
        RestoreAction::WriteNotes(change),
        RestoreAction::ReadNotes,
    ];
    actions.map(|action| {
        Request::Restore(RestoreRequest {
            bucket: "set".to_owned(),
            action,
            timeout_ms: TIMEOUT_MS,
        })
    })
}

/// Returns the responses that only a running node gives.
fn responses_of_the_runtime() -> Vec<Response> {
    let status = Status {
        cluster: vec![7; 16].into(),
        node: 1,
        layout: "layout".to_owned(),
        partitions: 1,
        members: Vec::new(),
    };
    vec![
        Response::Status(status.clone()),
        Response::NodeStatus(Box::new(NodeStatus {
            status,
            ready: true,
            reasons: Vec::new(),
            overdue: Vec::new(),
            formats: None,
            vitals: None,
            enforces_access: true,
        })),
        Response::AccessAudit(AccessAudit::default()),
        Response::Vnodes(vec![VnodeStatus::default()]),
        Response::Traffic(wire::TrafficReport::default()),
        Response::Knocked(wire::KnockResult::Refused),
        Response::Confirmed(Confirmation {
            is_new: true,
            unconfirmed: vec![2],
        }),
    ]
}

fn assert_every_request(requests: &[Request]) {
    assert_every_variant!(
        requests,
        Request::Read(_)
            | Request::ReadMany(_)
            | Request::Scan(_)
            | Request::Keys(_)
            | Request::Entries(_)
            | Request::Write(_)
            | Request::Topology
            | Request::CreateBucket(_)
            | Request::Status
            | Request::MemberInfo { .. }
            | Request::Inspect(_)
            | Request::Vnodes { .. }
            | Request::InSession(_)
            | Request::Unreachable
            | Request::NodeStatus
            | Request::Contents(_)
            | Request::Ring(_)
            | Request::Drain(_)
            | Request::DrainAcceptingOutage
            | Request::AcknowledgeLoss
            | Request::Access(_)
            | Request::FinishUpgrade
            | Request::ShowBucket { .. }
            | Request::ChangeBucket { .. }
            | Request::Sample(_)
            | Request::Find(_)
            | Request::Indexes { .. }
            | Request::IndexDefinitions { .. }
            | Request::CreateStrongBucket { .. }
            | Request::Strong(_)
            | Request::Leases(_)
            | Request::Watch(_)
            | Request::Backup(_)
            | Request::Load(_)
            | Request::Forming
            | Request::Time
            | Request::Knock { .. }
            | Request::Traffic
            | Request::Restore(_)
    );
}

fn assert_every_response(responses: &[Response]) {
    assert_every_variant!(
        responses,
        Response::Read(_)
            | Response::ReadMany(_)
            | Response::Scanned(_)
            | Response::Keys(_)
            | Response::Entries(_)
            | Response::Written(_)
            | Response::Topology(_)
            | Response::Bucket(_)
            | Response::ExpiringBucket(..)
            | Response::Status(_)
            | Response::MemberInfo(_)
            | Response::Vnodes(_)
            | Response::Inspection(_)
            | Response::Failed(_)
            | Response::InSession(_)
            | Response::Unreachable(_)
            | Response::NodeStatus(_)
            | Response::Contents(_)
            | Response::Ring(_)
            | Response::AccessList(_)
            | Response::AccessCheck(_)
            | Response::AccessAudit(_)
            | Response::Confirmed(_)
            | Response::BucketDetails(_)
            | Response::Sample(_)
            | Response::Candidates(_)
            | Response::Indexes(_)
            | Response::IndexDefinitions(_)
            | Response::Strong(_)
            | Response::Watch(_)
            | Response::Backup(_)
            | Response::Forming(_)
            | Response::Time(_)
            | Response::Knocked(_)
            | Response::Traffic(_)
            | Response::Restore(_)
    );
}
