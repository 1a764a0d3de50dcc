//! Checks the invariants with what nodes commit, recover and answer.

use std::collections::{BTreeMap, BTreeSet};

use super::clients::Attempt;
use super::simulation::Simulation;
use crate::invariants::{AnsweredRead, Committed, Observation, ReadQuorum, quorum_reads};
use protocol::coordinator::ReadDone;
use protocol::event::Event;
use protocol::keys::RowKey;
use protocol::vnode_manager::Output;
use ring::VnodeId;

impl Simulation {
    /// Checks how the vnodes of a node have handled the writes of clients. `known` are the tickets
    /// of retries.
    pub(crate) fn observe_writes(
        &mut self,
        node: usize,
        outputs: &[Output],
        known: &BTreeSet<u64>,
    ) {
        for output in outputs {
            let Output::Written {
                ticket,
                result: Ok(written),
            } = output
            else {
                continue;
            };
            if let Some(attempt) = self.attempts.get(ticket) {
                let is_known = known.contains(ticket);
                let entered = Observation::WriteHandled {
                    node,
                    operation: attempt.operation,
                    is_known,
                    is_repeated: written.repeated,
                };
                self.ledger.check(&entered);
            }
        }
    }

    /// Checks the events and rows of a batch that a node has committed.
    pub(crate) fn observe_commit(
        &mut self,
        node: usize,
        events: &BTreeMap<VnodeId, Vec<Event>>,
        rows: &BTreeMap<VnodeId, Vec<RowKey>>,
    ) {
        let here = &self.nodes[node];
        let Some(process) = &here.process else {
            return;
        };
        let source = &here.engine;
        for vnode in process.manager.vnodes() {
            let id = vnode.id();
            let events = events.get(&id).map_or(&[][..], Vec::as_slice);
            let rows = rows.get(&id).map_or(&[][..], Vec::as_slice);
            if events.is_empty() && rows.is_empty() {
                continue;
            }
            let committed = Committed {
                node,
                vnode,
                events,
                rows,
                source,
            };
            self.ledger.check(&Observation::Committed(committed));
        }
    }

    /// Checks what a process has recovered, once all of its vnodes and hints can be read.
    pub(crate) fn observe_start(&mut self, node: usize) {
        let here = &mut self.nodes[node];
        let Some(process) = &mut here.process else {
            return;
        };
        process.has_recovered = true;
        if !process.has_topology {
            return;
        }
        // Data that is unreadable now is checked when it can be read.
        let manager = &process.manager;
        let unread = manager.unreadable().next();
        let is_hidden = manager
            .hints()
            .any(|hints| hints.list_error().is_some() || hints.unreadable().next().is_some());
        if is_hidden || unread.is_some() || std::mem::replace(&mut process.is_checked, true) {
            return;
        }
        let stored = here.state_file.as_ref();
        let counts = stored.map_or_else(Vec::new, |stored| stored.state.buckets.counts());
        self.ledger.check(&Observation::Recovered {
            node,
            manager,
            counts: &counts,
        });
    }

    /// Checks the answer to a read.
    pub(crate) fn observe_read(&mut self, attempt: &Attempt, done: &ReadDone) {
        let subject = self.ledger.operations[attempt.operation].subject;
        self.observe_read_of(attempt, subject, done);
    }

    /// Checks the answer for one key of a read.
    pub(super) fn observe_read_of(&mut self, attempt: &Attempt, subject: usize, done: &ReadDone) {
        let operation = &self.ledger.operations[attempt.operation];
        if done.rows.values().any(|row| row.versions().len() > 1) {
            self.coverage.count("a read showed siblings");
        }
        // A node may not know that it was removed. Writes that only this node has are lost, and it
        // lacks later writes, so its own answer does not count.
        let is_removed = self.is_removed(attempt.node);
        let is_alone = is_removed && operation.quorum == 1;
        let r = operation.quorum - u8::from(is_alone);
        let is_monotonic = operation.is_monotonic && !is_removed;
        // If the client has given up on this read, its session has moved on without the answer.
        let client = &self.clients[attempt.client];
        let is_awaited = (client.current).is_some_and(|it| it.operation == attempt.operation);
        let answered = AnsweredRead {
            subject,
            quorum: ReadQuorum {
                r,
                n: self.ledger.subjects[subject].vnode.n,
                region: self.region_of_attempt(attempt),
                began: attempt.began,
            },
            done,
            is_monotonic,
            known: client.session.known(subject).filter(|_| is_awaited),
        };
        let known = answered.known.map_or(0, |known| known.events.len());
        let sessions = u64::try_from(known).unwrap_or(0);
        let binding = self.ledger.acked(subject).iter();
        let binding =
            binding.filter(|acked| quorum_reads::must_see(answered.quorum, acked, &self.ledger));
        let binding = u64::try_from(binding.count()).unwrap_or(0);
        self.coverage.add("a quorum read was checked", binding);
        self.coverage.add("a session read was checked", sessions);
        self.ledger.check(&Observation::Read(answered));
        if is_monotonic {
            self.record_monotonic_read(attempt, subject, done);
        }
    }
}
