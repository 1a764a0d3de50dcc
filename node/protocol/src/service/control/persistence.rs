//! Writes the agreed state to the disk, and holds back everything that promises to keep it.
//!
//! A change takes effect and spreads at once: states are joined, so a node that crashes before the
//! write learns the change again from its peers. Only an acknowledgement has to wait for the disk.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Control, Effect, stored_state};
use crate::base::keys::DroppedBuckets;
use crate::mutants::mutant;
use crate::node::vnode_manager::Input;
use crate::service::cluster::{ClusterRefusal, ClusterReply, Vote};
use common::time::{Moment, Time};

/// Which states have been written, and who waits for the others.
#[derive(Debug, Default)]
pub(super) struct Persistence {
    /// The number of the newest state. The one that the process started with has 0.
    newest: u64,
    /// The number of the last state whose write has ended.
    written: u64,
    /// Whether that write has failed.
    has_failed: bool,
    /// The promises, each with the number of the state that it waits for.
    waiting: VecDeque<(u64, Promise)>,
    /// When to write the state, unless a change causes that earlier.
    write_by: Option<Time>,
    /// The dropped buckets that the vnode manager knows, or will when the state is written.
    dropped: DroppedBuckets,
}

/// Something that may only happen when the present state is on the disk.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Promise {
    /// A peer hears that this node has its state, or has voted for its ballot.
    Peer { ticket: u64, reply: ClusterReply },
    /// An operator hears that the ring was changed.
    Ring { ticket: u64 },
    /// This node counts among those that have a change.
    Change { ticket: u64 },
    /// This node's vote counts for its own ballot.
    Vote { call: u64, vote: Vote },
    /// The members hear how far this node is with a change of the ring.
    Progress,
    /// The vnode manager deletes the rows of these buckets. Before that, a crash could bring back a
    /// bucket without its rows.
    Purge(DroppedBuckets),
}

impl Persistence {
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.write_by
    }

    /// Has the state written soon. Further changes until then share the write.
    pub(super) fn write_soon(&mut self, now: Time) {
        self.write_by.get_or_insert_with(|| now.after(WRITE_AFTER));
    }
}

impl Control {
    /// Handles the end of an [`Effect::Persist`], which also ends all earlier ones.
    pub fn handle_written(&mut self, now: Moment, number: u64, is_persisted: bool) {
        self.persistence.written = number;
        self.persistence.has_failed = !is_persisted;
        let is_over = |(of, _): &mut (u64, Promise)| *of <= number;
        while let Some((_, promise)) = self.persistence.waiting.pop_front_if(is_over) {
            self.resolve(now, promise, is_persisted);
        }
    }

    /// Writes the state, with the members and this node's progress and votes. If that fails, the
    /// node keeps running: after a restart it learns from its peers what the file lacks.
    pub(super) fn persist(&mut self) {
        let persistence = &mut self.persistence;
        persistence.write_by = None;
        let Some((state, encoded)) = self.exchange.state().zip(self.exchange.encoded_state())
        else {
            return;
        };
        persistence.newest += 1;
        let number = persistence.newest;
        let follower = &self.ring.follower;
        let mut promises = persistence.waiting.iter();
        if follower.is_storing() && !promises.any(|(_, promise)| *promise == Promise::Progress) {
            persistence.waiting.push_back((number, Promise::Progress));
        }
        let dropped = state.buckets.dropped();
        if dropped != persistence.dropped {
            persistence.dropped = dropped.clone();
            persistence
                .waiting
                .push_back((number, Promise::Purge(dropped)));
        }
        let voter = Some(self.exchange.voter()).filter(|voter| voter.promised().is_some());
        let bytes = stored_state::encode(state, encoded, follower.to_store(), voter);
        self.emit(Effect::Persist { number, bytes });
    }

    /// Tells the vnode manager which buckets are dropped in the state that the process started
    /// with.
    pub(super) fn publish_stored_drops(&mut self) {
        let dropped = self.state().map(|state| state.buckets.dropped());
        if let Some(dropped) = dropped.filter(|dropped| !dropped.is_empty()) {
            self.persistence.dropped = dropped.clone();
            self.emit(Effect::Submit(Input::Dropped(dropped)));
        }
    }

    /// Resolves a promise as soon as the present state is on the disk, or could not be written.
    pub(super) fn promise(&mut self, now: Moment, promise: Promise) {
        // A change that was just made gets its number here.
        self.settle(now);
        mutant!(ReplyBeforePersist => return self.resolve(now, promise, true));
        if self.persistence.written == self.persistence.newest {
            if !self.persistence.has_failed {
                return self.resolve(now, promise, true);
            }
            // A repeated request changes nothing, but must succeed once the disk works again.
            self.persist();
        }
        if self.persistence.waiting.len() >= MAX_WAITING {
            return self.resolve(now, promise, false);
        }
        let number = self.persistence.newest;
        self.persistence.waiting.push_back((number, promise));
    }

    fn resolve(&mut self, now: Moment, promise: Promise, is_persisted: bool) {
        match promise {
            Promise::Peer { ticket, reply } if is_persisted => {
                self.emit(Effect::Reply { ticket, reply });
            }
            Promise::Peer { ticket, .. } => {
                let reason = NOT_PERSISTED.to_owned();
                let reply = ClusterReply::Refused(ClusterRefusal::Unusable { reason });
                self.emit(Effect::Reply { ticket, reply });
            }
            Promise::Ring { ticket } => self.answer_ring_change(now.time, ticket, is_persisted),
            Promise::Change { ticket } => {
                self.handle_holder(now, ticket, self.here.node, is_persisted);
            }
            Promise::Vote { call, vote } => {
                let vote = is_persisted.then_some(vote);
                self.ballots.handle_vote(call, self.here.node, vote);
            }
            Promise::Purge(dropped) if is_persisted => {
                self.emit(Effect::Submit(Input::Dropped(dropped)));
            }
            Promise::Purge(_) => {
                self.persistence.dropped = DroppedBuckets::default();
                self.persistence.write_soon(now.time);
            }
            Promise::Progress if is_persisted => self.handle_stored_progress(now),
            // The whole cluster waits for this node, so it tries until it succeeds.
            Promise::Progress => self.persistence.write_soon(now.time),
        }
    }
}

/// The most promises that wait for the disk. Further ones fail.
const MAX_WAITING: usize = 1_000;
/// How long changes of the members wait before they are written, and the pause after a failed
/// write of the progress.
const WRITE_AFTER: Duration = Duration::from_secs(1);

const NOT_PERSISTED: &str = "the node cannot write the cluster state to its disk; it uses the \
                             state, but forgets it in a restart: check its disk";
