//! The messages between nodes, and their frames.
//!
//! ```text
//!   request = u8 kind | message       reply = u8 kind | message
//!   kind 1   between replicas            u32 time left | PeerRequest, PeerReply
//!   kind 2   about the cluster           ClusterRequest, ClusterReply
//!   kind 3   a report, for `status`      empty, NodeReport
//!   kind 4   gossip, one way             a message of `ring::gossip`, which has no reply
//!   kind 5   for forming a cluster       empty, Introduction
//! ```
//!
//! The time left says how long the caller waits for the reply, in milliseconds and big endian. It
//! is a duration that counts from the arrival of the request, so the nodes' clocks need not agree.
//!
//! A gossip message that fits into a datagram is sent as one, without a kind.
//!
//! A message is a version byte and MessagePack ([`codec`]). The first request on a connection is a
//! hello, or is about creating a cluster. A request may be in an [envelope](wire::trace). Any bytes
//! can be decoded: invalid ones give an error.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use crate::base::messages::codec::{self, MessageError};
use crate::base::messages::{PeerReply, PeerRequest};
use crate::service::api::NodeReport;
use crate::service::cluster::{ClusterReply, ClusterRequest, Introduction};
use crate::service::control::Call;

/// A request of one node to another.
#[derive(Clone, Debug)]
pub enum NodeRequest {
    /// A request between replicas.
    Replica {
        /// How long the caller waits for the reply, to the millisecond.
        left: Duration,
        request: PeerRequest,
    },
    /// A request about the cluster.
    Cluster(ClusterRequest),
    Report,
    /// A gossip message, which has no reply.
    Gossip(Bytes),
    /// Asks whether the node is ready to form a cluster.
    Introduce,
}

/// The reply to a [`NodeRequest`].
#[derive(Clone, Debug)]
pub enum NodeReply {
    Replica(PeerReply),
    Cluster(ClusterReply),
    Report(NodeReport),
    Introduction(Introduction),
}

/// The part of the node that has called a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// The coordinator, with its number of the call.
    Coordinator(u64),
    /// The vnode manager, with its tag of the call.
    Replica(u64),
    /// The control machine.
    Control(Call),
    /// The server, which asks whether this node lags.
    Verdict,
    /// A survey of the control machine, with its number.
    Survey(u64),
    /// A shard that has greeted a peer, and needs no reply.
    Greeting,
}

impl NodeRequest {
    /// Encodes the request as a frame.
    pub fn encode(&self) -> Result<Bytes, MessageError> {
        match self {
            Self::Replica { left, request } => {
                let left = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
                let [a, b, c, d] = left.to_be_bytes();
                frame(&[REPLICA, a, b, c, d], request)
            }
            Self::Cluster(request) => frame(&[CLUSTER], request),
            Self::Report => Ok(Bytes::from_static(&[REPORT])),
            Self::Introduce => Ok(Bytes::from_static(&[INTRODUCE])),
            Self::Gossip(message) => Ok([&[GOSSIP], &message[..]].concat().into()),
        }
    }

    /// Decodes the request in a frame.
    pub fn decode(frame: &[u8]) -> Result<Self, MessageError> {
        match frame.split_first() {
            Some((&REPLICA, rest)) => {
                let (left, message) = rest.split_first_chunk().ok_or(MessageError::Empty)?;
                let left = Duration::from_millis(u32::from_be_bytes(*left).into());
                let request = PeerRequest::decode(message)?;
                Ok(Self::Replica { left, request })
            }
            Some((&CLUSTER, message)) => codec::decode(message).map(Self::Cluster),
            Some((&REPORT, [])) => Ok(Self::Report),
            Some((&INTRODUCE, [])) => Ok(Self::Introduce),
            Some((&GOSSIP, message)) => Ok(Self::Gossip(Bytes::copy_from_slice(message))),
            other => Err(unknown_kind(other)),
        }
    }
}

impl NodeReply {
    pub fn into_replica(self) -> Option<PeerReply> {
        match self {
            Self::Replica(reply) => Some(reply),
            Self::Cluster(_) | Self::Report(_) | Self::Introduction(_) => None,
        }
    }

    pub fn into_cluster(self) -> Option<ClusterReply> {
        match self {
            Self::Cluster(reply) => Some(reply),
            Self::Replica(_) | Self::Report(_) | Self::Introduction(_) => None,
        }
    }

    pub fn into_report(self) -> Option<NodeReport> {
        match self {
            Self::Report(report) => Some(report),
            Self::Replica(_) | Self::Cluster(_) | Self::Introduction(_) => None,
        }
    }

    /// Encodes the reply as a frame.
    pub fn encode(&self) -> Result<Bytes, MessageError> {
        match self {
            Self::Replica(reply) => frame(&[REPLICA], reply),
            Self::Cluster(reply) => frame(&[CLUSTER], reply),
            Self::Report(report) => frame(&[REPORT], report),
            Self::Introduction(reply) => frame(&[INTRODUCE], reply),
        }
    }

    /// Decodes the reply in a frame.
    pub fn decode(frame: &[u8]) -> Result<Self, MessageError> {
        match frame.split_first() {
            Some((&REPLICA, message)) => PeerReply::decode(message).map(Self::Replica),
            Some((&CLUSTER, message)) => codec::decode_reply(message).map(Self::Cluster),
            Some((&REPORT, message)) => codec::decode_reply(message).map(Self::Report),
            Some((&INTRODUCE, message)) => codec::decode_reply(message).map(Self::Introduction),
            other => Err(unknown_kind(other)),
        }
    }
}

fn frame(header: &[u8], message: &impl Serialize) -> Result<Bytes, MessageError> {
    codec::encode_after(header, message).map(Bytes::from)
}

fn unknown_kind(frame: Option<(&u8, &[u8])>) -> MessageError {
    match frame {
        None => MessageError::Empty,
        Some((kind, _)) => MessageError::Malformed {
            reason: format!("there is no message of kind {kind}"),
        },
    }
}

const REPLICA: u8 = 1;
const CLUSTER: u8 = 2;
const REPORT: u8 = 3;
const GOSSIP: u8 = 4;
const INTRODUCE: u8 = 5;

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::{Bytes, Duration, NodeReply, NodeReport, NodeRequest};
    use crate::base::messages::{PeerReply, PeerRequest};
    use wire::{HintStatus, ScrubStatus};

    #[test]
    fn the_first_bytes_are_stable() {
        let request = NodeRequest::Replica {
            left: Duration::from_millis(258),
            request: PeerRequest::Compare(Vec::new()),
        };
        let request = request.encode().expect("bytes");
        assert_eq!(&request[..6], &[1, 0, 0, 1, 2, 1]);
        assert_eq!(&NodeRequest::Report.encode().expect("bytes")[..], &[3]);
        let gossip = NodeRequest::Gossip(Bytes::from_static(b"hi"));
        assert_eq!(&gossip.encode().expect("bytes")[..], b"\x04hi");
        let acked = NodeReply::Replica(PeerReply::Acked)
            .encode()
            .expect("bytes");
        assert_eq!(&acked[..], b"\x01\x01\xa5Acked");
    }

    #[test]
    fn a_request_carries_the_time_that_is_left() {
        let request = NodeRequest::Replica {
            left: Duration::from_micros(1_234_567),
            request: PeerRequest::Compare(Vec::new()),
        };
        let bytes = request.encode().expect("bytes");
        let Ok(NodeRequest::Replica { left, request }) = NodeRequest::decode(&bytes) else {
            panic!("another request than was sent");
        };
        assert_eq!(left, Duration::from_millis(1_234));
        assert_eq!(request, PeerRequest::Compare(Vec::new()));
    }

    #[test]
    fn a_report_is_decoded_as_it_was_sent() {
        let report = NodeReport {
            catching_up: 1,
            rows: 2,
            disk_bytes: 3,
            reads: 4,
            writes: 5,
            hints: vec![HintStatus {
                node: 6,
                ..HintStatus::default()
            }],
            vnodes_quarantined: 7,
            scrub: ScrubStatus {
                walked: 8,
                ..ScrubStatus::default()
            },
            clock_ahead_ms: -9,
            hints_damaged: 10,
            condition: common::health::Condition::SOUND,
            supports: 11,
            key: Some(wire::KeyId([12; 32])),
        };
        let bytes = NodeReply::Report(report.clone()).encode().expect("bytes");
        let back = NodeReply::decode(&bytes).expect("a reply");
        assert!(matches!(back, NodeReply::Report(back) if back == report));
    }

    proptest! {
        #[test]
        fn any_bytes_give_a_message_or_an_error(kind in 0_u8..6, rest in any::<Vec<u8>>()) {
            let frame = [&[kind][..], &rest].concat();
            drop(NodeRequest::decode(&frame));
            drop(NodeReply::decode(&frame));
            drop(NodeRequest::decode(&rest));
        }
    }
}
