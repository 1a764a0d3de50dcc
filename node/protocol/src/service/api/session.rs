//! Session tokens: what a session has seen of one vnode, opaque and authenticated.
//!
//! ```text
//!   +------+----+-----------+---------------------------+---------------+------------------------+
//!   | kind | n  | partition | until, ms since the epoch | crdt::DotSet  | authenticator          |
//!   | 0x51 | u8 | u64       | u64 big endian            | events seen   | u64 big endian         |
//!   +------+----+-----------+---------------------------+---------------+------------------------+
//! ```
//!
//! Kind 0x52 has the name of an archive before the dots, which leave that archive out
//! ([`crate::archives`]).
//!
//! `until` is the latest wall-clock time that a response of the session was based on. A node whose
//! clock is slow uses it, so that an expired value does not come back.

use serde_bytes::ByteBuf;

use super::accepted::{Accepted, SessionSeal};
use super::client_api::ClientApi;
use super::failure;
use super::token::{BadToken, SealedDots, TokenKey};
use crate::coordinator::{ClientOperation, OperationResult};
use crate::mutants::mutant;
use common::time::Moment;
use crdt::codec::{Decoder, Encoder};
use crdt::dots::DotSet;
use ring::{PartitionId, ReplicaCount, VnodeId};
use wire::{
    Failure, MAX_CONTEXT, Response, SessionDone, SessionRequest, SessionResponse, SessionWork,
};

/// What a session has seen of a vnode.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Seen {
    dots: SealedDots,
    until_ms: u64,
}

impl ClientApi {
    /// Accepts a request of a session, with what the session has seen.
    pub(super) fn accept_in_session(
        &self,
        now: Moment,
        request: SessionRequest,
    ) -> Result<Accepted, Failure> {
        request.check().map_err(|error| failure::of_limit(&error))?;
        let tokens = &self.cluster()?.tokens;
        let opened = request.seen.iter().map(|token| open(tokens, token));
        let opened = opened.collect::<Result<Vec<_>, _>>();
        let opened = opened.map_err(|bad| failure::bad_session(&bad))?;
        let latest = opened.iter().map(|(_, seen)| seen.until_ms).max();
        let until_ms = now.wall_ms.max(latest.unwrap_or(0));
        let moment = Moment {
            wall_ms: until_ms,
            ..now
        };
        let mut accepted = match request.work {
            SessionWork::Read(read) => self.accept_read(moment, &read),
            SessionWork::Scan(scan) => self.accept_scan(moment, &scan),
            SessionWork::Write(write) => self.accept_write(moment, write),
        }?;
        if let Accepted::Operation { operation, format } = &mut accepted {
            let (vnode, session) = match operation {
                ClientOperation::Read(read) | ClientOperation::Inspect(read) => {
                    (read.vnode, &mut read.session)
                }
                ClientOperation::Write(write) => (write.vnode, &mut write.session),
                // No request of a session becomes one of these.
                ClientOperation::Strong(_)
                | ClientOperation::ReadMany(_)
                | ClientOperation::Poll(_) => return Ok(accepted),
            };
            let mut seen = self.events_of(vnode, &opened)?;
            if let Some(of_slices) = session {
                seen.join(of_slices);
            }
            *session = Some(seen);
            format.session = Some(SessionSeal { vnode, until_ms });
        }
        Ok(accepted)
    }

    /// Seals what a session has seen after this result. `None` if the operation failed.
    pub(super) fn seal_seen(&self, seal: SessionSeal, result: &OperationResult) -> Option<ByteBuf> {
        let dots = match result {
            OperationResult::Read(Ok(done)) => &done.seen,
            OperationResult::Written(Ok(done)) => &done.seen,
            OperationResult::Read(Err(_))
            | OperationResult::Written(Err(_))
            | OperationResult::ReadMany(_)
            | OperationResult::Strong(_)
            | OperationResult::Polled(_)
            | OperationResult::Inspected(_) => return None,
        };
        let tokens = &self.cluster().ok()?.tokens;
        let seen = Seen {
            dots: SealedDots::of(dots),
            until_ms: seal.until_ms,
        };
        Some(ByteBuf::from(encode(tokens, seal.vnode, &seen)))
    }

    /// Returns the events of a vnode that the session has seen.
    fn events_of(&self, vnode: VnodeId, opened: &[(VnodeId, Seen)]) -> Result<DotSet, Failure> {
        let mut dots = DotSet::default();
        for (of, seen) in opened {
            if of.partition != vnode.partition {
                return Err(failure::bad_session(&BadToken::OtherKey));
            }
            // A client sends all tokens of a partition, also those of buckets with another n.
            if of.n == vnode.n {
                mutant!(SessionSkipsArchive => return Ok(seen.dots.rest.clone()));
                let all = self.expand(vnode, &seen.dots);
                dots.join(&all.ok_or_else(failure::session_behind)?);
            }
        }
        Ok(dots)
    }
}

/// Adds to a response what the session has seen. Failures stay as they are.
pub(super) fn in_session(response: Response, seen: ByteBuf) -> Response {
    let done = match response {
        Response::Read(read) => SessionDone::Read(read),
        Response::Scanned(scanned) => SessionDone::Scanned(scanned),
        Response::Written(written) => SessionDone::Written(written),
        other => return other,
    };
    if seen.len() > MAX_CONTEXT {
        return Response::Failed(failure::session_too_large(&done));
    }
    Response::InSession(Box::new(SessionResponse { seen, done }))
}

fn encode(tokens: &TokenKey, vnode: VnodeId, seen: &Seen) -> Vec<u8> {
    let mut encoder = Encoder::with_capacity(64);
    encoder.u8(if seen.dots.archive.is_some() {
        WITH_ARCHIVE
    } else {
        KIND
    });
    encoder.u8(vnode.n.into());
    encoder.u64(u64::from(vnode.partition.0));
    encoder.u64(seen.until_ms);
    seen.dots.encode(&mut encoder);
    let mut token = encoder.finish();
    let authenticator = tokens.authenticator(&token);
    token.extend_from_slice(&authenticator.to_be_bytes());
    token
}

fn open(tokens: &TokenKey, token: &[u8]) -> Result<(VnodeId, Seen), BadToken> {
    let (signed, authenticator) = token.split_last_chunk::<8>().ok_or(BadToken::Truncated)?;
    let has_archive = match signed.first() {
        Some(&KIND) => false,
        Some(&WITH_ARCHIVE) => true,
        Some(&found) => return Err(BadToken::UnknownVersion { found }),
        None => return Err(BadToken::Truncated),
    };
    if tokens.authenticator(signed) != u64::from_be_bytes(*authenticator) {
        return Err(BadToken::Forged);
    }
    let mut decoder = Decoder::new(signed.get(1..).ok_or(BadToken::Truncated)?);
    let mut read = || {
        let n = decoder.u8("n")?;
        let partition = decoder.u64("partition")?;
        let until_ms = decoder.u64("until")?;
        let dots = SealedDots::decode(has_archive, &mut decoder)?;
        Ok((n, partition, Seen { dots, until_ms }))
    };
    let (n, partition, seen) = read().map_err(BadToken::Malformed)?;
    decoder.finish().map_err(BadToken::Malformed)?;
    let n = ReplicaCount::new(n).map_err(|_none| BadToken::OtherCluster)?;
    let partition = u32::try_from(partition).map_err(|_none| BadToken::OtherCluster)?;
    let partition = PartitionId(partition);
    Ok((VnodeId { n, partition }, seen))
}

/// The first byte of a session token. No context token begins with it.
const KIND: u8 = 0x51;
const WITH_ARCHIVE: u8 = 0x52;

#[cfg(test)]
mod tests {
    use super::{
        BadToken, DotSet, PartitionId, ReplicaCount, SealedDots, Seen, TokenKey, VnodeId, encode,
        open,
    };
    use crate::service::cluster::Secret;
    use crdt::{Actor, Dot};
    use ring::ClusterId;

    fn vnode() -> VnodeId {
        VnodeId {
            n: ReplicaCount::DEFAULT,
            partition: PartitionId(5),
        }
    }

    fn seen() -> Seen {
        let mut dots = DotSet::default();
        dots.insert_range(Actor { node: 1, nonce: 2 }, 1, 7);
        dots.insert(Dot::new(Actor { node: 3, nonce: 4 }, 9));
        Seen {
            dots: SealedDots::of(&dots),
            until_ms: 1_700_000_000_000,
        }
    }

    #[test]
    fn a_token_keeps_the_vnode_and_what_was_seen() {
        let key = TokenKey::new(ClusterId(7), &Secret::new([9; 16]));
        let token = encode(&key, vnode(), &seen());
        assert_eq!(open(&key, &token), Ok((vnode(), seen())));
    }

    #[test]
    fn a_changed_or_foreign_token_is_refused() {
        let key = TokenKey::new(ClusterId(7), &Secret::new([9; 16]));
        let token = encode(&key, vnode(), &seen());
        for at in 0..token.len() {
            let mut changed = token.clone();
            changed[at] ^= 1;
            assert!(open(&key, &changed).is_err(), "byte {at}");
        }
        for end in 0..token.len() {
            assert!(open(&key, &token[..end]).is_err(), "{end} bytes");
        }
        let other = TokenKey::new(ClusterId(7), &Secret::new([8; 16]));
        assert_eq!(open(&other, &token), Err(BadToken::Forged));
    }
}
