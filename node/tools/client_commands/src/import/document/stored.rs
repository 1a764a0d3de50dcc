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

use starling::wire::{Edit, Mutation};
use starling::{FieldState, Kind, MapState};
use views::text::path_text;

type Path = Vec<ByteBuf>;

/// Returns the edits that bring the stored document to the values of the record.
///
/// # Errors
/// If the record would change the kind of a field, other than between a value and an object.
pub(in crate::import) fn fit_to(stored: &MapState, edits: &[Edit]) -> Result<Vec<Edit>, String> {
    let mut replaced = BTreeSet::new();
    let mut fitted = Vec::new();
    for edit in edits {
        let mut parent = Some(stored);
        let mut count = 0;
        for (depth, name) in edit.path.iter().enumerate() {
            let Some(map) = parent else { break };
            let path = &edit.path[..=depth];
            let is_last = path.len() == edit.path.len();
            let kind = if is_last { edit.kind } else { Kind::Map };
            let others = Kind::ALL.into_iter().filter(|&(other, _)| other != kind);
            for (other, state) in others.filter_map(|(it, _)| Some((it, map.get(name, it)?))) {
                if !matches!(kind, Kind::Register | Kind::Map)
                    || !add_registers(path.to_vec(), state, &mut replaced)
                {
                    return Err(refusal(&path_text(path), other, kind));
                }
            }
            count = if is_last { map.counter(name) } else { 0 };
            parent = map.map(name);
        }
        fitted.extend(relative_to(count, edit));
    }
    // One write cannot delete a map as a whole and also use its name.
    let removals = replaced.into_iter().map(|path| Edit {
        path,
        kind: Kind::Register,
        mutation: Mutation::Delete,
    });
    Ok(removals.chain(fitted).collect())
}

/// Adds the paths of the registers in a field. Returns false if the field holds anything else.
fn add_registers(path: Path, state: &FieldState, paths: &mut BTreeSet<Path>) -> bool {
    match state {
        FieldState::Register(_) => {
            paths.insert(path);
            true
        }
        FieldState::Map(map) => map.iter().all(|(name, _, state)| {
            let member = [&path[..], &[ByteBuf::from(&name[..])]].concat();
            add_registers(member, state, paths)
        }),
        _ => false,
    }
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

/// Turns an increment from zero into one from the stored count. Other edits stay the same.
fn relative_to(mut count: i64, edit: &Edit) -> Vec<Edit> {
    let Mutation::Increment(wanted) = edit.mutation else {
        return vec![edit.clone()];
    };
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
