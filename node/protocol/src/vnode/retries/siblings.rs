//! Retry siblings: versions that a first attempt would overwrite, but a retry must keep.
//!
//! An assignment or an add normally overwrites all versions at its coordinator. For a retry, that
//! could break the [invariant](super) *no lost writes*: the first attempt may have been applied
//! elsewhere, and other clients' versions may be later than that attempt or concurrent with it. So
//! the retry keeps these versions as siblings, until the next write covers them all.
//!
//! After a clock query, a retry knows more. It keeps only versions written since the first attempt,
//! and only in rows where an event that is missing here was overwritten. It keeps no version that
//! could veto the write.

use crate::base::command::{Command, PENDING};
use crate::base::keys::RowKey;
use crate::mutants::mutant;
use crdt::dots::DotSet;
use crdt::kinds::register;
use crdt::kinds::rules::Duplicates;
use crdt::{Context, OpId, Row};

/// The facts about a retry that decide which versions are overwritten.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retry {
    operation: OpId,
    /// A lower bound on the wall-clock time of the first attempt.
    first_tried_ms: u64,
    /// Whether the new versions have a time to live.
    expires: bool,
    /// Whether the retry follows a clock query, or needs none.
    has_heard: bool,
}

/// The versions in a row that a retry does not overwrite.
#[derive(Debug, Default)]
pub(crate) struct RetrySiblings {
    pub all: DotSet,
    /// The subset of `all` that is certainly older than the first attempt.
    pub older: DotSet,
}

impl Retry {
    /// Returns `None` for a first attempt. `is_quorum` says that this owner is a quorum by itself,
    /// which is as good as a clock query.
    pub(crate) fn of(command: &Command, is_quorum: bool, now_ms: u64) -> Option<Self> {
        let has_heard = command.can_hear || is_quorum;
        let margin_ms = if has_heard { 0 } else { CLOCKS_DIFFER_MS };
        let age_ms = command.elapsed_ms().saturating_add(margin_ms);
        (command.age_ms > 0).then(|| Self {
            operation: command.operation,
            first_tried_ms: now_ms.saturating_sub(age_ms),
            expires: command.ttl_ms.is_some(),
            has_heard,
        })
    }

    /// Returns the versions in `row` that the retry must keep. Versions that the client has `seen`
    /// are never kept, whatever their timestamps.
    ///
    /// Versions older than the first attempt are also overwritten if the new version expires, since
    /// the old value would reappear, or if they could veto the new version, which would then have
    /// no effect.
    pub(crate) fn siblings(&self, key: &RowKey, row: &Row, seen: &Context) -> RetrySiblings {
        mutant!(RetryCovers => return RetrySiblings::default());
        let rules = key.leaf().rules();
        let is_strict = rules.vetoes || self.has_heard;
        // A row has a context when an overwritten event is beyond the clock's bases. That event may
        // be the first attempt. The strict cases keep siblings only on this evidence.
        let may_leave = !is_strict || !row.context().is_empty();
        let mut siblings = RetrySiblings::default();
        if !may_leave || (rules.vetoes && self.has_heard) || rules.duplicates != Duplicates::Aliases
        {
            return siblings;
        }
        let mut bytes = 0;
        for (&dot, version) in row.versions() {
            let is_newer = register::written_ms(version.hlc) >= self.first_tried_ms;
            let is_other = dot != PENDING && version.op != Some(self.operation);
            if is_other && !seen.contains(dot) && (is_newer || !(is_strict || self.expires)) {
                bytes += version.body.len();
                siblings.all.insert(dot);
                if !is_newer {
                    siblings.older.insert(dot);
                }
            }
        }
        if siblings.all.len() > MAX_SIBLINGS || bytes > MAX_SIBLING_BYTES {
            return RetrySiblings::default();
        }
        siblings
    }
}

/// An upper bound on the clock skew between two coordinators.
const CLOCKS_DIFFER_MS: u64 = 1_000;
/// Limits on the number and total size of the siblings that a retry keeps in a row. Beyond either
/// limit, the retry overwrites all versions.
const MAX_SIBLINGS: u64 = 16;
const MAX_SIBLING_BYTES: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use super::{CLOCKS_DIFFER_MS, MAX_SIBLINGS, Retry};
    use crate::base::keys::{KeyPrefix, RowKey};
    use crdt::kinds::Leaf;
    use crdt::{Actor, Context, Dot, Hlc, OpId, Row, Version};
    use ring::{BucketId, Token};

    const FIRST_TRY_MS: u64 = 50_000;

    fn retry(expires: bool) -> Retry {
        Retry {
            operation: operation(0),
            first_tried_ms: FIRST_TRY_MS - CLOCKS_DIFFER_MS,
            expires,
            has_heard: false,
        }
    }

    fn operation(sequence: u64) -> OpId {
        OpId {
            client: 1,
            sequence,
        }
    }

    fn register() -> RowKey {
        KeyPrefix::new(3, Token(7), BucketId(9), b"k", b"").row(Leaf::Register, b"")
    }

    /// A row with a version for each timestamp, written by operations 0, 1, ...
    fn row(stamps_ms: &[u64]) -> Row {
        let mut row = Row::default();
        for (at, &stamp) in (0..).zip(stamps_ms) {
            let dot = Dot::new(Actor { node: 1, nonce: 1 }, at + 1);
            let version = Version::new(Hlc::at(stamp), Some(operation(at)), "x".into());
            row.join(&Row::write(dot, version, Context::default()));
        }
        row
    }

    #[test]
    fn a_retry_keeps_other_writes_and_overwrites_its_first_attempt() {
        let row = row(&[FIRST_TRY_MS, FIRST_TRY_MS + 1, 1]);
        let siblings = retry(false).siblings(&register(), &row, &Context::default());
        assert_eq!((siblings.all.len(), siblings.older.len()), (2, 1));
        let siblings = retry(true).siblings(&register(), &row, &Context::default());
        assert_eq!((siblings.all.len(), siblings.older.len()), (1, 0));
    }

    #[test]
    fn a_retry_overwrites_all_versions_beyond_the_sibling_limit() {
        let stamps = vec![FIRST_TRY_MS; 2 + usize::try_from(MAX_SIBLINGS).unwrap()];
        let siblings = retry(false).siblings(&register(), &row(&stamps), &Context::default());
        assert!(siblings.all.is_empty());
    }
}
