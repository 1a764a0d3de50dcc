//! The parts and values of rows as text for people. The user's own bytes stay as they are.

use crate::keys::RowKey;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Description;
use crdt::{Context, Dot, Row, Version};

/// Returns the part of a row's key.
pub(super) fn part(key: &RowKey) -> Vec<u8> {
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

fn text(said: Description) -> Vec<u8> {
    let text = said.unwrap_or_else(|error| format!("damaged: {error}"));
    text.into_bytes()
}

#[cfg(test)]
mod tests;
