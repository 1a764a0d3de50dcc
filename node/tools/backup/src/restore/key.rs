//! The state machine that restores one key: read the live key, compare with the backup, and write
//! the difference. Real restores and the simulator both drive this machine.
//!
//! The writes carry the context of a read, so concurrent writes that the read did not see survive.

use std::collections::VecDeque;
use std::sync::Arc;

use super::fields::Fields;
use super::plan::{Plan, Step};
use super::{Outcome, Reason};
use ring::mutant;
use starling::wire::{BackupBucket, Content, Edit, Mutation};
use starling::{BucketSetting, Kind, Siblings};

/// The restore of one key.
#[derive(Debug)]
pub struct KeyRestore {
    bucket: Arc<BackupBucket>,
    saved: Fields,
    /// The key's contents in the other backup of `--undo` or `--since`, which the live key must
    /// match to be written. Empty in other modes.
    expected: Fields,
    rules: KeyRules,
    steps: VecDeque<RestoreStep>,
    /// Whether a context is available for the writes. `None` before any attempt to read the
    /// context.
    has_context: Option<bool>,
    /// Whether a key that reads as empty still has rows, as a remove-wins set or a sold-out bounded
    /// counter does. `None` until known.
    has_remains: Option<bool>,
}

/// The restore's options as applied to a single key.
#[derive(Debug, Clone, Copy, Default)]
pub struct KeyRules {
    /// Which keys may be written.
    pub overwrites: Overwrites,
    /// How far an interrupted restore got with the key.
    pub progress: KeyProgress,
    /// The bucket was empty, so the read is skipped and the first write requires the key to be
    /// absent.
    pub is_new: bool,
    /// The backup is incomplete, so a key's absence from the backup does not justify a delete.
    pub may_be_lacking: bool,
    /// A live bounded counter may be raised.
    pub allows_oversell: bool,
    /// Nothing is written.
    pub is_dry_run: bool,
    /// The length of the key. Every row repeats the key, so a long key needs smaller writes.
    pub key_bytes: usize,
}

/// Which keys may be written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Overwrites {
    /// Keys that differ from the backup.
    #[default]
    Any,
    /// Keys that match the other backup.
    Expected,
    /// Keys that were never written.
    Unwritten,
    /// Keys that were never written or were deleted. A disabled flag counts as neither.
    Missing,
}

/// How far an interrupted restore got with the key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum KeyProgress {
    /// No progress was recorded.
    #[default]
    Unknown,
    /// The key may be partly written.
    Begun,
}

/// The next action for the driver of a [`KeyRestore`]. Reads and writes use a majority.
#[derive(Debug, Clone)]
pub enum RestoreStep {
    /// Reads the key's contents for [`KeyRestore::handle_contents`].
    ReadContents,
    /// Reads the whole key, and keeps its context for the writes.
    ReadContext,
    /// Scans the key's rows, keeps the context for the writes, and calls
    /// [`KeyRestore::handle_survey`].
    Survey,
    /// Records durably that the key may be half written.
    Begin,
    /// Makes one atomic write. For a strong key, the version that was read is its condition.
    Write(RestoreWrite),
    /// Reports the outcome.
    Done(Outcome),
}

/// One write of a restore.
#[derive(Debug, Clone)]
pub struct RestoreWrite {
    /// The edits to apply atomically.
    pub edits: Vec<Edit>,
    /// When the written data expires, in milliseconds since the Unix epoch.
    pub expires_ms: Option<u64>,
    /// Whether to send the context that was read.
    pub has_context: bool,
    /// Whether the write must fail if the key exists.
    pub only_if_missing: bool,
    /// Whether the driver must move the first edit's insertion to the current end of the list.
    pub continues_list: bool,
}

impl KeyRestore {
    /// Starts restoring a key to `saved`. `expected` is the key's contents in the other backup of
    /// `--undo` or `--since`, and otherwise empty.
    pub fn new(
        bucket: &Arc<BackupBucket>,
        saved: Vec<Content>,
        expected: Vec<Content>,
        rules: KeyRules,
        now_ms: u64,
    ) -> Self {
        let shows_latest = bucket
            .settings
            .contains(&BucketSetting::Siblings(Siblings::Latest));
        let fields = |contents| Fields::of(contents, bucket.kind, shows_latest, now_ms);
        Self {
            bucket: Arc::clone(bucket),
            saved: fields(saved),
            expected: fields(expected),
            rules,
            steps: VecDeque::new(),
            has_context: None,
            has_remains: rules.is_new.then_some(false),
        }
    }

    /// Returns whether there is something to restore: the key differs from the other backup.
    pub fn is_needed(&self) -> bool {
        !self.saved.equals(&self.expected)
    }

    /// Returns the one write that creates the key, if no read and no other write is needed.
    pub(super) fn only_write(&self) -> Option<Step> {
        let is_blind = self.rules.is_new && !self.bucket.is_strong && self.expected.is_empty();
        let (kind, key_bytes) = (self.bucket.kind, self.rules.key_bytes);
        let plan = || Plan::new(kind, key_bytes, &self.saved, &self.expected, false).steps;
        let mut steps = (is_blind && !self.rules.is_dry_run).then(plan)?;
        steps.pop().filter(|_| steps.is_empty())
    }

    /// Begins with a read although the bucket was empty, because the key may well exist by now.
    pub fn read_first(&mut self) {
        if self.steps.is_empty() {
            self.steps.push_back(RestoreStep::ReadContents);
        }
    }

    /// Returns the next step. Call only after completing the previous step.
    pub fn next_step(&mut self) -> RestoreStep {
        if self.steps.is_empty() && self.rules.is_new {
            self.plan(&Fields::default());
        }
        self.steps.pop_front().unwrap_or(RestoreStep::ReadContents)
    }

    /// Handles the contents that were read.
    pub fn handle_contents(&mut self, contents: Vec<Content>, now_ms: u64) {
        self.handle_live(&Fields::of(contents, self.bucket.kind, false, now_ms));
    }

    /// Handles the end of a survey.
    pub fn handle_survey(&mut self, has_remains: bool) {
        self.has_context = Some(true);
        self.has_remains = Some(has_remains);
    }

    /// Handles a read that has failed because its answer would not fit into a message.
    pub fn handle_too_large(&mut self, read: &RestoreStep) {
        match read {
            RestoreStep::ReadContext => self.steps.push_back(RestoreStep::Survey),
            RestoreStep::Survey => self.handle_no_survey(),
            _ => self.handle_live(&Fields::unknown(self.bucket.kind)),
        }
    }

    /// Handles a survey that is too large. A bounded counter is then assumed to be sold out, which
    /// is the safe choice.
    fn handle_no_survey(&mut self) {
        let may_be_sold_out = self.bucket.kind == Kind::BoundedCounter;
        self.has_context = Some(false);
        self.has_remains = Some(may_be_sold_out);
    }

    /// Handles a write that was refused because the key exists, by starting over with a read.
    pub fn handle_existing(&mut self) {
        self.rules.is_new = false;
        self.has_remains = None;
        self.steps.clear();
    }

    fn handle_live(&mut self, live: &Fields) {
        if self.rules.is_new {
            // The write's condition makes up for the context and the survey.
            if live.is_empty() {
                return self.plan(live);
            }
            self.handle_existing();
        }
        let writes = self.decide(live).writes() && !self.bucket.is_strong;
        // After fetching a context, the queue is empty and `next_step` rereads the contents. That
        // order keeps the context from covering writes that the comparison has not seen.
        if writes && self.has_remains.is_none() && live.is_empty() && self.may_have_remains() {
            self.steps.push_back(RestoreStep::Survey);
        } else if writes && self.needs_context() {
            self.has_context = Some(true);
            self.steps.push_back(RestoreStep::ReadContext);
        } else {
            self.plan(live);
        }
    }

    fn needs_context(&self) -> bool {
        mutant!(RestoreWithoutContext => return false);
        self.has_context.is_none() && !self.rules.is_dry_run
    }

    fn may_have_remains(&self) -> bool {
        let mut kinds = self.saved.kinds();
        kinds.any(|kind| matches!(kind, Kind::RemoveSet | Kind::BoundedCounter))
    }

    /// Chooses the key's outcome by comparing the live and saved contents.
    fn decide(&self, live: &Fields) -> Outcome {
        if live.equals(&self.saved) {
            Outcome::Equal
        } else if let Some(reason) = self.reason_to_keep(live) {
            match (reason, self.rules.progress) {
                (Reason::Changed, KeyProgress::Begun) => Outcome::Failed(HALF_WRITTEN.to_owned()),
                _ => Outcome::Kept(reason),
            }
        } else if live.is_empty() {
            Outcome::Created
        } else if !self.saved.is_empty() {
            Outcome::Replaced
        } else if self.rules.may_be_lacking {
            Outcome::Failed(LACKING.to_owned())
        } else {
            Outcome::Deleted
        }
    }

    /// Returns why the rules forbid overwriting the live key, or `None` if writing is allowed.
    fn reason_to_keep(&self, live: &Fields) -> Option<Reason> {
        let rules = self.rules;
        // With `--allow-oversell`, a sold-out counter counts as missing.
        let is_raised = self.bucket.kind == Kind::BoundedCounter && rules.allows_oversell;
        let has_remains = self.has_remains == Some(true) && !is_raised;
        let is_flag = !rules.is_new && self.saved.kinds().all(|kind| kind == Kind::Flag);
        let has_changed = match (rules.overwrites, rules.progress) {
            (Overwrites::Any, _) => false,
            (_, KeyProgress::Begun) => !live.is_between(&self.saved, &self.expected),
            (Overwrites::Missing, _) if is_flag && live.is_empty() => return Some(Reason::Flag),
            (Overwrites::Missing | Overwrites::Unwritten, _) => !live.is_empty() || has_remains,
            (Overwrites::Expected, _) => !live.equals(&self.expected),
        };
        has_changed.then_some(Reason::Changed)
    }

    /// Queues the key's writes, if any, followed by the outcome.
    fn plan(&mut self, live: &Fields) {
        let mut outcome = self.decide(live);
        let rules = self.rules;
        if outcome.writes() {
            let has_context = self.has_context == Some(true) || self.bucket.is_strong;
            let plan = Plan::new(
                self.bucket.kind,
                rules.key_bytes,
                &self.saved,
                live,
                has_context,
            );
            let has_sold = !live.is_empty() || self.has_remains != Some(false);
            if plan.raises_stock && has_sold && !rules.allows_oversell {
                outcome = Outcome::Failed(OVERSELL.to_owned());
            } else if !rules.is_dry_run {
                self.add_writes(plan.steps);
            }
            if plan.leaves_elements {
                outcome = Outcome::Failed(GROW_ONLY.to_owned());
            }
        }
        self.steps.push_back(RestoreStep::Done(outcome));
    }

    fn add_writes(&mut self, steps: Vec<Step>) {
        // Several writes are not atomic. Mark the key first, so that a resumed restore does not
        // mistake the partial result for another client's write.
        if steps.len() > 1 && self.rules.overwrites != Overwrites::Any {
            self.steps.push_back(RestoreStep::Begin);
        }
        for (at, step) in steps.into_iter().enumerate() {
            let inserts = |edit: &Edit| matches!(edit.mutation, Mutation::Insert { .. });
            self.steps.push_back(RestoreStep::Write(RestoreWrite {
                continues_list: at > 0 && step.edits.first().is_some_and(inserts),
                edits: step.edits,
                expires_ms: step.expires_ms,
                has_context: self.has_context == Some(true) && !step.is_blind,
                only_if_missing: at == 0 && self.rules.is_new,
            }));
        }
    }
}

const HALF_WRITTEN: &str = "an interrupted restore has written a part of it, and it has changed \
                            since; it was left as it is: --replace overwrites it";
const LACKING: &str = "it may be missing from the backup only because the backup is incomplete; \
    it was not deleted";
const OVERSELL: &str = "raising it would let sold stock be sold again; it was not changed: pass \
 --allow-oversell";
const GROW_ONLY: &str = "it has elements that the backup lacks, and a grow-only set cannot lose \
 any";
