//! The events for the event loops. Everything that happens outside of a loop arrives in its queue.
//!
//! The queue needs no limit, because its senders have limits: a connection reads no further while
//! 8,192 of its requests are unanswered, the calls of this node are limited, and the committer only
//! answers its inputs.

use std::sync::mpsc::{Receiver, Sender};

use tokio::sync::mpsc::UnboundedSender;

use super::handler::ClientCall;
use crate::cluster_file::WrittenState;
use crate::commit::{Finished, FinishedRead};
use crate::net::NetEvent;
use protocol::control::Update;
use protocol::server::{FinishedJob, ReadList, Task};
use protocol::vnode_manager::Output;

/// An event for the loop of a shard.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost each read and each message an allocation"
)]
pub(crate) enum LoopEvent {
    /// Something has happened on a connection.
    Net(NetEvent),
    /// The outputs of a written batch.
    Outputs {
        /// The number of the shard that has written it.
        shard: usize,
        /// The outputs.
        outputs: Vec<Output>,
    },
    /// A read that needed a file.
    Read(FinishedRead),
    /// Reads of many keys, of which some needed a file.
    ReadList(ReadList),
    /// A state of the cluster that was written to the disk.
    StateWritten(WrittenState),
    /// Work that was done on another thread.
    JobFinished(FinishedJob),
    /// Why the node has not formed a cluster yet. `None` if it is not configured to form one.
    Obstacle(Option<String>),
    /// A request of a client that only the first shard can carry out.
    Task(Box<Task<Box<ClientCall>>>),
    /// An update from the first shard to the secondary shards.
    Update(Update),
    /// A secondary shard has finished its requests.
    Drained,
    /// The request to stop.
    Stop,
    /// The request to stop without finishing anything.
    Kill,
    /// The request to block the network thread.
    Pause {
        /// Notified when the thread blocks.
        paused: Sender<()>,
        /// Closed when the thread may continue.
        resumed: Receiver<()>,
    },
}

impl From<NetEvent> for LoopEvent {
    fn from(event: NetEvent) -> Self {
        Self::Net(event)
    }
}

impl From<Finished> for LoopEvent {
    fn from(finished: Finished) -> Self {
        match finished {
            Finished::Read(read) => Self::Read(read),
            Finished::List(list) => Self::ReadList(list),
        }
    }
}

/// The queues of all event loops, in the order of their shards.
#[derive(Clone, Debug)]
pub(crate) struct Outlets(pub(crate) Vec<UnboundedSender<LoopEvent>>);

impl Outlets {
    /// Sends the outputs of a shard to the loops that wait for them.
    pub(crate) fn send(&self, shard: usize, outputs: Vec<Output>) {
        if let [only] = &self.0[..] {
            // If the event loop has ended, nothing waits for the outputs.
            only.send(LoopEvent::Outputs { shard, outputs }).ok();
            return;
        }
        let mut parts = vec![Vec::new(); self.0.len()];
        for output in outputs {
            match self.destination(shard, &output) {
                Some(to) => parts[to].push(output),
                None => parts.iter_mut().for_each(|part| part.push(output.clone())),
            }
        }
        for (inbox, outputs) in self.0.iter().zip(parts) {
            if !outputs.is_empty() {
                inbox.send(LoopEvent::Outputs { shard, outputs }).ok();
            }
        }
    }

    /// Returns the number of the loop that waits for an output; `None` if all of them do.
    fn destination(&self, shard: usize, output: &Output) -> Option<usize> {
        // Each loop counts its requests in steps of the number of loops.
        let of = |number: u64| {
            let loops = u64::try_from(self.0.len()).unwrap_or(1);
            usize::try_from(number % loops).ok()
        };
        match output {
            Output::Written { ticket, .. }
            | Output::Synced { ticket, .. }
            | Output::RowsRead { ticket, .. }
            | Output::Unheard { ticket, .. }
            | Output::Held { ticket, .. }
            | Output::Decided { ticket, .. }
            | Output::Found { ticket, .. }
            | Output::Polled { ticket, .. } => of(*ticket),
            Output::Answer { call, .. } => of(*call),
            Output::Call { .. } => Some(shard),
            Output::PhaseDone(_) => Some(0),
            Output::Behind { .. } | Output::DiskSpace { .. } | Output::Archives { .. } => None,
        }
    }
}

/// The most events of one turn. More would delay the first answers until the last request is
/// handled.
pub(crate) const MAX_EVENTS: usize = 256;
