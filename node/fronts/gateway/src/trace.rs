//! Passes the header `traceparent` of a request on to the nodes.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;

use starling::{Observation, Observer, TraceParent};

tokio::task_local! {
    static PARENT: Option<TraceParent>;
}

/// Tells the client the trace of the request that is being served.
#[derive(Debug)]
pub struct Propagation;

impl Observer for Propagation {
    fn operation_ended(&self, _: &Observation<'_>) {}

    fn trace_parent(&self) -> Option<TraceParent> {
        PARENT.try_with(Clone::clone).ok().flatten()
    }
}

pub(crate) async fn run_in_trace(request: Request, next: Next) -> Response {
    let header = request.headers().get("traceparent");
    let parent = header.and_then(|header| TraceParent::parse(header.to_str().ok()?));
    PARENT.scope(parent, next.run(request)).await
}
