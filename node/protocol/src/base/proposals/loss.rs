//! Whether a vnode remembers its votes, and an operator's consent to go on if too few do.

use serde::{Deserialize, Serialize};

use super::Claim;

/// Whether a vnode remembers its own votes. Every state but the default is stored, as a number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(u8)]
pub enum Voting {
    /// The vnode is new or was emptied, and cannot tell whether it has voted.
    #[default]
    Unknown,
    /// The vnode cannot have voted, because it has seen that no owner has.
    Founder = 1,
    /// The vnode remembers all its votes.
    Voter = 2,
    /// The vnode was restored from a backup, which lacks any later votes.
    Restored = 3,
}

/// When an operator last accepted the loss of writes, in seconds since 2020; 0 if never.
///
/// The value is also the minimum term from then on. A lost owner may have taken part in terms that
/// no survivor remembers, and versions must grow beyond those terms. A counter would not work,
/// because restoring a backup would roll the counter back.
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

    /// Returns true if the consent has not expired and is newer than the `promised` claim. A later
    /// claim implies a later loss, which the operator has not accepted.
    pub(crate) fn covers(self, promised: Claim, wall_ms: u64) -> bool {
        promised.term < self.0 && self.is_valid(wall_ms)
    }

    /// Returns true if an operator has given a consent that has not expired.
    pub(crate) fn is_valid(self, wall_ms: u64) -> bool {
        !self.is_never() && seconds(wall_ms) < self.0.saturating_add(VALID_SECONDS)
    }
}

/// Returns a term above `term`, and above any term that a cluster can have reached by `wall_ms`.
/// Terms grow only by takeovers, at less than one per second, and by jumps to the current time.
pub(crate) fn term_above(term: u32, wall_ms: u64) -> u32 {
    seconds(wall_ms).max(term.saturating_add(1).min(u32::MAX / 2))
}

/// Converts to seconds since 2020. The cap leaves half of all terms free, however wrong a clock is.
fn seconds(wall_ms: u64) -> u32 {
    let since = (wall_ms / 1_000).saturating_sub(YEAR_2020);
    u32::try_from(since).unwrap_or(u32::MAX).min(u32::MAX / 2)
}

const YEAR_2020: u64 = 1_577_836_800;
const VALID_SECONDS: u32 = 3_600;
