//! The key or field that a command works on.

use clap::Args;
use serde_bytes::ByteBuf;
use serde_json::{Value, json};

use super::{CommandEnv, kind_of, kind_parser};
use crate::exit::UsageError;
use crate::text::bytes_json;
use starling::wire::{FieldPath, Mutation, State};
use starling::{Bucket, Found, GrowSet, Key, Kind, List, Map, Plain, Query, Set, Write};
use views::text::path_text;

/// The arguments that name a key.
#[derive(Debug, Clone, Args)]
pub struct KeyArgs {
    /// The bucket.
    pub(crate) bucket: String,
    /// The partition key, which decides the owners.
    pub(super) key: String,
    /// The sort key, which orders the keys that share a partition key.
    #[arg(long, value_name = "TEXT", help_heading = KEYS)]
    pub(super) sort: Option<String>,
}

/// The arguments that name a key, or a field of a map.
#[derive(Debug, Clone, Args)]
pub struct TargetArgs {
    #[command(flatten)]
    pub(super) key: KeyArgs,
    /// For maps: the path of a field, NAME.NAME.., in which `\.` is a dot and `\xNN` any byte.
    #[arg(short, long, value_name = "PATH", help_heading = KEYS)]
    pub(super) field: Option<FieldPath>,
    /// Kind of the field, if the command applies to several kinds or a name has fields of several
    /// kinds.
    #[arg(long, value_parser = kind_parser(), requires = "field", help_heading = KEYS)]
    pub(super) kind: Option<Kind>,
}

/// The client's handle for a key or a field, which operations are built from.
#[derive(Debug, Clone)]
pub(super) enum TargetHandle {
    /// A key.
    Key(Bucket, Key),
    /// A field of a map.
    Field(Map, Vec<u8>),
}

const KEYS: &str = "Options of keys";

impl KeyArgs {
    pub(crate) fn key(&self) -> Key {
        Key::new(&self.key, self.sort.as_deref().unwrap_or_default())
    }
}

impl TargetArgs {
    pub(super) fn handle(&self, env: &CommandEnv) -> TargetHandle {
        let bucket = env.bucket(&self.key.bucket);
        let key = self.key.key();
        let Some((maps, name)) = self.field.as_ref().map(FieldPath::split) else {
            return TargetHandle::Key(bucket, key);
        };
        let map = maps.iter().fold(bucket.map(key), |map, name| map.map(name));
        TargetHandle::Field(map, name.to_vec())
    }

    /// Returns the kind of the key or field, out of the `allowed` kinds of the command: the one
    /// that --kind names, or that of the bucket. If the bucket's kind is not allowed, this is the
    /// first allowed kind, so that the node reports the error.
    pub(super) async fn kind(&self, env: &CommandEnv, allowed: &[Kind]) -> anyhow::Result<Kind> {
        let first = allowed.first().copied().unwrap_or(Kind::Value);
        if let Some(kind) = self.kind {
            if allowed.contains(&kind) {
                return Ok(kind);
            }
            let names: Vec<&str> = allowed.iter().map(|kind| kind.name()).collect();
            let why = format!(
                "--kind {kind} does not apply to this command; nothing was sent: use {}",
                names.join(" or ")
            );
            return Err(UsageError(why).into());
        }
        if self.field.is_some() || allowed.len() == 1 {
            return Ok(first);
        }
        let kind = kind_of(&env.client, &self.key.bucket).await;
        Ok(if allowed.contains(&kind) { kind } else { first })
    }

    /// Returns the fields that all JSON answers start with.
    pub(super) fn json(&self) -> Value {
        let key = self.key.key();
        let mut all = json!({
            "v": 1,
            "bucket": self.key.bucket,
            "key": bytes_json(&key.partition),
            "sort": bytes_json(&key.sort),
        });
        if let Some(field) = &self.field {
            all["field"] = json!(path_text(field.names()));
        }
        all
    }
}

impl TargetHandle {
    /// Reads the key or field as one of this kind.
    pub(super) fn state(&self, kind: Kind) -> Query<Found<State>> {
        match self {
            Self::Key(bucket, key) => bucket.state(key, kind),
            Self::Field(map, name) => map.state(name, kind),
        }
    }

    /// Changes the key or field as one of this kind.
    pub(super) fn change(&self, kind: Kind, mutation: Mutation) -> Write<Plain> {
        match self {
            Self::Key(bucket, key) => bucket.change(key, kind, mutation),
            Self::Field(map, name) => map.change(name, kind, mutation),
        }
    }

    pub(super) fn put(&self, value: Vec<u8>) -> Write<Plain> {
        self.change(Kind::Value, Mutation::Put(ByteBuf::from(value)))
    }

    /// Deletes the key or field, whatever its kind.
    pub(super) fn delete(&self) -> Write<Plain> {
        match self {
            Self::Key(bucket, key) => bucket.delete(key),
            Self::Field(map, name) => map.remove(name),
        }
    }

    /// Returns a handle for the kinds of sets that elements can be removed from.
    pub(super) fn set(&self, kind: Kind) -> Set {
        match (self, kind) {
            (Self::Key(bucket, key), Kind::RemoveSet) => bucket.remove_set(key),
            (Self::Field(map, name), Kind::RemoveSet) => map.remove_set(name),
            (Self::Key(bucket, key), _) => bucket.set(key),
            (Self::Field(map, name), _) => map.set(name),
        }
    }

    pub(super) fn grow_set(&self) -> GrowSet {
        match self {
            Self::Key(bucket, key) => bucket.grow_set(key),
            Self::Field(map, name) => map.grow_set(name),
        }
    }

    pub(super) fn list(&self) -> List {
        match self {
            Self::Key(bucket, key) => bucket.list(key),
            Self::Field(map, name) => map.list(name),
        }
    }

    pub(super) fn map(&self) -> Map {
        match self {
            Self::Key(bucket, key) => bucket.map(key),
            Self::Field(map, name) => map.map(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::{FieldPath, path_text};

    proptest! {
        #[test]
        fn a_printed_path_can_be_passed_back(names in vec(vec(any::<u8>(), 1..6), 1..5)) {
            let path: FieldPath = path_text(&names).parse().unwrap();
            prop_assert_eq!(path.names(), &names[..]);
        }
    }
}
