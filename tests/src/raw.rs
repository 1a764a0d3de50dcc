//! Sends requests that the client library would not send.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context, bail};
use bytes::{Bytes, BytesMut};

use crate::cluster::{Cluster, TIMEOUT};
use starling::transport::{
    Alpn, Connection, Endpoint, EndpointConfig, Identity, Limits, TransportError, TrustRoots,
};
use starling::wire::{self, Failure, Request, Response};
use starling_node::authority::CertificateFiles;

/// A connection to a node that bypasses the client library.
pub struct Raw {
    /// The QUIC connection, for tests that open their own streams.
    pub connection: Connection,
    _endpoint: Endpoint,
}

impl Raw {
    /// Connects as a client with the test's own certificate.
    pub async fn client(cluster: &Cluster) -> anyhow::Result<Self> {
        Self::client_of(cluster, 0).await
    }

    /// Does the same at the node with this index.
    pub async fn client_of(cluster: &Cluster, node: usize) -> anyhow::Result<Self> {
        let user = cluster.certificates().user();
        Ok(Self::connect_to(cluster, node, Some(user), Alpn::Client).await?)
    }

    /// Connects to the first node with the given certificate, or without one.
    pub async fn connect(
        cluster: &Cluster,
        files: Option<&CertificateFiles>,
        alpn: Alpn,
    ) -> Result<Self, TransportError> {
        Self::connect_to(cluster, 0, files, alpn).await
    }

    async fn connect_to(
        cluster: &Cluster,
        node: usize,
        files: Option<&CertificateFiles>,
        alpn: Alpn,
    ) -> Result<Self, TransportError> {
        let address = cluster.nodes()[node].quic();
        let identity = files
            .map(|files| Identity::from_files(&files.certificate, &files.private_key))
            .transpose()?;
        let config = EndpointConfig {
            identity,
            roots: TrustRoots::from_file(&cluster.certificates().authority_file())?,
            accept: None,
            limits: Limits {
                // Larger than a node accepts, so that oversized messages can be sent at all.
                max_frame: 64 * 1024 * 1024,
                ..Limits::default()
            },
        };
        let here = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let endpoint = Endpoint::bind(here, config)?;
        let connection = endpoint.connect(address, alpn, None).await?;
        Ok(Self {
            connection,
            _endpoint: endpoint,
        })
    }

    /// Sends bytes as one request and returns the reply.
    pub async fn send(&self, body: impl Into<Bytes>) -> Result<Bytes, TransportError> {
        self.connection.call(body.into(), TIMEOUT).await
    }

    /// Sends a request and decodes the response.
    pub async fn ask(&self, request: &Request) -> anyhow::Result<Response> {
        let reply = self.send(encoded(request)?).await?;
        Ok(wire::decode(&reply)?)
    }

    /// Sends a request that must fail, and returns the failure.
    pub async fn failure(&self, request: &Request) -> anyhow::Result<Failure> {
        match self.ask(request).await? {
            Response::Failed(failure) => Ok(failure),
            other => bail!("the request succeeded with {other:?}"),
        }
    }
}

/// Encodes a request.
pub fn encoded(request: &Request) -> anyhow::Result<Bytes> {
    let mut body = BytesMut::new();
    wire::encode(request, &mut body).context("cannot encode the request")?;
    Ok(body.freeze())
}
