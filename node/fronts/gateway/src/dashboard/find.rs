//! The part of the key browser that finds documents by an indexed field.

use maud::{Markup, html};
use serde::Deserialize;

use super::keys::{Choice, PAGE, names, query_of};
use super::layout;
use crate::api::FindOptions;
use crate::problem::Problem;
use crate::state::Gateway;
use starling::Kind;

/// The inputs of the form. A browser also sends the empty ones, which set no condition.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    pub(super) field: String,
    value: String,
    prefix: String,
    from: String,
    to: String,
    as_text: String,
    within: String,
}

/// Returns the form, if the bucket has an index. The keys below the form report an outage.
pub(super) async fn form(gateway: &Gateway, bucket: &str, search: &Search) -> Option<Markup> {
    if gateway.bucket(bucket).await.ok()?.kind != Kind::Map {
        return None;
    }
    let indexes = gateway.client.index_definitions(bucket).await.ok()?;
    if indexes.is_empty() {
        return None;
    }
    Some(html! {
        form.card.fields action="keys" {
            input type="hidden" name="bucket" value=(bucket);
            label {
                "Indexed field"
                select name="field" {
                    @for index in &indexes {
                        @let field = index.name.to_string();
                        option value=(field) selected[field == search.field] {
                            (field) " (" (index.ordering()) ")"
                        }
                    }
                }
            }
            label.grow { "Value" input name="value" value=(search.value); }
            label { "Or prefix" input name="prefix" size="12" value=(search.prefix); }
            label { "Or from" input name="from" size="12" value=(search.from); }
            label { "To (excluded)" input name="to" size="12" value=(search.to); }
            label { "Within partition key" input name="within" size="12" value=(search.within); }
            label {
                "Digits as text"
                input type="checkbox" name="as_text" checked[!search.as_text.is_empty()];
            }
            button { "Find by field" }
        }
    })
}

/// Lists one page of the matching keys, in the order of their values.
pub(super) async fn hits(
    gateway: &Gateway,
    bucket: &str,
    search: &Search,
    cursor: Option<&str>,
) -> Result<Markup, Problem> {
    let filled = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let options = FindOptions {
        field: search.field.clone(),
        value: filled(&search.value),
        prefix: filled(&search.prefix),
        from: filled(&search.from),
        to: filled(&search.to),
        within: filled(&search.within),
        as_text: filled(&search.as_text).map(|_| true),
        cursor: cursor.map(str::to_owned),
        limit: Some(PAGE),
        ..FindOptions::default()
    };
    let mut keys = Vec::new();
    let mut problems = Vec::new();
    let cursor = options
        .read_page(&gateway.client.bucket(bucket), |key, hit| {
            match hit {
                Ok(_) => keys.push(key),
                Err(problem) => problems.push(problem),
            }
            true
        })
        .await?;
    let more = cursor.is_some().then(|| {
        let next = FindOptions {
            cursor,
            limit: None,
            ..options
        };
        let query = query_of(&next);
        format!("{}&{query}", Choice::of(bucket, None).link("keys"))
    });
    Ok(html! {
        section.card {
            h2 { "Keys of " (bucket) " by " bdi { (search.field) } }
            @for problem in &problems { (layout::failure(&problem.detail)) }
            (names(bucket, &keys, more))
        }
    })
}
