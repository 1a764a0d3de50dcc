//! The workloads on documents and their index.
//!
//! A document has two registers: a body of `--value-size`, and the indexed tag. The tag is unique,
//! except in `find-queue`, where it says whether a job is new or done. In `find-page` it has the
//! team, state and time of a ticket.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use jiff::Timestamp;
use serde_json::json;
use tokio::sync::{Mutex, mpsc};

use super::operations::{OperationResult, OperationRunner};
use super::workload::Workload;
use starling::wire::State;
use starling::{Client, Error, Find, Found, Key, ValueOrder};

/// The operations of `find-queue` that may start. The workers together act as one consumer, which
/// finds the next jobs only when it has finished the previous ones. Each finished job is replaced.
#[derive(Debug)]
pub(super) struct JobQueue {
    sender: mpsc::UnboundedSender<QueueStep>,
    receiver: Mutex<mpsc::UnboundedReceiver<QueueStep>>,
    /// Jobs of the last find that are not marked as done yet.
    unfinished: AtomicUsize,
}

/// An operation of `find-queue`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum QueueStep {
    Find,
    Finish(Key),
    Add,
}

impl JobQueue {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        let queue = Self {
            sender,
            receiver: receiver.into(),
            unfinished: AtomicUsize::new(0),
        };
        queue.push(QueueStep::Find);
        queue
    }

    /// Waits for a step. A find or a finish is always queued or running, so the wait ends.
    pub(super) async fn next(&self) -> Option<QueueStep> {
        self.receiver.lock().await.recv().await
    }

    /// Queues the successors of a step that has ended, even if the step has failed.
    pub(super) fn advance(&self, step: &QueueStep, hits: &[Key]) {
        match step {
            QueueStep::Find if hits.is_empty() => self.push(QueueStep::Find),
            QueueStep::Find => {
                self.unfinished.store(hits.len(), Relaxed);
                for key in hits {
                    self.push(QueueStep::Finish(key.clone()));
                }
            }
            QueueStep::Finish(_) => {
                self.push(QueueStep::Add);
                if self.unfinished.fetch_sub(1, Relaxed) == 1 {
                    self.push(QueueStep::Find);
                }
            }
            QueueStep::Add => {}
        }
    }

    fn push(&self, step: QueueStep) {
        // The queue owns the receiver, so sending cannot fail.
        self.sender.send(step).ok();
    }
}

/// Declares the index, and waits for its build, which must not be measured.
pub(super) async fn prepare_index(
    client: &Client,
    bucket: &str,
    workload: Workload,
) -> Result<(), Error> {
    let index = client.create_index(bucket, TAG);
    let name = if workload == Workload::FindPage {
        let index = index.named(INBOX).member("team", ValueOrder::Text);
        let index = index.member("is_open", ValueOrder::Text);
        index.member("opened", ValueOrder::Times).await?;
        INBOX
    } else {
        index.await?;
        TAG
    };
    let find = client.bucket(bucket).find(name).eq("");
    find.timeout(BUILD_TIMEOUT).first().await?;
    Ok(())
}

impl OperationRunner<'_> {
    pub(super) async fn create_document(&self, number: u64) -> Result<OperationResult, Error> {
        let key = self.benchmark.key(number);
        let tag = match self.benchmark.workload {
            Workload::FindQueue => self.job_tag("new"),
            Workload::FindPage => json!({
                "team": self.team(number),
                "is_open": (number / TEAMS).is_multiple_of(2),
                "opened": Timestamp::from_second(number.cast_signed())
                    .unwrap_or(Timestamp::MAX)
                    .strftime("%FT%T%:z")
                    .to_string(),
            })
            .to_string(),
            _ => key.clone(),
        };
        let write = self.bucket.map(key).update(|map| {
            map.register(TAG).set(tag);
            map.register(BODY).set(self.benchmark.values.draw());
        });
        self.send(write).await
    }

    pub(super) async fn read_document(&mut self, key: String) -> Result<OperationResult, Error> {
        let is_not_found = match self.benchmark.workload {
            Workload::FindPage => return self.find_page().await,
            Workload::Find => self.find(key).first().await?.is_none(),
            _ => self
                .with_r(self.bucket.map(key).read())
                .await?
                .value()
                .is_empty(),
        };
        Ok(OperationResult {
            is_not_found,
            ..OperationResult::default()
        })
    }

    async fn find_page(&mut self) -> Result<OperationResult, Error> {
        let team = self.random.u64(..TEAMS);
        let find = self.bucket.find(INBOX).eq(self.team(team)).eq(true);
        let find = self.benchmark.r.into_iter().fold(find, Find::r);
        let mut result = OperationResult::default();
        for (_, ticket) in find.descending().page_size(PAGE).next_page().await? {
            ticket?;
            result.elements += 1;
        }
        result.is_not_found = result.elements == 0;
        Ok(result)
    }

    /// Assigns a new tag, because an unchanged value would leave the index untouched. The worker's
    /// own generator would repeat the tags of an earlier run.
    pub(super) async fn update_document(&self, key: String) -> Result<OperationResult, Error> {
        self.set_tag(key.into(), format!("{:016x}", fastrand::u64(..)))
            .await
    }

    pub(super) async fn run_step(&self, step: &QueueStep) -> Result<OperationResult, Error> {
        match step {
            QueueStep::Find => {
                let mut jobs = self.find(self.job_tag("new")).page_size(PAGE);
                let mut result = OperationResult::default();
                for (key, job) in jobs.next_page().await? {
                    result.hits.push(job.map(|_| key)?);
                    result.elements += 1;
                }
                Ok(result)
            }
            QueueStep::Finish(key) => self.set_tag(key.clone(), self.job_tag("done")).await,
            QueueStep::Add => {
                let number = self.benchmark.keys + self.benchmark.appended.fetch_add(1, Relaxed);
                self.create_document(number).await
            }
        }
    }

    fn find(&self, tag: String) -> Find<Found<State>> {
        self.benchmark
            .r
            .into_iter()
            .fold(self.bucket.find(TAG).eq(tag), Find::r)
    }

    async fn set_tag(&self, key: Key, tag: String) -> Result<OperationResult, Error> {
        self.send(self.bucket.map(key).register(TAG).set(tag)).await
    }

    /// The prefix keeps the jobs of different runs apart.
    fn job_tag(&self, state: &str) -> String {
        format!("{state}-{}", self.benchmark.prefix)
    }

    fn team(&self, ticket: u64) -> String {
        format!("team-{}-{}", ticket % TEAMS, self.benchmark.prefix)
    }
}

const TAG: &str = "bench-tag";
const BODY: &str = "bench-body";
const INBOX: &str = "bench-inbox";
/// Enough that the first pages are not all in a small cache.
const TEAMS: u64 = 100;
const PAGE: u32 = 20;
const BUILD_TIMEOUT: Duration = Duration::from_secs(60);
