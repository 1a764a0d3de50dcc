//! The regions of a cluster: which can be reached, and how far each is behind.

use super::ClusterReport;
use crate::Style;
use crate::text::format_age;
use common::shell::shell_word;
use ring::{NodeId, Region};
use starling::wire::MemberStatus;

/// What `status` says of one region.
#[derive(Debug, Clone)]
pub struct RegionSummary {
    /// Its name.
    pub name: String,
    /// Its state.
    pub state: RegionState,
    /// The number of its nodes that have a role.
    pub nodes: usize,
    /// How many of them the viewing node reaches.
    pub reachable: usize,
    /// The age of the oldest write in another region that it is not known to have, in milliseconds.
    /// `None` if no node of another region has answered.
    pub lag_ms: Option<u64>,
}

/// The state of a region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegionState {
    /// It serves its clients.
    Up,
    /// It does not have all partitions yet, so its clients use another region.
    Joining,
    /// It hands over what only it has.
    Leaving,
    /// The viewing node reaches none of its nodes.
    Unreachable,
}

impl RegionSummary {
    /// Returns its state in a word, and how bad that is.
    pub fn state_word(&self) -> (Style, &'static str) {
        match self.state {
            RegionState::Up => (Style::Good, "up"),
            RegionState::Joining => (Style::Warning, "joining"),
            RegionState::Leaving => (Style::Warning, "leaving"),
            RegionState::Unreachable => (Style::Error, "unreachable"),
        }
    }

    /// Returns how far it is behind, in whole seconds.
    pub fn lag_text(&self) -> String {
        match self.lag_ms.filter(|_| self.state != RegionState::Joining) {
            Some(ms) => format!("{} s", ms / 1_000),
            None => "unknown".to_owned(),
        }
    }
}

impl ClusterReport {
    /// Returns the regions that own data or will. Empty if there is only one.
    pub fn regions(&self) -> Vec<RegionSummary> {
        let mut regions = self.ring.roles().regions();
        regions.extend(self.ring.layouts().flat_map(|layout| layout.regions()));
        if regions.len() < 2 {
            return Vec::new();
        }
        regions
            .into_iter()
            .map(|region| self.region(region))
            .collect()
    }

    fn region(&self, region: &Region) -> RegionSummary {
        let name = region.to_string();
        let (reachable, nodes) = self.members_in(&name).fold((0, 0), |(up, all), member| {
            (up + usize::from(member.reachable), all + 1)
        });
        let vitals = self
            .reports
            .values()
            .filter_map(|report| report.vitals.as_ref());
        let lags = vitals.flat_map(|vitals| &vitals.region_lags_ms);
        let state = if reachable == 0 {
            RegionState::Unreachable
        } else if !self.ring.roles().regions().contains(region) {
            RegionState::Leaving
        } else if self.ring.oldest().serving_region(region) == region {
            RegionState::Up
        } else {
            RegionState::Joining
        };
        RegionSummary {
            lag_ms: lags.filter(|(of, _)| *of == name).map(|(_, ms)| *ms).max(),
            name,
            state,
            nodes,
            reachable,
        }
    }

    fn members_in(&self, region: &str) -> impl Iterator<Item = &MemberStatus> {
        let has_role =
            |member: &MemberStatus| self.ring.roles().role(NodeId(member.node)).is_some();
        self.members()
            .iter()
            .filter(move |member| member.region == region && has_role(member))
    }

    /// Returns the advice on a region that cannot be reached from the region `home`.
    pub(super) fn region_advice(&self, region: &RegionSummary, home: &str) -> String {
        let name = &region.name;
        let members: Vec<&MemberStatus> = self.members_in(name).collect();
        let silent_ms = |member: &&MemberStatus| self.silent_ms(member.node);
        let lost_ms = members.iter().filter_map(silent_ms).min();
        let next = if members
            .iter()
            .any(|member| self.reports.contains_key(&member.node))
        {
            "repair the link between the regions; their nodes are up".to_owned()
        } else {
            let address = members.first().map_or("", |member| &member.address);
            let names = Vec::from_iter(members.iter().map(|member| shell_word(&member.name)));
            format!(
                "start its nodes if their processes have exited. If they are running, run \
                 `starling status` on one of their machines, such as {address}; only if the \
                 region is lost for good: starling ring remove {}",
                names.join(" ")
            )
        };
        format!(
            "→ Region {name} has been unreachable from {home} for {}. Requests with a local quorum \
             go on, and the regions exchange their writes when the link is back. Requests for \
             each region fail, and the ring cannot change.\n  Next: {next}",
            lost_ms.map_or_else(|| "a moment".to_owned(), format_age)
        )
    }
}
