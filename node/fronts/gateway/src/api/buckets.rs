//! The status of the cluster, and its buckets.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::BucketPath;
use super::schema::{BucketKind, KeyExpiry, Valid};
use super::writing::Durability;
use crate::problem::Problem;
use crate::rights::Asker;
use crate::state::Shared;
use listener::Access;
use starling::{BucketSetting, BucketTtl, Kind, Shape};
use views::bucket::{BucketView, ShapeJson};
use views::status::{ClusterStatus, Summary};

/// The output of `starling status --json`, with advice.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Status {
    #[serde(flatten)]
    status: ClusterStatus,
    /// A paragraph for each problem.
    advice: Vec<String>,
}

/// The buckets on which the gateway has a right.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Buckets {
    buckets: Vec<BucketView>,
}

/// A bucket to create. What is left out has its default.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewBucket {
    /// Such as `value`, `counter`, `set`, `map` or `strong`.
    #[schema(value_type = Option<BucketKind>)]
    kind: Option<String>,
    #[schema(minimum = 1, maximum = 7)]
    n: Option<u8>,
    #[schema(minimum = 1, maximum = 7)]
    r: Option<u8>,
    #[schema(minimum = 1, maximum = 7)]
    w: Option<u8>,
    durability: Option<Durability>,
    /// The default time to live, such as `7d`.
    ttl: Option<String>,
    /// `fixed` or `renewed` lets its keys expire as a whole.
    #[schema(value_type = Option<KeyExpiry>)]
    key_expiry: Option<String>,
    /// `latest`, or how many siblings a value may have.
    siblings: Option<String>,
    sloppy: Option<bool>,
    /// The shape of its documents, which is united with the one that it has. The default kind is
    /// then `map`.
    shape: Option<ShapeJson>,
}

/// A bucket that exists now.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct CreatedBucket {
    #[serde(flatten)]
    bucket: BucketView,
    /// Says that the shape was skipped, or that some of its fields are untyped after a conflict.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    warning: Option<String>,
}

/// Returns the state of the cluster.
///
/// Its `verdict` is `ok`, `degraded` or `unavailable`.
#[utoipa::path(
    get,
    path = "/v1/status",
    responses((status = 200, description = "The status.", body = Status)),
)]
pub(super) async fn get_status(State(gateway): Shared) -> Result<Json<Status>, Problem> {
    let summary = Summary::collect(&gateway.client).await.map_err(|error| {
        match error.downcast::<starling::Error>() {
            Ok(error) => Problem::from(error),
            Err(error) => Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", error),
        }
    });
    let Summary { status, advice, .. } = summary?;
    Ok(Json(Status { status, advice }))
}

/// Lists the buckets.
#[utoipa::path(
    get,
    path = "/v1/buckets",
    responses((status = 200, description = "All.", body = Buckets)),
)]
pub(super) async fn list_buckets(
    State(gateway): Shared,
    user: Asker,
) -> Result<Json<Buckets>, Problem> {
    let mut buckets = gateway.buckets().await?;
    buckets.retain(|bucket| user.has_bucket(&bucket.name, Access::Read));
    Ok(Json(Buckets { buckets }))
}

/// Returns the properties of a bucket.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}",
    params(BucketPath),
    responses((status = 200, description = "The bucket.", body = BucketView)),
)]
pub(super) async fn get_bucket(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
) -> Result<Json<BucketView>, Problem> {
    let details = gateway.client.bucket_details(&path.bucket).await?;
    let ttl = gateway.client.bucket_ttl(&path.bucket).await?;
    Ok(Json(
        BucketView::of(&details.properties, ttl).with_details(&details),
    ))
}

/// Creates a bucket, or confirms one with the same properties.
#[utoipa::path(
    put,
    path = "/v1/buckets/{bucket}",
    params(BucketPath),
    request_body = NewBucket,
    responses((status = 200, description = "The bucket.", body = CreatedBucket)),
)]
pub(super) async fn create_bucket(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
    Valid(wanted): Valid<NewBucket>,
) -> Result<Json<CreatedBucket>, Problem> {
    let shape = wanted.shape.map(|json| json.0.to_string().parse::<Shape>());
    let shape = shape.transpose().map_err(Problem::bad_request)?;
    let new = gateway.client.create_bucket(path.bucket);
    let new = match wanted.kind.as_deref() {
        None | Some("map") if shape.is_some() => new.kind(Kind::Map),
        Some(_) if shape.is_some() => return Err(Problem::bad_request("only maps have a shape")),
        None => new,
        Some("strong") => new.strong(),
        Some(kind) => new.kind(kind.parse().map_err(Problem::bad_request)?),
    };
    let key_expiry = wanted.key_expiry.as_deref().map(str::parse).transpose();
    let key_expiry = key_expiry.map_err(Problem::bad_request)?;
    let new = key_expiry
        .into_iter()
        .fold(new, starling::NewBucket::key_expiry);
    let ttl = wanted
        .ttl
        .as_deref()
        .map(starling::parse_duration)
        .transpose();
    let ttl = ttl.map_err(Problem::bad_request)?;
    let siblings = wanted.siblings.as_deref().map(str::parse).transpose();
    let settings = [
        wanted.r.map(|r| BucketSetting::R(Some(r))),
        wanted.w.map(|w| BucketSetting::W(Some(w))),
        wanted
            .durability
            .map(|durability| BucketSetting::Durability(durability.into())),
        ttl.map(|ttl| BucketSetting::Ttl(Some(ttl))),
        siblings
            .map_err(Problem::bad_request)?
            .map(BucketSetting::Siblings),
        wanted.sloppy.map(BucketSetting::Sloppy),
    ];
    let new = settings
        .into_iter()
        .flatten()
        .fold(new, starling::NewBucket::setting);
    let created = wanted
        .n
        .into_iter()
        .fold(new, starling::NewBucket::n)
        .await?;
    // The bucket exists now, even if the node that is asked has not heard of it yet.
    let mut asked = BucketTtl::default();
    asked.default = ttl;
    asked.key_expiry = key_expiry;
    let ttl = gateway.client.bucket_ttl(&created.name).await;
    let notice = match &shape {
        Some(shape) => gateway.client.declare_shape(&created.name, shape).await,
        None => None,
    };
    Ok(Json(CreatedBucket {
        bucket: BucketView::of(&created, ttl.unwrap_or(asked)),
        warning: notice.map(|notice| notice.to_string()),
    }))
}
