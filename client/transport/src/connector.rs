//! Connects to a node by its name.
//!
//! A name may have IPv4 and IPv6 addresses, and some of them may not work: on many machines
//! `localhost` is `::1` first, while the node listens on `0.0.0.0`. So each address is tried, each
//! shortly after the previous one, until one answers ("happy eyeballs", RFC 8305). A socket of one
//! address family cannot send to the other, so there is one for each, opened when it is first
//! needed.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fmt, io};

use futures_util::future::join_all;

use super::closed_port::is_port_closed;
use super::config::EndpointConfig;
use super::connection::Connection;
use super::endpoint::{ConnectConfig, Endpoint, SharedConnectConfig};
use super::error::{CloseCode, TransportError};
use super::handshake::Expect;
use super::resolver::Resolver;
use super::tls::Alpn;
use crate::lock::lock;
use crate::race;

/// Connects to nodes by name.
#[derive(Debug)]
pub struct Connector {
    outgoing: SharedConnectConfig,
    resolver: Resolver,
    sockets: Mutex<Sockets>,
}

#[derive(Debug, Default)]
struct Sockets {
    v4: Option<Arc<Endpoint>>,
    v6: Option<Arc<Endpoint>>,
    is_closed: bool,
}

/// Why no connection could be opened. Nothing was sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectError {
    /// No address is known.
    NoAddress,
    /// The name could not be resolved.
    Unresolved {
        /// The address that was given.
        address: String,
        /// The reason.
        reason: String,
    },
    /// No connection to any of the name's IP addresses succeeded.
    Failed {
        /// The address that was given.
        address: String,
        /// The error of the IP address that got furthest.
        error: TransportError,
        /// How many other IP addresses were tried.
        others: usize,
    },
}

impl Connector {
    /// Returns a connector with its own sockets. It needs a tokio runtime when it connects.
    ///
    /// # Errors
    /// If the certificates are unusable.
    pub fn new(config: &EndpointConfig) -> Result<Self, TransportError> {
        let outgoing = Arc::new(Mutex::new(ConnectConfig::new(config)?));
        Ok(Self::with(outgoing, Sockets::default()))
    }

    /// Returns a connector that uses the socket of `endpoint`, and one more for the other address
    /// family.
    pub fn of_endpoint(endpoint: Arc<Endpoint>) -> Self {
        let outgoing = Arc::clone(endpoint.outgoing());
        let is_v6 = endpoint.local_addr().is_ok_and(|own| own.is_ipv6());
        let mut sockets = Sockets::default();
        let slot = if is_v6 {
            &mut sockets.v6
        } else {
            &mut sockets.v4
        };
        *slot = Some(endpoint);
        Self::with(outgoing, sockets)
    }

    /// Returns a connector with its own sockets and the certificates of `endpoint`, renewed ones
    /// too.
    pub fn beside(endpoint: &Endpoint) -> Self {
        Self::with(Arc::clone(endpoint.outgoing()), Sockets::default())
    }

    /// Uses renewed certificates and authorities for new connections, like [`Endpoint::renew`].
    ///
    /// # Errors
    /// If they are unusable, or name another identity. The previous ones then stay in use.
    pub fn renew(&self, config: &EndpointConfig) -> Result<(), TransportError> {
        let mut outgoing = lock(&self.outgoing);
        let renewed = outgoing.renewed(config)?;
        outgoing.replace(renewed, config);
        Ok(())
    }

    fn with(outgoing: SharedConnectConfig, sockets: Sockets) -> Self {
        Self {
            outgoing,
            resolver: Resolver::default(),
            sockets: Mutex::new(sockets),
        }
    }

    /// Sets the function that resolves a `host:port`. It may block. By default the operating system
    /// resolves names.
    #[must_use]
    pub fn look_up_by(
        mut self,
        look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        self.resolver = Resolver::new(look_up);
        self
    }

    /// Connects to the node at a `host:port`, like [`Endpoint::connect`] for a socket address.
    ///
    /// # Errors
    /// If the name cannot be resolved, or if the expected node does not accept a connection at any
    /// of its addresses.
    pub async fn connect(
        &self,
        address: &str,
        alpn: Alpn,
        expect: Option<Expect>,
    ) -> Result<Connection, ConnectError> {
        let found = self.resolve(address).await?;
        let tries = found.into_iter().map(|socket| async move {
            let endpoint = self.endpoint(socket)?;
            endpoint.connect(socket, alpn, expect).await
        });
        let errors = match race::first_success(tries.collect::<Vec<_>>()).await {
            Ok(connection) => return Ok(connection),
            Err(errors) => errors,
        };
        let others = errors.len().saturating_sub(1);
        let error = errors.into_iter().min_by_key(distance);
        Err(
            error.map_or(ConnectError::NoAddress, |error| ConnectError::Failed {
                address: address.to_owned(),
                error,
                others,
            }),
        )
    }

    /// Returns all addresses of a `host:port`.
    ///
    /// # Errors
    /// If it has none, or no name server answers.
    pub async fn resolve(&self, address: &str) -> Result<Vec<SocketAddr>, ConnectError> {
        let found = self.resolver.resolve(address).await;
        found.map_err(|reason| ConnectError::Unresolved {
            address: address.to_owned(),
            reason,
        })
    }

    /// Returns `true` when each address behind these `host:port` names has refused a packet. Like
    /// [`is_port_closed`], it may never return otherwise.
    pub async fn are_ports_closed(&self, names: &[impl AsRef<str>]) -> bool {
        let mut addresses = Vec::new();
        for name in names {
            addresses.extend(self.resolve(name.as_ref()).await.unwrap_or_default());
        }
        let refusals = join_all(addresses.into_iter().map(is_port_closed)).await;
        !refusals.is_empty() && refusals.into_iter().all(|is_closed| is_closed)
    }

    /// Connects to a node with several `host:port` addresses, the best one first.
    ///
    /// # Errors
    /// If none of them works. The error is that of the address that got furthest.
    pub async fn connect_any(
        &self,
        addresses: &[impl AsRef<str>],
        alpn: Alpn,
        expect: Option<Expect>,
    ) -> Result<Connection, ConnectError> {
        let tries = addresses
            .iter()
            .map(|address| self.connect(address.as_ref(), alpn, expect));
        let connected = race::first_success(tries.collect::<Vec<_>>()).await;
        connected.map_err(|errors| {
            let furthest = errors.into_iter().min_by_key(|error| match error {
                ConnectError::Failed { error, .. } => distance(error),
                ConnectError::Unresolved { .. } | ConnectError::NoAddress => u8::MAX,
            });
            furthest.unwrap_or(ConnectError::NoAddress)
        })
    }

    /// Closes all connections of all sockets and opens no new ones.
    pub async fn close(&self, code: CloseCode, reason: &str) {
        let closed = Sockets {
            is_closed: true,
            ..Sockets::default()
        };
        let Sockets { v4, v6, .. } = std::mem::replace(&mut *self.sockets(), closed);
        let close = |endpoint: Option<Arc<Endpoint>>| async move {
            if let Some(endpoint) = endpoint {
                endpoint.close(code, reason).await;
            }
        };
        tokio::join!(close(v4), close(v6));
    }

    /// Returns the endpoint for addresses of this family.
    fn endpoint(&self, address: SocketAddr) -> Result<Arc<Endpoint>, TransportError> {
        let mut sockets = self.sockets();
        if sockets.is_closed {
            return Err(TransportError::Closed {
                reason: "closed on this side".to_owned(),
            });
        }
        let (slot, any) = match address {
            SocketAddr::V4(_) => (&mut sockets.v4, IpAddr::from(Ipv4Addr::UNSPECIFIED)),
            SocketAddr::V6(_) => (&mut sockets.v6, IpAddr::from(Ipv6Addr::UNSPECIFIED)),
        };
        if let Some(endpoint) = slot {
            return Ok(Arc::clone(endpoint));
        }
        let endpoint = Endpoint::to_connect(any, Arc::clone(&self.outgoing));
        let endpoint = endpoint.map_err(|error| TransportError::Unreachable {
            address,
            reason: error.to_string(),
        })?;
        Ok(Arc::clone(slot.insert(Arc::new(endpoint))))
    }

    fn sockets(&self) -> MutexGuard<'_, Sockets> {
        lock(&self.sockets)
    }
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAddress => {
                f.write_str("the node has no known address; nothing was sent: try again later")
            }
            Self::Unresolved { address, reason } => write!(
                f,
                "{address} cannot be resolved ({reason}); nothing was sent: check the name"
            ),
            Self::Failed {
                address,
                error,
                others,
            } => {
                let error = error.to_string();
                if !error.contains(address) {
                    write!(f, "{address}: ")?;
                }
                f.write_str(&error)?;
                match others {
                    0 => Ok(()),
                    1 => f.write_str(" (its other address does not work either)"),
                    _ => write!(f, " (its {others} other addresses do not work either)"),
                }
            }
        }
    }
}

impl std::error::Error for ConnectError {}

/// Returns how far an attempt was from a connection: an answer is closer than silence, and silence
/// is closer than an address family that this machine does not support.
fn distance(error: &TransportError) -> u8 {
    match error {
        TransportError::Unreachable { .. } => 2,
        TransportError::ConnectTimeout { .. } => 1,
        _ => 0,
    }
}
