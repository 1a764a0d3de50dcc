//! Writes one load of an import: several values as a single operation.
//!
//! A record that is written alone has another operation id than its load, so both would count. A
//! load whose outcome is unknown is therefore sent again whole. It is given up for single writes
//! only if no owner has applied it.

use std::time::Duration;

use serde_bytes::ByteBuf;

use super::plan::ImportPlan;
use super::write::{WriteFailure, WriteOutcome, has_value, is_reused};
use crate::export::ExportRecord;
use starling::wire::{FailureCode, LoadRequest, NO_TTL, Outcome, WriteItem, WriteRequest};
use starling::{Client, Error, ErrorKind, OperationId, OuterRetries, Scope};
use views::bucket::all_owners;
use views::clock::Stopwatch;
use views::text::milliseconds;

/// Values of one partition of the ring.
#[derive(Debug)]
pub(super) struct Load {
    /// The number of the first member. The others follow without gaps.
    pub(super) first: u64,
    pub(super) members: Vec<Member>,
}

/// A record of a load.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) line: u64,
    pub(super) record: ExportRecord,
    /// Whether a read has found the value, so that the load leaves it out.
    pub(super) is_stored: bool,
}

/// The write of a load.
#[derive(Debug)]
pub(super) struct LoadWrite {
    client: Client,
    plan: ImportPlan,
    operation: OperationId,
    /// Since when the cluster may have the operation, and how much longer. `None` while the next
    /// attempt is a first one.
    sent: Option<(Stopwatch, Duration)>,
    /// Whether any attempt may have been applied, even one that the cluster has forgotten.
    may_be_applied: bool,
    /// Whether the attempts ask all owners for an earlier one.
    needs_all_owners: bool,
}

impl LoadWrite {
    /// `tried_before` is how long ago an earlier run may have sent the load.
    pub(super) fn new(
        client: &Client,
        plan: &ImportPlan,
        operation: OperationId,
        tried_before: Option<Duration>,
    ) -> Self {
        Self {
            client: client.clone(),
            plan: plan.clone(),
            operation,
            sent: tried_before.map(|ago| (Stopwatch::start(), ago)),
            may_be_applied: tried_before.is_some(),
            needs_all_owners: false,
        }
    }

    /// Writes the load, and retries after transient errors. Returns `None` if its records must be
    /// written alone.
    pub(super) async fn run(
        mut self,
        load: &mut Load,
    ) -> Result<Option<WriteOutcome>, WriteFailure> {
        let written = self.write(load).await;
        written.map_err(|error| WriteFailure {
            may_be_applied: self.may_be_applied,
            lacks_owner: self.lacks_owner(&error),
            error,
        })
    }

    async fn write(&mut self, load: &mut Load) -> Result<Option<WriteOutcome>, Error> {
        let mut retries = OuterRetries::start();
        loop {
            let Some(request) = self.request(load) else {
                return Ok(Some(WriteOutcome::Repeated));
            };
            let has_asked_all = self.needs_all_owners && self.sent.is_some();
            let began = (Stopwatch::start(), Duration::ZERO);
            let error = match self.client.load(request).await {
                Ok(is_repeated) => return Ok(Some(WriteOutcome::of(is_repeated))),
                // The id stands for these members, so only the time to live can have differed.
                Err(error) if is_reused(&error) => return Ok(Some(WriteOutcome::Repeated)),
                Err(error) => error,
            };
            if error.outcome() != Outcome::NotApplied {
                self.may_be_applied = true;
                self.sent.get_or_insert(began);
            }
            match error.kind() {
                // A key has no room for another sibling. A node finds that out only after it has
                // looked for earlier attempts, but only at the owners of the quorum.
                ErrorKind::TooLarge if has_asked_all || !self.may_be_applied => return Ok(None),
                ErrorKind::TooLarge => {
                    self.needs_all_owners = true;
                    self.sent.get_or_insert(began);
                }
                // The attempt is too late to be recognised, so the keys must tell. The missing
                // values keep the id, by which readers join them with those of an absent owner.
                ErrorKind::BadOperation => {
                    self.find_stored(load).await?;
                    self.sent = None;
                }
                _ if self.lacks_owner(&error) => return Err(error),
                _ => {
                    // Each load uses much of a small quota, so its turn may come after minutes.
                    if error.code() == Some(&FailureCode::OVER_QUOTA) {
                        retries = OuterRetries::start();
                    }
                    retries.wait(error).await?;
                }
            }
        }
    }

    /// Returns the next attempt, or `None` if all values are stored.
    fn request(&self, load: &Load) -> Option<LoadRequest> {
        let plan = &self.plan;
        let missing = load.members.iter().filter(|member| !member.is_stored);
        let mut keys =
            missing.map(|Member { record, .. }| (record.key.clone(), record.edits.clone()));
        let (key, edits) = keys.next()?;
        let (w, scope) = match self.needs_all_owners {
            true => (Some(all_owners(&self.client, &plan.bucket)), Scope::Each),
            false => (plan.w, Scope::Local),
        };
        // An age of zero would mean a first attempt.
        let age_ms = self
            .sent
            .map(|(watch, before)| milliseconds(before + watch.elapsed()).max(1));
        // The node refuses a time that is too long, but the longest would mean "never".
        let ttl_ms = |ttl| milliseconds(ttl).min(NO_TTL - 1);
        let without_ttl = plan.ignores_default_ttl().then_some(NO_TTL);
        let first = WriteRequest {
            bucket: plan.bucket.clone(),
            partition: key.partition,
            items: vec![WriteItem {
                sort: key.sort,
                edits,
                context: ByteBuf::new(),
                only_if_current: false,
                fingerprint: None,
                excerpt: Vec::new(),
                requirements: Vec::new(),
            }],
            operation: self.operation,
            age_ms: age_ms.unwrap_or(0),
            ttl_ms: plan.ttl.map(ttl_ms).or(without_ttl),
            w,
            durability: plan.durability,
            return_value: false,
            timeout_ms: 0,
            sloppy: Some(false),
            pw: None,
            scope,
            finished: None,
        };
        Some(LoadRequest {
            first,
            others: keys.collect(),
            ttls_ms: Vec::new(),
            is_plain: true,
        })
    }

    /// Reads the keys one at a time, since each may have large siblings.
    async fn find_stored(&self, load: &mut Load) -> Result<(), Error> {
        let bucket = self.client.bucket(&self.plan.bucket);
        for member in &mut load.members {
            let mut retries = OuterRetries::start();
            member.is_stored = loop {
                match has_value(&bucket, &member.record).await {
                    Ok(is_stored) => break is_stored,
                    Err(error) => retries.wait(error).await?,
                }
            };
        }
        Ok(())
    }

    fn lacks_owner(&self, error: &Error) -> bool {
        self.needs_all_owners && error.is_transient() && error.kind() != ErrorKind::Overloaded
    }
}
