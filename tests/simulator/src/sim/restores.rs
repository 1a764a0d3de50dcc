//! Restores backups into other buckets, as `restore --replace --into` does. The [`KeyRestore`] of
//! the real restore decides what is read and written. In the converged cluster, each key is read
//! once more afterwards.
//!
//! Other restores fill new keys, are interrupted during a write, and continue as the command does.
//! Their keys must hold the backup in the end.

use std::collections::VecDeque;
use std::sync::Arc;

use serde_bytes::ByteBuf;

use super::backups::Backup;
use super::buckets::{bucket_of, vnode_of};
use super::features::Feature;
use super::ledger::TestKey;
use super::queue::{Instant, MS, SECOND};
use super::regions::region_of;
use super::requests::{Caller, milliseconds};
use super::simulation::Simulation;
use super::snapshots::{contents_read, whole_read};
use super::wall_ms;
use crate::invariants::{Observation, Violation};
use backup::{
    KeyProgress, KeyRestore, KeyRules, Outcome, Overwrites, RestoreStep, RestoreWrite,
    WritesInFlight,
};
use wire::{
    BackupBucket, Content, FailureKind, InspectRequest, Key, KeySurvey, Kind, LoadRequest,
    Mutation, NO_TTL, NotesChange, OperationId, Request, Response, RestoreAction, RestoreRequest,
    RestoreResponse, Scope, State, WriteItem, WriteRequest,
};

/// The keys that are still to be restored, one after the other.
#[derive(Debug, Default)]
pub(crate) struct Restores {
    waiting: VecDeque<Job>,
    /// The restores of new keys that have ended, whose keys are read in the end.
    filled: Vec<Job>,
}

/// The restore of one key.
#[derive(Debug)]
pub(crate) struct Job {
    subject: TestKey,
    saved: Vec<Content>,
    machine: KeyRestore,
    is_checked: bool,
    step: RestoreStep,
    /// The operation id of the step, and when it began.
    began: (u64, Instant),
    /// The contents that the step has read so far, and the cursor for the next page.
    read: (Vec<Content>, Option<ByteBuf>),
    /// The survey of the key, which also keeps the context of a whole read.
    survey: KeySurvey,
    /// The job fills a new key, and may be interrupted.
    is_of_new_key: bool,
    progress: KeyProgress,
    /// After an interruption, the job first waits for these writes.
    in_flight: Option<WritesInFlight>,
    /// The next inspection has to wait until held writes have timed out.
    awaits_held_writes: bool,
}

impl Restores {
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn current(&self) -> Option<&Job> {
        self.waiting.front()
    }
}

impl Job {
    /// Returns the request of its step.
    fn request(&self, now: Instant, timeout: Instant) -> Request {
        let bucket = copy_of(self.subject.kind);
        let key = self.subject.key.clone();
        let ask = |action| {
            Request::Restore(RestoreRequest {
                bucket: bucket.clone(),
                action,
                timeout_ms: milliseconds(timeout),
            })
        };
        match &self.step {
            _ if self.in_flight.is_some() => Request::Inspect(InspectRequest {
                bucket: bucket.clone(),
                key,
                timeout_ms: milliseconds(timeout),
            }),
            RestoreStep::ReadContext => Request::Read(whole_read(&bucket, &self.subject)),
            RestoreStep::Survey => ask(RestoreAction::Survey(key, self.survey.clone())),
            RestoreStep::Begin => ask(RestoreAction::WriteNotes(NotesChange {
                add: vec![ByteBuf::from([&[0; 9], &key.partition[..]].concat())],
                remove: Vec::new(),
                ttl_ms: 1_000,
                operation: self.operation(),
                scope: Scope::Local,
            })),
            RestoreStep::Write(write) if write.continues_list => {
                let mut read = whole_read(&bucket, &self.subject);
                read.path = write.edits[0].path.clone();
                read.kind = Kind::List;
                Request::Read(read)
            }
            RestoreStep::Write(write) => Request::Load(LoadRequest {
                first: self.write(write, now, timeout),
                others: Vec::new(),
                ttls_ms: Vec::new(),
                is_plain: false,
            }),
            RestoreStep::ReadContents | RestoreStep::Done(_) => {
                contents_read(&bucket, &self.subject, self.read.1.clone())
            }
        }
    }

    fn operation(&self) -> OperationId {
        OperationId {
            client: (4, 0),
            sequence: self.began.0,
        }
    }

    fn write(&self, write: &RestoreWrite, now: Instant, timeout: Instant) -> WriteRequest {
        let key = &self.subject.key;
        let (_, began) = self.began;
        let context = write.has_context.then(|| self.survey.context.clone());
        let ttl_ms = write
            .expires_ms
            .map(|at_ms| at_ms.saturating_sub(wall_ms(began)).max(1));
        WriteRequest {
            bucket: copy_of(self.subject.kind),
            partition: key.partition.clone(),
            items: vec![WriteItem {
                sort: key.sort.clone(),
                edits: write.edits.clone(),
                context: context.unwrap_or_default(),
                only_if_current: write.only_if_missing,
                fingerprint: None,
                excerpt: Vec::new(),
                requirements: Vec::new(),
            }],
            operation: self.operation(),
            age_ms: (now - began).div_ceil(MS),
            ttl_ms: ttl_ms.or(Some(NO_TTL)),
            w: None,
            durability: None,
            return_value: false,
            timeout_ms: milliseconds(timeout),
            sloppy: Some(false),
            pw: None,
            scope: Scope::Local,
            finished: None,
        }
    }

    /// Discards the in-memory state of a restore, as if a new process continued the restore.
    fn interrupt(&mut self, now: Instant) {
        let rules = KeyRules {
            overwrites: Overwrites::Unwritten,
            progress: self.progress,
            allows_oversell: true,
            ..KeyRules::default()
        };
        let (bucket, saved) = (described(&self.subject), self.saved.clone());
        self.machine = KeyRestore::new(&bucket, saved, Vec::new(), rules, wall_ms(now));
        self.survey = KeySurvey::default();
        self.in_flight = Some(WritesInFlight::default());
    }

    /// Handles a successful response. Returns whether the step is done.
    fn handle_response(&mut self, response: Response, now: Instant) -> bool {
        match (response, &mut self.step) {
            (Response::Inspection(inspection), _) => {
                let in_flight = self
                    .in_flight
                    .as_mut()
                    .expect("it has asked for the clocks");
                let lacking = in_flight.handle_owners(&inspection.replicas);
                let lacking = lacking.expect("nodes send valid clocks");
                self.awaits_held_writes = lacking.may_hold_writes;
                if lacking.is_empty() {
                    self.in_flight = None;
                }
                self.in_flight.is_none()
            }
            (_, RestoreStep::Begin) => {
                self.progress = KeyProgress::Begun;
                true
            }
            (Response::Contents(page), step) => {
                self.read.0.extend(page.contents);
                self.read.1 = page.next;
                if self.read.1.is_none() && !matches!(step, RestoreStep::Done(_)) {
                    let contents = std::mem::take(&mut self.read.0);
                    self.machine.handle_contents(contents, wall_ms(now));
                }
                self.read.1.is_none()
            }
            (Response::Read(read), RestoreStep::Write(write)) => {
                if let (State::List(items), Mutation::Insert { after, .. }) =
                    (read.state, &mut write.edits[0].mutation)
                {
                    *after = items.last().map(|item| item.position.clone());
                }
                write.continues_list = false;
                false
            }
            (Response::Read(read), _) => {
                self.survey.context = read.context;
                true
            }
            (Response::Restore(RestoreResponse::Surveyed(survey)), _) => {
                self.survey = survey;
                if self.survey.next.is_none() {
                    self.machine.handle_survey(self.survey.has_remains);
                }
                self.survey.next.is_none()
            }
            _ => true,
        }
    }
}

impl Simulation {
    /// Restores the keys of the generations that are not dropped.
    pub(crate) fn restore(&mut self, backup: &Backup, is_checked: bool) {
        let was_idle = self.restores.is_idle();
        let now = self.queue.now();
        for mut subject in self.ledger.subjects.clone() {
            let is_wanted = !subject.is_dropped && self.has_bucket(&copy_of(subject.kind));
            let Some(saved) = backup.contents_of(&subject).filter(|_| is_wanted) else {
                continue;
            };
            let is_of_new_key =
                !is_checked && self.plan.has(Feature::ContinuedJobs) && self.chance(0.8);
            if is_of_new_key {
                subject.key = Key::new(format!("new{}", self.next_number()), "");
            }
            let rules = KeyRules {
                allows_oversell: true,
                is_new: is_of_new_key,
                // Before the end, some restores continue an interrupted one, and leave notes.
                overwrites: match is_checked || (!is_of_new_key && self.chance(0.7)) {
                    true => Overwrites::Any,
                    false => Overwrites::Unwritten,
                },
                ..KeyRules::default()
            };
            let mut machine = KeyRestore::new(
                &described(&subject),
                saved.clone(),
                Vec::new(),
                rules,
                wall_ms(now),
            );
            let began = (self.next_number(), now);
            self.restores.waiting.push_back(Job {
                step: machine.next_step(),
                subject,
                saved,
                machine,
                is_checked,
                began,
                read: (Vec::new(), None),
                survey: KeySurvey::default(),
                is_of_new_key,
                progress: KeyProgress::Unknown,
                in_flight: None,
                awaits_held_writes: false,
            });
        }
        if was_idle {
            self.wake_restore();
        }
    }

    /// Sends the request of the current step to an owner in the region of the backups.
    pub(crate) fn wake_restore(&mut self) {
        if !self.is_reading_changes() {
            self.restores.waiting.clear();
        }
        let Some(job) = self.restores.waiting.front() else {
            return;
        };
        let timeout = self.plan.call_timeout;
        let request = job.request(self.queue.now(), timeout);
        let is_interruptible = job.is_of_new_key && self.has_faults();
        let vnode = vnode_of(
            self.plan.bits,
            &copy_of(job.subject.kind),
            job.subject.vnode.n,
            &job.subject.key,
        );
        let owners = self.nearest_owners(vnode, region_of(&self.plan, self.backups.seed));
        let mut patience = timeout + 100 * MS;
        let mut node = owners[0];
        if is_interruptible {
            node = self.random.choice(owners).unwrap_or(node);
        }
        if is_interruptible && matches!(request, Request::Load(_)) {
            self.aim_at_received_request(self.next);
            patience = 50 * MS + self.up_to(timeout);
        }
        self.request(Caller::Restore, node, &request, patience);
    }

    /// Handles the response to the current step, or the end of the wait for it.
    pub(crate) fn end_restore_request(&mut self, response: Option<Response>) {
        let now = self.queue.now();
        let sequence = self.next_number();
        let Some(mut job) = self.restores.waiting.pop_front() else {
            return;
        };
        let mut pause = 0;
        let is_step_done = match response {
            Some(Response::Failed(failure)) if failure.kind == FailureKind::TooLarge => {
                self.coverage
                    .count("a restored key did not fit into a message");
                match job.step {
                    RestoreStep::Write(_) => return self.give_up_restore(&job, &failure.message),
                    RestoreStep::Done(_) => job.is_checked = false,
                    _ => job.machine.handle_too_large(&job.step),
                }
                job.read = (Vec::new(), None);
                true
            }
            Some(Response::Failed(failure)) if !may_pass(failure.kind, job.is_checked) => {
                return self.give_up_restore(&job, &failure.message);
            }
            None | Some(Response::Failed(_))
                if job.is_of_new_key && matches!(job.step, RestoreStep::Write(_)) =>
            {
                self.coverage.count("a restore was continued");
                job.interrupt(now);
                // A new process needs a moment to start and to connect.
                pause = 50 * MS;
                false
            }
            None | Some(Response::Failed(_)) => {
                job.read = (Vec::new(), None);
                pause = 100 * MS;
                false
            }
            Some(response) => job.handle_response(response, now),
        };
        if std::mem::take(&mut job.awaits_held_writes) {
            pause = self.plan.call_timeout;
        } else if job.in_flight.is_some() {
            pause = pause.max(50 * MS);
        }
        if is_step_done && matches!(job.step, RestoreStep::Done(_)) {
            self.check_restored(job);
        } else {
            if is_step_done {
                job.step = job.machine.next_step();
                job.began = (sequence, now);
            }
            self.restores.waiting.push_front(job);
        }
        self.wake_after(Caller::Restore, pause);
    }

    fn give_up_restore(&mut self, job: &Job, why: &str) {
        self.coverage.count("a key could not be restored");
        if job.is_checked {
            self.ledger.check(&Observation::RestoreFailed(why));
        }
        self.wake_after(Caller::Restore, 0);
    }

    /// Reads the new keys that restores have filled, in the converged cluster.
    pub(crate) fn check_continued_restores(&mut self) -> Result<(), Violation> {
        let filled = std::mem::take(&mut self.restores.filled);
        // A restore writes with the default durability, and its buckets must stay.
        let ledger = &self.ledger;
        if filled.is_empty() || ledger.has_lost_state || ledger.has_power_failure {
            return Ok(());
        }
        self.restores.waiting.extend(filled);
        self.wake_restore();
        self.run_until_done(60 * SECOND, |simulation| simulation.restores.is_idle())
            .map(drop)
    }

    fn check_restored(&mut self, mut job: Job) {
        if job.is_of_new_key && !job.is_checked {
            job.is_checked = true;
            job.read = (Vec::new(), None);
            // Values that expire may be gone by then.
            if !self.plan.has(Feature::Expiry) {
                self.restores.filled.push(job);
            }
            return;
        }
        // A grow-only set cannot lose elements, and the restore says so.
        if job.is_checked && !matches!(job.step, RestoreStep::Done(Outcome::Failed(_))) {
            self.coverage.count("a restored key was checked");
            self.ledger.check(&Observation::KeyRestored {
                subject: &job.subject,
                saved: &job.saved,
                restored: &job.read.0,
            });
        }
    }
}

/// Returns whether a later attempt may succeed. Rights to stock are certain to arrive only once the
/// cluster is at rest.
fn may_pass(kind: FailureKind, is_at_rest: bool) -> bool {
    match kind {
        FailureKind::Insufficient => is_at_rest,
        FailureKind::BadRequest | FailureKind::BadContext | FailureKind::BadOperation => false,
        _ => true,
    }
}

/// Returns the name of the bucket into which the keys of a kind are restored.
pub(crate) fn copy_of(kind: Kind) -> String {
    format!("copy-{}", bucket_of(kind))
}

/// Returns the bucket of a key as a manifest describes it.
pub(crate) fn described(subject: &TestKey) -> Arc<BackupBucket> {
    let is_used_in_turns = subject.bucket != bucket_of(subject.kind);
    let latest = wire::BucketSetting::Siblings(wire::Siblings::Latest);
    Arc::new(BackupBucket {
        id: subject.generation.0,
        name: subject.bucket.clone(),
        kind: subject.kind,
        n: subject.vnode.n.into(),
        is_strong: false,
        settings: Vec::from_iter(
            (is_used_in_turns && subject.kind == Kind::Value).then_some(latest),
        ),
        key_expiry: is_used_in_turns.then_some(wire::KeyExpiry::Fixed),
        indexes: Vec::new(),
        definitions: Vec::new(),
        indexes_within: Vec::new(),
        shape: None,
    })
}
