//! The state that the nodes of a cluster agree on, and its encoding.
//!
//! ```text
//!   u8 format = 1 | MessagePack array: cluster, secret (16 B), members, layout or nil, buckets
//!   u8 format = 2 | the same with the ring for the layout, and the operators' plan at the end
//!   u8 format = 3 | the array of format 2 | array: when the gate was opened, the access rules
//!   u8 format = 4 | the arrays of format 3 | array: the decisions about buckets
//! ```
//!
//! Equal states have equal bytes. The same bytes are stored in the data directory and sent to
//! peers. Format 1 is written until somebody plans a change of the ring, so the first release can
//! read it. The later ones are written once the [`Gate`] has turned them on.

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::service::access::AccessRules;
use crate::service::cluster::ballots::{Decisions, Electorate, Proposal};
use crate::service::cluster::buckets::{BucketError, BucketRecord, Buckets};
use crate::service::cluster::ring_plan::RingPlan;
use crate::service::cluster::secret::Secret;
use common::gate::{Feature, Gate};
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
    /// The formats that are turned on.
    pub gate: Gate,
    /// Who may do what. They are empty while the gate is closed.
    pub access: AccessRules,
    /// The changes of buckets that ballots have decided. There are none before format 4.
    pub decisions: Decisions,
}

/// The fields of format 1.
#[derive(Serialize, Deserialize)]
struct FirstRecord<L, M, B> {
    cluster: ClusterId,
    secret: Secret,
    members: M,
    layout: Option<L>,
    buckets: B,
}

/// The fields of format 2.
#[derive(Serialize, Deserialize)]
struct SecondRecord<R, M, B, P> {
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
    #[must_use]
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
    #[must_use]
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
        let cluster = self.cluster;
        let secret = self.secret;
        let members = &self.members;
        let buckets = &self.buckets;
        let mut bytes = match self.plain_layout() {
            Some(layout) => encode(
                FORMAT,
                &FirstRecord {
                    cluster,
                    secret,
                    members,
                    layout,
                    buckets,
                },
            ),
            None => encode(
                self.gate.format,
                &SecondRecord {
                    cluster,
                    secret,
                    members,
                    ring: self.ring.as_ref(),
                    buckets,
                    plan: &self.plan,
                },
            ),
        }?;
        bytes.extend(self.behind_gate()?);
        within_limit(bytes.len())?;
        Ok(bytes)
    }

    /// Returns the bytes that follow those of format 2. There are none while the gate is closed.
    fn behind_gate(&self) -> Result<Vec<u8>, StateError> {
        if self.gate == Gate::CLOSED {
            return Ok(Vec::new());
        }
        let record = (self.gate.opened_ms, &self.access);
        let mut bytes = rmp_serde::to_vec(&record).map_err(|error| malformed(&error))?;
        if self.gate.has(Feature::BucketBallots) {
            let written = rmp_serde::encode::write(&mut bytes, &self.decisions);
            written.map_err(|error| malformed(&error))?;
        }
        Ok(bytes)
    }

    /// Returns the layout if it says everything about the ring. The outer `None` means that it does
    /// not, the inner one that there is none.
    fn plain_layout(&self) -> Option<Option<&Layout>> {
        let is_plain = |ring: &RingState| ring.is_single() && !ring.wants_change();
        let is_plain = self.ring.as_ref().is_none_or(is_plain) && self.plan.is_empty();
        let is_plain = is_plain && self.gate == Gate::CLOSED;
        is_plain.then(|| self.ring.as_ref().map(|ring| &**ring.newest()))
    }

    /// A hash of everything except the members, never zero. Nodes compare it to find differences.
    /// If two different states ever have the same hash, the next change makes the difference
    /// visible.
    pub(crate) fn agreed_digest(&self) -> Result<u64, StateError> {
        let bytes = match self.plain_layout() {
            Some(layout) => rmp_serde::to_vec(&(self.cluster, self.secret, layout, &self.buckets)),
            None => rmp_serde::to_vec(&(
                (self.cluster, self.secret),
                (&self.ring, &self.buckets, &self.plan),
            )),
        };
        let mut bytes = bytes.map_err(|error| malformed(&error))?;
        bytes.extend(self.behind_gate()?);
        // An upgrade may change nothing but the format. The digests of earlier formats must stay
        // equal to those that earlier releases compute.
        if self.gate.has(Feature::FormatInDigest) {
            bytes.push(self.gate.format);
        }
        Ok(xxh3_64(&bytes).max(1))
    }

    /// Reads what [`ClusterState::encode`] wrote.
    ///
    /// # Errors
    /// When the bytes are not a state.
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

    /// Reads a state from the beginning of the bytes, and leaves the bytes after it.
    ///
    /// # Errors
    /// When the bytes do not begin with a state.
    pub fn decode_first(bytes: &mut &[u8]) -> Result<Self, StateError> {
        let format = bytes
            .split_off_first()
            .ok_or_else(|| StateError::Malformed {
                reason: "it is empty".to_owned(),
            })?;
        Ok(match *format {
            FORMAT => {
                let record: FirstRecord<Layout, _, _> = decode(bytes)?;
                Self {
                    cluster: record.cluster,
                    secret: record.secret,
                    members: record.members,
                    ring: record.layout.map(RingState::new),
                    buckets: record.buckets,
                    plan: RingPlan::default(),
                    gate: Gate::CLOSED,
                    access: AccessRules::default(),
                    decisions: Decisions::default(),
                }
            }
            format @ SECOND_FORMAT..=Gate::SUPPORTED => {
                let record: SecondRecord<_, _, _, _> = decode(bytes)?;
                let (opened_ms, access) = match format {
                    SECOND_FORMAT => Default::default(),
                    _ => decode(bytes)?,
                };
                let gate = Gate { format, opened_ms };
                let decisions = match gate.has(Feature::BucketBallots) {
                    true => decode(bytes)?,
                    false => Decisions::default(),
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

fn encode(format: u8, record: &impl Serialize) -> Result<Vec<u8>, StateError> {
    let mut bytes = Vec::with_capacity(4096);
    bytes.push(format);
    rmp_serde::encode::write(&mut bytes, record).map_err(|error| malformed(&error))?;
    Ok(bytes)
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
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateError {
    /// It belongs to another cluster.
    OtherCluster {
        /// This node's cluster.
        here: ClusterId,
        /// The state's.
        there: ClusterId,
    },
    /// It belongs to another forming of this cluster.
    OtherSecret,
    /// Its members do not fit.
    Members(MemberMapError),
    /// Its buckets do not fit.
    Buckets(BucketError),
    /// It is too large.
    TooLarge {
        /// Its size in bytes.
        size: usize,
    },
    /// A newer version wrote it.
    UnknownFormat {
        /// The format found.
        found: u8,
    },
    /// Its sender has not turned on the format that this cluster uses.
    OlderFormat,
    /// The bytes are not a state.
    Malformed {
        /// Why.
        reason: String,
    },
}

impl fmt::Display for StateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherCluster { here, there } => write!(
                f,
                "refused the state of cluster {there}, because this node belongs to cluster \
                 {here}: correct the addresses or the certificates"
            ),
            Self::OtherSecret => f.write_str(
                "refused a state with another secret: the two nodes belong to clusters that \
                 formed separately; both keep their data and exchange none: see `starling status`",
            ),
            Self::Members(error) => error.fmt(f),
            Self::Buckets(error) => error.fmt(f),
            Self::TooLarge { size } => write!(
                f,
                "refused a cluster state of {size} bytes, at most {MAX_STATE} are exchanged; the \
                 current one is kept: use fewer partitions, members or buckets"
            ),
            Self::UnknownFormat { found } => write!(
                f,
                "refused a cluster state of format {found}, this version reads up to \
                 {}; the current one is kept: update this node",
                Gate::SUPPORTED
            ),
            Self::OlderFormat => f.write_str(
                "refused a cluster state from before `starling upgrade finish`; the current one is \
                 kept: if this repeats, update the node that has sent it",
            ),
            Self::Malformed { reason } => {
                write!(
                    f,
                    "refused a malformed cluster state, the known one stays: {reason}"
                )
            }
        }
    }
}

impl std::error::Error for StateError {}

fn within_limit(size: usize) -> Result<(), StateError> {
    if size <= MAX_STATE {
        Ok(())
    } else {
        Err(StateError::TooLarge { size })
    }
}

/// The format of a ring that nobody has changed.
const FORMAT: u8 = 1;
const SECOND_FORMAT: u8 = Gate::CLOSED.format;
