//! The state that the nodes of a cluster agree on, and its encoding.
//!
//! ```text
//!   u8 format | MessagePack array: cluster, secret (16 B), members, ring or nil, buckets, plan
//!             | array: `Gate::opened_ms`, the access rules | array: the decisions about buckets
//! ```
//!
//! Equal states have equal bytes. The same bytes are stored in the data directory and sent to
//! peers. Formats before [`Gate::OLDEST`] are only read from the disk: format 3 lacks the third
//! array, format 2 the second too, and format 1 has no plan and a layout for the ring.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

use crate::service::access::AccessRules;
use crate::service::cluster::ballots::{Decisions, Electorate, Proposal};
use crate::service::cluster::buckets::{BucketError, BucketRecord, Buckets};
use crate::service::cluster::ring_plan::RingPlan;
use crate::service::cluster::secret::Secret;
use common::gate::Gate;
use ring::{ClusterId, Layout, MemberMap, MemberMapError, NodeId, RingState};

/// The largest state in bytes, so that it fits into one frame: 7 MiB. A cluster with the most
/// members and buckets stays below. A ring of 2^17 partitions or more does not.
pub const MAX_STATE: usize = 7 << 20;

/// What the nodes of a cluster agree on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterState {
    /// The id of the cluster.
    pub cluster: ClusterId,
    /// The secret that its nodes share.
    pub secret: Secret,
    /// The members that gossip has reported. Nodes may differ in them for a while.
    pub members: MemberMap,
    /// Which node owns which partition; none before the first layout.
    pub ring: Option<RingState>,
    /// The buckets.
    pub buckets: Buckets,
    /// What operators have planned and done with the ring.
    pub plan: RingPlan,
    /// The format that is turned on.
    pub gate: Gate,
    /// Who may do what.
    pub access: AccessRules,
    /// The changes of buckets that ballots have decided.
    pub decisions: Decisions,
}

/// The fields of format 1.
#[derive(Deserialize)]
struct FirstRecord {
    cluster: ClusterId,
    secret: Secret,
    members: MemberMap,
    layout: Option<Layout>,
    buckets: Buckets,
}

/// The first array of all later formats.
#[derive(Serialize, Deserialize)]
struct Record<R, M, B, P> {
    cluster: ClusterId,
    secret: Secret,
    members: M,
    ring: Option<R>,
    buckets: B,
    plan: P,
}

/// What a join changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changed {
    /// Members whose record changed, by ascending id.
    pub members: Vec<NodeId>,
    /// Whether the ring or the plan for it changed.
    pub ring: bool,
    /// Whether the buckets changed.
    pub buckets: bool,
    /// Whether the access rules or the gate changed.
    pub access: bool,
    /// Whether there is a new decision.
    pub decisions: bool,
    /// Buckets that were displaced by one of the same name, with an earlier stamp and other
    /// properties.
    pub displaced: Vec<BucketRecord>,
}

impl Changed {
    /// Whether nothing changed.
    pub fn is_nothing(&self) -> bool {
        self.members.is_empty() && !self.ring && !self.buckets && !self.access && !self.decisions
    }
}

impl ClusterState {
    /// Joins the state of another node: the newer member records, the rings, the buckets, the
    /// access rules.
    ///
    /// # Errors
    /// When it belongs to another cluster, has another secret, or exceeds a limit. Nothing is
    /// changed.
    pub fn join(&mut self, other: &Self) -> Result<Changed, StateError> {
        if self.cluster != other.cluster {
            let here = self.cluster;
            let there = other.cluster;
            return Err(StateError::OtherCluster { here, there });
        }
        if self.secret != other.secret {
            return Err(StateError::OtherSecret);
        }
        let mut members = self.members.clone();
        let changed_members = members.join(&other.members).map_err(StateError::Members)?;
        let (changed_buckets, displaced) = self
            .buckets
            .join(&other.buckets)
            .map_err(StateError::Buckets)?;
        self.members = members;
        let changed_ring = match (&mut self.ring, &other.ring) {
            (Some(ring), Some(theirs)) => ring.join(theirs),
            (None, Some(theirs)) => {
                self.ring = Some(theirs.clone());
                true
            }
            (Some(_) | None, None) => false,
        };
        let changed_plan = self.plan.join(&other.plan);
        let changed_gate = other.gate > self.gate;
        self.gate = self.gate.max(other.gate);
        Ok(Changed {
            decisions: self.join_decisions(&other.decisions),
            access: self.access.join(&other.access) || changed_gate,
            members: changed_members,
            ring: changed_ring || changed_plan,
            buckets: changed_buckets,
            displaced,
        })
    }

    /// Adds a proposal that was decided.
    ///
    /// # Errors
    /// When there would be too many buckets. Nothing is changed.
    pub fn decide(&mut self, proposal: &Proposal) -> Result<Changed, StateError> {
        let joined = self.buckets.join(&proposal.records);
        let (buckets, displaced) = joined.map_err(StateError::Buckets)?;
        let ring = self.ring.as_mut().is_some_and(|ring| {
            let oldest = ring.oldest().id();
            ring.forget_before(proposal.oldest);
            ring.oldest().id() != oldest
        });
        Ok(Changed {
            ring,
            buckets,
            decisions: self.join_decisions(&proposal.decisions),
            displaced,
            ..Changed::default()
        })
    }

    /// Returns the voters on the next decision.
    pub fn electorate(&self) -> Electorate {
        let ring = self.ring.as_ref();
        let owners = ring.map(RingState::participants).unwrap_or_default();
        let is_removed = |node| ring.is_some_and(|ring| ring.roles().is_removed(node));
        self.decisions.electorate(&owners, is_removed)
    }

    fn join_decisions(&mut self, other: &Decisions) -> bool {
        let is_later = *other > self.decisions;
        if is_later {
            self.decisions.clone_from(other);
        }
        is_later
    }

    /// The canonical bytes.
    ///
    /// # Errors
    /// When there would be more than [`MAX_STATE`].
    pub fn encode(&self) -> Result<Vec<u8>, StateError> {
        let record = Record {
            cluster: self.cluster,
            secret: self.secret,
            members: &self.members,
            ring: self.ring.as_ref(),
            buckets: &self.buckets,
            plan: &self.plan,
        };
        let mut bytes = vec![self.gate.format];
        self.append(&mut bytes, &record)?;
        within_limit(bytes.len())?;
        Ok(bytes)
    }

    /// Appends `first`, and the arrays with the rules and the decisions.
    fn append(&self, bytes: &mut Vec<u8>, first: &impl Serialize) -> Result<(), StateError> {
        rmp_serde::encode::write(bytes, first)
            .and_then(|()| rmp_serde::encode::write(bytes, &(self.gate.opened_ms, &self.access)))
            .and_then(|()| rmp_serde::encode::write(bytes, &self.decisions))
            .map_err(|error| malformed(&error))
    }

    /// A hash of everything except the members, never zero. Nodes compare it to find differences.
    /// If two different states ever have the same hash, the next change makes the difference
    /// visible.
    pub(crate) fn agreed_digest(&self) -> Result<u64, StateError> {
        let agreed = (
            (self.cluster, self.secret),
            (&self.ring, &self.buckets, &self.plan),
        );
        let mut bytes = Vec::new();
        self.append(&mut bytes, &agreed)?;
        bytes.push(self.gate.format);
        Ok(xxh3_64(&bytes).max(1))
    }

    /// Reads what [`ClusterState::encode`] wrote.
    pub fn decode(bytes: &[u8]) -> Result<Self, StateError> {
        within_limit(bytes.len())?;
        let mut rest = bytes;
        let state = Self::decode_first(&mut rest)?;
        if rest.is_empty() {
            return Ok(state);
        }
        Err(StateError::Malformed {
            reason: format!("{} bytes too many", rest.len()),
        })
    }

    /// Reads a state of any format from the beginning of the bytes, and leaves the bytes after it.
    pub fn decode_first(bytes: &mut &[u8]) -> Result<Self, StateError> {
        let format = bytes
            .split_off_first()
            .ok_or_else(|| StateError::Malformed {
                reason: "it is empty".to_owned(),
            })?;
        Ok(match *format {
            1 => {
                let record: FirstRecord = decode(bytes)?;
                Self {
                    cluster: record.cluster,
                    secret: record.secret,
                    members: record.members,
                    ring: record.layout.map(RingState::new),
                    buckets: record.buckets,
                    plan: RingPlan::default(),
                    gate: Gate::of_format(1),
                    access: AccessRules::default(),
                    decisions: Decisions::default(),
                }
            }
            format @ 2..=Gate::SUPPORTED => {
                let record: Record<_, _, _, _> = decode(bytes)?;
                let (opened_ms, access) = match format {
                    2 => Default::default(),
                    _ => decode(bytes)?,
                };
                let gate = Gate { format, opened_ms };
                let decisions = match format {
                    2 | 3 => Decisions::default(),
                    _ => decode(bytes)?,
                };
                Self {
                    cluster: record.cluster,
                    secret: record.secret,
                    members: record.members,
                    ring: record.ring,
                    buckets: record.buckets,
                    plan: record.plan,
                    gate,
                    access,
                    decisions,
                }
            }
            found => return Err(StateError::UnknownFormat { found }),
        })
    }
}

fn decode<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, StateError> {
    rmp_serde::decode::from_read(bytes).map_err(|error| malformed(&error))
}

fn malformed(error: &dyn std::error::Error) -> StateError {
    StateError::Malformed {
        reason: error.to_string(),
    }
}

/// Why a state was refused or cannot be written. The state of this node was not changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum StateError {
    /// It belongs to another cluster.
    #[error(
        "refused the state of cluster {there}, because this node belongs to cluster {here}: \
         correct the addresses or the certificates"
    )]
    OtherCluster {
        /// This node's cluster.
        here: ClusterId,
        /// The state's.
        there: ClusterId,
    },
    /// It belongs to another forming of this cluster.
    #[error(
        "refused a state with another secret: the two nodes belong to clusters that formed \
         separately; both keep their data and exchange none: see `starling status`"
    )]
    OtherSecret,
    /// Its members do not fit.
    #[error("{0}")]
    Members(MemberMapError),
    /// Its buckets do not fit.
    #[error("{0}")]
    Buckets(BucketError),
    /// It is too large.
    #[error(
        "refused a cluster state of {size} bytes, at most {MAX_STATE} are exchanged; the current \
         one is kept: use fewer partitions, members or buckets"
    )]
    TooLarge {
        /// Its size in bytes.
        size: usize,
    },
    /// A newer version wrote it.
    #[error(
        "refused a cluster state of format {found}, this version reads up to {}; the current one \
         is kept: update this node",
        Gate::SUPPORTED
    )]
    UnknownFormat {
        /// The format found.
        found: u8,
    },
    /// Its sender uses a format before [`Gate::OLDEST`].
    #[error(
        "refused a cluster state of format {found}, this version works with nodes from format {} \
         on; nothing was changed: stop all nodes that run an earlier version, and start them with \
         this one",
        Gate::OLDEST
    )]
    RetiredFormat {
        /// The format found.
        found: u8,
    },
    /// Its sender has not turned on the format that this cluster uses.
    #[error(
        "refused a cluster state from before `starling upgrade finish`; the current one is kept: \
         if this repeats, update the node that has sent it"
    )]
    OlderFormat,
    /// The bytes are not a state.
    #[error("refused a malformed cluster state, the known one stays: {reason}")]
    Malformed {
        /// Why.
        reason: String,
    },
}

fn within_limit(size: usize) -> Result<(), StateError> {
    if size <= MAX_STATE {
        Ok(())
    } else {
        Err(StateError::TooLarge { size })
    }
}
