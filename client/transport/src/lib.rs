//! The transport: sends messages as bytes between authenticated peers.
//!
//! One UDP port serves clients and nodes. The protocol name in the TLS handshake ([`Alpn`]) tells
//! them apart, and the certificate identifies the peer ([`Principal`]). The transport does not
//! interpret message bodies; it assigns each reply to its request.
//!
//! ```text
//!   Endpoint ---- one UDP socket, TLS 1.3, both ALPNs
//!      `- Connection ---- one QUIC connection to one peer
//!            |- own calls    ==> requests, one-way messages     (stream opened by this side)
//!            |               <== replies
//!            |- peer's calls <== requests, one-way messages     (stream opened by the peer)
//!            |               ==> replies
//!            |- the same two streams for bodies above 64 KiB, with low priority
//!            `- between nodes: datagrams, which may be lost
//! ```
//!
//! The streams exist as long as the connection, and calls are pipelined on them. One stream and one
//! task for each request took three times the CPU in measurements. All frames that wait for a
//! stream are sent with one write.
//!
//! | module | content |
//! |---|---|
//! | `connection`, `serve` | the interface for callers, and for handlers of requests |
//! | `link` | the internals of a connection, with its tasks |
//! | `frames`, `frame_reader`, `send_queue` | the format, the receiving side, the sending side |
//! | `pending_calls`, `serving_limit` | calls without a reply, requests without an answer |
//! | `endpoint`, `connector`, `race`, `resolver` | the socket, connecting by name |
//! | `acceptor` | the accepted connections, divided among runtimes |
//! | `handshake`, `tls`, `identity`, `roots`, `pem` | who may connect, and certificates |
//! | `trust`, `expiry` | who may stay connected, and for how long |
//! | `stateless_reset`, `closed_port` | how peers notice a restart, or the end of a process |
//! | `config`, `error` | limits and errors |
//! | `congestion` | the congestion window |

#![deny(missing_docs)]
#![deny(clippy::expect_used)]

mod acceptor;
mod clock;
mod closed_port;
mod config;
mod congestion;
mod connection;
mod connector;
mod endpoint;
mod error;
mod expiry;
mod frame_reader;
mod frames;
mod handshake;
mod identity;
mod link;
mod lock;
mod pem;
mod pending_calls;
pub mod race;
mod resolver;
mod roots;
mod send_queue;
mod serve;
mod serving_limit;
mod stateless_reset;
mod tls;
mod trust;

pub use acceptor::Acceptor;
pub use closed_port::is_port_closed;
pub use config::{AcceptConfig, ClientAuth, EndpointConfig, Limits};
pub use connection::{CallId, Connection, ConnectionStats};
pub use connector::{ConnectError, Connector};
pub use endpoint::Endpoint;
pub use error::{CloseCode, TransportError};
pub use expiry::{ChainPart, Expiry};
pub use handshake::Expect;
pub use identity::{Identity, IdentityError, Principal, certified_key};
pub use pem::Pem;
pub use roots::TrustRoots;
pub use serve::{Incoming, ReplyTo};
pub use tls::{Alpn, SERVER_NAME};
pub use trust::ClientExpiries;
#[doc(inline)]
pub use wire::Role;
