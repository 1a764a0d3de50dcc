//! The member record: what a node publishes about itself.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::canonical::Canonical;
use crate::change::{Mark, Stage};
use crate::id::NodeId;
use crate::layout::LayoutId;
use crate::membership::address::{Address, MemberName};
use crate::region::Region;
use crate::zone::Zone;

/// The record of one member.
///
/// Of two records about the same node, the one with the later incarnation wins; of the same
/// incarnation, the one with the more serious state; of the same state, the one with the higher
/// version. Removal wins over everything: a removed node stays removed, whatever it publishes
/// afterwards.
///
/// A node writes its own record with the state `Alive`, and raises `version` with every change. A
/// suspected node refutes the suspicion with a new [`Incarnation`].
///
/// A serialized record is a sequence that starts with the format number 1, followed by the fields
/// below. A node refuses records with other format numbers. Later versions add fields to
/// `extension`, and need no other format for that. The stage is the first byte there, unless the
/// node has nothing to add, so that the first release can read the records of a ring at rest. The
/// region follows, unless it is the default one: the byte 255, its length and its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "MemberRecord", into = "MemberRecord")]
pub struct Member {
    /// The node that the record is about.
    pub id: NodeId,
    /// The incarnation of the node that the record is from.
    pub incarnation: Incarnation,
    /// The state of the node.
    pub state: MemberState,
    /// Raised by the node whenever one of the fields below changes.
    pub version: u64,
    /// The node's name for people.
    pub name: MemberName,
    /// The addresses for QUIC connections, best first, at most 64: one for each shard or network.
    pub addresses: Vec<Address>,
    /// The address of metrics, health and the dashboard.
    pub http: Option<Address>,
    /// The node's failure domain, as the node reports it.
    pub zone: Zone,
    /// The weight that the node asks for. The one in the layout counts.
    pub weight: u32,
    /// The newest layout that the node follows; `None` before it has joined a cluster.
    pub layout: Option<LayoutId>,
    /// How far the node is with that layout.
    pub stage: Stage,
    /// How much data the node holds.
    pub load: Load,
    /// The difference between the node's clock and the median of its peers' clocks, in
    /// milliseconds, as the node measures it.
    pub hlc_offset_ms: i64,
    /// Encoded fields from later versions, which this version keeps and forwards unchanged.
    pub extension: Vec<u8>,
}

impl Member {
    /// Returns whether this record wins over `other`, which is about the same node.
    ///
    /// Two different records with the same incarnation, state and version must have two authors,
    /// which is reported elsewhere. They are ordered by their content, so that all nodes choose the
    /// same one.
    pub(super) fn outranks(&self, other: &Self) -> bool {
        let order = other.rank().cmp(&self.rank());
        order.then_with(|| other.cmp(self)) == Ordering::Less
    }

    /// Returns how far the node is with the newest layout; `None` before it has joined a cluster.
    pub fn mark(&self) -> Option<Mark> {
        let stage = self.stage;
        self.layout.map(|layout| Mark { layout, stage })
    }

    /// Returns the stage, the region and the extension as they are encoded.
    pub(crate) fn tail(&self) -> Vec<u8> {
        let region = self.zone.region();
        let stage = match self.stage {
            Stage::Writing => 1,
            Stage::Filled => 2,
            Stage::Reading if self.extension.is_empty() && region.is_default() => {
                return Vec::new();
            }
            Stage::Reading => 3,
        };
        let mut tail = vec![stage];
        if !region.is_default() {
            let name = region.as_str().as_bytes();
            tail.extend([REGION_TAG, u8::try_from(name.len()).unwrap_or(0)]);
            tail.extend(name);
        }
        tail.extend(&self.extension);
        tail
    }

    /// Reverses [`Member::tail`]. `None` for bytes that it does not return.
    pub(crate) fn with_tail(self, tail: &[u8]) -> Option<Self> {
        let (stage, rest) = match tail {
            [] => (Stage::Reading, &[][..]),
            [1, rest @ ..] => (Stage::Writing, rest),
            [2, rest @ ..] => (Stage::Filled, rest),
            [3, rest @ ..] if !rest.is_empty() => (Stage::Reading, rest),
            _ => return None,
        };
        let (region, extension) = split_region(rest).unwrap_or_else(|| (Region::default(), rest));
        Some(Self {
            stage,
            zone: self.zone.in_region(region),
            extension: extension.to_vec(),
            ..self
        })
    }

    /// Checks the number of addresses. The types of the fields enforce all other limits.
    pub(crate) fn check(&self) -> Result<(), InvalidMember> {
        if self.addresses.len() > MAX_ADDRESSES {
            return Err(InvalidMember::Addresses {
                id: self.id,
                found: self.addresses.len(),
            });
        }
        Ok(())
    }

    /// Writes all fields in the order of their declaration.
    pub(super) fn encode(&self, bytes: &mut Canonical) {
        bytes.u64(self.id.0);
        bytes.u64(self.incarnation.boot);
        bytes.u64(self.incarnation.refutations);
        bytes.u8(match self.state {
            MemberState::Alive => 0,
            MemberState::Suspect => 1,
            MemberState::Down => 2,
            MemberState::Removed => 3,
        });
        bytes.u64(self.version);
        bytes.text(self.name.as_str());
        bytes.count(self.addresses.len());
        for address in &self.addresses {
            bytes.text(address.as_str());
        }
        bytes.option(self.http.as_ref(), |bytes, http| bytes.text(http.as_str()));
        bytes.text(self.zone.as_str());
        bytes.u32(self.weight);
        bytes.option(self.layout, |bytes, layout| {
            bytes.u64(layout.epoch);
            bytes.u128(layout.digest);
        });
        bytes.u64(self.load.vnodes);
        bytes.u64(self.load.rows);
        bytes.i64(self.hlc_offset_ms);
        let tail = self.tail();
        if !tail.is_empty() {
            bytes.count(tail.len());
            tail.iter().for_each(|&byte| bytes.u8(byte));
        }
    }

    fn rank(&self) -> (bool, Incarnation, MemberState, u64) {
        (
            self.state == MemberState::Removed,
            self.incarnation,
            self.state,
            self.version,
        )
    }
}

/// Returns the region at the start of these bytes, and the bytes after it.
fn split_region(bytes: &[u8]) -> Option<(Region, &[u8])> {
    let [REGION_TAG, length, rest @ ..] = bytes else {
        return None;
    };
    let (name, rest) = rest.split_at_checked(usize::from(*length))?;
    let region = Region::new(str::from_utf8(name).ok()?).ok()?;
    (!region.is_default()).then_some((region, rest))
}

/// An incarnation of a node, which the node raises to refute suspicions.
///
/// The boot timestamp is compared first. So a node that has restarted, and no longer knows how
/// often it had refuted suspicions, is believed at once.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation {
    /// The node's hybrid logical clock at its start. If the clock was set back since, a number
    /// above that of the previous incarnation.
    pub boot: u64,
    /// How often the node has refuted a suspicion since its start.
    pub refutations: u64,
}

impl Incarnation {
    /// Returns the first incarnation of a node that starts at `boot`.
    pub fn at(boot: u64) -> Self {
        Self {
            boot,
            refutations: 0,
        }
    }

    /// Returns the next incarnation, which is greater than both this one and `suspected`.
    ///
    /// A node refutes any suspicion with it. If the suspicion is about a later boot than the
    /// present one, the node adopts that boot timestamp.
    #[must_use]
    pub fn refute(self, suspected: Self) -> Self {
        let highest = self.max(suspected);
        match highest.refutations.checked_add(1) {
            Some(refutations) => Self {
                boot: highest.boot,
                refutations,
            },
            None => Self {
                boot: highest.boot.saturating_add(1),
                refutations: 0,
            },
        }
    }
}

/// The state of a member, by increasing seriousness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    /// The member takes part in the cluster.
    Alive,
    /// At least one observer has not heard from the member for too long.
    Suspect,
    /// Enough observers agree that the member does not respond. Requests go to other nodes; the
    /// member still owns its data.
    Down,
    /// The member was removed for good. Its id is never used again.
    Removed,
}

/// How much data a node holds: an estimate, for people and for choosing among equal owners.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Load {
    /// The number of the member's vnodes.
    pub vnodes: u64,
    /// The approximate number of their rows.
    pub rows: u64,
}

/// Why a member record was refused. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidMember {
    /// The record has a format that only a newer version can read.
    Format {
        /// The node that the record is about.
        id: NodeId,
        /// The format of the record.
        found: u8,
    },
    /// The record names a stage of a ring change that does not exist.
    Stage {
        /// The node that the record is about.
        id: NodeId,
    },
    /// The record has too many addresses.
    Addresses {
        /// The node that the record is about.
        id: NodeId,
        /// The actual number of addresses.
        found: usize,
    },
}

impl fmt::Display for InvalidMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("refused a member record and kept the known ones: ")?;
        match self {
            Self::Format { id, found } => write!(
                f,
                "the record of {id} has format {found} and this version reads {FORMAT}; update \
                 this node"
            ),
            Self::Stage { id } => write!(
                f,
                "the record of {id} names a stage of a ring change that this version does not \
                 know; update this node"
            ),
            Self::Addresses { id, found } => {
                write!(
                    f,
                    "the record of {id} has {found} addresses, at most {MAX_ADDRESSES} are allowed"
                )
            }
        }
    }
}

impl std::error::Error for InvalidMember {}

/// The fields of a [`Member`] as they are serialized, after the format number.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct MemberRecord {
    format: u8,
    id: NodeId,
    incarnation: Incarnation,
    state: MemberState,
    version: u64,
    name: MemberName,
    addresses: Vec<Address>,
    http: Option<Address>,
    zone: Zone,
    weight: u32,
    layout: Option<LayoutId>,
    load: Load,
    hlc_offset_ms: i64,
    /// Omitted when empty, because the first release knows no extension.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    extension: Vec<u8>,
}

impl From<Member> for MemberRecord {
    fn from(member: Member) -> Self {
        let extension = member.tail();
        Self {
            format: FORMAT,
            id: member.id,
            incarnation: member.incarnation,
            state: member.state,
            version: member.version,
            name: member.name,
            addresses: member.addresses,
            http: member.http,
            zone: member.zone.in_region(Region::default()),
            weight: member.weight,
            layout: member.layout,
            load: member.load,
            hlc_offset_ms: member.hlc_offset_ms,
            extension,
        }
    }
}

impl TryFrom<MemberRecord> for Member {
    type Error = InvalidMember;

    fn try_from(record: MemberRecord) -> Result<Self, Self::Error> {
        if record.format != FORMAT {
            return Err(InvalidMember::Format {
                id: record.id,
                found: record.format,
            });
        }
        let member = Self {
            id: record.id,
            incarnation: record.incarnation,
            state: record.state,
            version: record.version,
            name: record.name,
            addresses: record.addresses,
            http: record.http,
            zone: record.zone,
            weight: record.weight,
            layout: record.layout,
            stage: Stage::default(),
            load: record.load,
            hlc_offset_ms: record.hlc_offset_ms,
            extension: Vec::new(),
        };
        let member = member.with_tail(&record.extension);
        let member = member.ok_or(InvalidMember::Stage { id: record.id })?;
        member.check()?;
        Ok(member)
    }
}

/// The only format so far. Later versions must read it too.
pub(super) const FORMAT: u8 = 1;
const REGION_TAG: u8 = 255;
const MAX_ADDRESSES: usize = 64;
