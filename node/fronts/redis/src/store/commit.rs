//! Carries out the steps of a [`Commit`], and starts over after a conflict with another front.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::buckets::Database;
use super::failure::{Failure, refusal_of};
use super::gathering::Gathering;
use super::{Job, Store, pages};
use crate::commands::{Call, MAY_BE_APPLIED, Writes, run_all};
use crate::commit::{Commit, Growth, Refusal, Step, Stored, Write};
use crate::entry::Entry;
use crate::resp::Reply;
use starling::wire::Pick;
use starling::{Error, Found, Key, Kind, Query, Scope, State};
use views::clock::{Stopwatch, wall};

/// The calls of several jobs on one key, in their order.
struct Batch<'a> {
    store: &'a Store,
    database: &'a Database,
    name: &'a Bytes,
    key: Key,
    calls: Arc<[Call]>,
}

/// The replies of a try, or `None` if another front has changed the key.
type Tried = Result<Option<Vec<Reply>>, Failure>;

impl Store {
    pub(super) async fn commit_all(&self, number: u8, name: &Bytes, mut jobs: Vec<Job>) {
        // During an outage, a long queue would otherwise be applied long after its clients gave up.
        for job in jobs.extract_if(.., |job| job.age.elapsed() > LONGEST_WAIT) {
            job.answer(Err(Reply::Refusal(WAITED.to_owned())));
        }
        let mut batches = vec![jobs];
        while let Some(jobs) = batches.pop().filter(|jobs| !jobs.is_empty()) {
            let calls = jobs.iter().flat_map(|job| job.calls.iter().cloned());
            let committed = match self.database(number).await {
                Ok(database) => {
                    let batch = Batch {
                        store: self,
                        database: &database,
                        name,
                        key: Key::new(name, ""),
                        calls: calls.collect(),
                    };
                    batch.commit().await
                }
                Err(error) => Err(Failure::Abandoned(error)),
            };
            let failure = match committed {
                Ok(replies) => {
                    let mut replies = replies.into_iter();
                    for job in jobs {
                        let own = replies.by_ref().take(job.calls.len()).collect();
                        job.answer(Ok(own));
                    }
                    continue;
                }
                Err(failure) => failure,
            };
            let is_own = failure.may_be_of_one_command();
            // One client's bad command must not fail those of the others.
            if is_own && jobs.len() > 1 {
                batches.extend(jobs.into_iter().rev().map(|job| vec![job]));
                continue;
            }
            let error = match failure {
                Failure::Cluster(error) => self.failure(number, &error),
                Failure::Refused(error) | Failure::Abandoned(error) => error,
            };
            for job in jobs {
                let answer = is_own.then(|| vec![error.clone(); job.calls.len()]);
                job.answer(answer.ok_or_else(|| error.clone()));
            }
        }
    }
}

impl Batch<'_> {
    async fn commit(&self) -> Result<Vec<Reply>, Failure> {
        // Even a write without effect ends a move: its key may not be copied yet. Whether a script
        // writes is known only after its run.
        if self
            .calls
            .iter()
            .any(|call| call.writes != Writes::Never && !call.is_slow)
        {
            self.store.before_write().await.map_err(Failure::Cluster)?;
        }
        let began = Stopwatch::start();
        let mut spread = 0;
        loop {
            let round = Stopwatch::start();
            let tried = match self.store.settings.is_strong(self.name) {
                true => Box::pin(self.try_strong()).await?,
                false => self.try_merging(began).await?,
            };
            if let Some(replies) = tried {
                return Ok(replies);
            }
            self.store.metrics.conflicts.inc();
            if began.elapsed() > LONGEST_CONTENTION {
                return Err(Failure::Abandoned(Reply::Refusal(CONTENDED.to_owned())));
            }
            // Competing writes collide within one round, so the pause scales with the round's
            // duration.
            if spread > 0 {
                let longest = (round.elapsed() * spread).min(LONGEST_PAUSE);
                tokio::time::sleep(longest.mul_f64(fastrand::f64())).await;
            }
            spread = WIDEST_SPREAD.min(spread + 1);
        }
    }

    async fn try_merging(&self, began: Stopwatch) -> Tried {
        let (bucket, key) = (&self.database.maps, &self.key);
        let (mut commit, mut step) = Commit::begin(self.name, &self.calls, self.missing());
        loop {
            if matches!(step, Step::Write(_) | Step::Delete) {
                self.store.before_write().await.map_err(Failure::Cluster)?;
            }
            let next = match step {
                Step::ReadWhole => {
                    let read = || bucket.state(key, Kind::Map);
                    let found = self.read(Some(&self.store.whole_reads), read).await;
                    found.map(|found| commit.handle_read(Some(stored(found)), self.missing()))
                }
                Step::ReadPages => {
                    let found = Box::pin(pages::read(bucket, key)).await?;
                    Ok(commit.handle_read(Some(found), self.missing()))
                }
                Step::ReadExcerpt(ref picks) => {
                    let read = || bucket.excerpt(key, picks.clone());
                    // A shared read has the rows of one owner, and a count needs those of a quorum.
                    let is_counted = picks.iter().any(Pick::is_count);
                    let others = (!is_counted).then_some(&self.store.excerpt_reads);
                    let found = self.read(others, read).await;
                    found.map(|found| commit.handle_read(found.map(stored), self.missing()))
                }
                Step::Write(ref write) => {
                    let after = self.write(write).await;
                    after.map(|after| commit.handle_written(write, after, self.missing()))
                }
                Step::Delete => bucket.delete(key).await.map(|_| commit.handle_deleted()),
                Step::Run(entry) => {
                    let (entry, replies) = self.run_calls(entry).await?;
                    step = commit.handle_run(&entry, replies);
                    continue;
                }
                Step::StartOver => match commit.last_resort() {
                    Some(last) if began.elapsed() > LONGEST_CONTENTION => Ok(last),
                    _ => return Ok(None),
                },
                Step::Finish(replies) => return Ok(Some(replies)),
                Step::Refuse(error) => return Err(Failure::Refused(error)),
            };
            step = match next {
                Ok(next) => next,
                Err(error) => {
                    let refusal = refusal_of(&error);
                    let other = refusal.and_then(|why| commit.handle_refusal(step, why));
                    other.ok_or_else(|| match commit.has_deleted() {
                        true => Failure::Abandoned(Reply::Error(format!(
                            "{MAY_BE_APPLIED} the key has lost entries, and the next write failed \
                             ({:?}): read the key, and see `starling status`",
                            error.kind()
                        ))),
                        false => Failure::Cluster(error),
                    })?
                }
            };
        }
    }

    /// Reads monotonically. Otherwise a read could see a write in flight, and the next one miss it.
    async fn read<T: 'static>(
        &self,
        others: Option<&Gathering<T>>,
        query: impl Fn() -> Query<T>,
    ) -> Result<T, Error> {
        let query = || match self.store.forced_r(self.database.maps.name()) {
            Some(r) => query().r(r).scope(Scope::Each),
            None => query(),
        };
        let removes = |call: &Call| matches!(call.writes, Writes::Delete | Writes::Trim);
        if self.calls.iter().all(removes) {
            return query().monotonic().before_removal().await;
        }
        // Beside writes, the owners of a partition usually differ, so sharing would not pay.
        if let Some(others) = others
            && self.calls.iter().all(|call| call.writes == Writes::Never)
        {
            return others.join(|| query().monotonic()).await.await;
        }
        query().monotonic().await
    }

    /// Returns the state after the write, if that was asked for and could be read.
    async fn write(&self, write: &Write) -> Result<Option<Stored>, Error> {
        let Some(probe) = self.store.near_limit.probe(write) else {
            return self.send(write.clone()).await;
        };
        let is_too_large = |result: &Result<_, Error>| {
            result.as_ref().err().and_then(refusal_of) == Some(Refusal::TooLarge)
        };
        let mut result = self.send(probe).await;
        if is_too_large(&result) {
            result = self.send(write.clone()).await;
            if !is_too_large(&result) {
                self.store.near_limit.warn(self.database.maps.name());
            }
        }
        result
    }

    async fn send(&self, write: Write) -> Result<Option<Stored>, Error> {
        let mut request = (self.database.maps.change_all(&self.key, write.edits))
            .excerpt(write.excerpt)
            .only_if_all(write.requirements);
        if let Some(fingerprint) = write.fingerprint {
            request = request.only_if_fingerprint(fingerprint);
        }
        if write.returns_state {
            request = request.return_value();
        }
        let written = request.await?;
        Ok(written.state().map(|state| Stored {
            state: state.clone(),
            ttl_ms: written.ttl().map(milliseconds),
            fingerprint: 0,
        }))
    }

    /// A strong key is one value, which is compared and set.
    async fn try_strong(&self) -> Tried {
        let bucket = &self.database.strong;
        let found = bucket.get_with_ttl(&self.key).await;
        let found = found.map_err(Failure::Cluster)?;
        let version = found.as_ref().map(|(stored, _)| stored.version);
        let missing = Entry::new(milliseconds(wall()), None).with_version(version.unwrap_or(0));
        let before = match &found {
            Some((stored, ttl)) => missing.with_whole(&stored.value, ttl.map(milliseconds)),
            None => Some(missing),
        };
        let before = before.ok_or_else(|| Failure::Refused(Reply::refused(FOREIGN)))?;
        let (after, replies) = self.run_calls(before.clone()).await?;
        Growth::between(before.size(self.name), after.size(self.name)).map_err(Failure::Refused)?;
        if after == before || (!after.exists() && version.is_none()) {
            return Ok(Some(replies));
        }
        self.store.before_write().await.map_err(Failure::Cluster)?;
        let write = || match (after.to_whole(), version) {
            (None, version) => bucket.delete(&self.key).if_version(version.unwrap_or(0)),
            (Some(value), None) => bucket.create(&self.key, value),
            (Some(value), Some(version)) => bucket.compare_and_set(&self.key, version, value),
        };
        let ttl_ms = after.ttl_ms().map(i64::unsigned_abs);
        let written = match ttl_ms.map(Duration::from_millis) {
            None => write().await,
            Some(ttl) if after.is_ttl_set() => write().ttl(ttl).await,
            Some(_) => write().keep_ttl().await,
        };
        match written {
            Ok(_) => Ok(Some(replies)),
            Err(error) if refusal_of(&error) == Some(Refusal::Conflict) => Ok(None),
            Err(error) => Err(Failure::Cluster(error)),
        }
    }

    async fn run_calls(&self, mut entry: Entry) -> Result<(Entry, Vec<Reply>), Failure> {
        let calls = Arc::clone(&self.calls);
        let is_slow = calls.len() > MAX_QUICK_CALLS || calls.iter().any(|call| call.is_slow);
        let run = move || run_all(&calls, &mut entry).map(|replies| (entry, replies));
        let ran = match is_slow {
            true => self.store.compute(run).await.flatten(),
            false => run(),
        };
        let (entry, replies) = ran.map_err(Failure::Refused)?;
        let size = entry.size(self.name);
        self.store
            .near_limit
            .handle_size(self.database.maps.name(), size);
        Ok((entry, replies))
    }

    fn missing(&self) -> Entry {
        Entry::new(milliseconds(wall()), self.database.default_ttl_ms)
    }
}

pub(super) fn stored(found: Found<State>) -> Stored {
    Stored {
        fingerprint: found.context().fingerprint().unwrap_or_default(),
        ttl_ms: found.ttl().map(milliseconds),
        state: found.into_value(),
    }
}

/// A key that still exists has at least a millisecond left.
fn milliseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis())
        .unwrap_or(i64::MAX)
        .max(1)
}

/// Batches with more calls than this run off the connection threads.
const MAX_QUICK_CALLS: usize = 256;
/// Queued jobs older than this are refused. It exceeds `LONGEST_CONTENTION`, so one contended batch
/// does not fail the next. A much longer wait would apply writes after their clients gave up.
const LONGEST_WAIT: Duration = Duration::from_secs(10);
/// How long a batch retries after conflicts, while all later commands on its key wait. A tenth of
/// this would allow only a few rounds at `LONGEST_PAUSE`.
const LONGEST_CONTENTION: Duration = Duration::from_secs(5);
/// The longest pause between two rounds, as a multiple of the last round's duration.
const WIDEST_SPREAD: u32 = 4;
/// Caps the pause after a slow round, so that many retries fit into `LONGEST_CONTENTION`.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
const WAITED: &str = "TRYAGAIN the command has waited for 10 seconds behind others; nothing was \
                      written: see `starling status`";
const CONTENDED: &str = "TRYAGAIN other fronts have changed the key first, and 5 seconds have \
                         passed; nothing was written: if the key is not busy, see \
                         `starling status`";
const FOREIGN: &str =
    "another program has written this strong key: remove it with `starling delete`";
