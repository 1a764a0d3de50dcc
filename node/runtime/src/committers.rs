//! The committers of all shards, and the way of their outputs to the event loops.

use tokio::sync::mpsc::UnboundedSender;

use super::committer::Committer;
use super::event::Event;
use protocol::replica::Output;
use store::StoreError;

/// The committers of all shards. Every event loop submits inputs to each of them.
#[derive(Debug)]
pub(crate) struct Committers(Vec<Committer>);

impl Committers {
    /// Takes the committers in the order of their shards.
    pub(crate) fn new(committers: Vec<Committer>) -> Self {
        Self(committers)
    }

    /// Returns the committer of a shard.
    pub(crate) fn of(&self, shard: usize) -> &Committer {
        &self.0[shard]
    }

    /// Returns the share of writes to refuse: see [`Committer::pressure`]. All of them use the same
    /// store.
    pub(crate) fn pressure(&self) -> u16 {
        self.0.first().map_or(0, Committer::pressure)
    }

    /// Returns whether one of the threads has failed.
    pub(crate) fn is_any_gone(&self) -> bool {
        self.0.iter().any(Committer::is_gone)
    }

    /// Ends all threads: see [`Committer::stop`].
    ///
    /// # Errors
    /// When the last sync failed: the shutdown was not clean.
    pub(crate) fn stop(self) -> Result<(), StoreError> {
        let stopped = self.0.into_iter().map(Committer::stop);
        stopped.fold(Ok(()), Result::and)
    }
}

/// The queues of all event loops, in the order of their shards.
#[derive(Clone, Debug)]
pub(crate) struct Outlets(pub(crate) Vec<UnboundedSender<Event>>);

impl Outlets {
    /// Sends the outputs of a shard to the loops that wait for them.
    pub(crate) fn send(&self, shard: usize, outputs: Vec<Output>) {
        if let [only] = &self.0[..] {
            // If the event loop has ended, nothing waits for the outputs.
            only.send(Event::Outputs { shard, outputs }).ok();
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
                inbox.send(Event::Outputs { shard, outputs }).ok();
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
            | Output::RowsRead { ticket, .. }
            | Output::Held { ticket, .. } => of(*ticket),
            Output::Answer { call, .. } => of(*call),
            Output::Call { .. } => Some(shard),
            Output::PhaseDone(_) => Some(0),
            Output::Behind { .. } => None,
        }
    }
}
