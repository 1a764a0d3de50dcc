//! Copies in memory that a watch keeps current.

mod contents;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::plan::{Outages, SHORT_KEEP};
use super::{Convert, Watch};
use crate::clock;
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};
use crate::lock::lock;
use contents::Contents;
use wire::{Key, State};

/// A request for a [`Mirror`] or a [`Live`] key. Await it to load the copy.
#[must_use = "nothing is read until it is awaited"]
pub struct MirrorRequest<T = State, M = Mirror<T>> {
    watch: Watch<T>,
    limit: usize,
    finish: Box<Finish<T, M>>,
}

type Finish<T, M> = dyn FnOnce(Mirror<T>) -> M + Send;

/// A copy of a bucket in memory. A task keeps it current until the last clone is dropped.
///
/// ```no_run
/// # async fn run(client: starling::Client) -> Result<(), starling::Error> {
/// let prices = client.typed::<u64>("prices").mirror().await?;
/// // No round trip. The result has all siblings.
/// let tea: Option<Vec<u64>> = prices.get("tea")?;
/// # Ok(())
/// # }
/// ```
///
/// Each partition of the ring moves from one state of an owner to a later one, also across a reset.
/// During an outage the copy stays readable, and [`age`](Self::age) grows.
///
/// Expired keys are hidden by the local time. After an outage of more than 10 minutes, the copy may
/// have to load a new snapshot.
pub struct Mirror<T = State> {
    shared: Arc<Shared>,
    convert: Convert<T>,
    changes: watch::Receiver<()>,
    /// Dropping the last clone aborts the task.
    task: Arc<JoinSet<()>>,
}

/// A copy of one key in memory, like a [`Mirror`].
pub struct Live<T = State> {
    mirror: Mirror<T>,
    key: Key,
}

struct Shared {
    target: KeyTarget,
    /// The error has ended the watch.
    copy: Mutex<Result<Contents, Error>>,
    outages: Arc<Outages>,
}

impl<T, M> MirrorRequest<T, M> {
    pub(in crate::bucket) fn new(
        watch: Watch<T>,
        finish: impl FnOnce(Mirror<T>) -> M + Send + 'static,
    ) -> Self {
        Self {
            watch: watch.keep(SHORT_KEEP),
            limit: DEFAULT_LIMIT,
            finish: Box::new(finish),
        }
    }

    /// Sets about how many bytes the copy may take; 64 MiB by default. Beyond that it fails.
    pub fn limit(mut self, bytes: usize) -> Self {
        self.limit = bytes;
        self
    }

    /// Sets how many owners must hold a state before it is shown, as [`Watch::r`] does.
    pub fn r(mut self, r: u8) -> Self {
        self.watch = self.watch.r(r);
        self
    }
}

impl<T: 'static, M: 'static> IntoFuture for MirrorRequest<T, M> {
    type Output = Result<M, Error>;
    type IntoFuture = OperationFuture<M>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Watch {
                options,
                convert,
                outages,
                ..
            } = self.watch;
            let target = options.target.clone();
            let mut watch: Watch = Watch {
                options,
                convert: |_, state, _| Ok(state),
                outages: Arc::clone(&outages),
                running: None,
                has_ended: false,
            };
            let copy = Mutex::new(Ok(load(&mut watch, self.limit).await?));
            let shared = Arc::new(Shared {
                target,
                copy,
                outages,
            });
            let (sender, changes) = watch::channel(());
            let mut task = JoinSet::new();
            task.spawn_on(
                keep_current(watch, Arc::clone(&shared), sender),
                shared.target.client.runtime(),
            );
            Ok((self.finish)(Mirror {
                shared,
                convert,
                changes,
                task: Arc::new(task),
            }))
        })
    }
}

/// Loads the first snapshot. Fails if a partition does so for longer than an operation may take.
async fn load(watch: &mut Watch, limit: usize) -> Result<Contents, Error> {
    let client = Arc::clone(&watch.options.target.client);
    let mut copy = Contents::new(limit);
    let timeout = client.profile().default_timeout();
    while !watch.is_caught_up() {
        if let Ok(next) = tokio::time::timeout(timeout / 4, watch.next_raw()).await {
            let Some(changes) = next? else { break };
            copy.apply(changes, client.clock().now())?;
        }
        if let Some(outage) = watch.outage().filter(|outage| outage.duration >= timeout) {
            return Err(outage.error);
        }
    }
    Ok(copy)
}

async fn keep_current(mut watch: Watch, shared: Arc<Shared>, sender: watch::Sender<()>) {
    while let Some(next) = watch.next_raw().await.transpose() {
        let mut guard = lock(&shared.copy);
        let Ok(copy) = &mut *guard else { return };
        match next.and_then(|changes| copy.apply(changes, shared.target.client.clock().now())) {
            Ok(false) => {}
            Ok(true) => sender.send_replace(()),
            Err(error) => return *guard = Err(error),
        }
    }
}

impl<T> Mirror<T> {
    /// Returns the value of a key; `None` if it does not exist or has expired.
    ///
    /// # Errors
    /// If the value cannot be decoded, or the copy has failed permanently: the size limit was
    /// exceeded, the bucket was dropped, the right to read was revoked, or the client's runtime has
    /// ended.
    pub fn get(&self, key: impl Into<Key>) -> Result<Option<T>, Error> {
        let target = KeyTarget {
            key: key.into(),
            ..self.shared.target.clone()
        };
        let partition = target
            .client
            .map()
            .ring_partition(&target.bucket, &target.key.partition);
        let raw = self.copy().as_ref().map_err(Error::clone)?.get(
            partition,
            &target.key,
            clock::wall(),
        )?;
        raw.map(|raw| (self.convert)(&target, raw.state, raw.version))
            .transpose()
    }

    /// Returns the keys that exist, in no particular order.
    ///
    /// # Errors
    /// If the copy has failed for good.
    pub fn keys(&self) -> Result<Vec<Key>, Error> {
        Ok(self
            .copy()
            .as_ref()
            .map_err(Error::clone)?
            .keys(clock::wall()))
    }

    /// Returns for how long a partition has been cut off or catching up; zero if none is. The loss
    /// of a connection takes three seconds to show.
    pub fn age(&self) -> Duration {
        let now = self.shared.target.client.clock().now();
        let behind = self
            .copy()
            .as_ref()
            .map_or(Duration::MAX, |copy| copy.behind_for(now));
        let outage = self.shared.outages.longest(now);
        outage.map_or(behind, |outage| outage.duration.max(behind))
    }

    /// Waits until the copy has changed since the last call, or since it was loaded.
    ///
    /// # Errors
    /// If the copy has failed for good.
    pub async fn changed(&mut self) -> Result<(), Error> {
        self.changes.changed().await.ok();
        self.copy().as_ref().map(drop).map_err(Error::clone)
    }

    fn copy(&self) -> MutexGuard<'_, Result<Contents, Error>> {
        let mut copy = lock(&self.shared.copy);
        // The task owns the sender, so a closed channel means that nothing updates the copy.
        if copy.is_ok() && self.changes.has_changed().is_err() {
            *copy = Err(super::task_lost());
        }
        copy
    }
}

impl<T> Live<T> {
    pub(in crate::bucket) fn new(mirror: Mirror<T>, key: Key) -> Self {
        Self { mirror, key }
    }

    /// Returns the value; `None` if the key does not exist or has expired.
    ///
    /// # Errors
    /// As for [`Mirror::get`].
    pub fn get(&self) -> Result<Option<T>, Error> {
        self.mirror.get(&self.key)
    }

    /// Returns for how long the copy has been cut off, as [`Mirror::age`] does.
    pub fn age(&self) -> Duration {
        self.mirror.age()
    }

    /// Waits until the key has changed since the last call, or since it was loaded.
    ///
    /// # Errors
    /// As for [`Mirror::changed`].
    pub async fn changed(&mut self) -> Result<(), Error> {
        self.mirror.changed().await
    }

    /// Returns the current value, and then the value after each change. A slow reader skips states.
    /// The stream ends after an error.
    pub fn stream(self) -> BoxStream<'static, Result<Option<T>, Error>>
    where
        T: 'static,
    {
        Box::pin(stream::try_unfold(
            (self, true),
            |(mut live, is_first)| async move {
                if is_first {
                    live.mirror.changes.mark_unchanged();
                } else {
                    live.changed().await?;
                }
                Ok(Some((live.get()?, (live, false))))
            },
        ))
    }
}

impl<T> Clone for Mirror<T> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            convert: self.convert,
            changes: self.changes.clone(),
            task: Arc::clone(&self.task),
        }
    }
}

impl<T> Clone for Live<T> {
    fn clone(&self) -> Self {
        Self::new(self.mirror.clone(), self.key.clone())
    }
}

impl<T, M> fmt::Debug for MirrorRequest<T, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MirrorRequest")
            .field("watch", &self.watch)
            .finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for Mirror<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mirror")
            .field("bucket", &self.shared.target.bucket)
            .finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for Live<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Live")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

const DEFAULT_LIMIT: usize = 64 << 20;
