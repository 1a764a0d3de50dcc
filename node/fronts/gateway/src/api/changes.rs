//! The changes that a `POST` makes to a key.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_bytes::ByteBuf;
use utoipa::ToSchema;

use super::schema::FieldKind;
use crate::forms::{Encoding, decode, parse_duration};
use crate::problem::Problem;
use starling::wire::{Edit, Expiry, Mutation};
use starling::{Bucket, Key, Kind};
use views::bytes::JsonBytes;
use views::text::milliseconds;

/// Changes of one key, which are applied together or not at all.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Changes {
    #[schema(min_items = 1, max_items = 1_000)]
    pub(super) changes: Vec<Change>,
    /// In place of the header `Starling-Context`, for a context of any length.
    pub(super) context: Option<String>,
}

/// A change of a key, or of a field of a map.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Change {
    op: Operation,
    /// The names that lead to a field of a map, outermost first.
    path: Option<Vec<JsonBytes>>,
    /// The kind of that field, such as `counter`.
    #[schema(value_type = Option<FieldKind>)]
    kind: Option<String>,
    /// For `put`.
    value: Option<JsonBytes>,
    /// For `add`, `remove`, `append` and `insert`.
    values: Option<Vec<JsonBytes>>,
    /// For `increment` and `offer`.
    number: Option<Number>,
    /// For `remove_items`.
    positions: Option<Vec<String>>,
    /// For `insert`: the position of the item before, or "" at the start of the list.
    after: Option<String>,
    /// For `insert`: the position of the item behind, or "" at the end of the list.
    before: Option<String>,
    /// For `expire`, `expire_if_none` and `extend`: the time to live, such as `30m`.
    ttl: Option<String>,
}

/// `put`: values and registers. `increment`: counters; a bounded one spends a negative number.
/// `add`: sets and sketches. `remove`: sets. `offer`: maxima and minima. `enable`, `disable`:
/// flags. `append`, `insert`, `remove_items`: lists. `expire`, `expire_if_none`, `extend`,
/// `persist`: the time to live of a key that expires as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Operation {
    Put,
    Delete,
    Increment,
    Add,
    Remove,
    Offer,
    Enable,
    Disable,
    Append,
    Insert,
    RemoveItems,
    Expire,
    ExpireIfNone,
    Extend,
    Persist,
}

/// An integer of 64 bits. JavaScript must send large ones as strings.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(
    untagged,
    expecting = "expected an integer of 64 bits, or a string with one"
)]
enum Number {
    Integer(i64),
    Text(String),
}

/// The checked changes of a key.
#[derive(Debug)]
pub(super) struct Edits(Vec<(Edit, bool)>);

impl Edits {
    /// Checks changes without asking the cluster.
    pub(super) fn of(changes: Vec<Change>, of_bucket: Kind) -> Result<Self, Problem> {
        let edits = changes
            .into_iter()
            .map(|change| change.into_edit(of_bucket));
        let edits = edits.collect::<Result<Vec<_>, _>>()?;
        edits
            .iter()
            .try_for_each(|(edit, _)| edit.check())
            .map_err(starling::Error::from)?;
        Ok(Self(edits))
    }

    /// Returns the edits, after one read of the end of each list to which they append.
    pub(super) async fn locate_appends(
        self,
        bucket: &Bucket,
        key: &Key,
    ) -> Result<Vec<Edit>, Problem> {
        let mut ends = BTreeMap::<Vec<ByteBuf>, Option<ByteBuf>>::new();
        let mut edits = Vec::new();
        for (mut edit, appends) in self.0 {
            if appends && !ends.contains_key(&edit.path) {
                bucket.move_to_end(key, &mut edit, None).await?;
            }
            if appends && let Mutation::Insert { after, .. } = &mut edit.mutation {
                *after = ends
                    .entry(edit.path.clone())
                    .or_insert_with(|| after.take())
                    .clone();
            }
            edits.push(edit);
        }
        Ok(edits)
    }
}

impl Change {
    /// Returns the edit, and whether it has to be moved to the end of its list.
    fn into_edit(mut self, of_bucket: Kind) -> Result<(Edit, bool), Problem> {
        let path = all_bytes(self.path.take().unwrap_or_default())?;
        let kind = match self.kind.take() {
            Some(name) => name.parse().map_err(Problem::bad_request)?,
            None if path.is_empty() => of_bucket,
            None => return Err(missing("kind")),
        };
        let mutation = self.take_mutation()?;
        let Self {
            value,
            values,
            number,
            positions,
            after,
            before,
            op,
            ttl,
            ..
        } = self;
        if value.is_some()
            || values.is_some()
            || number.is_some()
            || positions.is_some()
            || after.or(before).or(ttl).is_some()
        {
            return Err(Problem::bad_request(
                "a change has a property that its op does not use",
            ));
        } else if (op == Operation::Remove && kind == Kind::List)
            || (op == Operation::RemoveItems && kind != Kind::List)
        {
            return Err(Problem::bad_request(
                "`remove` is for sets, and `remove_items` for lists",
            ));
        }
        Ok((
            Edit {
                path,
                kind,
                mutation,
            },
            op == Operation::Append,
        ))
    }

    fn take_mutation(&mut self) -> Result<Mutation, Problem> {
        let mut values = || all_bytes(self.values.take().ok_or_else(|| missing("values"))?);
        let mut number = || match self.number.take().ok_or_else(|| missing("number"))? {
            Number::Integer(number) => Ok(number),
            Number::Text(text) => text
                .parse()
                .ok()
                .ok_or_else(|| Problem::bad_request("`number` is not a 64-bit integer")),
        };
        let mut ttl_ms = || {
            let text = self.ttl.take().ok_or_else(|| missing("ttl"))?;
            parse_duration(&text).map(milliseconds)
        };
        let position = |text: String| Encoding::Hex.decode(&text).map(ByteBuf::from);
        // With only one neighbour, the item would land anywhere on the other side.
        let neighbour = |text: Option<String>, name| {
            let text = text.ok_or_else(|| missing(name))?;
            Some(text)
                .filter(|text| !text.is_empty())
                .map(position)
                .transpose()
        };
        Ok(match self.op {
            Operation::Put => {
                let value = self.value.take().ok_or_else(|| missing("value"))?;
                Mutation::Put(decode(&value)?.into())
            }
            Operation::Delete => Mutation::Delete,
            Operation::Expire => Mutation::Expire(Expiry::After(ttl_ms()?)),
            Operation::ExpireIfNone => Mutation::Expire(Expiry::IfNone(ttl_ms()?)),
            Operation::Extend => Mutation::Expire(Expiry::AtLeast(ttl_ms()?)),
            Operation::Persist => Mutation::Expire(Expiry::Never),
            Operation::Increment => Mutation::Increment(number()?),
            Operation::Offer => Mutation::Offer(number()?),
            Operation::Add => Mutation::Add(values()?),
            Operation::Remove => Mutation::Remove(values()?),
            Operation::Enable | Operation::Disable => {
                Mutation::Switch(self.op == Operation::Enable)
            }
            Operation::Append => Mutation::insert(values()?),
            Operation::Insert => Mutation::Insert {
                after: neighbour(self.after.take(), "after")?,
                before: neighbour(self.before.take(), "before")?,
                items: values()?,
            },
            Operation::RemoveItems => {
                let positions = self.positions.take().ok_or_else(|| missing("positions"))?;
                Mutation::Remove(
                    positions
                        .into_iter()
                        .map(position)
                        .collect::<Result<_, _>>()?,
                )
            }
        })
    }
}

fn all_bytes(all: Vec<JsonBytes>) -> Result<Vec<ByteBuf>, Problem> {
    all.into_iter()
        .map(|bytes| decode(&bytes).map(ByteBuf::from))
        .collect()
}

fn missing(property: &str) -> Problem {
    Problem::bad_request(format_args!("a change lacks `{property}`"))
}
