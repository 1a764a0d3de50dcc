//! The summary of a client's request in the log: what it does, and with which key or arguments.

use std::fmt;

use smallvec::SmallVec;

use ring::NodeId;
use wire::{
    AccessChange, AccessRequest, BucketChange, BucketSetting, ReadRequest, Request, RingRequest,
    RoleChange, ScanRequest, SessionWork, WriteRequest,
};

/// The bucket and the key of a request, cut to what a line of the log shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestSummary {
    /// The operation: `read`, `write` and so on.
    pub operation: &'static str,
    /// The name of the bucket.
    pub bucket: Shortened,
    /// The partition key.
    pub partition: Shortened,
    /// The sort key; of a batch, that of its first key.
    pub sort: Shortened,
}

/// The first bytes of a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortened {
    shown: SmallVec<[u8; 32]>,
    is_cut: bool,
}

impl RequestSummary {
    /// Returns the summary of a request. `None` if the request concerns no keys.
    pub fn of(request: &Request) -> Option<Self> {
        match request {
            Request::Read(read) => Some(Self::of_read(read)),
            Request::ReadMany(many) => Some(Self {
                operation: "read_many",
                ..Self::of_read(&many.first)
            }),
            Request::Scan(scan) => Some(Self::of_scan(scan)),
            Request::Write(write) => Some(Self::of_write(write)),
            Request::Load(load) => Some(Self::of_write(&load.first)),
            Request::InSession(session) => Some(match &session.work {
                SessionWork::Read(read) => Self::of_read(read),
                SessionWork::Scan(scan) => Self::of_scan(scan),
                SessionWork::Write(write) => Self::of_write(write),
            }),
            // A waiter for a lease is slow on purpose.
            Request::Strong(strong) => strong.action.wait().is_zero().then(|| {
                Self::new(
                    strong.action.name(),
                    &strong.bucket,
                    &strong.key.partition,
                    &strong.key.sort,
                )
            }),
            Request::Keys(keys) | Request::Leases(keys) => {
                Some(Self::new("keys", &keys.bucket, b"", b""))
            }
            Request::Entries(entries) => Some(Self::new("keys", &entries.keys.bucket, b"", b"")),
            Request::Restore(restore) => Some(Self::new(
                "restore",
                &restore.bucket,
                restore.partition_key(),
                b"",
            )),
            Request::Find(find) => {
                let partition_key = find.partition_key().unwrap_or_default();
                Some(Self::new("find", &find.bucket, partition_key, b""))
            }
            Request::Sample(sample) => Some(Self::new("sample", &sample.bucket, b"", b"")),
            Request::Inspect(inspect) => {
                let key = &inspect.key;
                Some(Self::new(
                    "inspect",
                    &inspect.bucket,
                    &key.partition,
                    &key.sort,
                ))
            }
            Request::Contents(contents) => {
                let bucket = &contents.bucket;
                let key = &contents.key;
                Some(Self::new("read", bucket, &key.partition, &key.sort))
            }
            // A poll is slow on purpose too.
            Request::Watch(_)
            | Request::Backup(_)
            | Request::Topology
            | Request::CreateBucket(_)
            | Request::CreateStrongBucket { .. }
            | Request::ShowBucket { .. }
            | Request::Indexes { .. }
            | Request::IndexDefinitions { .. }
            | Request::ChangeBucket { .. }
            | Request::Status
            | Request::MemberInfo { .. }
            | Request::Vnodes { .. }
            | Request::Unreachable
            | Request::Forming
            | Request::Time
            | Request::Knock { .. }
            | Request::Traffic
            | Request::NodeStatus
            | Request::Ring(_)
            | Request::Drain(_)
            | Request::DrainAcceptingOutage
            | Request::AcknowledgeLoss
            | Request::Access(_)
            | Request::FinishUpgrade => None,
        }
    }

    fn of_read(read: &ReadRequest) -> Self {
        Self::new("read", &read.bucket, &read.key.partition, &read.key.sort)
    }

    fn of_scan(scan: &ScanRequest) -> Self {
        Self::new("scan", &scan.bucket, &scan.partition, b"")
    }

    fn of_write(write: &WriteRequest) -> Self {
        let sort = write.items.first().map_or(&b""[..], |item| &item.sort);
        Self::new("write", &write.bucket, &write.partition, sort)
    }

    fn new(operation: &'static str, bucket: &str, partition: &[u8], sort: &[u8]) -> Self {
        Self {
            operation,
            bucket: Shortened::new(bucket.as_bytes()),
            partition: Shortened::new(partition),
            sort: Shortened::new(sort),
        }
    }

    /// Returns the key as `starling` prints it: the sort key follows a slash.
    pub fn key(&self) -> String {
        if self.sort.shown.is_empty() {
            self.partition.to_string()
        } else {
            format!("{}/{}", self.partition, self.sort)
        }
    }
}

impl Shortened {
    /// Keeps the first bytes of a name.
    pub fn new(bytes: &[u8]) -> Self {
        let shown = bytes.get(..MAX_SHOWN).unwrap_or(bytes);
        Self {
            shown: SmallVec::from_slice(shown),
            is_cut: shown.len() < bytes.len(),
        }
    }
}

/// Escapes everything that is not printable, so that a key cannot forge a line of the log.
impl fmt::Display for Shortened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shown.escape_ascii().fmt(f)?;
        f.write_str(if self.is_cut { "..." } else { "" })
    }
}

/// Returns the arguments of an administrative request, for the audit log. Other requests have none
/// there, so no key or value can appear.
pub fn describe_change(request: &Request) -> String {
    let text = match request {
        Request::CreateBucket(new) => {
            let settings = describe_settings(&new.settings);
            let expiry = new.key_expiry.map(|expiry| format!(" key_expiry={expiry}"));
            let expiry = expiry.unwrap_or_default();
            format!(
                "{} kind={} n={}{expiry}{settings}",
                new.name, new.kind, new.n
            )
        }
        Request::CreateStrongBucket { name, n } => format!("{name} kind=strong n={n}"),
        Request::ChangeBucket { name, change } => match change {
            BucketChange::Set(settings) => format!("{name}{}", describe_settings(settings)),
            BucketChange::RaiseTerm(term) => format!("{name} term>{term}"),
            BucketChange::CreateIndex(index) => {
                format!("{name} field={} order={}", index.field, index.order)
            }
            BucketChange::DefineIndex(index)
            | BucketChange::DefineIndexLackingDefaults(index)
            | BucketChange::ConfirmDefaults(index) => {
                format!(
                    "{name} name={} field={} order={}",
                    index.name,
                    index.field,
                    index.ordering()
                )
            }
            BucketChange::UniteShape(_) => format!("{name} shape=united"),
            BucketChange::ReplaceShape(Some(_)) => format!("{name} shape=replaced"),
            BucketChange::ReplaceShape(None) => format!("{name} shape=removed"),
            BucketChange::DropIndex(field) => format!("{name} field={field}"),
            BucketChange::Empty(_) | BucketChange::Drop(_) => name.clone(),
            BucketChange::EmptyAcceptingMissingOwners(_)
            | BucketChange::DropAcceptingMissingOwners(_) => {
                format!("{name} accept-missing-owners")
            }
        },
        Request::Drain(drains) => format!("undo={}", !drains),
        Request::DrainAcceptingOutage => "undo=false accept_outage=true".to_owned(),
        Request::Ring(RingRequest::Stage(changes)) => {
            let changes: Vec<_> = changes.iter().map(describe_role).collect();
            changes.join("; ")
        }
        Request::Ring(RingRequest::ApplyAccepting(harm)) => format!(
            "accept_data_loss={} accept_fewer_copies={}",
            harm.data_loss, harm.fewer_copies
        ),
        Request::Ring(RingRequest::Transfers {
            is_paused,
            bytes_per_second,
        }) => {
            let paused = is_paused.map(|is_paused| format!("paused={is_paused}"));
            let limit = bytes_per_second.map(|limit| format!("bytes_per_second={limit}"));
            paused
                .into_iter()
                .chain(limit)
                .collect::<Vec<_>>()
                .join(" ")
        }
        Request::Access(AccessRequest::Change(change)) => describe_access(change),
        _ => String::new(),
    };
    match text.char_indices().nth(MAX_DESCRIBED) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

fn describe_settings(settings: &[BucketSetting]) -> String {
    let shown = settings.iter().take(MAX_DESCRIBED).map(ToString::to_string);
    shown.fold(String::new(), |text, setting| text + " " + &setting)
}

fn describe_role(change: &RoleChange) -> String {
    match change {
        RoleChange::Join { node, weight, zone } => {
            let weight = weight
                .map(|weight| format!(" weight={weight}"))
                .unwrap_or_default();
            let zone = zone.as_ref().map(|zone| format!(" zone={zone}"));
            format!("join {}{weight}{}", NodeId(*node), zone.unwrap_or_default())
        }
        RoleChange::Leave { node } => format!("leave {}", NodeId(*node)),
        RoleChange::Remove { node } => format!("remove {}", NodeId(*node)),
        RoleChange::Replace { lost, new } => format!("replace {} {}", NodeId(*lost), NodeId(*new)),
        RoleChange::Weight { node, weight } => format!("weight {} {weight}", NodeId(*node)),
        RoleChange::Zone { node, zone } => format!("zone {} {zone}", NodeId(*node)),
    }
}

fn describe_access(change: &AccessChange) -> String {
    match change {
        AccessChange::Grant(grant) => format!("grant {grant}"),
        AccessChange::Revoke(grant) => format!("revoke {grant}"),
        AccessChange::Enforce(enforces) => format!("enforce undo={}", !enforces),
        AccessChange::Limit { client, quota } => match quota {
            Some(quota) => format!(
                "limit {client} requests={} bytes={}",
                quota.requests_per_second, quota.bytes_per_second
            ),
            None => format!("limit {client} remove=true"),
        },
        AccessChange::RevokeKey { key, .. } => format!("revoke key {} of {}", key.id, key.holder),
    }
}

/// The most characters of the arguments of an administrative request.
const MAX_DESCRIBED: usize = 2_000;
/// The most bytes that are shown.
const MAX_SHOWN: usize = 64;

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::RequestSummary;
    use wire::{Key, Kind, Page, Request, ScanRequest};

    fn scan(bucket: &str, partition: &[u8]) -> Request {
        Request::Scan(ScanRequest {
            bucket: bucket.to_owned(),
            kind: Kind::Value,
            partition: ByteBuf::from(partition),
            page: Page::default(),
            r: None,
            timeout_ms: 1,
            scope: wire::Scope::Local,
            only_keys: false,
            filters: Vec::new(),
        })
    }

    #[test]
    fn a_key_is_escaped_and_shortened() {
        let summary = RequestSummary::of(&scan("carts", b"ada\nlovelace")).expect("it has a key");
        assert_eq!(
            (summary.operation, summary.key()),
            ("scan", "ada\\nlovelace".into())
        );
        let summary = RequestSummary::of(&scan("carts", &[b'x'; 4_096])).expect("it has a key");
        assert_eq!(summary.key(), format!("{}...", "x".repeat(64)));
        let inspect = Request::Inspect(wire::InspectRequest {
            bucket: "carts".to_owned(),
            key: Key::new("ada", "1"),
            timeout_ms: 1,
        });
        let summary = RequestSummary::of(&inspect).expect("it has a key");
        assert_eq!(
            (summary.bucket.to_string(), summary.key()),
            ("carts".into(), "ada/1".into())
        );
        assert_eq!(RequestSummary::of(&Request::Status), None);
    }
}
