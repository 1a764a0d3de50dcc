//! What the nodes report of formats, access rules and authorities. None changes the verdict.

use std::collections::BTreeSet;

use super::ClusterReport;
use ring::NodeId;
use starling::wire::{Formats, Role};

impl ClusterReport {
    /// Returns the formats of a node. `None` if it has not answered, or has no cluster yet.
    pub fn formats_of(&self, node: u64) -> Option<Formats> {
        self.reports.get(&node)?.formats
    }

    /// Returns the newest format that some node has turned on.
    pub fn format(&self) -> u8 {
        let all = self.reports.values().filter_map(|report| report.formats);
        all.map(|formats| formats.in_use).max().unwrap_or_default()
    }

    /// Returns whether all nodes that answer enforce the access rules.
    pub(crate) fn enforces_access(&self) -> bool {
        self.reports.values().all(|report| report.enforces_access)
    }

    /// Says what an upgrade waits for. `None` if none is under way.
    pub fn upgrade_note(&self) -> Option<String> {
        let supported = |node| self.formats_of(node).map(|formats| formats.supported);
        let newest = self
            .reports
            .keys()
            .filter_map(|&node| supported(node))
            .max()?;
        let older = self.names(|node| supported(node).is_some_and(|format| format < newest));
        match (older.as_str(), self.format() < newest) {
            ("", false) => None,
            ("", true) => Some(format!(
                "the upgrade is not finished: `starling upgrade finish` turns format {newest} on; \
                 until then you can go back"
            )),
            (_, true) => Some(format!(
                "the upgrade is not finished: upgrade {older}, then run `starling upgrade finish`"
            )),
            (_, false) => Some(format!(
                "too old for this cluster, which uses format {newest}: {older}; upgrade or stop \
                 them"
            )),
        }
    }

    /// Says that the cluster is open to every client, if it is.
    pub(super) fn access_note(&self) -> Option<String> {
        let is_open = |node| {
            self.reports
                .get(&node)
                .is_some_and(|report| !report.enforces_access)
        };
        if self.reports.values().any(|report| report.enforces_access) {
            let open = self.names(is_open);
            let note = format!("the access rules are not enforced yet at {open}");
            return (!open.is_empty()).then_some(note);
        }
        let note = "the cluster is open: every client may do everything\n  Next: see `starling \
                    access audit` and `starling access enforce`";
        Some(note.to_owned())
    }

    /// Returns the nodes and connected clients whose certificates are from an old authority.
    pub(crate) fn with_old_authority(&self) -> Vec<String> {
        let vitals = self.reports.values().flat_map(|report| &report.vitals);
        let name = |role: &Role| {
            let mut members = self.members().iter();
            let member = members.find(|member| *role == Role::Node(NodeId(member.node)));
            member.map_or_else(|| role.to_string(), |member| member.name.clone())
        };
        let names = vitals
            .flat_map(|vitals| &vitals.with_old_authority)
            .map(name);
        BTreeSet::from_iter(names).into_iter().collect()
    }

    /// Returns the nodes that would accept a certificate of an old authority, as a list in words.
    pub(crate) fn trusting_old_authority(&self) -> String {
        let vitals = |node| self.reports.get(&node)?.vitals.as_ref();
        self.names(|node| vitals(node).is_some_and(|vitals| vitals.trusts_old_authority))
    }

    pub(super) fn authority_note(&self) -> Option<String> {
        let holders = self.with_old_authority().join(", ");
        if !holders.is_empty() {
            return Some(format!(
                "still with a certificate of an old authority: {holders}"
            ));
        }
        let nodes = self.trusting_old_authority();
        (!nodes.is_empty()).then(|| {
            format!(
                "an old authority is still trusted by {nodes}\n  Next: once all certificates are \
                 renewed, remove that authority from ca.pem there"
            )
        })
    }

    fn names(&self, includes: impl Fn(u64) -> bool) -> String {
        let members = self.members().iter().filter(|member| includes(member.node));
        let mut names: Vec<_> = members.map(|member| member.name.as_str()).collect();
        names.sort_unstable();
        names.join(", ")
    }
}
