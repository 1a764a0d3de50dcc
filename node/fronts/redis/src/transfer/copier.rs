//! Makes keys in Starling equal to those in a Redis, for as long as this run holds the claim.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::future::{join_all, try_join_all};

use super::identity::{Identity, replica_offset};
use super::redis_server::{Database, Found, RedisServer, now_ms};
use super::report::{CopyOptions, Mode, Pace, Progress, Summary};
use super::retry::patiently;
use crate::commands::MAY_BE_APPLIED;
use crate::entry::Record;
use crate::keyspace::{DatabaseGeneration, Keyspace, is_valid_key};
use crate::resp::Reply;
use crate::store::{Ending, Snapshot, Store};
use listener::DATABASES;

pub(super) struct Copier<'a> {
    pub(super) source: &'a RedisServer,
    pub(super) target: &'a Keyspace,
    pub(super) options: CopyOptions<'a>,
    /// The number of this run in the [claim](Store::claim_move).
    pub(super) run: u64,
    /// The process of the source from which the target's keys were copied.
    pub(super) identity: Option<Identity>,
    /// `--replace` confirms the deletes of the first comparison, but not of later ones.
    may_delete_most: bool,
    pub(super) summary: Summary,
    pace: Pace,
    connections: BTreeMap<u8, Database>,
    /// The databases of the target that were compared since the last full comparison began.
    generations: BTreeMap<u8, DatabaseGeneration>,
}

/// This run may not write any more.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Stopped(pub(super) &'static str);

/// What a comparison says about writers at the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    /// The keys are missing or have expired.
    None,
    /// A key exists, and equals its copy.
    Equal,
    Changed,
}

/// One key on both sides.
struct Pair {
    key: Bytes,
    wanted: Option<Record>,
    /// `None` if the target cannot have such a key.
    found: Option<Snapshot>,
    misfit: Option<String>,
}

impl<'a> Copier<'a> {
    pub(super) fn new(
        source: &'a RedisServer,
        target: &'a Keyspace,
        options: CopyOptions<'a>,
    ) -> Self {
        Self {
            source,
            target,
            options,
            run: fastrand::u64(..),
            identity: None,
            may_delete_most: options.mode == Mode::Replace,
            summary: Summary::default(),
            pace: Pace::new(options.rate),
            connections: BTreeMap::new(),
            generations: BTreeMap::new(),
        }
    }

    pub(super) fn store(&self) -> &'a Arc<Store> {
        &self.target.store
    }

    pub(super) fn disconnect(&mut self) {
        self.connections.clear();
    }

    /// Fails if the move has ended, or another run has taken it over.
    pub(super) async fn check_claim(&self) -> anyhow::Result<()> {
        let (runs, ending) = patiently(|| async {
            Ok(tokio::try_join!(
                self.store().move_runs(),
                self.store().move_ending()
            )?)
        })
        .await?;
        match ending {
            Some(Ending::Finished) => bail!(Stopped(FINISHED)),
            // This mode overwrites nothing, so it needs no claim.
            _ if self.options.mode == Mode::Missing => {}
            Some(Ending::Written) => bail!(Stopped(WRITTEN)),
            None => ensure!(
                matches!(&runs[..], [run] if run.number == self.run),
                Stopped(TAKEN_OVER)
            ),
        }
        Ok(())
    }

    /// Fails if the keys that were compared may no longer be in the target.
    pub(super) async fn check_target(&self) -> anyhow::Result<()> {
        self.check_claim().await?;
        let check = async |(&database, before): (&u8, &DatabaseGeneration)| {
            ensure!(
                self.target.generation(database).await? == *before,
                "database {database} of Starling was flushed or dropped during the move, and lacks \
                 keys until a `copy` or `finish` has compared them all again"
            );
            Ok(())
        };
        try_join_all(self.generations.iter().map(check)).await?;
        Ok(())
    }

    /// Makes all later comparisons see a write that has reached only one owner. Otherwise that
    /// write would appear when its owner returns, and spoil a key that was found equal.
    pub(super) async fn include_all_owners(&self) -> anyhow::Result<()> {
        if !self.options.accepts_missing_owners {
            let reached = self.store().reach_all_owners().await;
            reached.context(MISSING_OWNER)?;
            self.store().read_from_all_owners();
        }
        Ok(())
    }

    /// Returns the databases that have keys on either side, and how many the source has in all.
    pub(super) async fn databases(&mut self) -> anyhow::Result<(Vec<u8>, u64)> {
        let sizes = self.connection(0).await?.sizes().await?;
        self.summary.refused.retain(|(_, key), _| key.is_some());
        for (&number, keys) in sizes.range(u32::from(DATABASES)..) {
            let keys = views::text::quantity(*keys, "key");
            let why = format!("Starling has the databases 0 to 15, so the move leaves out {keys}");
            self.summary.refused.insert((number, None), why);
        }
        let is_used = |&it: &u8| sizes.contains_key(&it.into()) || self.store().sees_database(it);
        Ok((
            (0..DATABASES).filter(is_used).collect(),
            sizes.values().sum(),
        ))
    }

    pub(super) async fn compare_everything(&mut self) -> anyhow::Result<Activity> {
        replica_offset(&self.connection(0).await?).await?;
        let (databases, all) = self.databases().await?;
        self.generations.clear();
        // Forget refused keys that the source has deleted since. No listing would reveal them.
        for (database, key) in Vec::from_iter(self.summary.refused.keys().cloned()) {
            if let (Ok(database), Some(key)) = (u8::try_from(database), key)
                && !self.connection(database).await?.has(&key).await?
            {
                self.note_misfit(database, &key, None)?;
            }
        }
        let mut done = 0;
        (self.options.observer)(Progress::Compared(done, Some(all)));
        let mut activity = Activity::None;
        // Deletes come first, while the target may still be empty.
        if self.options.mode != Mode::Missing {
            activity = self.delete_extra_keys(&databases).await?;
        }
        for database in databases {
            let mut cursor = Some(0);
            while let Some(at) = cursor {
                let keys;
                (keys, cursor) = self.connection(database).await?.keys(at).await?;
                for batch in keys.chunks(self.batch_size()) {
                    activity = activity.max(self.copy(database, batch).await?);
                    done += batch.len() as u64;
                    (self.options.observer)(Progress::Compared(done, Some(all.max(done))));
                }
            }
        }
        replica_offset(&self.connection(0).await?).await?;
        Ok(activity)
    }

    pub(super) fn batch_size(&self) -> usize {
        self.pace.batch_size()
    }

    pub(super) async fn copy(&mut self, database: u8, keys: &[Bytes]) -> anyhow::Result<Activity> {
        self.pace.admit(keys.len()).await;
        let source = self.connection(database).await?;
        if !self.generations.contains_key(&database) {
            let generation = patiently(|| self.target.open_database(database)).await?;
            self.generations.insert(database, generation);
        }
        let mut left = keys.to_vec();
        let (mut activity, mut failures) = (Activity::None, 0);
        while !left.is_empty() {
            let pairs = left
                .iter()
                .map(|key| self.read(&source, database, key.clone()));
            let mut pairs = try_join_all(pairs).await?;
            // A key that Starling has refused always differs from its copy, so it indicates no
            // writer.
            let is_refused = |pair: &Pair| {
                self.summary
                    .refused
                    .contains_key(&(database.into(), Some(pair.key.clone())))
            };
            let of_pair = |pair| {
                if is_refused(pair) {
                    Activity::Equal.min(pair.activity())
                } else {
                    pair.activity()
                }
            };
            activity = pairs.iter().map(of_pair).fold(activity, Ord::max);
            for pair in &mut pairs {
                self.note_misfit(database, &pair.key, pair.misfit.take())?;
            }
            pairs.retain(|pair| {
                let count = match (pair.is_equal(), pair.found(), self.options.mode) {
                    (true, ..) => &mut self.summary.unchanged,
                    (false, Some(_), Mode::Missing) => &mut self.summary.kept,
                    (false, ..) => return true,
                };
                *count += u64::from(pair.wanted.is_some());
                false
            });
            let before = left.len();
            let error;
            (left, error) = self.write(database, pairs).await?;
            failures = if left.len() < before { 0 } else { failures + 1 };
            if failures >= ATTEMPTS {
                return Err(error.map_or_else(
                    || anyhow::anyhow!("keys keep changing in Starling"),
                    Reply::into_error,
                ));
            }
            tokio::time::sleep(PAUSE * failures).await;
        }
        Ok(activity)
    }

    /// Deletes the keys that the source lacks. Counts them first, because the target may have their
    /// only copy.
    async fn delete_extra_keys(&mut self, databases: &[u8]) -> anyhow::Result<Activity> {
        let source = self.connection(0).await?;
        let at_start = Identity::of(&source).await?;
        let (mut all, mut gone, mut pages) = (0, 0, Vec::new());
        for &database in databases {
            let mut cursor = Some(0);
            while let Some(at) = cursor {
                let keys;
                (keys, cursor) = patiently(|| self.target.keys(database, at)).await?;
                let extra = self.lacking_at_source(database, &keys).await?.len();
                (all, gone) = (all + keys.len(), gone + extra);
                pages.extend((extra > 0).then_some((database, at, cursor)));
            }
        }
        let now = Identity::of(&source).await?;
        let is_flushed = self
            .identity
            .as_ref()
            .is_some_and(|known| now.has_flushed_since(known));
        ensure!(
            self.may_delete_most || is_flushed || gone < FEW_KEYS || 2 * gone <= all,
            Stopped(MOSTLY_GONE)
        );

        let mut activity = Activity::None;
        for (database, first, end) in pages {
            let mut cursor = Some(first);
            while let Some(at) = cursor.filter(|&at| end.is_none_or(|end| at < end)) {
                let keys;
                (keys, cursor) = patiently(|| self.target.keys(database, at)).await?;
                for batch in self
                    .lacking_at_source(database, &keys)
                    .await?
                    .chunks(self.batch_size())
                {
                    activity = activity.max(self.copy(database, batch).await?);
                }
            }
        }
        (self.identity, self.may_delete_most) = (Some(at_start), false);
        Ok(activity)
    }

    async fn lacking_at_source(
        &mut self,
        database: u8,
        keys: &[Bytes],
    ) -> anyhow::Result<Vec<Bytes>> {
        let source = self.connection(database).await?;
        let mut lacking = Vec::new();
        for batch in keys.chunks(self.batch_size()) {
            self.pace.admit(batch.len()).await;
            let found = try_join_all(batch.iter().map(|key| source.has(key))).await?;
            lacking.extend(
                batch
                    .iter()
                    .zip(found)
                    .filter(|(_, is_found)| !is_found)
                    .map(|(key, _)| key.clone()),
            );
        }
        Ok(lacking)
    }

    async fn read(&self, source: &Database, database: u8, key: Bytes) -> anyhow::Result<Pair> {
        let (wanted, misfit) = match source.read(&key).await? {
            Found::Missing => (None, None),
            Found::Record(record) => (Some(record), None),
            // An older copy of the key would be stale, so the copy is deleted.
            Found::Misfit(why) => (None, Some(why)),
        };
        let found = match is_valid_key(&key) {
            true => Some(
                patiently(|| {
                    self.store()
                        .snapshot(database, key.clone())
                        .map_err(Reply::into_error)
                })
                .await?,
            ),
            false => None,
        };

        Ok(Pair {
            key,
            wanted,
            found,
            misfit,
        })
    }

    /// Returns the keys that have to be compared again, and the last error among them.
    async fn write(
        &mut self,
        database: u8,
        pairs: Vec<Pair>,
    ) -> anyhow::Result<(Vec<Bytes>, Option<Reply>)> {
        if pairs.is_empty() {
            return Ok((Vec::new(), None));
        }
        // The next run waits longer than this deadline, so a process that is paused here cannot
        // write stale data afterwards.
        let deadline_ms = Some(now_ms() + CLAIM_MS.cast_signed());
        self.check_claim().await?;
        let store = self.store();
        let write = async |pair: &Pair| {
            let Some(found) = &pair.found else {
                return Ok(true);
            };
            match store
                .replace(found, pair.wanted.as_ref(), deadline_ms)
                .await
            {
                // The difference may be too large for one write, although the key is not.
                Err(error) if is_limit(&error) && found.record.is_some() => {
                    store.replace(found, None, deadline_ms).await.map(|_| false)
                }
                written => written,
            }
        };
        let results = join_all(pairs.iter().map(write)).await;
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        if errors.any(may_be_applied) {
            patiently(|| self.include_all_owners()).await?;
        }
        let (mut left, mut last_error) = (Vec::new(), None);
        for (pair, result) in pairs.into_iter().zip(results) {
            match result {
                Ok(true) if pair.wanted.is_some() => self.summary.written += 1,
                Ok(true) => self.summary.deleted += 1,
                Err(error) if is_limit(&error) && pair.wanted.is_some() => {
                    self.note_misfit(database, &pair.key, Some(error.into_error().to_string()))?;
                }
                other => {
                    last_error = other.err().or(last_error);
                    left.push(pair.key);
                }
            }
        }
        Ok((left, last_error))
    }

    fn note_misfit(
        &mut self,
        database: u8,
        key: &Bytes,
        why: Option<String>,
    ) -> anyhow::Result<()> {
        let (refused, place) = (
            &mut self.summary.refused,
            (database.into(), Some(key.clone())),
        );
        match why {
            Some(why) => refused.insert(place, why),
            None => refused.remove(&place),
        };
        ensure!(refused.len() <= MAX_MISFITS, Stopped(TOO_MANY));
        Ok(())
    }

    /// A source that has restarted without its data must not empty what may be the only copy.
    pub(super) async fn connection(&mut self, database: u8) -> anyhow::Result<Database> {
        if let Some(open) = self.connections.get(&database) {
            return Ok(open.clone());
        }
        let new = self.source.database(database.into()).await?;
        let identity = Identity::of(&new).await?;
        if self
            .identity
            .as_ref()
            .is_some_and(|known| known.run_id != identity.run_id)
        {
            ensure!(
                self.connections.is_empty(),
                "the address of Redis now leads to another server"
            );
            // This fails while the server still loads its keys.
            new.has(b"").await?;
            let left = new.key_count().await?;
            let has_lost_keys = self.target.has_more_keys_than(left * 2).await?;
            ensure!(!has_lost_keys, Stopped(RESTARTED));
            self.identity = None;
        }
        self.identity.get_or_insert(identity);
        self.connections.insert(database, new.clone());
        Ok(new)
    }
}

impl Pair {
    fn found(&self) -> Option<&Record> {
        self.found.as_ref()?.record.as_ref()
    }

    fn is_equal(&self) -> bool {
        match (&self.wanted, self.found()) {
            (None, None) => true,
            (Some(wanted), Some(found)) => is_copy(wanted, found),
            (Some(_), None) | (None, Some(_)) => false,
        }
    }

    fn activity(&self) -> Activity {
        match (&self.wanted, self.found()) {
            (Some(_), _) if self.is_equal() => Activity::Equal,
            (Some(_), Some(_)) => Activity::Changed,
            (Some(record), _) | (None, Some(record)) if !expires_soon(record) => Activity::Changed,
            (None, _) if self.misfit.is_none() => Activity::None,
            _ => Activity::Equal,
        }
    }
}

/// Returns whether the key may have expired on the other side already.
pub(super) fn expires_soon(record: &Record) -> bool {
    record
        .expires_ms
        .is_some_and(|at_ms| at_ms <= now_ms() + CLAIM_MS.cast_signed())
}

pub(super) fn is_copy(wanted: &Record, found: &Record) -> bool {
    let is_end_equal = match (wanted.expires_ms, found.expires_ms) {
        (Some(wanted), Some(found)) => wanted.abs_diff(found) < TOLERANCE_MS,
        (wanted, found) => wanted == found,
    };
    is_end_equal && wanted.contents == found.contents
}

fn may_be_applied(error: &Reply) -> bool {
    error
        .error_text()
        .is_some_and(|text| text.starts_with(MAY_BE_APPLIED))
}

fn is_limit(error: &Reply) -> bool {
    error
        .error_text()
        .is_some_and(|text| text.starts_with("LIMIT "))
}

/// How long a check of the claim stays valid. Fronts also notice a new claim within this time.
pub(super) const CLAIM_MS: u64 = 5_000;
/// How far the expiry times of a key and its copy may differ. The copy expires later by the
/// duration of its write.
const TOLERANCE_MS: u64 = 1_000;
/// In a tiny database, a few logouts are already most of the keys.
const FEW_KEYS: usize = 10;
const ATTEMPTS: u32 = 8;
const PAUSE: Duration = Duration::from_millis(250);
const MAX_MISFITS: usize = 100_000;
pub(super) const FINISHED: &str = "the move was finished, and the keys now belong to the \
    application; nothing more was copied";
pub(super) const WRITTEN: &str = "an application has written to Starling, which has ended the \
    move; nothing more was copied. If your application still uses Redis, run `copy --replace`: it \
    discards the writes to Starling, and reopens the move. If it uses Starling now, no `finish` is \
    needed, and `copy --missing` adds the keys that Starling lacks, even deleted ones";
const RESTARTED: &str = "Redis has restarted with fewer than half of the keys; the copy has \
    stopped, and Starling still has them. To keep them, start the application with the URL of a \
    front. To delete them, run `copy --replace`";
const MOSTLY_GONE: &str = "Redis lacks most of the keys in Starling, although no command has \
    flushed it; the copy has stopped, and nothing was deleted. Check that this is the right \
    server. To delete those keys, run `copy --replace`";
const MISSING_OWNER: &str = "a node does not answer, and may hold an unconfirmed write of an \
    earlier copy; the move is not finished: run this again once `starling status` shows all nodes. \
    If that node is gone for good, pass --accept-missing-owners";
const TAKEN_OVER: &str = "another `starling redis-move` has taken over; this one has stopped";
const TOO_MANY: &str = "more than 100,000 keys do not fit, so the copy has stopped: see `starling \
                        redis-move check`";
