//! Keeps the members of a stored value that the program's type does not know, so that an older
//! release erases nothing of a newer one.
//!
//! ```text
//!   stored   {"balance":5,"blocked":true}
//!   before   {"balance":5}                     the stored value, decoded and encoded again
//!   after    {"balance":9}                     the program's new value
//!   written  {"balance":9,"blocked":true}      the stored value with that difference
//! ```
//!
//! serde attributes can make such a value read back differently, so each result is decoded again.

mod tree;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use tree::Tree;

pub use tree::Syntax;

/// The result of decoding an encoded value with the program's own type.
pub(crate) struct ReadBack {
    /// The bytes [without aliases](without_aliases) that stand beside their names.
    pub(crate) bytes: Vec<u8>,
    /// Whether the bytes decode to the program's new value.
    pub(crate) is_wanted: bool,
}

/// Whether the items of a stored array are in the order in which the type has encoded them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Items {
    Aligned,
    Unrelated,
}

/// Returns the stored value with the difference from `before` to `after`. `None` if no such value
/// reads back as wanted.
pub(crate) fn with_difference(
    syntax: Syntax,
    [stored, before, after]: [&[u8]; 3],
    read: impl Fn(Vec<u8>) -> Option<ReadBack>,
) -> Option<Vec<u8>> {
    if stored == before {
        return Some(after.to_vec());
    }
    let (stored, before) = (syntax.parse(stored)?, syntax.parse(before)?);
    let after = syntax.parse(after)?;
    let attempt = |stored: Tree, items| {
        let read_back = read(syntax.print(&patched(stored, &before, &after, items))?)?;
        read_back.is_wanted.then_some(read_back.bytes)
    };
    // A generated default must be stored to stay the same, and a member that is stored under an
    // alias can be removed only under its name.
    let with_all_members = |items| {
        let mut complete = stored.clone();
        fill(&mut complete, &before, items);
        attempt(syntax.parse(&read(syntax.print(&complete)?)?.bytes)?, items)
    };
    attempt(stored.clone(), Items::Aligned)
        .or_else(|| with_all_members(Items::Aligned))
        // A set may encode its elements in another order than they are stored.
        .or_else(|| with_all_members(Items::Unrelated))
}

/// Returns a value with those members of its siblings that it lacks.
pub(crate) fn with_members_of(syntax: Syntax, value: &[u8], siblings: &[Bytes]) -> Option<Vec<u8>> {
    let mut tree = syntax.parse(value)?;
    for sibling in siblings {
        fill(&mut tree, &syntax.parse(sibling)?, Items::Unrelated);
    }
    syntax.print(&tree)
}

/// Repairs a value that has a member under both its name and an alias, as two releases leave it.
/// The name wins. `error_of` returns the error of the decoder, if any.
///
/// serde names only the member, so its alias is found by leaving out each neighbour in turn.
pub(crate) fn without_aliases(
    syntax: Syntax,
    bytes: &[u8],
    error_of: impl Fn(&[u8]) -> Option<String>,
) -> Option<Vec<u8>> {
    // `Some(None)` for a tree that decodes, and `None` for one with another error.
    let duplicate_in = |tree: &Tree| match error_of(&syntax.print(tree)?) {
        Some(error) => syntax.key_of(duplicate_name(&error)?).map(Some),
        None => Some(None),
    };
    let mut tree = syntax.parse(bytes)?;
    while let Some(name) = duplicate_in(&tree)? {
        let is_cured = |tree: &Tree| duplicate_in(tree).is_some_and(|it| it != Some(name.clone()));
        let (mut neighbours, mut objects) = (BTreeSet::new(), 0);
        visit_objects_with(&mut tree, &name, &mut |members| {
            neighbours.extend(members.keys().filter(|&key| *key != name).cloned());
            objects += 1;
        });
        let without = |alias: &Vec<u8>, kept: &BTreeSet<usize>| {
            let (mut tree, mut numbers) = (tree.clone(), 0..);
            visit_objects_with(&mut tree, &name, &mut |members| {
                if numbers.next().is_some_and(|number| !kept.contains(&number)) {
                    members.remove(alias);
                }
            });
            tree
        };
        let mut kept = BTreeSet::new();
        let alias = (neighbours.iter()).find(|alias| is_cured(&without(alias, &kept)))?;
        // In an object of another type, the two names may belong to two members.
        let mut suspects = Vec::from_iter(std::iter::once(0..objects));
        while let Some(range) = suspects.pop() {
            let more = &kept | &range.clone().collect();
            if is_cured(&without(alias, &more)) {
                kept = more;
            } else if range.len() > 1 {
                let middle = range.start.midpoint(range.end);
                suspects.extend([range.start..middle, middle..range.end]);
            }
        }
        tree = without(alias, &kept);
    }
    syntax.print(&tree)
}

/// Returns the member that an error of serde calls a duplicate.
pub(crate) fn duplicate_name(error: &str) -> Option<&str> {
    let (_, rest) = error.rsplit_once("duplicate field `")?;
    Some(rest.split_once('`')?.0)
}

fn visit_objects_with(tree: &mut Tree, name: &[u8], visit: &mut impl FnMut(&mut tree::Members)) {
    match tree {
        Tree::Object(members) => {
            // Inner objects come first, so that a removal does not change the order of the visits.
            (members.values_mut()).for_each(|member| visit_objects_with(member, name, visit));
            if members.contains_key(name) {
                visit(members);
            }
        }
        Tree::Array(items) => (items.iter_mut()).for_each(|it| visit_objects_with(it, name, visit)),
        Tree::Other(_) => {}
    }
}

fn patched(stored: Tree, before: &Tree, after: &Tree, items: Items) -> Tree {
    match (stored, before, after) {
        (stored, ..) if before == after => stored,
        (Tree::Object(mut stored), Tree::Object(before), Tree::Object(after)) => {
            stored.retain(|name, _| after.contains_key(name) || !before.contains_key(name));
            for (name, new) in after
                .iter()
                .filter(|&(name, new)| before.get(name) != Some(new))
            {
                let member = match stored.remove(name).zip(before.get(name)) {
                    Some((stored, old)) => patched(stored, old, new, items),
                    None => new.clone(),
                };
                stored.insert(name.clone(), member);
            }
            Tree::Object(stored)
        }
        // An item has no name, so only an unchanged one is known to be the same.
        (Tree::Array(stored), Tree::Array(before), Tree::Array(after))
            if items == Items::Aligned && stored.len() == before.len() =>
        {
            let mut unchanged: BTreeMap<&Tree, VecDeque<Tree>> = BTreeMap::new();
            for (old, stored) in before.iter().zip(stored) {
                unchanged.entry(old).or_default().push_back(stored);
            }
            let item = |new: &Tree| {
                let stored = unchanged.get_mut(new).and_then(VecDeque::pop_front);
                stored.unwrap_or_else(|| new.clone())
            };
            Tree::Array(after.iter().map(item).collect())
        }
        _ => after.clone(),
    }
}

/// Adds the members of `other` that `tree` lacks, at any depth.
fn fill(tree: &mut Tree, other: &Tree, items: Items) {
    match (tree, other) {
        (Tree::Object(members), Tree::Object(others)) => {
            for (name, other) in others {
                let member = members.entry(name.clone());
                (member.and_modify(|member| fill(member, other, items)))
                    .or_insert_with(|| other.clone());
            }
        }
        (Tree::Array(all), Tree::Array(others))
            if items == Items::Aligned && all.len() == others.len() =>
        {
            (all.iter_mut().zip(others)).for_each(|(item, other)| fill(item, other, items));
        }
        _ => {}
    }
}
