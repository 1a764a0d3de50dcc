//! A card for each node.
//!
//! The silence of a node that is down is a lower bound, because its observers forget the time when
//! they restart. The lag of a node is unknown while that node does not answer, or no other node
//! does.

use axum::extract::State;
use axum::response::Response;
use bytesize::ByteSize;
use maud::{Markup, html};

use super::address::{Address, NoParameters};
use super::layout::{self, badge, member_badge, with_summary};
use super::plot;
use crate::monitor::View;
use crate::rights::Asker;
use crate::state::Shared;
use ring::detector::DetectorConfig;
use views::Style;
use views::clock::wall;
use views::status::MemberSummary;
use views::text::{format_age, group_digits, quantity};

pub(super) async fn page(
    State(gateway): Shared,
    user: Asker,
    _: Address<NoParameters>,
) -> Response {
    let view = gateway.monitor.view();
    let cards = with_summary(&view, |summary| {
        html! {
            div.columns { @for member in &summary.members { (card(&view, member)) } }
        }
    });
    layout::page(
        "Nodes",
        &user,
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
            @if member.is_missing {
                p.banner {
                    "Start this node if its process has exited. If it is running, check its log \
                     and its network."
                }
            }
            div.heading {
                span { "Phi " strong { (phi) } } span.muted { "suspected above " (threshold) }
            }
            (plot::against(view, threshold, &|sample| sample.phi.get(&status.node).copied()))
            dl.facts {
                @if member.is_missing {
                    dt { "Silent for" }
                    dd {
                        @match member.silent_ms {
                            Some(ms) => { "at least " (format_age(ms)) },
                            None => "unknown",
                        }
                    }
                }
                dt { "Lacks" }
                dd {
                    @match member.lag {
                        Some(writes) => (quantity(writes, "write")),
                        None => "unknown",
                    }
                }
                dt { "Vnodes" } dd { (status.vnodes) }
                @if status.reachable {
                    @let cpu = view.samples.back().and_then(|it| it.cpu.get(&status.node));
                    @if let Some(percent) = cpu {
                        dt { "CPU" } dd { (format!("{percent:.0}")) " % of a core" }
                    }
                    @for process in member.vitals.iter().flat_map(|vitals| &vitals.process) {
                        dt { "Memory" } dd { (ByteSize(process.memory_bytes)) }
                        dt { "Uptime" } dd { (format_age(process.uptime_ms)) }
                    }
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
                    dd { (member.vitals.as_ref().map_or("unknown", |vitals| &vitals.version)) }
                }
                // An authority matters only when it expires before the node's own certificate.
                @let certificates = member.vitals.iter().flat_map(|it| &it.certificates);
                @if let Some(ends) = certificates.map(|(_, ends)| *ends).min() {
                    dt { "Certificate" } dd { (days_left(ends)) }
                }
            }
        }
    }
}

fn days_left(ends: u64) -> Markup {
    let days = ends
        .checked_sub(wall().as_secs())
        .map(|seconds| seconds / 86_400);
    match days {
        None => badge(Style::Error, "expired"),
        Some(days @ ..30) => badge(Style::Warning, &quantity(days, "day")),
        Some(days) => html! { (quantity(days, "day")) },
    }
}
