//! The header `Starling-Priority`, which marks a request as background work.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{ObjectBuilder, Type};

use super::header;
use crate::problem::Problem;
use crate::state::Gateway;
use starling::Client;

tokio::task_local! {
    static IS_BACKGROUND: bool;
}

pub(super) async fn apply(request: Request, next: Next) -> Result<Response, Problem> {
    let priority = header(request.headers(), PRIORITY)?.unwrap_or(LIVE);
    if ![LIVE, BACKGROUND].contains(&priority) {
        return Err(Problem::bad_request(format_args!(
            "the header {PRIORITY} must be {LIVE} or {BACKGROUND}"
        )));
    }
    Ok(IS_BACKGROUND
        .scope(priority == BACKGROUND, next.run(request))
        .await)
}

/// Returns the gateway's client, with the priority of the request that is being served.
pub(super) fn client_of(gateway: &Gateway) -> Client {
    match IS_BACKGROUND.try_with(Clone::clone) {
        Ok(true) => gateway.client.background(),
        Ok(false) | Err(_) => gateway.client.clone(),
    }
}

/// Describes the header for the `OpenAPI` document.
pub(super) fn parameter() -> Parameter {
    let values = ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some([LIVE, BACKGROUND]));
    ParameterBuilder::new()
        .name(PRIORITY)
        .parameter_in(ParameterIn::Header)
        .description(Some("`background` gives way to live traffic."))
        .schema(Some(values))
        .build()
}

const PRIORITY: &str = "Starling-Priority";
const LIVE: &str = "live";
const BACKGROUND: &str = "background";
