//! A run of the model: clients write, the network and the disks fail, and the oracle checks the
//! results.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use crate::causal_model::options::{CausalCoverage, CausalOptions};
use crate::causal_model::oracle::{CausalOracle, EventNumber};
use crate::causal_model::tracked_vnode::{Key, ReceivedEvents, Snapshot, TrackedVnode};
use crdt::{Context, Dot, Row};
use protocol::messages::{Change, Page, Pulled};
use protocol::vnode::Limits;
use ring::NodeId;

/// Runs one seed. Returns the first difference from the oracle as an error.
pub(crate) fn run(seed: u64, options: CausalOptions) -> Result<CausalCoverage, String> {
    let mut run = CausalRun::new(seed, options);
    for step in 0..STEPS {
        run.step().map_err(|what| format!("step {step}: {what}"))?;
    }
    run.finish()
}

/// A message between vnodes.
#[derive(Debug, Clone)]
enum VnodeMessage {
    Delta(Vec<Change>, Key, EventNumber),
    Pulled(u64, Pulled, ReceivedEvents),
    Page(Page, ReceivedEvents),
}

/// A copy of a disk, with the number of restarts before it was made.
pub(crate) type DiskCopy = (usize, Snapshot);
/// A context token, and the events that its client has seen.
type ClientView = (Context, BTreeSet<EventNumber>);

pub(crate) struct CausalRun {
    pub(crate) rng: Rng,
    options: CausalOptions,
    oracle: CausalOracle,
    pub(crate) replicas: BTreeMap<u64, TrackedVnode>,
    /// Copies of each disk, oldest first.
    pub(crate) snapshots: BTreeMap<u64, Vec<DiskCopy>>,
    pub(crate) starts: BTreeMap<u64, usize>,
    network: Vec<(u64, VnodeMessage)>,
    clients: [BTreeMap<Key, ClientView>; 3],
    /// The next node id or nonce. Each is used once.
    next: u64,
    pub(crate) coverage: CausalCoverage,
}

impl CausalRun {
    fn new(seed: u64, options: CausalOptions) -> Self {
        let replicas =
            (1..=options.nodes).map(|node| (node, TrackedVnode::begin(node, 1_000 + node, None)));
        let mut run = Self {
            rng: Rng::with_seed(seed),
            options,
            oracle: CausalOracle::default(),
            replicas: replicas.collect(),
            snapshots: BTreeMap::new(),
            starts: BTreeMap::new(),
            network: Vec::new(),
            clients: Default::default(),
            next: 2_000,
            coverage: CausalCoverage::default(),
        };
        run.update_owners();
        run
    }

    fn step(&mut self) -> Result<(), String> {
        let node = self.any();
        match self.rng.u32(..1_000) {
            0..340 => self.write(node),
            340..420 => {
                let key = self.rng.u8(..KEYS);
                self.check(node, key, None)?;
                let client = self.rng.usize(..3);
                let read = self.read(&[node], key);
                self.clients[client].insert(key, read);
            }
            420..660 => self.deliver(),
            660..760 => self.pull(node),
            760..810 => self.request_page(node),
            810..850 => self.compare(node),
            850..920 => self.coverage.trimmed += self.at(node).trim(),
            920..960 => self.copy_disk(node),
            960..980 if self.options.restarts => self.restart(node),
            980..986 if self.options.restarts => self.clone_of(node),
            986..996 if self.options.replaces => self.replace(node),
            _ => {}
        }
        Ok(())
    }

    /// Writes with the context of a new read, with an older one, or without one.
    fn write(&mut self, node: u64) {
        let key = self.rng.u8(..KEYS);
        let client = self.rng.usize(..3);
        let is_put = self.rng.u32(..100) >= 35;
        let (context, mut past) = match self.rng.u32(..100) {
            0..45 => {
                let mut nodes: Vec<u64> = self.replicas.keys().copied().collect();
                self.rng.shuffle(&mut nodes);
                nodes.truncate(self.rng.usize(1..=3));
                self.read(&nodes, key)
            }
            45..80 => self.clients[client].get(&key).cloned().unwrap_or_default(),
            _ => Default::default(),
        };
        if !is_put && context.is_empty() {
            // A delete without a context removes what its coordinator sees.
            past = self.at(node).shown(key);
        }
        let event = self.oracle.event(is_put, past.clone());
        let (changes, dots) = self.at(node).write(key, event, is_put, context.clone());
        self.coverage.writes += 1;
        if self.rng.u32(..100) < 60 && !context.is_empty() {
            let mut reply = context;
            dots.iter().for_each(|&dot: &Dot| reply.insert(dot));
            past.insert(event);
            self.clients[client].insert(key, (reply, past));
        }
        for peer in self.others(node) {
            if self.rng.f64() > self.options.loss {
                for _ in 0..if self.rng.u32(..100) < 85 { 1 } else { 2 } {
                    self.network
                        .push((peer, VnodeMessage::Delta(changes.clone(), key, event)));
                }
            }
        }
    }

    /// Reads from several vnodes. Returns the context, and the events that the client has now seen.
    fn read(&self, nodes: &[u64], key: Key) -> ClientView {
        let mut row = Row::default();
        let mut events = BTreeSet::new();
        for (index, node) in nodes.iter().enumerate() {
            let filled = self.replicas[node].filled(key);
            if index == 0 {
                row = filled;
            } else {
                row.join(&filled);
            }
            events.extend(self.replicas[node].received_of(key));
        }
        (row.seen(), self.oracle.seen(&events))
    }

    fn deliver(&mut self) {
        if self.network.is_empty() {
            return;
        }
        let index = self.rng.usize(..self.network.len());
        let (node, message) = self.network.swap_remove(index);
        self.deliver_to(node, &message);
        if self.rng.u32(..100) < 5 {
            self.network.push((node, message));
        }
    }

    fn deliver_to(&mut self, node: u64, message: &VnodeMessage) {
        let Some(replica) = self.replicas.get_mut(&node) else {
            return;
        };
        match message {
            VnodeMessage::Delta(changes, key, event) => replica.receive(changes, *key, *event),
            VnodeMessage::Pulled(from, pulled, received) => {
                if pulled.incarnation != replica.vnode.actor().nonce {
                    return;
                }
                replica.absorb(&pulled.bundle, received);
                replica.vnode.handle_pulled(NodeId(*from), pulled.more);
                if !pulled
                    .trimmed
                    .difference(replica.vnode.clock().dots())
                    .is_empty()
                {
                    self.coverage.full_syncs += usize::from(replica.vnode.next_page().is_none());
                    replica.vnode.begin_sync(NodeId(*from));
                }
            }
            VnodeMessage::Page(page, received) => {
                replica.absorb_page(page, received);
                self.coverage.pages += 1;
            }
        }
    }

    /// Returns limits with which some answers are cut into several messages.
    fn limits(&mut self) -> Limits {
        let message_bytes = if self.rng.bool() { 4 << 20 } else { 150 };
        Limits {
            message_bytes,
            ..Limits::default()
        }
    }

    fn pull(&mut self, node: u64) {
        let source = self.any();
        if source == node {
            return;
        }
        let limits = self.limits();
        let Some(mut puller) = self.replicas.remove(&node) else {
            return;
        };
        let from = &self.replicas[&source];
        let pulled = puller.pull_from(from, &limits);
        let received = from.received.clone();
        self.replicas.insert(node, puller);
        if let Some(pulled) = pulled {
            self.coverage.pulls += 1;
            self.send(node, VnodeMessage::Pulled(source, pulled, received));
        }
    }

    /// Requests the next page of a full sync, or sometimes interrupts the sync.
    fn request_page(&mut self, node: u64) {
        let limits = self.limits();
        let Some((source, sync)) = self.at(node).vnode.next_page() else {
            return;
        };
        match self.replicas.get(&source.0) {
            Some(source) if self.rng.u32(..100) < 95 => {
                let page = source.answer_sync(&sync, &limits);
                let received = source.received.clone();
                self.send(node, VnodeMessage::Page(page, received));
            }
            _ => self.at(node).vnode.interrupt_sync(),
        }
    }

    /// Delivers a message at once or later.
    fn send(&mut self, node: u64, message: VnodeMessage) {
        if self.rng.bool() {
            self.deliver_to(node, &message);
        } else {
            self.network.push((node, message));
        }
    }

    fn compare(&mut self, node: u64) {
        let Some(mut replica) = self.replicas.remove(&node) else {
            return;
        };
        self.replicas
            .values()
            .for_each(|other| replica.compare(other));
        self.replicas.insert(node, replica);
    }

    /// Tells every vnode which other owners exist.
    pub(crate) fn update_owners(&mut self) {
        let nodes: Vec<u64> = self.replicas.keys().copied().collect();
        for (&node, replica) in &mut self.replicas {
            let others = nodes.iter().filter(|&&other| other != node);
            replica.vnode.set_owners(others.map(|&other| NodeId(other)));
        }
    }

    /// Lets all vnodes exchange data until they must be equal, and checks the result. Delayed
    /// messages arrive in between.
    fn finish(mut self) -> Result<CausalCoverage, String> {
        self.rounds(8);
        for (node, message) in std::mem::take(&mut self.network) {
            self.deliver_to(node, &message);
        }
        self.rounds(8);
        let nodes: Vec<u64> = self.replicas.keys().copied().collect();
        for key in 0..KEYS {
            let received = self
                .replicas
                .values()
                .map(|replica| replica.received_of(key));
            let events = received.flatten().collect();
            let expected = self.oracle.alive(&events);
            for &node in &nodes {
                self.check(node, key, Some(&expected))
                    .map_err(|what| format!("at the end: {what}"))?;
                let left = !self.replicas[&node].stored(key).context().is_empty();
                self.coverage.contexts_left += usize::from(left);
            }
        }
        let mut clocks = self.replicas.values().map(|replica| replica.vnode.clock());
        let first = clocks.next().expect("the model has vnodes");
        if clocks.all(|clock| clock == first) {
            Ok(self.coverage)
        } else {
            Err("the clocks still differ after all data was exchanged".to_owned())
        }
    }

    fn rounds(&mut self, rounds: usize) {
        let nodes: Vec<u64> = self.replicas.keys().copied().collect();
        let limits = Limits::default();
        for _ in 0..rounds {
            for &node in &nodes {
                for &source in nodes.iter().filter(|&&source| source != node) {
                    let Some(mut puller) = self.replicas.remove(&node) else {
                        continue;
                    };
                    let pulled = puller.pull_from(&self.replicas[&source], &limits);
                    let received = self.replicas[&source].received.clone();
                    self.replicas.insert(node, puller);
                    if let Some(pulled) = pulled {
                        self.deliver_to(node, &VnodeMessage::Pulled(source, pulled, received));
                    }
                    while let Some((from, sync)) = self.at(node).vnode.next_page() {
                        let Some(from) = self.replicas.get(&from.0) else {
                            self.at(node).vnode.interrupt_sync();
                            break;
                        };
                        let page = from.answer_sync(&sync, &limits);
                        let received = from.received.clone();
                        self.deliver_to(node, &VnodeMessage::Page(page, received));
                    }
                }
                self.compare(node);
                self.coverage.trimmed += self.at(node).trim();
            }
        }
    }

    fn check(
        &self,
        node: u64,
        key: Key,
        expected: Option<&BTreeSet<EventNumber>>,
    ) -> Result<(), String> {
        let replica = &self.replicas[&node];
        let own = self.oracle.alive(&replica.received_of(key));
        let shown = replica.shown(key);
        let expected = expected.unwrap_or(&own);
        if shown == *expected {
            return Ok(());
        }
        Err(format!(
            "vnode {node} shows {shown:?} of key {key}, expected {expected:?}"
        ))
    }

    fn at(&mut self, node: u64) -> &mut TrackedVnode {
        self.replicas
            .get_mut(&node)
            .expect("the node was drawn from this map")
    }

    fn any(&mut self) -> u64 {
        let nodes: Vec<u64> = self.replicas.keys().copied().collect();
        nodes[self.rng.usize(..nodes.len())]
    }

    fn others(&self, node: u64) -> Vec<u64> {
        self.replicas
            .keys()
            .copied()
            .filter(|&other| other != node)
            .collect()
    }

    pub(crate) fn next_id(&mut self) -> u64 {
        self.next += 1;
        self.next
    }
}

const STEPS: usize = 300;
/// The number of keys.
const KEYS: Key = 4;
