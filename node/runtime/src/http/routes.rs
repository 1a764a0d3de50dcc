//! The HTTP server.

use std::sync::Arc;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::net::TcpListener;

use super::health::SharedHealth;
use super::listener::BoundedListener;
use super::metrics::Metrics;
use process::OPEN_METRICS;

type Shared = State<(Arc<SharedHealth>, Arc<Metrics>)>;

/// Serves until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, health: Arc<SharedHealth>, metrics: Arc<Metrics>) {
    let router = Router::new()
        .route("/livez", get(|| async { "alive\n" }))
        .route("/readyz", get(readiness))
        .route("/metrics", get(exposition))
        .with_state((health, metrics));
    if let Err(error) = axum::serve(BoundedListener::new(listener), router).await {
        tracing::error!(%error, "the HTTP server failed; clients are not affected");
    }
}

async fn readiness(State((health, _)): Shared, RawQuery(query): RawQuery) -> impl IntoResponse {
    if query.is_some_and(|query| !query.is_empty()) {
        return (
            StatusCode::BAD_REQUEST,
            "not checked: a node's /readyz takes no parameter\n".to_owned(),
        );
    }
    let readiness = health.readiness();
    let status = if readiness.is_ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, format!("{readiness}\n"))
}

async fn exposition(State((health, metrics)): Shared) -> impl IntoResponse {
    let readiness = health.readiness();
    metrics.show_readiness(readiness.is_ready, &readiness.problems);
    ([(header::CONTENT_TYPE, OPEN_METRICS)], metrics.encode())
}
