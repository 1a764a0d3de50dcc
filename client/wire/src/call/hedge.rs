//! Hedges at a node that runs, but is slow: when a second node is asked before the first one has
//! answered. A budget pays for them. Requests leave a *silent* node for free: see `liveness`.
//!
//! A read is hedged when it takes longer than usual, because any owner can answer it.
//!
//! A write is hedged only if its node is stuck: the node has answered no request, neither reads nor
//! writes, for several times as long as a write usually takes. Its disk may hang, or it may be cut
//! off from its peers. Each coordinator gives the write its own dots, so a second one creates a
//! duplicate that the nodes have to merge later. The write keeps its operation id, and counts once.

use std::time::Duration;

use super::liveness::TIMER_DELAY;
use super::ranking::Ranking;
use super::retry::{Access, Budget};
use ring::NodeId;

/// The wait for the first attempt, after which a second node is asked.
#[derive(Debug)]
pub(super) struct HedgeTimer {
    node: NodeId,
    stage: Stage,
    pub(super) due: Duration,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    /// Waits for as long as reads usually take.
    Usual { overdue_at: Duration },
    /// The hedge budget was empty, so the read waits until its node is overdue.
    Overdue,
    /// Waits for as long as the node answers any request.
    Stuck { since: Duration },
}

/// The next step of a call whose [`HedgeTimer`] is due.
pub(super) enum Due {
    /// The timer is set again.
    Later,
    Hedge,
    /// The first attempt stays alone, unless its node falls silent.
    Never,
}

impl HedgeTimer {
    pub(super) fn new(now: Duration, node: NodeId, access: Access, ranking: &mut Ranking) -> Self {
        let (stage, due) = match access {
            Access::Read => {
                let reads = ranking.latencies(Access::Read);
                reads.handle_started();
                let overdue_at = now.saturating_add(reads.stall_timeout());
                let due = now.saturating_add(reads.hedge_delay());
                (Stage::Usual { overdue_at }, due)
            }
            Access::Write => (Stage::Stuck { since: now }, ranking.stuck_at(node, now)),
        };
        Self { node, stage, due }
    }

    /// Decides whether to ask the node `next` too.
    pub(super) fn handle_timeout(
        &mut self,
        now: Duration,
        next: NodeId,
        ranking: &mut Ranking,
        budget: &mut Budget,
    ) -> Due {
        if let Stage::Stuck { since } = &mut self.stage {
            if now > self.due.saturating_add(TIMER_DELAY) {
                *since = now;
            }
            self.due = ranking.stuck_at(self.node, *since);
            if now < self.due {
                return Due::Later;
            }
            ranking.handle_stuck(now, self.node);
            // The timeout of the first attempt would lead to the same retry, so the budget pays.
            return if budget.take(now) {
                Due::Hedge
            } else {
                Due::Never
            };
        }
        let reads = ranking.latencies(Access::Read);
        if reads.may_hedge(now, std::iter::once(self.node), next) {
            return Due::Hedge;
        }
        (self.stage, self.due) = match self.stage {
            Stage::Usual { overdue_at } => (Stage::Overdue, overdue_at),
            Stage::Overdue | Stage::Stuck { .. } => (
                Stage::Stuck { since: now },
                ranking.stuck_at(self.node, now),
            ),
        };
        Due::Later
    }
}
