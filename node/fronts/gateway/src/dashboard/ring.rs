//! The ring: the health and the owners of each partition, where a key lies, and what moves.

use std::collections::BTreeMap;
use std::f64::consts::TAU;
use std::fmt::Write;

use axum::extract::{Query, State};
use axum::response::Response;
use maud::{Markup, html};

use super::keys::{Choice, bucket_field};
use super::layout::{self, badge, prose, with_summary};
use crate::rights::Asker;
use crate::state::Shared;
use common::health::PartitionState;
use ring::{BucketId, Layout, NodeId, PartitionId, ReplicaCount};
use views::Style;
use views::status::{MemberSummary, Summary};

/// The ring for the buckets with one n.
struct Picture<'a> {
    summary: &'a Summary,
    n: ReplicaCount,
    /// A large ring is drawn by every so many partitions.
    step: usize,
    /// The partition of the typed key.
    marked: Option<PartitionId>,
}

pub(super) async fn page(
    State(gateway): Shared,
    user: Asker,
    Query(choice): Query<Choice>,
) -> Response {
    let view = gateway.monitor.view();
    let map = gateway.client.topology();
    let bucket = choice.bucket.as_deref().and_then(|name| map.bucket(name));
    let marked = bucket
        .zip(choice.key().ok().flatten())
        .map(|(bucket, key)| {
            map.ring().partition(
                map.ring()
                    .token(BucketId::of_name(&bucket.name), &key.partition),
            )
        });
    let picture = with_summary(&view, |summary| {
        let n = bucket
            .and_then(|bucket| ReplicaCount::new(bucket.n).ok())
            .unwrap_or_else(|| summary.layout.n());
        Picture {
            summary,
            n,
            step: summary.health.states.len().div_ceil(MAX_CELLS).max(1),
            marked,
        }
        .show()
    });
    let main = html! {
        h1 { "Ring" }
        form.card.fields action="ring" data-instant {
            (bucket_field(&map, choice.bucket.as_deref()))
            label.grow {
                "Key"
                input name="key" value=[choice.key.as_ref()] placeholder="Type a key";
            }
            button.primary { "Locate" }
        }
        div #ring data-live { (picture) }
    };
    layout::page("Ring", &user, &view, &main)
}

impl Picture<'_> {
    fn show(&self) -> Markup {
        let summary = self.summary;
        let mut zones: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (at, member) in summary
            .members
            .iter()
            .enumerate()
            .filter(|(_, member)| member.state != "removed")
        {
            zones.entry(&member.zone).or_default().push((at, member));
        }
        html! {
            @if summary.has_plan {
                p.banner { (prose("A plan is staged. Nothing moves before `starling ring \
                    apply`.")) }
            }
            @if let Some(change) = &summary.change {
                p.banner { "The ring is changing: " (prose(change)) }
            }
            div.split {
                section.card {
                    (self.wheel())
                    ul.legend {
                        @for (state, style, name) in STATES {
                            @let count = summary.health.states
                                .iter().filter(|&&found| found == state).count();
                            @let style = if count == 0 { Style::Dim } else { style };
                            li { (badge(style, &format!("{count} {name}"))) }
                        }
                    }
                    p.muted { "Outside: the health. Inside: the owners, in their order." }
                }
                section.card {
                    h2 { "Partitions by zone and owner" }
                    @for (zone, members) in zones {
                        h3 { "Zone " (zone) }
                        @for (at, member) in members { (self.strip(at, member)) }
                    }
                }
            }
        }
    }

    fn wheel(&self) -> Markup {
        let members = &self.summary.members;
        let all = self.summary.health.states.len();
        let mut paths: BTreeMap<String, String> = BTreeMap::new();
        for (partition, state) in self.cells() {
            let turn = |radius| {
                arc(
                    radius,
                    f64::from(partition.0) / all as f64,
                    self.step as f64 / all as f64,
                )
            };
            paths
                .entry(format!("health {}", class_of(state)))
                .or_default()
                .push_str(&turn(146.0));
            for (rank, owner) in self
                .owners(&self.summary.layout, partition)
                .into_iter()
                .enumerate()
            {
                let at = members
                    .iter()
                    .position(|member| member.status.node == owner.0)
                    .unwrap_or(0);
                let is_up = members
                    .get(at)
                    .is_some_and(|member| member.status.reachable);
                let class = format!(
                    "owner node-{} {}",
                    at % COLOURS,
                    if is_up { "" } else { "absent" }
                );
                let width = 60.0 / f64::from(u8::from(self.n).max(4));
                paths
                    .entry(class)
                    .or_default()
                    .push_str(&turn(128.0 - width * rank as f64));
            }
        }
        let (title, subtitle) = match self.marked {
            Some(partition) => (
                format!("#{}", partition.0),
                "is the key’s partition".to_owned(),
            ),
            None => (all.to_string(), format!("partitions, n = {}", self.n)),
        };
        html! {
            svg.wheel.dense[u8::from(self.n) > 4] viewBox="-170 -170 340 340" role="img"
                aria-label={ (title) " " (subtitle) } {
                @for (class, path) in paths { path class=(class) d=(path) {} }
                @if let Some(partition) = self.marked {
                    @let degrees = 360.0 * (f64::from(partition.0) + 0.5) / all as f64;
                    path.pointer d="M0 -154l-7 -13h14zM0 -154V-70"
                        transform={ "rotate(" (degrees) ")" } {}
                }
                text.big y="4" { (title) }
                text y="24" { (subtitle) }
            }
        }
    }

    /// Shows the partitions that a node has, gets and gives away.
    fn strip(&self, at: usize, member: &MemberSummary) -> Markup {
        let node = NodeId(member.status.node);
        let owns = |partition| {
            [&self.summary.layout, &self.summary.destination]
                .map(|layout| self.owners(layout, partition).contains(&node))
        };
        let paths = self.bars(owns);
        let all: Vec<_> = self
            .summary
            .layout
            .q_bits()
            .partitions()
            .map(owns)
            .collect();
        let [has, gets, gives] = [
            &[[true, true], [true, false]][..],
            &[[false, true]],
            &[[true, false]],
        ]
        .map(|wanted| all.iter().filter(|pair| wanted.contains(pair)).count());
        let rank = self.marked.and_then(|partition| {
            self.owners(&self.summary.layout, partition)
                .iter()
                .position(|&owner| owner == node)
        });
        html! {
            div.strip.lit[rank.is_some()] {
                div.heading {
                    span {
                        span class={ "swatch node-" (at % COLOURS) } {}
                        strong { (member.status.name) }
                        @if member.style != Style::Good { " " (badge(member.style, &member.state)) }
                        @if let Some(rank) = rank { " " span.owner-mark { "owner " (rank + 1) " \
                            of the key" } }
                    }
                    span.muted {
                        "has " (has)
                        @if gets > 0 { ", gets " (gets) " ▀" }
                        @if gives > 0 { ", gives " (gives) " ▁" }
                    }
                }
                svg viewBox={ "0 0 " (self.cells().count()) " 10" }
                    preserveAspectRatio="none" aria-hidden="true" {
                    @for (class, path) in paths { path class=(class) d=(path) {} }
                    @if let Some(partition) = self.marked.filter(|_| rank.is_some()) {
                        path.marked d={ "M" (partition.0 as usize / self.step) " 0h.8v10h-.8z" } {}
                    }
                }
            }
        }
    }

    /// Returns the paths of a strip by their classes. `owns` tells the present and the future.
    fn bars(&self, owns: impl Fn(PartitionId) -> [bool; 2]) -> BTreeMap<&str, String> {
        let mut paths: BTreeMap<&str, String> = BTreeMap::new();
        for (x, (partition, state)) in self.cells().enumerate() {
            let (class, top, height) = match owns(partition) {
                [true, true] => (class_of(state), 0, 10),
                [true, false] => ("leaving", 7, 3),
                [false, true] => ("arriving", 0, 4),
                [false, false] => continue,
            };
            // Writing to a string does not fail.
            write!(
                paths.entry(class).or_default(),
                "M{x} {top}h.8v{height}h-.8z"
            )
            .unwrap_or_default();
        }
        paths
    }

    /// Returns the first partition of each cell, and the worst state in it.
    fn cells(&self) -> impl Iterator<Item = (PartitionId, PartitionState)> {
        let firsts = (0..).step_by(self.step).map(PartitionId);
        let cells = self.summary.health.states.chunks(self.step);
        firsts.zip(cells.filter_map(|cell| cell.iter().copied().min()))
    }

    fn owners(&self, layout: &Layout, partition: PartitionId) -> Vec<NodeId> {
        layout
            .owners(self.n, partition)
            .iter()
            .flat_map(|list| list.iter())
            .collect()
    }
}

/// Returns the path of an arc with a gap at each end. It begins and lasts for parts of a turn.
fn arc(radius: f64, begin: f64, length: f64) -> String {
    let gap = (0.06 * length).min(0.002);
    let point = |turn: f64| {
        format!(
            "{:.1} {:.1}",
            radius * (turn * TAU).sin(),
            -radius * (turn * TAU).cos()
        )
    };
    let from = point(begin + gap);
    let to = point(begin + length - gap);
    format!(
        "M{from}A{radius} {radius} 0 {} 1 {to}",
        u8::from(length > 0.5)
    )
}

fn class_of(state: PartitionState) -> &'static str {
    match state {
        PartitionState::Complete => "good",
        PartitionState::BelowN => "warning",
        PartitionState::BelowQuorum | PartitionState::Unavailable => "error",
    }
}

const STATES: [(PartitionState, Style, &str); 4] = [
    (PartitionState::Complete, Style::Good, "complete"),
    (PartitionState::BelowN, Style::Warning, "below n"),
    (PartitionState::BelowQuorum, Style::Error, "below quorum"),
    (PartitionState::Unavailable, Style::Error, "unavailable"),
];
const MAX_CELLS: usize = 256;
const COLOURS: usize = 8;
