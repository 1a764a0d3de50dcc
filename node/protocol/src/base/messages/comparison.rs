//! The messages by which owners compare their clocks.

use serde::{Deserialize, Serialize};

use super::encoded;
use crdt::Clock;
use crdt::dots::DotSet;
use ring::{NodeId, VnodeId};

/// The fingerprint of a vnode, which one owner sends to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    pub vnode: VnodeId,
    /// The nonce of the sender's actor. Messages from earlier incarnations are ignored from now on.
    pub incarnation: u64,
    /// A hash of the sender's clock.
    pub clock: u64,
    /// A hash of the receiver's durable clock, as the sender knows it.
    pub known_durable: u64,
    /// The name of an archive that the sender has, and that the answer may leave out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<u64>,
}

/// How the receiver's vnodes differ from the fingerprints. A vnode in neither list is equal and
/// fully synced.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Differences {
    /// Vnodes that differ, or whose durable clock has advanced, or that are not fully synced.
    pub differing: Vec<Difference>,
    /// Vnodes that the receiver does not have, or not yet.
    pub unknown: Vec<VnodeId>,
    /// The receiver's own wall clock, uncorrected, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// Whether the receiver has pulled data from other regions in the last few seconds.
    #[serde(default)]
    pub pulls_from_afar: bool,
    /// The receiver's view of the other nodes.
    #[serde(default)]
    pub outlook: Option<Outlook>,
}

/// A node's view of the other nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outlook {
    /// The unresponsive peers, each with the milliseconds since the last contact.
    pub silent: Vec<(NodeId, u64)>,
    /// Whether the node keeps hints, and so may forward writes for vnodes that it does not own.
    pub keeps_hints: bool,
    /// The time agreed with other nodes, in milliseconds since the Unix epoch.
    pub agreed_ms: Option<u64>,
    #[serde(default)]
    pub fitness: Option<Fitness>,
}

/// How well the two nodes of a comparison keep up, as the answering node sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fitness {
    /// Whether the asking node lags. `None` if the two share no vnode within a region.
    pub caller_lags: Option<bool>,
    /// For how many milliseconds a full disk has kept the answering node from storing new values.
    pub full_for_ms: Option<u64>,
    /// Unused. Messages are arrays, so this keeps `own` where 0.7.0 reads it.
    pub reserved: bool,
    #[serde(default)]
    pub own: Option<OwnFitness>,
}

/// How well the answering node of a comparison keeps up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OwnFitness {
    /// Whether peers have reported that the node lags.
    pub lags: bool,
    /// The node's level of compaction lag, filled in by the server.
    pub compaction_lag: u8,
}

impl Differences {
    /// Adds the answer of another shard of the same node.
    pub(crate) fn add(&mut self, other: Self) {
        let own = self
            .outlook
            .as_mut()
            .and_then(|outlook| outlook.fitness.as_mut());
        if let Some((own, other)) = own.zip(other.fitness()) {
            own.caller_lags = own.caller_lags.max(other.caller_lags);
            own.full_for_ms = own.full_for_ms.min(other.full_for_ms);
            own.own = own.own.max(other.own);
        }
        self.differing.extend(other.differing);
        self.unknown.extend(other.unknown);
        self.pulls_from_afar |= other.pulls_from_afar;
    }

    pub(crate) fn fitness(&self) -> Option<Fitness> {
        self.outlook.as_ref()?.fitness
    }
}

/// A vnode that differs, or whose durable clock has advanced, or that is not fully synced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub vnode: VnodeId,
    /// The nonce of the answering actor. A new nonce invalidates everything known about the
    /// previous incarnation.
    pub incarnation: u64,
    /// The clock of the answering vnode.
    #[serde(with = "encoded")]
    pub clock: Clock,
    /// The part of the clock that survives a power loss.
    #[serde(with = "encoded")]
    pub durable: Clock,
    /// Whether the vnode is fully synced: it has every event that each other owner had at first
    /// contact.
    pub whole: bool,
    /// The name of the archive that was left out of both clocks.
    #[serde(default)]
    pub archive: Option<u64>,
    /// The vnode did not count for reads when it had this clock.
    #[serde(default)]
    pub is_catching_up: bool,
}

/// The state of an owner's vnode, as reported in a survey.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings {
    /// The nonce of the vnode's actor.
    pub incarnation: u64,
    #[serde(with = "encoded")]
    pub clock: Clock,
    /// The part of the clock that survives a power loss.
    #[serde(with = "encoded")]
    pub durable: Clock,
    /// The events of operations that, according to the vnode's records, were applied more than
    /// once.
    #[serde(with = "encoded")]
    pub duplicates: DotSet,
    /// The actors of the intents that the vnode plans or holds, each as its node and nonce.
    #[serde(default)]
    pub intent_actors: Vec<(u64, u64)>,
}
