//! The limits of connections, and the QUIC settings that follow from them.

use std::sync::Arc;
use std::time::Duration;

use quinn::VarInt;

use super::congestion::ByRoundTrip;
use super::identity::Identity;
use super::roots::TrustRoots;

/// The settings of an endpoint.
#[derive(Debug, Clone)]
pub struct EndpointConfig {
    /// The certificate to present to peers. Without it, the endpoint can connect only to nodes that
    /// accept anonymous clients, and cannot accept connections itself.
    pub identity: Option<Identity>,
    /// The authorities that must have signed the certificates of peers.
    pub roots: TrustRoots,
    /// How to accept connections. `None` for an endpoint that only connects.
    pub accept: Option<AcceptConfig>,
    /// The limits of each connection.
    pub limits: Limits,
}

/// How connections are accepted.
#[derive(Debug, Clone)]
pub struct AcceptConfig {
    /// Whether clients must present a certificate. Peers always must.
    pub client_auth: ClientAuth,
    /// The maximum number of concurrent handshakes, default 256. Above half of this limit, new
    /// peers must first prove their address (a QUIC retry). Above the limit they are refused, and
    /// try again.
    pub max_handshakes: usize,
    /// The maximum number of connected clients. Further ones are refused. Nodes and admins do not
    /// count.
    pub max_connections: usize,
}

/// Whether clients must present a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// Only clients with a certificate of the cluster.
    Required,
    /// Also clients without a certificate. If one is presented, it must be valid.
    Optional,
}

/// The limits of one connection. In the worst case it uses as much memory as its four send queues
/// ([`Limits::max_queued_bytes`] each), [`Limits::max_serving_bytes`], the QUIC windows (24 MiB in
/// each direction), datagrams (64 KiB in each direction) and one [long reply](Limits::max_reply)
/// together. An idle connection uses little.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The largest body of a request in bytes, default 8 MiB. Sending a larger one fails; receiving
    /// one closes the connection. Both ends should have the same limit.
    pub max_frame: u32,
    /// The same for a reply, default 256 MiB. A reply may have to carry a row with all its
    /// siblings, which several requests have written.
    pub max_reply: u32,
    /// The maximum number of calls awaiting a reply, default 65,536. Above the limit calls fail as
    /// overloaded.
    pub max_in_flight: usize,
    /// The maximum number of unanswered requests from the peer, default 8,192. At the limit, the
    /// connection stops reading.
    pub max_serving: usize,
    /// The maximum size of the peer's unanswered requests, default 64 MiB. At the limit, the
    /// connection stops reading. One request is always accepted.
    pub max_serving_bytes: usize,
    /// The maximum number of bytes queued on one stream, default 64 MiB. Above the limit calls fail
    /// as overloaded, and the callers get errors instead of replies. When replies use up half of
    /// it, the connection stops reading.
    pub max_queued_bytes: usize,
    /// How long connecting or accepting may take in total, default 5 s.
    pub connect_timeout: Duration,
    /// A connection without packets is considered lost after this time, default 10 s.
    pub idle_timeout: Duration,
    /// An idle connection sends a packet after this time, default 2 s. It should be much shorter
    /// than the idle timeout.
    pub keep_alive: Duration,
}

impl Default for AcceptConfig {
    fn default() -> Self {
        Self {
            client_auth: ClientAuth::Required,
            max_handshakes: 256,
            max_connections: 4096,
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_frame: 8 * 1024 * 1024,
            max_reply: 256 * 1024 * 1024,
            max_in_flight: 65_536,
            max_serving: 8_192,
            max_serving_bytes: 64 * 1024 * 1024,
            max_queued_bytes: 64 * 1024 * 1024,
            connect_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(10),
            keep_alive: Duration::from_secs(2),
        }
    }
}

/// Returns the QUIC settings. They were measured to be the cheapest for many small pipelined
/// messages.
///
/// With `has_datagrams` the other side may send datagrams. An accepting endpoint does not know yet
/// whether a client or a node connects, so it accepts datagrams from both. If nothing reads them,
/// the oldest are dropped.
pub(super) fn quic_transport(limits: &Limits, has_datagrams: bool) -> Arc<quinn::TransportConfig> {
    let mut discovery = quinn::MtuDiscoveryConfig::default();
    discovery.upper_bound(MAX_DATAGRAM);
    let mut acks = quinn::AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(VarInt::from_u32(10))
        .max_ack_delay(Some(ACK_DELAY));

    // An idle timeout that is too long for QUIC's encoding means no timeout, which is `None`.
    let idle = quinn::IdleTimeout::try_from(limits.idle_timeout).ok();
    let mut transport = quinn::TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(STREAMS))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(has_datagrams.then_some(DATAGRAM_BUFFER))
        .datagram_send_buffer_size(DATAGRAM_BUFFER)
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
        .receive_window(VarInt::from_u32(CONNECTION_WINDOW))
        .send_window(u64::from(CONNECTION_WINDOW))
        .max_idle_timeout(idle)
        .keep_alive_interval(Some(limits.keep_alive))
        .mtu_discovery_config(Some(discovery))
        .ack_frequency_config(Some(acks))
        .congestion_controller_factory(Arc::new(ByRoundTrip))
        .enable_segmentation_offload(true);
    Arc::new(transport)
}

/// The largest datagram to try. Above 6,550 bytes a batch of segments no longer fits into one send,
/// and bulk transfers become much slower.
pub(super) const MAX_DATAGRAM: u16 = 6500;
/// The socket buffer to request for each direction. The kernel may grant less
/// (`net.core.rmem_max`).
pub(super) const SOCKET_BUFFER: usize = 4 * 1024 * 1024;
/// The streams that a peer may open: one for small messages, one for bulk.
const STREAMS: u32 = 2;
const STREAM_WINDOW: u32 = 8 * 1024 * 1024;
const CONNECTION_WINDOW: u32 = 24 * 1024 * 1024;
/// The maximum size of the datagrams queued in each direction. Above the limit the oldest are
/// dropped.
const DATAGRAM_BUFFER: usize = 64 * 1024;
/// How long a peer may hold back an acknowledgement. QUIC adds this to its probe timeout, so more
/// slows the recovery of a lost packet; much less costs more packets with nothing but an ACK.
const ACK_DELAY: Duration = Duration::from_millis(5);
