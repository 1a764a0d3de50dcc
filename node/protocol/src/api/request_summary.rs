//! The summary of a client's request in the log: what it does, and with which key.

use std::fmt;

use smallvec::SmallVec;

use wire::{ReadRequest, Request, ScanRequest, SessionWork, WriteRequest};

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
    #[must_use]
    pub fn of(request: &Request) -> Option<Self> {
        match request {
            Request::Read(read) => Some(Self::of_read(read)),
            Request::Scan(scan) => Some(Self::of_scan(scan)),
            Request::Write(write) => Some(Self::of_write(write)),
            Request::InSession(session) => Some(match &session.work {
                SessionWork::Read(read) => Self::of_read(read),
                SessionWork::Scan(scan) => Self::of_scan(scan),
                SessionWork::Write(write) => Self::of_write(write),
            }),
            Request::Keys(keys) => Some(Self::new("keys", &keys.bucket, b"", b"")),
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
                let (bucket, key) = (&contents.bucket, &contents.key);
                Some(Self::new("read", bucket, &key.partition, &key.sort))
            }
            Request::Topology
            | Request::CreateBucket(_)
            | Request::Status
            | Request::MemberInfo { .. }
            | Request::Vnodes { .. }
            | Request::Unreachable
            | Request::NodeStatus
            | Request::Ring(_)
            | Request::Drain(_)
            | Request::DrainAcceptingOutage => None,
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
    #[must_use]
    pub fn key(&self) -> String {
        if self.sort.shown.is_empty() {
            self.partition.to_string()
        } else {
            format!("{}/{}", self.partition, self.sort)
        }
    }
}

impl Shortened {
    fn new(bytes: &[u8]) -> Self {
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
