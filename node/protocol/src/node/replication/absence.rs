//! Estimates since when an owner cannot have stored new writes, because no node has had contact
//! with the owner or its disk is full.

use std::time::Duration;

use crate::base::messages::Outlook;
use crate::node::replication::Peers;
use crate::vnode::core::Absence;
use common::time::{Moment, Time};
use ring::NodeId;

impl Peers {
    /// Notes that a peer has sent something.
    pub(crate) fn handle_contact(&mut self, peer: NodeId, now: Time) {
        if let Some(state) = self.states.get_mut(&peer) {
            state.heard = now;
        }
    }

    /// Returns the silent peers, each with the milliseconds since its last message.
    pub(crate) fn silences(&self, now: Time) -> Vec<(NodeId, u64)> {
        let silent = self.iter().filter(|&(peer, _)| self.is_silent(peer));
        let silences = silent.map(|(peer, state)| (peer, milliseconds(now.since(state.heard))));
        silences.collect()
    }

    /// Returns whether some peer is silent, or has a full disk.
    pub(crate) fn is_any_absent(&self) -> bool {
        self.iter()
            .any(|(peer, _)| self.is_silent(peer) || self.is_full(peer))
    }

    /// Returns which of a vnode's other `owners` are silent or full, and since when all of these
    /// have stored nothing. `None` if no owner is absent.
    pub(crate) fn absence_among(&self, owners: &[NodeId], now: Moment) -> Option<Absence> {
        let mut silent = owners.to_vec();
        silent.retain(|&owner| self.is_silent(owner));
        let mut absent = silent.clone();
        let mut shortest_ms = u64::MAX;
        let mut confirmed_at = Time::NEVER;
        for (peer, state) in self.iter() {
            let outlook = state.outlook.as_ref();
            let keeps_hints = outlook.is_some_and(|(outlook, _)| outlook.keeps_hints);
            if silent.contains(&peer) {
                shortest_ms = shortest_ms.min(milliseconds(now.time.since(state.heard)));
            } else if owners.contains(&peer) || keeps_hints {
                // Another owner or a stand-in may have reached a silent owner more recently.
                let told = silent
                    .iter()
                    .map(|&owner| silence_ms(outlook, owner, now.time));
                shortest_ms = told.fold(shortest_ms, u64::min);
            }
            if let Some(full_for_ms) = self.fitness(peer).and_then(|fitness| fitness.full_for_ms)
                && let Some((_, arrived)) = outlook
                && owners.contains(&peer)
            {
                absent.push(peer);
                shortest_ms = shortest_ms
                    .min(full_for_ms.saturating_add(milliseconds(now.time.since(*arrived))));
                let asked = arrived.since_start().saturating_sub(state.round_trip);
                confirmed_at = confirmed_at.min(Time::default().after(asked));
            }
        }
        (!absent.is_empty()).then(|| Absence {
            owners: absent,
            since_ms: now.wall_ms.saturating_sub(shortest_ms) + MARGIN_MS,
            confirmed_at,
        })
    }
}

/// Returns the time since a peer's last contact with `node`, according to the peer's `outlook`; 0
/// if the peer has not reported `node` as silent.
fn silence_ms(outlook: Option<&(Outlook, Time)>, node: NodeId, now: Time) -> u64 {
    let told = outlook.and_then(|(outlook, at)| {
        let (_, silent_ms) = outlook.silent.iter().find(|(silent, _)| *silent == node)?;
        Some(silent_ms.saturating_add(milliseconds(now.since(*at))))
    });
    told.unwrap_or(0)
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A safety margin: writes may reach a node for a while after its last message, and clocks differ.
const MARGIN_MS: u64 = 10_000;
