//! Finds the buckets with an unfinished restore, so that a node can report them to monitors.
//!
//! A restore leaves a note beside each bucket until it has finished. Once a second, a node looks
//! through the notes that it owns, for a bounded number of buckets.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::base::keys::{KeyPrefix, RESERVED_BUCKET};
use crate::base::storage::{Source, SourceError, Table, decode_keyed};
use crate::service::cluster::{BucketRecord, Buckets};
use ring::{BucketId, Token};
use wire::RestoreRequest;

/// Which generations of buckets had an unfinished restore when this node last looked.
#[derive(Debug, Default)]
pub struct RestoreCensus {
    unfinished: BTreeSet<BucketId>,
    /// How many buckets the current round has passed.
    passed: usize,
    is_job_running: bool,
}

/// Looks through the notes of some buckets, which may wait for the disk.
#[derive(Debug)]
pub struct RestoreJob {
    /// Each generation with the prefix of its notes, if this node owns them.
    buckets: Vec<(BucketId, Option<KeyPrefix>)>,
    now_ms: u64,
}

/// For each generation whose notes could be read, whether a restore is unfinished.
pub type RestoreFindings = Vec<(BucketId, bool)>;

impl RestoreCensus {
    /// Returns the next step, unless the last one is still running. `notes` returns the prefix of a
    /// bucket's notes, if this node owns them.
    pub fn next_job(
        &mut self,
        buckets: &Buckets,
        notes: impl Fn(&BucketRecord) -> Option<KeyPrefix>,
        now_ms: u64,
    ) -> Option<RestoreJob> {
        if self.is_job_running {
            return None;
        }
        let next = buckets.iter().skip(self.passed).take(BUCKETS_PER_JOB);
        let buckets = Vec::from_iter(next.map(|bucket| (bucket.storage_id(), notes(bucket))));
        self.passed = match buckets.len() {
            BUCKETS_PER_JOB => self.passed + BUCKETS_PER_JOB,
            _ => 0,
        };
        self.is_job_running = !buckets.is_empty();
        (self.is_job_running).then_some(RestoreJob { buckets, now_ms })
    }

    /// Handles the result of a [`RestoreJob`].
    pub fn handle_findings(&mut self, findings: RestoreFindings) {
        self.is_job_running = false;
        for (generation, is_unfinished) in findings {
            match is_unfinished {
                true => self.unfinished.insert(generation),
                false => self.unfinished.remove(&generation),
            };
        }
    }

    /// Returns whether a restore into a bucket was unfinished.
    pub fn is_unfinished(&self, bucket: &BucketRecord) -> bool {
        self.unfinished.contains(&bucket.storage_id())
    }
}

impl RestoreJob {
    /// Reads the notes.
    pub fn run(self, source: &dyn Source) -> RestoreFindings {
        let findings = self.buckets.iter().filter_map(|(generation, notes)| {
            let is_unfinished = match notes {
                Some(notes) => self.has_unfinished(notes, source).ok()?,
                None => false,
            };
            Some((*generation, is_unfinished))
        });
        findings.collect()
    }

    fn has_unfinished(&self, notes: &KeyPrefix, source: &dyn Source) -> Result<bool, SourceError> {
        let mut found = Ok(false);
        let (from, to) = (notes.as_bytes(), notes.end());
        source.scan(Table::Data, from, &to, &mut |key, stored| {
            found = decode_keyed(key, stored).map(|mut note| {
                note.row.hide_expired(self.now_ms);
                note.key.part().first() == Some(&RestoreRequest::UNFINISHED)
                    && !note.row.versions().is_empty()
            });
            match found {
                Ok(false) => ControlFlow::Continue(()),
                Ok(true) | Err(_) => ControlFlow::Break(()),
            }
        })?;
        found
    }
}

/// Returns the prefix of a bucket's notes, which are the elements of a set in reserved rows.
/// `token` is that of [`RestoreRequest::NOTES_KEY`] in the bucket.
pub(super) fn notes_prefix(bucket: &BucketRecord, token: Token) -> KeyPrefix {
    let generation = bucket.storage_id().0.to_be_bytes();
    let key = RestoreRequest::NOTES_KEY;
    KeyPrefix::new(bucket.n.into(), token, RESERVED_BUCKET, key, &generation)
}

/// At the limit of 10,000 buckets, a round takes 40 seconds.
const BUCKETS_PER_JOB: usize = 256;
