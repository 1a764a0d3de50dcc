//! What a server asks its driver to do.

use bytes::Bytes;
use smallvec::SmallVec;

use super::{Caller, Health, Inquiry, Job, NodeReply, NodeRequest, RequestKind, Task};
use crate::node::batch::Input;
use crate::service::control::{self, Update};
use ring::NodeId;
use ring::gossip::GossipTransmit;
use wire::Response;

/// What the driver of a [`Server`](super::Server) must do.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost every response an allocation"
)]
pub enum Effect<C, P> {
    /// Send a request to peers, and call `handle_reply` once for each of them.
    Call {
        /// The peers.
        calls: Calls,
        /// The request.
        request: NodeRequest,
    },
    /// Send a gossip message, or drop it if there is no connection.
    Gossip(GossipTransmit),
    /// Answer a peer.
    Reply {
        /// What came with its request.
        to: P,
        /// The answer.
        reply: NodeReply,
    },
    /// Answer a client.
    Respond {
        /// What came with its request.
        to: C,
        /// What it has asked for.
        kind: RequestKind,
        /// The answer.
        response: Response,
        /// Its bytes. They count as memory of reads until they are dropped.
        frame: Bytes,
    },
    /// Hand this to the replicas, and their outputs to `handle_output`.
    Submit(Queued),
    /// Read these rows without the replica, and call `handle_rows`. If that cannot be done now,
    /// submit the input.
    Read(Input),
    /// Do as for [`control::Effect::Persist`].
    Persist {
        /// The number of the state.
        number: u64,
        /// The state.
        bytes: Vec<u8>,
    },
    /// Run this where no request waits for it, and call `handle_job`.
    Run(Job),
    /// Call `handle_measurements` with this at once.
    Measure(Inquiry<P>),
    /// Hand this to the connections and to the other shards.
    Update(Update),
    /// Hand this to `handle_task` of the first shard.
    Forward(Box<Task<C>>),
    /// Show this to operators.
    Notice(Notice),
}

/// The peers that get one request, each with what to pass with its reply.
pub type Calls = SmallVec<[(NodeId, Caller); 2]>;

/// What operators can see of a server. Nothing else depends on it.
#[derive(Debug)]
pub enum Notice {
    /// Something for the metrics of gossip.
    Control(control::Notice),
    /// What the readiness of the node depends on has changed.
    Health(Health),
    /// The next effect is a repair that a read has caused.
    Repair {
        /// The ticket of the read, which may have been answered.
        ticket: u64,
        /// The owner that lacks a version.
        owner: NodeId,
    },
}

/// An input for the replicas, and its approximate size.
#[derive(Debug)]
pub struct Queued {
    /// The input.
    pub input: Input,
    /// Its size, for the cap on one batch.
    pub bytes: usize,
}

impl Queued {
    /// The approximate size of an input without values.
    pub const SMALL: usize = 64;

    /// Queues an input without values.
    #[must_use]
    pub fn small(input: Input) -> Self {
        let bytes = Self::SMALL;
        Self { input, bytes }
    }
}
