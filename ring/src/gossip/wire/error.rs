//! Why a gossip message was dropped.

use std::fmt;

use crate::id::{ClusterId, NodeId};

/// Why a gossip message was dropped. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GossipError {
    /// The sender runs another version of the protocol.
    Version {
        /// The version byte.
        found: u8,
    },
    /// The sender belongs to another cluster.
    OtherCluster {
        /// The sender's cluster.
        found: ClusterId,
    },
    /// The sender was removed from the cluster for good.
    Removed {
        /// The sender.
        from: NodeId,
    },
    /// The bytes are not a valid message.
    MalformedMessage(MalformedMessage),
}

/// Why a message cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MalformedMessage {
    /// The message ends too early.
    Short,
    /// There are bytes after the end of the message.
    Trailing,
    /// The message is longer than allowed.
    Long,
    /// A number is out of range, or not in the shortest encoding.
    Number,
    /// A flag is neither 0 nor 1.
    Flag,
    /// A kind of message or update that this version does not know.
    Kind,
    /// A name, address or zone is invalid.
    Text,
    /// Entries are not in ascending order.
    Order,
    /// A member record exceeds its limits.
    Record,
}

impl From<MalformedMessage> for GossipError {
    fn from(malformed: MalformedMessage) -> Self {
        Self::MalformedMessage(malformed)
    }
}

impl fmt::Display for GossipError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("dropped a gossip message, which changes nothing: ")?;
        match self {
            Self::Version { found } => write!(
                f,
                "it has version {found} and this node reads {}; update the older node",
                super::VERSION
            ),
            Self::OtherCluster { found } => write!(
                f,
                "its sender belongs to cluster {found}; correct the addresses or the certificates"
            ),
            Self::Removed { from } => write!(
                f,
                "its sender {from} was removed for good; clear that node's data directory and \
                 give it a new certificate"
            ),
            Self::MalformedMessage(malformed) => malformed.fmt(f),
        }
    }
}

impl fmt::Display for MalformedMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Short => "it ends too early",
            Self::Trailing => "there are bytes after its end",
            Self::Long => "it is too long",
            Self::Number => "a number is out of range or not in its shortest form",
            Self::Flag => "a flag is neither 0 nor 1",
            Self::Kind => "this version does not know its kind",
            Self::Text => "a name, address or zone is invalid",
            Self::Order => "its summaries are not sorted",
            Self::Record => "a member record exceeds its limits",
        })
    }
}

impl std::error::Error for GossipError {}
