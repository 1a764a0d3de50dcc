//! Lists, creates and drops the secondary indexes of a bucket.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::BucketPath;
use super::schema::Valid;
use crate::problem::Problem;
use crate::state::Shared;
use starling::wire::FieldPath;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct IndexPath {
    #[param(example = "customers")]
    bucket: String,
    /// A register or a set. Dots separate the names of nested fields.
    #[param(example = "address.city")]
    field: String,
}

/// How an index compares values: byte by byte, or as decimal numbers.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum IndexOrder {
    #[default]
    Text,
    Numbers,
}

/// An index to create. The default order is `text`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewIndex {
    order: Option<IndexOrder>,
}

/// The index of one field.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Index {
    field: String,
    order: IndexOrder,
}

/// The indexes of a bucket, including those that are still being built.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Indexes {
    indexes: Vec<Index>,
}

/// Lists the indexes of a bucket.
#[utoipa::path(
    get,
    path = "/v1/buckets/{bucket}/indexes",
    params(BucketPath),
    responses((status = 200, description = "The indexes.", body = Indexes)),
)]
pub(super) async fn list_indexes(
    State(gateway): Shared,
    Path(path): Path<BucketPath>,
) -> Result<Json<Indexes>, Problem> {
    let declared = gateway.client.indexes(&path.bucket).await?;
    let indexes = declared.iter().map(|index| Index {
        field: index.field.to_string(),
        order: match index.order {
            starling::IndexOrder::Text => IndexOrder::Text,
            starling::IndexOrder::Numbers => IndexOrder::Numbers,
        },
    });
    Ok(Json(Indexes {
        indexes: indexes.collect(),
    }))
}

/// Creates an index in a bucket of maps, or confirms one with the same order.
///
/// The nodes index the existing documents in the background.
#[utoipa::path(
    put,
    path = "/v1/buckets/{bucket}/indexes/{field}",
    params(IndexPath),
    request_body = Option<NewIndex>,
    responses((status = 200, description = "The index.", body = Index)),
)]
pub(super) async fn create_index(
    State(gateway): Shared,
    Path(path): Path<IndexPath>,
    wanted: Option<Valid<NewIndex>>,
) -> Result<Json<Index>, Problem> {
    // The response spells the path as the list of indexes does.
    let field: FieldPath = path.field.parse().map_err(Problem::bad_request)?;
    let field = field.to_string();
    let order = wanted
        .and_then(|Valid(wanted)| wanted.order)
        .unwrap_or_default();
    let new = gateway.client.create_index(&path.bucket, &field);
    match order {
        IndexOrder::Text => new.await?,
        IndexOrder::Numbers => new.numbers().await?,
    };
    Ok(Json(Index { field, order }))
}

/// Drops an index, and keeps the documents.
///
/// The request is safe to repeat.
#[utoipa::path(
    delete,
    path = "/v1/buckets/{bucket}/indexes/{field}",
    params(IndexPath),
    responses((status = 204, description = "The field has no index now.")),
)]
pub(super) async fn drop_index(
    State(gateway): Shared,
    Path(path): Path<IndexPath>,
) -> Result<StatusCode, Problem> {
    gateway.client.drop_index(&path.bucket, &path.field).await?;
    Ok(StatusCode::NO_CONTENT)
}
