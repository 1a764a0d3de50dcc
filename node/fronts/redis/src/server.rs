//! Accepts connections, and serves health and metrics over HTTP.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use axum::Router;
use axum::extract::RawQuery;
use axum::http::{StatusCode, header};
use axum::routing::get;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::connection::{Front, MAX_CONNECTIONS, PATIENCE};
use crate::settings::Settings;
use crate::store::Store;
use listener::{
    Credentials, DEFAULT_MEMORY, Limits, Listener, PROBE_EVERY, PROBE_TIMEOUT, Readiness,
};
use process::OPEN_METRICS;
use starling::Client;

/// A front that listens.
#[derive(Debug)]
pub struct Server {
    listener: Listener,
    front: Arc<Front>,
    http: JoinSet<std::io::Result<()>>,
}

impl Server {
    /// Checks the settings against those of the cluster, and opens the port.
    pub async fn bind(
        address: SocketAddr,
        tls: Option<ServerConfig>,
        client: Client,
        credentials: impl Into<Credentials>,
        settings: Settings,
    ) -> anyhow::Result<Self> {
        let limits = Limits {
            connections: MAX_CONNECTIONS,
            refusal: "-ERR max number of clients reached\r\n",
            memory: settings.client_memory.unwrap_or(DEFAULT_MEMORY),
        };
        let listener = Listener::bind(address, tls, limits)
            .with_context(|| format!("the front cannot listen on {address}"))?;
        let store = Store::new(client, settings);
        store.prepare().await.context("the front was not started")?;
        let readiness = Readiness::new(store.has_quorums().await);
        Ok(Self {
            listener,
            front: Arc::new(Front::new(store, readiness, credentials.into())),
            http: JoinSet::new(),
        })
    }

    /// Returns the address that the front listens on.
    pub fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    /// Serves `/livez`, `/readyz` and `/metrics`. Returns the bound address.
    pub async fn bind_http(&mut self, address: SocketAddr) -> anyhow::Result<SocketAddr> {
        let listener = TcpListener::bind(address)
            .await
            .with_context(|| format!("the front cannot serve HTTP on {address}"))?;
        let address = listener.local_addr()?;
        let front = Arc::clone(&self.front);
        let store = Arc::clone(&self.front.store);
        let readiness = async move |RawQuery(query)| match front.readiness.check(query.as_deref()) {
            Ok(()) => (StatusCode::OK, "ready\n"),
            Err(why) => (StatusCode::SERVICE_UNAVAILABLE, why),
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
    /// cluster's choice of strong keys changes meanwhile.
    pub async fn serve(self, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
        let (stopping, mut stopped) = watch::channel(());
        let front = Arc::clone(&self.front);
        let serve = move |connection| {
            front.serve(connection, async move {
                stopped.changed().await.unwrap_or_default();
            })
        };
        let stop = async {
            tokio::select! {
                () = stop => Ok(()),
                result = probe(&self.front.store, &self.front.readiness) => result,
            }
        };
        let (result, connections) = self.listener.serve(stop, serve).await;
        self.front.readiness.stop();
        drop(stopping);
        timeout(PATIENCE, connections.join_all()).await.ok();
        result
    }
}

/// Returns only with an error.
async fn probe(store: &Store, readiness: &Readiness) -> anyhow::Result<()> {
    let settings = async {
        loop {
            sleep(PROBE_EVERY).await;
            timeout(PROBE_TIMEOUT, store.probe())
                .await
                .unwrap_or(Ok(()))?;
        }
    };
    // Without a quorum, reading the settings takes long to fail. That must not delay readiness.
    let nodes = readiness.probe(|| store.reach_node(), || store.has_quorums());
    tokio::select! {
        result = settings => result,
        never = nodes => match never {},
    }
}
