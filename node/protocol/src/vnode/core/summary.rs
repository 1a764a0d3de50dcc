//! A stored summary of a vnode's event log and records, which saves scanning both at startup.
//!
//! ```text
//!   meta "summary"   u8 format = 1 | logged dots | withheld adds | cut retries
//!                    | varint bytes of the logged entries | varint records
//! ```
//!
//! Startup reads only the withheld adds and the log entries that the summary omits. Entries with
//! deferred records are always omitted. The stored records that startup needs have markers
//! (`retries/records`).

use crate::base::keys::summary_key;
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crate::vnode::core::{Limits, State, Vnode};
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use ring::VnodeId;

/// The decoded contents of a summary.
#[derive(Debug, Default)]
pub(super) struct Summary {
    /// Logged events that are durable. A write-ahead log may be lost while a later log survives,
    /// and the recovered clock must not name events whose rows were lost.
    pub(super) logged: DotSet,
    /// This node's additions to bounded counters that were not spendable yet.
    pub(super) withheld: DotSet,
    /// The retries that were cut from the log, and whose records stay.
    pub(super) retries: DotSet,
    /// About how many bytes the entries of `logged` take.
    pub(super) bytes: u64,
    /// About how many records there were.
    pub(super) records: u64,
}

/// The numbers of durable events and of records at the last summary.
#[derive(Debug, Default)]
pub(super) struct Summarised {
    pub(super) events: u64,
    pub(super) records: u64,
}

impl Summary {
    /// Reads the summary of a vnode; `None` if no summary was ever written.
    pub(super) fn read(vnode: VnodeId, source: &dyn Source) -> Result<Option<Self>, SourceError> {
        let key = summary_key(vnode);
        let stored = source.get(Table::Meta, &key)?;
        let decoded = stored.map(|stored| Self::decode(&stored)).transpose();
        decoded.map_err(|error| SourceError::corrupt(&key, error))
    }

    fn decode(stored: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(stored);
        decoder.format(FORMAT, "summary")?;
        let summary = Self {
            logged: DotSet::decode(&mut decoder)?,
            withheld: DotSet::decode(&mut decoder)?,
            retries: DotSet::decode(&mut decoder)?,
            bytes: decoder.varint("bytes of the event log")?,
            records: decoder.varint("number of records")?,
        };
        decoder.finish().map(|()| summary)
    }

    fn encode(&self) -> Vec<u8> {
        let mut encoder = Encoder::with_capacity(128);
        encoder.u8(FORMAT);
        for dots in [&self.logged, &self.withheld, &self.retries] {
            dots.encode(&mut encoder);
        }
        encoder.varint(self.bytes);
        encoder.varint(self.records);
        encoder.finish()
    }
}

impl Summarised {
    /// Writes the summary. `cut_retries` are the retries that were cut from the log.
    pub(super) fn write(&mut self, state: &mut State, cut_retries: &DotSet, stage: &mut Stage<'_>) {
        state.records.mark_duplicates(stage);
        let durable = state.owners.durable();
        let logged = durable.missing_from(state.log.unlogged());
        let logged = logged.difference(&state.records.deferred_dots());
        debug_assert!(
            state.clock.dots().covers(&logged),
            "recovery would add unseen events to the clock"
        );
        let summary = Summary {
            bytes: state.log.size().of(logged.len()).bytes,
            logged,
            withheld: withheld_adds(state),
            retries: cut_retries.clone(),
            records: state.records.count(),
        };
        self.events = durable.dots().len();
        self.records = summary.records;
        stage.put(Table::Meta, summary_key(state.id), summary.encode());
    }

    /// Returns the change in durable events or in records since the last summary, whichever is
    /// larger.
    fn changes_in(&self, state: &State) -> u64 {
        let durable = state.owners.durable().dots().len();
        let new_events = durable.saturating_sub(self.events);
        new_events.max(state.records.count().abs_diff(self.records))
    }
}

impl Vnode {
    /// Writes a new summary after `events_per_summary` changes.
    pub(crate) fn update_summary(&mut self, limits: &Limits, stage: &mut Stage<'_>) {
        let changes = self.summarised.changes_in(&self.state);
        if changes >= limits.events_per_summary {
            self.summarised
                .write(&mut self.state, &self.cuts.retries, stage);
        }
    }
}

fn withheld_adds(state: &State) -> DotSet {
    mutant!(SummaryForgetsWithheld => return DotSet::default());
    state.counters.own_withheld()
}

const FORMAT: u8 = 1;
