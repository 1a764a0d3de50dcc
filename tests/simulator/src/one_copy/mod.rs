//! A model of one copy of a key, which knows nothing of replicas, dots or retries.
//!
//! It is given the requests of callers that take turns, and their answers. A time to live begins
//! somewhere between a request and its answer, so the model keeps every state that is possible.

mod contents;

use std::ops::RangeInclusive;

use contents::Contents;
pub(crate) use contents::ListEnd;
use wire::{Edit, Expiry, Kind, NO_TTL, Pick, State};

/// The states that one key may be in.
#[derive(Debug, Clone)]
pub(crate) struct OneCopy {
    kind: Kind,
    possible: Vec<Possible>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Possible {
    contents: Contents,
    /// The times at which the key may expire, in milliseconds.
    end: Option<RangeInclusive<u64>>,
}

/// A request that has succeeded.
#[derive(Debug, Clone)]
pub(crate) struct Turn {
    /// Empty for a read.
    pub(crate) edits: Vec<Edit>,
    /// Where the edits insert into a list.
    pub(crate) list_end: Option<ListEnd>,
    /// How the request changes the key's time to live.
    pub(crate) expiry: Expiry,
    /// The times of the request and of the answer, in milliseconds.
    pub(crate) during: RangeInclusive<u64>,
    /// The picks, if the request reads an excerpt.
    pub(crate) picks: Vec<Pick>,
    /// The state in the answer.
    pub(crate) state: Option<State>,
    /// The time to live in the answer: 0 without a key, and [`NO_TTL`] for none.
    pub(crate) ttl_ms: Option<u64>,
}

impl OneCopy {
    pub(crate) fn new(kind: Kind) -> Self {
        let possible = vec![Possible::default()];
        Self { kind, possible }
    }

    pub(crate) fn may_be_missing(&self) -> bool {
        self.possible.iter().any(|it| it.contents.is_empty())
    }

    /// Returns the times at which the key may expire, in milliseconds.
    pub(crate) fn ends(&self) -> impl Iterator<Item = &RangeInclusive<u64>> {
        self.possible.iter().filter_map(|it| it.end.as_ref())
    }

    /// Returns the model after a turn.
    ///
    /// # Errors
    /// If one copy could not have given its answer.
    pub(crate) fn after(&self, turn: &Turn) -> Result<Self, String> {
        let before = self
            .possible
            .iter()
            .flat_map(|possible| possible.aged(&turn.during));
        let (mut all, mut possible) = (Vec::new(), Vec::new());
        for mut next in before {
            next.apply(turn);
            // A write returns the state right after itself, which may be gone when it is answered.
            let was_shown = !turn.edits.is_empty() && next.has_state(self.kind, turn);
            for next in next.aged(&turn.during) {
                let fits = (was_shown || next.has_state(self.kind, turn)) && next.has_ttl(turn);
                if fits && !possible.contains(&next) {
                    possible.push(next.clone());
                }
                all.push(next);
            }
        }
        if possible.is_empty() {
            return Err(format!("{turn:?} fits none of {all:?}"));
        }
        let kind = self.kind;
        Ok(Self { kind, possible })
    }
}

impl Possible {
    /// Returns the states that the key may be in at some moment of a turn.
    fn aged(&self, during: &RangeInclusive<u64>) -> Vec<Self> {
        match &self.end {
            Some(end) if end.end() + ROUNDING_MS < *during.start() => vec![Self::default()],
            Some(end) if *end.start() <= during.end() + ROUNDING_MS => {
                vec![self.clone(), Self::default()]
            }
            Some(_) | None => vec![self.clone()],
        }
    }

    fn apply(&mut self, turn: &Turn) {
        let is_new = self.contents.is_empty();
        turn.edits
            .iter()
            .for_each(|edit| self.contents.apply(edit, turn.list_end));
        let after = |ttl_ms| turn.during.start() + ttl_ms..=turn.during.end() + ttl_ms;
        self.end = match (turn.expiry, self.end.take()) {
            _ if self.contents.is_empty() => None,
            (Expiry::After(ttl_ms), _) | (Expiry::IfNone(ttl_ms), None) => Some(after(ttl_ms)),
            (Expiry::AtLeast(ttl_ms), None) => is_new.then(|| after(ttl_ms)),
            (Expiry::AtLeast(ttl_ms), Some(end)) => {
                let asked = after(ttl_ms);
                Some(*end.start().max(asked.start())..=*end.end().max(asked.end()))
            }
            (Expiry::Never, _) => None,
            (Expiry::Default | Expiry::IfNone(_), end) => end,
            (Expiry::At(_) | Expiry::Keep, _) => unreachable!("no caller asks for this"),
        };
    }

    fn has_state(&self, kind: Kind, turn: &Turn) -> bool {
        let is_shown = |state: &State| self.contents.is_picked_as(kind, &turn.picks, state);
        turn.state.as_ref().is_none_or(is_shown)
    }

    fn has_ttl(&self, turn: &Turn) -> bool {
        let has_ttl = |ttl_ms: u64| match &self.end {
            None if self.contents.is_empty() => ttl_ms == 0,
            None => ttl_ms == NO_TTL,
            Some(end) => {
                let least = end.start().saturating_sub(turn.during.end() + ROUNDING_MS);
                let most = (end.end() + ROUNDING_MS).saturating_sub(*turn.during.start());
                (least..=most.max(1)).contains(&ttl_ms)
            }
        };
        turn.ttl_ms.is_none_or(has_ttl)
    }
}

/// Ages and times are rounded to milliseconds at several places.
const ROUNDING_MS: u64 = 5;

#[cfg(test)]
mod tests {
    use super::{Edit, Expiry, Kind, OneCopy, State, Turn};
    use wire::Mutation;

    fn read(at_ms: u64, value: i64) -> Turn {
        Turn {
            edits: Vec::new(),
            list_end: None,
            picks: Vec::new(),
            expiry: Expiry::Default,
            during: at_ms..=at_ms + 10,
            state: Some(State::Counter(value)),
            ttl_ms: None,
        }
    }

    #[test]
    fn a_key_expires_once_and_within_its_bounds() {
        let increment = Turn {
            edits: vec![Edit::of_key(Kind::Counter, Mutation::Increment(2))],
            expiry: Expiry::After(1_000),
            during: 0..=200,
            ..read(0, 2)
        };
        let copy = OneCopy::new(Kind::Counter).after(&increment).unwrap();
        assert!(copy.after(&read(900, 0)).is_err() && copy.after(&read(900, 4)).is_err());
        assert!(copy.after(&read(1_100, 2)).is_ok() && copy.after(&read(1_300, 2)).is_err());
        let expired = copy.after(&read(1_100, 0)).unwrap();
        assert!(expired.after(&read(1_120, 2)).is_err());
    }
}
