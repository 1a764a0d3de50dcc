//! Advice on nodes that look like members and are none: those of another forming, and new ones in
//! the place of a lost one.

use std::collections::BTreeMap;

use super::join_names;
use crate::report::ClusterReport;
use common::shell::shell_word;
use ring::{FormingId, NodeId, NodeRole};
use starling::wire::MemberStatus;

/// Returns a paragraph for each other forming.
pub(super) fn foreign_advice(cluster: &ClusterReport) -> Vec<String> {
    let mut formings: BTreeMap<FormingId, Vec<String>> = BTreeMap::new();
    for foreign in cluster.foreign.values() {
        formings
            .entry(foreign.forming)
            .or_default()
            .push(foreign.name.clone());
    }
    let advice = |(forming, mut names): (FormingId, Vec<String>)| {
        names.sort();
        let verb = if names.len() == 1 {
            "belongs"
        } else {
            "belong"
        };
        format!(
            "→ {} {verb} to another cluster, which has formed separately with the same \
             certificates (instance {forming}). Its nodes count as down here. The two exchange \
             no data, and clients may have written to either.\n  Next: decide which cluster to \
             keep, and export what you need from the other. Then stop the other cluster's nodes, \
             empty their data directories, and start them with the node.seeds of the cluster that \
             stays",
            join_names(&names)
        )
    };
    formings.into_iter().map(advice).collect()
}

/// Returns what to do with a node without a role, if it has the name or the address of an owner
/// that does not answer. To let it join would leave the lost one in the ring.
pub(super) fn replacement_advice(cluster: &ClusterReport, new: &MemberStatus) -> Option<String> {
    let is_lost = |member: &&MemberStatus| {
        let role = cluster.ring.roles().role(NodeId(member.node));
        role.is_some_and(NodeRole::may_own) && !cluster.reports.contains_key(&member.node)
    };
    let has_same_place = |member: &&MemberStatus| {
        member.name == new.name || (member.address == new.address && !new.address.is_empty())
    };
    let lost = cluster
        .members()
        .iter()
        .filter(is_lost)
        .find(has_same_place)?;
    Some(format!(
        "if it takes the place of the {0} that is down: starling ring replace {0} {1} --apply",
        shell_word(&lost.name),
        shell_word(&new.name)
    ))
}
