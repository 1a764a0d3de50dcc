//! A bucket as operators see it.

use std::borrow::Cow;
use std::fmt;

use bytesize::ByteSize;
use futures_util::{StreamExt, TryStreamExt, future, stream};
use serde::{Deserialize, Serialize};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{AdditionalProperties, ObjectBuilder, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::text::milliseconds;
use starling::{
    BucketDetails, BucketProperties, BucketTtl, Client, Error, ErrorKind, KeyExpiry, Kind,
    NewBucket,
};

/// The properties of a bucket.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Bucket)]
pub struct BucketView {
    /// Its name.
    pub name: String,
    /// Such as `value`, `counter`, `set`, `map` or `strong`.
    pub kind: String,
    /// The replicas of each key.
    pub n: u8,
    /// The replicas that a read asks by default.
    pub r: u8,
    /// The replicas that a write waits for by default.
    pub w: u8,
    /// `memory`, `wal` or `synced`.
    pub durability: &'static str,
    /// What becomes of concurrent values.
    pub siblings: String,
    /// Whether writes use stand-ins by default.
    pub sloppy: bool,
    /// The default time to live in milliseconds.
    pub ttl_ms: Option<u64>,
    /// `fixed` or `renewed` if its keys expire as a whole.
    pub key_expiry: Option<&'static str>,
    /// The limit on its size in bytes.
    pub max_size: Option<u64>,
    /// About how many bytes count towards that limit.
    pub used_size: Option<u64>,
    /// The shape of its documents.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub shape: Option<ShapeJson>,
}

/// The JSON of a shape.
#[derive(Debug, Serialize, Deserialize)]
pub struct ShapeJson(pub serde_json::Value);

impl PartialSchema for ShapeJson {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .description(Some(
                "A type for each field: see `starling bucket shape --help`.",
            ))
            .additional_properties(Some(AdditionalProperties::FreeForm(true)))
            .into()
    }
}

impl ToSchema for ShapeJson {
    fn name() -> Cow<'static, str> {
        "Shape".into()
    }
}

impl BucketView {
    /// Asks the cluster for what its map lacks of these buckets. A map never forgets a bucket, so
    /// those that were dropped, or on which the client has lost its rights, are left out here.
    pub async fn load(client: &Client, buckets: Vec<BucketProperties>) -> Result<Vec<Self>, Error> {
        let views = buckets.into_iter().map(|bucket| {
            let ttl = client.bucket_ttl(&bucket.name).into_future();
            let details = client.bucket_details(&bucket.name).into_future();
            async move {
                match future::try_join(ttl, details).await {
                    Ok((ttl, details)) => Ok(Some(Self::of(&bucket, ttl).with_details(&details))),
                    Err(error) if GONE.contains(&error.kind()) => Ok(None),
                    Err(error) => Err(error),
                }
            }
        });
        let views = stream::iter(Vec::from_iter(views)).buffered(REQUESTS_AT_ONCE);
        let views: Vec<Option<Self>> = views.try_collect().await?;
        Ok(views.into_iter().flatten().collect())
    }

    /// Returns its setting for siblings, unless its kind has none.
    pub fn siblings_if_any(&self) -> Option<&str> {
        matches!(&*self.kind, "value" | "map").then_some(&self.siblings)
    }

    /// Returns the view of a bucket.
    pub fn of(bucket: &BucketProperties, ttl: BucketTtl) -> Self {
        Self {
            name: bucket.name.clone(),
            kind: BucketKind::of(bucket).to_string(),
            n: bucket.n,
            // The reads of a strong bucket need the same majority as its writes.
            r: if bucket.is_strong() {
                bucket.w
            } else {
                bucket.r
            },
            w: bucket.w,
            durability: bucket.durability.name(),
            siblings: bucket.siblings.to_string(),
            sloppy: bucket.sloppy,
            ttl_ms: ttl.default.map(milliseconds),
            key_expiry: ttl.key_expiry.map(KeyExpiry::name),
            max_size: None,
            used_size: None,
            shape: None,
        }
    }

    /// Adds the limit on its size, and its shape.
    #[must_use]
    pub fn with_details(self, details: &BucketDetails) -> Self {
        Self {
            max_size: details.max_size,
            used_size: details.used_size,
            shape: (details.shape.as_ref()).and_then(|json| serde_json::from_str(json).ok()),
            ..self
        }
    }

    /// Says how much of its limit it uses; `None` if it has none.
    pub fn usage(&self) -> Option<String> {
        let limit = ByteSize(self.max_size?);
        Some(match self.used_size {
            Some(used) => format!("{} of {limit}", ByteSize(used)),
            None => format!("? of {limit}"),
        })
    }
}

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

    /// Returns the names of all kinds.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Kind::ALL
            .into_iter()
            .map(|(kind, _)| kind.name())
            .chain([STRONG])
    }

    /// Returns the kind of its keys.
    pub fn of_keys(self) -> Kind {
        match self {
            Self::Of(kind) => kind,
            Self::Strong => Kind::Value,
        }
    }

    /// Begins the creation of a bucket of this kind.
    pub fn create(self, client: &Client, name: &str) -> NewBucket {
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

/// Returns the r or w that includes every owner of a bucket's keys, if its scope is all regions.
pub fn all_owners(client: &Client, bucket: &str) -> u8 {
    let map = client.topology();
    match map.bucket(bucket) {
        Some(properties) if map.all_regions().has_regions() => properties.n,
        // The cluster may have fewer nodes than n.
        _ => u8::try_from(map.owners_of(bucket, b"").iter().count()).unwrap_or(u8::MAX),
    }
}

const STRONG: &str = "strong";

const GONE: [ErrorKind; 2] = [ErrorKind::UnknownBucket, ErrorKind::Denied];
const REQUESTS_AT_ONCE: usize = 16;
