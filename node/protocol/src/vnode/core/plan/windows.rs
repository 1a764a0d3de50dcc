//! Plans which lifetime of an expiring key a write belongs to, and how the ends of the key's
//! lifetimes change ([`crdt::window`]).
//!
//! | the key | the write |
//! |---|---|
//! | has visible data | joins the open lifetime that ends last |
//! | was deleted, but its lifetime is still open | joins, and sets the end as for a new key |
//! | has no open lifetime | opens a new lifetime |
//!
//! Changing the time to live writes only the rows of the open lifetimes, and so cannot bring back a
//! deleted version. Only the sweep (`vnode/windows`) removes expired versions and lifetimes: a key
//! that looks expired here may have been extended across a network partition.

use xxhash_rust::xxh3::xxh3_64;

use crate::base::command::{Command, Target, TargetExpiry};
use crate::base::keys::KeyPrefix;
use crate::base::storage::{SourceError, versions_of};
use crate::base::windows::Windows;
use crate::mutants::mutant;
use crate::vnode::core::plan::{Body, Planner};
use common::gate::Feature;
use crdt::dots::DotSet;
use crdt::kinds::extremum;
use crdt::window::{End, Window, WindowId};
use crdt::{OpId, Row};
use wire::Expiry;

/// The lifetimes of the key that is being planned.
#[derive(Debug, Default)]
pub(super) struct KeyWindows {
    /// The lifetimes before the write.
    pub(super) before: Windows,
    /// The lifetime that gets the new versions.
    pub(super) joined: Option<Window>,
    /// The lifetimes whose ends must be written.
    changed: Vec<Window>,
    /// A lifetime that the write opens while an owner is absent, and the time of the first attempt.
    opened: Option<(WindowId, u64)>,
}

impl KeyWindows {
    /// Returns the versions of `row` that belong to a lifetime other than `joined`.
    pub(super) fn elsewhere(&self, row: &Row) -> DotSet {
        let joined = self.joined.map(|window| window.id);
        let others = row.versions().windows();
        let others = others.filter(|(_, window)| Some(window.id) != joined);
        others.map(|(dot, _)| dot).collect()
    }

    /// Returns true if the command's first attempt may have extended a lifetime that has since
    /// ended here. The retry would treat the key as expired, and the extension would later bring
    /// the key back.
    pub(super) fn may_have_been_extended(
        &self,
        command: &Command,
        expiry: TargetExpiry,
        now_ms: u64,
    ) -> bool {
        let began_ms = now_ms.saturating_sub(command.elapsed_ms());
        let mut ends_ms = self.before.iter().filter_map(|window| window.end.time_ms());
        ends_ms.any(|end_ms| {
            command.age_ms > 0
                && began_ms < end_ms
                && end_ms <= now_ms
                && !changed_end(End::at(end_ms), None, expiry.if_present, began_ms)
                    .has_passed(now_ms)
        })
    }

    /// Returns the versions of `row` whose lifetimes have ended.
    pub(super) fn ended(&self, row: &Row, now_ms: u64) -> DotSet {
        let ended = row.versions().windows();
        let ended = ended.filter(|&(_, window)| self.before.end_of(window).has_passed(now_ms));
        ended.map(|(dot, _)| dot).collect()
    }
}

impl Planner<'_> {
    /// Chooses the lifetime that a write joins or opens, and the ends to write.
    pub(super) fn choose_windows(
        &self,
        command: &Command,
        target: &Target,
        expiry: TargetExpiry,
    ) -> Result<KeyWindows, SourceError> {
        let mut windows = KeyWindows {
            before: Windows::read(self.stage, &target.prefix)?,
            ..KeyWindows::default()
        };
        if !target.grows() && expiry.if_present == Expiry::Default {
            return Ok(windows);
        }
        let now_ms = self.now_ms;
        let rows = &self.vnode.rows;
        let shown = rows.shown_window(&target.prefix, &windows.before, now_ms, self.stage)?;
        // A visible version may name a lifetime whose own row was lost, or is still in transit.
        let orphan = shown.filter(|window| !windows.before.contains(window.id));
        let (ended, mut open): (Vec<Window>, Vec<Window>) =
            (windows.before.iter().chain(orphan)).partition(|window| window.end.has_passed(now_ms));
        let began_ms = now_ms.saturating_sub(command.elapsed_ms());
        if shown.is_some() {
            let last = open.iter().filter_map(|window| window.end.time_ms()).max();
            for window in &mut open {
                // The bucket had no default when the key was written, and has one now.
                let end = match window.end.is_unset() && !expiry.is_asked {
                    true if expiry.if_present != Expiry::Default => {
                        first_end(expiry.if_present, began_ms)
                    }
                    _ => changed_end(window.end, last, expiry.if_present, began_ms),
                };
                // An unchanged end is rewritten if other owners lack it and so must acknowledge it.
                // A retry rewrites it too, as an alias of any end that the first attempt wrote.
                let is_unconfirmed = || -> Result<bool, SourceError> {
                    let row = self.stage.row(&target.prefix.window(window.id))?;
                    Ok(self.is_lacking_there(&row) || self.retry.is_some())
                };
                let is_asked = expiry.if_present != Expiry::Default;
                // An explicit end is always rewritten, or a concurrent end would win.
                let is_assigned = matches!(expiry.if_present, Expiry::At(_) | Expiry::Never);
                if end != window.end
                    || is_assigned
                    || Some(*window) == orphan
                    || (is_asked && is_unconfirmed()?)
                {
                    window.end = end;
                    windows.changed.push(*window);
                }
            }
        } else if target.grows() {
            let end = first_end(expiry.if_new, began_ms);
            for window in &mut open {
                mutant!(DeletedEndInherited => continue);
                // "Unset" would lose against the old end if another owner closes the lifetime.
                window.end = match end {
                    End::UNSET if self.conditions.gate.has(Feature::LastingExpiry) => {
                        End::UNSET_AGAIN
                    }
                    End::UNSET => End::NEVER,
                    end => end,
                };
            }
            if open.is_empty() {
                let id = new_id(command.operation, end, &windows.before);
                open.push(Window { id, end });
                let is_noted = rows.windows.absence.is_some()
                    && self.conditions.gate.has(Feature::LastingExpiry);
                windows.opened = is_noted.then_some((id, began_ms));
            }
            windows.changed.extend(&open);
            // Close ended lifetimes, or a reader whose clock is behind would see old and new data
            // together.
            let is_due = |window: &Window| rows.windows.may_close(window.end);
            let closed = ended.into_iter().filter(is_due).map(|window| Window {
                end: window.end.closed(),
                ..window
            });
            windows.changed.extend(closed);
        }
        debug_assert!(
            open.iter().all(|window| !window.end.is_closed()),
            "a closed window is neither joined nor extended"
        );
        windows.joined = open
            .into_iter()
            .max_by_key(|window| window.end.hidden_from_ms());
        Ok(windows)
    }

    /// Plans the rows of the lifetimes whose ends change.
    pub(super) fn write_windows(&mut self, key: &KeyPrefix) -> Result<(), SourceError> {
        mutant!(ExtensionRewrites => self.rewrite_versions(key)?);
        mutant!(OpeningRemoves => self.remove_ended(key)?);
        let KeyWindows {
            changed, opened, ..
        } = std::mem::take(&mut self.windows);
        for window in changed {
            let key = key.window(window.id);
            let row = self.stage.row(&key)?;
            let replaced = versions_of(&row);
            let opened_ms = match opened {
                Some((id, opened_ms)) if id == window.id => Some(opened_ms),
                Some(_) | None => extremum::opened_ms(&row),
            };
            let body = extremum::encode_window(window.end, opened_ms);
            self.push(key, row, Body::Bytes(body), replaced);
        }
        Ok(())
    }

    /// Returns true if the write changes the end of a lifetime.
    #[cfg(feature = "mutants")]
    pub(super) fn changes_end(&self) -> bool {
        !self.windows.changed.is_empty()
    }
}

/// Returns the end of a new key. The write was first tried at `began_ms`.
fn first_end(expiry: Expiry, began_ms: u64) -> End {
    match expiry {
        Expiry::Default => End::UNSET,
        Expiry::After(ttl_ms) | Expiry::IfNone(ttl_ms) | Expiry::AtLeast(ttl_ms) => {
            End::at(began_ms.saturating_add(ttl_ms))
        }
        Expiry::At(time_ms) => End::at(time_ms),
        Expiry::Never => End::NEVER,
    }
}

/// Returns the new end of an open lifetime. `last_ms` is the latest timed end of any open lifetime.
fn changed_end(end: End, last_ms: Option<u64>, expiry: Expiry, began_ms: u64) -> End {
    let asked = first_end(expiry, began_ms);
    match (expiry, end.time_ms()) {
        (Expiry::Default, _) | (Expiry::IfNone(_), Some(_)) | (Expiry::AtLeast(_), None) => end,
        (Expiry::AtLeast(_), Some(time_ms)) => asked.max(End::at(last_ms.unwrap_or(time_ms))),
        (Expiry::After(_) | Expiry::IfNone(_) | Expiry::At(_) | Expiry::Never, _) => asked,
    }
}

/// Derives the id of a new lifetime from the operation, so that two coordinators which apply the
/// same write open the same lifetime.
#[cfg_attr(
    not(feature = "mutants"),
    expect(unused_variables, reason = "only the deliberate bug uses the end")
)]
fn new_id(operation: OpId, end: End, known: &Windows) -> WindowId {
    mutant!(WindowNamedByEnd => return WindowId::MIN.saturating_add(end.hidden_from_ms()));
    let named = [operation.client, operation.sequence.into()].map(u128::to_be_bytes);
    let mut hash = xxh3_64(named.as_flattened());
    loop {
        // The id may be taken: an idempotency key can be reused after its record has expired.
        match WindowId::new(hash).filter(|&id| !known.contains(id)) {
            Some(id) => return id,
            None => hash = hash.wrapping_add(1),
        }
    }
}
