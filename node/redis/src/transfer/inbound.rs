//! The steps of a move from Redis into Starling: claim it, copy, follow, and finish.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use anyhow::{bail, ensure};
use futures_util::FutureExt;
use tokio::time::sleep;

use super::changes::Subscription;
use super::copier::{CLAIM_MS, Copier, FINISHED, Stopped, WRITTEN};
use super::redis_server::RedisServer;
use super::report::{CopyOptions, Mode, Progress, Summary};
use crate::keyspace::Keyspace;
use crate::store::Ending;
use views::clock::Stopwatch;

/// A run that may copy from a Redis into Starling.
#[expect(missing_debug_implementations, reason = "its observer has none")]
pub struct Inbound<'a>(Copier<'a>);

impl<'a> Inbound<'a> {
    /// Checks the target, and takes the move over from any other run.
    pub async fn claim(
        source: &'a RedisServer,
        target: &'a Keyspace,
        options: CopyOptions<'a>,
    ) -> anyhow::Result<Self> {
        let mut copier = Copier::new(source, target, options);
        let (store, address) = (copier.store(), source.address());
        ensure!(store.is_upgraded(), NOT_UPGRADED);
        store.write_as_copy();
        let ending = store.move_ending().await?;
        match (ending, options.mode) {
            (Some(Ending::Finished), _) => bail!(Stopped(FINISHED)),
            (_, Mode::Missing) => return Ok(Self(copier)),
            (Some(Ending::Written), Mode::Empty) => bail!(Stopped(WRITTEN)),
            _ => {}
        }
        let runs = store.move_runs().await?;
        let is_continued = !runs.is_empty() && runs.iter().all(|run| run.address == address);
        if is_continued && options.mode == Mode::Empty {
            copier.source_id = runs.first().map(|run| run.source_id.clone());
        }
        copier.connection(0).await?;
        let origin = (&*address, copier.source_id.as_deref().unwrap_or_default());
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

    /// Returns what it has done so far.
    #[must_use]
    pub fn summary(&self) -> &Summary {
        &self.0.summary
    }

    /// Compares all keys once.
    pub async fn copy(&mut self) -> anyhow::Result<()> {
        self.0.compare_everything().await
    }

    /// Copies all keys, and then their changes. It outlasts failures of both sides.
    pub async fn follow(&mut self) -> anyhow::Result<Infallible> {
        let mut first = Some(Subscription::open(self.0.source).await?);
        loop {
            let followed = async {
                let mut changes = match first.take() {
                    Some(changes) => changes,
                    None => Subscription::open(self.0.source).await?,
                };
                self.0.compare_everything().await?;
                self.follow_until(&mut changes, std::future::pending())
                    .await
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
            // It must also end while the source stays down.
            match self.0.check_claim().await {
                Err(error) if error.is::<Stopped>() => return Err(error),
                _ => {}
            }
        }
    }

    /// Compares all keys, and fails if the source still changes. With `writers_stopped`, it follows
    /// the source until that completes, so the writers need not wait for the comparison.
    pub async fn verify(
        &mut self,
        writers_stopped: Option<impl Future<Output = anyhow::Result<()>>>,
    ) -> anyhow::Result<()> {
        let mut changes = Subscription::open(self.0.source).await?;
        self.0.compare_everything().await?;
        if let Some(writers_stopped) = writers_stopped {
            self.follow_until(&mut changes, writers_stopped).await?;
        }
        sleep(QUIET).await;
        ensure!(
            !self.catch_up(&mut changes, Stopwatch::start()).await?,
            STILL_CHANGES
        );
        self.0.check_claim().await
    }

    /// Ends the move for good.
    pub async fn finish(&self) -> anyhow::Result<()> {
        Ok(self.0.store().finish_move(self.0.run).await?)
    }

    /// Its last round begins after `end` has completed.
    async fn follow_until(
        &mut self,
        changes: &mut Subscription,
        end: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let mut end = pin!(end);
        let (mut complete_at, mut checked) = (Stopwatch::start(), Stopwatch::start());
        let mut has_ended = false;
        loop {
            let began = Stopwatch::start();
            self.catch_up(changes, complete_at).await?;
            complete_at = began;
            self.report(changes.waiting(), began.elapsed());
            if has_ended {
                return Ok(());
            } else if checked.elapsed() > RETRY_AFTER {
                self.0.check_claim().await?;
                checked = Stopwatch::start();
            }
            sleep(ROUND).await;
            has_ended = (&mut end).now_or_never().transpose()?.is_some();
        }
    }

    /// Copies the changes up to now. Returns whether somebody has written to the source.
    async fn catch_up(
        &mut self,
        changes: &mut Subscription,
        complete_at: Stopwatch,
    ) -> anyhow::Result<bool> {
        let taken = changes.take().await?;
        if taken.is_everything {
            return self.0.compare_everything().await.map(|()| true);
        } else if taken.names.is_empty() {
            return Ok(false);
        }
        let (databases, _) = self.0.databases().await?;
        let names = Vec::from_iter(taken.names);
        let (mut left, mut is_written_to) = (names.len(), false);
        for batch in names.chunks(self.0.batch_size()) {
            for &database in &databases {
                is_written_to |= self.0.copy(database, batch).await?;
            }
            left -= batch.len();
            if left > 0 {
                self.report(left + changes.waiting(), complete_at.elapsed());
            }
        }
        Ok(is_written_to)
    }

    fn report(&self, waiting: usize, behind: Duration) {
        (self.0.options.observer)(Progress::Following {
            waiting,
            behind,
            refused: self.0.summary.refused.len(),
        });
    }
}

const ROUND: Duration = Duration::from_millis(100);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long the source must not change before a move is finished.
const QUIET: Duration = Duration::from_secs(2);
const NOT_UPGRADED: &str = "fronts of version 0.2.0 may still run, and would not protect their \
    writes from a copy; nothing was copied: restart a front with --finish-upgrade";
const HAS_KEYS: &str = "Starling has keys that are not from this Redis; nothing was copied. `copy \
    --missing` keeps them, and `copy --replace` overwrites and deletes them. Or use fronts with \
    another --name";
const STILL_CHANGES: &str = "keys still change in Redis, so the move is not finished: stop all its \
                             writers, and run this again";
