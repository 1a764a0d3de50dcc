//! The part of the key browser that finds documents by an indexed field.

use std::collections::BTreeSet;

use maud::{Markup, html};

use super::address::encoding_field;
use super::keys::{Choice, PAGE, filter_field};
use super::layout::{failure, prose};
use super::names::{key_link, name, next_page};
use crate::api::{FindOptions, cursor_unless_at_end};
use crate::problem::Problem;
use crate::state::Gateway;
use starling::wire::{Condition, FieldPath};
use starling::{Bucket, Error, IndexDefinition, Kind, State};
use views::text::{group_digits, quantity};

pub(super) async fn indexes(
    gateway: &Gateway,
    bucket: &str,
) -> Result<Vec<IndexDefinition>, Error> {
    match gateway.bucket(bucket).await?.kind {
        Kind::Map => gateway.client.indexes(bucket).await,
        _ => Ok(Vec::new()),
    }
}

/// Returns the form, if the bucket has an index.
pub(super) fn form(indexes: &[IndexDefinition], search: &Choice) -> Markup {
    if indexes.is_empty() {
        return html! {};
    }
    let chosen = chosen(indexes, search);
    let has_members = indexes.iter().any(|index| !index.members().is_empty());
    html! {
        form #search .card.fields action="keys" autocomplete="off" {
            input type="hidden" name="bucket" value=(search.bucket);
            label {
                "Indexed field"
                select name="field" {
                    @for index in indexes {
                        option value=(index.name) selected[Some(index) == chosen] {
                            (index.name) " (" (index.ordering()) ")"
                        }
                    }
                }
            }
            @if has_members || !search.members.is_empty() {
                label.grow {
                    "First members (JSON)"
                    input name="members" value=(search.members) placeholder=r#"["billing", true]"#;
                }
            }
            label.grow { "Value" input name="value" value=(search.value); }
            label { "Or prefix" input name="prefix" size="12" value=(search.prefix); }
            label { "Or from" input name="from" size="12" value=(search.from); }
            label { "To (excluded)" input name="to" size="12" value=(search.to); }
            label { "Within partition key" input name="within" size="12" value=(search.within); }
            (filter_field(&search.filter))
            (encoding_field(search.encoding))
            label.option {
                input type="checkbox" name="as_text" value="true" checked[search.as_text];
                "Digits as text"
            }
            label.option {
                input type="checkbox" name="descending" value="true" checked[search.descending];
                "Greatest or newest first"
            }
            button { "Find by field" }
        }
    }
}

/// Shows the result of a search, or its refusal in the words of the form.
pub(super) async fn result(
    gateway: &Gateway,
    indexes: &[IndexDefinition],
    search: &Choice,
) -> Markup {
    let shown = hits(gateway, indexes, search).await;
    shown.unwrap_or_else(|problem| {
        let reword = |text: String, (theirs, ours): &(&str, &str)| text.replace(theirs, ours);
        failure(&FORM_WORDS.iter().fold(problem.detail, reword))
    })
}

/// Lists one page of the matching keys with their values, in the order of those.
async fn hits(
    gateway: &Gateway,
    indexes: &[IndexDefinition],
    search: &Choice,
) -> Result<Markup, Problem> {
    let Some(index) = chosen(indexes, search) else {
        return Ok(html! { p.banner { (prose(&without_index(indexes, search))) } });
    };
    let bucket = gateway.client.bucket(&search.bucket);
    let options = options(search);
    let condition = options.condition()?;
    let mut keys = BTreeSet::new();
    let mut rows = Vec::new();
    let cursor = options
        .read_page(&bucket, |key, hit| {
            let matched = match hit {
                Ok(found) => matched(index, &condition, found.value()),
                Err(problem) => failure(&problem.detail),
            };
            // A document is a hit once for each matching element of a set.
            if keys.insert(key.clone()) {
                rows.push((key, matched));
            }
            true
        })
        .await?;
    let cursor = cursor_unless_at_end(options.find(&bucket)?, cursor).await;
    let count = match cursor.is_none() && search.cursor.is_empty() {
        true => Ok(rows.len() as u64),
        false => count(&bucket, options).await,
    };
    Ok(html! {
        section.card {
            div.heading {
                h2 { "Keys of " (search.bucket) " by " bdi { (index.name) } }
                span #count .muted {
                    @match count {
                        Ok(count) if count == u64::from(MAX_COUNT) => {
                            (group_digits(count)) " or more documents"
                        },
                        Ok(count) => (quantity(count, "document")),
                        Err(problem) => { "The count is unknown: " (prose(&problem.detail)) },
                    }
                }
            }
            @if !rows.is_empty() {
                table.hits {
                    tr { th { "Key" } th { "Matched value" } }
                    @for (key, matched) in &rows {
                        tr { td.name { (key_link(&search.bucket, key)) } td.name { (matched) } }
                    }
                }
            }
            (next_page(search.resumed(cursor).as_ref()))
        }
    })
}

fn chosen<'a>(indexes: &'a [IndexDefinition], search: &Choice) -> Option<&'a IndexDefinition> {
    let name: FieldPath = search.field.parse().ok()?;
    indexes.iter().find(|index| index.name == name)
}

fn without_index(indexes: &[IndexDefinition], search: &Choice) -> String {
    let Choice { bucket, field, .. } = search;
    if indexes.is_empty() {
        format!("Bucket {bucket} has no index to search. Create one with `starling index create`.")
    } else if field.is_empty() {
        "Choose an indexed field and a condition, and press “Find by field”.".to_owned()
    } else {
        format!("Bucket {bucket} has no index {field}. Choose one of the others.")
    }
}

fn options(search: &Choice) -> FindOptions {
    let filled = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    FindOptions {
        field: search.field.clone(),
        members: filled(&search.members),
        value: filled(&search.value),
        prefix: filled(&search.prefix),
        from: filled(&search.from),
        to: filled(&search.to),
        within: filled(&search.within),
        filter: filled(&search.filter),
        as_text: Some(search.as_text),
        descending: Some(search.descending),
        encoding: search.encoding,
        cursor: filled(&search.cursor),
        limit: Some(PAGE),
        ..FindOptions::default()
    }
}

/// Counts the documents on all pages.
async fn count(bucket: &Bucket, options: FindOptions) -> Result<u64, Problem> {
    let from_start = FindOptions {
        cursor: None,
        ..options
    };
    Ok(from_start.find(bucket)?.count(MAX_COUNT).await?.into())
}

/// Shows the indexed value of a hit. Of a set, it shows only the elements that match.
fn matched(index: &IndexDefinition, condition: &Condition, document: &State) -> Markup {
    let mut values = document.values_at(index.field.names());
    values.retain(|value| index.term(value).is_some());
    if let ([], Some(order)) = (index.members(), index.order_of(0)) {
        values.retain(|value| condition.matches(order, value));
    }
    html! {
        @for value in values.iter().take(MAX_ELEMENTS) {
            div {
                @for (at, (_, part)) in index.parts(value).into_iter().flatten().enumerate() {
                    @if at > 0 { " · " }
                    @if let Some(member) = index.members().get(at) {
                        span.muted { (member.path) ": " }
                    }
                    @match part {
                        Some(part) => (beginning(&part)),
                        None => mark { "missing" },
                    }
                }
            }
        }
        @if values.len() > MAX_ELEMENTS {
            span.muted { "and " (values.len() - MAX_ELEMENTS) " more" }
        }
    }
}

/// Shows the beginning of a value. The page of its key has the rest.
fn beginning(value: &[u8]) -> Markup {
    let end = match str::from_utf8(value) {
        Ok(text) => text.floor_char_boundary(MAX_BYTES),
        Err(_) => value.len().min(MAX_BYTES),
    };
    html! { (name(&value[..end])) @if end < value.len() { mark { "…" } } }
}

/// Each option of a find as a refusal names it, with its name in the search form.
const FORM_WORDS: [(&str, &str); 5] = [
    ("`--as-text` (`as_text` in a program)", "“Digits as text”"),
    ("`within`", "“Within partition key”"),
    (
        "`--within-partition-key` (`within_partition_key` in a program)",
        "`starling index create --within-partition-key`",
    ),
    (
        "give value, or prefix, or from and to",
        "fill in “Value”, “Or prefix”, or the range from “Or from” to “To”",
    ),
    ("members is not", "“First members” is not"),
];
/// A count reads the indexed field of each document.
const MAX_COUNT: u32 = 10_000;
const MAX_ELEMENTS: usize = 5;
const MAX_BYTES: usize = 200;
