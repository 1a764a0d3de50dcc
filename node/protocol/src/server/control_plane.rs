//! What only the first shard has: the control machine, the requests that wait for it, and the work
//! for the whole node that goes on beside it.

use std::time::Duration;

use rustc_hash::FxHashMap;
use xxhash_rust::xxh3::xxh3_64;

use super::clients::WaitingClient;
use super::report::Purpose;
use super::{
    Caller, Client, Effect, Health, Inquiry, NodeReply, NodeRequest, Notice, RequestKind, Server,
    Statistics,
};
use crate::base::storage::Source;
use crate::mutants::mutant;
use crate::node::shards::Shard;
use crate::service::api::{ClientApi, NodeTask};
use crate::service::cluster::ClusterRequest;
use crate::service::control::{self, Control, LayoutJob, MadeLayout, Update};
use crate::service::restores::{RestoreCensus, RestoreFindings, RestoreJob};
use crate::service::sizes::{BucketSizes, SizeGauge, SizeSurvey};
use common::health::StartUp;
use common::time::{Moment, Time};
use ring::NodeId;
use wire::Response;

#[derive(Debug)]
pub(super) struct ControlPlane<C, P> {
    pub(super) control: Control,
    /// It has had an input since it last had no effect. Asking it costs more than a get may.
    may_have_effects: bool,
    /// Its timeout since then.
    timeout: Option<Time>,
    /// Who waits for its answer, by ticket.
    clients: FxHashMap<u64, WaitingClient<C>>,
    peers: FxHashMap<u64, P>,
    /// The oldest ring that an operation in another shard may have begun with. `None` without them.
    ring_of_others: Option<u64>,
    pub(super) health: Health,
    /// With the time of its next review. `None` once the node has waited for its peers.
    start_up: Option<(StartUp, Time)>,
    /// `None` while a job has it.
    size_gauge: Option<SizeGauge>,
    restores: RestoreCensus,
}

/// Work that takes too long for the thread of a server.
#[derive(Debug)]
pub enum Job {
    /// Makes the next layout of a change of the ring.
    Layout(LayoutJob),
    /// Estimates the sizes of buckets.
    Sizes(SizeJob),
    /// Looks for unfinished restores.
    Restores(RestoreJob),
}

/// The next step of the gauge of sizes, which may wait for the disk.
#[derive(Debug)]
pub struct SizeJob {
    gauge: SizeGauge,
    survey: SizeSurvey,
}

/// The result of a [`Job`].
#[derive(Debug)]
pub enum FinishedJob {
    /// The layout.
    Layout(Box<MadeLayout>),
    /// The gauge, and its estimates unless the store could not be read.
    Sizes(SizeGauge, Option<BucketSizes>),
    /// Which buckets have an unfinished restore.
    Restores(RestoreFindings),
}

impl SizeJob {
    /// Takes the step.
    pub fn run(mut self, source: &dyn Source) -> FinishedJob {
        let sizes = self.gauge.measure(&self.survey, source).ok();
        FinishedJob::Sizes(self.gauge, sizes)
    }
}

impl<C: Client, P> ControlPlane<C, P> {
    pub(super) fn new(now: Time, control: Control, shard: Shard) -> Self {
        Self {
            control,
            may_have_effects: true,
            timeout: None,
            clients: FxHashMap::default(),
            peers: FxHashMap::default(),
            ring_of_others: (shard.count() > 1).then_some(0),
            health: Health::at_start(),
            start_up: Some((StartUp::new(now), now)),
            size_gauge: Some(SizeGauge::default()),
            restores: RestoreCensus::default(),
        }
    }

    pub(super) fn begin_task(
        &mut self,
        now: Moment,
        ticket: u64,
        task: NodeTask,
        waiter: WaitingClient<C>,
    ) {
        self.drive(|control| control.handle_task(now, ticket, waiter.client.requester(), task));
        self.clients.insert(ticket, waiter);
    }

    pub(super) fn begin_request(
        &mut self,
        now: Moment,
        ticket: u64,
        from: NodeId,
        request: ClusterRequest,
        reply_to: P,
    ) {
        self.drive(|control| control.handle_request(now, ticket, from, request));
        self.peers.insert(ticket, reply_to);
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.timeout.into_iter().chain(self.next_review()).min()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.clients.is_empty() && self.peers.is_empty()
    }

    /// Finds out what the node still waits for after its start. Returns whether that has changed.
    pub(super) fn review_start_up(&mut self, now: Time, statistics: &Statistics) -> bool {
        let Some((start_up, _)) = self.start_up.as_ref().filter(|_| statistics.vnodes > 0) else {
            return false;
        };
        let peers = self.control.peers_at_start(now, &statistics.peers_ahead);
        let obstacle = start_up.obstacle(now, peers);
        self.start_up.take_if(|_| obstacle.is_none());
        let has_changed = self.health.start_up != obstacle;
        self.health.start_up = obstacle;
        has_changed
    }

    /// Returns the next step of the gauge, if a bucket has a limit and the last step has ended.
    pub(super) fn next_size_job(&mut self, now: Moment, statistics: &Statistics) -> Option<Job> {
        let filled = statistics.each.iter().filter(|vnode| !vnode.is_catching_up);
        let filled = filled.map(|vnode| vnode.id);
        let survey = SizeSurvey::of(self.control.state()?, filled, now.wall_ms)?;
        let gauge = self.size_gauge.take()?;
        Some(Job::Sizes(SizeJob { gauge, survey }))
    }

    /// Returns the next step of the search for unfinished restores, if the last step has ended.
    pub(super) fn next_restore_job(&mut self, now: Moment, api: &ClientApi) -> Option<Job> {
        let buckets = &self.control.state()?.buckets;
        let job = (self.restores).next_job(buckets, |bucket| api.own_notes(bucket), now.wall_ms);
        job.map(Job::Restores)
    }

    fn drive<T>(&mut self, input: impl FnOnce(&mut Control) -> T) -> T {
        self.may_have_effects = true;
        input(&mut self.control)
    }

    fn next_review(&self) -> Option<Time> {
        let (_, at) = self.start_up.as_ref()?;
        self.control.state().map(|_| *at)
    }
}

impl<C: Client, P> Server<C, P> {
    /// Returns the control machine, if this is the first shard.
    pub fn control(&self) -> Option<&Control> {
        Some(&self.control_plane.as_ref()?.control)
    }

    /// Returns the buckets with an unfinished restore, among those whose notes this node owns.
    pub fn restoring_buckets(&self) -> Vec<String> {
        let Some(plane) = &self.control_plane else {
            return Vec::new();
        };
        let state = plane.control.state();
        let buckets = state.into_iter().flat_map(|state| state.buckets.iter());
        let restoring = buckets.filter(|bucket| plane.restores.is_unfinished(bucket));
        restoring.map(|bucket| bucket.name.clone()).collect()
    }

    /// Hands the control machine an input that needs no answer, such as gossip or the end of a
    /// write of its state. Several of them may come before the effects are carried out.
    pub fn with_control<T>(&mut self, input: impl FnOnce(&mut Control) -> T) -> Option<T> {
        Some(self.control_plane.as_mut()?.drive(input))
    }

    /// Sets the least [`Server::current_ring`] that another shard has reported.
    pub fn set_ring_of_others(&mut self, number: Option<u64>) {
        if let Some(plane) = &mut self.control_plane {
            plane.ring_of_others = number;
        }
    }

    /// Handles the result of a [`Job`].
    pub fn handle_job(&mut self, now: Moment, job: FinishedJob) {
        let Some(plane) = &mut self.control_plane else {
            return;
        };
        match job {
            FinishedJob::Layout(made) => plane.drive(|control| control.handle_layout(now, *made)),
            FinishedJob::Restores(findings) => plane.restores.handle_findings(findings),
            FinishedJob::Sizes(gauge, sizes) => {
                plane.size_gauge = Some(gauge);
                mutant!(SizesUnpublished => return);
                if let Some(sizes) = sizes {
                    self.publish(Update::BucketSizes(sizes));
                }
            }
        }
    }

    pub(super) fn poll_control(&mut self, now: Moment) -> Option<control::Effect> {
        let plane = self.control_plane.as_mut()?;
        if !plane.may_have_effects {
            return None;
        }
        let effect = plane.control.poll_effect(now);
        if effect.is_none() {
            plane.may_have_effects = false;
            plane.timeout = plane.control.poll_timeout();
        }
        effect
    }

    pub(super) fn handle_control_timeout(&mut self, now: Moment) {
        let Some(plane) = &mut self.control_plane else {
            return;
        };
        plane.drive(|control| control.handle_timeout(now));
        // Nothing announces new statistics.
        if plane.next_review().is_some_and(|at| at <= now.time)
            && let Some((_, at)) = &mut plane.start_up
        {
            *at = now.time.after(REVIEW_START_UP_EVERY);
            self.measure(Purpose::StartUp);
        }
    }

    /// Tells the control machine if all shards work by the ring that it waits for. Returns whether
    /// they do.
    pub(super) fn confirm_ring(&mut self, now: Moment) -> bool {
        let Some(plane) = &mut self.control_plane else {
            return false;
        };
        let ring = plane.control.awaited_ring().filter(|&ring| {
            self.coordinator.are_operations_current()
                && plane.ring_of_others.is_none_or(|others| others == ring)
        });
        ring.map(|ring| plane.drive(|control| control.handle_operations_current(now, ring)))
            .is_some()
    }

    pub(super) fn handle_control_effect(&mut self, now: Moment, effect: control::Effect) {
        match effect {
            control::Effect::Update(update) => self.publish(update),
            control::Effect::Submit(input) => self.submit(now, input),
            control::Effect::Persist { number, bytes } => {
                self.emit(Effect::Persist { number, bytes });
            }
            control::Effect::Call {
                peers,
                call,
                request,
            } => self.call_all(peers, Caller::Control(call), NodeRequest::Cluster(request)),
            control::Effect::Survey { peers, number } => {
                self.call_all(peers, Caller::Survey(number), NodeRequest::Report);
                self.measure(Purpose::Survey(number));
            }
            control::Effect::Gossip(transmit) => self.emit(Effect::Gossip(transmit)),
            control::Effect::Reply { ticket, reply } => {
                let plane = self.control_plane.as_mut();
                if let Some(to) = plane.and_then(|plane| plane.peers.remove(&ticket)) {
                    let reply = NodeReply::Cluster(reply);
                    self.emit(Effect::Reply { to, reply });
                }
            }
            control::Effect::Respond { ticket, response } => {
                self.finish_task(now.time, ticket, response);
            }
            control::Effect::Describe { ticket, subject } => {
                self.measure(Purpose::Describe(ticket, subject));
            }
            control::Effect::MakeLayout(job) => self.emit(Effect::Run(Job::Layout(job))),
            control::Effect::Notice(notice) => self.show(notice),
        }
    }

    pub(super) fn finish_task(&mut self, now: Time, ticket: u64, mut response: Response) {
        let plane = self.control_plane.as_mut();
        if let Some(waiter) = plane.and_then(|plane| plane.clients.remove(&ticket)) {
            if let Response::Forming(forming) = &mut response {
                self.map_digest = self.map_digest.or_else(|| self.hash_map());
                forming.map_digest = self.map_digest;
                forming.shards = self.shards;
            }
            self.api.conceal(waiter.client.requester(), &mut response);
            self.respond(now, waiter, RequestKind::Cluster, response);
        }
    }

    /// The access rules count too, because they hide buckets from the map of a client.
    fn hash_map(&self) -> Option<u64> {
        let state = self.control()?.state()?;
        let shown = (self.api.topology().ok()?, &state.access, state.gate);
        Some(xxh3_64(&wire::encode_own(&shown)))
    }

    /// Changes what the readiness depends on, and shows the result.
    pub(super) fn change_health(&mut self, change: impl FnOnce(&mut Health)) {
        if let Some(plane) = &mut self.control_plane {
            change(&mut plane.health);
            let health = plane.health.clone();
            self.emit(Effect::Notice(Notice::Health(health)));
        }
    }

    /// Applies an update, and passes it on.
    pub(super) fn publish(&mut self, update: Update) {
        self.handle_update(&update);
        if let Update::Obstacle(obstacle) = &update {
            self.change_health(|health| health.obstacle.clone_from(obstacle));
        } else if let Update::Hello { peer, .. } = update
            && let Some(plane) = &mut self.control_plane
            && let Some((start_up, review_at)) = &mut plane.start_up
        {
            start_up.handle_hello(peer);
            *review_at = Time::default();
        }
        self.emit(Effect::Update(update));
    }

    fn show(&mut self, notice: control::Notice) {
        if let control::Notice::OwnState(state) = notice {
            self.change_health(|health| health.state = state);
        } else if let control::Notice::Members { members, .. } = &notice {
            let names = members
                .iter()
                .map(|member| (member.id, member.name.clone()));
            self.change_health(|health| health.names = names.collect());
            // This notice comes once a second.
            self.measure(Purpose::Jobs);
        }
        self.emit(Effect::Notice(Notice::Control(notice)));
    }

    fn call_all(&mut self, peers: Vec<NodeId>, caller: Caller, request: NodeRequest) {
        let calls = peers.into_iter().map(|peer| (peer, caller)).collect();
        self.emit(Effect::Call { calls, request });
    }

    fn measure(&mut self, purpose: Purpose<P>) {
        self.emit(Effect::Measure(Inquiry(purpose)));
    }
}

/// Each review takes a measurement, and the end of the start-up is noticed up to this much late. A
/// longer interval would slow down every step of a rolling restart.
const REVIEW_START_UP_EVERY: Duration = Duration::from_millis(100);
