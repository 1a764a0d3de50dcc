//! The clock of a vnode: which events it has seen.

use std::sync::Arc;

use crate::actor::Actor;
use crate::codec::{DecodeError, Decoder, Encoder};
use crate::dot::Dot;
use crate::dots::{Archive, DotSet};

/// The events that a vnode's rows reflect. Each actor has a contiguous base and, where events are
/// missing, single dots above it.
///
/// *Invariant I1*: a dot is in the clock only if the rows reflect the dot's event, both the new
/// version and the overwritten versions. So the clock grows in the same batch as the rows, and
/// never from a client's [`Context`](crate::Context).
///
/// ```
/// use crdt::{Actor, Clock, Dot};
///
/// let actor = Actor { node: 1, nonce: 7 };
/// let mut clock = Clock::default();
/// clock.insert(Dot::new(actor, 1));
/// clock.insert(Dot::new(actor, 3));
/// assert_eq!(clock.base(actor), 1);
/// assert!(clock.contains(Dot::new(actor, 3)) && !clock.contains(Dot::new(actor, 2)));
/// assert_eq!(clock.next(actor), Dot::new(actor, 4));
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Clock {
    dots: DotSet,
}

impl Clock {
    /// Creates a clock of exactly these dots.
    #[must_use]
    pub fn of(dots: DotSet) -> Self {
        Self { dots }
    }

    /// Adds a dot whose event the rows now reflect.
    pub fn insert(&mut self, dot: Dot) {
        self.dots.insert(dot);
    }

    /// Adds dots whose events the rows now reflect.
    pub fn join(&mut self, dots: &DotSet) {
        self.dots.join(dots);
    }

    /// Saves memory by referring to an archive, if the clock covers the archive. The clock's events
    /// do not change.
    pub fn share(&mut self, archive: &Arc<Archive>) {
        self.dots.share(archive);
    }

    /// Returns the first dot that `actor` has not used. `actor` is the vnode that owns this clock.
    #[must_use]
    pub fn next(&self, actor: Actor) -> Dot {
        Dot::new(actor, self.dots.last(actor).saturating_add(1))
    }

    /// Returns whether the event has been seen.
    #[must_use]
    pub fn contains(&self, dot: Dot) -> bool {
        self.dots.contains(dot)
    }

    /// Returns the greatest counter up to which all events of `actor` have been seen.
    #[must_use]
    pub fn base(&self, actor: Actor) -> u64 {
        self.dots.base(actor)
    }

    /// Returns the events in this clock that `other` has not seen.
    #[must_use]
    pub fn missing_from(&self, other: &Self) -> DotSet {
        self.dots.difference(&other.dots)
    }

    /// Returns the size of the clock. It grows with the number of actors and gaps, not with the
    /// number of events.
    #[must_use]
    pub fn size(&self) -> ClockSize {
        let beyond = self.dots.difference(&self.dots.bases());
        ClockSize {
            actors: self.dots.actors().count() as u64,
            beyond_bases: beyond.len(),
        }
    }

    /// Returns whether this clock has seen everything that `other` has.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.dots.covers(&other.dots)
    }

    /// Returns the dots.
    #[must_use]
    pub fn dots(&self) -> &DotSet {
        &self.dots
    }

    /// Returns the canonical bytes: a format byte (1) and the set of dots.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut encoder = Encoder::with_capacity(64);
        encoder.u8(FORMAT);
        self.dots.encode(&mut encoder);
        encoder.finish()
    }

    /// Reads a clock that [`Clock::encode`] wrote.
    ///
    /// # Errors
    /// When the bytes are not the canonical encoding of a clock.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        decoder.format(FORMAT, "clock")?;
        let dots = DotSet::decode(&mut decoder)?;
        decoder.finish()?;
        Ok(Self { dots })
    }
}

/// The size of a clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClockSize {
    /// The number of actors. Each has a base.
    pub actors: u64,
    /// The number of dots above the base of their actor, because an earlier one is missing.
    pub beyond_bases: u64,
}

const FORMAT: u8 = 1;

#[cfg(test)]
mod tests {
    use super::Clock;
    use crate::{Actor, Dot};

    #[test]
    fn the_encoding_of_format_1_is_stable() {
        let mut clock = Clock::default();
        let actor = Actor {
            node: 0x0102,
            nonce: 0x0a0b,
        };
        for counter in [1, 2, 3, 300] {
            clock.insert(Dot::new(actor, counter));
        }
        let bytes = [
            1, 1, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 10, 11, 2, 1, 2, 0xa9, 2, 0,
        ];
        assert_eq!(clock.encode(), bytes);
        assert_eq!(Clock::decode(&bytes), Ok(clock));
    }
}
