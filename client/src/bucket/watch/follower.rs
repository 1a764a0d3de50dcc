//! Follows one partition of the ring: sends the polls that a [`WatchFollower`] asks for, and hands
//! each page to the watch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedRwLockReadGuard, mpsc, oneshot};

use super::changes::{Changes, Event, Raw};
use super::checkpoint::Checkpoint;
use super::large_maps::LargeMaps;
use super::plan::{Plan, is_final};
use super::strong_reads::StrongReads;
use crate::call::PollPool;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use ring::NodeId;
use wire::{
    FailureCode, FollowerStep, PollFailure, WatchEvent, WatchFollower, WatchRequest, WatchScope,
    WatchStart,
};

/// A batch, and the channel that says when the program is done with it.
pub(super) struct Delivery {
    pub(super) changes: Changes<Raw>,
    pub(super) acknowledge: oneshot::Sender<Saving>,
}

/// Held while the cursor of an acknowledged batch is saved.
pub(super) type Saving = OwnedRwLockReadGuard<()>;

pub(super) type Sender = mpsc::UnboundedSender<Result<Delivery, Error>>;

pub(super) struct Follower {
    plan: Arc<Plan>,
    partition: u32,
    pool: Arc<PollPool>,
    sender: Sender,
    strong: StrongReads,
    large_maps: LargeMaps,
    /// Until when polls insist at each lagging owner, because no other owner has served them.
    insistence: BTreeMap<NodeId, Duration>,
}

impl Follower {
    pub(super) fn new(plan: Arc<Plan>, partition: u32, sender: Sender) -> Result<Self, Error> {
        Ok(Self {
            pool: plan.options.target.client.poll_pool()?,
            plan,
            partition,
            sender,
            strong: StrongReads::default(),
            large_maps: LargeMaps::default(),
            insistence: BTreeMap::new(),
        })
    }

    /// Runs until the watch is dropped, or an error ends it.
    pub(super) async fn run(mut self, start: WatchStart) {
        if let Err(error) = self.follow(start).await {
            self.sender.send(Err(error)).ok();
        }
    }

    async fn follow(&mut self, mut start: WatchStart) -> Result<(), Error> {
        let plan = Arc::clone(&self.plan);
        let mut checkpoint = Checkpoint::load(&plan, self.partition, &mut start).await?;
        let mut is_from_now = start == WatchStart::Now;
        let mut machine = WatchFollower::new(start, plan.quorum, plan.options.keep);
        loop {
            let permit = if machine.is_caught_up() {
                plan.pace().await;
                None
            } else {
                plan.backlog.acquire().await.ok()
            };
            let (step, error) = self.ask_owners(&mut machine).await;
            let error = || error.unwrap_or_else(|| Error::local(ErrorKind::Unavailable, BEHIND));
            let events = match step {
                FollowerStep::Deliver { events, is_first } => {
                    self.convert(events, is_first, machine.is_caught_up())
                        .await?
                }
                FollowerStep::Poll(_) | FollowerStep::Repeat => continue,
                // This is no outage, and a program that gave up now would never get its reset.
                FollowerStep::Pause if machine.awaits_reset() => {
                    drop(permit);
                    plan.handle_success(self.partition);
                    plan.options.target.client.refresh_if_due(None).await;
                    tokio::time::sleep(PAUSE_BEFORE_RESET).await;
                    continue;
                }
                FollowerStep::Pause => {
                    drop(permit);
                    plan.handle_failure(self.partition, error()).await;
                    continue;
                }
                FollowerStep::End => return Err(error()),
            };
            plan.handle_success(self.partition);
            let changes = self.batch(&machine, events);
            let cursor = changes.cursor.clone();
            // The next start would skip what is written from here on. The first page has no events.
            if let Some(checkpoint) = &mut checkpoint
                && std::mem::take(&mut is_from_now)
            {
                checkpoint.save(&plan, cursor.clone()).await?;
            }
            let Some(saving) = deliver(&self.sender, changes).await else {
                return Ok(());
            };
            drop(permit);
            if let Some(checkpoint) = &mut checkpoint {
                checkpoint.save(&plan, cursor).await?;
            }
            drop(saving);
        }
    }

    /// Runs a round of polls. Returns how it has ended, and the error that matters most.
    async fn ask_owners(&mut self, machine: &mut WatchFollower) -> (FollowerStep, Option<Error>) {
        let KeyTarget { client, bucket, .. } = &self.plan.options.target;
        let owners = client.owners_to_poll(bucket, self.partition);
        let mut last = None;
        let mut ending = None;
        let mut lagging = Vec::new();
        self.insistence
            .retain(|_, until| client.clock().now() < *until);
        let mut step = machine.begin_round(client.clock().now(), owners.clone());
        while let FollowerStep::Poll(owner) = step {
            let insists = self.insistence.contains_key(&owner);
            let result = client
                .poll(&self.pool, owner, &owners, self.request(machine), insists)
                .await;
            let result = result.map_err(|error| {
                if error.code() == Some(&FailureCode::LAGGING) {
                    lagging.push(owner);
                }
                let failure = classify(&error);
                match failure {
                    PollFailure::Final => ending = Some(error),
                    PollFailure::Unconfirmed | PollFailure::Transient => last = Some(error),
                }
                failure
            });
            step = machine.handle_poll(client.clock().now(), result);
        }
        if step == FollowerStep::Pause {
            let until = client.clock().now() + INSISTENCE;
            self.insistence
                .extend(lagging.into_iter().map(|owner| (owner, until)));
        }
        (step, ending.or(last))
    }

    fn request(&self, machine: &WatchFollower) -> WatchRequest {
        let options = &self.plan.options;
        WatchRequest {
            bucket: options.target.bucket.clone(),
            scope: options
                .scope
                .clone()
                .unwrap_or(WatchScope::Partition(self.partition)),
            start: machine.start().clone(),
            r: options.r,
            keep_ms: u64::try_from(options.keep.as_millis()).unwrap_or(u64::MAX),
            wait_ms: machine.wait_ms(),
            timeout_ms: 0,
        }
    }

    /// Returns the events of a page as a program sees them.
    async fn convert(
        &mut self,
        page: Vec<WatchEvent>,
        is_first: bool,
        is_caught_up: bool,
    ) -> Result<Vec<Event<Raw>>, Error> {
        if is_first {
            self.strong = StrongReads::default();
        }
        let mut events = Vec::new();
        let mut candidates = Vec::new();
        for event in page {
            match Event::of(&self.plan.options.target.bucket, event) {
                Ok(event) => events.push(event),
                Err(key) => candidates.push(key),
            }
        }
        events.extend(
            self.strong
                .read(&self.plan, self.partition, candidates)
                .await?,
        );
        let first = match (&self.plan.options.scope, events.first()) {
            _ if !is_first => None,
            (Some(WatchScope::Key(key)), None) if is_caught_up => {
                Some(Event::Removed { key: key.clone() })
            }
            (Some(WatchScope::Key(key)), None | Some(Event::PartChanged { .. })) => {
                Some(Event::Cleared { key: key.clone() })
            }
            (Some(WatchScope::Key(_)), Some(_)) => None,
            _ => Some(Event::Reset),
        };
        events.splice(..0, first);
        if self.plan.options.reads_large_maps {
            return self
                .large_maps
                .read(&self.plan, self.partition, events)
                .await;
        }
        Ok(events)
    }

    fn batch(&self, machine: &WatchFollower, events: Vec<Event<Raw>>) -> Changes<Raw> {
        let options = &self.plan.options;
        let partition = self.partition;
        if *machine.start() == WatchStart::Snapshot {
            let bucket = &options.target.bucket;
            tracing::warn!(bucket, partition, "a watch starts again with a snapshot");
        }
        Changes {
            partition,
            events,
            cursor: options.cursor_text(partition, machine.start()),
            is_caught_up: machine.is_caught_up(),
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.pool
            .handle_departure(self.plan.options.target.client.clock().now());
    }
}

/// Hands a batch to the watch, and waits until the program is done with it.
pub(super) async fn deliver(sender: &Sender, changes: Changes<Raw>) -> Option<Saving> {
    let (acknowledge, acknowledged) = oneshot::channel();
    let delivery = Delivery {
        changes,
        acknowledge,
    };
    sender.send(Ok(delivery)).ok()?;
    acknowledged.await.ok()
}

fn classify(error: &Error) -> PollFailure {
    let is_dropped = error.code() == Some(&FailureCode::DROPPED_BUCKET);
    match error.kind() {
        // The owner may not have heard of the bucket yet.
        ErrorKind::UnknownBucket if !is_dropped => PollFailure::Transient,
        ErrorKind::QuorumNotReached => PollFailure::Unconfirmed,
        _ if is_final(error) => PollFailure::Final,
        _ => PollFailure::Transient,
    }
}

/// Short compared with the seconds that a watch waits for lagging owners before a reset, so that
/// the owners are polled many times first.
const PAUSE_BEFORE_RESET: Duration = Duration::from_millis(250);
/// How long polls insist at a lagging owner. When this time ends, the watch loses a round to
/// refusals if all owners still lag; a longer time keeps loading an owner that has to catch up.
const INSISTENCE: Duration = Duration::from_secs(30);
const BEHIND: &str = "no owner has everything that this watch has seen; the watch continues when \
    an owner has caught up, or starts again with a snapshot";
