//! The way of a client's write through the vnode manager.
//!
//! ```text
//!   write ──> consents, until the gate is open ──> intents ──> the vnode ──> the coordinator
//! ```

use crate::base::command::{Rejected, Written};
use crate::base::messages::Change;
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::{Batch, ClientWrite, Output, WriteError};
use crate::node::intents::Released;
use crate::node::vnode_manager::VnodeManager;
use ring::VnodeId;

impl VnodeManager {
    /// Returns the changes that this node has planned and not applied, with their writes' tickets.
    pub fn planned_changes(&self) -> impl Iterator<Item = (Option<u64>, &[Change])> {
        self.intents.planned()
    }

    /// Accepts the write of a client for a vnode that this node owns.
    pub(super) fn admit_write(
        &mut self,
        id: VnodeId,
        write: ClientWrite,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        if let Some(report) = write.command.finished {
            (self.reports).handle_report(write.command.operation, report, batch.now.time);
        }
        let write = match self.needs_consents(batch.now.wall_ms) {
            true => self.consents().admit(id, write, batch),
            false => Some(write),
        };
        write.map_or(Ok(()), |write| self.order_write(id, write, batch))
    }

    /// Returns true until the gate is open, and for a while after that: an owner that has not heard
    /// of the gate may still hold the consents of all others.
    fn needs_consents(&self, wall_ms: u64) -> bool {
        mutant!(LastConsentSkipped => return !self.vnodes.chooses_intents);
        let since_ms = self.vnodes.conditions.policies.intents_since_ms;
        since_ms.is_none_or(|since_ms| wall_ms < since_ms.saturating_add(GATE_SPREADS_MS))
    }

    fn order_write(
        &mut self,
        id: VnodeId,
        write: ClientWrite,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let write = self.intents().admit(id, write, batch.now.time);
        write.map_or(Ok(()), |write| self.apply_write(id, write, batch))
    }

    /// Goes on with the writes that have waited for consents or an intent.
    pub(super) fn continue_writes(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        for id in self.consents.waiting_vnodes() {
            let Some(round) = self.consents().advance(id, batch) else {
                continue;
            };
            for write in round.writes {
                self.order_write(id, write, batch)?;
            }
            for (to, call) in round.rivals {
                let reply = self.consents().consent(id, to, batch.now.time);
                batch.outputs.push(Output::Answer { to, call, reply });
            }
        }
        loop {
            let released = self.intents().drive(batch)?;
            if released.is_empty() {
                return Ok(());
            }
            for released in released {
                match released {
                    Released::Plain(id, write) => self.apply_write(id, write, batch)?,
                    Released::Decided(id, write, result) => {
                        self.answer_write(id, write, result, batch)?;
                    }
                }
            }
        }
    }

    fn apply_write(
        &mut self,
        id: VnodeId,
        mut write: ClientWrite,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        write.command.note_start(batch.now.time);
        let result = (self.replication()).write(id, &write.command, write.durability, batch)?;
        self.answer_write(id, write, result, batch)
    }

    /// Hands the result to the coordinator, unless the write first needs rights or a clock query.
    fn answer_write(
        &mut self,
        id: VnodeId,
        write: ClientWrite,
        mut result: Result<Written, WriteError>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let (ticket, durability) = (write.ticket, write.durability);
        if let Some(rows) = result.as_mut().ok().and_then(|it| it.rows.as_mut()) {
            rows.missing_causes = self.obtainable_causes(id);
        }
        // An attempt from the time of consents may have been applied without any intent.
        if let Err(WriteError::Final(rejected)) = result
            && self.needs_consents((batch.now.wall_ms).saturating_sub(write.command.elapsed_ms()))
        {
            result = Err(WriteError::Rejected(rejected));
        }
        if let Err(WriteError::Rejected(refusal @ Rejected::Insufficient { .. })) = result {
            let mut rights = self.rights();
            return rights.handle_refused_spend(id, write, refusal, batch);
        }
        if let Err(WriteError::Rejected(Rejected::Unheard)) = result {
            let command = Box::new(write.command);
            batch.outputs.push(Output::Unheard { ticket, command });
        } else {
            batch.answer_write(ticket, result, (id, durability));
        }
        Ok(())
    }
}

/// How long after the opening of the gate all running nodes have heard of it.
const GATE_SPREADS_MS: u64 = 60_000;
