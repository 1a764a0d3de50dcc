//! Accepts connections, and bounds how many there are and how long they may do nothing.

use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context;
use axum::extract::{DefaultBodyLimit, RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::Redirect;
use axum::routing::get;
use axum::{Router, middleware};
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use tokio::sync::{Semaphore, watch};
use tokio_io_timeout::TimeoutStream;

use crate::monitor::Monitor;
use crate::secrets::Link;
use crate::state::{Gateway, Settings, Shared};
use crate::{api, dashboard, guard};
use listener::{Connection, Credentials, DEFAULT_MEMORY, Limits, Listener, Readiness, linger};
use process::{OPEN_METRICS, metrics_text};
use starling::Client;

/// A gateway that listens.
#[derive(Debug)]
pub struct Server {
    listener: Listener,
    gateway: Arc<Gateway>,
}

impl Server {
    /// Opens the port.
    pub async fn bind(
        address: SocketAddr,
        tls: Option<ServerConfig>,
        client: Client,
        credentials: impl Into<Credentials>,
        settings: Settings,
    ) -> anyhow::Result<Self> {
        let limits = Limits {
            connections: MAX_CONNECTIONS,
            refusal: TOO_MANY_CLIENTS,
            memory: settings.client_memory.unwrap_or(DEFAULT_MEMORY),
        };
        let uses_tls = tls.is_some();
        let listener = Listener::bind(address, tls, limits);
        let listener =
            listener.with_context(|| format!("the gateway cannot listen on {address}"))?;
        let readiness = Readiness::new(client.has_quorums(|_| true).await);
        let gateway = Arc::new(Gateway {
            client: client.applying_shapes(),
            settings,
            uses_tls,
            credentials: credentials.into(),
            link: Link::default(),
            monitor: Monitor::default(),
            watches: Arc::new(Semaphore::new(MAX_CONNECTIONS / 2)),
            waiters: Semaphore::new(MAX_CONNECTIONS / 4),
            write_only: Mutex::default(),
            readiness,
            is_stopping: watch::Sender::new(false),
        });
        Ok(Self { listener, gateway })
    }

    /// Returns its address.
    pub fn url(&self) -> String {
        let scheme = if self.gateway.uses_tls {
            "https"
        } else {
            "http"
        };
        format!("{scheme}://{}", self.listener.address())
    }

    /// Returns a link that opens the dashboard once.
    pub fn new_link(&self) -> anyhow::Result<String> {
        Ok(format!(
            "{}/login?code={}",
            self.url(),
            self.gateway.link.renew()?
        ))
    }

    /// Serves until `stop` completes, and then lets the requests in flight finish.
    pub async fn serve(self, stop: impl Future<Output = ()>) {
        let Self { listener, gateway } = self;
        let (router, shared) = (router(&gateway), Arc::clone(&gateway));
        let serve = move |connection| answer(connection, router, shared.stopping());
        let client = &gateway.client;
        let probe = (gateway.readiness).probe(|| client.ping(), || client.has_quorums(|_| true));
        let stop = async {
            tokio::select! {
                () = stop => {}
                () = Box::pin(gateway.monitor.run(&gateway.client)) => {}
                never = probe => match never {},
            }
        };
        let ((), connections) = listener.serve(stop, serve).await;
        gateway.readiness.stop();
        gateway.is_stopping.send_replace(true);
        tokio::time::timeout(LONGEST_STOP, connections.join_all())
            .await
            .ok();
    }
}

fn router(gateway: &Arc<Gateway>) -> Router {
    let router = api::router(gateway)
        .merge(dashboard::router(gateway.settings.demo.is_some()))
        .route("/livez", get(async || "alive\n"))
        .route("/readyz", get(readiness))
        .route(
            "/metrics",
            get(async || ([(CONTENT_TYPE, OPEN_METRICS)], metrics_text())),
        )
        .layer(DefaultBodyLimit::disable())
        .layer(middleware::from_fn_with_state(
            Arc::clone(gateway),
            guard::guard,
        ))
        .with_state(Arc::clone(gateway));
    let Some(base) = &gateway.settings.base_path else {
        return router;
    };
    // The links of the dashboard are relative, so its address must end with a slash.
    let directory = format!("{base}/");
    let redirect = Redirect::temporary(&directory);
    Router::new()
        .route(base, get(async move || redirect))
        .nest_service(&directory, router.clone())
        .fallback_service(router)
}

async fn readiness(
    State(gateway): Shared,
    RawQuery(query): RawQuery,
) -> (StatusCode, &'static str) {
    match gateway.readiness.check(query.as_deref()) {
        Ok(()) => (StatusCode::OK, "ready\n"),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

/// Answers the requests of a connection. Its failure concerns only its client, which knows of it.
async fn answer(connection: Connection, router: Router, stopped: impl Future<Output = ()>) {
    let Connection { stream, account } = connection;
    let mut stream = pin!(TimeoutStream::new(stream));
    Pin::as_mut(&mut stream).set_write_timeout_pinned(Some(guard::PATIENCE));
    let router = TowerToHyperService::new(router);
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(account.clone());
        router.call(request)
    });
    let mut builder = http1::Builder::new();
    // The wait for a header includes the idle time before it. With vectored writes, an answer is
    // not copied, and so counts until it is sent.
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(guard::PATIENCE)
        .writev(true)
        .max_buf_size(MAX_HEAD);
    let serve = async {
        let mut connection = pin!(builder.serve_connection(TokioIo::new(&mut stream), service));
        tokio::select! {
            served = &mut connection => return served.is_ok(),
            () = stopped => connection.as_mut().graceful_shutdown(),
        }
        connection.await.is_ok()
    };
    let has_ended_well = tokio::select! {
        has_ended_well = serve => has_ended_well,
        () = account.evicted() => false,
    };
    if has_ended_well {
        linger(&mut stream).await;
    }
}

/// The time for the body of a request, and then for its answer.
const LONGEST_STOP: Duration = guard::PATIENCE.saturating_add(Duration::from_secs(15));
const TOO_MANY_CLIENTS: &str = "HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\n\
    retry-after: 1\r\ncontent-type: application/problem+json\r\n\r\n\
    {\"type\":\"urn:starling:overloaded\",\"title\":\"overloaded\",\"status\":503,\"detail\":\
    \"the gateway has too many connections; nothing was done: close some, or start \
    another gateway\"}";
const MAX_CONNECTIONS: usize = 512;
/// A context may have 64 KiB, and a header holds it in hexadecimal digits.
const MAX_HEAD: usize = 256 << 10;
