//! The contents of a key: their beginning with a link to the rest, or all of them.

use maud::{Markup, html};

use super::json;
use super::layout::badge;
use super::names::name;
use crate::forms::Contents;
use redis_front::Contents as RedisContents;
use views::Style;
use views::bytes::JsonBytes;
use views::text::quantity;

/// How much a page shows of long values and large collections.
#[derive(Debug)]
pub(super) enum Extent {
    /// The beginning of the contents, with this link to the page that shows all.
    Beginning(String),
    Whole,
}

impl Extent {
    pub(super) fn contents(&self, shown: &Contents) -> Markup {
        let bytes = |json: &JsonBytes| json.decode().unwrap_or_default();
        let values = shown.values.as_deref().unwrap_or_default();
        html! {
            @if values.len() > 1 {
                p { (badge(Style::Warning, &quantity(values.len() as u64, "sibling"))) }
            }
            @if !values.is_empty() {
                div.siblings {
                    @for value in self.first(values, ENTRIES) { (self.value(&bytes(value))) }
                }
                (self.rest(values.len(), ENTRIES, "more sibling"))
            }
            @if let Some(elements) = &shown.elements {
                (self.entries(elements, |element| name(&bytes(element))))
            }
            @if let Some(items) = &shown.items {
                (self.entries(items, |item| self.text(&bytes(&item.item))))
            }
            @if let Some(fields) = &shown.fields {
                (self.fields(fields, |field| html! {
                    dt { (name(&bytes(&field.name))) " " span.muted { (field.kind) } }
                    dd { (self.contents(&field.contents)) }
                }))
            }
            @if let Some(number) = &shown.number { p.number { (number) } }
            @if let Some(is_on) = shown.enabled { p.number { @if is_on { "on" } @else { "off" } } }
        }
    }

    pub(super) fn as_in_redis(&self, value: &RedisContents) -> Markup {
        let entries = value.entries();
        html! {
            p.muted { "Redis type: " (value.type_name()) }
            @match value {
                RedisContents::String(string) => (self.value(string)),
                RedisContents::Hash(_) | RedisContents::SortedSet(_) => {
                    (self.fields(&entries, |(field, value)| html! {
                        dt { (name(field)) }
                        dd { (self.text(value.as_deref().unwrap_or_default())) }
                    }))
                },
                RedisContents::Set(_) => (self.entries(&entries, |(member, _)| name(member))),
                RedisContents::List(_) => (self.entries(&entries, |(item, _)| self.text(item))),
            }
        }
    }

    pub(super) fn text(&self, bytes: &[u8]) -> Markup {
        let text = escaped(bytes);
        let rest = self.rest(text.chars().count(), CHARACTERS, "more character");
        self.text_before(&text, &rest)
    }

    /// Shows a text whose end may already be missing.
    pub(super) fn cut_text(&self, bytes: &[u8]) -> Markup {
        let text = escaped(bytes);
        let rest = self.uncounted_rest(text.chars().count(), CHARACTERS);
        self.text_before(&text, &rest)
    }

    fn text_before(&self, text: &str, rest: &Markup) -> Markup {
        let shown = String::from_iter(text.chars().take(self.limit(CHARACTERS)));
        // A parser drops a line break that directly follows `<pre>`.
        html! { div { pre { bdi { (shown) } } (rest) } }
    }

    /// Returns the items to show: at most `most`, unless the page shows all.
    pub(super) fn first<'a, T>(&self, items: &'a [T], most: usize) -> &'a [T] {
        &items[..items.len().min(self.limit(most))]
    }

    /// Says how many of `all` items are left out, with the link to them.
    pub(super) fn rest(&self, all: usize, most: usize, noun: &str) -> Markup {
        match self {
            Self::Beginning(link) if all > most => html! {
                p.muted.rest {
                    "and " (quantity((all - most) as u64, noun)) ". " a href=(link) { "Show all" }
                }
            },
            Self::Beginning(_) | Self::Whole => html! {},
        }
    }

    /// Says that items are left out, if the `known` ones may not be all.
    pub(super) fn uncounted_rest(&self, known: usize, most: usize) -> Markup {
        match self {
            Self::Beginning(link) if known > most => html! {
                p.muted.rest { "and more. " a href=(link) { "Show more" } }
            },
            Self::Beginning(_) | Self::Whole => html! {},
        }
    }

    fn limit(&self, most: usize) -> usize {
        match self {
            Self::Beginning(_) => most,
            Self::Whole => usize::MAX,
        }
    }

    pub(super) fn value(&self, bytes: &[u8]) -> Markup {
        let indented = json::indented(bytes);
        self.text(indented.as_ref().map_or(bytes, String::as_bytes))
    }

    fn entries<T>(&self, all: &[T], show: impl Fn(&T) -> Markup) -> Markup {
        html! {
            ul.entries { @for entry in self.first(all, ENTRIES) { li { (show(entry)) } } }
            (self.rest(all.len(), ENTRIES, "more element"))
        }
    }

    fn fields<T>(&self, all: &[T], show: impl Fn(&T) -> Markup) -> Markup {
        html! {
            dl.map { @for field in self.first(all, ENTRIES) { (show(field)) } }
            (self.rest(all.len(), ENTRIES, "more field"))
        }
    }
}

/// Returns bytes as text with its line breaks. Other controls are escaped, as are the characters
/// that reverse the text behind them.
fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    match str::from_utf8(bytes) {
        Ok(letters) => letters.chars().for_each(|letter| match letter {
            '\n' | '\t' => text.push(letter),
            '\0'..'\u{20}'
            | '\u{7f}'..='\u{9f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => text.extend(letter.escape_default()),
            _ => text.push(letter),
        }),
        Err(_) => text.extend(bytes.escape_ascii().map(char::from)),
    }
    text
}

const CHARACTERS: usize = 2_000;
const ENTRIES: usize = 100;
