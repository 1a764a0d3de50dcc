//! The I/O that a server requests from its driver.

use bytes::Bytes;
use smallvec::SmallVec;

use super::{Caller, Health, Inquiry, Job, NodeReply, NodeRequest, ReadList, RequestKind, Task};
use crate::base::cost::Cost;
use crate::base::messages::PeerRequest;
use crate::node::batch::Input;
use crate::service::control::{self, Update};
use ring::NodeId;
use ring::gossip::GossipTransmit;
use wire::Response;

/// An action for the driver of a [`Server`](super::Server).
#[derive(Debug)]
pub enum Effect<C, P> {
    /// Send a request to peers, and call `handle_reply` once for each of them.
    Call { calls: Calls, request: NodeRequest },
    /// Send a gossip message, or drop it if there is no connection.
    Gossip(GossipTransmit),
    /// Find out whether a peer still runs, and call `handle_knock` within a fraction of a second.
    Knock(NodeId),
    /// Answer a peer.
    Reply {
        /// The handle that the driver passed with the request.
        to: P,
        reply: NodeReply,
    },
    /// Answer a client.
    Respond {
        /// The handle that the driver passed with the request.
        to: C,
        kind: RequestKind,
        response: Response,
        /// The encoded response, which counts against the memory budget of reads until dropped.
        frame: Bytes,
    },
    /// Pass the input to the vnode managers, and their outputs to `handle_output`.
    Submit(Queued),
    /// Read these rows without the vnode manager, and call `handle_rows`. If that cannot be done
    /// now, submit the input.
    Read(Input),
    /// Carry out these reads without the vnode manager, and call `handle_read_list`.
    ReadList(ReadList),
    /// Store the agreed state: see [`control::Effect::Persist`].
    Persist { number: u64, bytes: Vec<u8> },
    /// Run the job on a background thread, and then call `handle_job`.
    Run(Job),
    /// Call `handle_measurements` with this at once.
    Measure(Inquiry<P>),
    /// Pass the update to the connections and to the other shards.
    Update(Update),
    /// Pass the task to `handle_task` of the first shard.
    Forward(Box<Task<C>>),
    /// Update the metrics, traces or readiness.
    Notice(Notice),
}

/// The receivers of one request, each with the tag to pass to `handle_reply`.
pub type Calls = SmallVec<[(NodeId, Caller); 2]>;

/// Information for operators. The protocol never depends on a notice.
#[derive(Debug)]
pub enum Notice {
    /// An update of the gossip metrics.
    Control(control::Notice),
    /// An input of the node's readiness has changed.
    Health(Health),
    /// The next effect is a repair that a read has caused.
    Repair {
        /// The ticket of the read, which may have been answered.
        ticket: u64,
        /// The owner that lacks a version.
        owner: NodeId,
    },
}

/// An input for the vnode managers.
#[derive(Debug)]
pub struct Queued {
    pub input: Input,
    /// The approximate size, which counts towards the cap on one batch.
    pub bytes: usize,
}

impl Queued {
    /// The approximate size of an input without values.
    pub const SMALL: usize = 64;

    /// Queues an input without values.
    pub fn small(input: Input) -> Self {
        let bytes = Self::SMALL;
        Self { input, bytes }
    }

    /// Returns the cost of handling the input.
    #[must_use]
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the other inputs concern few rows"
    )]
    pub fn cost(&self) -> Cost {
        let rows = match &self.input {
            Input::Write { command, .. } => return Cost::of_write(command),
            Input::Poll { poll, .. } => return Cost::of_poll(poll),
            // Passing an index entry is much cheaper than writing a row.
            Input::Find { search, .. } => search.limit.div_ceil(16),
            Input::Request { request, .. } => match request {
                PeerRequest::SyncRun(..) | PeerRequest::Examine(_) | PeerRequest::Journal(_) => {
                    Cost::PAGE.rows
                }
                // Reading an event is cheaper than writing one, and a reply has a bounded size.
                PeerRequest::Pull(pull) => {
                    usize::from(u8::try_from(pull.want.len() / 4).unwrap_or(u8::MAX))
                }
                other => other.as_replicate().map_or(1, |copy| copy.changes.len()),
            },
            _ => 1,
        };
        Cost {
            rows,
            bytes: self.bytes,
        }
    }
}
