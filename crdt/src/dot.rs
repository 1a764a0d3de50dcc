//! Dots: the names of events.

use std::fmt;

use crate::actor::Actor;
use crate::codec::{DecodeError, Decoder, Encoder};

/// The name of one event: the actor that made it, and a counter.
///
/// An actor counts its events from 1 without gaps. A dot is used for one event of one row, and
/// never again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The actor that made the event.
    pub actor: Actor,
    /// The actor's sequence number for the event, starting at 1.
    pub counter: u64,
}

impl Dot {
    /// Returns the dot of event `counter` of `actor`.
    #[must_use]
    pub fn new(actor: Actor, counter: u64) -> Self {
        Self { actor, counter }
    }

    /// Appends the actor and the counter, as a varint.
    pub fn encode(self, encoder: &mut Encoder) {
        self.actor.encode(encoder);
        encoder.varint(self.counter);
    }

    /// Reads a dot that [`Dot::encode`] wrote.
    ///
    /// # Errors
    /// When the input ends early, or the counter is 0, which no event has.
    pub fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let actor = Actor::decode(decoder)?;
        let counter = decoder.varint("dot's counter")?;
        if counter == 0 {
            return Err(DecodeError::Invalid {
                field: "dot's counter",
            });
        }
        Ok(Self { actor, counter })
    }
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}·{}", self.actor, self.counter)
    }
}
