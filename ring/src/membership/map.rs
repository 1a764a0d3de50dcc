//! The map of all members that a node has heard of.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::canonical::Canonical;
use crate::id::NodeId;
use crate::membership::member::{FORMAT, InvalidMember, Member};

/// The newest record of each member.
///
/// Maps are joined record by record. The join is associative, commutative and idempotent, so maps
/// that have received the same records are equal and have equal digests, whatever the order and
/// number of deliveries. Records are never deleted: a removed member stays as `Removed`, so that it
/// cannot come back.
///
/// A map has at most 10,000 members. A record or map that would exceed this limit is refused as a
/// whole. A cluster with so many removed members should be replaced by a new one. Copies of a map
/// share their records, so copying a large map is cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<Member>", into = "Vec<Member>")]
pub struct MemberMap {
    members: BTreeMap<NodeId, Arc<Member>>,
}

impl MemberMap {
    /// Creates an empty map.
    pub fn new() -> Self {
        Self::default()
    }

    /// Joins one record. Returns whether anything changed.
    ///
    /// # Errors
    /// When the record exceeds its limits or the map is full. The map is then unchanged.
    pub fn insert(&mut self, member: Member) -> Result<bool, MemberMapError> {
        member.check()?;
        if let Some(known) = self.members.get_mut(&member.id) {
            return Ok(join_shared(known, &member));
        }
        if self.members.len() >= MAX_MEMBERS {
            return Err(MemberMapError::Full {
                members: self.members.len() + 1,
            });
        }
        self.members.insert(member.id, Arc::new(member));
        Ok(true)
    }

    /// Joins all records of `other`. Returns the members whose records changed, by ascending id.
    ///
    /// # Errors
    /// When there would be too many members. The map is then unchanged.
    pub fn join(&mut self, other: &Self) -> Result<Vec<NodeId>, MemberMapError> {
        let new = other
            .members
            .keys()
            .filter(|id| !self.members.contains_key(id))
            .count();
        let members = self.members.len() + new;
        if members > MAX_MEMBERS {
            return Err(MemberMapError::Full { members });
        }
        let mut changed = Vec::new();
        for (id, member) in &other.members {
            let differs = match self.members.get_mut(id) {
                Some(known) => join_shared(known, member),
                None => self.members.insert(*id, Arc::clone(member)).is_none(),
            };
            if differs {
                changed.push(*id);
            }
        }
        Ok(changed)
    }

    /// Returns the record of one member.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.get(&id).map(Arc::as_ref)
    }

    /// Returns all records by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.members.values().map(Arc::as_ref)
    }

    /// Returns the number of members, including removed ones.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns a hash of the whole map. Nodes with equal digests have equal maps.
    pub fn digest(&self) -> u128 {
        let mut bytes = Canonical::new(b"SLMM", FORMAT);
        bytes.count(self.members.len());
        for member in self.members.values() {
            member.encode(&mut bytes);
        }
        bytes.digest()
    }
}

impl From<MemberMap> for Vec<Member> {
    fn from(map: MemberMap) -> Self {
        map.members
            .into_values()
            .map(Arc::unwrap_or_clone)
            .collect()
    }
}

/// Accepts only what encoding produces: records with ascending, distinct ids.
impl TryFrom<Vec<Member>> for MemberMap {
    type Error = MemberMapError;

    fn try_from(members: Vec<Member>) -> Result<Self, Self::Error> {
        if members.len() > MAX_MEMBERS {
            return Err(MemberMapError::Full {
                members: members.len(),
            });
        }
        if !members.is_sorted_by(|a, b| a.id < b.id) {
            return Err(MemberMapError::Order);
        }
        let members = members
            .into_iter()
            .map(|member| (member.id, Arc::new(member)))
            .collect();
        Ok(Self { members })
    }
}

/// Joins a record that other maps may share. Those maps keep the old record.
fn join_shared(known: &mut Arc<Member>, other: &Member) -> bool {
    let is_newer = other.outranks(known);
    if is_newer {
        *known = Arc::new(other.clone());
    }
    is_newer
}

/// Why member records were refused. The map is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberMapError {
    /// There would be more members than a map can hold.
    Full {
        /// The number of members there would be.
        members: usize,
    },
    /// The records are not sorted by ascending, distinct ids.
    Order,
    /// A single record is invalid.
    Member(InvalidMember),
}

impl From<InvalidMember> for MemberMapError {
    fn from(error: InvalidMember) -> Self {
        Self::Member(error)
    }
}

impl fmt::Display for MemberMapError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full { members } => write!(
                f,
                "refused member records and kept the known ones: there would be {members} \
                 members, including removed ones, and a cluster can have {MAX_MEMBERS} at most; \
                 start a new cluster beside this one"
            ),
            Self::Order => f.write_str(
                "refused a member map and kept the known one: its records are not sorted by \
                 ascending, distinct ids",
            ),
            Self::Member(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for MemberMapError {}

/// The most members of a cluster. A map with more is refused.
pub const MAX_MEMBERS: usize = 10_000;
