//! The acknowledgements that wait for a sync of the disk, while later batches go on.

use crate::base::messages::{PeerReply, RowsRead};
use crate::node::batch::{Batch, Output, WriteError};
use crate::vnode::core::Written;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// An acknowledgement that leaves once its vnode's writes so far are on the disk.
#[derive(Debug)]
pub(crate) enum Ack {
    /// The local copy of the client's write with this ticket counts.
    Write(u64),
    /// The rows for the client's read with this ticket.
    Read(u64, Box<RowsRead>),
    /// The reply to a peer's call.
    Answer(NodeId, u64, Box<PeerReply>),
    /// The local copy of the write that a peer has asked this node to relay counts.
    Relay(NodeId, u64),
    /// Rights that were added to a bounded counter may have become free to spend.
    Rights,
    /// The local copy of what the pages of watches show counts.
    Pages,
    /// This node's own promise or vote counts, which has asked for a sync with this number.
    Pledge(u64),
}

impl Batch<'_> {
    /// Makes the batch as durable as a request asks, short of a sync. The request waits for that
    /// with an [`Ack`].
    pub(crate) fn log(&mut self, durability: Durability) {
        self.barrier = self.barrier.max(durability.min(Durability::Wal));
    }

    /// Sends a reply to a peer once the vnode is as durable as the peer has asked. A refusal
    /// promises nothing, and does not wait.
    pub(crate) fn answer(
        &mut self,
        (to, call): (NodeId, u64),
        reply: PeerReply,
        (vnode, durability): (VnodeId, Durability),
    ) {
        if durability == Durability::Synced && !matches!(reply, PeerReply::Refused(_)) {
            self.acks
                .push((vnode, Ack::Answer(to, call, Box::new(reply))));
        } else {
            self.outputs.push(Output::Answer { to, call, reply });
        }
    }

    /// Hands the result of a client's write to the coordinator. That happens before the sync, so
    /// that all owners sync at the same time.
    pub(crate) fn answer_write(
        &mut self,
        ticket: u64,
        result: Result<Written, WriteError>,
        (vnode, durability): (VnodeId, Durability),
    ) {
        if durability == Durability::Synced && result.is_ok() {
            self.acks.push((vnode, Ack::Write(ticket)));
        }
        self.outputs.push(Output::Written { ticket, result });
    }
}
