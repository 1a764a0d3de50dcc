//! Turns the plans of a write into events and deltas, without changing the vnode.

use crate::base::command::{Command, Sending, Written};
use crate::base::event::{Event, Operation};
use crate::base::messages::Change;
use crate::vnode::core::plan::{Body, Plan, Seen};
use crdt::dots::DotSet;
use crdt::kinds::{Leaf, register};
use crdt::window::Window as Lifetime;
use crdt::{Context, Dot, Hlc, Row, Version};

/// The changes of a write, with their dots.
pub(super) struct Draft {
    pub(super) changes: Vec<Change>,
    /// The row of each change before that change. Overwritten versions may lack their bodies.
    pub(super) rows_before: Vec<Row>,
    pub(super) recording: Recording,
    contexts: Vec<Context>,
    omitted: DotSet,
}

impl Draft {
    /// Assigns consecutive dots to the plans, beginning with `first`.
    pub(super) fn of(
        first: Dot,
        hlc: Hlc,
        command: &Command,
        plans: Vec<Plan>,
        recording: Recording,
    ) -> Self {
        let targets = command.targets.iter();
        let mut contexts: Vec<Context> = targets.map(|target| target.context.clone()).collect();
        let mut changes = Vec::with_capacity(plans.len());
        let mut rows_before = Vec::with_capacity(plans.len());
        let mut omitted = DotSet::default();
        // Each event names the whole span, so that other owners can apply the batch atomically.
        let last = first.counter + (plans.len() as u64).saturating_sub(1);
        for (counter, plan) in (first.counter..).zip(plans) {
            let dot = Dot::new(first.actor, counter);
            let event = Event {
                dot,
                covers: plan.covers(dot, command),
                row: plan.row,
                first: first.counter,
                last,
                hlc,
                operation: (recording != Recording::Never).then_some(Operation {
                    id: command.operation,
                    digest: command.digest,
                    effect: plan.body.effect(),
                    result: plan.result,
                }),
            };
            if let Some(context) = contexts.get_mut(plan.target) {
                // An increment's dot covers the share's whole total. If that includes increments
                // which the client has not seen, the dot must stay out of the client's context.
                let is_unseen =
                    |share| Seen::of(&event.row, &plan.before, share, context) != Seen::All;
                let hides_others = matches!(&plan.body, Body::Added(share, _) if is_unseen(share));
                if hides_others {
                    omitted.insert(event.dot);
                } else {
                    context.insert(event.dot);
                }
                context.join(&Context::of(plan.beside));
            }
            let asked_ms = command.remaining_ttl_ms(plan.target);
            let ttl_ms = plan.kept_ttl.map_or(asked_ms, |kept| kept.left_ms);
            let timestamp = plan
                .default_timestamp
                .unwrap_or_else(|| register::ordinary_timestamp(hlc));
            let delta = delta(
                plan.body,
                &event,
                timestamp,
                plan.context,
                ttl_ms,
                plan.lifetime,
            );
            changes.push(Change { event, delta });
            rows_before.push(plan.before);
        }
        Self {
            changes,
            rows_before,
            recording,
            contexts,
            omitted,
        }
    }

    /// Returns the result of the write once its changes are applied.
    pub(super) fn into_written(self, command: &Command) -> Written {
        Written {
            sending: match self.changes.is_empty() {
                true => Sending::Nothing,
                false => Sending::Changes(self.changes),
            },
            contexts: self.contexts,
            omitted: omitted_after(command, self.omitted),
            repeated: false,
            is_unfinished: self.recording == Recording::Never,
            rows: None,
            end: None,
            at_ms: 0,
        }
    }
}

/// Returns each actor's last increment that the contexts leave out after a command.
pub(super) fn omitted_after(command: &Command, mut omitted: DotSet) -> DotSet {
    for target in &command.targets {
        omitted.join(&target.omitted);
    }
    let actors = omitted.ranges().map(|(actor, ..)| actor);
    actors
        .map(|actor| Dot::new(actor, omitted.last(actor)))
        .collect()
}

/// How an applied operation is recorded for retries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Recording {
    /// The events are added to an existing record.
    Again,
    /// A new record is stored.
    First,
    /// Only the event log holds the record, since the client may soon report the operation as
    /// finished.
    Deferred,
    /// No record: the events are one step of a delete, which the next attempt has to continue.
    Never,
}

/// Builds the delta of an event. The new version has `timestamp`, and expires `ttl_ms` after the
/// event.
fn delta(
    body: Body,
    event: &Event,
    timestamp: Hlc,
    mut context: Context,
    ttl_ms: Option<u64>,
    lifetime: Option<Lifetime>,
) -> Row {
    let hlc = event.hlc;
    // A clear or a reset never expires, or the removed data would come back.
    let is_removal = event.row.leaf() == Leaf::Cleared || matches!(body, Body::Reset(_));
    let may_expire = !is_removal && event.row.lifetime().is_none();
    let body = match body {
        Body::None => {
            // Such an event is expected to leave a version, so a removal covers its own dot (I2).
            if event.has_version() {
                context.insert(event.dot);
            }
            return Row::delete(context);
        }
        Body::Bytes(body) | Body::Reset(body) | Body::Rights(body, _) => body,
        Body::Added(mut share, amount) => {
            share.add(event.dot.counter, amount);
            share.encode()
        }
    };
    let ttl_ms = ttl_ms.filter(|_| may_expire);
    let version = Version {
        hlc: timestamp,
        op: event.operation.map(|operation| operation.id),
        expires_ms: ttl_ms.map(|ttl| hlc.milliseconds().saturating_add(ttl)),
        body,
    };
    let delta = Row::write(event.dot, version, context);
    match lifetime.filter(|_| may_expire) {
        Some(lifetime) => delta.in_window(lifetime),
        None => delta,
    }
}
