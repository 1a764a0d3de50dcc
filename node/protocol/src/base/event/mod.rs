//! Events, as stored in the event log and sent to peers.

#[cfg(test)]
mod tests;

use crate::base::keys::RowKey;
use crate::base::proposals::Decision;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Dot, Hlc, OpId};

/// A change to a single row by a single operation, identified by a dot that is never reused.
///
/// The events of one atomic batch have consecutive dots of one actor, and each names the whole
/// span. Pulls, repairs and transfers send a whole span in one message, and the receiver applies it
/// in one batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub dot: Dot,
    pub row: RowKey,
    /// The counter of the batch's first dot.
    pub first: u64,
    /// The counter of the batch's last dot.
    pub last: u64,
    /// The coordinator's timestamp.
    pub hlc: Hlc,
    /// The client's operation; `None` for housekeeping.
    pub operation: Option<Operation>,
    /// The versions of other operations that this event replaced only because the coordinator had
    /// them. Another attempt of the same operation may have replaced different versions. For a
    /// sketch the set also includes the event's own dot, which events from earlier releases lack.
    pub covers: DotSet,
}

/// The parts of a client's operation by which a retry is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Operation {
    /// The same in every retry.
    pub id: OpId,
    /// A hash of the whole request, which detects an id reused for a different request.
    pub digest: u32,
    pub effect: Effect,
    /// The counter's value right after an increment, if the client asked for the value.
    pub result: Option<i64>,
}

/// The effect of an operation on a row, which determines how a retry is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Writes a version, which contains the id of the operation.
    Carried,
    /// Adds this amount to a counter.
    Increment(i64),
    /// Removes the observed versions, or resets the observed increments.
    Removal,
    /// Reverts a duplicate application of the operation, because another application counts.
    TakenBack(Application),
    /// Proposes this outcome for a write of a strong key.
    Proposed(Decision),
}

/// One application of an increment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Application {
    pub dot: Dot,
    /// The counter of the batch's first dot.
    pub first: u64,
    /// The counter of the batch's last dot.
    pub last: u64,
}

impl Event {
    /// Returns true if the event wrote a version. Removals do not, except that removing a counter
    /// writes shares.
    pub fn has_version(&self) -> bool {
        let is_put = |operation: Operation| operation.effect == Effect::Carried;
        let is_removal = |operation: Operation| operation.effect == Effect::Removal;
        let is_proposal = self.row.strong().is_some() && !self.operation.is_some_and(is_removal);
        let is_subscription = self.row.subscribed_bucket().is_some();
        self.row.leaf().is_total()
            || self.operation.is_some_and(is_put)
            || is_proposal
            || is_subscription
            || self.row.lifetime().is_some()
    }

    /// Returns true if the event grows the store. Removals and housekeeping do not.
    pub fn grows(&self) -> bool {
        let writes = |operation: Operation| match operation.effect {
            Effect::Removal => false,
            Effect::Proposed(decision) => decision.version != 0,
            Effect::Carried | Effect::Increment(_) | Effect::TakenBack(_) => true,
        };
        self.row.leaf() != Leaf::Cleared && self.operation.is_some_and(writes)
    }

    /// Encodes everything except the dot, which is the key in the event log.
    ///
    /// ```text
    ///   u8 format = 2 | u64 hlc | varint dots before in the span | varint dots after
    ///   | u8 operation: 0 none, 1 carried, 2 increment, 3 removal, 4 taken back, 5 carried over
    ///     others, 6 proposed, 7 increment with its result; [24 B id, varint digest];
    ///     [zigzag amount]; [zigzag result]; [dot, varint before, varint after];
    ///     [set of dots, not empty]; [u64 ballot, u8 applied, varint version]
    ///   | row key
    /// ```
    pub fn encode_value(&self) -> Vec<u8> {
        let mut encoder = Encoder::with_capacity(USUAL_FIELD_BYTES + self.row.as_bytes().len());
        self.encode_fields(&mut encoder);
        encoder.finish()
    }

    /// Decodes an entry of the event log.
    pub fn decode_value(dot: Dot, bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_fields(dot, Decoder::new(bytes))
    }

    /// Encodes the dot and everything else.
    pub fn encode(&self) -> Vec<u8> {
        let mut encoder =
            Encoder::with_capacity(24 + USUAL_FIELD_BYTES + self.row.as_bytes().len());
        self.dot.encode(&mut encoder);
        self.encode_fields(&mut encoder);
        encoder.finish()
    }

    /// Decodes the result of [`Event::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        let dot = Dot::decode(&mut decoder)?;
        Self::decode_fields(dot, decoder)
    }

    fn encode_fields(&self, encoder: &mut Encoder) {
        debug_assert!(
            (self.first..=self.last).contains(&self.dot.counter),
            "an event lies within the span of its batch"
        );
        encoder.u8(FORMAT);
        encoder.u64(self.hlc.to_bits());
        encoder.varint(self.dot.counter - self.first);
        encoder.varint(self.last - self.dot.counter);
        encode_operation(self.operation, &self.covers, encoder);
        encoder.raw(self.row.as_bytes());
    }

    fn decode_fields(dot: Dot, mut decoder: Decoder<'_>) -> Result<Self, DecodeError> {
        match decoder.u8("event's format")? {
            FORMAT => {}
            found => {
                return Err(DecodeError::UnknownFormat {
                    field: "event",
                    found,
                });
            }
        }
        let hlc = Hlc::from_bits(decoder.u64("event's stamp")?);
        let (first, last) = decode_span(dot, &mut decoder)?;
        let (operation, covers) = decode_operation(&mut decoder)?;
        let row = RowKey::decode(decoder.rest())?;
        Ok(Self {
            dot,
            row,
            first,
            last,
            hlc,
            operation,
            covers,
        })
    }
}

fn encode_operation(operation: Option<Operation>, covers: &DotSet, encoder: &mut Encoder) {
    let Some(Operation {
        id,
        digest,
        effect,
        result,
    }) = operation
    else {
        return encoder.u8(0);
    };
    encoder.u8(match effect {
        Effect::Carried if covers.is_empty() => 1,
        Effect::Carried => 5,
        Effect::Increment(_) if result.is_none() => 2,
        Effect::Increment(_) => 7,
        Effect::Removal => 3,
        Effect::TakenBack(_) => 4,
        Effect::Proposed(_) => 6,
    });
    id.encode(encoder);
    encoder.varint(u64::from(digest));
    match effect {
        Effect::Carried if !covers.is_empty() => covers.encode(encoder),
        Effect::Carried | Effect::Removal => {}
        Effect::Proposed(decision) => decision.encode(encoder),
        Effect::Increment(amount) => {
            encoder.signed(i128::from(amount));
            result.inspect(|&result| encoder.signed(i128::from(result)));
        }
        Effect::TakenBack(Application { dot, first, last }) => {
            dot.encode(encoder);
            encoder.varint(dot.counter - first);
            encoder.varint(last - dot.counter);
        }
    }
}

/// Decodes the counters of the first and the last dot of the batch.
fn decode_span(dot: Dot, decoder: &mut Decoder<'_>) -> Result<(u64, u64), DecodeError> {
    let field = "event's span";
    let first = dot.counter.checked_sub(decoder.varint(field)?);
    let last = dot.counter.checked_add(decoder.varint(field)?);
    match (first, last) {
        (Some(first), Some(last)) if first > 0 && last - first < MAX_SPAN => Ok((first, last)),
        _ => Err(DecodeError::Invalid { field }),
    }
}

/// Decodes the operation and the versions that it replaced.
fn decode_operation(decoder: &mut Decoder<'_>) -> Result<(Option<Operation>, DotSet), DecodeError> {
    let tag = decoder.u8("event's operation tag")?;
    let mut covers = DotSet::default();
    if tag == 0 {
        return Ok((None, covers));
    }
    let id = OpId::decode(decoder)?;
    let digest = u32::try_from(decoder.varint("digest")?)
        .map_err(|_wide| DecodeError::Invalid { field: "digest" })?;
    let effect = match tag {
        1 => Effect::Carried,
        2 | 7 => Effect::Increment(decode_number(decoder, "amount")?),
        3 => Effect::Removal,
        4 => {
            let dot = Dot::decode(decoder)?;
            let (first, last) = decode_span(dot, decoder)?;
            Effect::TakenBack(Application { dot, first, last })
        }
        5 => {
            covers = decode_covers(decoder)?;
            Effect::Carried
        }
        6 => Effect::Proposed(Decision::decode(decoder)?),
        _ => {
            return Err(DecodeError::Invalid {
                field: "event's operation tag",
            });
        }
    };
    let result = (tag == 7).then(|| decode_number(decoder, "result"));
    let operation = Operation {
        id,
        digest,
        effect,
        result: result.transpose()?,
    };
    Ok((Some(operation), covers))
}

/// Decodes the amount or the result of an increment.
pub(crate) fn decode_number(
    decoder: &mut Decoder<'_>,
    field: &'static str,
) -> Result<i64, DecodeError> {
    i64::try_from(decoder.signed(field)?).map_err(|_wide| DecodeError::Invalid { field })
}

/// Decodes the versions that an event replaced. The set is small: all were siblings in one row.
pub fn decode_covers(decoder: &mut Decoder<'_>) -> Result<DotSet, DecodeError> {
    let covers = DotSet::decode(decoder)?;
    if covers.is_empty() || covers.len() > MAX_SPAN {
        let field = "what an event was written over";
        return Err(DecodeError::Invalid { field });
    }
    Ok(covers)
}

/// The maximum number of events in a batch. A longer span is refused, because a sender has to look
/// up every event of a batch.
pub const MAX_SPAN: u64 = 1 << 17;

const FORMAT: u8 = 2;
/// Room for the fields before the row key, if the event overwrites one version. With less room,
/// every overwrite would reallocate its buffer.
const USUAL_FIELD_BYTES: usize = 80;
