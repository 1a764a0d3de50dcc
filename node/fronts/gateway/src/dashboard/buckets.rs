//! The buckets with their settings, and the size of one when somebody asks: that reads every
//! partition.

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use bytesize::ByteSize;
use maud::{Markup, html};
use serde::{Deserialize, Serialize};

use super::address::{Address, link};
use super::keys::Choice;
use super::layout::{self, failure, prose};
use crate::rights::Asker;
use crate::state::{Gateway, Shared};
use starling::{BucketSize, Error};
use views::bucket::BucketView;
use views::text::{format_ttl, group_digits};

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Measured {
    bucket: Option<String>,
}

pub(super) async fn page(
    State(gateway): Shared,
    user: Asker,
    Address(measured): Address<Measured>,
) -> Response {
    let shown = table(&gateway, measured.bucket.as_deref()).await;
    let main = html! {
        h1 { "Buckets" }
        (shown.unwrap_or_else(|error| failure(&error.to_string())))
    };
    layout::page("Buckets", &user, &gateway.monitor.view(), &main)
}

async fn table(gateway: &Gateway, measured: Option<&str>) -> Result<Markup, Error> {
    let buckets = gateway.buckets().await?;
    let size = match measured {
        Some(name) => Some(gateway.client.bucket_size(name).await),
        None => None,
    };
    let size_of = |bucket: &BucketView| {
        size.as_ref()?
            .as_ref()
            .ok()
            .filter(|_| measured == Some(&bucket.name))
    };
    Ok(html! {
        @if let Some(Err(error)) = &size {
            (failure(&format!("Cannot estimate the size: {error}")))
        }
        section.card.scrolling {
            @if buckets.is_empty() {
                p.muted { (prose("There are no buckets. Create one with `starling bucket \
                    create`.")) }
            } @else {
                table {
                    tr { @for heading in HEADINGS { th { (heading) } } }
                    @for bucket in &buckets { (row(bucket, size_of(bucket))) }
                }
            }
        }
    })
}

fn row(bucket: &BucketView, size: Option<&BucketSize>) -> Markup {
    let measured = Measured {
        bucket: Some(bucket.name.clone()),
    };
    html! {
        tr {
            td { a href=(Choice::of(&bucket.name, None).link()) { (bucket.name) } }
            td { (bucket.kind) }
            td { (bucket.n) " / " (bucket.r) " / " (bucket.w) }
            td { (bucket.durability) }
            td { (bucket.siblings_if_any().unwrap_or("–")) }
            td { @if bucket.sloppy { "yes" } @else { "no" } }
            td {
                @match bucket.ttl_ms {
                    Some(ms) => (format_ttl(Duration::from_millis(ms))),
                    None => "none",
                }
                @if let Some(key_expiry) = bucket.key_expiry { ", whole keys, " (key_expiry) }
            }
            td.size {
                @match size {
                    Some(size) => {
                        @if !size.is_exact { "about " }
                        (group_digits(size.keys))
                        @if size.keys == 1 { " key, " } @else { " keys, " }
                        (bucket.usage().unwrap_or_else(|| ByteSize(size.bytes).to_string()))
                    },
                    None => {
                        @if let Some(usage) = bucket.usage() { (usage) " · " }
                        a href=(link("buckets", &measured)) { "Estimate" }
                    },
                }
            }
        }
    }
}

const HEADINGS: [&str; 8] = [
    "Bucket",
    "Kind",
    "n / r / w",
    "Durability",
    "Siblings",
    "Sloppy",
    "Time to live",
    "Size",
];
