//! Writes one record of an import, with retries for as long as a cluster may need to recover.

use std::time::Duration;

use super::plan::ImportPlan;
use crate::export::ExportRecord;
use starling::wire::{Edit, Expiry, Mutation, Outcome};
use starling::{Bucket, Error, ErrorKind, Kind, OperationId, OuterRetries, StrongBucket};
use views::clock::wall;
use views::text::milliseconds;

/// The write of one record.
#[derive(Debug)]
pub(super) struct RecordWrite {
    pub(super) bucket: Bucket,
    /// The same bucket, for a plan that says it is strong.
    pub(super) strong: StrongBucket,
    pub(super) plan: ImportPlan,
    pub(super) record: ExportRecord,
    pub(super) operation: OperationId,
    /// How long ago an earlier run may have sent the record; zero if none has.
    pub(super) tried_before: Duration,
}

/// The outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    /// The record was written.
    Written,
    /// The cluster already had the record.
    Repeated,
    /// The record has expired, and was not written.
    Expired,
}

impl WriteOutcome {
    fn of(is_repeated: bool) -> Self {
        if is_repeated {
            Self::Repeated
        } else {
            Self::Written
        }
    }
}

impl RecordWrite {
    /// Writes the record, and retries after transient errors.
    pub(super) async fn run(mut self) -> Result<WriteOutcome, Error> {
        let expiry = self.record.gone_at_ms();
        let left = expiry.map(time_left);
        if left.is_some_and(|left| left.is_zero()) {
            return Ok(WriteOutcome::Expired);
        }
        let ttl = match self.key_expiry() {
            Some(expiry) => {
                let own = self.record.expires_ms.filter(|_| self.has_own_expiry());
                self.record.edits.push(Edit::of_expiry(expiry));
                own.map(time_left)
            }
            None => self.plan.ttl.or(left),
        };
        let mut retries = OuterRetries::resume(self.tried_before);
        let mut has_position = false;
        loop {
            match self.attempt(&mut has_position, ttl, retries.age()).await {
                // The cluster knows the operation id, but from a write with a longer time to live:
                // it is the same record.
                Err(error) if is_reused(&error) && expiry.is_some() => {
                    return Ok(WriteOutcome::Repeated);
                }
                Err(error) => retries.wait(error).await?,
                outcome => return outcome,
            }
        }
    }

    /// Returns the expiry of the record's key, if the keys of the bucket expire as a whole.
    fn key_expiry(&self) -> Option<Expiry> {
        self.plan.bucket_ttl.key_expiry?;
        let record = &self.record;
        let of_contents = record.expires_ms.filter(|_| !self.has_own_expiry());
        let exported = record.key_expires_ms.or(of_contents);
        Some(match self.plan.ttl {
            Some(ttl) => Expiry::After(milliseconds(ttl)),
            None => exported.map_or(Expiry::Never, Expiry::At),
        })
    }

    /// Returns whether the expiry of the record's contents is not that of its whole key.
    fn has_own_expiry(&self) -> bool {
        self.record.has_elements() || self.record.key_expires_ms.is_some()
    }

    /// Sends the write once.
    async fn attempt(
        &mut self,
        has_position: &mut bool,
        ttl: Option<Duration>,
        age: Duration,
    ) -> Result<WriteOutcome, Error> {
        let Self {
            bucket,
            plan,
            record,
            ..
        } = self;
        if plan.is_strong
            && let [edit] = &record.edits[..]
            && let Mutation::Put(value) = &edit.mutation
        {
            let strong = &self.strong;
            let key = &record.key;
            let write = if plan.replaces {
                strong.put(key, value)
            } else {
                strong.create(key, value)
            };
            let write = ttl.into_iter().fold(write, |write, ttl| write.ttl(ttl));
            return match write.operation_id(self.operation).tried_before(age).await {
                Err(error) if error.kind() == ErrorKind::NotCurrent => {
                    let is_equal = strong
                        .get(key)
                        .await?
                        .is_some_and(|found| found.value == value[..]);
                    is_equal.then_some(WriteOutcome::Repeated).ok_or(error)
                }
                written => Ok(WriteOutcome::of(written?.is_repeated())),
            };
        }
        if !*has_position {
            for edit in &mut record.edits {
                bucket.move_to_end(&record.key, edit, None).await?;
            }
            *has_position = true;
        }
        let mut write = bucket.change_all(&record.key, record.edits.clone());
        if plan.replaces && plan.kind == Kind::Value && !record.is_sibling {
            write = write.context(bucket.get(&record.key).await?.context());
        }
        if let Some(w) = plan.w {
            write = write.w(w);
        }
        if let Some(durability) = plan.durability {
            write = write.durability(durability);
        }
        write = match (ttl, plan.bucket_ttl.key_expiry) {
            (Some(ttl), Some(_)) => write.element_ttl(ttl),
            (Some(ttl), None) => write.ttl(ttl),
            (None, None) if plan.bucket_ttl.default.is_some() => write.no_ttl(),
            (None, _) => write,
        };
        let write = write.operation_id(self.operation).tried_before(age);
        Ok(WriteOutcome::of(write.await?.is_repeated()))
    }
}

/// Returns the time until an expiry, which is in milliseconds since the Unix epoch.
fn time_left(expires_ms: u64) -> Duration {
    Duration::from_millis(expires_ms).saturating_sub(wall())
}

/// Whether the operation id was already used for a different change.
fn is_reused(error: &Error) -> bool {
    error.kind() == ErrorKind::BadOperation && error.outcome() == Outcome::NotApplied
}
