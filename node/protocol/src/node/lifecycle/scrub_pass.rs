//! The scrub pass: checks all stored bytes, so that damage is found before a request needs them.
//!
//! ```text
//!   a round        one vnode after the other, each from its first entry to its last
//!   beside it      the vnodes of which something could not be read: one at a time
//! ```
//!
//! A read error does not stop the round. Beside it, the pass stays at the unreadable entry until it
//! can be read, or until the error is permanent: then the vnode counts as damaged.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::base::storage::{ReadAhead, Source, SourceError};
use crate::node::lifecycle::verify::{Position, Verified, Verifier};
use crate::node::lifecycle::{Backoff, Quarantine, Slots};
use crate::partition::vnode::Vnode;
use common::time::Time;
use ring::VnodeId;

/// How far the scrub pass has come.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    /// What the round checks next.
    round: Option<(VnodeId, Option<Position>)>,
    /// The vnodes of which something could not be read, each with what is checked next.
    suspects: BTreeMap<VnodeId, Option<Position>>,
    /// The next suspect: this one, or the first behind it.
    next_suspect: Option<Bound<VnodeId>>,
    /// The failures to read that suspect at its position.
    backoff: Backoff,
    /// The vnodes that the round has finished since this was last emptied.
    pub(super) checked: Vec<VnodeId>,
    /// When the last round ended.
    pub(crate) completed: Time,
}

impl Pass {
    /// Checks a vnode soon: something of it could not be read.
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
        let mut left = rows;
        loop {
            let error = self.check_round(&mut left, vnodes, source)?;
            if self.round.is_none() {
                self.completed = now;
            }
            if error.is_some() || left == 0 || !matches!(self.round, Some((_, None))) {
                return Ok(error);
            }
        }
    }

    /// Returns the vnode within which the round is, if that takes several steps.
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

    /// Returns what the round reads next, if that is in the current vnode.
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

    /// Returns the suspect to check, and from where on: the last one until it is done with.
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
        // If that vnode is gone, the next one is checked from its first entry on.
        let position = at.filter(|(of, _)| *of == id).and_then(|(_, at)| at);
        let mut read_error = None;
        let next = match verify(id, position.clone(), rows, vnodes, source) {
            Ok(next) => next,
            Err(error @ SourceError::Unreadable { .. }) => {
                // The rest of this vnode is checked beside the round.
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

/// Checks the next entries of a vnode. If the rights of a bounded counter are among them, the vnode
/// compares them soon, since no change of theirs may ever lead to that.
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

/// Returns the first vnode from one on that can be checked.
fn first(vnodes: &Slots<Vnode, Quarantine>, from: Bound<VnodeId>) -> Option<VnodeId> {
    vnodes.first_known(from).map(|(id, _)| id)
}

/// To seek all ranges of a vnode takes about as long as to read this many rows.
const ROWS_PER_VNODE: usize = 256;
