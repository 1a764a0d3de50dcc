//! Starting a vnode from the store, under an actor that has never been used.

use std::ops::ControlFlow;

use crate::base::archives::Archives;
use crate::base::keys::catch_up_key;
use crate::base::log_entry::LoggedEvent;
use crate::base::proposals::Voting;
use crate::base::storage::{Source, SourceError, Table};
use crate::mutants::mutant;
use crate::vnode::core::Vnode;
use crate::vnode::core::cap::Cuts;
use crate::vnode::core::clears::Clears;
use crate::vnode::core::event_log::{EventLog, LogSize};
use crate::vnode::core::pledge::Voter;
use crate::vnode::core::rows::Rows;
use crate::vnode::core::state::State;
use crate::vnode::core::summary::{Summarised, Summary};
use crate::vnode::counters::rights::BoundedCounters;
use crate::vnode::journal::Journals;
use crate::vnode::owners::{CatchUp, Owners};
use crate::vnode::retries::{Deferred, Records};
use crate::vnode::transfer::{FullSync, MissingCauses};
use crdt::{Actor, Clock, Dot};
use ring::{NodeId, QBits, VnodeId};

/// The parameters for starting a vnode.
#[derive(Debug, Clone, Copy)]
pub struct VnodeSetup {
    /// The local node.
    pub node: NodeId,
    /// Determines the number of partitions in the ring.
    pub bits: QBits,
    /// A random number, drawn for this start and used for nothing else.
    pub nonce: u64,
    /// The vnode may lack acknowledged writes, after a machine crash or a quarantine, and has to
    /// catch up. A vnode without a checkpoint is new and catches up in any case.
    pub may_lack_writes: bool,
}

impl Vnode {
    /// Recovers a vnode from the store, or creates an empty one.
    ///
    /// The caller must sync the store to disk first, because all recovered events are treated as
    /// durable.
    ///
    /// # Errors
    /// When the store cannot be read or the checkpoint is damaged: the vnode must not serve.
    pub fn recover(
        id: VnodeId,
        setup: VnodeSetup,
        source: &dyn Source,
    ) -> Result<Self, SourceError> {
        let checkpoint = EventLog::read_checkpoint(id, source)?;
        let marker = source.get(Table::Meta, &catch_up_key(id))?;
        let catch_up = CatchUp::recover(
            setup.may_lack_writes,
            checkpoint.is_none(),
            marker.as_deref(),
        );
        let unlogged = checkpoint.unwrap_or_default();
        let summary = Summary::read(id, source)?;
        let mut records =
            Records::recover(id, summary.as_ref().map(|summary| summary.records), source)?;
        let summary = summary.unwrap_or_default();
        let Logged {
            clock,
            counters,
            deferred,
            size,
        } = Logged::read(id, setup.node, &unlogged, &summary, source)?;
        records.recover_deferred(deferred, source)?;
        let counters = counters.recover(&records, source)?;
        let full_sync = FullSync::recover(id, &clock, source)?;

        let archives = Archives::recover(id, setup.bits, source)?;
        let archive = archives.successor(&clock, |dot| unlogged.contains(dot));
        let summarised = Summarised {
            events: unlogged.dots().len() + summary.logged.difference(unlogged.dots()).len(),
            records: summary.records,
        };
        let voter = Voter::recover(id, catch_up.has_lost_data(), &clock, source)?;
        let state = State {
            voter,
            id,
            actor: Actor {
                node: setup.node.0,
                nonce: nonce(id, setup),
            },
            owners: Owners::new(clock.clone(), catch_up),
            log: EventLog::new(id, unlogged, &clock, size),
            journals: Journals::recover(id, source)?,
            clock,
            rows: Rows::new(id, setup.bits, Clears::recover(id, source)?, archives),
            records,
            counters,
        };
        let mut vnode = Self {
            state,
            summarised,
            cuts: Cuts::with_retries(summary.retries),
            full_sync,
            filling: None,
            missing_causes: MissingCauses::recover(id, source)?,
            voting: Voting::Unknown,
            lacks_voters: false,
        };
        vnode.use_archive(archive);
        Ok(vnode)
    }
}

/// Returns the nonce of the new actor.
#[cfg_attr(
    not(feature = "mutants"),
    expect(unused_variables, reason = "only the deliberate bug needs the vnode")
)]
fn nonce(id: VnodeId, setup: VnodeSetup) -> u64 {
    mutant!(ActorReused => return 1 + u64::from(id.partition.0));
    setup.nonce
}

/// The clocks that can still be read from a damaged vnode.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Remains {
    /// The events without a log entry. Each was durable on every owner that kept up, or came by a
    /// full sync from an owner for which that is true. No-ops are left out, since another owner may
    /// never have received them. `None` if the checkpoint is damaged or missing.
    pub(crate) settled: Option<Clock>,
    /// All events that the vnode had seen; `None` if that can no longer be read.
    pub(crate) seen: Option<Clock>,
}

impl Remains {
    pub(crate) fn of(id: VnodeId, node: NodeId, source: &dyn Source) -> Self {
        let Ok(Some(unlogged)) = EventLog::read_checkpoint(id, source) else {
            return Self::default();
        };
        let seen = Logged::read(id, node, &unlogged, &Summary::default(), source);
        let causes = MissingCauses::recover(id, source);
        let settled = match causes {
            Ok(causes) => unlogged.dots().difference(causes.no_ops()),
            // The result may then include no-ops, but waiting for too many events loses no data.
            Err(_damaged) => unlogged.dots().clone(),
        };
        Self {
            seen: seen.ok().map(|logged| logged.clock),
            settled: Some(Clock::of(settled)),
        }
    }
}

/// The state that is rebuilt from the event log at startup.
struct Logged {
    /// The union of the checkpoint and the logged dots.
    clock: Clock,
    /// The state of bounded counters, after replaying this node's own events.
    counters: BoundedCounters,
    /// The operations that were logged with a deferred record. The number of such operations is
    /// bounded; the number of their events is not.
    deferred: Deferred,
    size: LogSize,
}

impl Logged {
    /// Rebuilds the state from the summary and the log entries that the summary does not cover.
    ///
    /// The clock must not contain an event whose rows are lost, or the rows would look deleted.
    /// That holds even if a write-ahead log is missing, which RocksDB does not notice for the most
    /// recently closed file. Rows and events share a batch and are lost together. Events are
    /// trimmed only after a disk sync, which covers all earlier write-ahead logs.
    fn read(
        id: VnodeId,
        node: NodeId,
        unlogged: &Clock,
        summary: &Summary,
        source: &dyn Source,
    ) -> Result<Self, SourceError> {
        // Withheld adds are read despite the summary, to rebuild the bounded counters.
        let known = summary
            .logged
            .difference(&summary.withheld)
            .difference(unlogged.dots());
        let size = LogSize {
            events: summary.logged.len(),
            bytes: summary.bytes,
        };
        let mut logged = Self {
            clock: unlogged.clone(),
            counters: BoundedCounters::new(node),
            deferred: Deferred::default(),
            size: size.of(known.len()),
        };
        logged.clock.join(&known);
        // Scan only the gaps between the summarised ranges.
        let [mut from, end] = [0, u64::MAX].map(|it| {
            let (node, nonce) = (it, it);
            Dot::new(Actor { node, nonce }, it)
        });
        for (actor, first, last) in known.ranges() {
            let gap = from..=Dot::new(actor, first - 1);
            LoggedEvent::scan(id, gap, source, |it| logged.add(node, &it))?;
            from = Dot::new(actor, last + 1);
        }
        LoggedEvent::scan(id, from..=end, source, |it| logged.add(node, &it))?;
        Ok(logged)
    }

    fn add(&mut self, node: NodeId, logged: &LoggedEvent) -> ControlFlow<()> {
        let event = &logged.event;
        self.clock.insert(event.dot);
        self.size.add(logged.bytes);
        if let Some(operation) = event.operation.filter(|_| logged.flags.is_record_deferred) {
            self.deferred.insert(operation.id, event);
        }
        if event.dot.actor.node == node.0 {
            self.counters.observe(event);
        }
        ControlFlow::Continue(())
    }
}
