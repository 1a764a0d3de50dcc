//! Reads a key, runs commands on the copy, and writes the difference if the key is unchanged.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::buckets::Database;
use super::{Job, Store};
use crate::commands::{Access, Call, MAY_BE_APPLIED};
use crate::entry::{Entry, Fields};
use crate::resp::Reply;
use starling::wire::{Edit, Mutation};
use starling::{Error, ErrorKind, FailureCode, Key, Kind, Outcome, Written};
use views::clock::{Stopwatch, wall};

/// The calls of several jobs on one key, in their order.
struct Commit<'a> {
    store: &'a Store,
    database: &'a Database,
    key: Key,
    calls: Arc<[Call]>,
}

enum Failure {
    /// Of the read, so that nothing was written.
    Read(Error),
    Write(Error),
    Refused(Reply),
}

impl Store {
    pub(super) async fn commit_all(&self, number: u8, key: &Bytes, mut jobs: Vec<Job>) {
        // During an outage, a long queue would otherwise be applied long after its clients gave up.
        for job in jobs.extract_if(.., |job| job.age.elapsed() > LONGEST_WAIT) {
            job.fail(&Reply::Error(WAITED.to_owned()));
        }
        let mut batches = vec![jobs];
        while let Some(jobs) = batches.pop().filter(|jobs| !jobs.is_empty()) {
            let calls = jobs
                .iter()
                .flat_map(|job| job.calls.iter().cloned())
                .collect();
            let committed = match self.database(number).await {
                Ok(database) => {
                    Commit {
                        store: self,
                        database: &database,
                        key: Key::new(key, ""),
                        calls,
                    }
                    .run()
                    .await
                }
                Err(error) => return jobs.into_iter().for_each(|job| job.fail(&error)),
            };
            let error = match committed {
                Ok(replies) => {
                    let mut replies = replies.into_iter();
                    for job in jobs {
                        let own = replies.by_ref().take(job.calls.len()).collect();
                        job.answer(own);
                    }
                    continue;
                }
                // One client's bad command must not fail those of the others.
                Err(failure) if jobs.len() > 1 && failure.may_be_of_one_command() => {
                    batches.extend(jobs.into_iter().rev().map(|job| vec![job]));
                    continue;
                }
                Err(Failure::Read(error) | Failure::Write(error)) => self.failure(number, &error),
                Err(Failure::Refused(error)) => error,
            };
            jobs.into_iter().for_each(|job| job.fail(&error));
        }
    }
}

impl Commit<'_> {
    async fn run(&self) -> Result<Vec<Reply>, Failure> {
        let began = Stopwatch::start();
        let mut spread = 0;
        loop {
            let round = Stopwatch::start();
            let result = if self.store.settings.is_strong(&self.key.partition) {
                self.try_strong().await
            } else if self.has_only(Access::Overwrite) {
                self.overwrite().await
            } else {
                self.try_merging().await
            };
            match result {
                // With any other outcome, the first attempt may count.
                Err(Failure::Write(error))
                    if error.kind() == ErrorKind::NotCurrent
                        && error.outcome() == Outcome::NotApplied => {}
                result => return result,
            }
            self.store.metrics.conflicts.inc();
            if began.elapsed() > LONGEST_CONTENTION {
                return Err(Failure::Refused(Reply::Error(CONTENDED.to_owned())));
            }
            // Rivals collide for as long as a round takes, so the pause is measured in rounds.
            if spread > 0 {
                tokio::time::sleep(
                    (round.elapsed() * spread)
                        .min(LONGEST_PAUSE)
                        .mul_f64(fastrand::f64()),
                )
                .await;
            }
            spread = WIDEST_SPREAD.min(spread + 1);
        }
    }

    /// Needs neither a read nor a condition.
    async fn overwrite(&self) -> Result<Vec<Reply>, Failure> {
        let (entry, replies) = self.run_calls(self.missing()).await?;
        let edits = Fields::unread().edits(&entry);
        if edits.is_empty() {
            return Ok(replies);
        }
        let write = || self.database.maps.change_all(&self.key, edits.clone());
        match write().await {
            Err(error) if has_too_many_rows(&error) => {
                // Only a delete by itself can take steps.
                let deleted = self.database.maps.delete(&self.key).await;
                deleted.map_err(Failure::Write)?;
                let halfway = |error| format!("{MAY_BE_APPLIED} the old value is gone: {error}");
                let written = write().await;
                written.map_err(|error| Failure::Refused(Reply::Error(halfway(error))))?;
            }
            written => drop(written.map_err(Failure::Write)?),
        }
        Ok(replies)
    }

    async fn try_merging(&self) -> Result<Vec<Reply>, Failure> {
        let bucket = &self.database.maps;
        // Otherwise a read could see a write that is in flight, and the next one miss it.
        let found = bucket.state(&self.key, Kind::Map).monotonic().await;
        let found = match found {
            Err(error) if error.kind() == ErrorKind::TooLarge => {
                return self.delete_unread(error).await;
            }
            found => found.map_err(Failure::Read)?,
        };
        let fingerprint = found.context().fingerprint().unwrap_or_default();
        let ttl_ms = found.ttl().map(milliseconds);
        let fields = Fields::of(found.into_value());
        let (entry, replies) = self.run_calls(fields.show(self.missing(), ttl_ms)).await?;
        if self.has_only(Access::Read) {
            return Ok(replies);
        }
        let edits = fields.edits(&entry);
        let is_increment = |edit: &Edit| matches!(edit.mutation, Mutation::Increment(_));
        if edits.is_empty() {
            return Ok(replies);
        } else if self.has_only(Access::Increment)
            && edits.iter().all(is_increment)
            && !replies.iter().any(Reply::is_error)
        {
            // With a condition, fronts and regions that share a hot counter would starve each
            // other.
            let written = bucket
                .change_all(&self.key, edits.clone())
                .return_value()
                .await;
            return Ok(self
                .replies_after(&written.map_err(Failure::Write)?, &edits)
                .unwrap_or(replies));
        }
        let only_expiry = Fields::only_expiry(&edits);
        let is_delete = !entry.exists();
        let write = |edits| {
            bucket
                .change_all(&self.key, edits)
                .only_if_fingerprint(fingerprint)
        };
        let written = match (write(edits).await, only_expiry) {
            // A full bucket must still let its keys expire.
            (Err(error), Some(edits)) if error.kind() == ErrorKind::DiskFull => write(edits).await,
            // Only a delete without a condition can take steps.
            (Err(error), _) if has_too_many_rows(&error) && is_delete => {
                bucket.delete(&self.key).await
            }
            (written, _) => written,
        };
        written.map(|_| replies).map_err(Failure::Write)
    }

    /// Runs the calls again, on the key as it was right before their increments.
    fn replies_after(&self, written: &Written, increments: &[Edit]) -> Option<Vec<Reply>> {
        let mut fields = Fields::of(written.state()?.clone());
        fields.undo(increments);
        let mut entry = fields.show(self.missing(), written.ttl().map(milliseconds));
        Some(self.calls.iter().map(|call| call.run(&mut entry)).collect())
    }

    /// Concurrent writes of several regions can make a key too large to be read.
    async fn delete_unread(&self, error: Error) -> Result<Vec<Reply>, Failure> {
        let mut entry = self.missing();
        entry.assign(Bytes::new());
        match &self.calls[..] {
            [call]
                if call.access == Access::Write
                    && call.run(&mut entry) == Reply::Integer(1)
                    && !entry.exists() =>
            {
                let deleted = self.database.maps.delete(&self.key).await;
                deleted
                    .map(|_| vec![Reply::Integer(1)])
                    .map_err(Failure::Write)
            }
            _ => Err(Failure::Read(error)),
        }
    }

    async fn try_strong(&self) -> Result<Vec<Reply>, Failure> {
        let bucket = &self.database.strong;
        let found = bucket
            .get_with_ttl(&self.key)
            .await
            .map_err(Failure::Read)?;
        let missing = Entry::new(milliseconds(wall()), None);
        let before = match &found {
            Some((stored, ttl)) => missing.with_whole(&stored.value, ttl.map(milliseconds)),
            None => Some(missing),
        };
        let before = before.ok_or_else(|| Failure::Refused(Reply::error(FOREIGN)))?;
        let (after, replies) = self.run_calls(before.clone()).await?;
        let version = found.map(|(stored, _)| stored.version);
        if after == before || (!after.exists() && version.is_none()) {
            return Ok(replies);
        }
        let write = || match (after.to_whole(), version) {
            (None, version) => bucket.delete(&self.key).if_version(version.unwrap_or(0)),
            (Some(value), None) => bucket.create(&self.key, value),
            (Some(value), Some(version)) => bucket.compare_and_set(&self.key, version, value),
        };
        let ttl = after
            .ttl_ms()
            .map(i64::unsigned_abs)
            .map(Duration::from_millis);
        let written = match ttl {
            None => write().await,
            Some(ttl) if after.is_ttl_set() => write().ttl(ttl).await,
            Some(ttl) => match write().keep_ttl().await {
                // During an upgrade the key ends later, by the time since it was read.
                Err(error) if lacks_feature(&error) => write().ttl(ttl).await,
                written => written,
            },
        };
        written.map(|_| replies).map_err(Failure::Write)
    }

    async fn run_calls(&self, mut entry: Entry) -> Result<(Entry, Vec<Reply>), Failure> {
        let size = |entry: &Entry| entry.size(&self.key.partition);
        let before = size(&entry);
        let calls = Arc::clone(&self.calls);
        let run = move || {
            let replies = Vec::from_iter(calls.iter().map(|call| call.run(&mut entry)));
            (entry, replies)
        };
        let (entry, replies) = if self.calls.iter().any(Call::is_script) {
            self.store.compute(run).await.map_err(Failure::Refused)?
        } else {
            run()
        };
        let (count, bytes) = size(&entry);
        // Every command reads the whole key, so one that outgrew a read could not shrink again.
        if (count > MAX_MEMBERS && count > before.0) || (bytes > MAX_COLLECTION && bytes > before.1)
        {
            return Err(Failure::Refused(Reply::error(TOO_LARGE)));
        }
        Ok((entry, replies))
    }

    fn missing(&self) -> Entry {
        Entry::new(milliseconds(wall()), self.database.default_ttl_ms)
    }

    fn has_only(&self, access: Access) -> bool {
        self.calls.iter().all(|call| call.access == access)
    }
}

impl Failure {
    fn may_be_of_one_command(&self) -> bool {
        match self {
            Self::Read(error) => error.kind() == ErrorKind::TooLarge,
            Self::Write(error) => {
                let is_lasting = !error.is_retryable() || error.kind() == ErrorKind::DiskFull;
                is_lasting && error.outcome() == Outcome::NotApplied
            }
            Self::Refused(Reply::Error(text)) => {
                text != CONTENDED && !text.starts_with(MAY_BE_APPLIED)
            }
            Self::Refused(_) => true,
        }
    }
}

fn has_too_many_rows(error: &Error) -> bool {
    error.code() == Some(&FailureCode::TOO_MANY_ROWS)
}

/// Has a node refused a request because it, or its cluster, is not upgraded yet?
fn lacks_feature(error: &Error) -> bool {
    let codes = [
        FailureCode::UPGRADE_NOT_FINISHED,
        FailureCode::UNKNOWN_REQUEST,
    ];
    error.outcome() == Outcome::NotApplied && error.code().is_some_and(|code| codes.contains(code))
}

/// A key that still exists has at least a millisecond left.
fn milliseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis())
        .unwrap_or(i64::MAX)
        .max(1)
}

const MAX_MEMBERS: usize = 10_000;
const MAX_COLLECTION: usize = 3 << 20;
const LONGEST_WAIT: Duration = Duration::from_secs(10);
const LONGEST_CONTENTION: Duration = Duration::from_secs(5);
/// The longest pause between two rounds, in rounds and in time.
const WIDEST_SPREAD: u32 = 4;
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
const WAITED: &str = "TRYAGAIN the command has waited for 10 seconds behind others; nothing was \
                      written: see `starling status`";
const CONTENDED: &str =
    "TRYAGAIN other fronts kept changing the key for 5 seconds; nothing was written";
const TOO_LARGE: &str = "a hash or a set has at most 10,000 entries and about 3 MiB; nothing was \
                         written: spread it over several keys";
const FOREIGN: &str =
    "another program has written this strong key: remove it with `starling delete`";
