//! Which earlier proposals a proposal builds on.
//!
//! Within a term, each proposal for a key builds on the previous proposal, so the last ballot of
//! each term identifies all ancestors. A retry looks up its recorded proposal here. A proposal that
//! is not an ancestor lost to a competitor, which means that the write did not happen.

use super::Ballot;
use crate::mutants::mutant;
use crdt::codec::{DecodeError, Decoder, Encoder};

/// The last ancestor in each term, oldest first, and when it was proposed, in milliseconds since
/// the Unix epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Lineage(Vec<(Ballot, u64)>);

impl Lineage {
    pub(crate) fn contains(&self, ballot: Ballot) -> bool {
        mutant!(LostProposalCounts => return true);
        let mut all = self.0.iter();
        all.any(|&(last, _)| last.term() == ballot.term() && ballot <= last)
    }

    /// Drops the terms before `term`, whose writes can no longer be retried. Terms with a proposal
    /// at or after `ms` are kept while there is room, because their records may still be in flight.
    pub(crate) fn forget_before(&mut self, term: u32, ms: u64) {
        let has_room = self.0.len() < MAX_TERMS / 2;
        (self.0).retain(|&(last, at_ms)| last.term() >= term || (has_room && at_ms >= ms));
    }

    /// Adds a new proposal. Returns false if the key was written in too many terms lately.
    pub(crate) fn push(&mut self, ballot: Ballot, now_ms: u64) -> bool {
        self.0.pop_if(|(last, _)| last.term() == ballot.term());
        self.0.push((ballot, now_ms));
        self.0.len() <= MAX_TERMS
    }

    pub(super) fn encode(&self, encoder: &mut Encoder) {
        encoder.varint(self.0.len() as u64);
        for &(ballot, at_ms) in &self.0 {
            encoder.u64(ballot.0);
            encoder.varint(at_ms);
        }
    }

    pub(super) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let field = "lineage";
        let terms = (0..decoder.count(field)?)
            .map(|_| Ok((Ballot(decoder.u64(field)?), decoder.varint(field)?)));
        terms.collect::<Result<_, _>>().map(Self)
    }
}

/// Enough for a takeover every two seconds for as long as a record is kept.
const MAX_TERMS: usize = 1_024;
