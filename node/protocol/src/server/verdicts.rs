//! Whether the peers agree that this node lags (`node/replication/laggards.rs`).
//!
//! The verdicts arrive with the vnode manager's comparisons of clocks. A vnode manager whose disk
//! hangs makes no comparisons, so the server then asks for the verdicts itself.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Caller, Client, Server};
use crate::base::messages::{PeerReply, PeerRequest};
use crate::node::replication::agree_on_lag;
use common::time::{Moment, Time};
use ring::NodeId;

#[derive(Debug, Default)]
pub(super) struct Verdicts {
    /// The last verdict of each peer, and when it arrived.
    of_peers: BTreeMap<NodeId, (bool, Time)>,
    /// When to ask, unless a verdict arrives earlier. `None` until a peer has sent one.
    ask_at: Option<Time>,
}

impl<C: Client, P> Server<C, P> {
    /// Takes the verdict and the compaction lag from a peer's reply to a comparison.
    pub(super) fn note_verdict(&mut self, now: Time, from: NodeId, reply: Option<&PeerReply>) {
        if let Some(PeerReply::Differences(differences)) = reply
            && let Some(fitness) = differences.fitness()
        {
            self.compaction_lag.handle_report(now, from, fitness);
            if let Some(lags) = fitness.caller_lags {
                self.verdicts.of_peers.insert(from, (lags, now));
                self.count_verdicts(now);
            }
        }
    }

    /// Asks the peers for their verdicts if none has arrived lately.
    pub(super) fn refresh_verdicts(&mut self, now: Moment) {
        if self.verdicts.ask_at.is_some_and(|at| at <= now.time) {
            self.count_verdicts(now.time);
            let calls = Vec::from_iter(self.callable_peers().map(|peer| (peer, Caller::Verdict)));
            self.call_replicas(
                now,
                calls,
                PeerRequest::Compare(Vec::new()),
                now.time.after(LIFE),
            );
        }
    }

    fn count_verdicts(&mut self, now: Time) {
        let Verdicts { of_peers, ask_at } = &mut self.verdicts;
        *ask_at = Some(now.after(ASK_AFTER));
        of_peers.retain(|_, (_, at)| now.since(*at) < LIFE);
        let lags = agree_on_lag(of_peers.values().map(|&(lags, _)| lags));
        if lags == self.coordinator.lags() {
            return;
        }
        match lags {
            true => tracing::warn!("this node does not keep up, and sends clients to other owners"),
            false => tracing::info!("this node keeps up again"),
        }
        self.coordinator.set_lags(lags);
        self.change_health(|health| health.lags = lags);
    }
}

/// Just above the default interval between comparisons (at most 1.25 s with jitter), so a healthy
/// node need not ask. Far below `LIFE`, so verdicts are renewed before they expire.
const ASK_AFTER: Duration = Duration::from_millis(1_500);

/// How long a verdict counts. A hung replica is asked something at least once within this time.
const LIFE: Duration = Duration::from_secs(10);
