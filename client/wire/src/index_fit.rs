//! Tells which stored values an index leaves out, and why.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::field_path::FieldPath;
use crate::find::FindRequest;
use crate::index_definition::IndexDefinition;
use crate::index_order::ValueOrder;
use crate::kinds::{Edit, Kind, Mutation};
use crate::responses::State;

/// Why an index skips a value. The text completes a sentence about the indexed field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Misfit {
    /// The field is neither a register nor a set.
    Kind(Kind),
    /// The path of the field leads into a field of this kind, which is not a map.
    Inside(Kind),
    /// A compound index meets this value, which is not a JSON object.
    NoObject(Vec<u8>),
    /// A value has no place in its order.
    Order {
        /// The member that has the value, in a compound index.
        member: Option<FieldPath>,
        /// The order.
        order: ValueOrder,
        /// The value.
        value: Vec<u8>,
    },
}

/// One node's report on an index that leaves something out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexOmissions {
    /// The bucket's name.
    pub bucket: String,
    /// The name of the index, as [`FieldPath`] prints it.
    pub name: String,
    /// About how many values the index skips in the node's replicas.
    pub skipped: u64,
    /// See [`FindBasis::lacks_defaults`](crate::FindBasis::lacks_defaults).
    pub lacks_defaults: bool,
}

impl IndexDefinition {
    /// Returns why the index skips the value of a register, or an element of a set. A member that
    /// does not fit its order counts too, because ranges leave that member out.
    #[must_use]
    pub fn misfit(&self, stored: &[u8]) -> Option<Misfit> {
        let Some(parts) = self.parts(stored) else {
            return Some(Misfit::NoObject(stored.to_vec()));
        };
        let mut parts = parts.into_iter().enumerate();
        parts.find_map(|(number, (order, value))| {
            let value = value.filter(|value| order.term(value).is_none())?;
            let member = self.members().get(number);
            Some(Misfit::Order {
                member: member.map(|member| member.path.clone()),
                order,
                value,
            })
        })
    }

    /// Returns why the index would skip something that an edit writes.
    #[must_use]
    pub fn misfit_of_edit(&self, edit: &Edit) -> Option<Misfit> {
        let field = self.field.names();
        if edit.path == field {
            return match (&edit.mutation, edit.kind) {
                (Mutation::Put(value) | Mutation::PutDefault(value), Kind::Register) => {
                    self.misfit(value)
                }
                (Mutation::Add(elements), Kind::Set | Kind::GrowSet | Kind::RemoveSet) => {
                    elements.iter().find_map(|element| self.misfit(element))
                }
                (Mutation::Delete | Mutation::Remove(_), _) => None,
                (_, kind) => Some(Misfit::Kind(kind)),
            };
        }
        if edit.path.starts_with(field) {
            return Some(Misfit::Kind(Kind::Map));
        }
        let is_parent = !edit.path.is_empty() && field.starts_with(&edit.path);
        is_parent.then_some(Misfit::Inside(edit.kind))
    }

    /// Returns whether a document has the indexed field.
    ///
    /// # Errors
    /// If the index skips something that the document has there.
    pub fn is_stored_in(&self, document: &State) -> Result<bool, Misfit> {
        self.is_stored_at(self.field.names(), Kind::Map, document)
    }

    fn is_stored_at(&self, path: &[ByteBuf], kind: Kind, state: &State) -> Result<bool, Misfit> {
        let values = match (state, path) {
            (State::Register(value), []) => value.as_slice(),
            (State::Set(elements), []) => elements,
            (_, []) => return Err(Misfit::Kind(kind)),
            (State::Map(fields), [name, rest @ ..]) => {
                let mut named = fields.iter().filter(|field| field.name == *name);
                return named.try_fold(false, |is_stored, field| {
                    Ok(self.is_stored_at(rest, field.kind, &field.state)? || is_stored)
                });
            }
            _ => return Err(Misfit::Inside(kind)),
        };
        let misfit = values.iter().find_map(|value| self.misfit(value));
        misfit.map_or(Ok(!values.is_empty()), Err)
    }
}

impl FindRequest {
    /// Returns whether the find would return a document that stores this value.
    #[must_use]
    pub fn selects(&self, index: &IndexDefinition, value: &[u8]) -> bool {
        let has_entry = !index.members().is_empty() || index.misfit(value).is_none();
        has_entry && index.matches(self.leading(), &self.condition, value)
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kind(kind) => write!(f, "is a {kind}, and only registers and sets are indexed"),
            Self::Inside(kind) => write!(f, "would lie inside a {kind}, which has no fields"),
            Self::NoObject(value) => write!(f, "has {}, which is no JSON object", quoted(value)),
            Self::Order {
                member,
                order,
                value,
            } => {
                write!(f, "has {}", quoted(value))?;
                if let Some(member) = member {
                    write!(f, " in its member {member}")?;
                }
                let example = match order {
                    ValueOrder::Times => "2027-01-04 or 2027-01-04T09:30:00",
                    _ => "-1.5",
                };
                write!(f, ", which does not fit among {order} such as {example}")
            }
        }
    }
}

fn quoted(value: &[u8]) -> String {
    let start = value.get(..SHOWN_BYTES).unwrap_or(value);
    let more = if start.len() < value.len() { "…" } else { "" };
    format!("{:?}{more}", String::from_utf8_lossy(start))
}

/// The most bytes of a value that a message shows.
const SHOWN_BYTES: usize = 60;
