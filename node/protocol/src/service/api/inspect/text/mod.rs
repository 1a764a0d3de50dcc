//! The parts and values of rows as text for people. The user's own bytes stay as they are.

use crate::base::keys::{RowKey, StrongRow};
use crate::base::proposals::{Content, Proposal};
use crdt::kinds::Leaf;
use crdt::kinds::rules::Description;
use crdt::window::End;
use crdt::{Context, Dot, Row, Version};

/// Returns the part of a row's key.
pub(super) fn part(key: &RowKey) -> Vec<u8> {
    if key.strong().is_some() {
        return Vec::new();
    }
    if let Some(id) = key.lifetime() {
        return format!("{id:016x}").into_bytes();
    }
    if let Some((actor, id)) = key.actor().zip(key.lifetime_of_share()) {
        return format!("{actor} in {id:016x}").into_bytes();
    }
    match key.leaf().rules().describe_part {
        Some(say) => text(say(key.part())),
        None => key.part().to_vec(),
    }
}

/// Returns the value of a version.
pub(super) fn body(leaf: Leaf, dot: Dot, version: &Version) -> Vec<u8> {
    match leaf.rules().describe_row {
        Some(say) => text(say(&Row::write(dot, version.clone(), Context::default()))),
        None => version.body.to_vec(),
    }
}

/// Returns the name of a row's type.
pub(super) fn name(key: &RowKey) -> &'static str {
    match key.strong() {
        Some(StrongRow::Lease) => "lease",
        Some(StrongRow::Value | StrongRow::Term) => "strong",
        None if key.lifetime().is_some() => "window",
        None => key.leaf().name(),
    }
}

/// Describes a version in the row of a lifetime. Its time is shown as its expiry.
pub(super) fn lifetime(end: Option<End>) -> Vec<u8> {
    let text = match end {
        Some(end) if end.is_closed() => "closed",
        Some(_) => "open",
        None => "an end that cannot be decoded",
    };
    text.as_bytes().to_vec()
}

/// Describes a proposal for a strong key. Of several, the one with the greatest ballot may count.
pub(super) fn proposal(version: &Version) -> Vec<u8> {
    let Ok(Proposal {
        ballot,
        version,
        content,
        ..
    }) = Proposal::decode(&version.body)
    else {
        return b"a proposal that cannot be decoded".to_vec();
    };
    let (what, rest) = match &content {
        Content::None => ("nothing".to_owned(), &[][..]),
        Content::Value(value) => (format!("version {version}: "), &value[..]),
        Content::Expiring(value, ttl_ms) => {
            (format!("version {version}, for {ttl_ms} ms: "), &value[..])
        }
        Content::Lease(queue) => (
            format!("token {version}, {} in the queue, first: ", queue.0.len()),
            queue
                .0
                .first()
                .map_or(&[][..], |first| first.note.as_bytes()),
        ),
    };
    [format!("ballot {ballot}, {what}").as_bytes(), rest].concat()
}

fn text(said: Description) -> Vec<u8> {
    let text = said.unwrap_or_else(|error| format!("damaged: {error}"));
    text.into_bytes()
}

#[cfg(test)]
mod tests;
