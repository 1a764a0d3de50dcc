//! The faulty code behind some of the deliberate bugs ([`crate::mutants`]).

use crate::base::keys::RowKey;
use crate::base::log_entry::LoggedEvent;
use crate::base::messages::{Bundle, Change};
use crate::base::storage::{SourceError, Stage};
use crate::vnode::core::limits::Limits;
use crate::vnode::core::trim::Trimmer;
use crate::vnode::counters::garbage_collection::{removal_of, reset_share};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Actor, Context, Dot, Hlc, Row};

/// For `JoinChooses`: leaves only the latest version of a register.
pub(crate) fn keep_latest_register(key: &RowKey, row: &mut Row) {
    let versions = row.versions().iter();
    let latest = versions.max_by_key(|&(&dot, version)| (version.hlc, dot));
    if let Some((&dot, version)) = latest.filter(|_| key.leaf() == Leaf::Register) {
        *row = Row::write(dot, version.clone(), row.context().clone());
    }
}

/// For `ExpiryDropsContext`: removes expired versions, and also the row's context.
pub(crate) fn drop_with_context(row: &mut Row, before_ms: u64) -> bool {
    let has_expired = row.remove_expired(before_ms);
    if has_expired || row.versions().is_empty() {
        row.set_context(Context::default());
    }
    has_expired
}

/// For `BareContainer`: the versions of a row alone.
pub(crate) fn without_context(row: &Row) -> Row {
    let mut row = row.clone();
    row.set_context(Context::default());
    row
}

/// For `OwnDotAsVector`: covers every event of an actor before a dot.
pub(crate) fn cover_all_before(context: &mut Context, dot: Dot) {
    let mut covered = DotSet::default();
    covered.insert_range(dot.actor, 1, dot.counter - 1);
    context.join(&Context::of(covered));
}

/// For `HintUnderNewDot`: gives new dots to rows and their events.
pub(crate) fn with_new_dots(mut bundle: Bundle) -> Bundle {
    let renamed = |dot: Dot| {
        let Actor { node, nonce } = dot.actor;
        let nonce = !nonce;
        Dot::new(Actor { node, nonce }, dot.counter)
    };
    for event in &mut bundle.events {
        event.dot = renamed(event.dot);
    }
    for keyed in &mut bundle.rows {
        let context = keyed.row.context().clone();
        let mut row = Row::delete(context.clone());
        for (&dot, version) in keyed.row.versions() {
            row.join(&Row::write(renamed(dot), version.clone(), context.clone()));
        }
        keyed.row = row;
    }
    bundle
}

impl Trimmer<'_> {
    /// For `ShareCollectedEarly`: removes the reset shares of all logged events, even if the share
    /// belongs to another actor or other owners have not seen the reset.
    pub(crate) fn collect_early(
        &mut self,
        hlc: Hlc,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let logged = self.state.clock.missing_from(self.state.log.unlogged());
        let mut removals = Vec::new();
        for LoggedEvent { event, .. } in
            self.state
                .log
                .entries(&logged, limits.events_per_trim, stage)?
        {
            if let Some(row) = reset_share(&event, stage)? {
                let delta = removal_of(&row, self.state.next_dot());
                removals.push(self.state.own_change(hlc, &event.row, delta, stage)?);
            }
        }
        Ok(removals)
    }
}

/// For `HighestCounterSeen`: returns all dots up to each actor's highest counter.
pub(super) fn without_gaps(dots: &DotSet) -> DotSet {
    let mut all = dots.clone();
    dots.ranges()
        .for_each(|(actor, _, last)| all.insert_range(actor, 1, last));
    all
}

/// Returns whether an actor has written a version of a row.
pub(super) fn is_by(row: &Row, actor: Actor) -> bool {
    row.versions().keys().any(|dot| dot.actor == actor)
}

/// For `ShownForgotten`: drops the events whose keys were not sent yet from a watcher's position.
pub(super) fn forget_unseen(position: &mut crate::base::messages::Position) {
    position.shown = position
        .shown
        .difference(&std::mem::take(&mut position.unseen));
}
