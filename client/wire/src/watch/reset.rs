//! When a watch gives up its cursor and takes a new snapshot.
//!
//! The watch resets when all owners report a gap, or when no owner has continued from the cursor
//! for ten seconds. If most owners report a gap, three seconds are enough.

use std::time::Duration;

use super::WatchResponse;

/// Decides whether a cursor that no owner continues is lost. The client asks the owners in rounds,
/// and begins with a new rule after each page.
#[derive(Debug, Clone, Default)]
pub struct ResetRule {
    round: Round,
    /// Since when the rounds have shown that the cursor may be lost.
    since: Option<Duration>,
}

#[derive(Debug, Clone, Default)]
struct Round {
    gaps: usize,
    behind: usize,
    is_emptied: bool,
    /// An owner could continue, and only lacks a quorum.
    is_known: bool,
}

impl ResetRule {
    /// How long to wait for owners that are unreachable or behind.
    pub const PATIENCE: Duration = Duration::from_secs(10);

    /// The shorter wait if most owners report a gap. The cursor has then most likely expired
    /// everywhere.
    const PATIENCE_AFTER_GAPS: Duration = Duration::from_secs(3);

    /// Records the answer of an owner.
    pub fn handle_answer(&mut self, answer: &WatchResponse) {
        let round = &mut self.round;
        match answer {
            WatchResponse::Gap => round.gaps = round.gaps.saturating_add(1),
            WatchResponse::Behind => round.behind = round.behind.saturating_add(1),
            WatchResponse::Emptied => round.is_emptied = true,
            WatchResponse::Page(_) | WatchResponse::Interrupted => round.is_known = true,
        }
    }

    /// Records that an owner has a page, which too few others have confirmed.
    pub fn handle_unconfirmed(&mut self) {
        self.round.is_known = true;
    }

    /// Ends a round in which all `owners` were polled, and returns whether the cursor is lost. The
    /// wait does not run out while fewer than `r` owners answer, since a snapshot would fail too.
    pub fn is_lost(&mut self, now: Duration, owners: usize, r: usize) -> bool {
        let round = std::mem::take(&mut self.round);
        let refused = round.gaps.saturating_add(round.behind);
        let may_be_lost = !round.is_known && refused >= r.min(owners).max(1);
        self.since = may_be_lost.then(|| self.since.unwrap_or(now));
        let waited = self.since.map(|since| now.saturating_sub(since));
        let patience = match round.gaps > owners / 2 {
            true => Self::PATIENCE_AFTER_GAPS,
            false => Self::PATIENCE,
        };
        round.is_emptied || round.gaps >= owners.max(1) || waited >= Some(patience)
    }

    /// Returns whether a reset follows, unless an owner continues the cursor soon.
    pub(super) fn is_pending(&self) -> bool {
        self.since.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::WatchResponse::{Behind, Emptied, Gap};
    use super::{Duration, ResetRule, WatchResponse};

    /// Returns after how many seconds of such rounds a cursor is lost, with n = 3 and r = 2.
    fn lost_after(answers: &[WatchResponse], is_unconfirmed: bool) -> Option<u64> {
        let mut rule = ResetRule::default();
        (0..60).find(|&second| {
            answers.iter().for_each(|answer| rule.handle_answer(answer));
            if is_unconfirmed {
                rule.handle_unconfirmed();
            }
            rule.is_lost(Duration::from_secs(second), 3, 2)
        })
    }

    #[test]
    fn a_cursor_is_lost_when_no_owner_will_continue_it() {
        assert_eq!(lost_after(&[Gap, Gap, Gap], false), Some(0));
        assert_eq!(lost_after(&[Gap, Gap], false), Some(3));
        assert_eq!(lost_after(&[Emptied], false), Some(0));
        assert_eq!(lost_after(&[Gap, Behind], false), Some(10));
    }

    #[test]
    fn a_missing_quorum_resets_nothing() {
        assert_eq!(lost_after(&[Gap], false), None);
        assert_eq!(lost_after(&[Gap, Gap], true), None);
    }
}
