//! The table of every kind of request against every kind of caller, as a real node answers them.

use std::fmt::Write;
use std::fs;

use anyhow::ensure;
use tokio::runtime::Builder;

use super::request_titles::name;
use starling::transport::{Alpn, Pem, certified_key};
use starling::wire::{
    AcceptedHarm, AccessChange, AccessRequest, BackupRequest, BucketChange, Condition,
    ContentsRequest, CreateBucket, Edit, FailureKind, FindRequest, Index, IndexOrder,
    InspectRequest, KeysRequest, LeaseAction, LoadRequest, Mutation, NotesChange, Page, Part,
    Precondition, ReadManyRequest, ReadRequest, Request, Response, RestoreAction, RestoreRequest,
    RingRequest, SampleRequest, ScanRequest, SessionRequest, SessionWork, StrongAction,
    StrongRequest, WatchRequest, WatchScope, WatchStart, WriteItem, WriteRequest,
};
use starling::{Client, FailureCode, Grant, Key, Kind, Right, Siblings};
use starling_node::authority::CertificateFiles;
use starling_tests::access::everywhere;
use starling_tests::cluster::{Cluster, Options, until};
use starling_tests::raw::Raw;

/// Returns the page.
pub fn page() -> anyhow::Result<String> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(ask_everything())
}

async fn ask_everything() -> anyhow::Result<String> {
    let mut cluster = cluster_with_anonymous_clients().await?;
    let admin = cluster.client().await?;
    admin.create_bucket("carts").await?;
    let callers = callers(&mut cluster, &admin).await?;
    let spare = cluster.certificates().client("spare")?;
    let mut columns = Vec::new();
    for (at, (heading, files)) in callers.iter().enumerate() {
        if at == 1 {
            everywhere(|| admin.enforce_access(true)).await?;
        }
        let raw = Raw::connect(&cluster, files.as_ref(), Alpn::Client).await?;
        let mut column = Vec::new();
        for request in requests(&admin, &spare)? {
            column.push(is_allowed(&raw, &request).await?);
        }
        columns.push((*heading, column));
    }
    let mut page = format!("{INTRODUCTION}\n| request |");
    for (heading, _) in &columns {
        write!(page, " {heading} |")?;
    }
    write!(page, "\n|---|{}", ":-:|".repeat(columns.len()))?;
    let mut rows: Vec<(String, String)> = Vec::new();
    for (at, request) in requests(&admin, &spare)?.iter().enumerate() {
        let answers: String = columns
            .iter()
            .map(|(_, column)| if column[at] { " yes |" } else { " – |" })
            .collect();
        match rows.iter_mut().find(|(_, same)| *same == answers) {
            Some((names, _)) => write!(names, "; {}", name(request))?,
            None => rows.push((name(request).to_owned(), answers)),
        }
    }
    for (names, answers) in rows {
        write!(page, "\n| {names} |{answers}")?;
    }
    cluster.finish()?;
    Ok(page)
}

async fn cluster_with_anonymous_clients() -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::start_uninitialised(Options::default()).await?;
    let first = cluster.node(0);
    first.stop().await?;
    let config = fs::read_to_string(first.config_file())?;
    let config = config.replace("[tls]\n", "[tls]\nclient_auth = \"optional\"\n");
    fs::write(first.config_file(), config)?;
    first.start()?;
    first.wait_alive().await?;
    cluster.init(Options::default().partition_bits).await?;
    cluster.wait_ready().await?;
    Ok(cluster)
}

/// Returns the heading and the certificate of each column. The first is for an open cluster.
async fn callers(
    cluster: &mut Cluster,
    admin: &Client,
) -> anyhow::Result<Vec<(&'static str, Option<CertificateFiles>)>> {
    let mut callers = Vec::new();
    for (heading, name, rights, bucket) in CLIENTS {
        if !rights.is_empty() {
            everywhere(|| admin.grant(name, rights, &[bucket])).await?;
        }
        let files = (name != "anonymous").then(|| cluster.certificates().client(name));
        callers.push((heading, files.transpose()?));
    }
    cluster.add("n4").await?;
    until("n4 is removed", async || {
        let removal = cluster.run_line("ring remove n4 --apply").await.ok()?;
        (removal.code == 0).then_some(())
    })
    .await?;
    let first = &cluster.nodes()[0];
    let last = &cluster.nodes()[3];
    until("n1 knows that", async || {
        let status = admin.node_status().on_node(first.id()).await.ok()?.status;
        let mut members = status
            .members
            .iter()
            .filter(|member| member.node == last.id().0);
        let is_removed = members.all(|member| member.view.state == ring::MemberState::Removed);
        is_removed.then_some(())
    })
    .await?;
    let others = [
        ("admin", cluster.certificates().user().clone()),
        (
            "node with a role",
            cluster.nodes()[1].config().certificate.clone(),
        ),
        ("node without one", cluster.certificates().node("guest")?.1),
        ("removed node", last.config().certificate.clone()),
    ];
    callers.extend(others.map(|(heading, files)| (heading, Some(files))));
    Ok(callers)
}

async fn is_allowed(raw: &Raw, request: &Request) -> anyhow::Result<bool> {
    // The raw connection repeats nothing, and a busy machine can delay any answer.
    let is_transient = |kind| {
        use FailureKind::{Overloaded, QuorumNotReached, Timeout, Unavailable};
        matches!(kind, Timeout | QuorumNotReached | Unavailable | Overloaded)
    };
    let answer = until(name(request), async || {
        match raw.ask(request).await.ok()? {
            Response::Failed(failure) if is_transient(failure.kind) => None,
            response => Some(response),
        }
    });
    let Response::Failed(failure) = answer.await? else {
        return Ok(true);
    };
    let is_expected = matches!(
        failure.kind,
        FailureKind::Denied | FailureKind::NotCurrent | FailureKind::WrongKind
    ) || failure.code == Some(FailureCode::UNKNOWN_INDEX)
        || [
            "nothing is staged",
            "bucket carts exists",
            "bucket carts has kind value",
        ]
        .iter()
        .any(|start| failure.message.starts_with(start));
    ensure!(is_expected, "{}: {failure:?}", name(request));
    Ok(failure.kind != FailureKind::Denied)
}

/// Returns a request of each kind. Together they leave the cluster working.
fn requests(admin: &Client, spare: &CertificateFiles) -> anyhow::Result<Vec<Request>> {
    let mut all = vec![
        Request::Topology,
        Request::Unreachable,
        Request::Knock { node: 0 },
        Request::Forming,
        Request::Time,
    ];
    all.extend(reads());
    if let [Request::Read(first), ..] = reads() {
        let others = vec![Key::from("eve")];
        all.push(Request::ReadMany(Box::new(ReadManyRequest {
            first,
            others,
        })));
    }
    all.extend(writes(admin));
    if let [Request::Write(first), ..] = writes(admin) {
        let others = Vec::new();
        all.push(Request::Load(LoadRequest {
            first,
            others,
            ttls_ms: Vec::new(),
            is_plain: false,
        }));
    }
    all.extend(restore_requests(admin));
    let node = admin
        .topology()
        .nodes()
        .next()
        .map_or(0, |info| info.node.0);
    let is_paused = None;
    let bytes_per_second = None;
    all.extend(strong_requests(admin));
    all.extend(index_requests()?);
    all.extend(bucket_requests(admin));
    all.extend([
        Request::Status,
        Request::NodeStatus,
        Request::Traffic,
        Request::MemberInfo { node },
        Request::Vnodes { scrub: false },
        Request::Ring(RingRequest::Show),
        Request::Vnodes { scrub: true },
        Request::Ring(RingRequest::Stage(Vec::new())),
        Request::Ring(RingRequest::Revert),
        Request::Ring(RingRequest::Apply),
        Request::Ring(RingRequest::ApplyAccepting(AcceptedHarm::default())),
        Request::Ring(RingRequest::Transfers {
            is_paused,
            bytes_per_second,
        }),
        Request::Ring(RingRequest::AcceptLoss),
        Request::DrainAcceptingOutage,
        Request::Drain(false),
        Request::AcknowledgeLoss,
    ]);
    all.extend(access_requests(spare)?.map(Request::Access));
    all.push(Request::FinishUpgrade);
    Ok(all)
}

fn restore_requests(admin: &Client) -> [Request; 2] {
    let change = NotesChange {
        add: vec![vec![0; 9].into()],
        remove: Vec::new(),
        ttl_ms: 1,
        operation: admin.next_operation(),
        scope: starling::Scope::Local,
    };
    [RestoreAction::ReadNotes, RestoreAction::WriteNotes(change)].map(|action| {
        Request::Restore(RestoreRequest {
            bucket: "carts".to_owned(),
            action,
            timeout_ms: TIMEOUT_MS,
        })
    })
}

/// The bucket is not strong, so a node that allows one of these refuses it for its kind.
fn strong_requests(admin: &Client) -> Vec<Request> {
    let bucket = || "carts".to_owned();
    let write = StrongAction::Write {
        value: None,
        condition: Precondition::None,
        ttl_ms: None,
        extended_ttl: None,
    };
    let actions = [
        StrongAction::Get,
        write,
        StrongAction::Lease(LeaseAction::Show),
        StrongAction::Lease(LeaseAction::Renew),
    ];
    let mut all = Vec::from(actions.map(|action| {
        Request::Strong(StrongRequest {
            bucket: bucket(),
            key: "k".into(),
            action,
            operation: admin.next_operation(),
            age_ms: 0,
            timeout_ms: TIMEOUT_MS,
        })
    }));
    all.push(Request::Watch(WatchRequest {
        bucket: bucket(),
        scope: WatchScope::Partition(0),
        start: WatchStart::Snapshot,
        r: None,
        keep_ms: 60_000,
        wait_ms: 0,
        timeout_ms: TIMEOUT_MS,
    }));
    all.push(Request::Backup(BackupRequest::BucketsWithDefinitions));
    all.push(Request::Leases(KeysRequest {
        bucket: bucket(),
        ring_partition: 0,
        cursor: None,
        r: None,
        timeout_ms: TIMEOUT_MS,
        scope: starling::Scope::Local,
    }));
    all.push(Request::CreateStrongBucket {
        name: bucket(),
        n: 3,
    });
    all
}

/// The requests that delete have one id, so all but the first are retries, which delete nothing.
fn bucket_requests(admin: &Client) -> [Request; 8] {
    let name = || "carts".to_owned();
    let id = admin.next_operation();
    let change = |change| Request::ChangeBucket {
        name: name(),
        change,
    };
    [
        Request::CreateBucket(CreateBucket {
            name: name(),
            kind: Kind::Counter,
            n: 3,
            siblings: Siblings::default(),
            sloppy: false,
            settings: Vec::new(),
            key_expiry: None,
        }),
        Request::ShowBucket { name: name() },
        Request::Sample(SampleRequest {
            bucket: name(),
            ring_partition: 0,
            timeout_ms: TIMEOUT_MS,
        }),
        change(BucketChange::Set(Vec::new())),
        change(BucketChange::RaiseTerm(0)),
        change(BucketChange::ReplaceShape(None)),
        change(BucketChange::Empty(id)),
        change(BucketChange::Drop(id)),
    ]
}

/// The bucket holds no maps, so a node that allows a find or a new index still refuses it.
fn index_requests() -> anyhow::Result<[Request; 4]> {
    let name = || "carts".to_owned();
    let change = |change| Request::ChangeBucket {
        name: name(),
        change,
    };
    let index = Index {
        field: "city".parse()?,
        order: IndexOrder::Text,
    };
    Ok([
        Request::Find(Box::new(FindRequest {
            bucket: name(),
            field: index.field.clone(),
            condition: Condition::ANY,
            needs_numbers: false,
            extension: None,
            cursor: None,
            limit: 1,
            r: None,
            timeout_ms: TIMEOUT_MS,
            lacking: None,
        })),
        Request::Indexes { name: name() },
        change(BucketChange::CreateIndex(index.clone())),
        change(BucketChange::DropIndex(index.field)),
    ])
}

fn access_requests(spare: &CertificateFiles) -> anyhow::Result<[AccessRequest; 8]> {
    let grant = Grant {
        client: "spare".to_owned(),
        rights: vec![Right::Monitor],
        buckets: Vec::new(),
    };
    Ok([
        AccessRequest::List,
        AccessRequest::Audit,
        AccessRequest::Check {
            client: "reader".to_owned(),
            right: Right::Read,
            bucket: "carts".to_owned(),
        },
        AccessRequest::Change(AccessChange::Grant(grant.clone())),
        AccessRequest::Change(AccessChange::Revoke(grant)),
        AccessRequest::Change(AccessChange::Enforce(true)),
        AccessRequest::Change(AccessChange::Limit {
            client: "spare".to_owned(),
            quota: None,
        }),
        AccessRequest::Change(AccessChange::RevokeKey {
            key: certified_key(&Pem::File(spare.certificate.clone()))?,
            accepts_outage: false,
        }),
    ])
}

fn reads() -> [Request; 8] {
    let bucket = || "carts".to_owned();
    let key = || Key::from("ada");
    let kind = Kind::Value;
    let r = None;
    let timeout_ms = TIMEOUT_MS;
    let read = ReadRequest {
        bucket: bucket(),
        key: key(),
        path: Vec::new(),
        kind,
        part: Part::Whole,
        r,
        local: false,
        timeout_ms,
        pr: None,
        monotonic: false,
        scope: starling::Scope::Local,
        precedes_removal: false,
        durability: None,
    };
    let page = Page {
        limit: 1,
        ..Page::default()
    };
    let scan = ScanRequest {
        bucket: bucket(),
        kind,
        partition: key().partition,
        page,
        r,
        timeout_ms,
        scope: starling::Scope::Local,
        only_keys: false,
        filters: Vec::new(),
    };
    let keys = KeysRequest {
        bucket: bucket(),
        ring_partition: 0,
        cursor: None,
        r,
        timeout_ms,
        scope: starling::Scope::Local,
    };
    [
        Request::Read(read.clone()),
        Request::Scan(scan.clone()),
        Request::Keys(keys.clone()),
        Request::Entries(starling::wire::EntriesRequest {
            filters: Vec::new(),
            keys,
            kind,
            form: starling::wire::EntryForm::State,
            limit: 1,
        }),
        Request::Contents(ContentsRequest {
            bucket: bucket(),
            kind,
            key: key(),
            cursor: None,
            r,
            timeout_ms,
            scope: starling::Scope::Local,
        }),
        Request::Inspect(InspectRequest {
            bucket: bucket(),
            key: key(),
            timeout_ms,
        }),
        in_session(SessionWork::Read(read)),
        in_session(SessionWork::Scan(scan)),
    ]
}

fn writes(admin: &Client) -> [Request; 5] {
    let item = |sort: &str, only_if_current| WriteItem {
        sort: sort.as_bytes().to_vec().into(),
        edits: vec![Edit::of_key(Kind::Value, Mutation::Delete)],
        context: Default::default(),
        only_if_current,
        fingerprint: None,
        excerpt: Vec::new(),
        requirements: Vec::new(),
    };
    let write = |items, return_value| WriteRequest {
        bucket: "carts".to_owned(),
        partition: Key::from("ada").partition,
        items,
        operation: admin.next_operation(),
        age_ms: 0,
        ttl_ms: None,
        w: None,
        durability: None,
        return_value,
        timeout_ms: TIMEOUT_MS,
        sloppy: None,
        pw: None,
        scope: starling::Scope::Local,
        finished: None,
    };
    let one = |return_value| write(vec![item("", false)], return_value);
    [
        Request::Write(one(false)),
        Request::Write(one(true)),
        Request::Write(write(vec![item("1", false), item("2", true)], false)),
        in_session(SessionWork::Write(one(false))),
        in_session(SessionWork::Write(one(true))),
    ]
}

fn in_session(work: SessionWork) -> Request {
    let seen = Vec::new();
    Request::InSession(Box::new(SessionRequest { seen, work }))
}

/// The heading, the name, the rights and the bucket of a client.
type Column = (&'static str, &'static str, &'static [Right], &'static str);

const CLIENTS: [Column; 9] = [
    ("any client, not enforced", "open", &[], ""),
    ("`read`", "reader", &[Right::Read], "carts"),
    ("`write`", "writer", &[Right::Write], "carts"),
    (
        "both, on `ca*`",
        "shop",
        &[Right::Read, Right::Write],
        "ca*",
    ),
    ("`manage`", "manager", &[Right::Manage], "carts"),
    ("`monitor`", "monitor", &[Right::Monitor], "*"),
    ("`backup`", "archivist", &[Right::Backup], "*"),
    (
        "another bucket's",
        "other",
        &[Right::Read, Right::Write, Right::Manage],
        "cart",
    ),
    (
        "`anonymous` with `read`",
        "anonymous",
        &[Right::Read],
        "carts",
    ),
];

const TIMEOUT_MS: u32 = 5_000;
const INTRODUCTION: &str = "\
# Who may do what

What a node has answered to each kind of request from each kind of caller that connects as a \
client. The requests concern the bucket `carts`. The [access rules](../security.md) are enforced \
in all columns but the first. The client with `read` is named `reader`, and may check its own \
rights. A dash is the error `Denied`.
";
