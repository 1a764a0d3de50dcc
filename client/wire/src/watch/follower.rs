//! The client-side state machine of a watch on one ring partition. It chooses the owner to poll,
//! delivers events, and resets a lost cursor. The client library and the simulator both drive this
//! machine.

use std::time::Duration;

use super::{MAX_WAIT_MS, ResetRule, WatchEvent, WatchResponse, WatchStart};
use crate::mutants::{Mutant, is_active};
use ring::NodeId;

/// Follows one partition. Each round polls the owners in turn until an owner can continue from the
/// cursor.
#[derive(Debug, Clone)]
pub struct WatchFollower {
    start: WatchStart,
    is_caught_up: bool,
    /// How many owners must hold a state.
    quorum: u8,
    keep: Duration,
    rule: ResetRule,
    round: Round,
}

#[derive(Debug, Clone, Default)]
struct Round {
    owners: Vec<NodeId>,
    asked: usize,
    has_final_failure: bool,
}

/// The next action for the driver of a [`WatchFollower`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FollowerStep {
    /// Polls this owner, and passes on the result.
    Poll(NodeId),
    /// Hands these events to the program with the cursor, and then begins a round.
    Deliver {
        /// The events. Empty in the batch that announces a reset: the program must save the empty
        /// cursor before clearing its copy, or a crash could leave an empty copy with an old cursor
        /// that still works.
        events: Vec<WatchEvent>,
        /// Whether the events start a snapshot, so that the program must first clear its copy of
        /// the partition.
        is_first: bool,
    },
    /// Begins a round at once.
    Repeat,
    /// Begins a round after a pause, because no owner continues the cursor now.
    Pause,
    /// Ends the watch with the last failure that was final.
    End,
}

/// Why a poll has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PollFailure {
    /// A permanent error. The watch ends unless another owner continues from the cursor.
    Final,
    /// The owner has a page, which too few others have confirmed.
    Unconfirmed,
    /// The owner may recover.
    Transient,
}

impl WatchFollower {
    /// Returns a follower whose cursors stay usable for `keep`.
    #[must_use]
    pub fn new(start: WatchStart, quorum: u8, keep: Duration) -> Self {
        Self {
            start,
            is_caught_up: false,
            quorum,
            keep,
            rule: ResetRule::default(),
            round: Round::default(),
        }
    }

    /// Returns where the next poll begins, which is the cursor of the last batch.
    #[must_use]
    pub fn start(&self) -> &WatchStart {
        &self.start
    }

    /// Returns whether the last round has shown that nothing is outstanding.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.is_caught_up
    }

    /// Returns whether enough owners answer, so that the present pause ends with a reset at worst.
    #[must_use]
    pub fn awaits_reset(&self) -> bool {
        self.rule.is_pending()
    }

    /// Returns the long-poll duration of the next request. An eighth of `keep` at most, so that the
    /// cursor is renewed long before expiry.
    #[must_use]
    pub fn wait_ms(&self) -> u32 {
        let eighth = u32::try_from(self.keep.as_millis() / 8).unwrap_or(u32::MAX);
        if self.is_caught_up {
            eighth.min(MAX_WAIT_MS)
        } else {
            0
        }
    }

    /// Starts a round over `owners`, which are in order of preference.
    pub fn begin_round(&mut self, now: Duration, owners: Vec<NodeId>) -> FollowerStep {
        self.round = Round {
            owners,
            ..Round::default()
        };
        self.ask_next(now)
    }

    /// Handles the result of a poll.
    pub fn handle_poll(
        &mut self,
        now: Duration,
        result: Result<WatchResponse, PollFailure>,
    ) -> FollowerStep {
        match result {
            Ok(WatchResponse::Page(page)) => {
                let is_first = self.start == WatchStart::Snapshot;
                self.move_to(WatchStart::Cursor(page.cursor), page.is_caught_up);
                let events = page.events;
                return FollowerStep::Deliver { events, is_first };
            }
            Ok(WatchResponse::Interrupted) => return FollowerStep::Repeat,
            Ok(refusal) => self.rule.handle_answer(&refusal),
            Err(PollFailure::Final) => self.round.has_final_failure = true,
            Err(PollFailure::Unconfirmed) => self.rule.handle_unconfirmed(),
            Err(PollFailure::Transient) => {}
        }
        self.ask_next(now)
    }

    /// Polls the next owner. After the last owner, decides whether to fail, reset or pause.
    fn ask_next(&mut self, now: Duration) -> FollowerStep {
        let round = &mut self.round;
        if let Some(&owner) = round.owners.get(round.asked) {
            round.asked = round.asked.saturating_add(1);
            FollowerStep::Poll(owner)
        } else if round.has_final_failure {
            FollowerStep::End
        } else if self.rule.is_lost(now, round.asked, self.quorum.into()) {
            self.reset()
        } else {
            // The next poll does not wait, so that the end of the outage is known at once.
            self.is_caught_up = false;
            FollowerStep::Pause
        }
    }

    fn reset(&mut self) -> FollowerStep {
        self.move_to(WatchStart::Snapshot, false);
        if is_active(Mutant::ResetBeforeSave) {
            return FollowerStep::Repeat;
        }
        FollowerStep::Deliver {
            events: Vec::new(),
            is_first: false,
        }
    }

    fn move_to(&mut self, start: WatchStart, is_caught_up: bool) {
        self.start = start;
        self.is_caught_up = is_caught_up;
        self.rule = ResetRule::default();
    }
}
