//! Watches: a snapshot of some keys, and then their changes.
//!
//! ```text
//!   a task for each partition (`follower`) ── one batch at a time ──> Watch ──> the program
//!                              ^──── the next call of `try_next` acknowledges it ────┘
//! ```

mod changes;
mod checkpoint;
mod follower;
mod handler;
mod large_maps;
mod mirror;
mod moved;
mod plan;
mod strong_reads;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use serde_bytes::ByteBuf;
use tokio::sync::{RwLock, mpsc, oneshot};
use tokio::task::JoinSet;

use super::handle::Bucket;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use changes::Raw;
use follower::{Delivery, Follower, Saving};
use plan::Options;
use wire::{Key, State, WatchScope};

pub use changes::{Changes, Event};
pub use mirror::{Live, Mirror, MirrorRequest};
pub use plan::Outage;
pub(super) use plan::{Outages, is_final};

/// Makes a program's value of a state, and of the version of a strong key.
pub(super) type Convert<T> = fn(&KeyTarget, State, u64) -> Result<T, Error>;

/// A snapshot of some keys, and then their changes.
///
/// ```no_run
/// use starling::Event;
///
/// # async fn run(users: starling::Bucket) -> Result<(), starling::Error> {
/// let mut watch = users.watch();
/// while let Some(changes) = watch.try_next().await? {
///     for event in changes.events() {
///         match event {
///             Event::Changed { key, value, .. } => println!("{key} is {value:?}"),
///             Event::Removed { key } => println!("{key} is gone"),
///             // A large set, list or map arrives in parts. `live` and `mirror` assemble them.
///             Event::Cleared { key } => println!("{key} is empty, and its parts follow"),
///             Event::PartChanged { key, part, value } => println!("{key}: {part:?} is {value:?}"),
///             Event::PartRemoved { key, part } => println!("{key}: {part:?} is gone"),
///             Event::Reset => println!("forget the keys of partition {}", changes.partition()),
///             other => eprintln!("not handled: {other:?}"),
///         }
///     }
/// }
/// # Ok(())
/// # }
/// ```
///
/// - Each changed key arrives at least once with its latest state. States in between may be
///   skipped.
/// - No key steps back, unless the program resumes from an older cursor.
/// - No change is skipped silently. If the owners no longer know what has changed,
///   [`Event::Reset`] and a new snapshot of that partition of the ring follow.
/// - Partitions have no common order.
/// - When the watch first [catches up](Watch::is_caught_up), it has shown every write that a
///   majority in this region had acknowledged at its start, unless [r](Watch::r) is lowered.
/// - Every snapshot begins with a reset, except that of a single key.
/// - A watch of strong keys shows only committed values, and no leases.
/// - An expiry normally arrives within about a second. In a new watch of a large bucket, after a
///   restart, or with more than about 160,000 expiring keys and elements in a shard, it can wait
///   for a background pass over all rows.
///
/// While too few owners can be reached, the watch waits ([`Watch::outage`]).
///
/// Changes come from one owner of each partition. If that owner dies, has a full disk or is cut off
/// from the others, the watch moves to another one. Before a reset, it waits up to ten seconds for
/// an owner that is down or behind. If the disks of all owners are nearly full, a new watch gets
/// its snapshot, and then waits for space.
#[must_use = "nothing is read until `try_next` is called"]
pub struct Watch<T = State> {
    options: Options,
    convert: Convert<T>,
    outages: Arc<Outages>,
    running: Option<Running>,
    has_ended: bool,
}

/// A watch that has begun.
struct Running {
    batches: mpsc::UnboundedReceiver<Result<Delivery, Error>>,
    /// Dropping the watch aborts these tasks.
    _followers: JoinSet<()>,
    /// Lets the follower of the last batch continue.
    receipt: Option<oneshot::Sender<Saving>>,
    /// The partitions whose last batch was not caught up, or that had none.
    behind: BTreeSet<u32>,
    has_partitions: bool,
    /// A follower holds a read guard until the cursor of an acknowledged batch is saved.
    saving: Arc<RwLock<()>>,
}

impl<T> Watch<T> {
    /// Returns a watch of a scope, or of the whole bucket.
    pub(super) fn new(target: KeyTarget, scope: Option<WatchScope>, convert: Convert<T>) -> Self {
        Self {
            options: Options::new(target, scope),
            convert,
            outages: Arc::default(),
            running: None,
            has_ended: false,
        }
    }

    /// Makes a watch of maps report whole keys, however large they are.
    #[doc(hidden)]
    pub fn without_parts(mut self) -> Self {
        self.options.reads_large_maps = true;
        self
    }

    /// Records the outages of this watch where another task can read them.
    pub(super) fn with_outages(mut self, outages: &Arc<Outages>) -> Self {
        self.outages = Arc::clone(outages);
        self
    }

    /// Follows only the partitions whose number leaves `worker` when divided by `workers`. Each
    /// partition has its own cursor, so the number of workers may change between two runs.
    /// Each worker then needs the cursors of all workers.
    pub fn share(mut self, worker: u32, workers: u32) -> Self {
        self.options.share = (worker, workers);
        self
    }

    /// Continues from the last [cursor](Changes::cursor) of each partition. A partition without one
    /// starts anew. An invalid cursor is reported by [`try_next`](Self::try_next).
    pub fn resume(mut self, cursors: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.options.cursors = cursors.into_iter().map(Into::into).collect();
        self
    }

    /// Works like [`resume`](Self::resume), for cursors that may have been restored from another
    /// cluster's backup. If any cursor is foreign to this watch, every partition named by the
    /// cursors gets a [reset](Event::Reset), and a snapshot follows. That includes partitions which
    /// this cluster lacks: discard their cursors after the reset.
    pub fn resume_or_reset(mut self, cursors: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.options.may_have_moved = true;
        self.resume(cursors)
    }

    /// Keeps the cursors in a bucket of registers, under the partition key `name`, and continues
    /// from those that are there. A batch counts as done when the program asks for the next one,
    /// or when its [handler](Self::for_each_concurrent) has ended.
    /// Checkpoints that were restored from another cluster give a reset of all their partitions.
    pub fn checkpoints(mut self, bucket: &Bucket, name: impl AsRef<[u8]>) -> Self {
        self.options.checkpoints = Some(bucket.target(Key::new(name, "")));
        self
    }

    /// Skips the first snapshot. Writes are sure to be reported if they begin after the watch
    /// [has caught up](Self::is_caught_up).
    pub fn from_now(mut self) -> Self {
        self.options.is_from_now = true;
        self
    }

    /// Sets how many owners must hold a state before it is shown; by default the bucket's r. With
    /// 1, a watch works with a single owner, but the loss of that one may cause a reset.
    ///
    /// With 1, a write that was shown can also be lost with its node. Save each cursor together
    /// with the data then, because resuming from an older cursor could keep the lost write.
    pub fn r(mut self, r: u8) -> Self {
        self.options.r = Some(r);
        self
    }

    /// Sets for how long the program may pause without a reset: a second to a week. The default is
    /// 24 hours for a bucket, and 10 minutes for a key or a range.
    ///
    /// A reset comes sooner if the bucket is emptied, if it changes to or from keeping only the
    /// latest sibling, or if its journal runs out of space.
    pub fn keep(mut self, keep: Duration) -> Self {
        self.options.keep = keep;
        self
    }

    /// Returns the next batch of a partition, and waits for one if need be. If the future is
    /// dropped before it is ready, nothing is lost.
    ///
    /// # Errors
    /// If the bucket does not exist or is dropped, the client may not read it, or an option or a
    /// cursor is invalid. The watch has ended then, and further calls return `None`.
    pub async fn try_next(&mut self) -> Result<Option<Changes<T>>, Error> {
        let changes = self.next_raw().await?;
        Ok(changes.map(|changes| changes.convert(&self.options.target, self.convert)))
    }

    async fn next_raw(&mut self) -> Result<Option<Changes<Raw>>, Error> {
        if self.has_ended {
            return Ok(None);
        }
        let next = self.receive().await;
        if !matches!(next, Ok(Some(_))) {
            self.has_ended = true;
            self.running = None;
        }
        next
    }

    /// Ends the watch. The last batch counts as done, and its [checkpoint](Self::checkpoints) is
    /// written. If a watch is dropped instead, the next one repeats that batch and maybe others.
    ///
    /// # Errors
    /// If the checkpoints cannot be written in time. The next watch then repeats some batches.
    pub async fn finish(self) -> Result<(), Error> {
        let Some(mut running) = self.running else {
            return Ok(());
        };
        running.acknowledge();
        let timeout = self.options.target.client.profile().default_timeout();
        let saved = tokio::time::timeout(timeout, running.saving.write()).await;
        if saved.is_err() {
            return Err(Error::local(ErrorKind::Timeout, UNSAVED));
        }
        std::iter::from_fn(|| running.batches.try_recv().ok()).try_for_each(|batch| batch.map(drop))
    }

    /// Returns whether the last batch of every partition was [caught up](Changes::is_caught_up).
    pub fn is_caught_up(&self) -> bool {
        self.running
            .as_ref()
            .is_some_and(|running| running.behind.is_empty())
    }

    /// Returns the longest present outage of a partition, if there is one.
    pub fn outage(&self) -> Option<Outage> {
        self.outages
            .longest(self.options.target.client.clock().now())
    }

    /// Returns the batches as a [`Stream`](futures_util::Stream), which ends after an error.
    pub fn stream(self) -> BoxStream<'static, Result<Changes<T>, Error>>
    where
        T: Send + 'static,
    {
        Box::pin(stream::try_unfold(self, async |mut watch| {
            Ok(watch.try_next().await?.map(|changes| (changes, watch)))
        }))
    }

    async fn receive(&mut self) -> Result<Option<Changes<Raw>>, Error> {
        let running = match &mut self.running {
            Some(running) => running,
            None => self
                .running
                .insert(Running::start(&self.options, &self.outages).await?),
        };
        running.acknowledge();
        let Some(Delivery {
            changes,
            acknowledge,
        }) = running.batches.recv().await.transpose()?
        else {
            // Without a partition, a worker has nothing to follow. Otherwise the runtime has ended.
            return if running.has_partitions {
                Err(task_lost())
            } else {
                Ok(None)
            };
        };
        running.receipt = Some(acknowledge);
        if changes.is_caught_up() {
            running.behind.remove(&changes.partition());
        } else {
            running.behind.insert(changes.partition());
        }
        Ok(Some(changes))
    }
}

impl Running {
    async fn start(options: &Options, outages: &Arc<Outages>) -> Result<Self, Error> {
        let (plan, starts) = options.plan(outages).await?;
        options.target.client.check_region()?;
        let moved = options.moved_partitions();
        // Each follower has one batch in it at most.
        let (sender, batches) = mpsc::unbounded_channel();
        let behind: BTreeSet<u32> = starts.keys().copied().collect();
        let own = behind.clone();
        let mut followers = Vec::new();
        for (partition, start) in starts {
            let follower = Follower::new(Arc::clone(&plan), partition, sender.clone())?;
            followers.push(follower.run(start));
        }
        let mut tasks = JoinSet::new();
        let follow = async move {
            if moved::reset_cursors(&moved, &own, &sender).await.is_none() {
                return;
            }
            match moved::reset_checkpoints(&plan, &own, &sender).await {
                Ok(()) => drop(JoinSet::from_iter(followers).join_all().await),
                Err(error) => drop(sender.send(Err(error))),
            }
        };
        tasks.spawn_on(follow, options.target.client.runtime());
        Ok(Self {
            batches,
            _followers: tasks,
            receipt: None,
            has_partitions: !behind.is_empty(),
            behind,
            saving: Arc::default(),
        })
    }

    /// Tells the follower of the last batch that the program is done with it.
    fn acknowledge(&mut self) {
        let receipt = self.receipt.take();
        self.acknowledge_batch(receipt);
    }

    fn acknowledge_batch(&self, receipt: Option<oneshot::Sender<Saving>>) {
        let saving = Arc::clone(&self.saving).try_read_owned();
        if let Some((follower, saving)) = receipt.zip(saving.ok()) {
            // A follower that has ended says why through the channel.
            follower.send(saving).ok();
        }
    }
}

impl<T> fmt::Debug for Watch<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("bucket", &self.options.target.bucket)
            .finish_non_exhaustive()
    }
}

/// Returns the scope of a range of sort keys.
pub(super) fn watched_range<K: AsRef<[u8]>>(
    partition_key: &[u8],
    sort_keys: &impl RangeBounds<K>,
) -> WatchScope {
    let at = |key: &K| key.as_ref().to_vec();
    let after = |key: &K| [key.as_ref(), &[0]].concat();
    let from = match sort_keys.start_bound() {
        Bound::Included(key) => at(key),
        Bound::Excluded(key) => after(key),
        Bound::Unbounded => Vec::new(),
    };
    let to = match sort_keys.end_bound() {
        Bound::Included(key) => Some(after(key)),
        Bound::Excluded(key) => Some(at(key)),
        Bound::Unbounded => None,
    };
    WatchScope::Range {
        from: Key::new(partition_key, from),
        to: to.map(ByteBuf::from),
    }
}

/// Defines the methods that start watches, for a handle whose keys have values of one type.
macro_rules! watch_methods {
    ($value:ty, $convert:expr, $($bucket:ident).*) => {
        /// Follows all keys of the bucket.
        pub fn watch(&self) -> $crate::Watch<$value> {
            $crate::Watch::new(self$(.$bucket)*.target(""), None, $convert)
        }

        /// Follows one key. It starts with [`Changed`](crate::Event::Changed) or
        /// [`Removed`](crate::Event::Removed), and has no [`Reset`](crate::Event::Reset).
        pub fn watch_key(&self, key: impl Into<wire::Key>) -> $crate::Watch<$value> {
            let scope = wire::WatchScope::Key(key.into());
            $crate::Watch::new(self$(.$bucket)*.target(""), Some(scope), $convert)
        }

        /// Follows the keys with one partition key in a range of sort keys; `""..` for all.
        pub fn watch_range<K: AsRef<[u8]>>(
            &self,
            partition_key: impl AsRef<[u8]>,
            sort_keys: impl std::ops::RangeBounds<K>,
        ) -> $crate::Watch<$value> {
            let scope = $crate::bucket::watch::watched_range(partition_key.as_ref(), &sort_keys);
            $crate::Watch::new(self$(.$bucket)*.target(""), Some(scope), $convert)
        }

        /// Keeps a copy of the bucket in memory.
        pub fn mirror(&self) -> $crate::MirrorRequest<$value> {
            $crate::MirrorRequest::new(self.watch(), |mirror| mirror)
        }

        /// Keeps a copy of one key in memory.
        pub fn live(
            &self,
            key: impl Into<wire::Key>,
        ) -> $crate::MirrorRequest<$value, $crate::Live<$value>> {
            let key = key.into();
            let watch = self.watch_key(&key);
            $crate::MirrorRequest::new(watch, |mirror| $crate::Live::new(mirror, key))
        }
    };
}
pub(super) use watch_methods;

pub(super) fn task_lost() -> Error {
    let message = "the runtime that connected this client has ended, so the watch gets no more \
        changes: connect a new client";
    Error::local(ErrorKind::Setup, message)
}

const UNSAVED: &str = "the checkpoints were not written in time; the next watch repeats some \
                       batches: check the bucket of the checkpoints";
