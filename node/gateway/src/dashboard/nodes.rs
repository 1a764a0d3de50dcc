//! A card for each node.

use axum::extract::State;
use axum::response::Response;
use bytesize::ByteSize;
use maud::{Markup, html};

use super::layout::{self, badge, count, member_badge, with_summary};
use super::plot;
use crate::monitor::View;
use crate::state::Shared;
use ring::detector::DetectorConfig;
use views::Style;
use views::clock::wall;
use views::status::MemberSummary;
use views::text::group_digits;

pub(super) async fn page(State(gateway): Shared) -> Response {
    let view = gateway.monitor.view();
    let cards = with_summary(&view, |summary| {
        html! {
            div.columns { @for member in &summary.members { (card(&view, member)) } }
        }
    });
    layout::page(
        "Nodes",
        &view,
        &html! { h1 { "Nodes" } div #nodes data-live { (cards) } },
    )
}

fn card(view: &View, member: &MemberSummary) -> Markup {
    let status = &member.status;
    let threshold = DetectorConfig::default().phi_suspect;
    let phi = member.phi.map_or_else(
        || "–".to_owned(),
        |phi| format!("{:.1}", f64::from(phi) / 100.0),
    );
    html! {
        section.card id={ "node-" (status.node) } {
            div.heading { h2 { (status.name) } (member_badge(view, member)) }
            p.muted { "zone " (member.zone) " · " (status.address) }
            div.heading {
                span { "Phi " strong { (phi) } } span.muted { "suspected above " (threshold) }
            }
            (plot::against(view, threshold, &|sample| sample.phi.get(&status.node).copied()))
            dl.facts {
                dt { "Lacks" } dd { (group_digits(member.lag)) " writes" }
                dt { "Vnodes" } dd { (status.vnodes) }
                @if status.reachable {
                    dt { "Rows" } dd { (group_digits(status.rows)) }
                    dt { "Disk" }
                    dd {
                        (ByteSize(status.disk_bytes))
                        @let vitals = member.vitals.as_ref();
                        @if let Some(free) = vitals.and_then(|vitals| vitals.free_bytes) {
                            ", " (ByteSize(free)) " free"
                        }
                    }
                    dt { "Version" }
                    dd { (member.vitals.as_ref().map_or("older", |vitals| &vitals.version)) }
                }
            }
            @if let Some(vitals) = &member.vitals {
                h3 { "Certificates" }
                dl.facts.certificates {
                    @for (name, ends) in &vitals.certificates {
                        dt { (name) } dd { (days_left(*ends)) }
                    }
                }
            }
        }
    }
}

fn days_left(ends: u64) -> Markup {
    let days = ends
        .checked_sub(wall().as_secs())
        .map(|seconds| seconds / 86_400);
    match days.map(|days| usize::try_from(days).unwrap_or(usize::MAX)) {
        None => badge(Style::Error, "expired"),
        Some(days @ ..30) => badge(Style::Warning, &count(days, "day")),
        Some(days) => html! { (count(days, "day")) },
    }
}
