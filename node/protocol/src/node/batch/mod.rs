//! The inputs, outputs and working state of a batch of the
//! [`VnodeManager`](crate::node::vnode_manager::VnodeManager).

mod acks;
mod deadlines;
mod io;
mod pending;
mod read_ahead;

use crate::base::field_index::IndexSearch;
use crate::base::storage::{ReadAhead, Source, Stage};
use crate::mutants::mutant;
pub(crate) use acks::Ack;
use common::time::Moment;
pub use io::{Commit, Held, Input, Output, StrongScope, WriteError};
pub(crate) use pending::{ClientWrite, Pending};
pub(crate) use read_ahead::rows_of_page;
use ring::VnodeId;
use wire::Durability;

/// The changes and outputs accumulated for the current batch.
pub(crate) struct Batch<'a> {
    pub(crate) now: Moment,
    pub(crate) stage: Stage<'a>,
    pub(crate) barrier: Durability,
    /// A sync in the background is due.
    pub(crate) sync: bool,
    pub(crate) outputs: Vec<Output>,
    /// The acknowledgements that wait for a sync of this batch.
    pub(crate) acks: Vec<(VnodeId, Ack)>,
    pub(crate) touched: Vec<VnodeId>,
    pub(crate) read_ahead: Vec<ReadAhead>,
    /// The bytes of the rows that writes return.
    pub(crate) read_back_bytes: usize,
    /// Finds and their tickets, deferred until this batch's index entries are staged.
    pub(crate) finds: Vec<(u64, IndexSearch)>,
}

impl<'a> Batch<'a> {
    /// Begins a batch for this many inputs.
    pub(crate) fn new(now: Moment, inputs: usize, source: &'a dyn Source) -> Self {
        Self {
            now,
            stage: Stage::new(source),
            barrier: Durability::Memory,
            sync: false,
            outputs: Vec::with_capacity(inputs),
            acks: Vec::new(),
            touched: Vec::with_capacity(inputs),
            read_ahead: Vec::new(),
            read_back_bytes: 0,
            finds: Vec::new(),
        }
    }

    pub(crate) fn finish(mut self) -> Commit {
        self.touched.sort_unstable();
        self.touched.dedup();
        let barrier = self.required_barrier();
        Commit {
            changes: self.stage.into_changes(),
            barrier,
            outputs: self.outputs,
            touched: self.touched,
            sync: self.sync,
            read_ahead: self.read_ahead,
        }
    }

    /// Returns how durable the batch must be before its outputs are sent.
    fn required_barrier(&self) -> Durability {
        mutant!(AckBeforeWrite => return Durability::Memory);
        self.barrier
    }
}
