//! The task behind a live page: it scans again whenever the page may have changed.
//!
//! The watch reports a change once a majority of the owners holds it, and each scan asks a
//! majority. So a scan sees every change that was reported before it, and the watch reports every
//! later one. Scans share a session, which keeps them from stepping back.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::page::Page;
use crate::bucket::Bucket;
use crate::bucket::watch::{Changes, Outages, Watch, is_final, task_lost};
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, SessionState};
use crate::operations::Scan;
use wire::{Kind, Scope};

/// The latest page, or the error that has ended the task.
pub(super) type Latest = Result<Page, Error>;

pub(super) struct Tracker {
    /// The partition key, and the session of the scans.
    target: KeyTarget,
    size: u32,
    page: Page,
    watch: Watch,
    /// The r of the watch and of the scans.
    r: u8,
    watch_outages: Arc<Outages>,
    scan_outages: Arc<Outages>,
    /// When the last scan began.
    scanned_at: Duration,
    /// When to scan although the watch reports nothing. A scan can show a write that only one
    /// owner has. If that owner dies, no event takes the write back.
    recheck_at: Option<Duration>,
}

impl Tracker {
    /// Starts the watch, and scans the first page.
    pub(super) async fn load(mut target: KeyTarget, size: u32) -> Result<Self, Error> {
        check_bucket(&target).await?;
        let client = Arc::clone(&target.client);
        target
            .session
            .get_or_insert_with(|| SessionState::new(Arc::clone(&client)));
        // The owners that confirm the events of a watch are those of its region.
        target.scope = Scope::Local;
        let watch_outages = Arc::default();
        let r = majority(&target);
        let mut tracker = Self {
            watch: watch_from_now(&target, r, &watch_outages),
            target,
            size,
            page: Page::default(),
            r,
            watch_outages,
            scan_outages: Arc::default(),
            scanned_at: Duration::ZERO,
            recheck_at: None,
        };
        let timeout = client.profile().default_timeout();
        loop {
            if let Ok(first) = tokio::time::timeout(timeout / 4, next(&mut tracker.watch)).await {
                first?;
                break;
            }
            let outage = tracker.watch.outage();
            if let Some(outage) = outage.filter(|outage| outage.duration >= timeout) {
                return Err(outage.error);
            }
        }
        tracker.page = tracker.scan(timeout).await?;
        tracker.recheck_at = Some(client.clock().now() + RECHECK_AFTER);
        Ok(tracker)
    }

    pub(super) fn page(&self) -> &Page {
        &self.page
    }

    pub(super) fn outages(&self) -> [Arc<Outages>; 2] {
        [&self.watch_outages, &self.scan_outages].map(Arc::clone)
    }

    /// Runs until the page is dropped, or fails for good.
    pub(super) async fn run(mut self, sender: watch::Sender<Latest>) {
        let Err(error) = self.follow(&sender).await;
        drop(sender.send_replace(Err(error)));
    }

    async fn follow(&mut self, sender: &watch::Sender<Latest>) -> Result<Infallible, Error> {
        let clock = self.target.client.clock();
        loop {
            // The next poll collects all changes of this pause, so they share a scan.
            clock.sleep_until(self.scanned_at + SCAN_INTERVAL).await;
            let trigger = self.next_trigger().await?;
            if trigger == Trigger::Backlog {
                self.restart_watch().await?;
            }
            let page = self.scan_until_answered().await?;
            let is_settled = trigger == Trigger::Timer && self.page.steps_to(&page).is_empty();
            self.recheck_at = (!is_settled).then(|| clock.now() + RECHECK_AFTER);
            self.page = page;
            drop(sender.send_replace(Ok(self.page.clone())));
        }
    }

    async fn next_trigger(&mut self) -> Result<Trigger, Error> {
        let clock = self.target.client.clock();
        let timers = self.recheck_at.into_iter().chain(self.page.next_expiry());
        let due = timers.min().unwrap_or(Duration::MAX);
        loop {
            let changes = tokio::select! {
                changes = next(&mut self.watch) => changes?,
                () = clock.sleep_until(due) => return Ok(Trigger::Timer),
            };
            let events = changes.events();
            let mut keys = events.iter().map(|event| event.key());
            // A batch without events that is not caught up has only passed over other keys.
            if changes.must_save() || !(changes.is_caught_up() || events.is_empty()) {
                return Ok(Trigger::Backlog);
            } else if keys.any(|key| key.is_none_or(|key| self.page.covers(key))) {
                return Ok(Trigger::Change);
            }
        }
    }

    /// Replaces the watch by one that skips everything outstanding. A scan must follow.
    async fn restart_watch(&mut self) -> Result<(), Error> {
        self.r = majority(&self.target);
        // The old watch keeps the connections for polls open meanwhile.
        let mut watch = watch_from_now(&self.target, self.r, &self.watch_outages);
        next(&mut watch).await?;
        self.watch = watch;
        Ok(())
    }

    async fn scan_until_answered(&mut self) -> Result<Page, Error> {
        let client = Arc::clone(&self.target.client);
        let KeyTarget { bucket, key, .. } = &self.target;
        let partition = client.map().ring_partition(bucket, &key.partition);
        let mut timeout = client.profile().default_timeout().min(SESSION_PATIENCE);
        loop {
            // A cluster with fewer than n nodes has grown or shrunk.
            if self.r != majority(&self.target) {
                self.restart_watch().await?;
            }
            let error = match self.scan(timeout).await {
                Ok(page) => {
                    self.scan_outages.handle_success(partition);
                    return Ok(page);
                }
                Err(error) => error,
            };
            if let ErrorKind::SessionBehind | ErrorKind::SessionLost = error.kind() {
                self.target.session = Some(SessionState::new(Arc::clone(&client)));
            } else if is_final(&error) {
                return Err(error);
            }
            let outages = &self.scan_outages;
            outages.handle_failure(&client, partition, error).await;
            timeout = client.profile().default_timeout();
        }
    }

    async fn scan(&mut self, timeout: Duration) -> Result<Page, Error> {
        let clock = self.target.client.clock();
        self.scanned_at = clock.now();
        let scan = Scan::of_keys(self.target.clone(), Kind::Map, Ok).with_large_maps();
        let scan = scan.reverse().r(self.r).timeout(timeout);
        let size = self.size as usize;
        let scanned = scan.page_size(self.size).limit(size).next_page().await?;
        let scanned = scanned
            .into_iter()
            .map(|(key, answer)| (key, answer.map(|answer| (answer.node, answer.response))));
        let during = self.scanned_at..=clock.now();
        Ok(self.page.followed_by(scanned.collect(), size, &during))
    }
}

/// The reason for a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trigger {
    /// A key on the page has changed, or one that belongs there.
    Change,
    /// The watch is about to send a snapshot or many changes, which cost more than a page.
    Backlog,
    /// A document has expired, or the page is due for its recheck.
    Timer,
}

/// Refuses a bucket without documents. The client's map then also knows the bucket's n.
async fn check_bucket(target: &KeyTarget) -> Result<(), Error> {
    target.client.check_open()?;
    let bucket = target.client.find_bucket(&target.bucket).await?;
    if bucket.is_some_and(|bucket| bucket.kind != Kind::Map) {
        let message = format!(
            "bucket {} does not hold maps, so it has no documents; nothing was read: use a bucket \
             of the kind map",
            target.bucket
        );
        return Err(Error::local(ErrorKind::WrongKind, message));
    }
    Ok(())
}

/// The bucket's r would not do: with r = 1, an overlapping scan would need every owner.
fn majority(target: &KeyTarget) -> u8 {
    let map = target.client.map();
    let owners = map.owners_of(&target.bucket, &target.key.partition);
    u8::try_from(owners.len() / 2 + 1).unwrap_or(u8::MAX)
}

fn watch_from_now(target: &KeyTarget, r: u8, outages: &Arc<Outages>) -> Watch {
    let bucket = Bucket::new(Arc::clone(&target.client), target.bucket.clone());
    let watch = bucket.watch_range(&target.key.partition, ""..);
    watch.from_now().r(r).with_outages(outages)
}

async fn next(watch: &mut Watch) -> Result<Changes, Error> {
    watch.try_next().await?.ok_or_else(task_lost)
}

/// The least time between two scans, so a busy partition key costs 20 scans per second at most.
const SCAN_INTERVAL: Duration = Duration::from_millis(50);
/// Long enough for a shown write to reach the other owners, and for a burst of writes to share one
/// recheck.
const RECHECK_AFTER: Duration = Duration::from_secs(5);
/// How long a scan first waits for events that an earlier scan has seen. If their only owner has
/// died, the page stands still for this time, and then continues without them.
const SESSION_PATIENCE: Duration = Duration::from_secs(2);
