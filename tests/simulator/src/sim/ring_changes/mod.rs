//! Changes of the ring, in runs whose plan has them. Operators give roles to nodes, remove some,
//! and the nodes change their owners under load, with all other faults.
//!
//! Each node drives its own [`RingFollower`], as a real one does. What nodes agree on and how far
//! they are travels between them in messages that can be lost, and is lost with what was not
//! stored.

mod operators;

use std::collections::{BTreeMap, BTreeSet};

use crate::sim::network::SimMessage;
use crate::sim::queue::{MS, SECOND};
use crate::sim::simulation::{Simulation, Step};
use crdt::Dot;
use protocol::cluster::{RingEffect, RingFollower, RingView};
use protocol::replica::Input;
use ring::change::{Mark, Phase, Progress};
use ring::{ClusterId, NodeId, ReplicaCount, Ring, RingState, VnodeId};

/// What each node has said of itself, with the number of the statement.
pub(crate) type Marks = BTreeMap<NodeId, (u64, Option<Mark>)>;

/// What a node knows of the ring.
#[derive(Debug)]
pub(crate) struct NodeRing {
    pub(crate) state: RingState,
    marks: Marks,
    follower: RingFollower,
    pub(crate) ring: Ring,
    /// What is on the disk.
    stored: (RingState, Progress),
    /// The node was removed. Its process may live on.
    pub(crate) is_removed: bool,
    /// The events that the node had acknowledged when it began to leave a vnode.
    leaving: BTreeMap<VnodeId, Vec<Dot>>,
}

impl NodeRing {
    pub(crate) fn new(node: NodeId, ring: &Ring) -> Self {
        let state = RingState::new(ring.layout().clone());
        let progress = Progress::done(ring.layout().id());
        Self {
            marks: Marks::new(),
            follower: RingFollower::new(node, progress),
            ring: ring.clone(),
            stored: (state.clone(), progress),
            state,
            is_removed: false,
            leaving: BTreeMap::new(),
        }
    }

    /// Says of the node how far it is.
    fn say(&mut self, id: NodeId) {
        let mark = self.follower.progress().mark;
        let own = self.marks.entry(id).or_default();
        *own = (own.0 + 1, mark);
    }
}

impl Simulation {
    /// Begins a process with what its disk knows of the ring. A new disk knows nothing, so the node
    /// learns the ring of another one.
    pub(crate) fn start_ring(&mut self, node: usize) {
        let id = self.nodes[node].id;
        let here = &mut self.rings[node];
        here.state = here.stored.0.clone();
        here.follower = RingFollower::new(id, here.stored.1);
        here.leaving.clear();
        here.say(id);
        self.follow_ring(node);
        let first = self.up_to(300 * MS);
        self.schedule_step(node, first, Step::TellRing);
    }

    /// Forgets what a node has stored of the ring, because its disk is replaced by an empty one.
    pub(crate) fn wipe_ring(&mut self, node: usize) {
        let others = (0..self.rings.len()).filter(|other| *other != node);
        let living: Vec<usize> = others.filter(|o| !self.rings[*o].is_removed).collect();
        if !living.is_empty() {
            let other = living[self.random.usize(..living.len())];
            let state = self.rings[other].state.clone();
            self.rings[node].stored = (state, Progress::default());
        }
    }

    /// Carries out what a node's follower wants.
    pub(crate) fn follow_ring(&mut self, node: usize) {
        while let Some(effect) = self.next_ring_effect(node) {
            let now = self.queue.now();
            self.trace
                .say(now, format_args!("n{node} ring: {}", summary(&effect)));
            match effect {
                RingEffect::Use { ring, coordinates } => self.use_ring(node, *ring, coordinates),
                RingEffect::Work(phase) => {
                    if let Phase::Leave(_) = phase {
                        self.note_leaving(node);
                    }
                    self.submit_input(node, Input::Phase(phase));
                }
                RingEffect::Store(_) => {
                    let delay = self.up_to(20 * MS);
                    self.schedule_step(node, delay, Step::StoreRing);
                }
                RingEffect::Forget(layout) => {
                    self.coverage.count("a change of owners ended");
                    self.rings[node].state.forget_before(layout);
                }
            }
        }
    }

    fn next_ring_effect(&mut self, node: usize) -> Option<RingEffect> {
        let process = self.nodes[node].process.as_ref()?;
        let are_operations_current = process.coordinator.are_operations_current();
        let here = &mut self.rings[node];
        let marks = &here.marks;
        let mark_of = |id: NodeId| marks.get(&id).and_then(|(_, mark)| *mark);
        here.follower.poll(RingView {
            cluster: CLUSTER,
            state: &here.state,
            mark_of: &mark_of,
            are_operations_current,
        })
    }

    /// What a node has to tell the others is on its disk.
    pub(crate) fn store_ring(&mut self, node: usize) {
        let id = self.nodes[node].id;
        let here = &mut self.rings[node];
        here.stored = (here.state.clone(), here.follower.to_store());
        here.follower.handle_stored();
        here.say(id);
        self.follow_ring(node);
    }

    /// The replica of a node has done the work of a phase.
    pub(crate) fn finish_phase(&mut self, node: usize, phase: Phase) {
        self.rings[node].follower.handle_done(phase);
        self.follow_ring(node);
    }

    /// Tells the others what a node knows, and makes the next layout if it is its turn.
    pub(crate) fn tell_ring(&mut self, node: usize) {
        self.make_layout(node);
        self.follow_ring(node);
        for to in (0..self.nodes.len()).filter(|to| *to != node) {
            let is_cut = self.cuts.get(&(node, to)).is_some_and(|&cuts| cuts > 0);
            if is_cut || self.loses_message() || self.chance(0.4) {
                continue;
            }
            let here = &self.rings[node];
            let message = SimMessage::Ring {
                to,
                state: Box::new(here.state.clone()),
                marks: here.marks.clone(),
            };
            self.dispatch(message);
        }
        let next = 50 * MS + self.up_to(300 * MS);
        self.schedule_step(node, next, Step::TellRing);
    }

    /// Joins what another node has told of the ring.
    pub(crate) fn learn_ring(&mut self, node: usize, state: &RingState, marks: Marks) {
        if self.nodes[node].process.is_none() || self.nodes[node].paused_until > self.queue.now() {
            return;
        }
        let here = &mut self.rings[node];
        here.state.join(state);
        let id = self.nodes[node].id;
        for (about, mark) in marks.into_iter().filter(|(about, _)| *about != id) {
            let known = here.marks.entry(about).or_default();
            if mark.0 > known.0 {
                *known = mark;
            }
        }
        self.follow_ring(node);
    }

    fn make_layout(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else {
            return;
        };
        let here = &self.rings[node];
        let mark_of = |id: NodeId| here.marks.get(&id).and_then(|(_, mark)| *mark);
        let view = RingView {
            cluster: CLUSTER,
            state: &here.state,
            mark_of: &mark_of,
            are_operations_current: true,
        };
        let id = self.nodes[node].id;
        let is_up = |other: NodeId| other == id || process.coordinator.is_reachable(other);
        let counts = [ReplicaCount::DEFAULT];
        if here.follower.makes_next_layout(view, is_up)
            && let Ok(layout) = here.state.next_layout(&counts, 1)
            && here.state.can_follow(&layout, is_up)
        {
            self.coverage.count("a layout was made");
            self.rings[node].state.add(layout);
        }
    }

    /// Hands a ring to the machines of a node.
    fn use_ring(&mut self, node: usize, ring: Ring, coordinates: bool) {
        let (id, counts) = (self.nodes[node].id, [ReplicaCount::DEFAULT]);
        let before = std::mem::replace(&mut self.rings[node].ring, ring.clone());
        let (had, has) = (before.vnodes_of(id, &counts), ring.vnodes_of(id, &counts));
        let now = self.queue.now();
        for vnode in had.symmetric_difference(&has) {
            let change = if had.contains(vnode) {
                "leaves"
            } else {
                "gets"
            };
            self.trace
                .say(now, format_args!("n{node} {change} {vnode}"));
        }
        for vnode in had.difference(&has) {
            self.coverage.count("a vnode was left");
            self.hand_over(node, *vnode, &ring);
        }
        for vnode in has.difference(&had) {
            self.coverage.count("a vnode got a new owner");
            self.ledger.new_disks.insert(node);
            self.ledger.get_vnode(node, *vnode, now);
        }
        let is_removed = ring.is_removed(id);
        if let Some(process) = &mut self.nodes[node].process {
            let routes = (coordinates && !is_removed).then(|| ring.clone());
            process.coordinator.set_ring(routes);
        }
        if !is_removed {
            let (ring, counts) = (Box::new(ring), counts.to_vec());
            self.submit_input(node, Input::Topology { ring, counts });
        }
    }

    /// Notes what a node has acknowledged of the vnodes that it is about to leave.
    fn note_leaving(&mut self, node: usize) {
        let (id, counts) = (self.nodes[node].id, [ReplicaCount::DEFAULT]);
        let ring = self.rings[node].ring.clone();
        let kept: BTreeSet<VnodeId> = ring.newest().vnodes_of(id, &counts).collect();
        let left = ring.vnodes_of(id, &counts).into_iter();
        for vnode in left.filter(|vnode| !kept.contains(vnode)) {
            let process = self.nodes[node].process.as_ref();
            let clock = process.and_then(|process| process.replica.vnode(vnode));
            let Some(clock) = clock.map(|vnode| vnode.clock().clone()) else {
                continue;
            };
            let held = self.ledger.promised_of(node, vnode).into_iter();
            let held = held.filter(|dot| clock.contains(*dot)).collect();
            self.rings[node].leaving.insert(vnode, held);
            // The others may trim without this node before it knows that it has left.
            self.ledger.new_disks.insert(node);
        }
    }

    /// A node leaves a vnode. From now on the new owners are bound by what it had acknowledged when
    /// it began to leave.
    fn hand_over(&mut self, node: usize, vnode: VnodeId, ring: &Ring) {
        let now = self.queue.now();
        self.ledger.leave_vnode(node, vnode);
        let held = self.rings[node].leaving.remove(&vnode).unwrap_or_default();
        // The next change may have begun: its new owners hold nothing yet.
        let owners = ring.owners(vnode.n, vnode.partition);
        let owners = owners.iter().flat_map(|list| list.iter());
        for owner in owners.filter(|owner| !ring.is_removed(*owner)) {
            let owner = self.index_of(owner);
            let disk_since = self.nodes[owner].disk_since;
            let is_new_disk = disk_since > 0 && disk_since + STALE_REPORTS > now;
            if !is_new_disk && !self.rings[owner].is_removed {
                self.ledger.promise_all(&held, owner, now);
            }
        }
    }

    /// Returns why the ring is not at rest, if it is not.
    pub(crate) fn ring_is_at_rest(&self) -> Result<(), String> {
        let rings = self.rings.iter().enumerate();
        for (node, here) in rings.filter(|(_, ring)| !ring.is_removed) {
            let (state, follower) = (&here.state, &here.follower);
            let newest = state.newest().id();
            if !state.is_single() || state.wants_change() || follower.is_storing() {
                let waiting = follower.waiting();
                return Err(format!("node {node} still changes the ring: {waiting:?}"));
            }
            if follower.progress() != Progress::done(newest) {
                return Err(format!("node {node} has not followed {newest} to the end"));
            }
        }
        let mut states = self.rings.iter().filter(|ring| !ring.is_removed);
        let first = states.next().map(|ring| ring.state.newest().id());
        if states.any(|ring| Some(ring.state.newest().id()) != first) {
            return Err("the nodes know different layouts".to_owned());
        }
        Ok(())
    }

    /// Returns the nodes that reads of a key ask, as some node sees it.
    pub(crate) fn readable_owners(&mut self, vnode: VnodeId) -> Vec<usize> {
        let node = self.random.usize(..self.rings.len());
        let owners = self.rings[node].ring.owners(vnode.n, vnode.partition);
        let owners = owners.iter().flat_map(|list| list.iter());
        owners.map(|owner| self.index_of(owner)).collect()
    }
}

fn summary(effect: &RingEffect) -> String {
    match effect {
        RingEffect::Use { ring, coordinates } => {
            let (reads, newest) = (ring.layout().id(), ring.newest().id());
            format!("reads {reads}, newest {newest}, coordinates {coordinates}")
        }
        other => format!("{other:?}"),
    }
}

/// The cluster of all runs.
pub(crate) const CLUSTER: ClusterId = ClusterId(0x5eed);
/// How long after a disk was replaced other nodes may still act on what the old disk contained.
const STALE_REPORTS: u64 = 12 * SECOND;
