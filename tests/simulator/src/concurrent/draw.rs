//! Random writes. They have few fields and tiny values, so that they collide.

use fastrand::Rng;

use wire::{Edit, Kind, Mutation};

/// The fields of a key, each as the edit that deletes it.
#[derive(Debug, Clone)]
pub struct Shape(Vec<Edit>);

impl Shape {
    /// Draws the shape of a key. A map gets a counter, and two fields of the given kinds.
    pub fn of(kind: Kind, field_kinds: &[Kind], random: &mut Rng) -> Self {
        if kind != Kind::Map {
            return Self(vec![Edit::of_key(kind, Mutation::Delete)]);
        }
        let paths: [&[u8]; 4] = [b"a", b"b", b"ma", b"mmb"];
        let field = |index| Edit {
            path: paths[random.usize(..paths.len())]
                .iter()
                .map(|&name| vec![name].into())
                .collect(),
            kind: if index == 0 {
                Kind::Counter
            } else {
                field_kinds[random.usize(..field_kinds.len())]
            },
            mutation: Mutation::Delete,
        };
        Self((0..3).map(field).collect())
    }

    /// Draws the edits of one write.
    pub fn draw(&self, random: &mut Rng) -> Vec<Edit> {
        let mut edits = vec![self.draw_edit(random), self.draw_edit(random)];
        let [first, second] = [&edits[0].path, &edits[1].path];
        if first.starts_with(second) || second.starts_with(first) || random.bool() {
            edits.pop();
        }
        edits
    }

    fn draw_edit(&self, random: &mut Rng) -> Edit {
        let mut edit = self.0[random.usize(..self.0.len())].clone();
        match random.u32(..8) {
            0 if !edit.path.is_empty() => {
                edit.path.truncate(random.usize(..=edit.path.len()));
                edit.kind = Kind::Map;
            }
            0 | 1 if !matches!(edit.kind, Kind::GrowSet | Kind::BoundedCounter) => {}
            _ => edit.mutation = tiny_change(edit.kind, random),
        }
        edit
    }
}

/// Draws a change other than a delete.
pub(crate) fn tiny_change(kind: Kind, random: &mut Rng) -> Mutation {
    let thing = vec![b'x'; random.usize(..3)].into();
    match kind {
        Kind::Register if random.bool() => Mutation::PutDefault(thing),
        Kind::Value | Kind::Register => Mutation::Put(thing),
        Kind::Counter => Mutation::Increment(random.i64(-2..=2)),
        // More is sold than delivered, so the stock runs out.
        Kind::BoundedCounter => Mutation::Increment([-3, -2, -1, 1, 3][random.usize(..5)]),
        Kind::Set | Kind::RemoveSet if random.u32(..5) < 2 => Mutation::Remove(vec![thing]),
        Kind::Set | Kind::RemoveSet | Kind::GrowSet | Kind::Sketch => Mutation::Add(vec![thing]),
        Kind::Max | Kind::Min => Mutation::Offer(random.i64(-2..=2)),
        Kind::Flag | Kind::DisableFlag => Mutation::Switch(random.bool()),
        Kind::List => Mutation::insert(vec![thing]),
        Kind::Map => unreachable!("a map changes by its fields"),
    }
}
