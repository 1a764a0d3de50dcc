//! The handshake: who may connect to whom. TLS has verified the certificates; this module checks
//! the identities in them.
//!
//! | side | protocol | the peer's certificate | result |
//! |---|---|---|---|
//! | connecting | either | not that of a node | closed, `NOT_A_NODE` |
//! | connecting | either | a node of another cluster than expected | closed, `WRONG_CLUSTER` |
//! | connecting | either | another node than expected | closed, `WRONG_NODE` |
//! | connecting | peer | that of this node, if any other node would do | closed, `SHUTDOWN` |
//! | accepting | peer | none | closed, `CERTIFICATE_REQUIRED` |
//! | accepting | client | none | the same, unless anonymous clients are allowed |
//! | accepting | either | of another cluster | closed, `WRONG_CLUSTER` |
//! | accepting | peer | not that of a node | closed, `NOT_A_NODE` |
//! | either | either | with a revoked key | closed, `REVOKED` |
//! | accepting | client | any other of the cluster | accepted |
//!
//! In TLS 1.3 the handshake of the connecting side ends before the accepting side has checked it.
//! So the connecting side waits for the preambles of the streams that the accepting side opens
//! afterwards. A refusal is then an error of connecting, not of the first call.

use std::net::SocketAddr;
use std::sync::Arc;

use quinn::{ConnectionError, TransportErrorCode, VarInt};
use rustls_pki_types::CertificateDer;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::config::{ClientAuth, Limits};
use super::connection::Connection;
use super::error::{CloseCode, TransportError, printable};
use super::expiry::Chain;
use super::frames::{PREAMBLE, StreamKind};
use super::identity::Principal;
use super::link::{Link, Stream, Streams};
use super::tls::{Alpn, Usage};
use super::trust::{ClientExpiries, Trust, TrustedPeer};
use ring::{ClusterId, NodeId};
use wire::Role;

/// The node that must answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expect {
    /// The cluster that the node must belong to.
    pub cluster: ClusterId,
    /// The node, if only this one will do.
    pub node: Option<NodeId>,
}

/// The connecting side of a handshake.
#[derive(Debug)]
pub(super) struct ConnectSide {
    pub(super) address: SocketAddr,
    pub(super) alpn: Alpn,
    pub(super) expect: Option<Expect>,
    pub(super) ours: Option<Principal>,
    pub(super) trust: Trust,
    pub(super) limits: Limits,
}

/// The accepting side of handshakes.
#[derive(Debug)]
pub(super) struct AcceptSide {
    pub(super) client_auth: ClientAuth,
    pub(super) ours: Principal,
    pub(super) trust: Trust,
    pub(super) clients: ClientExpiries,
    /// One permit for each client that may connect. Nodes and admins need none.
    pub(super) places: Arc<Semaphore>,
    pub(super) limits: Limits,
}

impl ConnectSide {
    /// Finishes a handshake and waits until the node has accepted the connection.
    pub(super) async fn run(
        &self,
        connecting: quinn::Connecting,
    ) -> Result<Connection, TransportError> {
        let quinn = connecting
            .await
            .map_err(|error| self.refusal(error, None))?;
        let peer = close_if_refused(&quinn, self.check_peer(&quinn))?;
        let chain = chain(&quinn, &peer, Usage::Accepting);
        let trusted = self.trust.admit(chain, self.address, None);
        let trusted = close_if_refused(&quinn, trusted)?;
        match exchange_streams(&quinn).await {
            Ok(streams) => {
                let (link, requests) = Link::start(quinn, streams, self.limits);
                tokio::spawn(trusted.keep_verifying(Arc::clone(&link)));
                Ok(Connection::new(link, requests, self.alpn, Some(peer)))
            }
            Err(error) => match quinn.close_reason() {
                Some(reason) => Err(self.refusal(reason, Some(&peer))),
                None => close_if_refused(&quinn, Err(error)),
            },
        }
    }

    fn check_peer(&self, quinn: &quinn::Connection) -> Result<Principal, TransportError> {
        let Some(peer) = principal(quinn)? else {
            let reason = "the node presented no certificate".to_owned();
            return Err(TransportError::Unidentified { reason });
        };
        let Some(found) = peer.node() else {
            return Err(TransportError::NotANode { found: peer });
        };
        let ours = self.cluster();
        if let Some(ours) = ours.filter(|&ours| ours != peer.cluster) {
            return Err(TransportError::WrongCluster {
                ours,
                theirs: peer.cluster,
            });
        }
        let own = self.ours.as_ref().and_then(Principal::node);
        match self.expect.and_then(|expect| expect.node) {
            Some(expected) if expected != found => {
                Err(TransportError::WrongNode { expected, found })
            }
            // A DNS name for all nodes also leads to this node.
            None if self.alpn == Alpn::Peer && own == Some(found) => {
                Err(TransportError::Unreachable {
                    address: self.address,
                    reason: TransportError::OWN_ADDRESS.to_owned(),
                })
            }
            _ => Ok(peer),
        }
    }

    /// Returns the cluster to reach: the expected one, or else the one in this side's certificate.
    fn cluster(&self) -> Option<ClusterId> {
        let expected = self.expect.map(|expect| expect.cluster);
        expected.or_else(|| self.ours.as_ref().map(|ours| ours.cluster))
    }

    /// Returns why no connection was established.
    fn refusal(&self, error: ConnectionError, peer: Option<&Principal>) -> TransportError {
        match error {
            ConnectionError::TimedOut => TransportError::ConnectTimeout {
                address: self.address,
                after: self.limits.connect_timeout,
            },
            ConnectionError::VersionMismatch => self.version_mismatch(),
            ConnectionError::ApplicationClosed(close) => {
                let code = u32::try_from(close.error_code.into_inner()).unwrap_or(u32::MAX);
                self.closed_by_peer(CloseCode(code), &close.reason, peer)
            }
            ConnectionError::ConnectionClosed(close) => self
                .alert(close.error_code, "the peer refused this side's certificate")
                .unwrap_or_else(|| quic_refusal(close.error_code, &close.reason)),
            ConnectionError::TransportError(error) => self
                .alert(
                    error.code,
                    &format!("the peer's certificate was refused: {}", error.reason),
                )
                .unwrap_or_else(|| quic_refusal(error.code, error.reason.as_bytes())),
            ConnectionError::LocallyClosed => TransportError::Closed {
                reason: "the endpoint was closed".to_owned(),
            },
            ConnectionError::Reset | ConnectionError::CidsExhausted => TransportError::Refused {
                code: CloseCode(0),
                reason: error.to_string(),
            },
        }
    }

    fn closed_by_peer(
        &self,
        code: CloseCode,
        reason: &[u8],
        peer: Option<&Principal>,
    ) -> TransportError {
        let ours = self.ours.as_ref();
        match (code, ours, peer) {
            (CloseCode::CERTIFICATE_REQUIRED, _, _) => TransportError::CertificateRequired,
            (CloseCode::WRONG_CLUSTER, Some(ours), Some(peer)) => TransportError::WrongCluster {
                ours: ours.cluster,
                theirs: peer.cluster,
            },
            (CloseCode::NOT_A_NODE, Some(ours), _) => TransportError::NotANode {
                found: ours.clone(),
            },
            (CloseCode::REVOKED, Some(ours), _) => TransportError::Revoked {
                holder: ours.role.clone(),
            },
            _ => TransportError::Refused {
                code,
                reason: printable(reason),
            },
        }
    }

    /// Returns the error for a TLS alert (RFC 8446, section 6.2), if it has one of its own.
    fn alert(&self, code: TransportErrorCode, reason: &str) -> Option<TransportError> {
        let alert = u64::from(code).checked_sub(0x100)?;
        let reason = format!("{reason} (TLS alert {alert})");
        match alert {
            120 => Some(self.version_mismatch()),
            // unknown_ca, and decrypt_error if an authority with the same name has another key.
            48 | 51 => Some(TransportError::UntrustedAuthority { reason }),
            42..=46 => Some(TransportError::CertificateRefused { reason }),
            116 => Some(TransportError::CertificateRequired),
            _ => None,
        }
    }

    fn version_mismatch(&self) -> TransportError {
        TransportError::VersionMismatch {
            offered: self.alpn.name().to_owned(),
        }
    }
}

impl AcceptSide {
    /// Finishes a handshake and accepts the peer, or closes the connection with the reason.
    pub(super) async fn run(
        &self,
        incoming: quinn::Incoming,
    ) -> Result<Connection, TransportError> {
        let quinn = incoming
            .accept()
            .map_err(handshake_error)?
            .await
            .map_err(handshake_error)?;
        let (alpn, peer) = close_if_refused(&quinn, self.check_peer(&quinn))?;
        let place = self.take_place(&quinn, peer.as_ref())?;
        let trusted = peer.as_ref().map(|peer| self.admit(&quinn, alpn, peer));
        let trusted = close_if_refused(&quinn, trusted.transpose())?;
        let streams = match (exchange_streams(&quinn).await, quinn.close_reason()) {
            (Err(_stream_error), Some(reason)) => return Err(handshake_error(reason)),
            (streams, _) => close_if_refused(&quinn, streams)?,
        };
        if let Some(place) = place {
            let quinn = quinn.clone();
            tokio::spawn(async move {
                quinn.closed().await;
                drop(place);
            });
        }
        let (link, requests) = Link::start(quinn, streams, self.limits);
        if let Some(trusted) = trusted {
            tokio::spawn(trusted.keep_verifying(Arc::clone(&link)));
        }
        Ok(Connection::new(link, requests, alpn, peer))
    }

    fn take_place(
        &self,
        quinn: &quinn::Connection,
        peer: Option<&Principal>,
    ) -> Result<Option<OwnedSemaphorePermit>, TransportError> {
        if peer.is_some_and(|peer| !matches!(peer.role, Role::Client(_))) {
            return Ok(None);
        }
        let place = Arc::clone(&self.places).try_acquire_owned();
        place.map(Some).map_err(|_none_left| {
            let (code, reason) = (
                CloseCode::OVERLOADED,
                "the node has reached limits.connections",
            );
            quinn.close(code.0.into(), reason.as_bytes());
            TransportError::Refused {
                code,
                reason: reason.to_owned(),
            }
        })
    }

    fn admit(
        &self,
        quinn: &quinn::Connection,
        alpn: Alpn,
        peer: &Principal,
    ) -> Result<TrustedPeer, TransportError> {
        let listed = (alpn == Alpn::Client).then(|| self.clients.clone());
        let chain = chain(quinn, peer, Usage::Connecting);
        self.trust.admit(chain, quinn.remote_address(), listed)
    }

    fn check_peer(
        &self,
        quinn: &quinn::Connection,
    ) -> Result<(Alpn, Option<Principal>), TransportError> {
        let alpn = agreed_alpn(quinn)?;
        let Some(peer) = principal(quinn)? else {
            return match (alpn, self.client_auth) {
                (Alpn::Client, ClientAuth::Optional) => Ok((alpn, None)),
                (Alpn::Client, ClientAuth::Required) | (Alpn::Peer, _) => {
                    Err(TransportError::CertificateRequired)
                }
            };
        };
        if peer.cluster != self.ours.cluster {
            let ours = self.ours.cluster;
            let theirs = peer.cluster;
            return Err(TransportError::WrongCluster { ours, theirs });
        }
        match (alpn, peer.node()) {
            (Alpn::Peer, None) => Err(TransportError::NotANode { found: peer }),
            (Alpn::Peer, Some(_)) | (Alpn::Client, _) => Ok((alpn, Some(peer))),
        }
    }
}

/// Returns how the handshake of a peer ended. If the peer disconnected, that is a lost connection,
/// not a refusal. If it refused this side's certificate, it has sent a TLS alert.
fn handshake_error(error: ConnectionError) -> TransportError {
    let reason = error.to_string();
    match error {
        ConnectionError::ApplicationClosed(_)
        | ConnectionError::Reset
        | ConnectionError::LocallyClosed => TransportError::ConnectionLost { reason },
        ConnectionError::ConnectionClosed(close) if u64::from(close.error_code) < TLS_ALERTS => {
            TransportError::ConnectionLost { reason }
        }
        _ => TransportError::Refused {
            code: CloseCode(0),
            reason,
        },
    }
}

/// Closes the connection if the result is an error, and returns the result.
fn close_if_refused<T>(
    quinn: &quinn::Connection,
    result: Result<T, TransportError>,
) -> Result<T, TransportError> {
    if let Err(error) = &result {
        let code = VarInt::from_u32(error.close_code().0);
        quinn.close(code, error.to_string().as_bytes());
    }
    result
}

/// Opens two streams and accepts two of the peer, each with its preamble.
async fn exchange_streams(quinn: &quinn::Connection) -> Result<Streams, TransportError> {
    let our_small = open_stream(quinn, StreamKind::Small).await?;
    let our_bulk = open_stream(quinn, StreamKind::Bulk).await?;
    let their_small = accept_stream(quinn, StreamKind::Small).await?;
    let their_bulk = accept_stream(quinn, StreamKind::Bulk).await?;
    Ok(Streams {
        our_small,
        our_bulk,
        their_small,
        their_bulk,
    })
}

async fn open_stream(
    quinn: &quinn::Connection,
    kind: StreamKind,
) -> Result<Stream, TransportError> {
    let mut stream = quinn.open_bi().await.map_err(stream_error)?;
    set_priority(&stream, kind)?;
    let preamble = kind.preamble();
    stream.0.write_all(&preamble).await.map_err(stream_error)?;
    Ok(stream)
}

async fn accept_stream(
    quinn: &quinn::Connection,
    kind: StreamKind,
) -> Result<Stream, TransportError> {
    let mut stream = quinn.accept_bi().await.map_err(stream_error)?;
    let mut preamble = [0; PREAMBLE];
    let read = stream.1.read_exact(&mut preamble);
    read.await.map_err(stream_error)?;
    kind.check_preamble(preamble)?;
    set_priority(&stream, kind)?;
    Ok(stream)
}

/// Lowers the priority of the bulk stream, so that small messages are sent first.
fn set_priority(stream: &Stream, kind: StreamKind) -> Result<(), TransportError> {
    match kind {
        StreamKind::Small => Ok(()),
        StreamKind::Bulk => stream.0.set_priority(-1).map_err(stream_error),
    }
}

fn stream_error(error: impl std::fmt::Display) -> TransportError {
    TransportError::BadFrame {
        reason: format!("a stream could not be opened ({error})"),
    }
}

fn agreed_alpn(quinn: &quinn::Connection) -> Result<Alpn, TransportError> {
    quinn
        .handshake_data()
        .and_then(|data| data.downcast::<quinn::crypto::rustls::HandshakeData>().ok())
        .and_then(|data| Alpn::from_name(data.protocol.as_deref()?))
        .ok_or_else(|| TransportError::VersionMismatch {
            offered: "any known protocol".to_owned(),
        })
}

/// Returns the identity in the peer's certificate, or `None` if it presented none.
fn principal(quinn: &quinn::Connection) -> Result<Option<Principal>, TransportError> {
    let certificates = certificates(quinn);
    let Some(own) = certificates.first() else {
        return Ok(None);
    };
    Principal::from_certificate(own)
        .map(Some)
        .map_err(|error| TransportError::Unidentified {
            reason: error.to_string(),
        })
}

fn chain(quinn: &quinn::Connection, peer: &Principal, usage: Usage) -> Chain {
    Chain {
        certificates: certificates(quinn),
        holder: peer.role.clone(),
        usage,
    }
}

/// Returns the certificates that the peer presented.
pub(super) fn certificates(quinn: &quinn::Connection) -> Vec<CertificateDer<'static>> {
    let shown = quinn.peer_identity();
    let shown = shown.and_then(|identity| identity.downcast().ok());
    shown.map(|certificates| *certificates).unwrap_or_default()
}

/// This code and higher ones are TLS alerts (RFC 9001, section 4.8).
const TLS_ALERTS: u64 = 0x100;

fn quic_refusal(code: TransportErrorCode, reason: &[u8]) -> TransportError {
    let reason = format!("{code} {}", printable(reason));
    TransportError::Refused {
        code: CloseCode(0),
        reason: reason.trim_end().to_owned(),
    }
}
