//! Accepts connections, and bounds how many there are and how long they may do nothing.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::extract::DefaultBodyLimit;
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
use crate::state::{Gateway, Settings};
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
            cookie: format!("starling-{}", address.port()),
            secrets: Secrets::new(token),
            monitor: Monitor::default(),
            watches: Arc::new(Semaphore::new(MAX_CONNECTIONS / 2)),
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
        let router = api::router()
            .merge(dashboard::router(gateway.settings.demo.is_some()))
            .route("/livez", get(async || "alive\n"))
            .layer(DefaultBodyLimit::disable())
            .layer(middleware::from_fn_with_state(
                Arc::clone(&gateway),
                guard::guard,
            ))
            .with_state(Arc::clone(&gateway));
        let mut connections = JoinSet::new();
        let (stopping, stopped) = watch::channel(());
        let mut stop = pin!(stop);
        let mut monitor = pin!(gateway.monitor.run(&gateway.client));
        loop {
            tokio::select! {
                () = &mut stop => break,
                () = &mut monitor => {}
                Some(_) = connections.join_next() => {}
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                    if let Ok((stream, _)) = accepted {
                        let tls = tls.clone();
                        let router = router.clone();
                        connections.spawn(connect(stream, tls, router, stopped.clone()));
                    } else {
                        // The process may be out of file descriptors.
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                }
            }
        }
        drop((listener, stopping));
        // Watches never finish.
        tokio::time::timeout(Duration::from_secs(2), connections.join_all())
            .await
            .ok();
    }
}

async fn connect(
    stream: TcpStream,
    tls: Option<Arc<ServerConfig>>,
    router: Router,
    stopped: watch::Receiver<()>,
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
    mut stopped: watch::Receiver<()>,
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
        _ = stopped.changed() => connection.as_mut().graceful_shutdown(),
    }
    connection.await.ok();
}

const MAX_CONNECTIONS: usize = 512;
/// A context may have 64 KiB, and a header holds it in hexadecimal digits.
const MAX_HEAD: usize = 256 << 10;
