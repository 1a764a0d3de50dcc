//! Runs commands against the cluster.
//!
//! Each key has a queue. The commands that wait in it are committed together, so a hot key takes
//! one read and one write for many of them, and the connections of one front never conflict.

mod buckets;
mod commit;
mod glob;
mod scan;

use std::collections::{BTreeMap, HashMap, VecDeque, hash_map};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tokio::sync::{Semaphore, oneshot};

use crate::commands::{Access, Call, MAY_BE_APPLIED, Plan};
use crate::metrics::Metrics;
use crate::resp::Reply;
use crate::settings::Settings;
use buckets::Database;
pub(crate) use scan::Filter;
use starling::{Client, Error, ErrorKind, FailureCode, Outcome};
use views::clock::Stopwatch;

#[derive(Debug)]
pub(crate) struct Store {
    client: Client,
    pub(crate) settings: Settings,
    pub(crate) metrics: Metrics,
    /// The databases whose buckets are known to exist.
    databases: Mutex<BTreeMap<u8, Arc<Database>>>,
    /// Held while a database is opened.
    opening: tokio::sync::Mutex<()>,
    /// A key is here while a task works on it.
    queues: Mutex<HashMap<KeyName, VecDeque<Job>>>,
    commits: Semaphore,
    script_threads: Semaphore,
}

/// A database and a key.
type KeyName = (u8, Bytes);

/// The calls of one request on one key. They are atomic.
#[derive(Debug)]
struct Job {
    calls: Vec<Call>,
    replies: oneshot::Sender<Vec<Reply>>,
    /// The bytes of the replies for all keys of its request.
    reply_bytes: Arc<AtomicUsize>,
    age: Stopwatch,
}

impl Store {
    pub(crate) fn new(client: Client, settings: Settings) -> Self {
        Self {
            client,
            settings,
            metrics: Metrics::new(),
            databases: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
            queues: Mutex::default(),
            commits: Semaphore::new(COMMITS_AT_ONCE),
            script_threads: Semaphore::new(SCRIPT_THREADS),
        }
    }

    /// Queues commands at once, so that those of a connection keep their order for each key. The
    /// future has a reply for each.
    pub(crate) fn execute(
        self: &Arc<Self>,
        database: u8,
        plans: Vec<Plan>,
    ) -> impl Future<Output = Vec<Reply>> + use<> {
        let mut by_key = BTreeMap::<Bytes, (Vec<usize>, Vec<Call>)>::new();
        let mut shapes = Vec::with_capacity(plans.len());
        let mut count = 0;
        for plan in plans {
            shapes.push((plan.calls.len(), plan.combine));
            for call in plan.calls {
                let (places, calls) = by_key.entry(call.key.clone()).or_default();
                places.push(count);
                calls.push(call);
                count += 1;
            }
        }
        let reply_bytes = Arc::<AtomicUsize>::default();
        let jobs = by_key.into_iter().map(|(key, (places, calls))| {
            let (replies, receiver) = oneshot::channel();
            let reply_bytes = Arc::clone(&reply_bytes);
            self.queue(
                database,
                key,
                Job {
                    calls,
                    replies,
                    reply_bytes,
                    age: Stopwatch::start(),
                },
            );
            (places, receiver)
        });
        let jobs = Vec::from_iter(jobs);
        async move {
            let mut all = vec![Reply::Nil; count];
            for (places, receiver) in jobs {
                let replies = receiver.await.unwrap_or_else(|_| {
                    vec![Reply::Error(format!("{MAY_BE_APPLIED} it was interrupted")); places.len()]
                });
                places
                    .into_iter()
                    .zip(replies)
                    .for_each(|(place, reply)| all[place] = reply);
            }
            let mut all = all.into_iter();
            shapes
                .into_iter()
                .map(|(count, combine)| combine.apply(all.by_ref().take(count).collect()))
                .collect()
        }
    }

    /// Runs work that may compute for long, away from the thread of the connections.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Reply> {
        let _thread = self.script_threads.acquire().await;
        tokio::task::spawn_blocking(work)
            .await
            .map_err(|_panic| Reply::error("the script has failed; nothing was written"))
    }

    fn queue(self: &Arc<Self>, database: u8, key: Bytes, job: Job) {
        match lock(&self.queues).entry((database, key)) {
            hash_map::Entry::Occupied(mut queue) => queue.get_mut().push_back(job),
            hash_map::Entry::Vacant(place) => {
                tokio::spawn(Arc::clone(self).work_on(place.key().clone()));
                place.insert(VecDeque::from([job]));
            }
        }
    }

    async fn work_on(self: Arc<Self>, name: KeyName) {
        loop {
            let _commit = self.commits.acquire().await;
            let jobs = self.take_jobs(&name);
            if jobs.is_empty() {
                return;
            }
            let began = Stopwatch::start();
            self.commit_all(name.0, &name.1, jobs).await;
            self.metrics
                .commit_seconds
                .observe(began.elapsed().as_secs_f64());
        }
    }

    /// Takes the next jobs of a key, or removes its empty queue.
    fn take_jobs(&self, name: &KeyName) -> Vec<Job> {
        let mut queues = lock(&self.queues);
        let jobs = queues
            .get_mut(name)
            .map(|queue| Vec::from_iter(queue.drain(..batch_length(queue))));
        let jobs = jobs.unwrap_or_default();
        if jobs.is_empty() {
            queues.remove(name);
        }
        jobs
    }
}

impl Job {
    fn answer(self, mut replies: Vec<Reply>) {
        let bytes = replies.iter().map(Reply::size).sum();
        let is_read = self.calls.iter().all(|call| call.access == Access::Read);
        if is_read && self.reply_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > MAX_REPLY {
            replies.fill(Reply::error(
                "the reply has more than 64 MiB: read less at a time",
            ));
        }
        // The client may have hung up.
        self.replies.send(replies).ok();
    }

    fn fail(self, error: &Reply) {
        let replies = vec![error.clone(); self.calls.len()];
        self.answer(replies);
    }
}

/// Increments need no condition unless they are committed together with reads. So those two are
/// kept apart, unless a write needs the condition anyway.
fn batch_length(queue: &VecDeque<Job>) -> usize {
    let jobs = || queue.iter().take(JOBS_AT_ONCE);
    if jobs()
        .flat_map(|job| &job.calls)
        .any(|call| call.access > Access::Increment)
    {
        return jobs().count();
    }
    let only_reads = |job: &Job| job.calls.iter().all(|call| call.access == Access::Read);
    jobs()
        .take_while(|job| Some(only_reads(job)) == queue.front().map(only_reads))
        .count()
}

/// Returns the reply for an error of the cluster.
fn reply_of(error: &Error) -> Reply {
    let code = match error.kind() {
        // Some clients repeat a command after TRYAGAIN.
        _ if error.outcome() != Outcome::NotApplied => MAY_BE_APPLIED,
        _ if error.code() == Some(&FailureCode::BUCKET_FULL) => {
            return Reply::Error(FULL.to_owned());
        }
        ErrorKind::DiskFull => "OOM",
        ErrorKind::Denied => "NOPERM",
        // The advice of these errors is for programs that use the cluster directly.
        ErrorKind::UnknownBucket => return Reply::error(DROPPED),
        kind if error.is_retryable() => {
            return Reply::Error(format!(
                "TRYAGAIN the cluster cannot serve the command now ({kind:?}); nothing was \
                 written: send it again, and see `starling status`"
            ));
        }
        _ => "ERR",
    };
    Reply::Error(format!("{code} {error}"))
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const COMMITS_AT_ONCE: usize = 256;
const JOBS_AT_ONCE: usize = 256;
const SCRIPT_THREADS: usize = 4;
const MAX_REPLY: usize = 64 << 20;
const FULL: &str = "OOM the database has reached the limit on its size; nothing was written: \
                    delete keys, or raise the limit as `starling status` shows";
const DROPPED: &str = "the bucket of this database was dropped; nothing was done: the next command \
                       creates an empty one, without a limit or a default time to live";
