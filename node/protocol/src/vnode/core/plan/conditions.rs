//! Checks the conditions of a write against the visible state of its key in this vnode.

use std::ops::ControlFlow;

use crate::base::command::{Command, QuorumClocks, Rejected, Requirement, Target};
use crate::base::excerpts::Shown;
use crate::base::fingerprint::{shows_something, with_row};
use crate::base::keys::{Bounds, RowKey};
use crate::base::messages::Excerpt;
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::vnode::core::plan::second_copies::Copies;
use crate::vnode::core::plan::{Checked, Planner};
use crdt::Row;
use crdt::kinds::counter::Share;
use crdt::kinds::map::Path;
use crdt::kinds::{Leaf, value};
use wire::NOTHING_SHOWN;

impl Planner<'_> {
    pub(super) fn check_conditions(&self, command: &Command, target: &Target) -> Checked<()> {
        Ok(match self.refusal_of(target)? {
            None => Ok(()),
            Some(_) if self.must_fetch_context(command, target) => Err(Rejected::Unheard),
            Some(refusal) => Err(refusal),
        })
    }

    /// Returns true if the client has read events that are not here, and the coordinator has not
    /// searched for them yet. The condition may fail only for that reason.
    fn must_fetch_context(&self, command: &Command, target: &Target) -> bool {
        mutant!(ConditionIgnoresContext => return false);
        let has_sought = |heard: &QuorumClocks| heard.is_second || !command.can_hear;
        !self.heard.is_some_and(has_sought)
            && !self.vnode.clock.dots().covers(target.context.dots())
    }

    fn refusal_of(&self, target: &Target) -> Result<Option<Rejected>, SourceError> {
        for requirement in &target.requirements {
            if !self.meets(target, requirement)? {
                return Ok(Some(if *requirement == Requirement::Exists {
                    Rejected::KeyMissing
                } else if *requirement == Requirement::NoOwnExpiry {
                    Rejected::ValueExpires
                } else {
                    Rejected::NotCurrent
                }));
            }
        }
        let is_met = !target.only_if_current || self.is_current(target)?;
        Ok((!is_met).then_some(Rejected::NotCurrent))
    }

    /// Returns true if the key is unchanged since the client's read: the fingerprint matches or, if
    /// none was sent, the client's context covers all visible versions.
    fn is_current(&self, target: &Target) -> Result<bool, SourceError> {
        let whole = || target.prefix.field_range(&Path::root());
        let Some(read) = &target.fingerprint else {
            return self.has_seen_all(target, &Path::root());
        };
        if let Some(excerpt) = &read.excerpt {
            return Ok(self.fingerprint_of(excerpt)? == read.hash);
        }
        if read.hash == NOTHING_SHOWN && read.leaf.is_none() {
            // A cancelled increment has a version but no value, and must not block a creation.
            return Ok(!self.find(&whole(), shows_something)?);
        }
        let (mut hash, mut copies) = (NOTHING_SHOWN, Copies::default());
        self.find(&whole(), |key, row| {
            if read.leaf.is_none_or(|leaf| leaf == key.leaf()) {
                hash = with_row(hash, key, row);
                self.note_copies(key, row, &mut copies);
            }
            false
        })?;
        Ok(hash == read.hash || self.other_fingerprints(hash, &copies)?.contains(&read.hash))
    }

    /// Returns true if the client's context covers each visible version of a field, or an alias of
    /// that version.
    pub(super) fn has_seen_all(&self, target: &Target, field: &Path) -> Result<bool, SourceError> {
        let (mut unseen, mut copies) = (Vec::new(), Copies::default());
        let has_other = self.find(&target.prefix.field_range(field), |key, row| {
            let before = (unseen.len(), copies.len());
            let dots = row.versions().keys().copied();
            unseen.extend(dots.filter(|&dot| !target.context.contains(dot)));
            if unseen.len() > before.0 {
                self.note_copies(key, row, &mut copies);
            }
            unseen.len() > before.0 && copies.len() == before.1
        })?;
        if has_other || unseen.is_empty() {
            return Ok(!has_other);
        }
        let seen = self.seen_copies(&copies, &target.context)?;
        Ok(unseen.into_iter().all(|dot| seen.contains(dot)))
    }

    fn fingerprint_of(&self, excerpt: &Excerpt) -> Result<u64, SourceError> {
        let mut shown = Shown::new(excerpt);
        for range in excerpt.named() {
            self.find(&range, |key, row| {
                shown.add(key, row);
                false
            })?;
        }
        for range in excerpt.samples() {
            self.find(&range, |key, row| {
                !excerpt.names(key) && shown.add(key, row)
            })?;
        }
        Ok(shown.fingerprint())
    }

    fn meets(&self, target: &Target, requirement: &Requirement) -> Result<bool, SourceError> {
        let field = |path| target.prefix.field_range(path);
        match requirement {
            Requirement::Missing(path) => Ok(!self.find(&field(path), shows_something)?),
            Requirement::Present(path) => self.find(&field(path), shows_something),
            Requirement::Exists => {
                self.find(&target.prefix.field_range(&Path::root()), shows_something)
            }
            Requirement::Register(path, hash) => {
                let mut shown = None;
                self.find(&target.prefix.leaf_range(path, Leaf::Register), |_, row| {
                    shown = value::latest(row).map(|latest| wire::hash_of_value(&latest.value));
                    true
                })?;
                Ok(shown == *hash)
            }
            Requirement::Counter(path, allowed) => {
                let mut counter = 0_i128;
                let is_damaged =
                    self.find(&target.prefix.leaf_range(path, Leaf::Share), |_, row| {
                        let add = |share: Share| counter = counter.saturating_add(share.value());
                        Share::of(row).map(add).is_err()
                    })?;
                Ok(!is_damaged && i64::try_from(counter).is_ok_and(|it| allowed.contains(&it)))
            }
            Requirement::NoOwnExpiry => {
                Ok(self.ends_of_values(target)?.iter().all(Option::is_none))
            }
            Requirement::NotAlone(path) => {
                let (from, to) = field(path);
                let is_other = |key: &RowKey, row: &Row| {
                    !(&from[..]..&to[..]).contains(&key.as_bytes()) && shows_something(key, row)
                };
                Ok(!self.find(&field(path), shows_something)?
                    || self.find(&target.prefix.field_range(&Path::root()), is_other)?)
            }
            Requirement::SmallNumber(path) => {
                let mut counter = 0_i128;
                let has_other = self.find(&field(path), |key, row| {
                    if key.leaf() == Leaf::Share {
                        let add = |share: Share| counter = counter.saturating_add(share.value());
                        Share::of(row).map(add).is_err()
                    } else if key.leaf() == Leaf::Register {
                        value::latest(row).is_some_and(|latest| !is_small_number(&latest.value))
                    } else {
                        shows_something(key, row)
                    }
                })?;
                Ok(!has_other && counter.unsigned_abs() < SMALL.into())
            }
            Requirement::AsRead { parts, closed } => self.is_as_read(target, parts, closed),
            Requirement::SeenRegister => self.has_seen_register(target),
            // Already checked before planning, by `has_required_size`.
            Requirement::AtMost { .. } => Ok(true),
        }
    }

    /// Visits the visible rows of a range until `is_sought` accepts a row. Returns true in that
    /// case.
    pub(super) fn find(
        &self,
        (from, to): &Bounds,
        mut is_sought: impl FnMut(&RowKey, &Row) -> bool,
    ) -> Result<bool, SourceError> {
        let mut is_found = false;
        let visit = |key: &RowKey, row: &Row| {
            is_found = is_sought(key, row);
            match is_found {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        };
        let lifetimes = &self.lifetimes.before;
        (self.vnode.rows).visit_shown_in((from, to), lifetimes, self.now_ms, self.stage, visit)?;
        Ok(is_found)
    }
}

fn is_small_number(bytes: &[u8]) -> bool {
    let number = str::from_utf8(bytes).ok();
    let number = number.and_then(|text| text.parse::<i64>().ok());
    number.is_some_and(|it| it.unsigned_abs() < SMALL && it.to_string().as_bytes() == bytes)
}

const SMALL: u64 = 1 << 60;
