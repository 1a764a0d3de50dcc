//! Finds the node that an argument of a command means.

use anyhow::bail;

use crate::exit::UsageError;
use ring::{NodeId, NodeRole};
use starling::wire::RingNode;
use views::ring_view::RingView;

/// Which of two nodes with the same name a command means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    /// One that has a role.
    Member,
    /// One that has none.
    Guest,
}

/// Finds a node by its name or the first digits of its id. Of two nodes with the name, the
/// wanted one counts: a new machine often has the name of the lost one.
pub(super) fn find(view: &RingView<'_>, text: &str, wanted: Wanted) -> anyhow::Result<NodeId> {
    let roles = view.pending_roles();
    let is_wanted = |node: NodeId| {
        let is_member = roles.role(node).is_some_and(NodeRole::may_own);
        is_member == (wanted == Wanted::Member)
    };
    let nodes = view.report.nodes.iter();
    let present = nodes.filter(|node| !view.ring.roles().is_removed(NodeId(node.node)));
    let present: Vec<&RingNode> = present.collect();
    let named = present.iter().filter(|node| node.name == text);
    let named: Vec<NodeId> = named.map(|node| NodeId(node.node)).collect();
    let best: Vec<NodeId> = named.iter().copied().filter(|id| is_wanted(*id)).collect();
    let nodes = present.iter().map(|node| NodeId(node.node));
    let has_prefix = |node: &NodeId| !text.is_empty() && node.to_string().starts_with(text);
    let by_id: Vec<NodeId> = nodes.filter(has_prefix).collect();
    match (&named[..], &best[..], &by_id[..]) {
        ([node], _, _) | (_, [node], _) | ([], _, [node]) => Ok(*node),
        ([], _, []) => {
            let names = present.iter().map(|node| node.name.as_str());
            let known = names.collect::<Vec<_>>().join(", ");
            let hint = match wanted {
                Wanted::Guest => "; a new node appears a few seconds after its start",
                Wanted::Member => "",
            };
            bail!(UsageError(format!(
                "there is no node {text}; nothing was changed: the nodes are {known}{hint}"
            )))
        }
        _ => bail!(UsageError(format!(
            "several nodes are called {text}; nothing was changed: give the first digits of an \
             id, which `starling status` shows"
        ))),
    }
}
