//! Shows the names of nodes in errors.
//!
//! Messages identify a node by its id: the transport and most parts of a node know no names. The
//! client's map has the names.

use std::collections::BTreeMap;

use ring::NodeId;

/// The names of the nodes that an error mentions.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeNames(BTreeMap<NodeId, String>);

impl NodeNames {
    /// Looks up these nodes, and those in a message.
    pub(super) fn of(
        nodes: impl Iterator<Item = NodeId>,
        message: &str,
        name_of: impl Fn(NodeId) -> Option<String>,
    ) -> Self {
        let nodes = nodes.chain(message.split(BEFORE_ID).skip(1).filter_map(leading_id));
        Self(nodes.filter_map(|id| Some((id, name_of(id)?))).collect())
    }

    /// Returns the name of a node, or its id.
    pub(super) fn of_node(&self, node: NodeId) -> String {
        let name = self.0.get(&node).cloned();
        name.unwrap_or_else(|| node.to_string())
    }

    /// Returns a message with names in place of ids.
    pub(super) fn put_into(&self, message: &str) -> String {
        self.0.iter().fold(message.to_owned(), |text, (id, name)| {
            text.replace(&format!("{BEFORE_ID}{id}"), &format!("{BEFORE_ID}{name}"))
        })
    }
}

fn leading_id(text: &str) -> Option<NodeId> {
    let word = text.split(|c: char| !c.is_ascii_alphanumeric()).next()?;
    word.parse().ok()
}

const BEFORE_ID: &str = "node ";

#[cfg(test)]
mod tests {
    use super::{NodeId, NodeNames};

    #[test]
    fn known_ids_become_names_and_the_rest_stays() {
        let known = NodeId(0xab);
        let unknown = NodeId(0xcd);
        let message = format!("node {known}, not node {unknown}; the node has key {known}");
        let name_of = |node| (node == known).then(|| "kv-1".to_owned());
        let names = NodeNames::of([].into_iter(), &message, name_of);
        let expected = format!("node kv-1, not node {unknown}; the node has key {known}");
        assert_eq!(names.put_into(&message), expected);
        assert_eq!(names.of_node(unknown), unknown.to_string());
    }
}
