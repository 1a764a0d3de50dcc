//! The ring: the health and the owners of each partition, where a key lies, and what moves.

use std::collections::BTreeMap;
use std::f64::consts::TAU;
use std::fmt::Write;

use axum::extract::State;
use axum::response::Response;
use maud::{Markup, html};
use serde::{Deserialize, Serialize};

use super::address::{Address, bucket_options, encoding_field, fits_input, known_buckets};
use super::keys::Choice;
use super::layout::{self, badge, failure, prose, with_summary};
use crate::forms::Encoding;
use crate::problem::Problem;
use crate::rights::Asker;
use crate::state::Shared;
use common::health::PartitionState;
use ring::{Layout, NodeId, PartitionId, ReplicaCount};
use starling::{ClusterMap, Key};
use views::Style;
use views::status::{MemberSummary, Summary};

/// The bucket whose ring is shown, and a key to locate in it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Place {
    bucket: String,
    key: String,
    encoding: Option<Encoding>,
}

/// The ring of one bucket, or of all.
struct Picture<'a> {
    summary: &'a Summary,
    n: ReplicaCount,
    /// The health of each partition.
    states: &'a [PartitionState],
    /// Says whose health that is.
    caption: String,
    /// A large ring is drawn by every so many partitions.
    step: usize,
    /// The partition of the typed key.
    marked: Option<PartitionId>,
}

impl Place {
    pub(super) fn of(bucket: &str, partition_key: &[u8]) -> Self {
        let choice = Choice::of(bucket, Some(&Key::new(partition_key, "")));
        Self {
            bucket: choice.bucket,
            key: choice.key,
            encoding: choice.encoding,
        }
    }

    /// Returns the partition key, which is empty if there is none.
    fn partition_key(&self) -> Result<Vec<u8>, Problem> {
        self.encoding.unwrap_or_default().decode(&self.key)
    }

    fn picture<'a>(&self, summary: &'a Summary, map: &ClusterMap) -> Result<Picture<'a>, String> {
        let bucket = &self.bucket;
        let key = self.partition_key().map_err(|problem| problem.detail)?;
        let (n, states, caption) = match summary.states_of(bucket) {
            Some((group, states)) => (group.n, states, format!("the health of bucket {bucket}")),
            None if !bucket.is_empty() => {
                return Err(format!(
                    "The status has no bucket {bucket}. A new bucket appears within seconds."
                ));
            }
            None if !key.is_empty() => return Err(NEEDS_BUCKET.to_owned()),
            None => {
                let caption = "the worst health of any bucket".to_owned();
                (summary.layout.n(), &summary.health.states, caption)
            }
        };
        Ok(Picture {
            summary,
            n,
            states,
            caption,
            step: states.len().div_ceil(MAX_CELLS).max(1),
            marked: (!key.is_empty()).then(|| PartitionId(map.ring_partition(bucket, &key))),
        })
    }
}

pub(super) async fn page(
    State(gateway): Shared,
    user: Asker,
    Address(place): Address<Place>,
) -> Response {
    let view = gateway.monitor.view();
    let map = gateway.client.topology();
    let picture = with_summary(&view, |summary| match place.picture(summary, &map) {
        Ok(picture) => picture.show(),
        Err(message) => failure(&message),
    });
    let typed = match place.partition_key() {
        Ok(key) if !fits_input(&key) => Place::of(&place.bucket, &key),
        Ok(_) | Err(_) => place,
    };
    let main = html! {
        h1 { "Ring" }
        form.card.fields action="ring" autocomplete="off" data-instant {
            label {
                "Bucket"
                select name="bucket" {
                    option value="" { "All buckets" }
                    (bucket_options(known_buckets(&map, &view), &typed.bucket))
                }
            }
            label.grow { "Key" input name="key" value=(typed.key) placeholder="Type a key"; }
            (encoding_field(typed.encoding))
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
            @if summary.has_plan { p.banner { (layout::plan_notice()) } }
            @if let Some(change) = &summary.change {
                p.banner { "The ring is changing: " (prose(change)) }
            }
            div.split {
                section.card {
                    (self.wheel())
                    ul.legend {
                        @for (state, style, name) in STATES {
                            @let count = self.states.iter().filter(|&&it| it == state).count();
                            @let style = if count == 0 { Style::Dim } else { style };
                            li { (badge(style, &format!("{count} {name}"))) }
                        }
                    }
                    p.muted { "Outside: " (self.caption) ". Inside: the owners, in their order." }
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
        let all = self.states.len();
        // Each region has n owners of its own.
        let circles = usize::from(self.n) * self.summary.layout.regions().count();
        let width = 60.0 / circles.max(4) as f64;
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
            svg.wheel viewBox="-170 -170 340 340" role="img"
                aria-label={ (title) " " (subtitle) } {
                @for (class, path) in paths {
                    path class=(class) d=(path) stroke-width=(format!("{:.1}", 0.87 * width)) {}
                }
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
            let mut regions = self.summary.layout.owners_by_region(self.n, partition);
            regions.find_map(|(_, owners)| owners.iter().position(|owner| owner == node))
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
        let cells = self.states.chunks(self.step);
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
const NEEDS_BUCKET: &str = "Choose a bucket: the place of a key depends on it.";
const MAX_CELLS: usize = 256;
const COLOURS: usize = 8;
