//! The kinds that a bucket can be created with: those of the client, and `strong`.

use std::fmt;

use clap::builder::{PossibleValuesParser, TypedValueParser};

use starling::{BucketProperties, Client, Kind, NewBucket};

/// The kind of a bucket, as operators name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketKind {
    /// Keys that merge concurrent writes.
    Of(Kind),
    /// Strong keys and leases.
    Strong,
}

impl BucketKind {
    /// Returns the kind of a bucket.
    pub fn of(bucket: &BucketProperties) -> Self {
        if bucket.is_strong() {
            Self::Strong
        } else {
            Self::Of(bucket.kind)
        }
    }

    /// Parses a name. `--help` lists all names.
    pub(crate) fn parser() -> impl TypedValueParser<Value = Self> {
        let names = Kind::ALL
            .into_iter()
            .map(|(kind, _)| kind.name())
            .chain([STRONG]);
        PossibleValuesParser::new(names).map(|name| name.parse().map_or(Self::Strong, Self::Of))
    }

    /// Returns the kind of its keys.
    pub(crate) fn of_keys(self) -> Kind {
        match self {
            Self::Of(kind) => kind,
            Self::Strong => Kind::Value,
        }
    }

    pub(crate) fn create(self, client: &Client, name: &str) -> NewBucket {
        match self {
            Self::Of(kind) => client.create_bucket(name).kind(kind),
            Self::Strong => client.create_bucket(name).strong(),
        }
    }
}

impl fmt::Display for BucketKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Of(kind) => kind.name(),
            Self::Strong => STRONG,
        })
    }
}

const STRONG: &str = "strong";
