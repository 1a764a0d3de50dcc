//! Hedges: when a second node is asked before the first one has answered.
//!
//! A slow read is hedged within a budget, because any owner can answer it. If the node is silent,
//! the read goes to a second node even without the budget.
//!
//! A write is hedged only if its node is silent. Each coordinator gives the write its own dots,
//! so a second coordinator creates a duplicate that the nodes have to merge later. A node is silent
//! when it answers nothing, neither reads nor writes, for several times as long as a write usually
//! takes: its process is stopped, or the network to it is cut. A slow disk alone delays writes but
//! not reads. The write keeps its operation id, so it counts once, and the retry budget pays for
//! it. A write that needs one coordinator waits much longer.

use std::time::Duration;

use super::ranking::Ranking;
use super::retry::{Access, Budget, RetryState};
use ring::NodeId;

/// The wait for the first attempt, after which a second node is asked.
#[derive(Debug)]
pub(super) struct HedgeTimer {
    node: NodeId,
    begun: Duration,
    stage: Stage,
    pub(super) due: Duration,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    /// Waits for as long as reads usually take.
    Usual { overdue_at: Duration },
    /// The hedge budget was empty, so the read waits until its node is overdue.
    Overdue,
    /// Waits for as long as the node answers anything at all, and for the grace of the call.
    Silent {
        since: Duration,
        /// The grace is for the node. What earlier calls have waited of it counts for this one.
        grace_since: Duration,
    },
}

/// The next step of a call whose [`HedgeTimer`] is due.
pub(super) enum Due {
    /// The timer is set again.
    Later,
    Hedge(NodeId),
    /// The first attempt stays alone.
    Never,
}

impl HedgeTimer {
    pub(super) fn new(
        now: Duration,
        node: NodeId,
        access: Access,
        retry: &RetryState,
        ranking: &mut Ranking,
    ) -> Self {
        let mut timer = Self {
            node,
            begun: now,
            stage: Stage::Overdue,
            due: now,
        };
        match access {
            Access::Read => {
                let reads = ranking.latencies(Access::Read);
                reads.handle_started();
                let overdue_at = now.saturating_add(reads.stall_timeout());
                timer.stage = Stage::Usual { overdue_at };
                timer.due = now.saturating_add(reads.hedge_delay());
            }
            Access::Write => timer.await_silence(retry, ranking),
        }
        timer
    }

    pub(super) fn handle_timeout(
        &mut self,
        now: Duration,
        nodes: &[NodeId],
        retry: &mut RetryState,
        ranking: &mut Ranking,
        budget: &mut Budget,
    ) -> Due {
        if let Stage::Silent { since, grace_since } = &mut self.stage {
            if now > self.due.saturating_add(TIMER_DELAY) {
                // This process was stopped itself. Answers may have arrived that it has not read.
                *since = now;
                *grace_since = grace_since.saturating_add(now.saturating_sub(self.due));
            }
            self.due = silent_at(self.node, *since, *grace_since, retry, ranking);
            if now < self.due {
                return Due::Later;
            }
            ranking.handle_silent(now, self.node);
            // The timeout of the first attempt would lead to the same retry, so the budget pays.
            let second = retry.choose_second(nodes, |_| budget.take(now));
            return second.map_or(Due::Never, Due::Hedge);
        }
        let reads = ranking.latencies(Access::Read);
        let may_hedge = |next| reads.may_hedge(now, std::iter::once(self.node), next);
        if let Some(second) = retry.choose_second(nodes, may_hedge) {
            return Due::Hedge(second);
        }
        match self.stage {
            Stage::Usual { overdue_at } => (self.stage, self.due) = (Stage::Overdue, overdue_at),
            Stage::Overdue | Stage::Silent { .. } => self.await_silence(retry, ranking),
        }
        Due::Later
    }

    fn await_silence(&mut self, retry: &RetryState, ranking: &Ranking) {
        let since = self.begun;
        let grace_since = ranking.unanswered_since(self.node, since);
        self.stage = Stage::Silent { since, grace_since };
        self.due = silent_at(self.node, since, grace_since, retry, ranking);
    }
}

fn silent_at(
    node: NodeId,
    since: Duration,
    grace_since: Duration,
    retry: &RetryState,
    ranking: &Ranking,
) -> Duration {
    let after_grace = ranking
        .silent_at(node, grace_since)
        .saturating_add(retry.grace());
    ranking.silent_at(node, since).max(after_grace)
}

/// A timer that fires this much too late shows that this process was stopped.
const TIMER_DELAY: Duration = Duration::from_millis(20);
