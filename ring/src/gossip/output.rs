//! The outputs of the gossip state machine: messages, events, errors.

use std::fmt;
use std::time::Duration;

use super::wire::MAX_RECORD;
use crate::detector::Level;
use crate::id::NodeId;
use crate::membership::{Incarnation, MemberMapError};

/// A message to send to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipTransmit {
    /// The receiver. A message to an unreachable receiver may be dropped.
    pub to: NodeId,
    /// The encoded message.
    pub bytes: Vec<u8>,
    /// How to send the message.
    pub delivery: Delivery,
}

/// How to send a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// As a datagram of at most [`MAX_DATAGRAM`](super::MAX_DATAGRAM) bytes. It can be lost,
    /// duplicated or reordered.
    Datagram,
    /// By stream, with at most [`MAX_PAGE`](super::MAX_PAGE) bytes. A lost connection can lose the
    /// message.
    Stream,
}

/// Something that the driver of the state machine should know.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum GossipEvent {
    /// A member's record is new or has changed. The driver stores the record, and uses the new
    /// addresses.
    Changed(NodeId),
    /// A member is suspect: an observer has not heard from it for too long.
    Suspected {
        /// The member.
        peer: NodeId,
        /// The greatest phi that an observer has reported.
        level: Level,
    },
    /// A member is down: enough observers agree. Send requests to other nodes.
    Down {
        /// The member.
        peer: NodeId,
    },
    /// A member that was suspect or down is alive again.
    Up {
        /// The member.
        peer: NodeId,
    },
    /// This node has raised its incarnation, because it was suspected or because a record of an
    /// earlier incarnation was still spread. Use the new incarnation wherever this node identifies
    /// itself.
    Refuted {
        /// The new incarnation.
        incarnation: Incarnation,
    },
    /// This node was paused. Anything that depends on time, such as a lease, may have expired.
    Paused {
        /// The length of the pause.
        late: Duration,
    },
    /// This node was removed from the cluster for good. It sends no more messages.
    Removed,
    /// A member record was refused.
    Unusable(MemberMapError),
}

/// Why a record was not published. The previous one stays published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnnounceError {
    /// The record does not fit into a datagram.
    TooLarge {
        /// Its size in bytes.
        size: usize,
    },
    /// The record, or that of a known member, exceeds the limits of the member map.
    Members(MemberMapError),
}

impl fmt::Display for AnnounceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { size } => write!(
                f,
                "the record of this node has {size} bytes, at most {MAX_RECORD} fit into a gossip \
                 message; the previous record stays published: use fewer or shorter addresses"
            ),
            Self::Members(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for AnnounceError {}
