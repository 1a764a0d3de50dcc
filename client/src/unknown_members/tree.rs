//! An encoded value as its objects and arrays. All else stays in its bytes, so no number is rounded
//! and no extension is lost.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

/// A format whose objects name their members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// JSON.
    Json,
    /// MessagePack.
    MessagePack,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tree {
    Object(Members),
    Array(Vec<Self>),
    Other(Vec<u8>),
}

/// By their names: the text for JSON, and the encoding for MessagePack.
pub(super) type Members = BTreeMap<Vec<u8>, Tree>;

impl Syntax {
    /// Returns `None` if the bytes are not one value.
    pub(super) fn parse(self, mut bytes: &[u8]) -> Option<Tree> {
        match self {
            Self::Json => parse_json(serde_json::from_slice(bytes).ok()?, MAX_DEPTH),
            Self::MessagePack => parse_pack(&mut bytes, MAX_DEPTH).filter(|_| bytes.is_empty()),
        }
    }

    pub(super) fn print(self, tree: &Tree) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        match self {
            Self::Json => print_json(tree, &mut bytes)?,
            Self::MessagePack => print_pack(tree, &mut bytes)?,
        }
        Some(bytes)
    }

    /// Returns the key of a member in [`Members`].
    pub(super) fn key_of(self, name: &str) -> Option<Vec<u8>> {
        match self {
            Self::Json => Some(name.into()),
            Self::MessagePack => rmp_serde::to_vec(name).ok(),
        }
    }
}

fn parse_json(json: &RawValue, depth: usize) -> Option<Tree> {
    let text = json.get();
    let Some(depth) = depth.checked_sub(1) else {
        return Some(Tree::Other(text.into()));
    };
    Some(if text.starts_with('{') {
        let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
        let parse = |(name, member): (String, _)| Some((name.into(), parse_json(member, depth)?));
        Tree::Object(members.into_iter().map(parse).collect::<Option<_>>()?)
    } else if text.starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
        let items = items.into_iter().map(|item| parse_json(item, depth));
        Tree::Array(items.collect::<Option<_>>()?)
    } else {
        Tree::Other(text.into())
    })
}

fn print_json(tree: &Tree, bytes: &mut Vec<u8>) -> Option<()> {
    match tree {
        Tree::Object(members) => {
            bytes.push(b'{');
            for (index, (name, member)) in members.iter().enumerate() {
                bytes.extend((index > 0).then_some(b','));
                serde_json::to_writer(&mut *bytes, str::from_utf8(name).ok()?).ok()?;
                bytes.push(b':');
                print_json(member, bytes)?;
            }
            bytes.push(b'}');
        }
        Tree::Array(items) => {
            bytes.push(b'[');
            for (index, item) in items.iter().enumerate() {
                bytes.extend((index > 0).then_some(b','));
                print_json(item, bytes)?;
            }
            bytes.push(b']');
        }
        Tree::Other(other) => bytes.extend(other),
    }
    Some(())
}

fn parse_pack(bytes: &mut &[u8], depth: usize) -> Option<Tree> {
    let Some(depth) = depth.checked_sub(1) else {
        return take_pack(bytes).map(Tree::Other);
    };
    let (mut after_map, mut after_array) = (*bytes, *bytes);
    Some(
        if let Ok(count) = rmp::decode::read_map_len(&mut after_map) {
            *bytes = after_map;
            let members = (0..count).map(|_| Some((take_pack(bytes)?, parse_pack(bytes, depth)?)));
            Tree::Object(members.collect::<Option<_>>()?)
        } else if let Ok(count) = rmp::decode::read_array_len(&mut after_array) {
            *bytes = after_array;
            let items = (0..count).map(|_| parse_pack(bytes, depth));
            Tree::Array(items.collect::<Option<_>>()?)
        } else {
            Tree::Other(take_pack(bytes)?)
        },
    )
}

/// Takes the bytes of the next value.
fn take_pack(bytes: &mut &[u8]) -> Option<Vec<u8>> {
    let all = *bytes;
    IgnoredAny::deserialize(&mut rmp_serde::Deserializer::new(&mut *bytes)).ok()?;
    Some(all[..all.len() - bytes.len()].to_vec())
}

fn print_pack(tree: &Tree, bytes: &mut Vec<u8>) -> Option<()> {
    match tree {
        Tree::Object(members) => {
            rmp::encode::write_map_len(bytes, members.len().try_into().ok()?).ok()?;
            for (name, member) in members {
                bytes.extend(name);
                print_pack(member, bytes)?;
            }
        }
        Tree::Array(items) => {
            rmp::encode::write_array_len(bytes, items.len().try_into().ok()?).ok()?;
            items.iter().try_for_each(|item| print_pack(item, bytes))?;
        }
        Tree::Other(other) => bytes.extend(other),
    }
    Some(())
}

/// Bounds the recursion. What nests more deeply stays in its bytes.
const MAX_DEPTH: usize = 64;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, proptest};

    use super::Syntax;

    proptest! {
        #[test]
        fn any_bytes_give_a_tree_or_nothing(bytes in vec(any::<u8>(), 0..40)) {
            for syntax in [Syntax::Json, Syntax::MessagePack] {
                if let Some(tree) = syntax.parse(&bytes) {
                    assert_eq!(syntax.parse(&syntax.print(&tree).unwrap()), Some(tree));
                }
            }
        }
    }
}
