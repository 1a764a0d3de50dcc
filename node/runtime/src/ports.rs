//! The two ports of a node: QUIC for clients and nodes, and HTTP for operators.

use std::net::SocketAddr;

use tokio::net::TcpListener;

use super::start_error::StartError;
use crate::config::Config;
use transport::{Endpoint, EndpointConfig};

/// The open ports of a node. Connections can be made from now on.
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) endpoint: Endpoint,
    pub(super) quic: SocketAddr,
    pub(super) listener: TcpListener,
    pub(super) http: SocketAddr,
}

impl Ports {
    /// Opens both ports.
    pub(super) async fn open(
        config: &Config,
        endpoint: EndpointConfig,
    ) -> Result<Self, StartError> {
        let endpoint = Endpoint::bind(config.listen.quic, endpoint);
        let endpoint = endpoint.map_err(StartError::Transport)?;
        let quic = endpoint.local_addr().map_err(StartError::Transport)?;
        let address = config.listen.http;
        let refused = |error: std::io::Error| {
            let reason = error.to_string();
            StartError::Http { address, reason }
        };
        let listener = TcpListener::bind(address).await.map_err(refused)?;
        let http = listener.local_addr().map_err(refused)?;
        Ok(Self {
            endpoint,
            quic,
            listener,
            http,
        })
    }
}
