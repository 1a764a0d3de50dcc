//! What a plan for the ring moves, what is at risk, and what was applied before.

use std::collections::BTreeMap;
use std::time::Duration;

use bytesize::ByteSize;
use serde_json::{Value, json};

use super::risk;
use crate::exit::Exit;
use crate::output::{Output, Style, TableCell};
use common::harm::Harms;
use common::step_size::StepSize;
use ring::change::{Moves, Share};
use ring::{Layout, NodeId, NodeRole, NodeState, Roles};
use views::clock::wall;
use views::report::decode;
use views::ring_view::RingView;
use views::text::format_age;

/// Shows the plan: what is staged, or what is still under way.
pub(super) fn show(view: &RingView<'_>, output: Output) -> anyhow::Result<Exit> {
    let target = view.target(true)?;
    let plan = Plan {
        view,
        moves: view.moves_to(&target),
        target,
        harms: view.harms(),
    };
    if output.is_json() {
        output.json(&plan.to_json())?;
    } else {
        plan.print(output)?;
    }
    Ok(Exit::Done)
}

/// Lists the last applied plans.
pub(super) fn history(view: &RingView<'_>, output: Output) -> anyhow::Result<Exit> {
    let mut plans = Vec::new();
    for applied in &view.report.applied {
        let roles: Vec<(NodeId, NodeRole)> = decode(&applied.roles)?;
        plans.push((applied, changes(view, &roles.into_iter().collect())));
    }
    if output.is_json() {
        let plan = |(applied, changes): &(&starling::wire::AppliedChange, Vec<String>)| {
            json!({
                "wall_ms": applied.wall_ms,
                "asked": view.name(NodeId(applied.by)),
                "by": applied.operator.as_ref().map(ToString::to_string),
                "changes": changes,
            })
        };
        let plans: Vec<Value> = plans.iter().map(plan).collect();
        output.json(&json!({ "v": 1, "applied": plans }))?;
        return Ok(Exit::Done);
    }
    if plans.is_empty() {
        output.note("no plan has been applied: the ring is as `starling init` created it");
        return Ok(Exit::Done);
    }
    let now_ms = u64::try_from(wall().as_millis()).unwrap_or(u64::MAX);
    let rows = plans.into_iter().map(|(applied, changes)| {
        let age = format_age(now_ms.saturating_sub(applied.wall_ms));
        let asked = view.name(NodeId(applied.by));
        let by = applied.operator.as_ref().map(ToString::to_string);
        let by = by.unwrap_or_else(|| "-".to_owned());
        vec![
            age.into(),
            asked.into(),
            by.into(),
            changes.join("; ").into(),
        ]
    });
    output.table(&["AGO", "ASKED", "BY", "CHANGES"], rows.collect())?;
    Ok(Exit::Done)
}

/// A plan, and what it moves.
struct Plan<'a> {
    view: &'a RingView<'a>,
    /// The layout that it leads to.
    target: Layout,
    moves: Moves,
    harms: Harms,
}

impl Plan<'_> {
    fn print(&self, output: Output) -> anyhow::Result<()> {
        let view = self.view;
        for (change, (node, _)) in changes(view, &view.staged).iter().zip(view.staged.iter()) {
            let is_retiring = view.staged.is_removed(node) && view.hands_over(node);
            let first = if is_retiring {
                ", after it has handed over its data"
            } else {
                ""
            };
            output.line(format_args!("staged: {change}{first}"))?;
        }
        for change in self.region_changes() {
            output.line(output.styled(Style::Warning, change))?;
        }
        let roles = view.pending_roles();
        let row = |(name, zone, share): (String, String, Share)| -> Vec<TableCell> {
            let Share {
                before,
                after,
                received,
            } = share;
            let numbers = [before, after, received].map(|number| number.to_string().into());
            [name.into(), zone.into()]
                .into_iter()
                .chain(numbers)
                .collect()
        };
        let nodes = self.moves.shares().map(|(node, share)| {
            let zone = roles.role(node).map(|role| role.zone.full_name());
            row((view.name(node), zone.unwrap_or_default(), share))
        });
        let headings = ["NODE", "ZONE", "PARTITIONS", "AFTER", "RECEIVES"];
        output.table(&headings, nodes.collect())?;
        let zones = self.zones().into_iter();
        let zones = zones.map(|(zone, (before, after))| {
            vec![
                zone.into(),
                before.to_string().into(),
                after.to_string().into(),
            ]
        });
        output.table(&["ZONE", "PARTITIONS", "AFTER"], zones.collect())?;
        if self.moves.copies() > 0 {
            output.line(format_args!(
                "moves {} partition {} (the minimum is {}): about {}, {}",
                self.moves.copies(),
                if self.moves.copies() == 1 {
                    "copy"
                } else {
                    "copies"
                },
                self.moves.least(),
                ByteSize(self.bytes()),
                self.duration_text(),
            ))?;
        }
        self.print_risks(output)?;
        output.line(format_args!("next: {}", self.next()))?;
        Ok(())
    }

    fn print_risks(&self, output: Output) -> anyhow::Result<()> {
        output.line(self.risk_now())?;
        if let Some(risk) = self.risk_afterwards() {
            output.line(risk)?;
        }
        for warning in
            risk::of_strong_keys(self.view.ring.oldest(), &self.target, self.view.buckets)
        {
            output.line(output.styled(Style::Warning, warning))?;
        }
        for warning in risk::of_missing_nodes(self.view, &self.target) {
            output.line(output.styled(Style::Warning, warning))?;
        }
        if !self.harms.is_empty() {
            let refusal = format!("this plan will be refused. {}", self.harms);
            output.line(output.styled(Style::Error, refusal))?;
        }
        Ok(())
    }

    fn to_json(&self) -> Value {
        let view = self.view;
        let node = |(node, share): (NodeId, Share)| {
            json!({
                "node": node.to_string(),
                "name": view.name(node),
                "before": share.before,
                "after": share.after,
                "receives": share.received,
            })
        };
        json!({
            "v": 1,
            "staged": changes(view, &view.staged),
            "regions": self.region_changes(),
            "nodes": self.moves.shares().map(node).collect::<Vec<_>>(),
            "copies": self.moves.copies(),
            "least_copies": self.moves.least(),
            "bytes": self.bytes(),
            "seconds": self.duration().as_secs(),
            "risk": self.risk_afterwards().unwrap_or_else(|| self.risk_now()),
            "risk_now": self.risk_now(),
            "degraded": risk::of_missing_nodes(view, &self.target),
            "harms": self.harms.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "next": self.next(),
        })
    }

    /// Says which regions come and go.
    fn region_changes(&self) -> Vec<String> {
        let before = &**self.view.ring.oldest();
        let after = &self.target;
        let only_in = |layout: &Layout, other: &Layout| -> Vec<String> {
            let only = layout
                .regions()
                .filter(|region| other.regions().all(|known| known != *region));
            only.map(ToString::to_string).collect()
        };
        let added = only_in(after, before).into_iter();
        let added =
            added.map(|region| format!("region {region} is added, and gets a copy of all data"));
        let gone = only_in(before, after).into_iter();
        added
            .chain(gone.map(|region| format!("region {region} keeps no data")))
            .collect()
    }

    /// Returns the copies in each zone, before and after.
    fn zones(&self) -> BTreeMap<String, (usize, usize)> {
        let old = self.view.ring.oldest().roles();
        let new = self.view.pending_roles();
        let mut zones: BTreeMap<String, (usize, usize)> = BTreeMap::new();
        for (node, share) in self.moves.shares() {
            let zone = |roles: &Roles| roles.role(node).map(|role| role.zone.full_name());
            if let Some(zone) = zone(old).filter(|_| share.before > 0) {
                zones.entry(zone).or_default().0 += share.before;
            }
            if let Some(zone) = zone(&new).filter(|_| share.after > 0) {
                zones.entry(zone).or_default().1 += share.after;
            }
        }
        zones
    }

    fn bytes(&self) -> u64 {
        let copies = u64::try_from(self.moves.copies()).unwrap_or(u64::MAX);
        copies.saturating_mul(self.view.bytes_per_copy())
    }

    /// Estimates how long the change takes without client load, from the node that receives the
    /// most.
    fn duration(&self) -> Duration {
        let most = self.moves.most_received();
        let copies = u64::try_from(most).unwrap_or(u64::MAX);
        let bytes = copies.saturating_mul(self.view.bytes_per_copy());
        let limit = match self.view.report.bytes_per_second {
            0 => USUAL_RATE,
            limit => limit.min(USUAL_RATE),
        };
        let steps = StepSize::fewest_steps(most);
        TIME_OF_STEP.saturating_mul(steps) + Duration::from_secs(bytes / limit)
    }

    fn duration_text(&self) -> String {
        let ms = u64::try_from(self.duration().as_millis()).unwrap_or(u64::MAX);
        format!("in about {}, longer under client load", format_age(ms))
    }

    fn risk(&self, layout: &Layout, when: &str) -> String {
        risk::describe(
            layout,
            self.view.buckets,
            |node| self.view.is_up(node),
            when,
        )
    }

    /// Returns the risk of the ring as it is.
    fn risk_now(&self) -> String {
        self.risk(self.view.ring.oldest(), "now")
    }

    /// Returns the risk of the ring that the plan leads to, if that is another one.
    fn risk_afterwards(&self) -> Option<String> {
        let changes = self.target.roles() != self.view.ring.oldest().roles()
            || self.view.ring.oldest().is_step();
        changes.then(|| self.risk(&self.target, "afterwards"))
    }

    /// Returns the next command to type.
    fn next(&self) -> &'static str {
        if !self.harms.is_empty() {
            "stage further changes, or `starling ring revert`"
        } else if !self.view.staged.is_empty() {
            "`starling ring apply`, or `starling ring revert`"
        } else if self.view.has_unfinished_plan() {
            "`starling ring transfers` shows the progress of the applied plan"
        } else {
            "nothing is staged, and nothing is moving; `starling ring --help` lists the possible \
             changes"
        }
    }
}

/// Describes each role that differs from the one before.
fn changes(view: &RingView<'_>, roles: &Roles) -> Vec<String> {
    let describe = |(node, role): (NodeId, &NodeRole)| {
        let name = view.name(node);
        let zone = role.zone.full_name();
        let weight = role.weight;
        match role.state {
            NodeState::Joining | NodeState::Normal => {
                format!("{name} has weight {weight} in zone {zone}")
            }
            NodeState::Draining => format!("{name} leaves"),
            NodeState::Removed => format!("{name} is removed permanently"),
        }
    };
    roles.iter().map(describe).collect()
}

/// The time that a step takes apart from its data.
const TIME_OF_STEP: Duration = Duration::from_millis(200);
/// The rate in bytes per second at which a node usually receives data.
const USUAL_RATE: u64 = 80_000_000;
