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
use starling::{Client, IndexCreation, IndexDefinition, IndexMember, IndexedValue, ValueOrder};
use views::index_path;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct IndexPath {
    #[param(example = "customers")]
    bucket: String,
    /// The name of the index. By default it is also the path of the indexed register or set, in
    /// which dots separate the names of nested fields.
    #[param(example = "address.city")]
    field: String,
}

/// How an index compares values: byte by byte, as numbers, as numbers that may be JSON strings, or
/// as instants.
#[derive(Debug, Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum IndexOrder {
    #[default]
    Text,
    Numbers,
    Decimals,
    Times,
}

/// An index to create. The default order is `text`, or `numbers` if the bucket's shape says so.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewIndex {
    /// The indexed field, if the index has another name.
    field: Option<String>,
    order: Option<IndexOrder>,
    /// One to four members of a JSON object, for a compound index. It has no `order` of its own.
    members: Option<Vec<NewMember>>,
    /// Whether to order the documents of each partition key separately. Such an index serves only
    /// finds with `within`.
    within_partition_key: Option<bool>,
    /// Whether to create the index although it skips stored values.
    skip_misfits: Option<bool>,
}

/// A member of a new compound index. The default order is `text`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewMember {
    path: String,
    order: Option<IndexOrder>,
}

/// An index.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Index {
    /// Missing if the index is named after its field.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    field: String,
    /// `text`, `numbers`, `decimals` or `times`, or `members` for a compound index.
    order: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    members: Vec<CompoundMember>,
    /// Present if the index serves only finds with `within`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    within_partition_key: Option<bool>,
}

/// A member of a compound index.
#[derive(Debug, Serialize, ToSchema)]
struct CompoundMember {
    path: String,
    order: &'static str,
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
    Ok(Json(Indexes {
        indexes: declared.iter().map(Index::of).collect(),
    }))
}

/// Creates an index in a bucket of maps, or confirms an equal one.
///
/// A new index is refused with the code `misfit_values` if it would skip values among up to 10,000
/// documents that are read first. The nodes index the existing documents in the background.
///
/// A user needs the right `write`, and the gateway's certificate needs `manage`.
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
    let wanted = wanted.map(|Valid(wanted)| wanted).unwrap_or_default();
    let (client, bucket) = (&gateway.client, &path.bucket);
    let skips_misfits = wanted.skip_misfits == Some(true);
    let name = resolve(client, bucket, &path.field).await?;
    let field = match &wanted.field {
        Some(field) => resolve(client, bucket, field).await?,
        None => name.clone(),
    };
    let has_order = wanted.order.is_some();
    let mut index = wanted.into_definition(name, field)?;
    if let (IndexedValue::Whole(order), false) = (&mut index.value, has_order) {
        *order = (client.default_order(bucket, &index.name, &index.field)).await?;
    }
    let response = Index::of(&index);
    let creation = IndexCreation {
        client,
        bucket,
        index,
        skips_misfits,
        timeout: None,
    };
    creation.run().await?;
    Ok(Json(response))
}

/// Drops an index, and keeps the documents.
///
/// The request is safe to repeat.
#[utoipa::path(
    delete,
    path = "/v1/buckets/{bucket}/indexes/{field}",
    params(IndexPath),
    responses((status = 204, description = "No index has this name now.")),
)]
pub(super) async fn drop_index(
    State(gateway): Shared,
    Path(path): Path<IndexPath>,
) -> Result<StatusCode, Problem> {
    let name = resolve(&gateway.client, &path.bucket, &path.field).await?;
    gateway
        .client
        .drop_index(&path.bucket, &name.to_string())
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Parses the field or the name of an index.
pub(super) async fn resolve(
    client: &Client,
    bucket: &str,
    text: &str,
) -> Result<FieldPath, Problem> {
    let path: index_path::IndexPath = text.parse().map_err(Problem::bad_request)?;
    Ok(path.resolve(client, bucket).await?)
}

impl NewIndex {
    fn into_definition(
        self,
        name: FieldPath,
        field: FieldPath,
    ) -> Result<IndexDefinition, Problem> {
        let parse = |path: &str| path.parse::<FieldPath>().map_err(Problem::bad_request);
        let member = |NewMember { path, order }| {
            let order = order.unwrap_or_default().into();
            parse(&path).map(|path| IndexMember { path, order })
        };
        let value = match (self.order, self.members) {
            (order, None) => IndexedValue::Whole(order.unwrap_or_default().into()),
            (None, Some(members)) => {
                IndexedValue::Members(members.into_iter().map(member).collect::<Result<_, _>>()?)
            }
            (Some(_), Some(_)) => {
                return Err(Problem::bad_request(
                    "give either order or members, each with its order",
                ));
            }
        };
        let mut index = IndexDefinition::new(Some(name), field, value);
        index.is_within_partition_key = self.within_partition_key == Some(true);
        Ok(index)
    }
}

impl Index {
    fn of(index: &IndexDefinition) -> Self {
        let member = |member: &IndexMember| CompoundMember {
            path: member.path.to_string(),
            order: member.order.name(),
        };
        Self {
            name: (index.name != index.field).then(|| index.name.to_string()),
            field: index.field.to_string(),
            order: match index.value {
                IndexedValue::Whole(order) => order.name(),
                IndexedValue::Members(_) => "members",
            },
            members: index.members().iter().map(member).collect(),
            within_partition_key: index.is_within_partition_key.then_some(true),
        }
    }
}

impl From<IndexOrder> for ValueOrder {
    fn from(order: IndexOrder) -> Self {
        match order {
            IndexOrder::Text => Self::Text,
            IndexOrder::Numbers => Self::Numbers,
            IndexOrder::Decimals => Self::Decimals,
            IndexOrder::Times => Self::Times,
        }
    }
}
