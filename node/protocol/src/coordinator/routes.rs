//! The possible destinations of a write, and the checks that a quorum is within reach.

use crate::base::command::Target;
use crate::coordinator::node_set::NodeSet;
use crate::coordinator::relays::Relays;
use crate::coordinator::{OperationError, Tally, WriteOperation};
use crate::vnode::core::{Action, Sending};
use common::quorum::LiveOwners;
use crdt::dots::DotSet;
use ring::NodeId;

/// The nodes that a write can go to.
#[derive(Debug)]
pub(crate) struct Routes<'a> {
    pub(crate) here: NodeId,
    pub(crate) owners: LiveOwners,
    /// The reachable owners in all live layouts, including this node if it is an owner.
    pub(crate) reachable: &'a [NodeId],
    /// The other reachable nodes that may stand in for owners, best first. Empty in a strict write.
    pub(crate) stand_ins: Vec<NodeId>,
    /// The nodes that refuse writes which add data.
    pub(super) full: NodeSet,
    /// `None` if there is only one region.
    pub(crate) relays: Option<Box<Relays>>,
}

/// Returns the events of a write.
pub(crate) fn dots_of(sending: &Sending) -> DotSet {
    match sending {
        Sending::Changes(changes) => {
            let mut dots = DotSet::default();
            changes.iter().for_each(|c| dots.insert(c.event.dot));
            dots
        }
        Sending::Again(dots) => dots.clone(),
        // Every owner holds these events, so no session has to wait for them.
        Sending::Held(_) | Sending::Nothing => DotSet::default(),
    }
}

/// Returns true if the write depends on stored state, which a stand-in lacks: the write checks a
/// condition, needs the key's lifetime, or removes a range of rows.
pub(crate) fn needs_owner(operation: &WriteOperation) -> bool {
    let command = &operation.command;
    command.targets.iter().any(Target::has_condition)
        || command.has_lifetimes()
        || command.targets_of_ranges().next().is_some()
}

/// Returns whether the write changes a bounded counter. Stand-ins do not keep such writes.
pub(crate) fn changes_bounded_counter(operation: &WriteOperation) -> bool {
    let targets = operation.command.targets.iter();
    let mut edits = targets.flat_map(|target| &target.edits);
    edits.any(|edit| matches!(edit.action, Action::Bounded(_)))
}

/// Returns the error if too few owners, or too few owners and stand-ins, can be reached.
pub(crate) fn unavailable(
    operation: &WriteOperation,
    tally: &Tally,
    stand_ins: usize,
    stands_in: bool,
) -> Option<OperationError> {
    if tally.is_impossible() {
        return Some(OperationError::Unavailable {
            reachable: tally.possible(),
            required: operation.pw,
        });
    }
    let owners = tally.possible_towards(operation.w);
    let stand_ins = count(stand_ins + usize::from(stands_in));
    let is_enough = owners.saturating_add(stand_ins) >= operation.w;
    (!is_enough).then_some(OperationError::TooFewStandIns {
        owners,
        stand_ins,
        required: operation.w,
    })
}

/// Returns true if the write adds data, and cannot reach its quorum without the `full` nodes.
pub(super) fn lacks_space(
    operation: &WriteOperation,
    tally: &Tally,
    stand_ins: &[NodeId],
    stands_in: bool,
    full: &NodeSet,
) -> bool {
    if full.is_empty() || !operation.command.grows() {
        return false;
    }
    let mut tally = tally.clone();
    full.iter().for_each(|node| tally.fail(node));
    let with_space = stand_ins.iter().filter(|&&node| !full.contains(node));
    unavailable(operation, &tally, with_space.count(), stands_in).is_some()
}

/// Converts a number of nodes to the type of quorums, saturating.
pub(crate) fn count(nodes: usize) -> u8 {
    u8::try_from(nodes).unwrap_or(u8::MAX)
}
