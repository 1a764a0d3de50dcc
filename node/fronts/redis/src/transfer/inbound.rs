//! The steps of a move from Redis into Starling: claim it, copy, follow, and finish.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use anyhow::{bail, ensure};
use futures_util::FutureExt;
use tokio::time::sleep;

use super::changes::Subscription;
use super::copier::{Activity, CLAIM_MS, Copier, FINISHED, Stopped, WRITTEN};
use super::identity::{CUT_OFF, Identity, replica_offset};
use super::redis_server::{Database, RedisServer};
use super::report::{CopyOptions, Mode, Progress, Summary};
use crate::keyspace::Keyspace;
use crate::store::Ending;
use views::clock::Stopwatch;

/// A run that may copy from a Redis into Starling.
#[expect(missing_debug_implementations, reason = "its observer has none")]
pub struct Inbound<'a>(Copier<'a>);

impl<'a> Inbound<'a> {
    /// Checks the target, and takes the move over from any other copy. Waits for a running
    /// `finish`, so that a supervisor which restarts the copy does not disturb the last step.
    pub async fn claim(
        source: &'a RedisServer,
        target: &'a Keyspace,
        options: CopyOptions<'a>,
    ) -> anyhow::Result<Self> {
        let is_finishing = target.store.is_move_finishing().await;
        if is_finishing.map_err(with_remedy)? {
            (options.observer)(Progress::Waiting);
            while target.store.is_move_finishing().await? {
                sleep(RETRY_AFTER).await;
            }
        }
        Self::take_over(source, target, options).await
    }

    /// Takes the move over for its last step, and keeps copies away until `finish` returns.
    pub async fn claim_to_finish<T>(
        source: &'a RedisServer,
        target: &'a Keyspace,
        options: CopyOptions<'a>,
        finish: impl AsyncFnOnce(Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        target.store.mark_move_finishing().await?;
        // If the mark expires, a copy may take over. This run then fails, and nothing is lost.
        let renew = async {
            loop {
                sleep(RETRY_AFTER).await;
                target.store.mark_move_finishing().await.ok();
            }
        };
        let work = async { finish(Self::take_over(source, target, options).await?).await };
        let result = tokio::select! {
            result = work => result,
            never = renew => never,
        };
        target.store.unmark_move_finishing().await.ok();
        result
    }

    async fn take_over(
        source: &'a RedisServer,
        target: &'a Keyspace,
        options: CopyOptions<'a>,
    ) -> anyhow::Result<Self> {
        let mut copier = Copier::new(source, target, options);
        let (store, address) = (copier.store(), source.address());
        store.write_as_copy();
        let ending = store.move_ending().await.map_err(with_remedy)?;
        match (ending, options.mode) {
            (Some(Ending::Finished), _) => bail!(Stopped(FINISHED)),
            (Some(Ending::Written), Mode::Missing) => return Ok(Self(copier)),
            (Some(Ending::Written), Mode::Empty) => bail!(Stopped(WRITTEN)),
            _ => {}
        }
        let runs = store.move_runs().await?;
        let server = source.database(0).await?;
        replica_offset(&server).await?;
        let identity = Identity::of(&server).await?;
        let is_continued = !runs.is_empty()
            && runs.iter().all(|run| {
                run.address == address
                    || identity.shares_data_with(&Identity::parse(&run.source_id))
            });
        if options.mode == Mode::Missing {
            // The other move would delete the added keys, since its source lacks them.
            let is_unclaimed = runs.iter().all(|run| run.address.is_empty());
            ensure!(is_continued || is_unclaimed, OTHER_MOVE);
            return Ok(Self(copier));
        }
        if !runs.is_empty() {
            copier.include_all_owners().await?;
        }
        if is_continued && options.mode == Mode::Empty {
            copier.identity = runs.first().map(|run| Identity::parse(&run.source_id));
        }
        copier.connection(0).await?;
        let origin = (&*address, &*identity.to_text());
        let must_be_empty = options.mode == Mode::Empty && !is_continued;
        if must_be_empty {
            ensure!(!target.has_more_keys_than(0).await?, HAS_KEYS);
        }
        store
            .claim_move(copier.run, (!must_be_empty).then_some(origin))
            .await?;
        if ending.is_some() {
            store.reopen_move().await?;
        }
        sleep(Duration::from_millis(CLAIM_MS)).await;
        // A front may have written before it noticed the claim.
        if must_be_empty {
            ensure!(!target.has_more_keys_than(0).await?, HAS_KEYS);
            copier.check_claim().await?;
            store.claim_move(copier.run, Some(origin)).await?;
        }
        Ok(Self(copier))
    }

    /// Returns the counts of this run so far.
    pub fn summary(&self) -> &Summary {
        &self.0.summary
    }

    /// Compares all keys once.
    pub async fn copy(&mut self) -> anyhow::Result<()> {
        self.0.compare_everything().await?;
        self.0.check_target().await
    }

    /// Copies all keys, and then follows their changes. Retries after failures of either side.
    pub async fn follow(&mut self) -> anyhow::Result<Infallible> {
        let mut first = Some(Subscription::open(self.0.source).await?);
        loop {
            let followed = async {
                let mut changes = match first.take() {
                    Some(changes) => changes,
                    None => Subscription::open(self.0.source).await?,
                };
                self.0.compare_everything().await?;
                self.follow_until(&mut changes, |_| Ok(false)).await
            };
            match followed.await {
                Err(error) if error.is::<Stopped>() => return Err(error),
                Err(error) => {
                    (self.0.options.observer)(Progress::Interrupted(format!("{error:#}")));
                }
                Ok(()) => {}
            }
            self.0.disconnect();
            sleep(RETRY_AFTER).await;
            // A run that has lost its claim must end even while the source stays down.
            match self.0.check_claim().await {
                Err(error) if error.is::<Stopped>() => return Err(error),
                _ => {}
            }
        }
    }

    /// Compares all keys, and fails if the source still changes. With `writers_stopped`, the
    /// writers need not wait for the comparison: that future is first polled when the backlog is
    /// copied.
    pub async fn verify(
        &mut self,
        writers_stopped: Option<impl Future<Output = anyhow::Result<()>>>,
        accepts_loss: bool,
    ) -> anyhow::Result<()> {
        let source = self.0.connection(0).await?;
        let mut keys_before = source.key_count().await?;
        let mut changes = match Subscription::open(self.0.source).await {
            Err(error) if writers_stopped.is_some() => return Err(error),
            opened => opened.ok(),
        };
        self.0.compare_everything().await?;
        if let Some((changes, writers_stopped)) = changes.as_mut().zip(writers_stopped) {
            self.follow_until(changes, Ok).await?;
            ensure!(
                accepts_loss || self.0.summary.refused.is_empty(),
                HAS_MISFITS
            );
            self.0.check_target().await?;
            (self.0.options.observer)(Progress::Ready);
            let mut writers_stopped = pin!(writers_stopped);
            self.follow_until(changes, |_| {
                Ok((&mut writers_stopped).now_or_never().transpose()?.is_some())
            })
            .await?;
            keys_before = source.key_count().await?;
            self.catch_up(changes).await?;
        }

        wait_for_late_writes(&source).await?;
        let is_quiet = match &mut changes {
            // Tracking messages name no database, so an equal key may only share its name with a
            // key that expired in another database. A replica counts no expiries, so only a lower
            // key count reveals that case.
            Some(changes) => match self.catch_up(changes).await? {
                Activity::None => true,
                Activity::Equal => source.key_count().await? < keys_before,
                Activity::Changed => false,
            },
            None => self.0.compare_everything().await? < Activity::Changed,
        };
        ensure!(is_quiet, STILL_CHANGES);
        ensure!(
            accepts_loss || self.0.summary.refused.is_empty(),
            HAS_MISFITS
        );
        self.0.check_target().await
    }

    /// Ends the move for good.
    pub async fn finish(&self) -> anyhow::Result<()> {
        Ok(self.0.store().finish_move(self.0.run).await?)
    }

    /// Copies changes in rounds, and calls `is_done` after each with whether the backlog is small.
    async fn follow_until(
        &mut self,
        changes: &mut Subscription,
        mut is_done: impl FnMut(bool) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let mut checked = Stopwatch::start();
        loop {
            let (began, (before, _)) = (Stopwatch::start(), changes.waiting());
            self.catch_up(changes).await?;
            let (waiting, oldest) = changes.waiting();
            self.report(waiting, oldest);
            if is_done(began.elapsed() < SHORT_ROUND && waiting <= before.max(self.0.batch_size()))?
            {
                return Ok(());
            } else if checked.elapsed() > RETRY_AFTER {
                self.0.check_target().await?;
                replica_offset(&self.0.connection(0).await?).await?;
                checked = Stopwatch::start();
            }
            sleep(ROUND).await;
        }
    }

    /// Copies the changes up to now.
    async fn catch_up(&mut self, changes: &mut Subscription) -> anyhow::Result<Activity> {
        let taken = changes.take().await?;
        if taken.is_everything {
            return self.0.compare_everything().await.map(|_| Activity::Changed);
        } else if taken.names.is_empty() {
            return Ok(Activity::None);
        }
        let (databases, _) = self.0.databases().await?;
        let names = Vec::from_iter(taken.names);
        let (mut left, mut activity) = (names.len(), Activity::None);
        for batch in names.chunks(self.0.batch_size()) {
            for &database in &databases {
                activity = activity.max(self.0.copy(database, batch).await?);
            }
            left -= batch.len();
            if left > 0 {
                self.report(left + changes.waiting().0, taken.oldest);
            }
        }
        Ok(activity)
    }

    fn report(&self, waiting: usize, oldest: Option<Stopwatch>) {
        (self.0.options.observer)(Progress::Following {
            waiting,
            behind: oldest.map_or(Duration::ZERO, |oldest| oldest.elapsed()),
            refused: self.0.summary.refused.len(),
        });
    }
}

/// Adds advice on how to proceed to an error of the first request that needs every region.
fn with_remedy(error: starling::Error) -> anyhow::Error {
    match error.is_transient() {
        true => anyhow::Error::new(error).context(NO_MAJORITY),
        false => error.into(),
    }
}

/// Waits so that a writer that was not stopped can reveal itself. A replica must also hear from its
/// primary meanwhile, since a broken link counts as up for a minute.
async fn wait_for_late_writes(source: &Database) -> anyhow::Result<()> {
    let (began, before) = (Stopwatch::start(), replica_offset(source).await?);
    sleep(QUIET).await;
    while replica_offset(source)
        .await?
        .is_some_and(|offset| Some(offset) == before)
    {
        ensure!(began.elapsed() < LONGEST_SILENCE, CUT_OFF);
        sleep(ROUND).await;
    }
    Ok(())
}

/// The pause between rounds of copying changes. A longer pause adds to the lag of the copy and to
/// the writers' downtime; a shorter one polls an idle source more often.
const ROUND: Duration = Duration::from_millis(100);
/// The interval of retries and checks. It also renews the `move-finishing` mark, so it must stay
/// well below that mark's time to live of 15 seconds.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long the source must not change before a move is finished.
const QUIET: Duration = Duration::from_secs(2);
/// The backlog counts as small only after a round shorter than this, because the writers' downtime
/// includes up to two rounds.
const SHORT_ROUND: Duration = Duration::from_secs(1);
/// By default, an idle primary pings its replicas every ten seconds.
const LONGEST_SILENCE: Duration = Duration::from_secs(15);

const HAS_MISFITS: &str =
    "the move is not finished: change or delete those keys, or pass --accept-data-loss";
const HAS_KEYS: &str = "Starling has keys that are not from this Redis; nothing was copied. `copy \
    --missing` keeps them, and `copy --replace` overwrites and deletes them. Or use fronts with \
    another --name";
const NO_MAJORITY: &str = "a move needs most nodes of every region; nothing was copied: start \
    them, or remove those that are gone for good with `starling ring remove`";
const OTHER_MOVE: &str = "a move from another Redis is not finished, and would delete these keys; \
    nothing was copied: finish that move, and run `starling delete NAME-settings move-ended`. Or \
    use fronts with another --name";
const STILL_CHANGES: &str = "keys still change in Redis, so the move is not finished: stop all its \
                             writers, and run this again";
