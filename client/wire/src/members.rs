//! How a node sees the other members, and why.

use serde::{Deserialize, Serialize};

use ring::MemberState;

/// The answering node's view of a member's liveness.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// Alive, suspect, down or removed.
    pub state: MemberState,
    /// The time spent in this state, in milliseconds.
    pub for_ms: u64,
    /// How suspicious the member's silence is (phi), in hundredths. If the answering node observes
    /// the member, this is its own measurement, else the highest value that an observer has
    /// reported. `None` without any report.
    pub phi_hundredths: Option<u32>,
    /// The observers that suspect the member.
    pub suspected_by: Vec<Suspecting>,
    /// Whether the member has been down so often recently that it is asked last.
    pub is_quarantined: bool,
}

/// The suspicion of one observer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspecting {
    /// The observer's number.
    pub node: u64,
    /// The observer's name.
    pub name: String,
    /// How suspicious the silence was (phi), in hundredths.
    pub phi_hundredths: u32,
    /// The age of the observer's report, in milliseconds.
    pub age_ms: u64,
}

/// The answering node's information about a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// The answering node.
    pub asked: u64,
    /// The answering node's name.
    pub asked_name: String,
    /// The answering node's local health score, from 0 (healthy) to 8. The node multiplies its
    /// timeouts by this score plus one.
    pub asked_health: u32,
    /// The member.
    pub node: u64,
    /// The record that the member publishes about itself.
    pub record: RecordInfo,
    /// The answering node's view of the member's liveness.
    pub view: MemberView,
    /// The heartbeats from the member, if the answering node observes it.
    pub edge: Option<EdgeInfo>,
}

/// The record that a member publishes about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordInfo {
    /// The member's name.
    pub name: String,
    /// The member's zone (failure domain).
    pub zone: String,
    /// The member's QUIC addresses as `host:port`, in order of preference.
    pub addresses: Vec<String>,
    /// The member's HTTP address as `host:port`. Empty if none is published.
    pub http: String,
    /// The member's share of the data, relative to the other members.
    pub weight: u32,
    /// When the current incarnation started, by the member's hybrid logical clock.
    pub boot: u64,
    /// The number of suspicions that the member has refuted in this incarnation.
    pub refutations: u64,
    /// The number of changes to this record in this incarnation.
    pub version: u64,
}

/// The heartbeats that one node receives from another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeInfo {
    /// How long ago any message arrived, in milliseconds.
    pub heard_ms_ago: u64,
    /// The mean interval between heartbeats, in microseconds.
    pub mean_us: u64,
    /// The measured standard deviation of the intervals, in microseconds.
    pub sigma_us: u64,
    /// The last intervals, at most 128, the oldest first, in microseconds. The first two are
    /// initial values, not measurements.
    pub intervals_us: Vec<u32>,
}

impl Default for MemberView {
    /// Returns the state of a member that is alive and not suspected.
    fn default() -> Self {
        Self {
            state: MemberState::Alive,
            for_ms: 0,
            phi_hundredths: None,
            suspected_by: Vec::new(),
            is_quarantined: false,
        }
    }
}
