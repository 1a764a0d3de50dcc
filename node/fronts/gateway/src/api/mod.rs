//! The routes under `/v1`, and the `OpenAPI` document that is generated from them.

#![expect(
    unused_qualifications,
    reason = "the macros of utoipa expand to qualified paths"
)]

mod batch;
mod buckets;
mod changes;
mod conditions;
mod delete_range;
mod find;
mod indexes;
mod leases;
mod pages;
mod priority;
mod read;
mod records;
mod schema;
mod session;
mod strong;
mod watch;
mod write;
mod write_record;
mod writing;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::middleware::{self, Next};
use axum::response::Response;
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
use crate::state::{Gateway, Shared};
pub(crate) use find::FindOptions;
pub(crate) use pages::{cursor_unless_at_end, filters, list_keys};
use views::bucket::BucketKind;

/// Keys of every kind, their changes, buckets and the status of a Starling cluster.
#[derive(OpenApi)]
#[openapi(
    info(title = "Starling", description = DESCRIPTION),
    security(("token" = [])),
    components(schemas(
        Problem, Encoding, Field, Scope, writing::Durability,
        watch::WatchEvent, watch::WatchPosition,
    )),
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

pub(crate) fn router(gateway: &Arc<Gateway>) -> Router<Arc<Gateway>> {
    let (router, document) = routes();
    let state = || Arc::clone(gateway);
    router
        .route("/v1/openapi.json", get(async move || Json(document)))
        .route_layer(middleware::from_fn_with_state(state(), follow_new_kind))
        .route_layer(middleware::from_fn_with_state(state(), session::pass_on))
        .route_layer(middleware::from_fn(priority::apply))
        .route_layer(middleware::from_fn(schema::refuse_undeclared))
}

fn routes() -> (Router<Arc<Gateway>>, utoipa::openapi::OpenApi) {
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
        .routes(routes!(
            read::get_record,
            write_record::put_record,
            write_record::patch_record
        ))
        .routes(routes!(read::read_keys))
        .routes(routes!(batch::change_keys))
        .routes(routes!(delete_range::delete_range))
        .routes(routes!(leases::get_holder, leases::acquire_lease))
        .routes(routes!(leases::renew_lease))
        .routes(routes!(leases::release_lease))
        .routes(routes!(pages::scan))
        .routes(routes!(pages::get_entries))
        .routes(routes!(indexes::list_indexes))
        .routes(routes!(indexes::create_index, indexes::drop_index))
        .routes(routes!(find::find))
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
            &mut path.patch,
            &mut path.delete,
        ]
        .into_iter()
        .flatten()
        {
            operation.tags = None;
            operation
                .parameters
                .get_or_insert_default()
                .push(utoipa::openapi::RefOr::T(priority::parameter()));
            operation
                .responses
                .responses
                .insert("default".to_owned(), problem.clone().into());
        }
    }
    (router, document)
}

/// Runs a refused request again if its bucket has come back with another kind, which the client's
/// map did not show yet.
async fn follow_new_kind(State(gateway): Shared, request: Request, next: Next) -> Response {
    let name = request
        .uri()
        .path()
        .split('/')
        .nth(3)
        .unwrap_or_default()
        .to_owned();
    let kind = || gateway.client.topology().bucket(&name).map(BucketKind::of);
    let assumed = kind();
    let (head, body) = request.into_parts();
    // The guard has read it, and has checked its size.
    let body = axum::body::to_bytes(body, usize::MAX)
        .await
        .unwrap_or_default();
    let request = || Request::from_parts(head.clone(), body.clone().into());
    let response = next.clone().run(request()).await;
    let problem = response.extensions().get::<Problem>();
    let may_be_misled =
        problem.is_some_and(|problem| problem.is("wrong_kind") || problem.is("bad_request"));
    if may_be_misled
        && assumed.is_some()
        && gateway.client.refresh().await.is_ok()
        && kind() != assumed
    {
        return next.run(request()).await;
    }
    response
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

/// The rules that several routes share.
const DESCRIPTION: &str = "\
The keys and the status of a cluster. A parameter that a route does not list is refused.

In JSON, bytes are a string if they are valid UTF-8, and otherwise an object with the member \
`hex`. Responses have 64-bit numbers as strings. Requests may use strings or numbers.

Strong keys do not support contexts, `r`, `w`, `scan` or `batch`.

## Headers

- `Starling-Context` is the context of a read. Send it with a write to replace what you read.
- `Starling-Session`: send `new` to start a session, and then the value from each response, to any \
gateway. The header has room for 10 to 45 partitions, so use a session for each unit of work \
rather than for each user.
- `If-Match` and `If-None-Match` take the `ETag` of a read. With `If-Match`, a write fails with \
412 if the key was written, was deleted or has expired since. Together with `Idempotency-Key`, \
`If-Match` takes exactly one `ETag`.
- `Idempotency-Key` makes the retries of a change to one key count once, within the nodes' retry \
window of 15 minutes by default. A different change under the same name gets 422, but a \
different record is another write.
- `Starling-TTL-Ms`, in the response to a read, is the key's remaining time to live.
- `traceparent` adds the spans of the nodes to your trace.
- `Retry-After` comes with the statuses 429, 503 and 504.

`Starling-Context` and `Starling-Session` may have 3,300 characters together. The gateway \
replaces a longer header with `too-long`, and refuses that value in a request. In that case, take \
`context` from the JSON response, and send it beside `changes` in a `POST`.

## Limits

| what | limit | above it |
|---|--:|---|
| connections | 512 | 503 |
| watches among those connections | 256 | 429 |
| requests that wait for a lease | 128 | 429 |
| request body | 4 MiB | refused |
| response to a read of many keys | 16 MiB | 413 |
| time to send the headers or the body, to stay idle, or to read a response | 30 s | closed |

A compressed request body is refused with 415. The gateway takes the requests of a connection one \
at a time, so a client that pipelines them must read while it sends.";
