//! The causal tokens of a session. Each request carries tokens, and each answer replaces them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use data_encoding::HEXLOWER;
use serde_bytes::ByteBuf;

use crate::call::{CallOptions, CallReply, ClientCore};
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use ring::FormingId;
use wire::{Outcome, Request, Response, SessionRequest, SessionWork};

/// What a [`Session`](crate::Session) has seen. Its clones share that.
#[derive(Clone)]
pub(crate) struct SessionState {
    client: Arc<ClientCore>,
    seen: Arc<Mutex<SeenTokens>>,
    /// The forming of the cluster when the session began or was resumed.
    forming: Arc<OnceLock<FormingId>>,
}

/// The tokens that nodes have returned, by partition. There are several for one partition only
/// after parallel operations, until the next operation joins them.
type SeenTokens = BTreeMap<u32, Vec<ByteBuf>>;

impl SessionState {
    pub(crate) fn new(client: Arc<ClientCore>) -> Self {
        Self {
            forming: Arc::new(
                client
                    .map()
                    .forming()
                    .map_or_else(OnceLock::new, OnceLock::from),
            ),
            client,
            seen: Arc::default(),
        }
    }

    pub(crate) fn resume(client: Arc<ClientCore>, token: &str) -> Result<Self, Error> {
        let seen = decode(token);
        let seen = seen.ok_or_else(|| Error::local(ErrorKind::BadContext, DAMAGED))?;
        let seen = Arc::new(Mutex::new(seen));
        Ok(Self {
            seen,
            ..Self::new(client)
        })
    }

    pub(crate) fn client(&self) -> &Arc<ClientCore> {
        &self.client
    }

    /// Returns the current state of the session as hexadecimal text.
    pub(crate) fn token(&self) -> String {
        let seen = self.seen();
        let tokens = seen.iter().flat_map(|(partition, tokens)| {
            tokens.iter().flat_map(|token| {
                let size = u32::try_from(token.len()).unwrap_or(u32::MAX);
                let head = partition
                    .to_be_bytes()
                    .into_iter()
                    .chain(size.to_be_bytes());
                head.chain(token.iter().copied())
            })
        });
        HEXLOWER.encode(&Vec::from_iter([VERSION].into_iter().chain(tokens)))
    }

    /// Runs a read, a scan or a write in this session.
    pub(crate) async fn call(
        &self,
        mut options: CallOptions,
        work: SessionWork,
    ) -> Result<CallReply, Error> {
        options.timeout = self.client.wait_until_connected(options.timeout).await?;
        let (bucket, partition_key) = work.bucket_and_partition_key();
        let map = self.client.map();
        // The new cluster refuses the tokens, but may have other partitions and so get none.
        if map
            .forming()
            .is_some_and(|forming| forming != *self.forming.get_or_init(|| forming))
        {
            return Err(Error::local(ErrorKind::SessionLost, FORMED_AGAIN));
        }
        let partition = map.ring_partition(bucket, partition_key);
        let sent = self.tokens_to_send(partition)?;
        let is_write = matches!(work, SessionWork::Write(_));
        let seen = sent.clone();
        let request = SessionRequest { seen, work };
        request.check()?;
        let request = Request::InSession(Box::new(request));
        let reply = self.client.call(options, request).await?;
        let Response::InSession(response) = reply.response else {
            let outcome = if is_write {
                Outcome::MaybeApplied
            } else {
                Outcome::NotApplied
            };
            return Err(Error::unexpected(reply.node, outcome));
        };
        self.replace_tokens(partition, &sent, response.seen);
        Ok(CallReply {
            response: response.done.into(),
            ..reply
        })
    }

    /// Returns the tokens of a partition, which each request sends along.
    fn tokens_to_send(&self, partition: u32) -> Result<Vec<ByteBuf>, Error> {
        let seen = self.seen();
        let bytes: usize = seen.values().flatten().map(|token| token.len()).sum();
        if bytes > MAX_SESSION_BYTES {
            return Err(Error::local(ErrorKind::TooLarge, TOO_LARGE));
        }
        Ok(seen.get(&partition).cloned().unwrap_or_default())
    }

    /// Replaces the tokens that were sent by the one of the answer, which includes them.
    fn replace_tokens(&self, partition: u32, sent: &[ByteBuf], token: ByteBuf) {
        let mut seen = self.seen();
        let tokens = seen.entry(partition).or_default();
        // The node joins only tokens of buckets with the same n. The others must stay.
        let is_joined = |known: &ByteBuf| sent.contains(known) && n_of(known) == n_of(&token);
        tokens.retain(|known| !is_joined(known));
        tokens.push(token);
    }

    fn seen(&self) -> MutexGuard<'_, SeenTokens> {
        lock(&self.seen)
    }
}

/// Shows the size of the session but not its content.
impl fmt::Debug for SessionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session({} partitions)", self.seen().len())
    }
}

/// Returns the number of owners, which is the second byte of a node's token.
fn n_of(token: &ByteBuf) -> Option<u8> {
    token.get(1).copied()
}

fn decode(text: &str) -> Option<SeenTokens> {
    if text.len() > 2 * (1 + MAX_SESSION_BYTES + 8 * MAX_TOKENS) {
        return None;
    }
    let bytes = HEXLOWER.decode(text.as_bytes()).ok()?;
    let (&VERSION, mut rest) = bytes.split_first()? else {
        return None;
    };
    let mut seen = SeenTokens::new();
    while !rest.is_empty() {
        let (partition, after) = rest.split_first_chunk::<4>()?;
        let (size, after) = after.split_first_chunk::<4>()?;
        let size = usize::try_from(u32::from_be_bytes(*size)).ok()?;
        let (token, after) = after.split_at_checked(size)?;
        let tokens = seen.entry(u32::from_be_bytes(*partition)).or_default();
        tokens.push(ByteBuf::from(token));
        rest = after;
    }
    Some(seen)
}

/// The most bytes that a session can store.
pub const MAX_SESSION_BYTES: usize = 256 * 1024;
/// More tokens than a session of this size can have.
const MAX_TOKENS: usize = MAX_SESSION_BYTES / 16;
const VERSION: u8 = 1;
const DAMAGED: &str = "the session token is damaged or of another version; nothing was sent: start \
                       a new session";
const FORMED_AGAIN: &str = "the cluster has formed again, and has nothing that this session has \
                            seen; nothing was sent: start a new session";
const TOO_LARGE: &str = "the session has become too large; nothing was sent: start a new session";

#[cfg(test)]
mod tests {
    use super::{ByteBuf, SeenTokens, decode};
    use data_encoding::HEXLOWER;

    #[test]
    fn a_token_is_read_as_it_was_written_and_a_damaged_one_is_refused() {
        let bytes = [
            &[1][..],
            &[0, 0, 0, 7, 0, 0, 0, 3],
            b"abc",
            &[0, 0, 0, 7, 0, 0, 0, 0],
            &[0, 0, 1, 0, 0, 0, 0, 1],
            b"d",
        ]
        .concat();
        let token = |bytes: &[u8]| ByteBuf::from(bytes);
        let expected = SeenTokens::from([
            (7, vec![token(b"abc"), token(b"")]),
            (256, vec![token(b"d")]),
        ]);
        assert_eq!(decode(&HEXLOWER.encode(&bytes)), Some(expected));
        for end in [0, 2, 9, 11, 13] {
            assert_eq!(decode(&HEXLOWER.encode(&bytes[..end])), None, "{end}");
        }
        assert_eq!(decode("zz"), None);
    }
}
