//! Runs commands against the cluster.
//!
//! Each key has a queue. The commands that wait in it are committed together, so a hot key takes
//! one read and one write for many of them, and the connections of one front never conflict.

mod agreement;
mod buckets;
mod commit;
mod failure;
mod gathering;
mod hidden_keys;
mod jobs;
mod move_state;
mod near_limit;
mod pages;
mod records;
mod scan;
mod sizes;
mod snapshot;

use std::collections::{BTreeMap, HashMap, VecDeque, hash_map};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::TryFutureExt;
use tokio::sync::{Semaphore, oneshot};

use crate::commands::{Call, MAY_BE_APPLIED};
use crate::commit::batch_length;
use crate::metrics::Metrics;
use crate::mutex::lock;
use crate::resp::Reply;
use crate::settings::Settings;
use buckets::Database;
use failure::reply_of;
use gathering::Gathering;
pub(crate) use move_state::Ending;
use near_limit::NearLimit;
use sizes::Sizes;
pub(crate) use snapshot::Snapshot;
use starling::{Client, Found, State};
use views::clock::Stopwatch;

#[derive(Debug)]
pub(crate) struct Store {
    client: Client,
    pub(crate) settings: Settings,
    pub(crate) metrics: Metrics,
    /// The databases whose buckets are known to exist.
    databases: Mutex<BTreeMap<u8, Arc<Database>>>,
    /// Held while a database is opened, or a move is ended.
    opening: tokio::sync::Mutex<()>,
    /// The waiting jobs of each key. A key has an entry for as long as a task works on it.
    queues: Mutex<HashMap<KeyName, VecDeque<Job>>>,
    /// Another process copies from a Redis into these databases.
    is_moving: AtomicBool,
    /// A copy from Redis may have left a write at a single owner.
    reads_all_owners: AtomicBool,
    sizes: Mutex<Sizes>,
    near_limit: NearLimit,
    whole_reads: Gathering<Found<State>>,
    excerpt_reads: Gathering<Option<Found<State>>>,
    commits: Semaphore,
    script_threads: Semaphore,
}

/// A database and a key.
type KeyName = (u8, Bytes);

/// A reply for each call of a job, or the error of a cluster that would fail other jobs too.
pub(crate) type Answer = Result<Vec<Reply>, Reply>;

/// The calls of one request on one key. They are atomic.
#[derive(Debug)]
struct Job {
    calls: Vec<Call>,
    answer: oneshot::Sender<Answer>,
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
            is_moving: AtomicBool::new(false),
            reads_all_owners: AtomicBool::new(false),
            sizes: Mutex::default(),
            near_limit: NearLimit::default(),
            whole_reads: Gathering::default(),
            excerpt_reads: Gathering::default(),
            commits: Semaphore::new(COMMITS_AT_ONCE),
            script_threads: Semaphore::new(SCRIPT_THREADS),
        }
    }

    /// Queues the calls of one request on one key at once, so that those of a connection keep their
    /// order.
    pub(crate) fn submit(
        self: &Arc<Self>,
        database: u8,
        key: Bytes,
        calls: Vec<Call>,
    ) -> impl Future<Output = Answer> + use<> {
        let (answer, receiver) = oneshot::channel();
        let job = Job {
            calls,
            answer,
            age: Stopwatch::start(),
        };
        match lock(&self.queues).entry((database, key)) {
            hash_map::Entry::Occupied(mut queue) => queue.get_mut().push_back(job),
            hash_map::Entry::Vacant(place) => {
                tokio::spawn(Arc::clone(self).work_on(place.key().clone()));
                place.insert(VecDeque::from([job]));
            }
        }
        let interrupted = |_| Err(Reply::Error(format!("{MAY_BE_APPLIED} it was interrupted")));
        receiver.unwrap_or_else(interrupted)
    }

    /// Runs work that may compute for long, away from the thread of the connections.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Reply> {
        let _thread = self.script_threads.acquire().await;
        tokio::task::spawn_blocking(work)
            .await
            .map_err(|_panic| Reply::refused("the script has failed; nothing was written"))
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
        let jobs = queues.get_mut(name).map(|queue| {
            let waiting = queue.iter().take(JOBS_AT_ONCE);
            let length = batch_length(waiting.map(|job| &job.calls[..]));
            Vec::from_iter(queue.drain(..length.min(queue.len())))
        });
        let jobs = jobs.unwrap_or_default();
        if jobs.is_empty() {
            queues.remove(name);
        }
        jobs
    }
}

impl Job {
    fn answer(self, answer: Answer) {
        // The client may have hung up.
        self.answer.send(answer).ok();
    }
}

const COMMITS_AT_ONCE: usize = 256;
const JOBS_AT_ONCE: usize = 256;
const SCRIPT_THREADS: usize = 4;
