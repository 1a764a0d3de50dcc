//! The status of the cluster, and its buckets.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::BucketPath;
use super::write::Durability;
use crate::problem::Problem;
use crate::state::Shared;
use starling::BucketSetting;
use views::bucket::BucketView;
use views::status::{ClusterStatus, Summary};

/// The output of `starling status --json`, with advice.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Status {
    #[serde(flatten)]
    status: ClusterStatus,
    /// A paragraph for each problem.
    advice: Vec<String>,
}

/// The properties of a bucket, with its default time to live.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct BucketDetails {
    #[serde(flatten)]
    properties: BucketView,
    ttl_ms: Option<u64>,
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
    #[schema(example = "value")]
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
    /// As for `starling bucket create --siblings`.
    siblings: Option<String>,
    sloppy: Option<bool>,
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
pub(super) async fn list_buckets(State(gateway): Shared) -> Result<Json<Buckets>, Problem> {
    gateway.client.refresh().await?;
    let buckets = gateway
        .client
        .topology()
        .buckets()
        .map(BucketView::of)
        .collect();
    Ok(Json(Buckets { buckets }))
}

/// Returns the properties of a bucket.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}",
    params(BucketPath),
    responses((status = 200, description = "The bucket.", body = BucketDetails)),
)]
pub(super) async fn get_bucket(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
) -> Result<Json<BucketDetails>, Problem> {
    let details = gateway.client.bucket_details(&path.bucket).await?;
    Ok(Json(BucketDetails {
        properties: BucketView::of(&details.properties),
        ttl_ms: details
            .ttl
            .map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
    }))
}

/// Creates a bucket, or confirms one with the same properties.
#[utoipa::path(
    put,
    path = "/v1/buckets/{bucket}",
    params(BucketPath),
    request_body = NewBucket,
    responses((status = 200, description = "The bucket.", body = BucketView)),
)]
pub(super) async fn create_bucket(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
    Json(wanted): Json<NewBucket>,
) -> Result<Json<BucketView>, Problem> {
    let new = gateway.client.create_bucket(path.bucket);
    let new = match wanted.kind.as_deref() {
        None => new,
        Some("strong") => new.strong(),
        Some(kind) => new.kind(kind.parse().map_err(Problem::bad_request)?),
    };
    let ttl = wanted
        .ttl
        .as_deref()
        .map(starling::parse_duration)
        .transpose();
    let siblings = wanted.siblings.as_deref().map(str::parse).transpose();
    let settings = [
        wanted.r.map(|r| BucketSetting::R(Some(r))),
        wanted.w.map(|w| BucketSetting::W(Some(w))),
        wanted
            .durability
            .map(|durability| BucketSetting::Durability(durability.into())),
        ttl.map_err(Problem::bad_request)?
            .map(|ttl| BucketSetting::Ttl(Some(ttl))),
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
    Ok(Json(BucketView::of(&created)))
}
