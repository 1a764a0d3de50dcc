//! What a restore decides for one key: it reads the key, compares, and writes the difference. A
//! restore and the simulator drive this machine.
//!
//! The writes have the context of a read, so a write that this read has not seen survives them.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Outcome;
use super::fields::Fields;
use super::plan::{Plan, Step};
use protocol::mutant;
use starling::Kind;
use starling::wire::{BackupBucket, Content, Edit};

/// The restore of one key.
#[derive(Debug)]
pub struct KeyRestore {
    bucket: Arc<BackupBucket>,
    saved: Fields,
    /// Its contents in the later backup of an undo. Otherwise they are empty.
    later: Fields,
    rules: KeyRules,
    steps: VecDeque<RestoreStep>,
    has_context: bool,
}

/// What the options of a restore mean for a key.
#[derive(Debug, Clone, Copy, Default)]
pub struct KeyRules {
    /// It is written only if it equals the later backup, which without an undo means missing.
    pub keeps_changes: bool,
    /// An interrupted restore has written a part of it.
    pub is_begun: bool,
    /// Its bucket had no keys, so it need not be read.
    pub is_new: bool,
    /// A live bounded counter may be raised.
    pub allows_oversell: bool,
    /// Nothing is written.
    pub is_dry_run: bool,
}

/// What the driver of a [`KeyRestore`] does next. Reads and writes use a majority.
#[derive(Debug, Clone)]
pub enum RestoreStep {
    /// Reads the contents of the key, and passes them on.
    ReadContents,
    /// Reads a context of the key, and keeps it for the writes.
    ReadContext,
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
    /// Its changes.
    pub edits: Vec<Edit>,
    /// When they expire, in milliseconds since the Unix epoch.
    pub expires_ms: Option<u64>,
    /// Whether it has the context that was read.
    pub has_context: bool,
    /// Whether the first change inserts behind the items that the list has by now.
    pub continues_list: bool,
}

impl KeyRestore {
    /// Returns the restore of a key from its contents in a backup, and in the later one of an undo.
    #[must_use]
    pub fn new(
        bucket: &Arc<BackupBucket>,
        contents: [Vec<Content>; 2],
        rules: KeyRules,
        now_ms: u64,
    ) -> Self {
        let [saved, later] = contents.map(|it| Fields::of(it, bucket, now_ms));
        Self {
            bucket: Arc::clone(bucket),
            saved,
            later,
            rules,
            steps: VecDeque::new(),
            has_context: false,
        }
    }

    /// Returns whether there is something to restore: the key differs from the later backup.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        !self.saved.equals(&self.later)
    }

    /// Returns the one write that creates the key, if no read and no other write is needed.
    pub(super) fn only_write(&self) -> Option<Step> {
        let is_blind = self.rules.is_new && !self.bucket.is_strong && self.later.is_empty();
        let plan = || Plan::new(self.bucket.kind, &self.saved, &self.later).steps;
        let mut steps = (is_blind && !self.rules.is_dry_run).then(plan)?;
        steps.pop().filter(|_| steps.is_empty())
    }

    /// Returns what to do next, once the step before is done.
    pub fn next_step(&mut self) -> RestoreStep {
        if self.steps.is_empty() && self.rules.is_new {
            self.plan(&Fields::default());
        }
        self.steps.pop_front().unwrap_or(RestoreStep::ReadContents)
    }

    /// Handles the contents that were read.
    pub fn handle_contents(&mut self, contents: Vec<Content>, now_ms: u64) {
        let live = Fields::of(contents, &self.bucket, now_ms);
        if self.needs_context(&live) {
            // The context must not cover more than the contents that decide, so read those again.
            self.has_context = true;
            self.steps.push_back(RestoreStep::ReadContext);
        } else {
            self.plan(&live);
        }
    }

    fn needs_context(&self, live: &Fields) -> bool {
        mutant!(RestoreWithoutContext => return false);
        let is_written = self.decide(live).writes() && !self.rules.is_dry_run;
        is_written && !self.has_context && !self.bucket.is_strong
    }

    /// Returns what is to become of the key.
    fn decide(&self, live: &Fields) -> Outcome {
        let may_be_kept = self.rules.keeps_changes && !self.rules.is_begun;
        if live.equals(&self.saved) {
            Outcome::Equal
        } else if may_be_kept && !live.equals(&self.later) {
            Outcome::Kept
        } else if live.is_empty() {
            Outcome::Created
        } else if self.saved.is_empty() {
            Outcome::Deleted
        } else {
            Outcome::Replaced
        }
    }

    fn plan(&mut self, live: &Fields) {
        let (mut outcome, rules) = (self.decide(live), self.rules);
        if outcome.writes() {
            let plan = Plan::new(self.bucket.kind, &self.saved, live);
            // A counter that is sold out looks like one that does not exist.
            if plan.raises_stock && !rules.is_new && !rules.allows_oversell {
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
        if steps.len() > 1 && self.rules.keeps_changes {
            self.steps.push_back(RestoreStep::Begin);
        }
        for (at, step) in steps.into_iter().enumerate() {
            let is_list = step.edits.first().is_some_and(|it| it.kind == Kind::List);
            self.steps.push_back(RestoreStep::Write(RestoreWrite {
                edits: step.edits,
                expires_ms: step.expires_ms,
                has_context: self.has_context && !step.is_blind,
                continues_list: at > 0 && is_list,
            }));
        }
    }
}

const OVERSELL: &str = "raising it would let sold stock be sold again; it was not changed: pass \
 --allow-oversell";
const GROW_ONLY: &str = "it has elements that the backup lacks, and a grow-only set cannot lose \
 any";
