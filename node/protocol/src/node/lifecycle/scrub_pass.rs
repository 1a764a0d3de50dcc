//! The scrub pass: checks all stored bytes, so that damage is found before a request needs them.
//!
//! ```text
//!   the round    every vnode in turn, from the first entry to the last; then a rest
//!   suspects     vnodes that had a read error, checked in turn alongside the round
//! ```
//!
//! A read error does not stop the round. The vnode becomes a suspect, and the unreadable entry is
//! retried until the read succeeds or the error is permanent. The vnode then counts as damaged.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use crate::base::storage::{ReadAhead, Source, SourceError};
use crate::node::lifecycle::verify::{Position, Verified, Verifier};
use crate::node::lifecycle::{Backoff, Quarantine, Slots};
use crate::vnode::core::Vnode;
use common::time::Time;
use ring::VnodeId;

/// How far the scrub pass has come.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    /// The vnode and position that the round checks next.
    round: Option<(VnodeId, Option<Position>)>,
    /// The vnodes that had a read error, each with the position to check next.
    suspects: BTreeMap<VnodeId, Option<Position>>,
    /// The lower bound for the id of the next suspect to check.
    next_suspect: Option<Bound<VnodeId>>,
    /// The failed reads at the current suspect's position.
    backoff: Backoff,
    /// The vnodes that the round has finished since this was last emptied.
    pub(super) checked: Vec<VnodeId>,
    /// When the last round ended.
    pub(crate) completed: Time,
    /// When the current round began, or when the next one may begin.
    begins: Time,
}

impl Pass {
    /// Schedules an early check of a vnode that had a read error.
    pub(crate) fn suspect(&mut self, id: VnodeId) {
        self.suspects.entry(id).or_default();
    }

    /// Checks the next `rows` entries of the round, and as many of a suspect. Returns a read error
    /// that the round has found.
    ///
    /// # Errors
    /// A vnode is damaged, or could not be read for so long that it counts as damaged.
    pub(crate) fn run(
        &mut self,
        now: Time,
        rows: usize,
        vnodes: &mut Slots<Vnode, Quarantine>,
        source: &dyn Source,
    ) -> Result<Option<String>, SourceError> {
        if rows == 0 {
            return Ok(None);
        }
        self.check_suspect(now, rows, vnodes, source)?;
        if self.round.is_none() {
            if now < self.begins {
                return Ok(None);
            }
            self.begins = now;
        }
        let mut left = rows;
        loop {
            let error = self.check_round(&mut left, vnodes, source)?;
            if self.round.is_none() {
                self.completed = now;
                let rest = now.since(self.begins).saturating_mul(REST_PER_ROUND);
                self.begins = now.after(rest.min(LONGEST_REST));
            }
            // Continue only at the start of another vnode, so that small vnodes share a step.
            if error.is_some() || left == 0 || !matches!(self.round, Some((_, None))) {
                return Ok(error);
            }
        }
    }

    /// Returns the vnode that the round has partly checked, if any.
    pub(crate) fn current(&self) -> Option<VnodeId> {
        self.round
            .as_ref()
            .filter(|(_, position)| position.is_some())
            .map(|(id, _)| *id)
    }

    /// Lets the round continue where an earlier process has stopped.
    pub(crate) fn resume_at(&mut self, id: VnodeId) {
        self.round = Some((id, None));
    }

    /// Returns the range to prefetch for the round. `None` between vnodes.
    pub(crate) fn upcoming(
        &self,
        rows: usize,
        vnodes: &Slots<Vnode, Quarantine>,
    ) -> Option<ReadAhead> {
        let (id, position) = self.round.as_ref()?;
        let (_, vnode) = vnodes.first_known(Bound::Included(*id))?;
        Verifier::of(vnode).upcoming(position.as_ref()?, rows)
    }

    /// Checks the next entries of a suspect. No batch fails until the error is permanent.
    fn check_suspect(
        &mut self,
        now: Time,
        mut rows: usize,
        vnodes: &mut Slots<Vnode, Quarantine>,
        source: &dyn Source,
    ) -> Result<(), SourceError> {
        let Some((id, position)) = self.choose_suspect(vnodes) else {
            return Ok(());
        };
        match verify(id, position.clone(), &mut rows, vnodes, source) {
            Ok(next) => {
                self.backoff = Backoff::default();
                if next.is_some() {
                    self.suspects.insert(id, next);
                } else {
                    self.suspects.remove(&id);
                    self.next_suspect = Some(Bound::Excluded(id));
                }
                Ok(())
            }
            Err(error) => {
                self.backoff.count(now);
                let may_pass = matches!(error, SourceError::Unreadable { .. });
                if may_pass && !self.backoff.is_permanent() {
                    return Ok(());
                }
                let after = position.map_or(Vec::new(), |position| position.key);
                Err(error.lasting(&after).within(id))
            }
        }
    }

    /// Returns the suspect and position to check. Stays with a suspect until the check is complete.
    fn choose_suspect(
        &mut self,
        vnodes: &Slots<Vnode, Quarantine>,
    ) -> Option<(VnodeId, Option<Position>)> {
        let is_known = |id| first(vnodes, Bound::Included(id)) == Some(id);
        self.suspects.retain(|&id, _| is_known(id));
        let last = self.next_suspect;
        let from = last.unwrap_or(Bound::Unbounded);
        let behind = self.suspects.range((from, Bound::Unbounded));
        let next = behind.chain(&self.suspects).next();
        let next = next.map(|(&id, position)| (id, position.clone()));
        self.next_suspect = next.as_ref().map(|(id, _)| Bound::Included(*id));
        if self.next_suspect != last {
            self.backoff = Backoff::default();
        }
        next
    }

    /// Checks the next entries of the round.
    fn check_round(
        &mut self,
        rows: &mut usize,
        vnodes: &mut Slots<Vnode, Quarantine>,
        source: &dyn Source,
    ) -> Result<Option<String>, SourceError> {
        let at = self.round.take();
        let from = at.as_ref().map(|(id, _)| Bound::Included(*id));
        let Some(id) = first(vnodes, from.unwrap_or(Bound::Unbounded)) else {
            return Ok(None);
        };
        // If that vnode is gone, start at the beginning of the next vnode.
        let position = at.filter(|(of, _)| *of == id).and_then(|(_, at)| at);
        let mut read_error = None;
        let next = match verify(id, position.clone(), rows, vnodes, source) {
            Ok(next) => next,
            Err(error @ SourceError::Unreadable { .. }) => {
                // The rest of this vnode is checked as a suspect, while the round moves on.
                self.suspects.entry(id).or_insert(position);
                read_error = Some(error.to_string());
                None
            }
            Err(error @ (SourceError::Corrupt { .. } | SourceError::Senseless { .. })) => {
                self.round = Some((id, position));
                return Err(error.within(id));
            }
        };
        self.checked.extend(next.is_none().then_some(id));
        self.round = match next {
            Some(position) => Some((id, Some(position))),
            None => first(vnodes, Bound::Excluded(id)).map(|id| (id, None)),
        };
        Ok(read_error)
    }
}

/// Checks the next entries of a vnode. Bounded counters found on the way are scheduled for a
/// comparison of rights, which an idle counter might otherwise never get.
fn verify(
    id: VnodeId,
    position: Option<Position>,
    rows_left: &mut usize,
    vnodes: &mut Slots<Vnode, Quarantine>,
    source: &dyn Source,
) -> Result<Option<Position>, SourceError> {
    let vnode = vnodes.first_known(Bound::Included(id));
    let vnode = vnode.filter(|(known, _)| *known == id);
    let verified = vnode.map(|(_, vnode)| Verifier::of(vnode).verify(position, *rows_left, source));
    let Verified {
        next,
        rights,
        entries,
    } = verified.transpose()?.unwrap_or_default();
    *rows_left = rows_left.saturating_sub(entries + ROWS_PER_VNODE);
    if !rights.is_empty()
        && let Some(vnode) = vnodes.get_mut(&id)
    {
        for row in &rights {
            vnode.note_uneven(&row.prefix());
        }
    }
    Ok(next)
}

/// Returns the first vnode that can be checked, starting at `from`.
fn first(vnodes: &Slots<Vnode, Quarantine>, from: Bound<VnodeId>) -> Option<VnodeId> {
    vnodes.first_known(from).map(|(id, _)| id)
}

/// The cost of seeking to all ranges of a vnode, in row reads.
const ROWS_PER_VNODE: usize = 256;
/// The rest after a round, as a multiple of its duration. Without one, a small store would be read
/// over and over.
const REST_PER_ROUND: u32 = 4;
/// The round of a large store takes hours, and a long rest would delay the finding of damage.
const LONGEST_REST: Duration = Duration::from_secs(600);
