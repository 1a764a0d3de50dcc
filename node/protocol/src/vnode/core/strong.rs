//! The state that [`crate::strong`] keeps in a vnode: voter status, claims and proposals.

use crate::base::keys::{RowKey, StrongRow, term_prefix, voter_key, voter_range};
use crate::base::proposals::{Claim, Top, Voting};
use crate::base::storage::{Source, SourceError, Stage, Table, WriteBatch};
use crate::mutants::mutant;
use crate::vnode::core::{State, Vnode};
use crate::vnode::retries::Record;
use crdt::{Dot, OpId};

impl Vnode {
    /// Returns true if this vnode is known to remember every vote that its node has cast in the
    /// partition.
    pub fn is_voter(&self) -> bool {
        self.voting == Voting::Voter
    }

    /// Returns true if this vnode waits for an operator, because too few owners remember their
    /// votes on strong keys or on intents.
    pub fn lacks_voters(&self) -> bool {
        self.lacks_voters || self.state.voter.has_lost_pledges
    }

    pub(crate) fn voting(&self) -> Voting {
        self.voting
    }

    /// Loads the voter status from its stored marker.
    pub(crate) fn load_voting(&mut self, stage: &Stage<'_>) -> Result<(), SourceError> {
        let stored = stage.get(Table::Meta, &voter_key(self.state.id))?;
        self.voting = stored.map_or(Voting::Unknown, |stored| Voting::decode(&stored));
        Ok(())
    }

    /// Stores the voter status that a recovery has determined; `voting` is `None` if too few owners
    /// vote. The marker follows the recovered votes in the write-ahead log, so a crash cannot keep
    /// the marker and lose the votes.
    pub(crate) fn end_recovery(&mut self, voting: Option<Voting>, stage: &mut Stage<'_>) {
        self.lacks_voters = voting.is_none();
        if let Some(voting) = voting.filter(|&found| found != self.voting) {
            self.voting = voting;
            stage.put(Table::Meta, voter_key(self.state.id), vec![voting as u8]);
            self.end_catch_up();
        }
    }
}

/// Reads the claims and proposals of a vnode.
pub(crate) struct StrongRows<'a> {
    pub(super) state: &'a State,
}

impl StrongRows<'_> {
    /// The key of the row that holds the partition's claims.
    pub(crate) fn term_row(&self) -> RowKey {
        term_prefix(self.state.id, self.state.rows.bits()).strong_row(StrongRow::Term)
    }

    /// Returns the greatest claim whose dot satisfies `counts`.
    pub(crate) fn promised(
        &self,
        counts: impl Fn(Dot) -> bool,
        stage: &Stage<'_>,
    ) -> Result<Claim, SourceError> {
        let key = self.term_row();
        Claim::greatest(&stage.row(&key)?, counts)
            .map_err(|error| SourceError::senseless(key.as_bytes(), error))
    }

    /// Returns the proposal with the greatest ballot in a row.
    pub(crate) fn top(&self, key: &RowKey, stage: &Stage<'_>) -> Result<Option<Top>, SourceError> {
        Top::of(&self.state.rows.get(key, &self.state.clock, stage)?)
            .map_err(|error| SourceError::senseless(key.as_bytes(), error))
    }

    pub(crate) fn record(
        &self,
        id: OpId,
        stage: &Stage<'_>,
    ) -> Result<Option<Record>, SourceError> {
        self.state.records.get(id, stage)
    }
}

/// Returns a batch that stops all vnodes of a store from voting until they have recovered. A node
/// writes this batch before starting from a backup, which lacks the node's later votes.
pub fn forget_votes(source: &dyn Source) -> Result<WriteBatch, SourceError> {
    let mut stage = Stage::new(source);
    let (from, to) = voter_range();
    mutant!(RestoredDiskVotes => return Ok(stage.into_changes()));
    for (marker, _) in stage.range(Table::Meta, &from, &to, usize::MAX)? {
        stage.put(Table::Meta, marker, vec![Voting::Restored as u8]);
    }
    Ok(stage.into_changes())
}
