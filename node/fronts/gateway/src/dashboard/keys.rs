//! Browses the buckets and their keys.

use axum::extract::{Query, State};
use axum::response::Response;
use maud::{Markup, html};
use serde::{Deserialize, Serialize};

use super::find::{self, Search};
use super::key;
use super::layout::{self, prose};
use crate::api::list_keys;
use crate::forms::Encoding;
use crate::problem::Problem;
use crate::rights::{Asker, check_bucket};
use crate::state::{Gateway, Shared};
use listener::Access;
use starling::{ClusterMap, Key};
use views::bucket::BucketKind;
use views::bytes::hex;
use views::text::excerpt;

/// What the parameters of a page choose.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Choice {
    pub(super) bucket: Option<String>,
    pub(super) key: Option<String>,
    sort: Option<String>,
    encoding: Option<Encoding>,
    cursor: Option<String>,
    /// Lists the sort keys of `key` that begin with `sort`.
    find: Option<bool>,
}

impl Choice {
    pub(super) fn of(bucket: &str, key: Option<&Key>) -> Self {
        let mut choice = Self {
            bucket: Some(bucket.to_owned()),
            ..Self::default()
        };
        if let Some(key) = key {
            let text = |bytes| str::from_utf8(bytes).ok().map(str::to_owned);
            choice.key = text(&key.partition);
            choice.sort = text(&key.sort);
            if choice.key.is_none() || choice.sort.is_none() {
                choice.key = Some(hex(&key.partition));
                choice.sort = Some(hex(&key.sort));
                choice.encoding = Some(Encoding::Hex);
            }
        }
        choice
    }

    /// An empty field of a form chooses no key.
    pub(super) fn key(&self) -> Result<Option<Key>, Problem> {
        let partition = self.key.as_deref().filter(|key| !key.is_empty());
        partition
            .map(|partition| {
                self.encoding
                    .unwrap_or_default()
                    .key(partition, self.sort.as_deref())
            })
            .transpose()
    }

    pub(super) fn link(&self, path: &str) -> String {
        format!("{path}?{}", query_of(self))
    }
}

/// Returns the parameters of a page as the query of a link.
#[expect(
    clippy::expect_used,
    reason = "a link without them would show another page"
)]
pub(super) fn query_of(parameters: &impl Serialize) -> String {
    serde_urlencoded::to_string(parameters).expect("parameters are texts, numbers and flags")
}

pub(super) async fn page(
    State(gateway): Shared,
    user: Asker,
    Query(choice): Query<Choice>,
    Query(search): Query<Search>,
) -> Response {
    if choice.bucket.is_none() {
        // Without an answer, the buckets that are known will do.
        gateway.client.refresh().await.ok();
    }
    let map = gateway.client.topology();
    let is_text = choice.encoding != Some(Encoding::Hex);
    let mut chosen = choice.bucket.iter();
    let allowed = chosen.try_for_each(|bucket| check_bucket(&user, bucket, Access::Read));
    let shown = match (&choice.bucket, allowed.and_then(|()| choice.key())) {
        (None, _) => buckets(&map),
        (Some(_), Err(problem)) => failure(&problem),
        (Some(_), Ok(None)) if choice.sort.as_ref().is_some_and(|sort| !sort.is_empty()) => {
            layout::failure(NEEDS_KEY)
        }
        (Some(bucket), Ok(None)) => {
            let cursor = choice.cursor.as_deref();
            let keys = async {
                if search.field.is_empty() {
                    listing(&gateway, bucket, cursor).await
                } else {
                    find::hits(&gateway, bucket, &search, cursor).await
                }
            };
            let (form, keys) = tokio::join!(find::form(&gateway, bucket, &search), keys);
            html! { (form.unwrap_or_default()) (keys.unwrap_or_else(|error| failure(&error))) }
        }
        (Some(bucket), Ok(Some(key))) if choice.find == Some(true) => {
            sort_keys(&gateway, bucket, &key, choice.cursor.as_deref())
                .await
                .unwrap_or_else(|error| failure(&error))
        }
        (Some(bucket), Ok(Some(key))) => {
            let shown = key::show(&gateway, bucket, &key, &choice.link("ring")).await;
            html! { div #key data-live { (shown.unwrap_or_else(|error| failure(&error))) } }
        }
    };
    let main = html! {
        h1 { "Keys" }
        form.card.fields action="keys" {
            (bucket_field(&map, choice.bucket.as_deref()))
            label.grow {
                "Key"
                input name="key" value=[choice.key.as_ref().filter(|_| is_text)] placeholder="All \
                    keys";
            }
            label { "Sort key" input name="sort" value=[choice.sort.as_ref().filter(|_| is_text)]; }
            button.primary { "Show" }
            button #find name="find" value="true" { "Find by prefix" }
        }
        (shown)
    };
    layout::page("Keys", &user, &gateway.monitor.view(), &main)
}

pub(super) fn bucket_field(map: &ClusterMap, chosen: Option<&str>) -> Markup {
    html! {
        label {
            "Bucket"
            select name="bucket" {
                @for bucket in map.buckets() {
                    option selected[chosen == Some(&bucket.name)] { (bucket.name) }
                }
            }
        }
    }
}

fn buckets(map: &ClusterMap) -> Markup {
    html! {
        section.card {
            h2 { "Buckets" }
            @if map.buckets().next().is_none() {
                p.muted { (prose("There are no buckets yet. Create one with `starling bucket \
                    create`.")) }
            }
            ul.tiles {
                @for bucket in map.buckets() {
                    li {
                        a href=(Choice::of(&bucket.name, None).link("keys")) { (bucket.name) }
                        span.muted { (BucketKind::of(bucket)) ", n = " (bucket.n) }
                    }
                }
            }
        }
    }
}

async fn listing(gateway: &Gateway, bucket: &str, cursor: Option<&str>) -> Result<Markup, Problem> {
    let (mut keys, cursor) =
        list_keys(gateway.client.bucket(bucket).keys(), cursor, PAGE.into()).await?;
    keys.sort();
    let more = cursor.is_some().then(|| Choice {
        cursor,
        ..Choice::of(bucket, None)
    });
    let more = more.map(|more| more.link("keys"));
    Ok(html! { section.card { h2 { "Some keys of " (bucket) } (names(bucket, &keys, more)) } })
}

/// Lists the keys with one partition key whose sort keys begin with a prefix.
async fn sort_keys(
    gateway: &Gateway,
    bucket: &str,
    prefix: &Key,
    cursor: Option<&str>,
) -> Result<Markup, Problem> {
    let properties = gateway.bucket(bucket).await?;
    if properties.is_strong() {
        return Err(Problem::bad_request(
            "Strong keys have no order, so they cannot be found by a prefix.",
        ));
    }
    let scan = gateway
        .client
        .bucket(bucket)
        .scan_states(&prefix.partition, properties.kind);
    let scan = scan.prefix(&prefix.sort).page_size(PAGE.into());
    let mut scan = cursor
        .into_iter()
        .fold(scan, |scan, cursor| scan.resume(cursor));
    let mut keys = Vec::new();
    while keys.len() < PAGE.into()
        && let Some(entry) = scan.try_next().await?
    {
        keys.push(entry.key);
    }
    let more = scan.cursor().map(|cursor| Choice {
        cursor: Some(cursor),
        find: Some(true),
        ..Choice::of(bucket, Some(prefix))
    });
    let more = more.map(|more| more.link("keys"));
    Ok(html! {
        section.card {
            h2 { "Sort keys of " bdi { (excerpt(&prefix.partition, 80)) } }
            (names(bucket, &keys, more))
            @if keys.is_empty() { p.muted { (NEEDS_KEY) } }
        }
    })
}

/// Lists keys, with the link to the next page if there are `more`.
pub(super) fn names(bucket: &str, keys: &[Key], more: Option<String>) -> Markup {
    html! {
        @if keys.is_empty() { p.muted { "No keys were found." } }
        ul.names {
            @for key in keys {
                li {
                    a href=(Choice::of(bucket, Some(key)).link("keys")) {
                        bdi { (excerpt(&key.partition, 80)) }
                        @if !key.sort.is_empty() {
                            span.muted { " › " bdi { (excerpt(&key.sort, 80)) } }
                        }
                    }
                }
            }
        }
        @if let Some(more) = more { a.button href=(more) { "More keys" } }
    }
}

fn failure(problem: &Problem) -> Markup {
    layout::failure(&problem.detail)
}

pub(super) const PAGE: u16 = 60;
const NEEDS_KEY: &str = "Only sort keys can be found by a prefix, because keys are placed by their \
                         hash: give the whole key, and the beginning of the sort key.";
