//! Operators, in runs with the full stack. They send the requests of the command `starling` to any
//! running node: they create buckets, grant and revoke rights, drain nodes, and give roles to nodes
//! or remove them.

use std::collections::BTreeSet;

use super::N;
use super::api::encode;
use super::control::Asker;
use super::queue::{Instant, SECOND};
use super::regions::{nodes_in, region_of};
use super::simulation::{SimEvent, Simulation, Step};
use crate::invariants::Observation;
use protocol::access::Requester;
use protocol::api::Accepted;
use protocol::cluster::ClusterState;
use ring::{NodeId, NodeRole, ReplicaCount, RingState};
use wire::{
    AcceptedHarm, AccessChange, AccessRequest, CreateBucket, Grant, Kind, Request, Response, Right,
    RingRequest, Role, RoleChange, Siblings,
};

/// A request of an operator that waits for its response.
#[derive(Debug)]
pub(crate) enum Command {
    CreateBucket {
        name: String,
        /// The nodes that owned data when it was asked.
        owners: BTreeSet<NodeId>,
        asked_at: Instant,
    },
    /// The creation of a bucket whose decided record the node has. It needs no other node.
    ConfirmBucket,
    /// The operator applies the plan next, accepting this harm.
    Stage(Box<ClusterState>, AcceptedHarm),
    /// A change of the bucket in `drops`.
    Scratch {
        is_drop: bool,
    },
    Apply,
    Drain(bool),
    /// The state after a change of the access rules.
    Access(Box<ClusterState>),
}

impl Simulation {
    /// An operator creates a bucket at a node, changes a rule, or drains it for some seconds.
    pub(crate) fn operate(&mut self, node: usize) {
        if self.chance(0.25) {
            return self.set_drained(node, true);
        }
        if self.chance(0.3) {
            return self.change_rule(node);
        }
        // There are few names, so that creations are repeated and meet each other.
        let name = format!("extra{}", self.random.u32(..6));
        let request = Request::CreateBucket(CreateBucket {
            name: name.clone(),
            kind: [Kind::Value, Kind::Set][usize::from(self.chance(0.2))],
            n: ReplicaCount::DEFAULT.into(),
            siblings: Siblings::default(),
            sloppy: false,
            settings: Vec::new(),
        });
        let asked_at = self.queue.now();
        self.command(node, &request, |state| {
            let known = state.buckets.of_name(&name);
            if known.is_some_and(|record| record.is_decided) {
                return Command::ConfirmBucket;
            }
            let owners = state.ring.iter().flat_map(RingState::participants);
            Command::CreateBucket {
                name,
                owners: owners.collect(),
                asked_at,
            }
        });
    }

    /// Grants or revokes one of a few rights that overlap, so that concurrent changes meet.
    fn change_rule(&mut self, node: usize) {
        let pattern = ["*", "extra*", "extra1"][self.random.usize(..3)];
        let grant = Grant {
            client: "shop".to_owned(),
            rights: vec![Right::Read],
            buckets: vec![pattern.parse().expect("a valid pattern")],
        };
        let change = match self.chance(0.5) {
            true => AccessChange::Grant(grant),
            false => AccessChange::Revoke(grant),
        };
        let request = Request::Access(AccessRequest::Change(change));
        self.command(node, &request, |state| {
            Command::Access(Box::new(state.clone()))
        });
    }

    pub(crate) fn set_drained(&mut self, node: usize, drains: bool) {
        self.command(node, &Request::Drain(drains), |_| Command::Drain(drains));
    }

    /// An operator gives a node another role, or decides to remove it.
    pub(crate) fn change_role(&mut self) {
        let Some((by, state)) = self.choose_asked_node() else {
            return;
        };
        let mut roles = state.ring.map(|it| it.roles().clone()).unwrap_or_default();
        roles.join(&state.plan.staged(&roles));
        let is_leaving = |id| self.removing.is_some_and(|it| self.nodes[it].id == id);
        let owners = roles
            .iter()
            .filter(|(id, role)| role.may_own() && !is_leaving(*id));
        let owners: Vec<usize> = owners.map(|(id, _)| self.index_of(id)).collect();
        let (chosen, choice) = (self.random.usize(..self.nodes.len()), self.random.u32(..10));
        if let Some(changes) = self.change_region(chosen, &roles) {
            return self.stage(by, changes, AcceptedHarm::default());
        }
        let neighbours = nodes_in(&self.plan, region_of(&self.plan, chosen));
        let has_spare = owners.iter().filter(|it| neighbours.contains(it)).count() > N;
        let id = self.nodes[chosen].id;
        let may_own = roles.role(id).is_some_and(NodeRole::may_own);
        if self.removing == Some(chosen) || (may_own && !has_spare && choice < 8) {
            return;
        }
        let (node, zone) = (id.0, None);
        let change = match choice {
            0..6 if may_own => RoleChange::Leave { node },
            6 | 7 if may_own && self.removing.is_none() => return self.decide_removal(chosen),
            _ => {
                let weight = Some(if choice < 6 {
                    100
                } else {
                    self.random.u32(50..300)
                });
                RoleChange::Join { node, weight, zone }
            }
        };
        self.stage(by, vec![change], AcceptedHarm::default());
    }

    /// An operator wants to get rid of a node. It may be down for good, cut off, or running.
    fn decide_removal(&mut self, node: usize) {
        if !self.may_lose_votes(node) {
            return;
        }
        self.removing = Some(node);
        match self.random.u32(..5) {
            0 | 1 => {
                self.note_removed(node);
                self.stop(node);
                for other in (0..self.nodes.len()).filter(|other| *other != node) {
                    let delay = self.up_to(SECOND);
                    self.schedule_reachability(other, delay, node, false);
                }
            }
            2 | 3 => self.isolate(node),
            _ => {}
        }
        let delay = self.up_to(5 * SECOND);
        self.queue.after(delay, SimEvent::RemovalIsChecked);
    }

    /// The operator asks for the removal until it is done: a node that was asked may have refused,
    /// or failed before it told the others.
    pub(crate) fn check_removal(&mut self) {
        self.queue.after(3 * SECOND, SimEvent::RemovalIsChecked);
        let (Some(node), Some((by, state))) = (self.removing, self.choose_asked_node()) else {
            return;
        };
        let id = self.nodes[node].id;
        let roles = state.ring.map(|it| it.roles().clone()).unwrap_or_default();
        let is_retiring = state.plan.retiring(&roles).role(id).is_some();
        let is_handing_over = is_retiring && !self.is_removed(node);
        if !roles.is_removed(id) && !is_handing_over {
            let accepted = AcceptedHarm {
                data_loss: !self.plan.has_strong_keys,
                fewer_copies: true,
            };
            self.stage(by, vec![RoleChange::Remove { node: id.0 }], accepted);
        }
    }

    /// Returns an error while a node is still to be removed.
    pub(crate) fn is_removal_done(&self) -> Result<(), String> {
        let Some(removed) = self.removing else {
            return Ok(());
        };
        let knows = |node: usize| self.rings[node].ring.is_removed(self.nodes[removed].id);
        match (0..self.nodes.len()).find(|&node| node != removed && !knows(node)) {
            Some(node) => Err(format!("node {node} has not removed node {removed}")),
            None => Ok(()),
        }
    }

    /// Returns a running node that stays in the cluster, and its state.
    fn choose_asked_node(&mut self) -> Option<(usize, ClusterState)> {
        let first = self.random.usize(..self.nodes.len());
        let nodes = (first..self.nodes.len()).chain(0..first);
        let mut staying = nodes.filter(|node| self.removing != Some(*node));
        staying.find_map(|node| Some((node, self.stack(node)?.control.state()?.clone())))
    }

    fn stage(&mut self, node: usize, changes: Vec<RoleChange>, accepted: AcceptedHarm) {
        let request = Request::Ring(RingRequest::Stage(changes));
        self.command(node, &request, |state| {
            Command::Stage(Box::new(state.clone()), accepted)
        });
    }

    /// Sends a request to a node. `command` gets the state that the node has right after it.
    pub(super) fn command(
        &mut self,
        node: usize,
        request: &Request,
        command: impl FnOnce(&ClusterState) -> Command,
    ) {
        let (now, ticket) = (self.queue.now(), self.next_number());
        if self.nodes[node].paused_until > now {
            return;
        }
        self.trace.note(now, format_args!("n{node}: {request:?}"));
        self.drive(node, |stack, now| {
            let (role, key) = (Role::Admin("operator".to_owned()), None);
            let admin = Requester { role, key };
            if let Accepted::Task(task) = stack.api.accept(now, &admin, &encode(request)) {
                stack.control.handle_task(now, ticket, &admin, task);
                let state = stack.control.state().expect("the API has checked that");
                stack.askers.insert(ticket, Asker::Operator(command(state)));
            }
        });
    }

    /// Handles the answer to an operator. `None` if it describes the node.
    pub(crate) fn end_command(&mut self, node: usize, ticket: u64, response: Option<&Response>) {
        let asker = self
            .stack_mut(node)
            .and_then(|it| it.askers.remove(&ticket));
        let Some(Asker::Operator(command)) = asker else {
            return;
        };
        if let Some(Response::Failed(failure)) = response {
            let (now, message) = (self.queue.now(), &failure.message);
            self.trace.say(now, format_args!("n{node}: {message}"));
            return self.coverage.count("the command of an operator failed");
        }
        match command {
            Command::CreateBucket {
                name,
                owners,
                asked_at,
            } => self.observe_bucket(node, &name, owners, asked_at),
            Command::Stage(state, accepted) => {
                self.observe_acknowledged(node, &state);
                let delay = self.up_to(SECOND / 10);
                self.schedule_step(node, delay, Step::ApplyPlan(accepted));
            }
            Command::Scratch { is_drop } => {
                self.coverage.add("a bucket was dropped", is_drop.into())
            }
            Command::Apply => self.coverage.count("a role was changed"),
            Command::Drain(true) => {
                self.coverage.count("a node was drained");
                let delay = self.up_to(3 * SECOND);
                self.schedule_step(node, delay, Step::EndDrain);
            }
            Command::Drain(false) | Command::ConfirmBucket => {}
            Command::Access(state) => {
                self.coverage.count("an access rule was changed");
                let here = self.nodes[node].id.0;
                if let Some(Response::Confirmed(done)) = response
                    && !done.unconfirmed.contains(&here)
                {
                    self.observe_acknowledged(node, &state);
                }
            }
        }
    }

    pub(crate) fn apply_plan(&mut self, node: usize, accepted: AcceptedHarm) {
        let request = Request::Ring(RingRequest::ApplyAccepting(accepted));
        self.command(node, &request, |_| Command::Apply);
    }

    fn observe_bucket(
        &mut self,
        node: usize,
        name: &str,
        owners: BTreeSet<NodeId>,
        asked_at: Instant,
    ) {
        self.coverage.count("a bucket was acknowledged");
        let holds = |id: &&NodeId| {
            let node = &self.nodes[self.index_of(**id)];
            let mut stored = node.state_file.iter();
            // A disk that was replaced since may have held it.
            node.disk_since >= asked_at || stored.any(|it| it.state.buckets.of_name(name).is_some())
        };
        let check = |owners: BTreeSet<NodeId>| {
            let acknowledged = Observation::BucketAcknowledged {
                name,
                owners: owners.len(),
                holders: owners.iter().filter(holds).count(),
            };
            Self::check(&self.ledger, &acknowledged)
        };
        // The decision itself may have ended a change of the ring, and with it some owners' part.
        let state = self.stack(node).and_then(|stack| stack.control.state());
        let ring = state.and_then(|state| state.ring.as_ref());
        let owners_now = ring.map(RingState::participants).unwrap_or_default();
        let checked = check(owners).or_else(|_| check(owners_now));
        self.violation = self.violation.take().or(checked.err());
    }
}
