//! Plans which lifetime of an expiring key a write belongs to, and how the ends of the key's
//! lifetimes change ([`crdt::window`]).
//!
//! | the key | the write |
//! |---|---|
//! | has visible data | joins the lifetime with such data that ends last |
//! | has none | opens its own lifetime, and removes the rows of the open ones, which are unused |
//!
//! So all attempts of a write that creates a key choose the same lifetime, whatever their owners
//! have seen of the sweep. A write that is concurrent with both the delete and the creation keeps
//! the end that its writer knew.
//!
//! Changing the time to live writes only the rows of the open lifetimes, and so cannot bring back a
//! deleted version. Only the sweep (`vnode/lifetimes`) removes expired versions and lifetimes: a
//! key that looks expired here may have been extended across a network partition.
//!
//! If both sides of a network partition create a key, it later shows the writes of both, and each
//! side's writes keep their own end until the time to live is changed. A key that loses its last
//! element or value no longer exists, and forgets its time to live.

use xxhash_rust::xxh3::xxh3_64;

use crate::base::command::{Command, QuorumClocks, Rejected, Target, TargetExpiry};
use crate::base::keys::KeyPrefix;
use crate::base::lifetimes::Lifetimes;
use crate::base::storage::{SourceError, versions_of};
use crate::mutants::mutant;
use crate::vnode::core::plan::{Body, Checked, Planner};
use crdt::dots::DotSet;
use crdt::kinds::extremum;
use crdt::window::{End, Window as Lifetime, WindowId as LifetimeId};
use crdt::{OpId, Row};
use wire::Expiry;

/// The lifetimes of the key that is being planned.
#[derive(Debug, Default)]
pub(super) struct KeyLifetimes {
    /// The lifetimes before the write.
    pub(super) before: Lifetimes,
    /// The lifetime that gets the new versions.
    pub(super) joined: Option<Lifetime>,
    /// The lifetimes whose ends must be written.
    changed: Vec<Lifetime>,
    /// A lifetime that the write opens while an owner is absent, and the time of the first attempt.
    opened: Option<(LifetimeId, u64)>,
    /// The open lifetimes of a deleted key, whose rows the write removes.
    unused: Vec<Lifetime>,
}

impl KeyLifetimes {
    /// Returns the versions of `row` that belong to a lifetime other than `joined`.
    pub(super) fn elsewhere(&self, row: &Row) -> DotSet {
        let joined = self.joined.map(|lifetime| lifetime.id);
        let others = row.versions().windows();
        let others = others.filter(|(_, lifetime)| Some(lifetime.id) != joined);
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
        let mut ends_ms = self
            .before
            .iter()
            .filter_map(|lifetime| lifetime.end.time_ms());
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
        let ended = ended.filter(|&(_, lifetime)| self.before.end_of(lifetime).has_passed(now_ms));
        ended.map(|(dot, _)| dot).collect()
    }
}

impl Planner<'_> {
    /// Chooses the lifetime that a write joins or opens, and the ends to write.
    pub(super) fn choose_lifetimes(
        &self,
        command: &Command,
        target: &Target,
        expiry: TargetExpiry,
    ) -> Result<KeyLifetimes, SourceError> {
        let mut lifetimes = KeyLifetimes {
            before: Lifetimes::read(self.stage, &target.prefix)?,
            ..KeyLifetimes::default()
        };
        if !target.grows() && expiry.if_present == Expiry::Default {
            return Ok(lifetimes);
        }
        let now_ms = self.now_ms;
        let rows = &self.vnode.rows;
        let shown = rows.shown_lifetime(&target.prefix, &lifetimes.before, now_ms, self.stage)?;
        // A visible version may name a lifetime whose own row was lost, or is still in transit.
        let orphan = shown.filter(|lifetime| !lifetimes.before.contains(lifetime.id));
        let (ended, mut open): (Vec<Lifetime>, Vec<Lifetime>) =
            (lifetimes.before.iter().chain(orphan))
                .partition(|lifetime| lifetime.end.has_passed(now_ms));
        let began_ms = now_ms.saturating_sub(command.elapsed_ms());
        if let Some(shown) = shown {
            let before = &lifetimes.before;
            let unused = rows.unused_after(shown, &target.prefix, before, now_ms, self.stage)?;
            let last = open
                .iter()
                .filter(|lifetime| !unused.contains(&lifetime.id))
                .filter_map(|lifetime| lifetime.end.time_ms())
                .max();
            for lifetime in &mut open {
                // The bucket had no default when the key was written, and has one now.
                let end = match lifetime.end.is_unset() && !expiry.is_asked {
                    true if expiry.if_present != Expiry::Default => {
                        first_end(expiry.if_present, began_ms)
                    }
                    _ => changed_end(lifetime.end, last, expiry.if_present, began_ms),
                };
                // An unchanged end is rewritten if other owners lack it and so must acknowledge it.
                let is_unconfirmed = || -> Result<bool, SourceError> {
                    let row = self.stage.row(&target.prefix.lifetime(lifetime.id))?;
                    mutant!(AbandonedEndStays => if self.retry.is_some() { return Ok(true) });
                    Ok(self.is_lacking_there(&row))
                };
                let is_asked = expiry.if_present != Expiry::Default;
                // An explicit end is always rewritten, or a concurrent end would win.
                let is_assigned = matches!(expiry.if_present, Expiry::At(_) | Expiry::Never);
                if end != lifetime.end
                    || is_assigned
                    || Some(*lifetime) == orphan
                    || (is_asked && is_unconfirmed()?)
                {
                    lifetime.end = end;
                    lifetimes.changed.push(*lifetime);
                }
            }
            open.retain(|lifetime| !unused.contains(&lifetime.id));
        } else if target.grows() {
            let end = first_end(expiry.if_new, began_ms);
            let id = new_id(command.operation, end, &lifetimes.before);
            lifetimes.unused = std::mem::replace(&mut open, vec![Lifetime { id, end }]);
            mutant!(DeletedEndInherited => if !lifetimes.unused.is_empty() {
                open = std::mem::take(&mut lifetimes.unused);
            });
            let is_noted = rows.lifetimes.absence.is_some();
            lifetimes.opened = is_noted.then_some((id, began_ms));
            lifetimes.changed.extend(&open);
            // Close ended lifetimes, or a reader whose clock is behind would see old and new data
            // together.
            let is_due = |lifetime: &Lifetime| rows.lifetimes.may_close(lifetime.end);
            let closed = ended.into_iter().filter(is_due).map(|lifetime| Lifetime {
                end: lifetime.end.closed(),
                ..lifetime
            });
            lifetimes.changed.extend(closed);
        }
        debug_assert!(
            open.iter().all(|lifetime| !lifetime.end.is_closed()),
            "a closed lifetime is neither joined nor extended"
        );
        lifetimes.joined = open
            .into_iter()
            .max_by_key(|lifetime| lifetime.end.hidden_from_ms());
        Ok(lifetimes)
    }

    /// Plans the rows of the lifetimes whose ends change, and the removal of unused ones.
    pub(super) fn write_lifetimes(&mut self, key: &KeyPrefix) -> Checked<()> {
        mutant!(ExtensionRewrites => self.rewrite_versions(key)?);
        mutant!(OpeningRemoves => self.remove_ended(key)?);
        let KeyLifetimes {
            changed,
            opened,
            unused,
            ..
        } = std::mem::take(&mut self.lifetimes);
        for lifetime in changed {
            let key = key.lifetime(lifetime.id);
            let row = self.stage.row(&key)?;
            let replaced = versions_of(&row);
            let opened_ms = match opened {
                Some((id, opened_ms)) if id == lifetime.id => Some(opened_ms),
                Some(_) | None => extremum::opened_ms(&row),
            };
            let body = extremum::encode_window(lifetime.end, opened_ms);
            self.push(key, row, Body::Bytes(body), replaced);
        }
        for lifetime in unused {
            let key = key.lifetime(lifetime.id);
            let row = self.stage.row(&key)?;
            let lacking = row.context().dots().difference(self.vnode.clock.dots());
            mutant!(UnusedLifetimeKept => if !lacking.is_empty() { continue });
            // An extension may have overtaken acknowledged data, which would then lose its end.
            let has_overtaken =
                |heard: &QuorumClocks| !heard.by_any.intersection(&lacking).is_empty();
            if self.is_unheard && !lacking.is_empty() {
                return Ok(Err(Rejected::Unheard));
            } else if self.heard.is_some_and(has_overtaken) {
                return Ok(Err(Rejected::OwnersDiffer));
            }
            let removed = versions_of(&row);
            self.push(key, row, Body::None, removed);
        }
        Ok(Ok(()))
    }

    /// Returns true if the write changes the end of a lifetime.
    #[cfg(feature = "mutants")]
    pub(super) fn changes_end(&self) -> bool {
        !self.lifetimes.changed.is_empty()
    }
}

/// Returns the end of a new key. The write was first tried at `began_ms`.
fn first_end(expiry: Expiry, began_ms: u64) -> End {
    match expiry {
        Expiry::Default | Expiry::Keep => End::UNSET,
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
        (Expiry::Default | Expiry::Keep, _)
        | (Expiry::IfNone(_), Some(_))
        | (Expiry::AtLeast(_), None) => end,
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
fn new_id(operation: OpId, end: End, known: &Lifetimes) -> LifetimeId {
    mutant!(WindowNamedByEnd => return LifetimeId::MIN.saturating_add(end.hidden_from_ms()));
    let named = [operation.client, operation.sequence.into()].map(u128::to_be_bytes);
    let mut hash = xxh3_64(named.as_flattened());
    loop {
        // The id may be taken: an idempotency key can be reused after its record has expired.
        match LifetimeId::new(hash).filter(|&id| !known.contains(id)) {
            Some(id) => return id,
            None => hash = hash.wrapping_add(1),
        }
    }
}
