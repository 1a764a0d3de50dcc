//! Follows one partition of the ring: polls its owners, and hands each page to the watch.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedRwLockReadGuard, mpsc, oneshot};

use super::changes::{Changes, Event, Raw};
use super::checkpoint::Checkpoint;
use super::plan::{Plan, is_final};
use super::strong_reads::StrongReads;
use crate::call::PollLane;
use crate::error::{Error, ErrorKind};
use wire::{
    FailureCode, MAX_WAIT_MS, ResetRule, WatchPage, WatchRequest, WatchResponse, WatchScope,
    WatchStart,
};

/// A batch, and the channel that says when the program is done with it.
pub(super) struct Delivery {
    pub(super) changes: Changes<Raw>,
    pub(super) acknowledge: oneshot::Sender<Saving>,
}

/// Held while the cursor of an acknowledged batch is saved.
pub(super) type Saving = OwnedRwLockReadGuard<()>;

type Sender = mpsc::UnboundedSender<Result<Delivery, Error>>;

pub(super) struct Follower {
    plan: Arc<Plan>,
    partition: u32,
    lane: Arc<PollLane>,
    sender: Sender,
    start: WatchStart,
    is_caught_up: bool,
    rule: ResetRule,
    strong: StrongReads,
}

/// How a round of polls has ended.
enum Round {
    Page(WatchPage),
    Interrupted,
    /// No owner will continue the cursor.
    Lost,
    /// No owner continues it now.
    Failed(Error),
}

impl Follower {
    pub(super) fn new(
        plan: Arc<Plan>,
        partition: u32,
        start: WatchStart,
        sender: Sender,
    ) -> Result<Self, Error> {
        Ok(Self {
            lane: plan.options.target.client.poll_lane()?,
            plan,
            partition,
            sender,
            start,
            is_caught_up: false,
            rule: ResetRule::default(),
            strong: StrongReads::default(),
        })
    }

    /// Runs until the watch is dropped, or an error ends it.
    pub(super) async fn run(mut self) {
        if let Err(error) = self.follow().await {
            self.sender.send(Err(error)).ok();
        }
    }

    async fn follow(&mut self) -> Result<(), Error> {
        let plan = Arc::clone(&self.plan);
        let mut checkpoint = Checkpoint::load(&plan, self.partition, &mut self.start).await?;
        loop {
            let permit = if self.is_caught_up {
                plan.pace().await;
                None
            } else {
                plan.backlog.acquire().await.ok()
            };
            let events = match self.ask_owners().await? {
                Round::Page(page) => self.take(page).await?,
                Round::Interrupted => continue,
                Round::Lost => {
                    tracing::warn!(
                        bucket = plan.options.target.bucket,
                        self.partition,
                        "a watch starts again with a snapshot"
                    );
                    (self.start, self.is_caught_up) = (WatchStart::Snapshot, false);
                    Vec::new()
                }
                Round::Failed(error) => {
                    drop(permit);
                    // The next poll does not wait, so that the end of the outage is known at once.
                    self.is_caught_up = false;
                    plan.handle_failure(self.partition, error).await;
                    continue;
                }
            };
            plan.handle_success(self.partition);
            self.rule = ResetRule::default();
            let cursor = plan.options.cursor_text(self.partition, &self.start);
            let Some(saving) = self.deliver(events, cursor.clone()).await else {
                return Ok(());
            };
            drop(permit);
            if let Some(checkpoint) = &mut checkpoint {
                checkpoint.save(&plan, cursor).await?;
            }
            drop(saving);
        }
    }

    /// Asks one owner after the other until one continues the cursor.
    async fn ask_owners(&mut self) -> Result<Round, Error> {
        let target = &self.plan.options.target;
        let owners = target.client.owners_to_poll(&target.bucket, self.partition);
        let (mut last, mut ending) = (None, None);
        for &owner in &owners {
            match target.client.poll(&self.lane, owner, self.request()).await {
                Ok(WatchResponse::Page(page)) => return Ok(Round::Page(page)),
                Ok(WatchResponse::Interrupted) => return Ok(Round::Interrupted),
                Ok(answer) => self.rule.handle_answer(&answer),
                Err(error) if ends_watch(&error) => ending = Some(error),
                Err(error) => {
                    if error.kind() == ErrorKind::QuorumNotReached {
                        self.rule.handle_unconfirmed();
                    }
                    last = Some(error);
                }
            }
        }
        ending.map_or(Ok(()), Err)?;
        let now = target.client.clock().now();
        if self
            .rule
            .is_lost(now, owners.len(), self.plan.quorum.into())
        {
            return Ok(Round::Lost);
        }
        let behind = || Error::local(ErrorKind::Unavailable, BEHIND);
        Ok(Round::Failed(last.unwrap_or_else(behind)))
    }

    fn request(&self) -> WatchRequest {
        let options = &self.plan.options;
        WatchRequest {
            bucket: options.target.bucket.clone(),
            scope: options
                .scope
                .clone()
                .unwrap_or(WatchScope::Partition(self.partition)),
            start: self.start.clone(),
            r: options.r,
            keep_ms: u64::try_from(options.keep.as_millis()).unwrap_or(u64::MAX),
            wait_ms: if self.is_caught_up {
                wait_ms(options.keep)
            } else {
                0
            },
            timeout_ms: 0,
        }
    }

    /// Moves behind a page, and returns its events.
    async fn take(&mut self, page: WatchPage) -> Result<Vec<Event<Raw>>, Error> {
        let is_first = self.start == WatchStart::Snapshot;
        if is_first {
            self.strong = StrongReads::default();
        }
        let (mut events, mut candidates) = (Vec::new(), Vec::new());
        for event in page.events {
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
        (self.start, self.is_caught_up) = (WatchStart::Cursor(page.cursor), page.is_caught_up);
        let first = match (&self.plan.options.scope, events.first()) {
            _ if !is_first => None,
            (Some(WatchScope::Key(key)), None) if page.is_caught_up => {
                Some(Event::Removed { key: key.clone() })
            }
            (Some(WatchScope::Key(key)), None | Some(Event::PartChanged { .. })) => {
                Some(Event::Cleared { key: key.clone() })
            }
            (Some(WatchScope::Key(_)), Some(_)) => None,
            _ => Some(Event::Reset),
        };
        events.splice(..0, first);
        Ok(events)
    }

    /// Hands a batch to the watch, and waits until the program is done with it.
    async fn deliver(&self, events: Vec<Event<Raw>>, cursor: String) -> Option<Saving> {
        let (partition, is_caught_up) = (self.partition, self.is_caught_up);
        let changes = Changes {
            partition,
            events,
            cursor,
            is_caught_up,
        };
        let (acknowledge, acknowledged) = oneshot::channel();
        self.sender
            .send(Ok(Delivery {
                changes,
                acknowledge,
            }))
            .ok()?;
        acknowledged.await.ok()
    }
}

/// Returns how long a poll waits. It renews the cursor long before that is too old.
fn wait_ms(keep: Duration) -> u32 {
    u32::try_from(keep.as_millis() / 8).map_or(MAX_WAIT_MS, |ms| ms.min(MAX_WAIT_MS))
}

/// An owner that does not know the bucket may not have heard of it yet.
fn ends_watch(error: &Error) -> bool {
    is_final(error)
        && (error.kind() != ErrorKind::UnknownBucket
            || error.code() == Some(&FailureCode::DROPPED_BUCKET))
}

const BEHIND: &str = "no owner has all that this watch was shown; it goes on when one has caught \
                      up, or starts again with a snapshot";
