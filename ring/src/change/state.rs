//! The agreed state of the ring: the roles that operators want, and the live layouts.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::count::ReplicaCount;
use crate::id::{ClusterId, NodeId};
use crate::layout::{Layout, LayoutError, LayoutId};
use crate::mutants::{self, Mutant};
use crate::partition::PartitionId;
use crate::ring::Ring;
use crate::role::{NodeRole, Roles};

/// The roles of all nodes, and the live layouts. There is always at least one.
///
/// States are joined: the roles one by one, and the layouts as sets. The least live layout says
/// which ones are forgotten, namely all that are less. So nodes that have received the same states,
/// in any order, are equal. Copies share their layouts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "RingRecord", into = "RingRecord")]
pub struct RingState {
    roles: Roles,
    newest: Arc<Layout>,
    /// The other live layouts.
    older: BTreeMap<LayoutId, Arc<Layout>>,
}

impl RingState {
    /// Creates the state with one live layout, whose roles are those that operators want.
    pub fn new(layout: Layout) -> Self {
        Self {
            roles: layout.roles().clone(),
            newest: Arc::new(layout),
            older: BTreeMap::new(),
        }
    }

    /// Joins another state. Returns whether anything changed.
    pub fn join(&mut self, other: &Self) -> bool {
        let before: Vec<LayoutId> = self.layouts().map(|layout| layout.id()).collect();
        let have_changed = self.roles.join(&other.roles);
        let least = self.oldest().id().max(other.oldest().id());
        for layout in other.layouts() {
            self.insert(Arc::clone(layout));
        }
        self.older.retain(|id, _| *id >= least);
        if mutants::is_active(Mutant::GreatestLayoutOnly) {
            self.older.clear();
        }
        have_changed || !self.layouts().map(|layout| layout.id()).eq(before)
    }

    /// Adds a layout. Returns whether it was new.
    pub fn add(&mut self, layout: Layout) -> bool {
        self.roles.join(layout.roles());
        layout.id() >= self.oldest().id() && self.insert(Arc::new(layout))
    }

    fn insert(&mut self, layout: Arc<Layout>) -> bool {
        match layout.id().cmp(&self.newest.id()) {
            Ordering::Less => self.older.insert(layout.id(), layout).is_none(),
            Ordering::Equal => false,
            Ordering::Greater => {
                let before = std::mem::replace(&mut self.newest, layout);
                self.older.insert(before.id(), before);
                true
            }
        }
    }

    /// Joins roles that operators want. Returns whether anything changed.
    pub fn set_roles(&mut self, roles: &Roles) -> bool {
        self.roles.join(roles)
    }

    /// Forgets the layouts before `layout`, provided that `layout` is live.
    pub fn forget_before(&mut self, layout: LayoutId) {
        if self.layout(layout).is_some() {
            self.older.retain(|id, _| *id >= layout);
        }
    }

    /// Returns the roles that operators want, including those of removed nodes.
    pub fn roles(&self) -> &Roles {
        &self.roles
    }

    /// Returns all live layouts, oldest first.
    pub fn layouts(&self) -> impl Iterator<Item = &Arc<Layout>> {
        self.older.values().chain([&self.newest])
    }

    /// Returns a live layout.
    pub fn layout(&self, id: LayoutId) -> Option<&Arc<Layout>> {
        let newest = Some(&self.newest).filter(|newest| newest.id() == id);
        newest.or_else(|| self.older.get(&id))
    }

    /// Returns the newest layout.
    pub fn newest(&self) -> &Arc<Layout> {
        &self.newest
    }

    /// Returns the oldest live layout.
    pub fn oldest(&self) -> &Arc<Layout> {
        self.older.values().next().unwrap_or(&self.newest)
    }

    /// Returns whether there is only one live layout.
    pub fn is_single(&self) -> bool {
        self.older.is_empty()
    }

    /// Returns whether the newest layout does not follow from the roles that operators want.
    pub fn wants_change(&self) -> bool {
        let newest = self.newest();
        newest.is_step() || *newest.roles() != self.roles
    }

    /// Returns the nodes whose marks count: they own something in a live layout and are not
    /// removed.
    pub fn participants(&self) -> BTreeSet<NodeId> {
        if mutants::is_active(Mutant::UninvolvedIgnored) {
            return self.involved();
        }
        let owners = self.layouts().flat_map(|layout| layout.owning_nodes());
        owners
            .filter(|node| !self.roles.is_removed(*node))
            .collect()
    }

    /// Returns the owners of partitions whose owners differ between live layouts.
    fn involved(&self) -> BTreeSet<NodeId> {
        let newest = self.newest();
        let partitions = newest.q_bits().partitions();
        let owners = |layout: &Layout, partition: PartitionId| -> BTreeSet<NodeId> {
            let list = layout.owners(newest.n(), partition);
            list.iter().flat_map(|list| list.iter()).collect()
        };
        let changing = partitions.filter(|partition| {
            let mut all = self.layouts();
            all.any(|layout| owners(layout, *partition) != owners(newest, *partition))
        });
        let involved = changing.flat_map(|partition| {
            let all = self.layouts();
            all.flat_map(move |layout| owners(layout, partition))
        });
        involved
            .filter(|node| !self.roles.is_removed(*node))
            .collect()
    }

    /// Returns the ring for a node that reads by this layout; the oldest one if it is not live.
    pub fn ring(&self, cluster: ClusterId, reads: LayoutId) -> Ring {
        let layout = self.layout(reads).unwrap_or_else(|| self.oldest());
        Ring::with_live(cluster, Arc::clone(layout), self)
    }

    /// Returns the next layout on the way to the wanted roles. It gives each node at most `most`
    /// partitions for each n in `counts`.
    ///
    /// # Errors
    /// As for [`Layout::next`].
    pub fn next_layout(&self, counts: &[ReplicaCount], most: usize) -> Result<Layout, LayoutError> {
        // An owner of a changing partition has to fill its vnode. One that leaves may be unable to,
        // for instance because its disk is full, so it must not stay an owner there.
        let withdrawn = self.withdrawn();
        let goes_ahead = |n, partition| {
            let owners = |layout: &Layout| -> BTreeSet<NodeId> {
                let list = layout.owners(n, partition);
                list.iter().flat_map(|list| list.iter()).collect()
            };
            let newest = owners(self.newest());
            !newest.is_disjoint(&withdrawn) && self.older.values().any(|old| owners(old) != newest)
        };
        self.newest()
            .step_ahead(&self.roles, counts, most, goes_ahead)
    }

    /// Can this layout follow now? All nodes that own something before or after the step must be
    /// up, except for removed ones.
    pub fn can_follow(&self, next: &Layout, is_up: impl Fn(NodeId) -> bool) -> bool {
        let needed: BTreeSet<NodeId> = next.owning_nodes().chain(self.participants()).collect();
        let mut needed = needed.into_iter();
        needed.all(|node| self.roles.is_removed(node) || is_up(node))
    }

    /// Returns whether a layout is made although others are still live: the newest one gives
    /// partitions to a node that was removed, that must not get any, or that was told to leave
    /// since.
    pub fn is_urgent(&self) -> bool {
        let (newest, oldest) = (self.newest(), self.oldest());
        let had: BTreeSet<NodeId> = oldest.owning_nodes().collect();
        let may_own = |node| self.roles.role(node).is_some_and(NodeRole::may_own);
        let has_unwanted = newest.owning_nodes().any(|node| {
            let is_unwanted = self.roles.is_removed(node) || !had.contains(&node);
            is_unwanted && !may_own(node)
        });
        has_unwanted || !self.withdrawn().is_empty()
    }

    /// Returns the nodes that were told to leave after the step that is under way was made.
    fn withdrawn(&self) -> BTreeSet<NodeId> {
        if self.is_single() {
            return BTreeSet::new();
        }
        let may_own = |roles: &Roles, node| roles.role(node).is_some_and(NodeRole::may_own);
        let owners = self.newest().owning_nodes();
        owners
            .filter(|node| may_own(self.newest().roles(), *node) && !may_own(&self.roles, *node))
            .filter(|node| !self.roles.is_removed(*node))
            .collect()
    }
}

/// The fields as they are serialized.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct RingRecord {
    roles: Vec<(NodeId, NodeRole)>,
    layouts: Vec<Layout>,
}

impl From<RingState> for RingRecord {
    fn from(state: RingState) -> Self {
        let roles = state.roles.iter();
        let roles = roles.map(|(node, role)| (node, role.clone())).collect();
        let layouts = state.older.into_values().chain([state.newest]);
        Self {
            roles,
            layouts: layouts.map(Arc::unwrap_or_clone).collect(),
        }
    }
}

impl TryFrom<RingRecord> for RingState {
    type Error = MalformedRing;

    fn try_from(record: RingRecord) -> Result<Self, Self::Error> {
        if !record.roles.is_sorted_by(|(a, _), (b, _)| a < b) {
            return Err(MalformedRing::Roles);
        }
        let mut layouts = record.layouts;
        let newest = layouts.pop().ok_or(MalformedRing::Layouts)?;
        let is_of_ring = |layout: &Layout| {
            (layout.q_bits(), layout.n()) == (newest.q_bits(), newest.n())
                && layout.id() < newest.id()
        };
        if !layouts.iter().all(is_of_ring) || !layouts.is_sorted_by(|a, b| a.id() < b.id()) {
            return Err(MalformedRing::Layouts);
        }
        let older = layouts.into_iter();
        Ok(Self {
            roles: record.roles.into_iter().collect(),
            newest: Arc::new(newest),
            older: older
                .map(|layout| (layout.id(), Arc::new(layout)))
                .collect(),
        })
    }
}

/// Why a received state of the ring was refused. The known one is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MalformedRing {
    /// The roles are not sorted by ascending, distinct ids.
    Roles,
    /// There is no layout, or the layouts are unsorted or of different rings.
    Layouts,
}

impl fmt::Display for MalformedRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Roles => "refused a ring and kept the known one: its roles are unsorted",
            Self::Layouts => {
                "refused a ring and kept the known one: its layouts are missing, unsorted or of \
                 different rings"
            }
        })
    }
}

impl std::error::Error for MalformedRing {}
