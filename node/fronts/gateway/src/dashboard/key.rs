//! One key: what a reader sees, and what each replica has.

use maud::{Markup, html};

use super::json;
use super::layout::{badge, prose};
use crate::forms::Contents;
use crate::problem::Problem;
use crate::state::Gateway;
use redis_front::{Contents as RedisContents, database_of};
use starling::wire::{ReplicaState, RowState};
use starling::{Inspection, Key, State};
use views::Style;
use views::bucket::BucketKind;
use views::bytes::JsonBytes;
use views::clock::wall;
use views::text::{excerpt, format_age, format_ttl, path_text, quantity};

pub(super) async fn show(
    gateway: &Gateway,
    bucket: &str,
    key: &Key,
    on_ring: &str,
) -> Result<Markup, Problem> {
    let inspection = gateway.client.inspect(bucket, key).await?;
    let Inspection {
        bucket, replicas, ..
    } = &inspection;
    let state = if bucket.is_strong() {
        let found = gateway.client.strong(&bucket.name).get_with_ttl(key).await;
        found.map(|found| {
            let (found, ttl) = found.unzip();
            let value = found.map(|found| found.value.to_vec().into());
            (ttl.flatten(), State::Register(value))
        })
    } else {
        // With the replicas that answer, so that the page also works below the quorum.
        let answering = replicas
            .iter()
            .filter(|replica| replica.error.is_empty() && !replica.catching_up)
            .count();
        let r = u8::try_from(answering)
            .unwrap_or(u8::MAX)
            .clamp(1, bucket.r);
        gateway
            .client
            .bucket(&bucket.name)
            .state(key, bucket.kind)
            .r(r)
            .await
            .map(|read| (read.ttl(), read.into_value()))
    };
    Ok(html! {
        section.card {
            div.heading {
                h2.name {
                    bdi { (excerpt(&key.partition, WIDTH)) }
                    @if !key.sort.is_empty() { " › " bdi { (excerpt(&key.sort, WIDTH)) } }
                }
                span.muted {
                    (BucketKind::of(bucket)) " · " a href=(on_ring) {
                        "partition " (inspection.partition)
                    }
                }
            }
            @match state {
                Ok((ttl, state)) => {
                    @let of_front = database_of(&bucket.name).map(|_| state.clone());
                    @match of_front.and_then(RedisContents::of_state) {
                        Some(value) => (as_in_redis(&value)),
                        None => (contents(&state.into())),
                    }
                    @if let Some(ttl) = ttl { p.muted { "Expires in " (format_ttl(ttl)) } }
                },
                Err(error) => p.banner { (prose(&error.to_string())) },
            }
        }
        h2 { "Replicas" }
        p.muted { (prose(&inspection.verdict)) }
        div.columns { @for state in replicas { (replica(state)) } }
    })
}

fn as_in_redis(value: &RedisContents) -> Markup {
    let entries = value.entries();
    let shown = |bytes: &[u8]| text(&JsonBytes::of(bytes));
    html! {
        p.muted { "Redis type: " (value.type_name()) }
        @match value {
            RedisContents::String(string) => (block(&JsonBytes::of(string))),
            RedisContents::Hash(_) | RedisContents::SortedSet(_) => dl.map {
                @for (name, value) in entries.iter().take(SHOWN) {
                    dt { (shown(name)) } dd { (shown(value.as_deref().unwrap_or_default())) }
                }
            },
            RedisContents::Set(_) | RedisContents::List(_) => ul.entries {
                @for (entry, _) in entries.iter().take(SHOWN) { li { (shown(entry)) } }
            },
        }
        @if entries.len() > SHOWN { p.muted { "and " (entries.len() - SHOWN) " more" } }
    }
}

fn contents(shown: &Contents) -> Markup {
    let items = shown.items.iter().flatten().map(|item| &item.item);
    let entries: Vec<_> = shown.elements.iter().flatten().chain(items).collect();
    let values = shown.values.as_deref().unwrap_or_default();
    let fields = shown.fields.as_deref().unwrap_or_default();
    let number = shown
        .number
        .clone()
        .or_else(|| Some(if shown.enabled? { "on" } else { "off" }.to_owned()));
    let all = entries.len() + values.len() + fields.len();
    html! {
        @if values.len() > 1 {
            p { (badge(Style::Warning, &quantity(values.len() as u64, "sibling"))) }
        }
        @if !values.is_empty() {
            div.siblings { @for value in values.iter().take(SHOWN) { (block(value)) } }
        }
        @if !entries.is_empty() {
            ul.entries { @for entry in entries.iter().take(SHOWN) { li { (text(entry)) } } }
        }
        @if !fields.is_empty() {
            dl.map {
                @for field in fields.iter().take(SHOWN) {
                    dt { (text(&field.name)) " " span.muted { (field.kind) } }
                    dd { (contents(&field.contents)) }
                }
            }
        }
        @if all > SHOWN { p.muted { "and " (all - SHOWN) " more" } }
        @match number {
            Some(number) => p.number { (number) },
            None if all == 0 => p.muted { "It holds nothing." },
            None => {}
        }
    }
}

fn replica(replica_state: &ReplicaState) -> Markup {
    let (style, state) = match replica_state {
        _ if !replica_state.error.is_empty() => (Style::Error, "no answer".to_owned()),
        _ if replica_state.catching_up => (Style::Warning, "catching up".to_owned()),
        _ if !replica_state.lacks.is_empty() => (Style::Warning, "behind".to_owned()),
        _ => (Style::Good, "up to date".to_owned()),
    };
    html! {
        section.card.replica {
            div.heading { h3 { (replica_state.name) } (badge(style, &state)) }
            @if !replica_state.error.is_empty() { p.muted { (replica_state.error) } }
            @if !replica_state.lacks.is_empty() {
                p { "Lacks " (excerpt(replica_state.lacks.join(", ").as_bytes(), WIDTH)) }
            }
            @for one in replica_state.rows.iter().take(ROWS) { (row(one)) }
            @if replica_state.rows.len() > ROWS {
                p.muted { "and " (quantity((replica_state.rows.len() - ROWS) as u64, "more row")) }
            }
        }
    }
}

fn row(row: &RowState) -> Markup {
    let now_ms = u64::try_from(wall().as_millis()).unwrap_or(u64::MAX);
    html! {
        @if !row.path.is_empty() || !row.part.is_empty() {
            p.name {
                bdi { (excerpt(path_text(&row.path).as_bytes(), WIDTH)) }
                " " (row.leaf) " " bdi { (excerpt(&row.part, 80)) }
            }
        }
        div.siblings {
            @for version in row.versions.iter().take(SHOWN) {
                div {
                    @if !version.body.is_empty() { pre { (excerpt(&version.body, WIDTH)) } }
                    small.muted {
                        (version.dot) " · " (format_age(now_ms.saturating_sub(version.hlc_ms))) " \
                            ago"
                        @if let Some(at) = version.expires_ms {
                            " · expires in " (format_age(at.saturating_sub(now_ms)))
                        }
                    }
                }
            }
        }
    }
}

fn block(value: &JsonBytes) -> Markup {
    html! {
        pre {
            @match json::indented(&value.decode().unwrap_or_default()) {
                Some(lines) => @for line in lines { (excerpt(line.as_bytes(), WIDTH)) "\n" },
                None => (text(value)),
            }
        }
    }
}

fn text(bytes: &JsonBytes) -> Markup {
    html! { bdi { (excerpt(&bytes.decode().unwrap_or_default(), WIDTH)) } }
}

/// The most characters of a key or a value, entries of a key, and rows of a replica.
const WIDTH: usize = 600;
const SHOWN: usize = 100;
const ROWS: usize = 20;
