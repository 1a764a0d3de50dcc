//! Accepts connections, and bounds how many there are and how long they may do nothing.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::response::Redirect;
use axum::routing::get;
use axum::{Router, middleware};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio_io_timeout::TimeoutStream;
use tokio_rustls::TlsAcceptor;

use crate::monitor::Monitor;
use crate::secrets::Secrets;
use crate::state::{Gateway, Settings, Shared};
use crate::{api, dashboard, guard};
use starling::Client;

/// A gateway that listens.
#[derive(Debug)]
pub struct Server {
    listener: TcpListener,
    address: SocketAddr,
    tls: Option<Arc<ServerConfig>>,
    gateway: Arc<Gateway>,
}

impl Server {
    /// Opens the port.
    pub async fn bind(
        address: SocketAddr,
        tls: Option<ServerConfig>,
        client: Client,
        token: &str,
        settings: Settings,
    ) -> anyhow::Result<Self> {
        let listener = TcpListener::bind(address).await;
        let listener =
            listener.with_context(|| format!("the gateway cannot listen on {address}"))?;
        let address = listener.local_addr()?;
        let gateway = Arc::new(Gateway {
            client,
            settings,
            uses_tls: tls.is_some(),
            secrets: Secrets::new(token),
            monitor: Monitor::default(),
            watches: Arc::new(Semaphore::new(MAX_CONNECTIONS / 2)),
            waiters: Semaphore::new(MAX_CONNECTIONS / 4),
            write_only: Mutex::default(),
            reaches_cluster: AtomicBool::new(true),
            is_stopping: watch::Sender::new(false),
        });
        Ok(Self {
            listener,
            address,
            tls: tls.map(Arc::new),
            gateway,
        })
    }

    /// Returns its address.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    /// Returns a link that opens the dashboard once.
    pub fn new_link(&self) -> anyhow::Result<String> {
        Ok(format!(
            "{}/login?code={}",
            self.url(),
            self.gateway.secrets.new_link()?
        ))
    }

    /// Serves until `stop` completes, and then lets the requests in flight finish.
    pub async fn serve(self, stop: impl Future<Output = ()>) {
        let Self {
            listener,
            tls,
            gateway,
            ..
        } = self;
        let router = router(&gateway);
        let mut connections = JoinSet::new();
        let mut stop = pin!(stop);
        let mut background =
            pin!(async { tokio::join!(gateway.monitor.run(&gateway.client), probe(&gateway)) });
        loop {
            tokio::select! {
                () = &mut stop => break,
                _ = &mut background => {}
                Some(_) = connections.join_next() => {}
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                    if let Ok((stream, _)) = accepted {
                        let tls = tls.clone();
                        let router = router.clone();
                        connections.spawn(connect(stream, tls, router, gateway.stopping()));
                    } else {
                        // The process may be out of file descriptors.
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                }
            }
        }
        drop(listener);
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

async fn readiness(State(gateway): Shared) -> (StatusCode, &'static str) {
    if *gateway.is_stopping.borrow() {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "not ready: the gateway is stopping\n",
        )
    } else if gateway.reaches_cluster.load(Ordering::Relaxed) {
        (StatusCode::OK, "ready\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, NO_CLUSTER)
    }
}

/// Never returns. `/readyz` needs no token, so it must not cause requests itself.
async fn probe(gateway: &Gateway) {
    loop {
        tokio::time::sleep(PROBE_EVERY).await;
        let answer = tokio::time::timeout(PROBE_TIMEOUT, gateway.client.refresh()).await;
        gateway
            .reaches_cluster
            .store(matches!(answer, Ok(Ok(()))), Ordering::Relaxed);
    }
}

async fn connect(
    stream: TcpStream,
    tls: Option<Arc<ServerConfig>>,
    router: Router,
    stopped: impl Future<Output = ()>,
) {
    stream.set_nodelay(true).ok();
    let mut stream = Box::pin(TimeoutStream::new(stream));
    stream
        .as_mut()
        .set_write_timeout_pinned(Some(guard::PATIENCE));
    let Some(tls) = tls else {
        return answer(stream, router, stopped).await;
    };
    let handshake = TlsAcceptor::from(tls).accept(stream);
    if let Ok(Ok(stream)) = tokio::time::timeout(guard::PATIENCE, handshake).await {
        answer(stream, router, stopped).await;
    }
}

/// Answers the requests of a connection. Its failure concerns only its client, which knows of it.
async fn answer(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: Router,
    stopped: impl Future<Output = ()>,
) {
    let mut builder = http1::Builder::new();
    // The wait for a header includes the idle time before it.
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(guard::PATIENCE)
        .max_buf_size(MAX_HEAD);
    let mut connection =
        pin!(builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(router)));
    tokio::select! {
        _ = &mut connection => return,
        () = stopped => connection.as_mut().graceful_shutdown(),
    }
    connection.await.ok();
}

const PROBE_EVERY: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for the body of a request, and then for its answer.
const LONGEST_STOP: Duration = guard::PATIENCE.saturating_add(Duration::from_secs(15));
const NO_CLUSTER: &str = "not ready: no node answers the gateway. Next: check the nodes, and \
                          whether its certificate has expired or was revoked\n";
const MAX_CONNECTIONS: usize = 512;
/// A context may have 64 KiB, and a header holds it in hexadecimal digits.
const MAX_HEAD: usize = 256 << 10;
