//! Causal contexts: the events that a client has seen of a key, which the client's next write
//! overwrites.

use crate::clock::Clock;
use crate::codec::{DecodeError, Decoder, Encoder};
use crate::dot::Dot;
use crate::dots::DotSet;

/// The events that a write overwrites: a version vector plus exact dots.
///
/// A read returns the contiguous histories of its replicas as the vector, and the dots of the
/// returned versions as *exact dots*. A version's own dot is never turned into a vector entry: the
/// entry would claim that all earlier events of that actor were seen, and the next write would
/// delete versions that nobody has read.
///
/// ```
/// use crdt::{Actor, Context, Dot};
///
/// let actor = Actor { node: 1, nonce: 7 };
/// let mut context = Context::default();
/// context.insert(Dot::new(actor, 5));
/// assert!(context.contains(Dot::new(actor, 5)));
/// assert!(!context.contains(Dot::new(actor, 4)));
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Context {
    dots: DotSet,
}

impl Context {
    /// Creates a context that covers exactly these dots.
    #[must_use]
    pub fn of(dots: DotSet) -> Self {
        Self { dots }
    }

    /// Adds one dot, and no other dot of its actor.
    pub fn insert(&mut self, dot: Dot) {
        self.dots.insert(dot);
    }

    /// Adds everything that `other` covers.
    pub fn join(&mut self, other: &Self) {
        self.dots.join(&other.dots);
    }

    /// Adds the contiguous histories of `clock`, which the row of this context was read with.
    ///
    /// Only the bases are added. Above the base a row can be missing a dot that the clock has: the
    /// dot then belongs to another row (invariant I2 of [`crate::row`]).
    pub fn fill(&mut self, clock: &Clock) {
        self.dots.join(&clock.dots().bases());
    }

    /// Drops the dots at or below the clock's bases: the clock says the same about them.
    pub fn strip(&mut self, clock: &Clock) {
        self.dots.remove_bases(clock.dots());
    }

    /// Returns whether the event is covered.
    #[must_use]
    pub fn contains(&self, dot: Dot) -> bool {
        self.dots.contains(dot)
    }

    /// Returns whether nothing is covered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.dots.is_empty()
    }

    /// Returns the dots.
    #[must_use]
    pub fn dots(&self) -> &DotSet {
        &self.dots
    }

    /// Appends the set of dots.
    pub fn encode(&self, encoder: &mut Encoder) {
        self.dots.encode(encoder);
    }

    /// Reads a context that [`Context::encode`] wrote.
    ///
    /// # Errors
    /// When the bytes are not the canonical encoding of a context.
    pub fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        DotSet::decode(decoder).map(Self::of)
    }
}
