//! Fits the edits of a record to the document that its key already has.
//!
//! A field is identified by its name and its kind. An edit of another kind would therefore add a
//! second field of the same name, which no struct and no plain record can hold.
//!
//! To set a counter, the import adds the difference, on the condition that the document is
//! unchanged. So such an import can be resumed after any time. In two regions, two imports can
//! both pass that condition, and another import then corrects the counter.

use std::collections::BTreeSet;

use serde_bytes::ByteBuf;

use starling::wire::{Edit, MAX_ELEMENTS, Mutation};
use starling::{FieldState, Kind, MapState, Shape};
use views::text::path_text;

type Path = Vec<ByteBuf>;

/// Returns the edits that bring the stored document to the values of the record.
///
/// # Errors
/// If the record would change the kind of a field that the shape does not know, other than between
/// a value and an object.
pub(in crate::import) fn fit_to(
    stored: &MapState,
    shape: &Shape,
    edits: &[Edit],
) -> Result<Vec<Edit>, String> {
    let shown = stored.shown_by(shape);
    let mut replaced = BTreeSet::new();
    let mut fitted = Vec::new();
    for edit in edits {
        let mut parent = Some(stored);
        for (depth, name) in edit.path.iter().enumerate() {
            let Some(map) = parent else { break };
            let path = &edit.path[..=depth];
            let is_last = path.len() == edit.path.len();
            let kind = if is_last { edit.kind } else { Kind::Map };
            let others = Kind::ALL.into_iter().filter(|&(other, _)| other != kind);
            for (other, state) in others.filter_map(|(it, _)| Some((it, map.get(name, it)?))) {
                let leaves = leaves(path.to_vec(), other, state);
                let are_registers = leaves.iter().all(|(_, kind)| *kind == Kind::Register);
                let is_value_or_object = matches!(kind, Kind::Register | Kind::Map);
                if shape.at(path).kind().is_none() && !(is_value_or_object && are_registers) {
                    return Err(refusal(&path_text(path), other, kind));
                }
                replaced.extend(leaves);
            }
            parent = map.map(name);
        }
        fitted.extend(relative_to(field_of(&shown, shape, edit), edit));
    }
    // One write cannot delete a map as a whole and also use its name.
    let removals = replaced.into_iter().map(|(path, kind)| Edit {
        path,
        kind,
        mutation: Mutation::Delete,
    });
    Ok(removals.chain(fitted).collect())
}

/// Returns the fields in a field that are no maps.
fn leaves(path: Path, kind: Kind, state: &FieldState) -> Vec<(Path, Kind)> {
    let FieldState::Map(map) = state else {
        return vec![(path, kind)];
    };
    let below = |name: &[u8]| [&path[..], &[ByteBuf::from(name)]].concat();
    let members = map.iter();
    Vec::from_iter(members.flat_map(|(name, kind, state)| leaves(below(name), kind, state)))
}

/// Returns the field that an edit changes, as a reader sees it.
fn field_of<'a>(mut map: &'a MapState, shape: &Shape, edit: &Edit) -> Option<&'a FieldState> {
    let (last, parents) = edit.path.split_last()?;
    let mut shape = shape;
    for name in parents {
        let main;
        (main, shape) = shape.field(name);
        map = map.map(main)?;
    }
    map.get(shape.field(last).0, edit.kind)
}

fn refusal(field: &str, stored: Kind, imported: Kind) -> String {
    let remedy = match (stored, imported) {
        (Kind::Counter, _) => "pass it to --counter-field",
        (Kind::Set, _) => "pass it to --set-field",
        (Kind::Register, Kind::Counter) => "leave out its --counter-field",
        (Kind::Register, Kind::Set) => "leave out its --set-field",
        _ => "remove it from the file or from the document",
    };
    format!(
        "the document has the field {field} as a {stored}, and the record as a {imported}; the \
         document was not changed: {remedy}, or import into a new bucket"
    )
}

/// Turns the edit that creates a field into those that give the stored field the same value.
fn relative_to(stored: Option<&FieldState>, edit: &Edit) -> Vec<Edit> {
    let removals = match (stored, &edit.mutation) {
        (Some(FieldState::Counter(count)), Mutation::Increment(wanted)) => {
            return increments(*count, *wanted, edit);
        }
        (Some(FieldState::Number(number)), Mutation::Offer(new)) if *number != Some(*new) => {
            vec![Mutation::Delete]
        }
        (Some(FieldState::List(items)), _) => {
            let positions = items.iter().map(|it| ByteBuf::from(it.position.as_bytes()));
            let positions = Vec::from_iter(positions);
            Vec::from_iter(
                positions
                    .chunks(MAX_ELEMENTS)
                    .map(|it| Mutation::Remove(it.to_vec())),
            )
        }
        _ => Vec::new(),
    };
    let removals = removals.into_iter().map(|mutation| Edit {
        mutation,
        ..edit.clone()
    });
    removals.chain([edit.clone()]).collect()
}

fn increments(mut count: i64, wanted: i64, edit: &Edit) -> Vec<Edit> {
    let mut edits = Vec::new();
    // A difference beyond 64 bits takes several steps, so that the node reports the overflow.
    while edits.is_empty() || count != wanted {
        let step = wanted.saturating_sub(count);
        count += step;
        edits.push(Edit {
            mutation: Mutation::Increment(step),
            ..edit.clone()
        });
    }
    edits
}
