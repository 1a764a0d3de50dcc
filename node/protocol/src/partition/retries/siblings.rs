//! Retry siblings: what a retry does not overwrite, although its kind would.
//!
//! An assignment or an add overwrites what its coordinator has. A retry leaves what others wrote
//! standing beside it: they may have written over its first try, which is not here, or the first
//! try may have been made without them. The next write covers both.
//!
//! A retry that has heard a quorum knows more. It leaves only what was written since its first try
//! over something that is not here, and nothing that could veto it.

use crate::base::command::{Command, PENDING};
use crate::base::keys::RowKey;
use crate::mutants::mutant;
use crdt::dots::DotSet;
use crdt::kinds::register;
use crdt::kinds::rules::Duplicates;
use crdt::{Context, OpId, Row};

/// A retry of an operation, as far as it decides what the retry overwrites.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retry {
    operation: OpId,
    /// The operation was not tried before this time of the wall clock.
    first_tried_ms: u64,
    /// What it writes expires.
    expires: bool,
    has_heard: bool,
}

/// The versions in a row that a retry does not overwrite.
#[derive(Debug, Default)]
pub(crate) struct RetrySiblings {
    pub all: DotSet,
    /// Those of them that are surely older than the first try.
    pub older: DotSet,
}

impl Retry {
    /// Returns how a command is a retry; `None` if it is a first try. An owner that
    /// `is_quorum` by itself has nobody to hear.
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

    /// Returns what the retry must leave standing in a row. That is nothing that its client has
    /// `seen`, whatever the timestamps say.
    ///
    /// A version that expires leaves only what is newer than its first try: what is older must not
    /// reappear when it expires. The same holds where an older version may veto the new one, which
    /// would have no effect beside it; and there only if the row was changed over something that is
    /// not here.
    pub(crate) fn siblings(&self, key: &RowKey, row: &Row, seen: &Context) -> RetrySiblings {
        mutant!(RetryCovers => return RetrySiblings::default());
        let rules = key.leaf().rules();
        let is_strict = rules.vetoes || self.has_heard;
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

/// More than the clocks of two coordinators differ.
const CLOCKS_DIFFER_MS: u64 = 1_000;
/// The most versions that a retry leaves standing in a row, and the most bytes of their values.
/// Where there are more it overwrites all.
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

    /// A row with a version of each of these ages, written by operations 0, 1, ...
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
    fn a_retry_leaves_what_others_wrote_and_not_its_first_try() {
        let row = row(&[FIRST_TRY_MS, FIRST_TRY_MS + 1, 1]);
        let siblings = retry(false).siblings(&register(), &row, &Context::default());
        assert_eq!((siblings.all.len(), siblings.older.len()), (2, 1));
        let siblings = retry(true).siblings(&register(), &row, &Context::default());
        assert_eq!((siblings.all.len(), siblings.older.len()), (1, 0));
    }

    #[test]
    fn a_retry_overwrites_all_where_too_much_would_stay() {
        let stamps = vec![FIRST_TRY_MS; 2 + usize::try_from(MAX_SIBLINGS).unwrap()];
        let siblings = retry(false).siblings(&register(), &row(&stamps), &Context::default());
        assert!(siblings.all.is_empty());
    }
}
