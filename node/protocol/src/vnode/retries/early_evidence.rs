//! Evidence about a version that is not known to be an alias yet.
//!
//! With all owners apart, the evidence that [`aliases`](super::aliases) needs can arrive before the
//! duplicate does:
//!
//! ```text
//!   A and B   have add x by client 2
//!   A         applies client 1's add x, which overwrites that version         {A·7}
//!   B         removes x, and with it the add of client 2                      {}
//!   C         applies client 1's retry, and removes x                         {}
//!   B         gets A·7. Only now can B tell that A·7 stands for no write      {A·7}
//! ```
//!
//! So the record keeps such a finding for every operation, and A·7 goes when C returns. Writes that
//! do not overlap need no lookup for this.

use crate::base::event::Event;
use crate::base::keys::RowKey;
use crate::base::log_entry::LoggedEvent;
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::retries::aliases::covered_by;
use crate::vnode::retries::{Records, RowChange, has_aliases};
use crdt::dots::DotSet;
use crdt::{Clock, Dot, OpId, Row};

/// Returns true if a client's write may give evidence: the write leaves a version of `before` and
/// removes others, or has overwritten a version that `before` lacks.
pub(crate) fn may_give_evidence(event: &Event, delta: &Row, before: &Row) -> bool {
    let (removed, here) = (delta.context(), before.versions());
    let leaves_version = || !removed.is_empty() && here.keys().any(|&dot| !removed.contains(dot));
    let is_gone = |dot| dot != event.dot && !here.contains_key(&dot);
    takes_evidence(&event.row) && (leaves_version() || event.covers.iter().any(is_gone))
}

/// The end of a lifetime is needed for as long as any attempt has changed it.
fn takes_evidence(key: &RowKey) -> bool {
    has_aliases(key.leaf()) && key.lifetime().is_none()
}

impl Records {
    /// Notes, for each version in `after`, which of the versions that it overwrote would be gone
    /// without it. `after` is the row after `change`, and `seen` is the vnode's clock.
    pub(crate) fn keep_early_evidence(
        &mut self,
        change: &RowChange<'_>,
        after: &Row,
        seen: &Clock,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        mutant!(EvidenceNeedsDuplicate => return Ok(()));
        if !takes_evidence(change.key) {
            return Ok(());
        }
        for (&dot, version) in after.versions() {
            let Some(id) = version.op.filter(|&id| !self.duplicates.contains(id)) else {
                continue;
            };
            let survivor = (id, dot, change.key);
            if !change.before.versions().contains_key(&dot) {
                let was_gone = |other| seen.contains(other) && change.lacked(dot, other);
                let may_be_gone = |other| {
                    other != dot && (was_gone(other) || self.duplicates.of_dot(other).is_some())
                };
                let event = change.events.iter().find(|event| event.dot == dot);
                if event.is_some_and(|event| event.covers.iter().any(may_be_gone)) {
                    let shown = change.before.versions().keys().copied();
                    self.release(survivor, was_gone, shown.collect(), stage)?;
                }
            } else if let Some((writer, removed)) = change.write.filter(|(other, _)| *other != id) {
                let written = after.versions().iter();
                let written = written.filter(|(_, version)| version.op == Some(writer));
                let events = change.events.iter().map(|event| event.dot);
                let shown = events.chain(written.map(|(&dot, _)| dot)).collect();
                self.release(survivor, |other| removed.contains(other), shown, stage)?;
            }
        }
        Ok(())
    }

    /// Drops from the record those versions that `dot` overwrote and that are gone from a row
    /// without `dot` too, unless a version `shown` in that row stands for them. That version may be
    /// an alias as well, and if each relied on the other, both could go (*no lost writes*).
    fn release(
        &mut self,
        (id, dot, key): (OpId, Dot, &RowKey),
        is_gone: impl Fn(Dot) -> bool,
        shown: Vec<Dot>,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let Some(mut record) = self.get(id, stage)? else {
            return Ok(());
        };
        let overwritten = covered_by(&record, &[dot]);
        if overwritten.iter().all(|other| other == dot) {
            return Ok(());
        }
        let Some(replaced) = self.replaced_by(shown, stage)? else {
            return Ok(());
        };
        let mut needed = DotSet::default();
        for other in overwritten.iter() {
            if other == dot || !self.is_gone_anyway((other, key), &is_gone, &replaced, stage)? {
                needed.insert(other);
            }
        }
        if needed != overwritten {
            record.narrow_covers(dot, &needed);
            self.write(id, record, stage);
        }
        Ok(())
    }

    /// Returns true if `version` is gone, or would go with an alias that is gone (*removed
    /// together*). What was merely `replaced` does not count as gone.
    fn is_gone_anyway(
        &self,
        (version, key): (Dot, &RowKey),
        is_gone: impl Fn(Dot) -> bool,
        replaced: &DotSet,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        let mut left = vec![version];
        let mut visited = DotSet::default();
        while let Some(dot) = left.pop() {
            visited.insert(dot);
            let id = self.duplicates.of_dot(dot);
            let record = id.map_or(Ok(None), |id| self.get(id, stage))?;
            let aliases = record.iter().flat_map(|it| it.aliases_of(dot, key));
            let mut copies: Vec<Dot> = aliases.chain([dot]).collect();
            if copies.iter().any(|&copy| replaced.contains(copy)) {
                return Ok(false);
            }
            copies.retain(|&copy| is_gone(copy));
            if copies.is_empty() {
                return Ok(false);
            }
            if let Some(record) = record {
                let alone = covered_by(&record, &[dot]).difference(&covered_by(&record, &copies));
                left.extend(alone.difference(&visited).iter());
            }
        }
        Ok(true)
    }

    /// Returns the versions that `versions` overwrote unseen, directly or through others. Returns
    /// `None` if the event log cannot tell, or not within [`MOST_EVENTS`].
    fn replaced_by(
        &self,
        mut versions: Vec<Dot>,
        stage: &Stage<'_>,
    ) -> Result<Option<DotSet>, SourceError> {
        let mut replaced = DotSet::default();
        mutant!(EarlyEvidenceIsMutual => return Ok(Some(replaced)));
        while let Some(dot) = versions.pop() {
            let Some(logged) = LoggedEvent::find(self.vnode, dot, stage)? else {
                return Ok(None);
            };
            let covers = logged.event.covers;
            versions.extend(covers.difference(&replaced).iter());
            replaced.join(&covers);
            if replaced.len() > MOST_EVENTS {
                return Ok(None);
            }
        }
        Ok(Some(replaced))
    }
}

/// The longest chain of overwritten versions that is followed.
const MOST_EVENTS: u64 = 16;
