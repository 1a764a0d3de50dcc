//! Who causes the load: the tables of `starling top`.

use axum::extract::State;
use axum::response::Response;
use maud::{Markup, html};

use super::address::{Address, NoParameters};
use super::layout::{self, failure, prose};
use super::names::key_link;
use crate::rights::Asker;
use crate::state::Shared;
use listener::Access;
use views::traffic::{KeyLoad, Load, Rates, Traffic};

pub(super) async fn page(
    State(gateway): Shared,
    user: Asker,
    _: Address<NoParameters>,
) -> Response {
    let tables = match Traffic::collect(&gateway.client, ROWS).await {
        Ok(mut traffic) => {
            let keys = traffic.keys.iter_mut();
            for hidden in keys.filter(|hot| !user.has_bucket(&hot.bucket, Access::Read)) {
                (hidden.key, hidden.sort) = (None, None);
            }
            tables(&traffic)
        }
        Err(error) => failure(&format!("Cannot get the load: {error}")),
    };
    let main = html! {
        h1 { "Load" }
        p.muted { "The requests of the last 10 seconds, estimated from samples." }
        div #load-tables data-live { (tables) }
    };
    layout::page("Load", &user, &gateway.monitor.view(), &main)
}

fn tables(traffic: &Traffic) -> Markup {
    let named = |loads: &[Load]| {
        Vec::from_iter(
            loads
                .iter()
                .map(|load| (html! { td { (load.name) } }, load.rates)),
        )
    };
    let keys = Vec::from_iter(traffic.keys.iter().map(|key| (key_cells(key), key.rates)));
    html! {
        @for node in &traffic.missing {
            p.banner { "Without the requests of " (node.name) ": " (prose(&node.error)) }
        }
        (table("Hottest keys", &["Key", "Bucket", "Mostly by"], &keys))
        (table("Clients", &["Client"], &named(&traffic.clients)))
        (table("Buckets", &["Bucket"], &named(&traffic.buckets)))
        (table("Nodes", &["Node"], &named(&traffic.nodes)))
    }
}

fn key_cells(hot: &KeyLoad) -> Markup {
    html! {
        td.name {
            @match hot.to_key() {
                Some(key) => (key_link(&hot.bucket, &key)),
                None => span.muted title="It needs the right `read`." { (hot.key_text()) },
            }
        }
        td { (hot.bucket) }
        td { (hot.client) }
    }
}

fn table(title: &str, headings: &[&str], rows: &[(Markup, Rates)]) -> Markup {
    html! {
        section.card.scrolling {
            h2 { (title) }
            @if rows.is_empty() { p.muted { "No requests." } } @else {
                table {
                    tr {
                        @for heading in headings { th { (heading) } }
                        @for heading in Rates::HEADINGS { th.figure { (heading) } }
                    }
                    @for (names, rates) in rows {
                        tr { (names) @for text in rates.texts() { td.figure { (text) } } }
                    }
                }
            }
        }
    }
}

const ROWS: usize = 10;
