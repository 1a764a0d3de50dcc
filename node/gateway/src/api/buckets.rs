//! The status of the cluster, and its buckets.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::BucketPath;
use super::write::Durability;
use crate::problem::Problem;
use crate::state::Shared;
use starling::BucketSetting;
use starling_cli::bucket::to_json;
use starling_cli::status::Summary;

/// The output of `starling status --json`, with `advice`: a paragraph for each problem.
#[derive(Debug, Serialize, ToSchema)]
#[schema(value_type = Object)]
pub(super) struct Status(Value);

/// The properties of a bucket, as in `starling bucket list --json`.
#[derive(Debug, Serialize, ToSchema)]
#[schema(value_type = Object)]
pub(super) struct Bucket(Value);

/// The buckets on which the gateway has a right.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Buckets {
    buckets: Vec<Bucket>,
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
    let Summary {
        mut json, advice, ..
    } = summary?;
    json["advice"] = json!(advice);
    Ok(Json(Status(json)))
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
        .map(to_json)
        .map(Bucket)
        .collect();
    Ok(Json(Buckets { buckets }))
}

/// Returns the properties of a bucket.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}",
    params(BucketPath),
    responses((status = 200, description = "The bucket.", body = Bucket)),
)]
pub(super) async fn get_bucket(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
) -> Result<Json<Bucket>, Problem> {
    let details = gateway.client.bucket_details(&path.bucket).await?;
    let mut json = to_json(&details.properties);
    json["ttl_ms"] = json!(details.ttl.map(|ttl| ttl.as_millis()));
    Ok(Json(Bucket(json)))
}

/// Creates a bucket, or confirms one with the same properties.
#[utoipa::path(
    put,
    path = "/v1/buckets/{bucket}",
    params(BucketPath),
    request_body = NewBucket,
    responses((status = 200, description = "The bucket.", body = Bucket)),
)]
pub(super) async fn create_bucket(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
    Json(wanted): Json<NewBucket>,
) -> Result<Json<Bucket>, Problem> {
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
            .map(|it| BucketSetting::Durability(it.into())),
        ttl.map_err(Problem::bad_request)?
            .map(|it| BucketSetting::Ttl(Some(it))),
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
    Ok(Json(Bucket(to_json(&created))))
}
