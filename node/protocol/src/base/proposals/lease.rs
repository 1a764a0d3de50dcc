//! The queue of a lease. The first contender holds the lease, or is next in line.

use super::{Ballot, decode_u32};
use crdt::OpId;
use crdt::codec::{DecodeError, Decoder, Encoder};
use wire::LeaseHolder;

/// The maximum number of clients that hold or wait for a lease.
pub const MAX_CONTENDERS: usize = 128;
/// The maximum number of held leases and expiring strong keys in a partition.
pub const MAX_LEASES: usize = 100_000;

/// The contenders of a lease, in the order of their arrival.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Queue(pub(crate) Vec<Contender>);

/// One acquisition of a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Contender {
    /// Unique to this acquisition, so a late release cannot end a later lease.
    pub(crate) id: OpId,
    pub(crate) ttl_ms: u32,
    pub(crate) note: String,
    /// Changes with every renewal. Normally the ballot of the renewing proposal; a proposer that
    /// runs release d30d32a stores a reading of its clock instead.
    pub(crate) renewal: u64,
}

impl Queue {
    pub(crate) fn first(&self) -> Option<OpId> {
        self.0.first().map(|contender| contender.id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.len() >= MAX_CONTENDERS
    }

    pub(crate) fn push(&mut self, contender: Contender) {
        debug_assert!(!self.is_full(), "a full queue accepts no contender");
        self.0.push(contender);
    }

    pub(crate) fn move_to_front(&mut self, id: OpId) {
        // The sort is stable, so the other contenders keep their order.
        self.0.sort_by_key(|contender| contender.id != id);
    }

    /// Removes the contenders with these ids. Returns true if the queue changed.
    pub(crate) fn remove(&mut self, ids: &[OpId]) -> bool {
        let before = self.0.len();
        self.0.retain(|contender| !ids.contains(&contender.id));
        self.0.len() < before
    }

    /// Returns the first contender as the holder; `None` until a fencing token is assigned.
    pub(crate) fn holder(&self, fencing_token: u64) -> Option<LeaseHolder> {
        let (first, waiters) = self.0.split_first().filter(|_| fencing_token != 0)?;
        Some(LeaseHolder {
            fencing_token,
            note: first.note.clone(),
            waiters: u32::try_from(waiters.len()).unwrap_or(u32::MAX),
        })
    }

    /// Records a renewal. Returns false if the contender is not in the queue.
    pub(crate) fn renew(&mut self, id: OpId, ballot: Ballot) -> bool {
        let Some(contender) = self.0.iter_mut().find(|contender| contender.id == id) else {
            return false;
        };
        contender.renewal = ballot.0;
        true
    }

    pub(super) fn encode(&self, encoder: &mut Encoder) {
        encoder.varint(self.0.len() as u64);
        for contender in &self.0 {
            contender.id.encode(encoder);
            encoder.varint(contender.ttl_ms.into());
            encoder.bytes(contender.note.as_bytes());
            encoder.varint(contender.renewal);
        }
    }

    pub(super) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let field = "queue of a lease";
        let contenders = (0..decoder.count(field)?).map(|_| {
            Ok(Contender {
                id: OpId::decode(decoder)?,
                ttl_ms: decode_u32(decoder, field)?,
                note: String::from_utf8_lossy(decoder.bytes(field)?).into_owned(),
                renewal: decoder.varint(field)?,
            })
        });
        contenders.collect::<Result<_, _>>().map(Self)
    }
}
