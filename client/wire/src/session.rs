//! Requests in sessions: an ordinary request with the tokens of the session.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::limits::at_most;
use super::{
    LimitError, MAX_CONTEXT, ReadRequest, ReadResponse, Response, ScanRequest, ScanResponse,
    WriteRequest, WriteResponse,
};

/// A request whose answer must include everything that a session has seen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRequest {
    /// The tokens that nodes have returned to the session for the keys' partition. They say which
    /// writes the session has seen.
    pub seen: Vec<ByteBuf>,
    /// The request itself.
    pub work: SessionWork,
}

/// A request that can be part of a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionWork {
    /// Reads a key.
    Read(ReadRequest),
    /// Reads the keys with one partition key.
    Scan(ScanRequest),
    /// Changes keys.
    Write(WriteRequest),
}

/// The answer to a request in a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionResponse {
    /// The new token for the keys' partition. It replaces the tokens that were sent.
    pub seen: ByteBuf,
    /// The answer itself.
    pub done: SessionDone,
}

/// The result of a request in a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionDone {
    /// The result of a read.
    Read(ReadResponse),
    /// The result of a scan.
    Scanned(ScanResponse),
    /// The result of a write.
    Written(WriteResponse),
}

impl SessionRequest {
    /// Checks the number and size of the tokens.
    ///
    /// # Errors
    /// If there are more than [`MAX_SEEN`] tokens, or their total size exceeds [`MAX_CONTEXT`].
    pub fn check(&self) -> Result<(), LimitError> {
        at_most(
            "the request has too many session tokens",
            self.seen.len(),
            MAX_SEEN,
        )?;
        let bytes = self.seen.iter().map(|token| token.len()).sum();
        at_most("the session tokens have too many bytes", bytes, MAX_CONTEXT)
    }
}

impl SessionWork {
    /// Returns the bucket and the partition key of the request.
    #[must_use]
    pub fn bucket_and_partition_key(&self) -> (&String, &ByteBuf) {
        match self {
            Self::Read(read) => (&read.bucket, &read.key.partition),
            Self::Scan(scan) => (&scan.bucket, &scan.partition),
            Self::Write(write) => (&write.bucket, &write.partition),
        }
    }
}

impl From<SessionDone> for Response {
    fn from(done: SessionDone) -> Self {
        match done {
            SessionDone::Read(read) => Self::Read(read),
            SessionDone::Scanned(scanned) => Self::Scanned(scanned),
            SessionDone::Written(written) => Self::Written(written),
        }
    }
}

/// The maximum number of tokens in a request. A session has several tokens for one partition only
/// if it ran several operations at the same time.
pub const MAX_SEEN: usize = 256;
