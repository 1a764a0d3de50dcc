//! Reused ids: two different requests under the same operation id.
//!
//! An owner that knows either request refuses the other. But each side of a network partition can
//! accept one, and an applied change cannot be undone. Treating the two as duplicates would break
//! the [invariant](super) *no lost writes*. So both count, and each vnode keeps the record of the
//! request that arrived first. The owner that applied a request still finds that request's
//! duplicates.
//!
//! Requests that only overwrite the same values are the exception. `update` recomputes its value
//! for each attempt, so such requests are attempts of the same write, and become aliases (*single
//! effect*).

use super::Record;
use crate::base::event::{Effect, Event};
use crate::base::log_entry::LoggedEvent;
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crdt::Dot;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use ring::VnodeId;

impl Record {
    /// Returns true if a request with this digest reuses the id of the recorded request.
    pub(crate) fn has_id_reused_by(&self, digest: u32) -> bool {
        mutant!(TwinsCancel => return false);
        // Of the proposals of a strong write, at most one is chosen.
        self.digest != digest && self.decisions.is_empty()
    }

    /// Filters out the events of a different request that reuses this record's id, unless that
    /// whole request is here, and overwrites the same values as the recorded request.
    pub(super) fn without_reused_ids<'a>(
        &self,
        vnode: VnodeId,
        events: &[&'a Event],
        stage: &Stage<'_>,
    ) -> Result<Vec<&'a Event>, SourceError> {
        let reuses_id = |event: &Event| {
            event
                .operation
                .is_some_and(|it| self.has_id_reused_by(it.digest))
        };
        let reusing = Vec::from_iter(events.iter().copied().filter(|event| reuses_id(event)));
        let is_whole = are_whole_spans(&reusing);
        for reusing in reusing {
            if !is_whole || !self.overwrites_same_value(vnode, reusing, stage)? {
                return Ok(events
                    .iter()
                    .copied()
                    .filter(|event| !reuses_id(event))
                    .collect());
            }
        }
        Ok(events.to_vec())
    }

    /// Returns true if the event writes the same top-level value, or end of a lifetime, as the
    /// recorded event at the same place.
    fn overwrites_same_value(
        &self,
        vnode: VnodeId,
        reusing: &Event,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        let is_value = matches!(reusing.row.leaf(), Leaf::Value | Leaf::Register)
            && !reusing.row.is_in_field();
        let writes = |event: &Event| {
            event
                .operation
                .is_some_and(|it| it.effect == Effect::Carried)
        };
        let as_long = self
            .applied
            .spans()
            .find(|(first, last)| last - first.counter == reusing.last - reusing.first);
        let Some((first, _)) =
            as_long.filter(|_| writes(reusing) && (is_value || reusing.row.lifetime().is_some()))
        else {
            return Ok(false);
        };
        // Compare with the recorded event at the same place. That event is still logged, because
        // the other request's coordinator has only just learnt of it.
        let counter = first.counter + (reusing.dot.counter - reusing.first);
        let logged = LoggedEvent::find(vnode, Dot::new(first.actor, counter), stage)?;
        Ok(logged.is_some_and(|it| it.event.row == reusing.row && writes(&it.event)))
    }
}

/// Returns true if no event of these spans is missing. A truncated log may hold only some.
fn are_whole_spans(events: &[&Event]) -> bool {
    mutant!(PartTakenForAttempt => return true);
    let (mut dots, mut spans) = (DotSet::default(), DotSet::default());
    for event in events {
        dots.insert(event.dot);
        spans.insert_range(event.dot.actor, event.first, event.last);
    }
    dots.covers(&spans)
}
