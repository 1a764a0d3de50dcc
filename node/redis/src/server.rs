//! Accepts connections, and serves health and metrics over HTTP.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::get;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::connection::{Front, PATIENCE};
use crate::settings::Settings;
use crate::store::Store;
use starling::Client;

/// A front that listens.
#[derive(Debug)]
pub struct Server {
    listener: TcpListener,
    address: SocketAddr,
    tls: Option<Arc<ServerConfig>>,
    front: Arc<Front>,
    can_serve: Arc<AtomicBool>,
    http: JoinSet<std::io::Result<()>>,
}

impl Server {
    /// Checks the settings against those of the cluster, and opens the port.
    pub async fn bind(
        address: SocketAddr,
        tls: Option<ServerConfig>,
        client: Client,
        token: &str,
        settings: Settings,
    ) -> anyhow::Result<Self> {
        let listener = TcpListener::bind(address)
            .await
            .with_context(|| format!("the front cannot listen on {address}"))?;
        let store = Store::new(client, settings);
        store.prepare().await.context("the front was not started")?;
        Ok(Self {
            address: listener.local_addr()?,
            listener,
            tls: tls.map(Arc::new),
            front: Arc::new(Front::new(store, token)),
            can_serve: Arc::new(AtomicBool::new(true)),
            http: JoinSet::new(),
        })
    }

    /// Returns its address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves `/livez`, `/readyz` and `/metrics` at an address, and returns that.
    pub async fn bind_http(&mut self, address: SocketAddr) -> anyhow::Result<SocketAddr> {
        let listener = TcpListener::bind(address)
            .await
            .with_context(|| format!("the front cannot serve HTTP on {address}"))?;
        let address = listener.local_addr()?;
        let can_serve = Arc::clone(&self.can_serve);
        let store = Arc::clone(&self.front.store);
        let readiness = async move || {
            if can_serve.load(Ordering::Relaxed) {
                (StatusCode::OK, "ready\n")
            } else {
                (StatusCode::SERVICE_UNAVAILABLE, NOT_READY)
            }
        };
        let metrics = async move || {
            (
                [(header::CONTENT_TYPE, OPEN_METRICS)],
                store.metrics.encode(),
            )
        };
        let router = Router::new()
            .route("/livez", get(async || "alive\n"))
            .route("/readyz", get(readiness))
            .route("/metrics", get(metrics));
        self.http.spawn(axum::serve(listener, router).into_future());
        Ok(address)
    }

    /// Serves until `stop` completes, and then answers the commands that have begun. Fails if the
    /// cluster's strong prefixes change meanwhile.
    pub async fn serve(self, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
        let mut connections = JoinSet::new();
        let (stopping, stopped) = watch::channel(());
        let mut stop = pin!(stop);
        let mut probe = pin!(probe(&self.front.store, &self.can_serve));
        let result = loop {
            self.front
                .store
                .metrics
                .connections
                .set(connections.len().try_into().unwrap_or(i64::MAX));
            tokio::select! {
                () = &mut stop => break Ok(()),
                result = &mut probe => break result,
                Some(_) = connections.join_next() => {}
                accepted = self.listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                    if let Ok((stream, _)) = accepted {
                        let front = Arc::clone(&self.front);
                        let tls = self.tls.clone();
                        connections.spawn(connect(stream, tls, front, stopped.clone()));
                    } else {
                        // The process may be out of file descriptors.
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                }
            }
        };
        self.can_serve.store(false, Ordering::Relaxed);
        drop((self.listener, stopping));
        tokio::time::timeout(PATIENCE, connections.join_all())
            .await
            .ok();
        result
    }
}

/// Returns only with an error.
async fn probe(store: &Store, can_serve: &AtomicBool) -> anyhow::Result<()> {
    loop {
        tokio::time::sleep(PROBE_EVERY).await;
        let answer = tokio::time::timeout(PROBE_TIMEOUT, store.probe()).await;
        can_serve.store(answer.unwrap_or(Ok(false))?, Ordering::Relaxed);
    }
}

async fn connect(
    stream: TcpStream,
    tls: Option<Arc<ServerConfig>>,
    front: Arc<Front>,
    mut stopped: watch::Receiver<()>,
) {
    stream.set_nodelay(true).ok();
    let stop = async move { stopped.changed().await.unwrap_or_default() };
    let Some(tls) = tls else {
        return front.serve(stream, stop).await;
    };
    if let Ok(Ok(stream)) =
        tokio::time::timeout(PATIENCE, TlsAcceptor::from(tls).accept(stream)).await
    {
        front.serve(stream, stop).await;
    }
}

const MAX_CONNECTIONS: usize = 10_000;
const PROBE_EVERY: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const NOT_READY: &str = "not ready: the front is stopping, or no node answers it. Next: check the \
                         nodes, and whether its certificate has expired or was revoked\n";
