//! Which owners keep up. Routing, watches, strong keys, sweeps and `status` share this view.
//!
//! A comparison of clocks passes through the peer's network, CPU and disk, and shows which events
//! the peer lacks. A peer *lags* if several comparisons were slow or found old events missing.
//! Only a minority can lag, so nobody is excluded while all nodes are slow.
//!
//! To a sick node, all other nodes look slow. So a node never judges itself: its peers send their
//! verdicts with each comparison. The view only chooses whom to ask. Safety rests on clocks.

use std::time::Duration;

use super::Peers;
use crate::base::messages::Fitness;
use crate::node::lifecycle::Vnodes;
use crate::vnode::core::Vnode;
use common::time::Time;
use ring::NodeId;

/// A score for a peer in this region: a bad comparison adds a strike, a good comparison removes
/// one.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Strikes(u8);

impl Strikes {
    fn count(self, is_bad: bool) -> Self {
        match is_bad {
            // The spare strike keeps one lucky answer from clearing a starved node.
            true => Self((self.0 + 1).min(STRIKES + 1)),
            false => Self(self.0.saturating_sub(1)),
        }
    }
}

impl Peers {
    /// Updates a peer's strikes. Called once for each regular comparison.
    pub(crate) fn review(&mut self, peer: NodeId, vnodes: &Vnodes, now: Time) {
        let Some(state) = self.states.get_mut(&peer) else {
            return;
        };
        // A vnode that a change of the ring is still filling may lack events for hours.
        let is_behind = |vnode: &Vnode| {
            vnode.owners().lag_of(now, peer) >= OLD_EVENT
                && vnodes
                    .topology
                    .local_read_owners(vnode.id())
                    .contains(&peer)
        };
        let waited = state.compares_since.map(|asked| now.since(asked));
        let is_slow = waited.unwrap_or_default().max(state.round_trip) >= SLOW_ANSWER;
        state.strikes = if vnodes.topology.is_distant(peer) {
            None
        } else if state.cut_since.is_some() {
            // The peer is down. Resetting its strikes allows a few seconds to catch up later.
            Some(Strikes::default())
        } else {
            let is_bad = is_slow || vnodes.awake().any(is_behind);
            Some(state.strikes.unwrap_or_default().count(is_bad))
        };
    }

    /// Returns whether a peer lags. `None` if this node does not judge that peer.
    pub(crate) fn lags(&self, peer: NodeId) -> Option<bool> {
        if self.states.get(&peer)?.strikes?.0 < STRIKES {
            return Some(false);
        }
        let judged = || {
            self.iter()
                .filter_map(|(node, state)| Some((node, state.strikes?)))
        };
        let unfit =
            judged().filter(|&(node, strikes)| strikes.0 >= STRIKES || self.is_silent(node));
        // If most peers look unfit, the cause may be local or cluster-wide, so nobody lags.
        Some(2 * unfit.count() <= judged().count())
    }

    /// Returns whether the peers agree that this node lags.
    pub(crate) fn lags_here(&self) -> bool {
        agree_on_lag(
            self.iter()
                .filter_map(|(peer, _)| self.fitness(peer)?.caller_lags),
        )
    }

    /// Returns whether a peer answers, has disk space, and does not lag.
    pub(crate) fn keeps_up(&self, peer: NodeId) -> bool {
        // Trust a peer's report that it lags: if this node lags too, all peers look slow from here,
        // and `lags` accuses none.
        self.fitness(peer)
            .is_some_and(|fitness| !fitness.own.is_some_and(|own| own.lags))
            && !self.is_full(peer)
            && self.lags(peer) != Some(true)
    }

    /// Returns whether a peer has reported a full disk in the last comparison.
    pub(crate) fn is_full(&self, peer: NodeId) -> bool {
        self.fitness(peer)
            .is_some_and(|fitness| fitness.full_for_ms.is_some())
    }

    /// Returns the health that a peer reported; `None` if the peer missed the last comparison.
    pub(crate) fn fitness(&self, peer: NodeId) -> Option<Fitness> {
        let (outlook, _) = self.states.get(&peer)?.outlook.as_ref()?;
        outlook.fitness.filter(|_| self.is_reachable(peer))
    }
}

/// Returns whether most verdicts, and at least two, say that a node lags. A single accuser could
/// itself be the sick node.
pub(crate) fn agree_on_lag(verdicts: impl Iterator<Item = bool>) -> bool {
    let (against, all) = verdicts.fold((0, 0), |(against, all), lags| {
        (against + usize::from(lags), all + 1)
    });
    against >= 2 && 2 * against > all
}

/// A peer lags after this many bad comparisons, of which there is one a second.
const STRIKES: u8 = 3;

/// Twice the delay that admission control allows at a busy node.
const SLOW_ANSWER: Duration = Duration::from_millis(500);

/// A healthy owner has an event after this time, even if the event takes a detour.
const OLD_EVENT: Duration = Duration::from_secs(3);
