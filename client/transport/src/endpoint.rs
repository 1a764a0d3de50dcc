//! An endpoint: one UDP socket for outgoing and incoming connections.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use quinn::VarInt;
use tokio::sync::Semaphore;

use super::acceptor::{Acceptor, Acceptors, Place};
use super::config::{
    AcceptConfig, EndpointConfig, Limits, MAX_DATAGRAM, SOCKET_BUFFER, quic_transport,
};
use super::connection::Connection;
use super::error::{CloseCode, TransportError};
use super::handshake::{AcceptSide, ConnectSide, Expect};
use super::identity::{Identity, Principal};
use super::stateless_reset::reset_earlier_connections;
use super::tls::{Alpn, SERVER_NAME, client_config, server_config, setup};
use super::trust::{ClientExpiries, Trust};
use crate::lock::lock;
use wire::{KeyId, Role};

/// One UDP socket with TLS on it. Dropping it closes all of its connections.
#[derive(Debug)]
pub struct Endpoint {
    quinn: quinn::Endpoint,
    outgoing: SharedConnectConfig,
    /// Gets the connections that belong to no other acceptor.
    acceptor: Acceptor,
    acceptors: Arc<Acceptors>,
    clients: ClientExpiries,
}

/// The settings for outgoing connections, shared by the sockets of a [`Connector`]. They change
/// when a certificate is renewed.
///
/// [`Connector`]: super::Connector
pub(super) type SharedConnectConfig = Arc<std::sync::Mutex<ConnectConfig>>;

/// The settings for outgoing connections: certificates, authorities and limits.
#[derive(Debug, Clone)]
pub(super) struct ConnectConfig {
    client: quinn::ClientConfig,
    peer: quinn::ClientConfig,
    ours: Option<Principal>,
    key: Option<KeyId>,
    trust: Trust,
    limits: Limits,
}

impl Endpoint {
    /// Opens the socket (port 0 for any port) and starts to accept connections, if configured.
    /// Needs a tokio runtime.
    ///
    /// # Errors
    /// If the address is in use or cannot be opened, or the certificates are unusable.
    pub fn bind(address: SocketAddr, config: EndpointConfig) -> Result<Self, TransportError> {
        Self::open(config, |settings, server| {
            open_socket(address, settings, server)
        })
    }

    /// Returns an endpoint on an existing socket, which may be one in memory. `seed` makes QUIC's
    /// random choices repeatable. Time is that of the current tokio runtime.
    ///
    /// # Errors
    /// If the certificates are unusable.
    pub fn over(
        socket: Arc<dyn quinn::AsyncUdpSocket>,
        seed: [u8; 32],
        config: EndpointConfig,
    ) -> Result<Self, TransportError> {
        Self::open(config, |mut settings, server| {
            settings.rng_seed(Some(seed));
            let runtime = Arc::new(quinn::TokioRuntime);
            quinn::Endpoint::new_with_abstract_socket(settings, server, socket, runtime)
                .map_err(setup)
        })
    }

    fn open(
        config: EndpointConfig,
        socket: impl FnOnce(
            quinn::EndpointConfig,
            Option<quinn::ServerConfig>,
        ) -> Result<quinn::Endpoint, TransportError>,
    ) -> Result<Self, TransportError> {
        let outgoing = ConnectConfig::new(&config)?;
        let mut settings = quic_endpoint()?;
        let server = match (&config.accept, &config.identity) {
            (None, _) => None,
            (Some(_), None) => {
                let reason = "only a node with a certificate can accept connections".to_owned();
                return Err(TransportError::Setup { reason });
            }
            (Some(accept), Some(identity)) => {
                reset_earlier_connections(&mut settings, identity)?;
                Some(accepting(accept, identity, &config)?)
            }
        };
        let quinn = socket(settings, server)?;
        let acceptors = Arc::new(Acceptors::default());
        let mut acceptor = Acceptor::closed();
        let clients = ClientExpiries::default();
        let EndpointConfig { accept, limits, .. } = config;
        if let (Some(accept), Some(ours)) = (accept, outgoing.ours.clone()) {
            acceptor = acceptors.add();
            let accept_side = AcceptSide {
                client_auth: accept.client_auth,
                ours,
                trust: outgoing.trust.clone(),
                clients: clients.clone(),
                places: Arc::new(Semaphore::new(
                    accept.max_connections.min(Semaphore::MAX_PERMITS),
                )),
                limits,
            };
            tokio::spawn(accept_all(
                quinn.clone(),
                accept,
                Arc::new(accept_side),
                Arc::clone(&acceptors),
            ));
        }
        Ok(Self {
            quinn,
            outgoing: Arc::new(std::sync::Mutex::new(outgoing)),
            acceptor,
            acceptors,
            clients,
        })
    }

    /// Uses renewed certificates and authorities for new connections. An open connection is
    /// closed if these authorities do not accept the certificate of its peer.
    ///
    /// # Errors
    /// If they are unusable, or name another identity. The previous ones then stay in use.
    pub fn renew(&self, config: &EndpointConfig) -> Result<(), TransportError> {
        let mut outgoing = lock(&self.outgoing);
        let renewed = outgoing.renewed(config)?;
        if let (Some(accept), Some(identity)) = (&config.accept, &config.identity) {
            let server = accepting(accept, identity, config)?;
            self.quinn.set_server_config(Some(server));
        }
        outgoing.replace(renewed, config);
        Ok(())
    }

    /// Refuses peers with these keys from now on, and closes their connections. This includes the
    /// connections of each [`Connector`](super::Connector) that was made from this endpoint.
    pub fn set_revoked(&self, keys: BTreeSet<KeyId>) {
        lock(&self.outgoing).trust.set_revoked(keys);
    }

    /// Calls `observer` whenever a connection is refused or closed because of a revoked key. It
    /// must not block.
    pub fn observe_revoked(&self, observer: impl Fn(&Role, SocketAddr) + Send + Sync + 'static) {
        let trust = &lock(&self.outgoing).trust;
        trust.observe_revoked(Box::new(observer));
    }

    /// Returns the key of the certificate that the endpoint presents now.
    pub fn own_key(&self) -> Option<KeyId> {
        lock(&self.outgoing).key
    }

    /// Returns when the certificates of this endpoint's connected clients expire.
    pub fn client_expiries(&self) -> ClientExpiries {
        self.clients.clone()
    }

    /// Opens a socket on a free port that only connects.
    pub(super) fn to_connect(
        any: IpAddr,
        outgoing: SharedConnectConfig,
    ) -> Result<Self, TransportError> {
        Ok(Self {
            quinn: open_socket(SocketAddr::new(any, 0), quic_endpoint()?, None)?,
            outgoing,
            acceptor: Acceptor::closed(),
            acceptors: Arc::default(),
            clients: ClientExpiries::default(),
        })
    }

    /// The settings for outgoing connections.
    pub(super) fn outgoing(&self) -> &SharedConnectConfig {
        &self.outgoing
    }

    /// Connects to a node and waits until the node has accepted the connection. Without `expect`,
    /// any node of the cluster in the client's certificate will do; without a certificate, any node
    /// whose certificate is signed by a trusted authority.
    ///
    /// # Errors
    /// If no node answers in time, or if either side refuses the other. Nothing was sent then.
    pub async fn connect(
        &self,
        address: SocketAddr,
        alpn: Alpn,
        expect: Option<Expect>,
    ) -> Result<Connection, TransportError> {
        let ConnectConfig {
            client,
            peer,
            ours,
            trust,
            limits,
            ..
        } = lock(&self.outgoing).clone();
        let config = match alpn {
            Alpn::Client => client,
            Alpn::Peer => peer,
        };
        let connecting = self.quinn.connect_with(config, address, SERVER_NAME);
        let connecting = connecting.map_err(|error| match error {
            quinn::ConnectError::EndpointStopping => TransportError::Closed {
                reason: "the endpoint was closed".to_owned(),
            },
            error => TransportError::Unreachable {
                address,
                reason: error.to_string(),
            },
        })?;
        let connect = ConnectSide {
            address,
            alpn,
            expect,
            ours,
            trust,
            limits,
        };
        let after = limits.connect_timeout;
        match tokio::time::timeout(after, connect.run(connecting)).await {
            Ok(outcome) => outcome,
            Err(_) => Err(TransportError::ConnectTimeout { address, after }),
        }
    }

    /// Returns the next accepted connection, or `None` if the endpoint is closed or does not
    /// accept. Handshakes continue in the background. A connection that is not taken uses up one of
    /// [`AcceptConfig::max_handshakes`].
    pub async fn accept(&self) -> Option<Connection> {
        self.acceptor.accept().await
    }

    /// Returns the acceptor that [`Endpoint::accept`] uses.
    pub fn acceptor(&self) -> Acceptor {
        self.acceptor.clone()
    }

    /// Divides the connections that are accepted from now on: the returned acceptor gets an equal
    /// share, which the current tokio runtime drives. Dropping the acceptor ends that.
    pub fn add_acceptor(&self) -> Acceptor {
        self.acceptors.add()
    }

    /// Returns the actual address of the socket.
    ///
    /// # Errors
    /// If the operating system does not report it.
    pub fn local_addr(&self) -> Result<SocketAddr, TransportError> {
        self.quinn.local_addr().map_err(setup)
    }

    /// Closes all connections, refuses new ones, and waits a moment for the last packets to be
    /// sent.
    pub async fn close(&self, code: CloseCode, reason: &str) {
        self.quinn
            .close(VarInt::from_u32(code.0), reason.as_bytes());
        // A peer that does not receive the close frame notices the loss by its idle timeout.
        tokio::time::timeout(CLOSE_TIMEOUT, self.quinn.wait_idle())
            .await
            .ok();
    }
}

impl ConnectConfig {
    /// Returns the settings for outgoing connections in `config`.
    pub(super) fn new(config: &EndpointConfig) -> Result<Self, TransportError> {
        let identity = config.identity.as_ref();
        let connecting = |alpn| {
            let tls = client_config(identity, &config.roots, alpn)?;
            let mut settings = quinn::ClientConfig::new(Arc::new(tls));
            settings.transport_config(quic_transport(&config.limits, alpn == Alpn::Peer));
            Ok::<_, TransportError>(settings)
        };
        Ok(Self {
            client: connecting(Alpn::Client)?,
            peer: connecting(Alpn::Peer)?,
            ours: identity.map(|identity| identity.principal().clone()),
            key: identity.and_then(Identity::key_id),
            trust: Trust::new(config.roots.clone()),
            limits: config.limits,
        })
    }

    /// Returns the settings with renewed certificates, if those name the same identity.
    pub(super) fn renewed(&self, config: &EndpointConfig) -> Result<Self, TransportError> {
        let renewed = Self::new(config)?;
        if renewed.ours != self.ours {
            let reason = "the renewed certificate belongs to another node or client".to_owned();
            return Err(TransportError::Setup { reason });
        }
        Ok(renewed)
    }

    /// Uses the result of [`Self::renewed`] from now on.
    pub(super) fn replace(&mut self, renewed: Self, config: &EndpointConfig) {
        let trust = self.trust.clone();
        trust.replace(config.roots.clone());
        *self = Self { trust, ..renewed };
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.quinn.close(
            VarInt::from_u32(CloseCode::SHUTDOWN.0),
            b"the endpoint was dropped",
        );
    }
}

/// Returns the settings for accepting connections.
fn accepting(
    accept: &AcceptConfig,
    identity: &Identity,
    config: &EndpointConfig,
) -> Result<quinn::ServerConfig, TransportError> {
    let tls = server_config(identity, &config.roots)?;
    let mut server = quinn::ServerConfig::with_crypto(Arc::new(tls));
    server
        .transport_config(quic_transport(&config.limits, true))
        .max_incoming(accept.max_handshakes);
    Ok(server)
}

fn open_socket(
    address: SocketAddr,
    settings: quinn::EndpointConfig,
    server: Option<quinn::ServerConfig>,
) -> Result<quinn::Endpoint, TransportError> {
    let failed = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::AddrInUse => TransportError::AddressInUse { address },
        _ => TransportError::Bind {
            address,
            reason: error.to_string(),
        },
    };
    let socket = UdpSocket::bind(address).map_err(failed)?;
    raise_buffers(&socket);
    let runtime = Arc::new(quinn::TokioRuntime);
    quinn::Endpoint::new(settings, server, socket, runtime).map_err(failed)
}

fn quic_endpoint() -> Result<quinn::EndpointConfig, TransportError> {
    let mut settings = quinn::EndpointConfig::default();
    settings.max_udp_payload_size(MAX_DATAGRAM).map_err(setup)?;
    Ok(settings)
}

/// Enlarges the socket buffers, so that fewer packets are lost in a burst. A refusal is not an
/// error, since smaller buffers are only slower.
fn raise_buffers(socket: &UdpSocket) {
    let raised = quinn::udp::UdpSocketState::new(socket.into()).and_then(|state| {
        state.set_recv_buffer_size(socket.into(), SOCKET_BUFFER)?;
        state.set_send_buffer_size(socket.into(), SOCKET_BUFFER)
    });
    if let Err(error) = raised {
        tracing::debug!(%error, "the socket buffers could not be enlarged");
    }
}

/// The task that accepts connections. Each handshake runs in its own task.
async fn accept_all(
    quinn: quinn::Endpoint,
    config: AcceptConfig,
    accept_side: Arc<AcceptSide>,
    acceptors: Arc<Acceptors>,
) {
    let permits = Arc::new(Semaphore::new(config.max_handshakes));
    while let Some(incoming) = quinn.accept().await {
        // Callers wait their turn in quinn's bounded queue, so clients cannot crowd out a peer.
        let permit = Arc::clone(&permits).acquire_owned().await;
        let most = config.max_connections.saturating_add(SPARE_CONNECTIONS);
        let (Ok(permit), true) = (permit, quinn.open_connections() < most) else {
            incoming.refuse();
            continue;
        };
        let is_busy = permits.available_permits() < config.max_handshakes / 2;
        if is_busy && incoming.may_retry() && !incoming.remote_address_validated() {
            // `may_retry` was checked, so this cannot fail. The peer comes back with a token.
            incoming.retry().ok();
            continue;
        }
        let Some(place) = acceptors.choose(incoming.remote_address()) else {
            incoming.refuse();
            continue;
        };
        let accept_side = Arc::clone(&accept_side);
        let runtime = place.runtime.clone();
        runtime.spawn(async move {
            admit(&accept_side, incoming, place).await;
            drop(permit);
        });
    }
    acceptors.end();
}

async fn admit(accept_side: &AcceptSide, incoming: quinn::Incoming, place: Place) {
    let address = incoming.remote_address();
    let after = accept_side.limits.connect_timeout;
    match tokio::time::timeout(after, accept_side.run(incoming)).await {
        // If the endpoint was dropped meanwhile, the connection is dropped too.
        Ok(Ok(connection)) => {
            connection.count(place.open);
            drop(place.admitted.send(connection).await);
        }
        // The peer disconnected. That is not a refusal, and may happen often.
        Ok(Err(error @ TransportError::ConnectionLost { .. })) => {
            tracing::debug!(%address, %error, "a peer disconnected during the handshake");
        }
        // The observer of revocations reports it, at a rate that it can limit.
        // The node does the same for its limit on clients.
        Ok(Err(
            TransportError::Revoked { .. }
            | TransportError::Refused {
                code: CloseCode::OVERLOADED,
                ..
            },
        )) => {}
        Ok(Err(error)) => tracing::info!(%address, %error, "a connection was refused"),
        Err(_) => tracing::info!(%address, ?after, "a handshake timed out"),
    }
}

/// How long closing waits for the last packets to be sent. Without this limit, a connection to a
/// node that is down would delay it for seconds.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// The connections of nodes and admins, and refused ones that are still closing.
const SPARE_CONNECTIONS: usize = 16_384;
