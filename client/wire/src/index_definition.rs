//! The definition of an index: which part of a document is indexed, and how its terms are made.
//!
//! A [plain](Index) index stores the [terms](ValueOrder::term) of its values as they are. Every
//! other index joins one to four parts, and ends them like a text, so that a node can skip the term
//! of an entry whose index was dropped:
//!
//! ```text
//!   term   the parts, with each 0 written as 0 255 | 0 1
//!   part   1           the member is missing, or null
//!          2 | term    the value
//!          3           the member has no place in its order
//! ```
//!
//! In an index within partition keys, a [prefix](IndexDefinition::entry_prefix) precedes each term:
//! the partition key, written like a term, and escaped once more.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Bound, Range};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use serde_json::value::RawValue;

use crate::field_path::FieldPath;
use crate::find::Index;
use crate::index_order::{Condition, END_OF_TEXT, IndexOrder, ValueOrder, end_of_prefix, escaped};

/// The most members of a compound index.
pub const MAX_INDEX_MEMBERS: usize = 4;

/// An index of the register, or of the set's elements, at one path in a bucket of maps.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IndexDefinition {
    /// The name by which finds choose the index. By default, it is the path of the field.
    pub name: FieldPath,
    /// The indexed field.
    pub field: FieldPath,
    /// The compared part of the field, with its order.
    pub value: IndexedValue,
    /// Whether the index orders the documents of each partition key separately. Such an index
    /// serves only finds within one partition key.
    // Left out while false, as in 0.7.0: the digest of the agreed state covers these bytes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_within_partition_key: bool,
}

/// The part of a value that an index compares, with its order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum IndexedValue {
    /// The whole value. A value that has no place in the order is not indexed.
    Whole(ValueOrder),
    /// Members of a JSON object, one after the other. This makes the index a compound one.
    Members(Vec<IndexMember>),
}

/// A member of a compound index.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IndexMember {
    /// The member's path within the object.
    pub path: FieldPath,
    /// How the member's values are compared.
    pub order: ValueOrder,
}

/// The order of a part, and its value if it has one.
type Part = (ValueOrder, Option<Vec<u8>>);

impl IndexDefinition {
    /// Returns the definition of an index. Without a name, the index is named after its field.
    #[must_use]
    pub fn new(name: Option<FieldPath>, field: FieldPath, value: IndexedValue) -> Self {
        let name = name.unwrap_or_else(|| field.clone());
        Self {
            name,
            field,
            value,
            is_within_partition_key: false,
        }
    }

    /// Describes how the index is ordered, such as `numbers` or `times within a partition key`.
    #[must_use]
    pub fn ordering(&self) -> String {
        match self.is_within_partition_key {
            true => format!("{} within a partition key", self.value),
            false => self.value.to_string(),
        }
    }

    /// Returns the bytes that precede the terms of a partition key's entries. No prefix begins with
    /// that of another partition key. An ordinary index has none.
    #[must_use]
    pub fn entry_prefix(&self, partition_key: &[u8]) -> Vec<u8> {
        match self.is_within_partition_key {
            true => escaped(&[escaped(partition_key), END_OF_TEXT.into()].concat()),
            false => Vec::new(),
        }
    }

    /// Returns the index in its [plain](Index) form, if it has one.
    #[must_use]
    pub fn to_plain(&self) -> Option<Index> {
        Some(Index {
            order: self.plain_order()?,
            field: self.field.clone(),
        })
    }

    /// Returns the members of a compound index. Other indexes have none.
    #[must_use]
    pub fn members(&self) -> &[IndexMember] {
        match &self.value {
            IndexedValue::Whole(_) => &[],
            IndexedValue::Members(members) => members,
        }
    }

    /// Returns the order of the whole value, or of the member with this number.
    #[must_use]
    pub fn order_of(&self, part: usize) -> Option<ValueOrder> {
        match &self.value {
            IndexedValue::Whole(order) => (part == 0).then_some(*order),
            IndexedValue::Members(members) => Some(members.get(part)?.order),
        }
    }

    /// Returns the term of a stored value, or `None` if the index skips the value.
    #[must_use]
    pub fn term(&self, stored: &[u8]) -> Option<Vec<u8>> {
        if let Some(order) = self.plain_order() {
            return order.term(stored);
        }
        let mut joined = Vec::new();
        for (order, value) in self.parts(stored)? {
            match part_term(order, value.as_deref()) {
                Some(term) => joined.extend(term),
                None if self.members().is_empty() => return None,
                // The document can still be found by the members before this one.
                None => joined.push(MISFIT),
            }
        }
        Some([escaped(&joined), END_OF_TEXT.into()].concat())
    }

    /// Returns the bytes behind the term with which a position begins.
    pub(crate) fn skip_term<'a>(&self, position: &'a [u8]) -> Option<&'a [u8]> {
        (self.plain_order().unwrap_or(IndexOrder::Text)).skip_term(position)
    }

    /// Returns the positions of the candidates whose first members equal `leading`, and whose next
    /// part meets the condition. `None` if the index cannot answer that.
    pub(crate) fn positions(
        &self,
        leading: &[Option<ByteBuf>],
        condition: &Condition,
    ) -> Option<Range<Vec<u8>>> {
        if leading.len() > self.members().len() {
            return None;
        }
        if let Some(order) = self.plain_order() {
            return condition.positions(order);
        }
        let mut prefix = Vec::new();
        for (value, member) in leading.iter().zip(self.members()) {
            prefix.extend(part_term(
                member.order,
                value.as_ref().map(|value| &value[..]),
            )?);
        }
        let Range { start, end } = if *condition == Condition::ANY {
            prefix.clone()..end_of_prefix(prefix)
        } else {
            let terms = condition.terms(self.order_of(leading.len())?)?;
            prefix.push(PRESENT);
            [&prefix[..], &terms.start].concat()..[prefix, terms.end].concat()
        };
        Some(escaped(&start)..escaped(&end))
    }

    /// Returns the term of all matching values, if the arguments of [`Self::positions`] give one
    /// value for every part.
    pub(crate) fn sole_term(
        &self,
        leading: &[Option<ByteBuf>],
        condition: &Condition,
    ) -> Option<Vec<u8>> {
        let values = match condition {
            Condition::Range(Bound::Included(from), Bound::Included(to)) if from == to => 1,
            Condition::Range(Bound::Unbounded, Bound::Unbounded) => 0,
            Condition::Range(..) | Condition::Prefix(_) => return None,
        };
        if leading.len().saturating_add(values) != self.members().len().max(1) {
            return None;
        }
        let mut term = self.positions(leading, condition)?.start;
        if self.plain_order().is_none() {
            term.extend(END_OF_TEXT);
        }
        Some(term)
    }

    /// Compares a stored value exactly. The arguments are those of [`Self::positions`].
    pub(crate) fn matches(
        &self,
        leading: &[Option<ByteBuf>],
        condition: &Condition,
        stored: &[u8],
    ) -> bool {
        let Some(parts) = self.parts(stored) else {
            return false;
        };
        let is_equal = |((order, value), wanted): (&Part, &Option<ByteBuf>)| match (value, wanted) {
            (Some(value), Some(wanted)) => {
                order.compare(value, wanted).is_some_and(|is| is.is_eq())
            }
            (value, wanted) => value.is_none() && wanted.is_none(),
        };
        parts.iter().zip(leading).all(is_equal)
            && match parts.get(leading.len()) {
                Some((order, Some(value))) => condition.matches(*order, value),
                _ => *condition == Condition::ANY,
            }
    }

    fn plain_order(&self) -> Option<IndexOrder> {
        match self.value {
            _ if self.name != self.field || self.is_within_partition_key => None,
            IndexedValue::Whole(ValueOrder::Text) => Some(IndexOrder::Text),
            IndexedValue::Whole(ValueOrder::Numbers) => Some(IndexOrder::Numbers),
            IndexedValue::Whole(_) | IndexedValue::Members(_) => None,
        }
    }

    /// Splits a stored value. `None` if a compound index meets anything but a JSON object.
    #[must_use]
    pub fn parts(&self, stored: &[u8]) -> Option<Vec<Part>> {
        match &self.value {
            IndexedValue::Whole(order) => Some(vec![(*order, Some(stored.to_vec()))]),
            IndexedValue::Members(members) => {
                let object = serde_json::from_slice(stored).ok()?;
                let part = |member: &IndexMember| {
                    (member.order, member_value(&object, member.path.names()))
                };
                Some(members.iter().map(part).collect())
            }
        }
    }
}

fn part_term(order: ValueOrder, value: Option<&[u8]>) -> Option<Vec<u8>> {
    Some(match value {
        Some(value) => [vec![PRESENT], order.term(value)?].concat(),
        None => vec![MISSING],
    })
}

/// Returns a member as a register would store it: a string as plain text, anything else as JSON.
fn member_value(object: &BTreeMap<String, &RawValue>, path: &[ByteBuf]) -> Option<Vec<u8>> {
    let (name, rest) = path.split_first()?;
    let json = object.get(str::from_utf8(name).ok()?)?.get();
    if !rest.is_empty() {
        return member_value(&serde_json::from_str(json).ok()?, rest);
    }
    let text: Option<String> = serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned()));
    text.map(String::into_bytes)
}

impl From<&Index> for IndexDefinition {
    fn from(index: &Index) -> Self {
        Self::new(
            None,
            index.field.clone(),
            IndexedValue::Whole(index.order.into()),
        )
    }
}

/// Shows `numbers`, or `team:text, opened:times`.
impl fmt::Display for IndexedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole(order) => order.fmt(f),
            Self::Members(members) => {
                let show = |IndexMember { path, order }: &IndexMember| format!("{path}:{order}");
                f.write_str(&Vec::from_iter(members.iter().map(show)).join(", "))
            }
        }
    }
}

/// Shows a sentence, such as `field age has an index of numbers`.
impl fmt::Display for IndexDefinition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, field, .. } = self;
        write!(f, "field {field} has an index of {}", self.ordering())?;
        if name != field {
            write!(f, " named {name}")?;
        }
        Ok(())
    }
}

const MISSING: u8 = 1;
const PRESENT: u8 = 2;
const MISFIT: u8 = 3;

#[cfg(test)]
mod tests {
    use std::ops::Bound::{Excluded, Unbounded};

    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};
    use proptest::sample::select;

    use super::ValueOrder::{Numbers, Text};
    use super::{Condition, IndexDefinition, IndexMember, IndexOrder, IndexedValue};

    fn inbox() -> IndexDefinition {
        let members = [("team", Text), ("rank", Numbers)].map(|(path, order)| IndexMember {
            path: path.parse().unwrap(),
            order,
        });
        IndexDefinition::new(
            None,
            "queue".parse().unwrap(),
            IndexedValue::Members(members.into()),
        )
    }

    proptest! {
        #[test]
        fn a_compound_index_has_every_match_in_its_range(
            team in select(vec!["null", "\"\"", "\"a\"", "\"a\\u0000\"", "\"b\""]),
            rank in select(vec!["null", "-1", "0", "\"2.5\"", "3", "\"high\""]),
            wanted in select(vec![None, Some(""), Some("a"), Some("a\0")]),
            below in -1..5_i32,
        ) {
            let stored = format!(r#"{{"rank":{rank},"team":{team}}}"#);
            let position = [inbox().term(stored.as_bytes()).unwrap(), vec![3, 0, 1]].concat();
            prop_assert_eq!(IndexOrder::Text.skip_term(&position), Some(&[3, 0, 1][..]));
            let is_team = serde_json::to_string(&wanted).unwrap() == team;
            let number = rank.trim_matches('"').parse::<f64>();
            let is_below = number.is_ok_and(|number| number < f64::from(below));
            let bound = below.to_string().into_bytes().into();
            let range = Condition::Range(Unbounded, Excluded(bound));
            let leading = [wanted.map(|team| team.as_bytes().to_vec().into())];
            for (condition, is_hit) in [(Condition::ANY, is_team), (range, is_team && is_below)] {
                prop_assert_eq!(inbox().matches(&leading, &condition, stored.as_bytes()), is_hit);
                let positions = inbox().positions(&leading, &condition).unwrap();
                prop_assert!(positions.contains(&position) || !is_hit);
                prop_assert!(!positions.contains(&position) || is_team);
            }
        }
    }

    #[test]
    fn missing_members_sort_first_and_misfits_last() {
        let terms = [
            "{}",
            r#"{"rank":-1}"#,
            r#"{"rank":"high"}"#,
            r#"{"team":""}"#,
        ]
        .map(|stored| inbox().term(stored.as_bytes()).unwrap());
        assert!(terms.is_sorted_by(|one, next| one < next));
        assert_eq!(inbox().term(b"no object"), None);
    }

    #[test]
    fn only_a_value_for_every_member_has_a_sole_term() {
        let team = || Some(b"a".to_vec().into());
        let three = Condition::equals(b"3".to_vec());
        let term = |stored: &str| inbox().term(stored.as_bytes());
        assert_eq!(
            inbox().sole_term(&[team()], &three),
            term(r#"{"team":"a","rank":3}"#)
        );
        assert_eq!(
            inbox().sole_term(&[team(), None], &Condition::ANY),
            term(r#"{"team":"a"}"#)
        );
        assert_eq!(inbox().sole_term(&[team()], &Condition::ANY), None);
        assert_eq!(inbox().sole_term(&[], &three), None);
    }

    #[test]
    fn terms_keep_their_stored_form() {
        let mut within = inbox();
        within.is_within_partition_key = true;
        assert_eq!(within.entry_prefix(b"k\0"), b"k\0\xff\xff\0\xff\x01");
        assert_eq!(
            inbox().term(br#"{"team":"a"}"#).unwrap(),
            b"\x02a\0\xff\x01\x01\0\x01"
        );
    }
}
