//! The routes under `/v1`, and the `OpenAPI` document that is generated from them.

#![expect(
    unused_qualifications,
    reason = "the macros of utoipa expand to qualified paths"
)]

mod buckets;
mod changes;
mod conditions;
mod pages;
mod read;
mod watch;
mod write;

use std::sync::Arc;

use axum::http::HeaderMap;
use axum::routing::get;
use axum::{Json, Router};
use serde::Deserialize;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{Content, Ref, ResponseBuilder};
use utoipa::{IntoParams, OpenApi};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::forms::{Encoding, Field, Scope};
use crate::problem::Problem;
use crate::state::Gateway;
pub(crate) use pages::list_keys;

/// Keys of every kind, their changes, buckets and the status of a Starling cluster.
#[derive(OpenApi)]
#[openapi(
    info(title = "Starling", description = "The keys and the status of a cluster."),
    security(("token" = [])),
    components(schemas(Problem, Encoding, Field, Scope, write::Durability, watch::WatchEvent)),
)]
struct Document;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct BucketPath {
    #[param(example = "carts")]
    bucket: String,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct KeyPath {
    #[param(example = "carts")]
    bucket: String,
    /// The partition key. Send `.`, `..` and bytes that are not text with `encoding=hex`.
    #[param(example = "ada")]
    key: String,
}

pub(crate) fn router(_: &Arc<Gateway>) -> Router<Arc<Gateway>> {
    let (router, mut document) = OpenApiRouter::with_openapi(Document::openapi())
        .routes(routes!(buckets::get_status))
        .routes(routes!(buckets::list_buckets))
        .routes(routes!(buckets::get_bucket, buckets::create_bucket))
        .routes(routes!(pages::get_keys))
        .routes(routes!(
            read::get_key,
            write::put_key,
            write::change_key,
            write::delete_key
        ))
        .routes(routes!(read::get_raw))
        .routes(routes!(pages::scan))
        .routes(routes!(pages::get_entries))
        .routes(routes!(watch::watch))
        .routes(routes!(watch::save_checkpoint))
        .split_for_parts();
    let token = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    document
        .components
        .get_or_insert_default()
        .add_security_scheme("token", token);
    let content = Content::new(Some(Ref::from_schema_name("Problem")));
    let problem = ResponseBuilder::new()
        .description("A problem.")
        .content("application/problem+json", content)
        .build();
    for path in document.paths.paths.values_mut() {
        for operation in [
            &mut path.get,
            &mut path.put,
            &mut path.post,
            &mut path.delete,
        ]
        .into_iter()
        .flatten()
        {
            operation.tags = None;
            operation
                .responses
                .responses
                .insert("default".to_owned(), problem.clone().into());
        }
    }
    router.route("/v1/openapi.json", get(async move || Json(document)))
}

/// Returns a header that may be given once. A second one could be a condition that is overlooked.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Problem> {
    let mut all = headers
        .get_all(name)
        .iter()
        .map(|value| value.to_str().ok().filter(|text| !text.is_empty()));
    match (all.next(), all.next()) {
        (None, _) => Ok(None),
        (Some(Some(text)), None) => Ok(Some(text)),
        _ => Err(Problem::bad_request(format_args!(
            "the header {name} is empty, not ASCII, or given twice"
        ))),
    }
}

const CONTEXT: &str = "starling-context";
const TTL: &str = "starling-ttl-ms";
