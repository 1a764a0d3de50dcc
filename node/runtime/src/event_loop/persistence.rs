//! Which state of the cluster is on the disk, and the replies that wait for it.

use std::collections::VecDeque;
use std::time::Duration;

use super::state::EventLoop;
use crate::cluster_file;
use crate::cluster_file::WrittenState;
use crate::net::{NodeReply, send_reply};
use protocol::cluster::ClusterReply;
use protocol::time::Time;
use transport::ReplyTo;

/// How far the states of the cluster have been written. The writer gets them in order.
#[derive(Debug, Default)]
pub(super) struct Persistence {
    /// The number of the newest state.
    newest: u64,
    written: WrittenState,
    /// The number of the first state that was submitted with the progress that waits for the disk.
    progress: Option<u64>,
    /// Replies that promise a state, by its number. A peer makes one such call at a time.
    held: VecDeque<(u64, ReplyTo, Promise)>,
}

/// A reply that waits until a state is on the disk.
#[derive(Debug)]
enum Promise {
    /// To a peer, which counts on this node to keep the state.
    Peer(ClusterReply),
    /// To an operator who has changed the ring at this time.
    Ring(Time),
}

impl Persistence {
    /// Begins with a state that was read from the disk.
    pub(super) fn begin(&mut self) {
        self.written.is_persisted = true;
    }

    /// Returns the number of a new state.
    fn next(&mut self) -> u64 {
        self.newest += 1;
        self.newest
    }

    /// The number of the newest state.
    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    /// Whether the newest state is on the disk. `None` while it is being written.
    pub(super) fn is_persisted(&self) -> Option<bool> {
        (self.written.number == self.newest).then_some(self.written.is_persisted)
    }
}

impl EventLoop {
    /// Hands the state, with the current members, to the writer. If that fails, the node continues
    /// and tries again with the next change: after a restart it learns from its peers what the file
    /// lacks.
    pub(super) fn persist(&mut self) {
        self.state.persist_by = None;
        if let Some(state) = self.exchange.state()
            && let Some(bytes) = self.exchange.encoded_state()
        {
            let number = self.state.persistence.next();
            let bytes = cluster_file::encode(state, bytes, self.ring.to_store());
            if self.ring.is_storing() {
                self.state.persistence.progress.get_or_insert(number);
            }
            self.state_writer.submit(number, bytes);
        }
    }

    /// Answers a peer. A reply that promises to keep a state waits until that is on the disk.
    pub(super) fn reply_to_exchange(&mut self, to: ReplyTo, reply: ClusterReply) {
        let promises = matches!(
            reply,
            ClusterReply::Joined | ClusterReply::Initialised { .. }
        );
        let persistence = &mut self.state.persistence;
        if promises && persistence.is_persisted().is_none() {
            let held = (persistence.newest, to, Promise::Peer(reply));
            persistence.held.push_back(held);
        } else {
            send_reply(to, &NodeReply::Cluster(reply));
        }
    }

    /// Answers an operator who has changed the ring, as soon as the change is on the disk.
    pub(super) fn reply_to_ring_change(&mut self, to: ReplyTo, since: Time) {
        let persistence = &mut self.state.persistence;
        match persistence.is_persisted() {
            None if persistence.held.len() < MAX_HELD => {
                let held = (persistence.newest, to, Promise::Ring(since));
                persistence.held.push_back(held);
            }
            is_persisted => self.answer_ring_change(to, since, is_persisted == Some(true)),
        }
    }

    /// A state is on the disk, or could not be written.
    pub(super) fn handle_written_state(&mut self, written: WrittenState) {
        self.state.persistence.written = written;
        let is_written = |(number, ..): &mut (u64, ReplyTo, Promise)| *number <= written.number;
        while let Some((_, to, promise)) = self.state.persistence.held.pop_front_if(is_written) {
            match promise {
                Promise::Peer(reply) => send_reply(to, &NodeReply::Cluster(reply)),
                Promise::Ring(since) => self.answer_ring_change(to, since, written.is_persisted),
            }
        }
        for bucket in self.state.buckets.values_mut() {
            if bucket.state <= written.number {
                let here = self.here.node;
                bucket.holders.handle_answer(here, written.is_persisted);
            }
        }
        self.finish_buckets(self.clock.time());
        let progress = self.state.persistence.progress;
        if progress.is_some_and(|number| number <= written.number) {
            self.state.persistence.progress = None;
            if written.is_persisted {
                self.handle_stored_progress();
            } else {
                let now = self.clock.time();
                self.state.persist_by = Some(now.after(RETRY_AFTER));
            }
        }
    }
}

/// The most replies that wait for the disk.
const MAX_HELD: usize = 1_000;
/// The pause before a state is written again that the progress in a change of the ring waits for.
const RETRY_AFTER: Duration = Duration::from_secs(1);
