//! Mutual exclusion between restores of a bucket. Two concurrent restores would both add to the
//! same counters and lists.
//!
//! A restore adds a *claim* to the bucket's notes and then reads the notes, both at a majority. If
//! two restores race, at least one sees the other's claim and withdraws. The holder renews its
//! claim before writing. Another restore may remove a claim that is no longer renewed, which the
//! holder notices at its next renewal. Only monotonic clocks are used.
//!
//! The parts of one restore write different keys, so their claims do not exclude each other.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::Event;
use super::notes::{Note, Notes};
use crate::clock;
use crate::error::Error;
use ring::mutant;

/// The claim on one bucket.
pub(super) struct Claim {
    bucket: String,
    holder: u128,
    /// The number of renewals, and the start time of the last renewal.
    renewed: Mutex<(u32, Instant)>,
}

/// The claims of other restores, each with its bucket.
type Others<'a> = BTreeSet<(&'a str, Note)>;

/// The upper half of a claim's holder: 48 bits of the hash that the parts of a restore share, and
/// the number of the part. 0 for a restore without parts, as in earlier releases.
#[derive(Clone, Copy)]
pub(super) struct ClaimScope(u128);

impl ClaimScope {
    pub(super) fn of(part_id: Option<(u128, u32)>) -> Self {
        Self(part_id.map_or(0, |(id, number)| (id >> 80 << 16) | u128::from(number)))
    }

    /// Returns whether the claim of `holder` conflicts with this scope. Only different parts of the
    /// same restore are compatible.
    fn excludes(self, holder: u128) -> bool {
        let other = holder >> 64;
        other == self.0 || other >> 16 != self.0 >> 16
    }
}

/// Claims all `buckets` or none. On a conflict, waits to see whether the other restore is still
/// running, and takes over abandoned claims. An abandoned claim is the only trace of the writes
/// that its holder left in flight, so it stays until `await_writes` has succeeded for its bucket.
pub(super) async fn acquire(
    notes: &Notes<'_>,
    buckets: &[&str],
    scope: ClaimScope,
    observer: &dyn Fn(Event<'_>),
    await_writes: impl AsyncFn(BTreeSet<&str>) -> Result<(), Error>,
) -> Result<Vec<Claim>, Error> {
    let mut abandoned = Others::new();
    loop {
        let holder = (scope.0 << 64) | u128::from(random()?);
        let began = clock::now();
        let own = [Note::Claim(holder, 0)];
        each(buckets, async |bucket| {
            let stale = abandoned.iter().filter(|(of, _)| *of == bucket);
            notes
                .write(bucket, &own, &Vec::from_iter(stale.map(|claim| claim.1)))
                .await
        })
        .await?;
        let mut others = read(notes, buckets, scope).await?;
        others.retain(|(_, note)| !own.contains(note));
        if others.is_empty() {
            let claim = |bucket: &&str| Claim {
                bucket: (*bucket).to_owned(),
                holder,
                renewed: Mutex::new((0, began)),
            };
            return Ok(buckets.iter().map(claim).collect());
        }
        each(buckets, async |bucket| notes.write(bucket, &[], &own).await).await?;
        observer(Event::Notice(WAITING));
        abandoned = await_end(notes, buckets, scope, others).await?;
        await_writes(abandoned.iter().map(|claim| claim.0).collect()).await?;
    }
}

/// Fails if a restore keeps writing a bucket.
pub(super) async fn await_idle(
    notes: &Notes<'_>,
    bucket: &str,
    observer: &dyn Fn(Event<'_>),
) -> Result<(), Error> {
    let scope = ClaimScope::of(None);
    let others = read(notes, &[bucket], scope).await?;
    if !others.is_empty() {
        observer(Event::Notice(WAITING));
        await_end(notes, &[bucket], scope, others).await?;
    }
    Ok(())
}

/// Waits until the other claims are released or abandoned, and returns the abandoned claims. Fails
/// if a claim is renewed meanwhile.
async fn await_end<'a>(
    notes: &Notes<'_>,
    buckets: &[&'a str],
    scope: ClaimScope,
    mut seen: Others<'a>,
) -> Result<Others<'a>, Error> {
    let mut since = clock::now();
    loop {
        // Jitter keeps two restores that both withdrew from colliding again.
        sleep(Duration::from_millis(50 + random()? % 400)).await;
        let asked_at = clock::now();
        let others = read(notes, buckets, scope).await?;
        let mut new = others.difference(&seen).peekable();
        if new.peek().is_some() {
            since = clock::now();
        }
        if let Some((bucket, _)) = new.find(|(_, note)| matches!(note, Note::Claim(_, 1..))) {
            return Err(Error::Refused(format!(
                "another restore is writing bucket {bucket}; this command has written no key: \
                 wait until the other restore ends"
            )));
        } else if others.is_empty() || asked_at >= since + ABANDONED_AFTER {
            return Ok(others);
        }
        seen = others;
    }
}

impl Claim {
    /// Renews the claim if necessary, so that the claim outlasts a write sent now.
    pub(super) async fn renew_if_due(&self, notes: &Notes<'_>) -> Result<(), Error> {
        mutant!(ClaimNotRenewed => return Ok(()));
        let mut renewed = self.renewed.lock().await;
        let mut oldest = RENEW_EVERY;
        while renewed.1.elapsed() >= oldest {
            *renewed = self.renew(notes, renewed.0).await?;
            // Renew again only if the renewal itself was so slow that too little time is left.
            oldest = 2 * RENEW_EVERY;
        }
        Ok(())
    }

    /// Renews the claim unconditionally. Fails if the claim was lost.
    pub(super) async fn renew_now(&self, notes: &Notes<'_>) -> Result<(), Error> {
        let mut renewed = self.renewed.lock().await;
        *renewed = self.renew(notes, renewed.0).await?;
        Ok(())
    }

    async fn renew(&self, notes: &Notes<'_>, count: u32) -> Result<(u32, Instant), Error> {
        let began = clock::now();
        let note = |count| Note::Claim(self.holder, count);
        let older = Vec::from_iter(count.checked_sub(1).map(note));
        notes
            .write(&self.bucket, &[note(count + 1)], &older)
            .await?;
        // A takeover removes our previous note and then looks for a newer note. We write and then
        // read too, so at least one side sees the conflict.
        if !notes.read(&self.bucket).await?.contains(&note(count)) {
            // The new note stays, because writes may be in flight to the emptied bucket.
            return Err(Error::Refused(format!(
                "bucket {} was emptied, or another restore has taken it over; this restore has \
                 stopped: to restore into the emptied bucket, repeat the command, with --missing \
                 if the bucket has keys",
                self.bucket
            )));
        }
        Ok((count + 1, began))
    }

    /// Releases the claim, and removes the notes in `others` in the same write.
    pub(super) async fn release(&self, notes: &Notes<'_>, others: &[Note]) -> Result<(), Error> {
        let count = self.renewed.lock().await.0;
        let own = (count.saturating_sub(1)..=count).map(|number| Note::Claim(self.holder, number));
        let all: Vec<_> = own.chain(others.iter().copied()).collect();
        notes.write(&self.bucket, &[], &all).await
    }
}

async fn read<'a>(
    notes: &Notes<'_>,
    buckets: &[&'a str],
    scope: ClaimScope,
) -> Result<Others<'a>, Error> {
    let all = each(buckets, async |bucket| {
        let all = notes.read(bucket).await?.into_iter();
        let claims =
            all.filter(|note| matches!(*note, Note::Claim(holder, _) if scope.excludes(holder)));
        Ok(Vec::from_iter(claims.map(|claim| (bucket, claim))))
    });
    Ok(all.await?.into_iter().flatten().collect())
}

async fn each<'a, T>(
    buckets: &[&'a str],
    ask: impl AsyncFn(&'a str) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let answers = stream::iter(buckets).map(|bucket| ask(bucket));
    answers.buffer_unordered(64).try_collect().await
}

pub(super) fn random() -> Result<u64, Error> {
    getrandom::u64().map_err(|error| Error::Storage(error.to_string()))
}

const RENEW_EVERY: Duration = Duration::from_secs(2);
/// How long a write may take.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// A claim counts as abandoned after this long without renewal. The holder's last write has timed
/// out by then.
const ABANDONED_AFTER: Duration = Duration::from_secs(12);
const WAITING: &str = "another restore has claimed a bucket; waiting to see whether it still runs";
