//! Errors of the transport, and the codes with which connections are closed.
//!
//! Each error says what failed, what still holds and what to do. For the caller of a write the most
//! important question is whether the peer can have received it:
//! [`TransportError::request_may_have_arrived`] answers it.

use std::net::SocketAddr;
use std::time::Duration;

use thiserror::Error;

use super::identity::{IdentityError, Principal};
use ring::{ClusterId, NodeId};
use wire::Role;

/// Why a message was not delivered, or why this is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TransportError {
    /// The UDP port is taken.
    #[error(
        "{address} is in use by another process; nothing was started: stop that process or choose \
         another port"
    )]
    AddressInUse {
        /// The requested address.
        address: SocketAddr,
    },
    /// The UDP socket could not be opened for another reason.
    #[error("{address} could not be opened ({reason}); nothing was started: check the address")]
    Bind {
        /// The requested address.
        address: SocketAddr,
        /// The error of the operating system.
        reason: String,
    },
    /// The certificates or keys of the endpoint cannot be used.
    #[error("{0}")]
    Identity(#[from] IdentityError),
    /// The TLS library refused the certificates or the configuration.
    #[error("the TLS setup is unusable ({reason}): check the certificates")]
    Setup {
        /// The error of the library.
        reason: String,
    },
    /// No connection to the address is possible.
    #[error(
        "{address} cannot be reached from here ({reason}); nothing was sent: check the address"
    )]
    Unreachable {
        /// The address to connect to.
        address: SocketAddr,
        /// The reason.
        reason: String,
    },
    /// The node did not answer, or the handshake did not finish in time.
    #[error(
        "no connection to {address} within {after:?}; nothing was sent: start the service on \
         each stopped node, such as by `sudo systemctl start starling`; if it is running, check \
         that the network carries UDP to its port (docs/operate.md)"
    )]
    ConnectTimeout {
        /// The address to connect to.
        address: SocketAddr,
        /// The timeout.
        after: Duration,
    },
    /// The peer refused the connection for a reason without its own variant.
    #[error("the peer refused the connection: {reason}; nothing was sent: try another node")]
    Refused {
        /// The code the peer closed with, 0 if QUIC itself refused.
        code: CloseCode,
        /// The peer's reason.
        reason: String,
    },
    /// The two ends belong to different clusters.
    #[error(
        "the peer belongs to cluster {theirs}, not to {ours}; nothing was sent: check the address \
         and the certificates"
    )]
    WrongCluster {
        /// The cluster that was expected.
        ours: ClusterId,
        /// The cluster in the peer's certificate.
        theirs: ClusterId,
    },
    /// A different node answers at the address.
    #[error("{found} answered instead of node {expected}; nothing was sent: refresh the addresses")]
    WrongNode {
        /// The expected node.
        expected: NodeId,
        /// The node that answered.
        found: NodeId,
    },
    /// The peer requires a certificate, and there is none.
    #[error("the peer requires a certificate; nothing was sent: configure one")]
    CertificateRequired,
    /// The certificate must be that of a node, but is not.
    #[error(
        "{found} is not a node, and only nodes may do this; nothing was sent: use a node's \
         certificate, or the client protocol"
    )]
    NotANode {
        /// The identity in the certificate.
        found: Principal,
    },
    /// The peer's certificate has no Starling identity.
    #[error("the certificate has no Starling identity ({reason}); nothing was sent: reissue it")]
    Unidentified {
        /// What is wrong with it.
        reason: String,
    },
    /// One side's certificate is not signed by an authority that the other side trusts.
    #[error("{reason}; nothing was sent: both sides must use the same authority")]
    UntrustedAuthority {
        /// Which side does not trust which.
        reason: String,
    },
    /// One side's certificate is signed by a trusted authority but not valid, for example expired.
    #[error("{reason}; nothing was sent: renew the certificate and check the clocks")]
    CertificateRefused {
        /// Which side refused, and why.
        reason: String,
    },
    /// The key of one side's certificate was revoked.
    #[error(
        "the key of {holder} was revoked; nothing was sent: delete the key's file, and renew the \
         certificate with `starling cert`"
    )]
    Revoked {
        /// Whose key it is.
        holder: Role,
    },
    /// The two ends have no protocol in common.
    #[error(
        "the peer does not support {offered}; nothing was sent: check that the versions are \
         compatible and that the port is Starling's"
    )]
    VersionMismatch {
        /// The protocol that was offered.
        offered: String,
    },
    /// A body exceeds the limit. When sending, nothing was sent. When receiving, the connection
    /// closes.
    #[error("a message of {size} bytes exceeds the limit of {limit}; it was refused: split it")]
    FrameTooLarge {
        /// The size of the body in bytes.
        size: u64,
        /// The limit, [`Limits::max_frame`](super::Limits::max_frame).
        limit: u64,
    },
    /// The peer sent bytes that violate the protocol. The connection closes.
    #[error("the peer violated the protocol: {reason}; the connection was closed: connect again")]
    BadFrame {
        /// What was wrong.
        reason: String,
    },
    /// The connection was lost while a call was waiting for its reply.
    #[error(
        "the connection was lost ({reason}); the request may have been applied: read again, or \
         retry with the same operation id"
    )]
    ConnectionLost {
        /// The reason.
        reason: String,
    },
    /// The peer received the request but will not answer it.
    #[error(
        "the peer sent no reply ({reason}); the request may have been applied: retry with the same \
         operation id"
    )]
    NoReply {
        /// The peer's reason.
        reason: String,
    },
    /// No reply came in time. A later reply is dropped.
    #[error(
        "no reply within {after:?}; the request may have been applied: read again, or retry with \
         the same operation id"
    )]
    Deadline {
        /// The timeout.
        after: Duration,
    },
    /// A limit on this side is reached. The request was not queued.
    #[error("{what} reached the limit of {limit}; the request was not sent: slow down and retry")]
    Overloaded {
        /// What is full.
        what: &'static str,
        /// Its limit.
        limit: u64,
    },
    /// The connection or the endpoint was already closed.
    #[error("the connection is closed ({reason}); the request was not sent: connect again")]
    Closed {
        /// Which side closed it, and why.
        reason: String,
    },
}

impl TransportError {
    pub(crate) const OWN_ADDRESS: &str = "the address leads back to this node";

    /// Returns whether a node has dialled an address and reached itself.
    #[must_use]
    pub fn is_own_address(&self) -> bool {
        matches!(self, Self::Unreachable { reason, .. } if reason == Self::OWN_ADDRESS)
    }

    /// Returns whether the peer can have received the request. `false` proves that it was never
    /// sent.
    pub fn request_may_have_arrived(&self) -> bool {
        match self {
            Self::BadFrame { .. }
            | Self::ConnectionLost { .. }
            | Self::NoReply { .. }
            | Self::Deadline { .. } => true,
            Self::AddressInUse { .. }
            | Self::Bind { .. }
            | Self::Identity(_)
            | Self::Setup { .. }
            | Self::Unreachable { .. }
            | Self::ConnectTimeout { .. }
            | Self::Refused { .. }
            | Self::WrongCluster { .. }
            | Self::WrongNode { .. }
            | Self::CertificateRequired
            | Self::NotANode { .. }
            | Self::Unidentified { .. }
            | Self::UntrustedAuthority { .. }
            | Self::CertificateRefused { .. }
            | Self::Revoked { .. }
            | Self::VersionMismatch { .. }
            | Self::FrameTooLarge { .. }
            | Self::Overloaded { .. }
            | Self::Closed { .. } => false,
        }
    }

    /// Returns the code for closing a connection because of this error.
    pub(super) fn close_code(&self) -> CloseCode {
        match self {
            Self::WrongCluster { .. } => CloseCode::WRONG_CLUSTER,
            Self::WrongNode { .. } => CloseCode::WRONG_NODE,
            Self::CertificateRequired => CloseCode::CERTIFICATE_REQUIRED,
            Self::NotANode { .. } => CloseCode::NOT_A_NODE,
            Self::Unidentified { .. } => CloseCode::UNIDENTIFIED,
            Self::CertificateRefused { .. } => CloseCode::UNTRUSTED,
            Self::Revoked { .. } => CloseCode::REVOKED,
            Self::FrameTooLarge { .. } => CloseCode::FRAME_TOO_LARGE,
            Self::BadFrame { .. } => CloseCode::BAD_FRAME,
            Self::Overloaded { .. } => CloseCode::OVERLOADED,
            Self::ConnectTimeout { .. } | Self::Deadline { .. } => CloseCode::TOO_SLOW,
            _ => CloseCode::SHUTDOWN,
        }
    }
}

/// Why a connection was closed. Both ends see it as QUIC's application close code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CloseCode(pub u32);

impl CloseCode {
    /// A regular end: one side no longer needs the connection.
    pub const SHUTDOWN: Self = Self(0);
    /// The node's goodbye: its process is ending, and carries out no further request.
    pub const GOODBYE: Self = Self(1);
    /// The certificate belongs to another cluster.
    pub const WRONG_CLUSTER: Self = Self(0x10);
    /// The peer requires a certificate.
    pub const CERTIFICATE_REQUIRED: Self = Self(0x11);
    /// Only nodes may use the peer protocol, and only nodes may serve.
    pub const NOT_A_NODE: Self = Self(0x12);
    /// Another node was expected.
    pub const WRONG_NODE: Self = Self(0x13);
    /// The certificate has no valid `starling://` name.
    pub const UNIDENTIFIED: Self = Self(0x14);
    /// The handshake timed out.
    pub const TOO_SLOW: Self = Self(0x15);
    /// A limit of the closing side is reached.
    pub const OVERLOADED: Self = Self(0x16);
    /// The certificate has expired, or its authority is no longer trusted.
    pub const UNTRUSTED: Self = Self(0x17);
    /// The key of the certificate was revoked.
    pub const REVOKED: Self = Self(0x18);
    /// The bytes on a stream are not frames, or the frame is not allowed there.
    pub const BAD_FRAME: Self = Self(0x20);
    /// A frame exceeds the closing side's limit.
    pub const FRAME_TOO_LARGE: Self = Self(0x21);
    /// The request handler panicked.
    pub const HANDLER_FAILED: Self = Self(0x22);
}

/// Removes control characters from text sent by the peer and truncates it, so that it fits on one
/// log line.
pub(super) fn printable(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    text.chars()
        .filter(|c| !c.is_control())
        .take(MAX_PRINTABLE)
        .collect()
}

const MAX_PRINTABLE: usize = 300;
