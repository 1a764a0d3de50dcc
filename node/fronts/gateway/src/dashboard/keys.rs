//! Browses the buckets and their keys.

use std::ops::Not;

use axum::extract::State;
use axum::response::Response;
use maud::{Markup, html};
use serde::{Deserialize, Serialize};

use super::address::{
    Address, bucket_options, encoding_field, filled, fits_input, known_buckets, link, wrong_address,
};
use super::contents::Extent;
use super::layout::{self, failure, prose};
use super::names::{key_list, name};
use super::{find, key};
use crate::api::{cursor_unless_at_end, filters, list_keys};
use crate::forms::Encoding;
use crate::problem::Problem;
use crate::rights::{Asker, check_bucket};
use crate::state::{Gateway, Shared};
use listener::{Access, User};
use starling::wire::Filter;
use starling::{BucketProperties, Key, Kind};
use views::bucket::BucketView;
use views::bytes::hex;

/// The parameters of the page. An empty one chooses nothing.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Choice {
    pub(super) bucket: String,
    pub(super) key: String,
    sort: String,
    pub(super) encoding: Option<Encoding>,
    /// Lists the sort keys of `key` that begin with `sort`.
    #[serde(skip_serializing_if = "Not::not")]
    find: bool,
    /// Shows all contents of the key.
    #[serde(skip_serializing_if = "Not::not")]
    whole: bool,
    /// The index to search. The parameters below are those of a find in the API.
    pub(super) field: String,
    pub(super) members: String,
    pub(super) value: String,
    pub(super) prefix: String,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) within: String,
    /// Applies to a search, a listing and sort keys.
    pub(super) filter: String,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) as_text: bool,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) descending: bool,
    pub(super) cursor: String,
}

/// A part of a page, and about how much of the stored contents had to be read for it.
pub(super) struct Shown {
    pub(super) markup: Markup,
    pub(super) bytes_read: usize,
}

/// The subjects of the page.
#[derive(Debug, Clone, Copy)]
enum Subject {
    Buckets,
    Listing,
    Search,
    SortKeys,
    Key,
}

impl Choice {
    pub(super) fn of(bucket: &str, key: Option<&Key>) -> Self {
        let mut choice = Self {
            bucket: bucket.to_owned(),
            ..Self::default()
        };
        if let Some(key) = key {
            let is_text = fits_input(&key.partition) && fits_input(&key.sort);
            let written = |bytes: &[u8]| match is_text {
                true => String::from_utf8_lossy(bytes).into_owned(),
                false => hex(bytes),
            };
            choice.key = written(&key.partition);
            choice.sort = written(&key.sort);
            choice.encoding = (!is_text).then_some(Encoding::Hex);
        }
        choice
    }

    pub(super) fn link(&self) -> String {
        link("keys", self)
    }

    /// Returns the next page, if a cursor leads to one.
    pub(super) fn resumed(&self, cursor: Option<String>) -> Option<Self> {
        cursor.map(|cursor| Self {
            cursor,
            ..self.clone()
        })
    }

    fn filters(&self) -> Result<Vec<Filter>, Problem> {
        filters(Some(self.filter.as_str()).filter(|text| !text.is_empty()))
    }

    fn key(&self) -> Result<Key, Problem> {
        let encoding = self.encoding.unwrap_or_default();
        encoding.key(&self.key, Some(&self.sort))
    }

    /// Refuses a parameter that has no effect beside the others.
    fn subject(&self) -> Result<Subject, Problem> {
        let pairs = filled(self);
        let names = pairs.iter().filter_map(|pair| pair.split('=').next());
        let mut names = names.filter(|name| !["bucket", "encoding"].contains(name));
        let is_search = names.clone().any(|name| SEARCH.contains(&name));
        let (subject, known, words): (_, &[&str], _) = match self {
            _ if self.bucket.is_empty() => (Subject::Buckets, &["find"], "without `bucket`"),
            _ if self.key.is_empty() && is_search => (Subject::Search, &SEARCH, "in a search"),
            _ if self.key.is_empty() => (Subject::Listing, &["sort", "find"], "without `key`"),
            _ if self.find => (Subject::SortKeys, &["key", "sort", "find"], "with `find`"),
            _ => (Subject::Key, &["key", "sort", "whole"], "with `key`"),
        };
        let has_pages = !matches!(subject, Subject::Buckets | Subject::Key);
        match names.find(|&name| {
            !(known.contains(&name) || has_pages && ["cursor", "filter"].contains(&name))
        }) {
            Some(name) => Err(wrong_address(&format!("`{name}` has no effect {words}"))),
            None => Ok(subject),
        }
    }
}

pub(super) async fn page(
    State(gateway): Shared,
    user: Asker,
    Address(choice): Address<Choice>,
) -> Result<Response, Problem> {
    let subject = choice.subject()?;
    let mut listed = None;
    let shown = match subject {
        Subject::Buckets => match gateway.buckets().await {
            Ok(buckets) => Ok(tiles(listed.insert(buckets))),
            Err(error) => Err(error.into()),
        },
        Subject::Key if !choice.whole => Ok(Box::pin(live_key(&gateway, &user, &choice)).await),
        _ => Box::pin(in_bucket(&gateway, &user, &choice, subject)).await,
    };
    let map = gateway.client.topology();
    let view = gateway.monitor.view();
    let buckets = match &listed {
        Some(listed) => listed.iter().map(|bucket| bucket.name.as_str()).collect(),
        None => known_buckets(&map, &view),
    };
    let typed = match choice.key() {
        Ok(key) if !fits_input(&key.partition) || !fits_input(&key.sort) => {
            Choice::of(&choice.bucket, Some(&key))
        }
        Ok(_) | Err(_) => choice,
    };
    let main = html! {
        h1 { "Keys" }
        form.card.fields action="keys" autocomplete="off" {
            label { "Bucket" select name="bucket" { (bucket_options(buckets, &typed.bucket)) } }
            label.grow { "Key" input name="key" value=(typed.key) placeholder="All keys"; }
            label { "Sort key" input name="sort" value=(typed.sort); }
            (filter_field(&typed.filter))
            (encoding_field(typed.encoding))
            button.primary { "Show" }
            button #find name="find" value="true" { "Find by prefix" }
        }
        (or_failure(shown))
    };
    Ok(layout::page("Keys", &user, &view, &main))
}

/// Shows the beginning of a key. A refusal is live too, so that it replaces the contents of an open
/// page. A large key is not live, because each refresh would read all of it from every replica.
async fn live_key(gateway: &Gateway, user: &User, choice: &Choice) -> Markup {
    let shown = async {
        check_bucket(user, &choice.bucket, Access::Read)?;
        let key = choice.key()?;
        let whole = Choice {
            whole: true,
            ..Choice::of(&choice.bucket, Some(&key))
        };
        let extent = Extent::Beginning(whole.link());
        key::show(gateway, &choice.bucket, &key, &extent).await
    };
    match shown.await {
        Ok(Shown { markup, bytes_read }) if bytes_read > MAX_LIVE_BYTES => html! {
            div #key {
                p.banner {
                    "This key is large, so the page is not updated. "
                    a href=(choice.link()) { "Read it again" }
                }
                (markup)
            }
        },
        shown => html! { div #key data-live { (or_failure(shown.map(|shown| shown.markup))) } },
    }
}

async fn in_bucket(
    gateway: &Gateway,
    user: &User,
    choice: &Choice,
    subject: Subject,
) -> Result<Markup, Problem> {
    let bucket = &choice.bucket;
    check_bucket(user, bucket, Access::Read)?;
    let key = choice.key()?;
    Ok(match subject {
        Subject::Buckets | Subject::Listing => {
            let (indexes, keys) =
                tokio::join!(find::indexes(gateway, bucket), listing(gateway, choice));
            // The keys below the form report an outage.
            html! { (find::form(&indexes.unwrap_or_default(), choice)) (or_failure(keys)) }
        }
        Subject::Search => {
            let indexes = find::indexes(gateway, bucket).await?;
            let result = find::result(gateway, &indexes, choice).await;
            html! { (find::form(&indexes, choice)) (result) }
        }
        Subject::SortKeys => {
            let bucket = gateway.bucket(bucket).await?;
            if bucket.is_strong() {
                return Err(Problem::bad_request(UNORDERED));
            }
            match sort_keys(gateway, &bucket, &key, choice, bucket.r).await? {
                Some(list) => list.markup,
                None => html! { section.card { "No sort keys were found. " (NEEDS_KEY) } },
            }
        }
        // All contents may be too large to be fetched each second.
        Subject::Key => {
            let shown = key::show(gateway, bucket, &key, &Extent::Whole).await?;
            html! {
                p.muted {
                    "This page shows all contents, and is not updated. "
                    a href=(Choice::of(bucket, Some(&key)).link()) { "Back to the live view" }
                }
                div #key { (shown.markup) }
            }
        }
    })
}

fn tiles(buckets: &[BucketView]) -> Markup {
    html! {
        section.card {
            h2 { "Buckets" }
            @if buckets.is_empty() {
                p.muted { (prose("There are no buckets yet. Create one with `starling bucket \
                    create`.")) }
            }
            ul.tiles {
                @for bucket in buckets {
                    li {
                        a href=(Choice::of(&bucket.name, None).link()) { (bucket.name) }
                        span.muted { (bucket.kind) ", n = " (bucket.n) }
                    }
                }
            }
        }
    }
}

async fn listing(gateway: &Gateway, choice: &Choice) -> Result<Markup, Problem> {
    if !choice.sort.is_empty() {
        return Err(Problem::bad_request(NEEDS_KEY));
    }
    let bucket = &choice.bucket;
    let cursor = Some(choice.cursor.as_str()).filter(|cursor| !cursor.is_empty());
    let filters = choice.filters()?;
    let all = || {
        gateway
            .client
            .bucket(bucket)
            .keys()
            .passing(filters.clone())
    };
    let (mut keys, cursor) = list_keys(all(), cursor, PAGE.into()).await?;
    keys.sort();
    let more = choice.resumed(cursor_unless_at_end(all(), cursor).await);
    Ok(html! {
        section.card { h2 { "Some keys of " (bucket) } (key_list(bucket, &keys, more.as_ref())) }
    })
}

/// Lists the keys with one partition key whose sort keys begin with a prefix. Returns `None` if no
/// such key has a sort key.
pub(super) async fn sort_keys(
    gateway: &Gateway,
    bucket: &BucketProperties,
    prefix: &Key,
    choice: &Choice,
    r: u8,
) -> Result<Option<Shown>, Problem> {
    let keys = gateway.client.bucket(&bucket.name);
    let filters = choice.filters()?;
    let all = || {
        let scan = keys.scan_states(&prefix.partition, bucket.kind).r(r);
        let scan = scan.prefix(&prefix.sort).passing(filters.clone());
        scan.page_size(PAGE.into())
    };
    let mut scan = all().resume(&choice.cursor);
    let page = scan.next_page().await?;
    let cursor = cursor_unless_at_end(all(), scan.cursor()).await;
    let sizes = page.iter().map(|(_, read)| match read {
        Ok(found) => found.value().size(),
        Err(_) => usize::MAX,
    });
    let bytes_read = sizes.fold(0, usize::saturating_add);
    // A key that is too large to be read must not hide the others.
    let keys = Vec::from_iter(page.into_iter().map(|(key, _)| key));
    let first_page = Choice {
        find: true,
        filter: choice.filter.clone(),
        ..Choice::of(&bucket.name, Some(prefix))
    };
    let partition = Choice::of(&bucket.name, Some(&Key::new(&prefix.partition, "")));
    let search = Choice {
        key: String::new(),
        within: partition.key.clone(),
        ..partition
    };
    let more = first_page.resumed(cursor);
    let has_sort_keys = keys.iter().any(|key| !key.sort.is_empty());
    Ok((has_sort_keys || !choice.filter.is_empty()).then(|| {
        let markup = html! {
            section.card {
                div.heading {
                    h2 { "Sort keys of " (name(&prefix.partition)) }
                    @if bucket.kind == Kind::Map {
                        a #within href=(search.link()) { "Search within this key" }
                    }
                }
                (key_list(&bucket.name, &keys, more.as_ref()))
            }
        };
        Shown { markup, bytes_read }
    }))
}

pub(super) fn filter_field(text: &str) -> Markup {
    html! {
        label {
            "Filter of maps"
            input name="filter" value=(text) placeholder=r#"age>=18 or ["city=Rome", "!rider"]"#;
        }
    }
}

fn or_failure(shown: Result<Markup, Problem>) -> Markup {
    shown.unwrap_or_else(|problem| failure(&problem.detail))
}

pub(super) const PAGE: u16 = 60;
/// The most contents that a page reads again each second.
const MAX_LIVE_BYTES: usize = 256 << 10;
const SEARCH: [&str; 9] = [
    "field",
    "members",
    "value",
    "prefix",
    "from",
    "to",
    "within",
    "as_text",
    "descending",
];
const UNORDERED: &str = "Strong keys have no order, so they cannot be found by a prefix.";
const NEEDS_KEY: &str = "Keys are placed by their hash, so a search for sort keys needs the whole \
                         key: give that, and the sort key or its beginning.";
