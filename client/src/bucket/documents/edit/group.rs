//! Lets the edits that wait for one document share a read and a write.
//!
//! Each edit offers itself in the key's queue. The one that gets the turn takes the offers with the
//! same terms, runs the rounds for this *group*, and reports to each member. Each closure runs in
//! its own caller's future.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::plan::{Draft, Plan, Terms};
use crate::answers::{Batched, Found, MapState};
use crate::bucket::documents::change::Change;
use crate::bucket::documents::rounds::{Author, DocumentRounds};
use crate::call::Turn;
use crate::clock::Deadline;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::rounds::{self, Asker, Ending, Updated};
use wire::{Outcome, Requirement};

/// A closure's answer to a draft.
pub(super) enum Verdict {
    Changed(Plan),
    /// The closure has refused or failed.
    Refused,
    /// The closure's change does not fit to the earlier ones.
    Alone,
}

struct Offer {
    /// `None` if the edit must not share its write.
    terms: Option<Terms>,
    member: Member,
}

struct Member {
    closure: Asker<Draft, Verdict>,
    report: oneshot::Sender<Report>,
    /// Whether the last write has a change of this member.
    has_changed: bool,
}

enum Report {
    Ended(Box<Updated<EditEnding>>),
    Failed(Error),
    /// Nothing of this member was written, and it must run by itself.
    Alone,
}

pub(super) type EditEnding = Ending<Batched, Found<MapState>>;

struct Group {
    members: Vec<Member>,
    is_exact: bool,
    /// The requirements of a write that is not exact, besides those of its edits.
    requirements: Vec<Requirement>,
}

/// Runs one edit, as the leader or as a member of a group.
pub(super) async fn take_part(
    terms: Terms,
    closure: Asker<Draft, Verdict>,
) -> Result<Updated<EditEnding>, Error> {
    let target = &terms.target;
    let timeout = target.timeout_or_default(terms.options.timeout);
    let mut deadline = target.deadline(Some(timeout));
    let mut may_share = terms.options.operation.is_none() && target.session.is_none();
    loop {
        let (report, mut reported) = oneshot::channel();
        let mut turn = target.enter_queue(Some(deadline.left()));
        turn.offer(Offer {
            terms: may_share.then(|| terms.clone()),
            member: Member {
                closure: closure.clone(),
                report,
                has_changed: false,
            },
        });
        let mut has_led = false;
        let report = tokio::select! {
            biased;
            report = &mut reported => report,
            waited = turn.wait() => {
                // Without its offer, this edit is in a group already, which may be writing it.
                if let Some(own) = turn.take_own_offer::<Offer>() {
                    waited?;
                    has_led = true;
                    lead(&terms, own, turn).await;
                }
                reported.await
            }
        };
        match report.unwrap_or_else(|_ended| Report::Failed(runtime_ended())) {
            Report::Ended(ending) => return Ok(*ending),
            Report::Alone => (may_share, deadline) = (false, target.deadline(Some(timeout))),
            // The group had the deadline of its leader, which has waited longer.
            Report::Failed(error)
                if !has_led && may_succeed_later(&error) && deadline.left() > timeout / 10 => {}
            Report::Failed(error) => return Err(error),
        }
    }
}

fn may_succeed_later(error: &Error) -> bool {
    error.outcome() == Outcome::NotApplied
        && (error.is_retryable() || error.kind() == ErrorKind::NotCurrent)
}

async fn lead(terms: &Terms, own: Offer, turn: Turn) {
    let agrees = |other: &Offer| {
        let both = own.terms.as_ref().zip(other.terms.as_ref());
        both.is_some_and(|(own, other)| own.agree_with(other))
    };
    let others = turn.take_offers(LARGEST_GROUP - 1, agrees);
    let is_alone = others.is_empty();
    let mut requirements = Vec::from_iter(terms.must_exist.then_some(Requirement::Exists));
    requirements.extend(terms.options.operation.map(|_| NEEDS_VOTES));
    let group = Group {
        members: Vec::from_iter([own].into_iter().chain(others).map(|offer| offer.member)),
        is_exact: terms.is_exact,
        requirements,
    };
    let (target, options) = (terms.target.clone(), terms.options.clone());
    let mut subject = DocumentRounds::new(target, options, terms.r, group);
    let work = async move {
        let result = rounds::run(&mut subject, &turn).await;
        subject.author.report(&result);
    };
    if is_alone {
        work.await;
    } else {
        // In a task of its own, the group goes on if its leader is dropped.
        terms.target.client.runtime().spawn(work);
    }
}

impl Author for Group {
    async fn change(
        &mut self,
        target: &KeyTarget,
        stored: Found<MapState>,
        deadline: Deadline,
    ) -> Result<Option<Vec<Change>>, Error> {
        let context = stored.context().clone();
        let mut draft = Draft {
            stored: Arc::new(stored.into_value()),
            so_far: None,
        };
        for mut member in std::mem::take(&mut self.members) {
            // A caller that is never polled again must not hold the turn for good.
            let verdict = tokio::time::timeout(deadline.left(), member.closure.ask(draft.clone()));
            match verdict.await {
                Ok(Some(Verdict::Changed(plan))) => {
                    draft.so_far = Some(Arc::new(plan));
                    member.has_changed = true;
                    self.members.push(member);
                }
                Ok(Some(Verdict::Refused)) => {
                    member.has_changed = false;
                    self.members.push(member);
                }
                Ok(Some(Verdict::Alone)) => member.tell(Report::Alone),
                Ok(None) => {}
                Err(_) => member.tell(Report::Failed(Error::local(ErrorKind::Timeout, UNPOLLED))),
            }
        }
        Ok(draft.so_far.map(Arc::unwrap_or_clone).map(|plan| {
            if self.is_exact {
                return vec![plan.into_exact_change(&target.key, &context)];
            }
            let mut change = plan.into_tolerant_change(&target.key, &context);
            change.require(self.requirements.clone());
            vec![change]
        }))
    }
}

impl Group {
    fn report(self, result: &Result<Updated<EditEnding>, Error>) {
        let is_shared = self.members.len() > 1;
        for member in self.members {
            let report = match result {
                Ok(ended) => Report::Ended(Box::new(ended.clone())),
                Err(error) if is_shared => member.share_of(error),
                Err(error) => Report::Failed(error.clone()),
            };
            member.tell(report);
        }
    }
}

impl Member {
    fn tell(self, report: Report) {
        // The caller may have been dropped.
        self.report.send(report).ok();
    }

    /// Returns the report that this caller gets when the group's shared write has failed.
    fn share_of(&self, error: &Error) -> Report {
        // An edit that is repeated under the id would pass for all the others.
        let error = error.clone().with(|details| details.operation = None);
        let is_refused = error.outcome() == Outcome::NotApplied;
        match error.kind() {
            _ if !is_refused && self.has_changed => Report::Failed(error),
            // This closure's refusal rests on changes that may never apply.
            _ if !is_refused => Report::Alone,
            ErrorKind::TooLarge | ErrorKind::Codec | ErrorKind::BadRequest => Report::Alone,
            // One member could resend the write after another one has made its edit again.
            _ => Report::Failed(error.without_attachment()),
        }
    }
}

fn runtime_ended() -> Error {
    let message = "the runtime that connected this client has ended during the edit: connect a \
        new client, and read the document";
    Error::local(ErrorKind::Setup, message).with(|details| details.outcome = Outcome::MaybeApplied)
}

/// Bounds the time of a round, in which the closures run one after the other.
const LARGEST_GROUP: usize = 256;
/// Every document meets this. But as a conditional write, a named edit has one winner even if two
/// calls compute different changes.
const NEEDS_VOTES: Requirement = Requirement::AtMost {
    rows: u32::MAX,
    bytes: u32::MAX,
};
const UNPOLLED: &str = "the edit was not polled until its timeout; nothing was written: try again";
