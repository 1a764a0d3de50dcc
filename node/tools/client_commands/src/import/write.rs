//! Writes one record of an import, with retries for as long as a cluster may need to recover.

use std::time::Duration;

use super::document::{MAX_ROWS, fit_to};
use super::plan::{ImportPlan, ValueSpec};
use super::remarks::Remarks;
use crate::export::{ExportRecord, sold_out};
use starling::wire::{Edit, Expiry, FailureCode, MAX_EDITS, Mutation, Outcome};
use starling::{
    Bucket, Client, Error, ErrorKind, Found, Key, Kind, MapState, OperationId, OuterRetries, Scope,
    StrongBucket, check_document_size,
};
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
    pub(super) reads: DocumentReads,
    pub(super) operation: OperationId,
    /// How long ago an earlier run may have sent the record; zero if none has.
    pub(super) tried_before: Duration,
    /// The w that includes all owners, if an earlier run may have sent the record.
    pub(super) all_owners: Option<u8>,
}

/// Which documents an import reads before it writes them, besides those that cannot do without.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DocumentReads {
    /// None: the records are no documents, or the client may not read.
    None,
    /// Only large ones, because no record will meet an existing document.
    Large,
    All,
}

/// Why a record was not written.
#[derive(Debug, Clone)]
pub(super) struct WriteFailure {
    pub(super) error: Error,
    /// Whether an attempt of this run or of an earlier one may have been applied.
    pub(super) may_be_applied: bool,
    /// Whether the write needed all owners, and has not reached them.
    pub(super) lacks_owner: bool,
}

/// A write that has finished.
pub(super) struct FinishedWrite {
    pub(super) number: u64,
    pub(super) line: u64,
    pub(super) key: Key,
    pub(super) result: Result<WriteOutcome, WriteFailure>,
}

/// The parts that all attempts of one write share.
struct Attempts {
    retries: OuterRetries,
    /// The age with which the attempts of this run have started.
    tried_before: Duration,
    /// Whether the list items of the record have their places.
    has_position: bool,
    /// Whether an earlier run may have sent other content under the same operation id. The cluster
    /// cancels only equal attempts, so if an absent owner held that one, both would count. A write
    /// with a condition that needs all owners finds the earlier attempt first.
    may_differ: bool,
}

/// The outcome of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    /// The record was written.
    Written,
    /// The cluster already had the record.
    Repeated,
    /// The record has expired, and was not written.
    Expired,
    /// The record does not fit the stored document for this reason, and was not written.
    Misfit(String),
}

impl DocumentReads {
    /// Finds out whether a record could meet an existing document, and whether the client may read.
    pub(super) async fn choose(
        client: &Client,
        plan: &ImportPlan,
        remarks: &Remarks,
    ) -> anyhow::Result<Self> {
        if plan.document().is_none() {
            return Ok(Self::None);
        }
        Ok(match client.bucket(&plan.bucket).keys().try_next().await {
            Err(error) if error.kind() == ErrorKind::Denied && remarks.has_untyped_field => {
                return Err(anyhow::Error::new(error).context(NEEDS_READ));
            }
            Err(error) if error.kind() == ErrorKind::Denied => Self::None,
            Ok(None) if remarks.repeats.count == 0 => Self::Large,
            Ok(_) | Err(_) => Self::All,
        })
    }
}

impl WriteOutcome {
    pub(super) fn of(is_repeated: bool) -> Self {
        if is_repeated {
            Self::Repeated
        } else {
            Self::Written
        }
    }
}

impl RecordWrite {
    /// Writes the record, and retries after transient errors.
    pub(super) async fn run(mut self) -> Result<WriteOutcome, WriteFailure> {
        let mut attempts = Attempts {
            retries: OuterRetries::resume(self.tried_before),
            tried_before: self.tried_before,
            has_position: false,
            may_differ: false,
        };
        let written = self.write(&mut attempts).await;
        written.map_err(|error| WriteFailure {
            may_be_applied: !attempts.retries.age().is_zero()
                || error.outcome() != Outcome::NotApplied,
            lacks_owner: attempts.lacks_owner(&error),
            error,
        })
    }

    async fn write(&mut self, attempts: &mut Attempts) -> Result<WriteOutcome, Error> {
        // Nodes refuse to change a bounded counter by 0, and a missing one reads as 0.
        if self.record.edits == [sold_out()] {
            return Ok(WriteOutcome::Repeated);
        }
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
        // The time that is left to live is shorter in every run.
        let has_time_left = ttl.is_some() && ttl != self.plan.ttl;
        attempts.may_differ = self.all_owners.is_some() && self.plan.is_additive() && has_time_left;
        let mut conflicts = 0;
        let is_document = self.plan.document().is_some();
        loop {
            // The cluster counts the time to live of a retry from the first attempt.
            let ttl = match has_time_left && !self.is_probe(attempts) {
                true => ttl.map(|left| left + attempts.tried_before),
                false => ttl,
            };
            match self.attempt(attempts, ttl).await {
                // The cluster knows the operation id, but from a write with a longer time to live,
                // or from one that was fitted to another document: it is the same record.
                Err(error) if is_reused(&error) && (expiry.is_some() || is_document) => {
                    return Ok(WriteOutcome::Repeated);
                }
                Err(error)
                    if error.kind() == ErrorKind::NotCurrent
                        && is_document
                        && conflicts < MAX_CONFLICTS =>
                {
                    conflicts += 1;
                    tokio::time::sleep((CONFLICT_PAUSE * conflicts).mul_f64(fastrand::f64())).await;
                }
                Err(error)
                    if self.is_probe(attempts) && error.kind() == ErrorKind::BadOperation =>
                {
                    return Ok(WriteOutcome::Repeated);
                }
                // The key exists, but no owner knows the operation id.
                Err(error) if self.is_probe(attempts) && error.kind() == ErrorKind::NotCurrent => {
                    attempts.may_differ = false;
                }
                // The error of a retry does not say whether its id is known or too old, but that
                // of a first attempt does. A document can safely be written again in both cases.
                Err(error)
                    if error.kind() == ErrorKind::BadOperation
                        && is_document
                        && conflicts < MAX_CONFLICTS =>
                {
                    conflicts += 1;
                    attempts.start_over();
                }
                // The attempt is too late to be recognised, so the key must tell.
                Err(error)
                    if error.kind() == ErrorKind::BadOperation
                        && self.plan.has_siblings()
                        && !attempts.retries.age().is_zero() =>
                {
                    match self.is_value_stored().await {
                        Ok(true) => return Ok(WriteOutcome::Repeated),
                        Ok(false) => attempts.start_over(),
                        Err(error) => attempts.retries.wait(error).await?,
                    }
                }
                // The siblings in an export were acknowledged once, whatever their size. Their puts
                // repeat those writes, and nodes do not apply the limit to a repeated put.
                Err(error)
                    if error.code() == Some(&FailureCode::SIBLINGS_TOO_LARGE)
                        && self.plan.value == ValueSpec::Exported
                        && attempts.retries.age().is_zero() =>
                {
                    attempts.tried_before = Duration::from_millis(1);
                    attempts.retries = OuterRetries::resume(attempts.tried_before);
                }
                Err(error) if attempts.lacks_owner(&error) => return Err(error),
                Err(error) => attempts.retries.wait(error).await?,
                outcome => return outcome,
            }
        }
    }

    /// Whether the next attempt must first look for an earlier one. It then has the condition that
    /// the key is missing, so it is safe at any age, and is refused if an owner knows its id.
    fn is_probe(&self, attempts: &Attempts) -> bool {
        attempts.may_differ && !self.is_conditional()
    }

    /// Whether writing the record would only add a sibling that the key has already.
    async fn is_value_stored(&self) -> Result<bool, Error> {
        if self.plan.replaces && !self.record.is_sibling {
            return Ok(false);
        }
        has_value(&self.bucket, &self.record).await
    }

    /// Whether the record is a document whose write has the condition that the key is unchanged.
    ///
    /// Counters and lists need that, or two imports at once would both add to them. Only such a
    /// write may have as many fields as a save. And such a write is not hedged: a second attempt
    /// would store each value of a large document twice.
    fn is_conditional(&self) -> bool {
        let edits = &self.record.edits;
        let rows: usize = edits.iter().map(|edit| edit.mutation.rows()).sum();
        let is_wide = edits.len() > MAX_EDITS || rows > MAX_ROWS / 2;
        let bytes = edits.iter().map(|edit| edit.mutation.bytes());
        let is_large = self.reads != DocumentReads::None && bytes.sum::<usize>() > LARGE_DOCUMENT;
        self.plan.document().is_some() && (edits.iter().any(is_relative) || is_wide || is_large)
    }

    /// Returns the expiry of the record's key, if the keys of the bucket expire as a whole and the
    /// bucket's own rule does not apply.
    fn key_expiry(&self) -> Option<Expiry> {
        self.plan.bucket_ttl.key_expiry?;
        let record = &self.record;
        let of_contents = record.expires_ms.filter(|_| !self.has_own_expiry());
        let exported = record.key_expires_ms.or(of_contents);
        match self.plan.ttl {
            Some(ttl) => Some(Expiry::After(milliseconds(ttl))),
            None if self.plan.ignores_default_ttl() => {
                Some(exported.map_or(Expiry::Never, Expiry::At))
            }
            None => None,
        }
    }

    /// Returns whether the expiry of the record's contents is not that of its whole key.
    fn has_own_expiry(&self) -> bool {
        self.record.has_elements() || self.record.key_expires_ms.is_some()
    }

    /// Sends the write once.
    async fn attempt(
        &mut self,
        attempts: &mut Attempts,
        ttl: Option<Duration>,
    ) -> Result<WriteOutcome, Error> {
        let is_probe = self.is_probe(attempts);
        let age = if is_probe {
            Duration::ZERO
        } else {
            attempts.retries.age()
        };
        let is_conditional = self.is_conditional();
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
        if !attempts.has_position {
            for edit in &mut record.edits {
                bucket.move_to_end(&record.key, edit, None).await?;
            }
            attempts.has_position = true;
        }
        let stored = match is_conditional || self.reads == DocumentReads::All {
            true => read_document(bucket, record).await?,
            false => None,
        };
        let mut write = if let Some(stored) = stored {
            let edits = match fit_to(stored.value(), plan.shape(), &record.edits) {
                Ok(edits) => edits,
                Err(why) => return Ok(WriteOutcome::Misfit(why)),
            };
            check_document_size(&plan.bucket, &record.key, stored.value(), &edits)?;
            // Counters at zero lead to the same write in every run, and those at their final
            // numbers get nothing added.
            let adds = |edit: &Edit| is_relative(edit) && edit.mutation != Mutation::Increment(0);
            attempts.may_differ =
                self.all_owners.is_some() && edits != record.edits && edits.iter().any(adds);
            let removes = edits.iter().any(|edit| edit.mutation == Mutation::Delete);
            let write = bucket.change_all(&record.key, edits);
            // Without a context, every attempt is the same write, whatever it has read.
            match is_conditional || removes {
                true => write.context(stored.context()).only_if_unchanged(),
                false => write,
            }
        } else {
            bucket.change_all(&record.key, record.edits.clone())
        };
        if is_probe {
            write = write.only_if_unchanged();
        }
        if plan.replaces && plan.kind == Kind::Value && !record.is_sibling {
            write = write.context(bucket.get(&record.key).await?.context());
        }
        if let Some(w) = plan.w {
            write = write.w(w);
        }
        if let Some(w) = self.all_owners.filter(|_| attempts.may_differ) {
            write = write.w(w).scope(Scope::Each);
        }
        if let Some(durability) = plan.durability {
            write = write.durability(durability);
        }
        write = match (ttl, plan.bucket_ttl.key_expiry) {
            (Some(ttl), Some(_)) => write.element_ttl(ttl),
            (Some(ttl), None) => write.ttl(ttl),
            (None, None) if plan.bucket_ttl.default.is_some() && plan.ignores_default_ttl() => {
                write.no_ttl()
            }
            (None, _) => write,
        };
        let write = write.operation_id(self.operation).tried_before(age);
        Ok(WriteOutcome::of(write.await?.is_repeated()))
    }
}

impl Attempts {
    /// Sends the next attempt as a first one.
    fn start_over(&mut self) {
        self.retries = OuterRetries::start();
        self.tried_before = Duration::ZERO;
    }

    fn lacks_owner(&self, error: &Error) -> bool {
        self.may_differ && error.is_transient() && error.kind() != ErrorKind::Overloaded
    }
}

/// Whether the key of a record has the record's value among its siblings.
pub(super) async fn has_value(bucket: &Bucket, record: &ExportRecord) -> Result<bool, Error> {
    let stored = bucket.get(&record.key).await?;
    Ok(record.edits.iter().any(|edit| {
        matches!(&edit.mutation, Mutation::Put(value)
            if stored.siblings().iter().any(|sibling| sibling[..] == value[..]))
    }))
}

/// Reads the document of a record. One that is too large for that is written without the read if
/// possible, because the new values may make it readable again.
async fn read_document(
    bucket: &Bucket,
    record: &ExportRecord,
) -> Result<Option<Found<MapState>>, Error> {
    let needs_read = record.edits.iter().any(is_relative);
    match bucket.map(&record.key).read().await {
        Err(error) if error.kind() == ErrorKind::TooLarge && !needs_read => Ok(None),
        read => read.map(Some),
    }
}

/// Whether an edit gives a field the record's value only if it is fitted to the stored field.
fn is_relative(edit: &Edit) -> bool {
    matches!(edit.kind, Kind::Counter | Kind::List)
}

/// Returns the time until an expiry, which is in milliseconds since the Unix epoch.
fn time_left(expires_ms: u64) -> Duration {
    Duration::from_millis(expires_ms).saturating_sub(wall())
}

/// Whether the operation id was already used for a different change.
pub(super) fn is_reused(error: &Error) -> bool {
    error.kind() == ErrorKind::BadOperation && error.outcome() == Outcome::NotApplied
}

const NEEDS_READ: &str = "without a read, a field that is stored as another kind would get a \
    second field of its name; nothing was imported: have `read` granted, or give the bucket a \
    shape with every field of the file";
/// Three copies of a smaller document still fit into one read.
const LARGE_DOCUMENT: usize = 1 << 20;
/// How often a document is sent again after a conflict with another writer or an earlier attempt.
const MAX_CONFLICTS: u32 = 30;
/// How much the longest pause grows with each conflict.
const CONFLICT_PAUSE: Duration = Duration::from_millis(10);
