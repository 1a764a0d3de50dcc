//! The first page: the verdict, the advice, and the traffic.

use axum::extract::State;
use axum::response::Response;
use maud::{Markup, html};

use super::address::{Address, NoParameters};
use super::layout::{self, badge, member_badge, prose, tone, verdict, with_summary};
use super::{demo, plot};
use crate::monitor::View;
use crate::rights::Asker;
use crate::state::Shared;
use common::health::Verdict;
use views::Style;
use views::status::Summary;
use views::text::quantity;

pub(super) async fn page(
    State(gateway): Shared,
    user: Asker,
    _: Address<NoParameters>,
) -> Response {
    let view = gateway.monitor.view();
    let is_outdated = view.outdated_for().is_some();
    let main = html! {
        div #health data-live { (with_summary(&view, |summary| health(&view, summary))) }
        div #plots .columns data-live {
            (plot::card(&view, "Requests", "per second", &[
                ("reads", &|sample| Some(sample.reads)),
                ("writes", &|sample| Some(sample.writes)),
            ]))
            (plot::card(&view, "Latency at the nodes", "ms", &[
                ("median", &|sample| sample.median),
                ("p99", &|sample| sample.p99),
            ]))
            (plot::card(&view, "Errors", "per second", &[
                ("failed", &|sample| Some(sample.failures)),
            ]))
        }
        div #regions .outdated[is_outdated] data-live {
            @if let Some(summary) = &view.summary { (regions(summary)) }
        }
        section.card {
            h2 { "Nodes" }
            ul #members .tiles.outdated[is_outdated] data-live {
                @for member in view.summary.iter().flat_map(|summary| &summary.members) {
                    li id={ "node-" (member.status.node) } {
                        div {
                            a href={ "nodes#node-" (member.status.node) } { (member.status.name) }
                            span.muted { "zone " (member.zone) }
                        }
                        (member_badge(&view, member))
                        @if gateway.settings.demo.is_some() { (demo::node_button(member)) }
                    }
                }
            }
            @if let Some(demo) = &gateway.settings.demo { (demo::controls(demo)) }
        }
    };
    layout::page("Overview", &user, &view, &main)
}

fn health(view: &View, summary: &Summary) -> Markup {
    html! {
        section class={ "card hero " (tone(verdict(view).0)) } {
            h1 {
                @if view.outdated_for().is_some() { "The state of the cluster is unknown." }
                @else { (sentence(summary)) }
            }
            @if !summary.advice.is_empty() && view.outdated_for().is_none() {
                ul.advice { @for advice in &summary.advice { li { (prose(advice)) } } }
            }
            @if let Some(change) = &summary.change {
                p { a href="ring" { "The ring is changing" } ": " (prose(change)) }
            }
            @if summary.has_plan {
                p { (layout::plan_notice()) " " a href="ring" { "See what it moves" } }
            }
            @for note in &summary.notes { p.muted { (prose(note)) } }
        }
    }
}

fn regions(summary: &Summary) -> Markup {
    html! {
        @if !summary.regions.is_empty() {
            section.card {
                h2 { "Regions" }
                ul.tiles {
                    @for region in &summary.regions {
                        @let (style, state) = region.state_word();
                        @let nodes = quantity(region.nodes as u64, "node");
                        li {
                            div {
                                strong { (region.name) }
                                span.muted { (region.reachable) " of " (nodes) }
                                span.muted { "behind: " (region.lag_text()) }
                            }
                            (badge(style, state))
                        }
                    }
                }
            }
        }
    }
}

fn sentence(summary: &Summary) -> String {
    let present = summary
        .members
        .iter()
        .filter(|member| member.state != "removed");
    let all = present.clone().count();
    let partitions = summary.health.partitions;
    let troubled = present.filter(|member| member.style != Style::Good);
    let troubled: Vec<_> = troubled
        .map(|member| format!("{} is {}", member.status.name, member.state))
        .collect();
    let trouble = match troubled.len() {
        0 => "some replicas lag or cannot be reached".to_owned(),
        1 | 2 => troubled.join(" and "),
        many => format!("{many} of {all} nodes need attention"),
    };
    match summary.health.verdict {
        Verdict::Healthy if summary.verdict != Verdict::Healthy => {
            "All nodes work, but data may be missing.".to_owned()
        }
        Verdict::Healthy => format!(
            "The cluster is healthy, with {} and {} partitions.",
            quantity(all as u64, "node"),
            partitions.all
        ),
        Verdict::Degraded if !summary.regions.is_empty() => {
            format!("Every request with a local quorum succeeds, but {trouble}.")
        }
        Verdict::Degraded => format!("Every request succeeds, but {trouble}."),
        Verdict::Unavailable => {
            let failing = partitions.unavailable + partitions.below_quorum;
            // Often only strong keys, or the clients of one region.
            let requests = if summary.regions.is_empty() {
                "Requests"
            } else {
                "Some requests"
            };
            format!(
                "{requests} fail in {failing} of {} partitions: {trouble}.",
                partitions.all
            )
        }
    }
}
