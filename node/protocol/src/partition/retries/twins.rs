//! Twins: two different changes under one operation id.
//!
//! An owner that knows one twin refuses the other. But each side of a network partition can accept
//! one, and a change cannot be taken back. So both count, and each vnode keeps the record of the
//! twin that it met first. Every owner that has applied a twin still finds that twin's duplicates.
//!
//! Twins that only overwrite the same values are the exception. `update` computes its value again
//! for each attempt, so these twins are aliases, of which one counts.

use super::Record;
use crate::base::event::{Effect, Event};
use crate::base::keys::event_key;
use crate::base::log_entry::LogEntry;
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crdt::Dot;
use crdt::kinds::Leaf;
use ring::VnodeId;

impl Record {
    /// Does a request with this digest ask for another change than the recorded one?
    pub(crate) fn is_twin_of(&self, digest: u32) -> bool {
        mutant!(TwinsCancel => return false);
        // Of the proposals of a strong write, at most one is chosen.
        self.digest != digest && self.decisions.is_empty()
    }

    /// Returns those of an operation's events that belong into this record.
    pub(super) fn without_twins<'a>(
        &self,
        vnode: VnodeId,
        events: &[&'a Event],
        stage: &Stage<'_>,
    ) -> Result<Vec<&'a Event>, SourceError> {
        let is_twin = |event: &Event| event.operation.is_some_and(|it| self.is_twin_of(it.digest));
        for twin in events.iter().filter(|event| is_twin(event)) {
            if !self.overwrites_same_value(vnode, twin, stage)? {
                return Ok(events
                    .iter()
                    .copied()
                    .filter(|event| !is_twin(event))
                    .collect());
            }
        }
        Ok(events.to_vec())
    }

    fn overwrites_same_value(
        &self,
        vnode: VnodeId,
        twin: &Event,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        let is_value =
            matches!(twin.row.leaf(), Leaf::Value | Leaf::Register) && !twin.row.is_in_field();
        let writes = |event: &Event| {
            event
                .operation
                .is_some_and(|it| it.effect == Effect::Carried)
        };
        let as_long = self
            .applied
            .spans()
            .find(|(first, last)| last - first.counter == twin.last - twin.first);
        let Some((first, _)) =
            as_long.filter(|_| writes(twin) && (is_value || twin.row.window().is_some()))
        else {
            return Ok(false);
        };
        // The event is still logged, because the twin's owner has only just heard of it.
        let key = event_key(
            vnode,
            Dot::new(first.actor, first.counter + (twin.dot.counter - twin.first)),
        );
        let logged = stage
            .get(Table::Dotlog, &key)?
            .map(|stored| LogEntry::decode(&key, &stored));
        Ok(logged
            .transpose()?
            .is_some_and(|entry| entry.event.row == twin.row && writes(&entry.event)))
    }
}
