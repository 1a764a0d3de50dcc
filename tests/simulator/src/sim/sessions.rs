//! Sessions, in runs whose plan has them. A client passes what its session has seen with every
//! request, and no answer may be older than that.

use std::collections::{BTreeMap, BTreeSet};

use super::features::Feature;
use super::ledger::Ledger;
use super::simulation::Simulation;
use crate::invariants::Observation;
use crdt::Dot;
use crdt::dots::DotSet;
use protocol::coordinator::ReadDone;
use ring::VnodeId;
use wire::FailureKind;

/// The session of a client.
#[derive(Debug, Default)]
pub(crate) struct ClientSession {
    /// The events seen in each vnode, as the API has sealed them.
    tokens: BTreeMap<VnodeId, Vec<u8>>,
    /// What the client itself has seen of each key.
    known: BTreeMap<usize, SeenKey>,
}

/// What a session has seen of a key.
#[derive(Debug, Default)]
pub(crate) struct SeenKey {
    /// The events of its own writes, and of the versions that it was shown.
    pub(crate) events: BTreeSet<Dot>,
    /// The subset of `events` that a later read no longer showed.
    pub(crate) gone: BTreeSet<Dot>,
}

impl ClientSession {
    pub(crate) fn known(&self, subject: usize) -> Option<&SeenKey> {
        self.known.get(&subject)
    }

    pub(crate) fn token(&self, vnode: VnodeId) -> Option<Vec<u8>> {
        self.tokens.get(&vnode).cloned()
    }
}

impl Simulation {
    /// Records what a read has shown to a session.
    pub(crate) fn learn_shown(
        &mut self,
        client: usize,
        subject: usize,
        done: &ReadDone,
        token: Option<Vec<u8>>,
    ) {
        if !self.plan.has(Feature::Sessions) {
            return;
        }
        let vnode = self.ledger.subjects[subject].vnode;
        let session = &mut self.clients[client].session;
        session.tokens.extend(token.map(|token| (vnode, token)));
        let SeenKey { events, gone } = session.known.entry(subject).or_default();
        let shown = done.rows.values().flat_map(|row| row.versions().keys());
        let shown: BTreeSet<Dot> = shown.copied().collect();
        gone.extend(events.difference(&shown));
        events.extend(shown);
    }

    /// Records a successful write of a session.
    pub(crate) fn learn_written(
        &mut self,
        client: usize,
        operation: usize,
        seen: &DotSet,
        token: Option<Vec<u8>>,
    ) {
        if !self.plan.has(Feature::Sessions) {
            return;
        }
        let subject = self.ledger.operations[operation].subject;
        let vnode = self.ledger.subjects[subject].vnode;
        let own = own_dots(&self.ledger, operation, seen);
        let session = &mut self.clients[client].session;
        session.tokens.extend(token.map(|token| (vnode, token)));
        for (subject, dot) in own {
            let known = session.known.entry(subject).or_default();
            known.events.insert(dot);
        }
    }

    /// Handles a request that was refused because of its session. If the session is lost, the
    /// client starts a new one; otherwise it does so sometimes.
    pub(crate) fn learn_refused(&mut self, client: usize, subject: usize, failed: FailureKind) {
        let is_lost = failed == FailureKind::SessionLost;
        if is_lost {
            self.coverage.count("a session was lost");
            self.ledger.check(&Observation::SessionLost);
        } else if failed == FailureKind::SessionBehind {
            self.coverage.count("a session read timed out");
        } else {
            return;
        }
        if is_lost || self.chance(0.1) {
            let vnode = self.ledger.subjects[subject].vnode;
            let subjects = &self.ledger.subjects;
            let session = &mut self.clients[client].session;
            session.tokens.remove(&vnode);
            session.known.retain(|&key, _| subjects[key].vnode != vnode);
        }
    }
}

/// Returns the events of an operation that are part of its session, with their keys.
fn own_dots(ledger: &Ledger, operation: usize, seen: &DotSet) -> Vec<(usize, Dot)> {
    let changes = ledger.operations[operation].changes.iter();
    let own = changes.flat_map(|key_change| {
        let prefix = &ledger.subjects[key_change.subject].prefix;
        let entries = ledger.entries_of(prefix);
        let own = entries.filter(|entry| entry.operation == Some(operation));
        own.map(|entry| (key_change.subject, entry.event.dot))
    });
    own.filter(|(_, dot)| seen.contains(*dot)).collect()
}
