//! Operators. They send the requests of the command `starling` to any running node: they create and
//! change buckets, drain nodes, and give roles to nodes or remove them. Some of their commands are
//! wrong, and some race with each other.

use std::collections::BTreeSet;
use std::time::Duration;

use super::buckets::{bucket_of, creation};
use super::features::Feature;
use super::queue::{Instant, SECOND};
use super::regions::{nodes_in, region_of};
use super::requests::encode;
use super::simulation::{SimEvent, Simulation, Step};
use crate::client::operator;
use crate::invariants::Observation;
use protocol::cluster::{BucketProperties, ClusterState, Gate};
use protocol::server::Handled;
use protocol::vnode::Vnode;
use ring::{BucketId, NodeId, NodeRole, ReplicaCount, RingState};
use wire::{
    AcceptedHarm, BucketChange, BucketSetting, Durability, Kind, Request, Response, RingRequest,
    RoleChange, Shape,
};

/// A request of an operator that waits for its response.
#[derive(Debug)]
pub(crate) enum Command {
    CreateBucket {
        name: String,
        properties: BucketProperties,
        /// The ring when the command was sent. `None` if the node already had the decided record,
        /// and so needs no other node.
        ring: Option<Box<RingState>>,
        asked_at: Instant,
    },
    /// A change of a default, with its number in the ledger.
    SetDefault(usize),
    /// The declaration of a shape for the bucket with this name.
    DeclareShape(String, Shape),
    /// A deletion that needs the owners, with the generations that existed before it.
    Delete {
        generations: Vec<BucketId>,
    },
    /// The operator applies the plan next, accepting this harm.
    Stage(Box<ClusterState>, AcceptedHarm),
    Apply,
    Drain(bool),
    /// A change of the access rules.
    Access {
        /// The node's state right after the change.
        state: Box<ClusterState>,
        /// When the change was requested, if it revokes the rights of the guest.
        revoked: Option<Instant>,
    },
    /// The probe with this number.
    Probe(usize),
    /// A command whose answer is not checked.
    Unchecked,
}

impl Simulation {
    /// An operator sends a command to a node, and sometimes another one does so at the same moment.
    pub(crate) fn operate(&mut self, node: usize) {
        // Few names are in use at a time, so that commands repeat and collide.
        let name = format!(
            "extra{}",
            self.queue.now() / (4 * SECOND) + self.random.u64(..3)
        );
        let choice = self.random.u32(..10);
        let other = self.another_node(node);
        let nodes = [node, other];
        for &node in &nodes[..1 + usize::from(self.chance(0.7))] {
            match choice {
                0 => self.set_drained(node, true),
                1 => self.make_mistake(node),
                2..6 => self.create_bucket(node, name.clone()),
                9 => self.declare_shape(node, name.clone()),
                _ => self.set_default(node, name.clone()),
            }
        }
    }

    fn create_bucket(&mut self, node: usize, name: String) {
        let kind = [Kind::Value, Kind::Map][self.random.usize(..2)];
        let n = ReplicaCount::new(self.random.u8(1..=3)).ok();
        // In runs with strong buckets the operator accepts no loss, so no node may hold an only
        // copy.
        let is_safe = |n: &ReplicaCount| u8::from(*n) > 1 || !self.plan.has_votes();
        let n = n.filter(is_safe);
        let n = n.filter(|_| self.chance(0.1)).unwrap_or(self.plan.n);
        let properties = BucketProperties::new(kind, n);
        let asked_at = self.queue.now();
        self.command(node, &creation(name.clone(), properties), |state| {
            let is_decided = state
                .buckets
                .of_name(&name)
                .is_some_and(|record| record.is_decided);
            Command::CreateBucket {
                name,
                properties,
                ring: state.ring.clone().filter(|_| !is_decided).map(Box::new),
                asked_at,
            }
        });
    }

    fn set_default(&mut self, node: usize, name: String) {
        let setting = match self.random.u32(..3) {
            0 => BucketSetting::Ttl(Some(Duration::from_secs(1 + self.next_number()))),
            1 => BucketSetting::Sloppy(self.random.bool()),
            _ if self.random.bool() => BucketSetting::Durability(Durability::Synced),
            _ => BucketSetting::Durability(Durability::Memory),
        };
        let number = self
            .ledger
            .ask_for_default(&name, setting, self.queue.now());
        let change = BucketChange::Set(vec![setting]);
        let request = Request::ChangeBucket { name, change };
        self.command(node, &request, |_| Command::SetDefault(number));
    }

    /// A program declares a field of its own, and a shared field whose type may conflict.
    fn declare_shape(&mut self, node: usize, name: String) {
        let shared = ["integer", "number", "counter"][self.random.usize(..3)];
        let own = self.next_number();
        let json = format!(r#"{{"own{own}": "text", "shared": "{shared}"}}"#);
        let shape = json.parse().expect("the JSON is a shape");
        let request = Request::ChangeBucket {
            name: name.clone(),
            change: BucketChange::UniteShape(json),
        };
        self.command(node, &request, |_| Command::DeclareShape(name, shape));
    }

    /// Sends a command that must be refused, or must do no harm.
    fn make_mistake(&mut self, node: usize) {
        let (kind, n) = self.plan.buckets[0];
        let stage = |change| Request::Ring(RingRequest::Stage(vec![change]));
        let request = match self.random.u32(..6) {
            0 => creation("no name".to_owned(), BucketProperties::new(kind, n)),
            1 => Request::ChangeBucket {
                name: bucket_of(kind),
                change: BucketChange::Set(vec![BucketSetting::W(Some(9))]),
            },
            2 => stage(RoleChange::Remove { node: 99 }),
            3 => Request::Ring(RingRequest::Revert),
            4 => Request::Ring(RingRequest::Apply),
            _ => Request::FinishUpgrade,
        };
        self.coverage.count("an operator made a mistake");
        self.command(node, &request, |_| Command::Unchecked);
    }

    pub(crate) fn finish_upgrade(&mut self, node: usize) {
        if self.has_newest_format(node) {
            return self.coverage.count("an upgrade was finished under faults");
        }
        self.command(node, &Request::FinishUpgrade, |_| Command::Unchecked);
    }

    fn has_newest_format(&self, node: usize) -> bool {
        self.state_of(node)
            .is_some_and(|state| state.gate.format == Gate::SUPPORTED)
    }

    pub(crate) fn set_drained(&mut self, node: usize, drains: bool) {
        self.command(node, &Request::Drain(drains), |_| Command::Drain(drains));
    }

    /// An operator gives a node another role, or decides to remove it.
    pub(crate) fn change_role(&mut self) {
        let Some((by, state)) = self.choose_asked_node() else {
            return;
        };
        let mut roles = state
            .ring
            .map(|ring| ring.roles().clone())
            .unwrap_or_default();
        roles.join(&state.plan.staged(&roles));
        let is_leaving = |id| self.removing.is_some_and(|node| self.nodes[node].id == id);
        let owners = roles
            .iter()
            .filter(|(id, role)| role.may_own() && !is_leaving(*id));
        let owners: Vec<usize> = owners.map(|(id, _)| self.index_of(id)).collect();
        let chosen = self.random.usize(..self.nodes.len());
        let choice = self.random.u32(..10);
        if let Some(changes) = self.change_region(chosen, &roles) {
            return self.stage(by, changes, AcceptedHarm::default());
        }
        let neighbours = nodes_in(&self.plan, region_of(&self.plan, chosen));
        let has_spare = owners
            .iter()
            .filter(|owner| neighbours.contains(owner))
            .count()
            > self.plan.widest();
        let id = self.nodes[chosen].id;
        let may_own = roles.role(id).is_some_and(NodeRole::may_own);
        if self.removing == Some(chosen) || (may_own && !has_spare && choice < 8) {
            return;
        }
        let node = id.0;
        let zone = None;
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
        if !self.may_lose_disk(node) {
            return;
        }
        self.removing = Some(node);
        // In runs with strong buckets the operator accepts no loss. So the node must stay up to
        // hand over if it has the only copy of some keys, or if owners would wait for it for ever,
        // for example to end their catch-up.
        let has_only_copies = self.plan.buckets.iter().any(|&(_, n)| u8::from(n) == 1);
        let mut others = (self.nodes.iter().enumerate()).filter(|&(other, _)| other != node);
        let is_awaited = others.any(|(_, other)| {
            let mut vnodes = other.process.iter().flat_map(|it| it.manager.vnodes());
            vnodes.any(Vnode::is_catching_up)
        });
        let is_needed = self.plan.has_votes()
            && (has_only_copies || is_awaited || self.plan.has(Feature::LongPatience));
        match self.random.u32(..5) {
            0 | 1 if !is_needed => {
                self.note_removed(node);
                self.stop(node);
                for other in (0..self.nodes.len()).filter(|other| *other != node) {
                    let delay = self.up_to(SECOND);
                    self.schedule_reachability(other, delay, node, false);
                }
            }
            2 | 3 => self.isolate(&[node], 8 * SECOND),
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
        let mut roles = state
            .ring
            .map(|ring| ring.roles().clone())
            .unwrap_or_default();
        let is_retiring = state.plan.retiring(&roles).role(id).is_some();
        let is_handing_over = is_retiring && !self.is_removed(node);
        if !roles.is_removed(id) && !is_handing_over {
            let accepted = AcceptedHarm {
                data_loss: !self.plan.has_votes(),
                fewer_copies: true,
            };
            let mut changes = vec![RoleChange::Remove { node: id.0 }];
            // A node with an old disk may have hidden that all others were told to leave. The
            // cluster refuses to remove its last owner, and advises a join.
            roles.join(&state.plan.staged(&roles));
            if roles
                .iter()
                .all(|(other, role)| other == id || !role.may_own())
            {
                changes.push(RoleChange::Join {
                    node: self.nodes[by].id.0,
                    weight: Some(100),
                    zone: None,
                });
            }
            self.stage(by, changes, accepted);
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
        staying.find_map(|node| Some((node, self.state_of(node)?.clone())))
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
        let now = self.queue.now();
        let ticket = self.next_number();
        if self.nodes[node].paused_until > now || self.nodes[node].is_foreign {
            return;
        }
        self.trace.note(now, format_args!("n{node}: {request:?}"));
        let handled = self.hand_to_server(node, ticket, (operator(), None), &encode(request));
        self.drive(node, |stack, _| {
            if handled == Some(Handled::Task) {
                let state = stack.control().state().expect("the API has checked that");
                stack.commands.insert(ticket, command(state));
            }
        });
    }

    /// Handles the answer to an operator.
    pub(crate) fn end_command(&mut self, node: usize, ticket: u64, response: &Response) {
        let command = (self.stack_mut(node)).and_then(|stack| stack.commands.remove(&ticket));
        let command = command.unwrap_or(Command::Unchecked);
        if let Command::Probe(index) = command {
            return self.end_probe(index, Some(response));
        }
        if let Response::Failed(failure) = response {
            let now = self.queue.now();
            let message = &failure.message;
            self.trace.say(now, format_args!("n{node}: {message}"));
            return self.coverage.count("the command of an operator failed");
        }
        match command {
            Command::CreateBucket {
                name,
                properties,
                ring,
                asked_at,
            } => {
                self.coverage.count("a bucket was acknowledged");
                if let Some(ring) = ring {
                    self.observe_bucket(node, &name, *ring, asked_at);
                }
                self.ledger.created.push((name, properties));
            }
            Command::SetDefault(number) => {
                self.coverage.count("a default was changed");
                self.ledger.defaults[number].acknowledged = Some(self.queue.now());
            }
            Command::DeclareShape(name, shape) => self.ledger.shapes.push((name, shape)),
            Command::Stage(state, accepted) => {
                self.observe_acknowledged(node, &state);
                let delay = self.up_to(SECOND / 10);
                self.schedule_step(node, delay, Step::ApplyPlan(accepted));
            }
            Command::Delete { generations } => {
                self.coverage.count("a bucket was dropped");
                for generation in generations {
                    let deleted = self.ledger.deleted.entry(generation);
                    deleted.or_insert(self.queue.now());
                }
            }
            Command::Apply => {
                self.coverage.count("a role was changed");
                if self.has_faults() && self.chance(0.2) {
                    let delay = self.up_to(SECOND);
                    self.schedule_step(node, delay, Step::PauseRing);
                }
            }
            Command::Drain(true) => {
                self.coverage.count("a node was drained");
                let delay = self.up_to(3 * SECOND);
                self.schedule_step(node, delay, Step::EndDrain);
            }
            Command::Access { state, revoked } => {
                if let Response::Confirmed(done) = response {
                    self.end_change_of_rules(node, &state, revoked, done);
                }
            }
            Command::Drain(false) | Command::Probe(_) | Command::Unchecked => {}
        }
    }

    pub(crate) fn pause_ring(&mut self, node: usize) {
        self.coverage.count("a change of the ring was paused");
        self.set_paused(node, true);
        self.queue.after(3 * SECOND, SimEvent::PauseIsChecked);
    }

    /// The operator keeps checking, because the only node that knows of the pause may be down.
    pub(crate) fn check_pause(&mut self) {
        self.queue.after(3 * SECOND, SimEvent::PauseIsChecked);
        if let Some((node, state)) = self.choose_asked_node()
            && state.plan.transfers().is_paused
        {
            self.set_paused(node, false);
        }
    }

    /// Accepts the loss that a node asks for, as after two lost disks.
    pub(crate) fn check_voters(&mut self) {
        self.queue.after(SECOND, SimEvent::VotersAreChecked);
        let asks = |node: &super::node::SimNode| {
            let mut vnodes = node.process.iter().flat_map(|it| it.manager.vnodes());
            vnodes.any(protocol::vnode::Vnode::lacks_voters)
        };
        if let Some(node) = self.nodes.iter().position(asks) {
            self.coverage.count("a loss was accepted");
            let request = Request::Ring(RingRequest::AcceptLoss);
            self.command(node, &request, |_| Command::Unchecked);
        }
    }

    fn set_paused(&mut self, node: usize, is_paused: bool) {
        let request = Request::Ring(RingRequest::Transfers {
            is_paused: Some(is_paused),
            bytes_per_second: None,
        });
        self.command(node, &request, |_| Command::Unchecked);
    }

    pub(crate) fn apply_plan(&mut self, node: usize, accepted: AcceptedHarm) {
        let request = Request::Ring(RingRequest::ApplyAccepting(accepted));
        self.command(node, &request, |_| Command::Apply);
    }

    fn observe_bucket(
        &mut self,
        node: usize,
        name: &str,
        mut asked_by: RingState,
        asked_at: Instant,
    ) {
        let holds = |id: &&NodeId| {
            let node = &self.nodes[self.index_of(**id)];
            let mut stored = node.state_file.iter();
            // A disk that was replaced since then may have held the bucket.
            node.disk_since >= asked_at
                || stored.any(|stored| stored.state.buckets.of_name(name).is_some())
        };
        // The decision itself may have ended a change of the ring, and so retired some owners.
        let ring = self.state_of(node).and_then(|state| state.ring.as_ref());
        let owners_now = ring.map(RingState::participants).unwrap_or_default();
        let owners = asked_by.participants();
        // The next change may have begun since, so the ring between the two counts as well.
        if let Some(ring) = ring {
            asked_by.forget_before(ring.oldest().id().min(asked_by.newest().id()));
        }
        let count = |all: BTreeSet<NodeId>| (all.iter().filter(holds).count(), all.len());
        let holders = [owners, asked_by.participants(), owners_now].map(count);
        self.ledger
            .check(&Observation::BucketAcknowledged { name, holders });
    }
}
