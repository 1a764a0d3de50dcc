//! How this vnode differs from the owners that were heard before a removal, and what the removal
//! must therefore cover beyond the versions that are shown here.
//!
//! - *They have more.* A write that was acknowledged may not be here yet. The removal covers its
//!   dot, and so removes it wherever it is.
//! - *They have less.* An earlier write may have removed a version here that other owners still
//!   show, for instance a first attempt that failed. The removal covers that version again, or it
//!   would be acknowledged by owners that keep it.
//!
//! Usually the clocks are equal, and a removal names exactly the versions that it finds.

use crate::base::command::{Command, Heard};
use crate::partition::vnode::event_log::LogSearch;
use crdt::dots::DotSet;
use crdt::{Clock, Context, Row};

/// How the clock of a vnode differs from those that were heard.
#[derive(Debug)]
pub(super) struct Disagreement<'a> {
    heard: &'a Heard,
    /// The events that some owner has and this vnode lacks.
    pub(super) lacking_here: DotSet,
    /// The events that this vnode has and some owner lacks.
    pub(super) lacking_there: DotSet,
    /// The log entries of those events, read at most once for all keys of a batch.
    pub(super) logged: Option<LogSearch>,
}

impl<'a> Disagreement<'a> {
    /// Returns the disagreement before a command; `None` if there is none.
    pub(super) fn of(command: &'a Command, clock: &Clock) -> Option<Self> {
        let heard = command.heard.as_deref()?;
        let lacking_here = heard.by_any.difference(clock.dots());
        let lacking_there = clock.dots().difference(&heard.by_all);
        (!lacking_here.is_empty() || !lacking_there.is_empty()).then_some(Self {
            heard,
            lacking_here,
            lacking_there,
            logged: None,
        })
    }

    /// Must the command be left to an owner that has more? What is missing here may be another
    /// attempt of it, and later writes. On a full disk, a removal with a context goes on without
    /// them, because its context cannot cover a later write.
    pub(super) fn prevents(&self, command: &Command, can_pull: bool) -> bool {
        let needs_all = command.can_hear && (can_pull || command.removes_blindly());
        if needs_all || command.needs_recent_state() {
            return !self.lacking_here.is_empty();
        }
        if self.lacking_here.is_empty() || !command.removes_blindly() {
            return false;
        }
        let mut scattered = self.lacking_here.clone();
        scattered.remove_bases(&self.heard.by_any);
        // The events that are not here may be an earlier attempt of this very command. If it
        // covered the versions of that, its own would go with them as their aliases.
        command.grows() || scattered.ranges().count() > MOST_RANGES
    }

    /// Adds everything to the context of a removal that any of the owners may have had in its row.
    pub(super) fn widen(&self, context: &mut Context, row: &Row, clock: &Clock) {
        // Not the whole clocks: a dot above a lasting gap would stay in the row for ever.
        let mut dots = self.heard.by_any.bases();
        dots.join(&self.lacking_here);
        context.join(&Context::of(dots));
        context.join(row.context());
        context.fill(clock);
    }
}

/// The ranges of dots above the bases that a removal may add to the context of each of its rows.
const MOST_RANGES: usize = 256;
