//! Whether a vnode remembers its votes, and an operator's consent to go on if too few do.

use serde::{Deserialize, Serialize};

use super::Claim;

/// What a vnode knows about its own votes. All but the default are stored, as their number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum Voting {
    /// Nothing: it is new, or was emptied.
    #[default]
    Unknown,
    /// It has never voted, because it has seen that no owner has.
    Founder = 1,
    /// It remembers all its votes.
    Voter = 2,
    /// It comes from a backup, which lacks the later votes.
    Restored = 3,
}

/// When operators have last accepted that writes are lost, in seconds since 2020; 0 if never.
///
/// It is also the least term from then on. A lost owner may have taken part in terms that nobody
/// remembers, and versions must grow beyond those. A counter would not do: a backup takes it back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AcceptedLoss(u32);

impl Voting {
    pub(crate) fn decode(stored: &[u8]) -> Self {
        let mut all = [Self::Founder, Self::Voter].into_iter();
        all.find(|&voting| stored == [voting as u8])
            .unwrap_or(Self::Restored)
    }
}

impl AcceptedLoss {
    /// Returns the consent that an operator gives at this time.
    #[must_use]
    pub fn renewed(self, wall_ms: u64) -> Self {
        Self(seconds(wall_ms).max(self.0.saturating_add(1)))
    }

    pub(crate) fn is_never(&self) -> bool {
        self.0 == 0
    }

    pub(crate) fn least_term(self) -> u32 {
        self.0
    }

    /// May a partition with this claim continue now? A later claim means a later loss.
    pub(crate) fn covers(self, promised: Claim, wall_ms: u64) -> bool {
        promised.term < self.0 && seconds(wall_ms) < self.0.saturating_add(VALID_SECONDS)
    }
}

/// Returns a term above `term`, and above all that any cluster can have reached at this time: terms
/// grow by takeovers, which are rarer than one a second, and by jumps to the time.
pub(crate) fn term_above(term: u32, wall_ms: u64) -> u32 {
    seconds(wall_ms).max(term.saturating_add(1).min(u32::MAX / 2))
}

/// Half of all terms are left, however wrong a clock is.
fn seconds(wall_ms: u64) -> u32 {
    let since = (wall_ms / 1_000).saturating_sub(YEAR_2020);
    u32::try_from(since).unwrap_or(u32::MAX).min(u32::MAX / 2)
}

const YEAR_2020: u64 = 1_577_836_800;
const VALID_SECONDS: u32 = 3_600;
