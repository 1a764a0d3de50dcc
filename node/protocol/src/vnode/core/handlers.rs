//! Constructors for the handlers of a vnode's features. Each handler borrows only the fields that
//! it needs.

use crate::vnode::core::Vnode;
use crate::vnode::core::absorb::Absorber;
use crate::vnode::core::bounded_counters::RightsWriter;
use crate::vnode::core::cap::LogCutter;
use crate::vnode::core::clears::purge::Purger;
use crate::vnode::core::donor::Donor;
use crate::vnode::core::folds::Folder;
use crate::vnode::core::journals::JournalWriter;
use crate::vnode::core::lifetimes::LifetimeSweeper;
use crate::vnode::core::poll::WatchReader;
use crate::vnode::core::strong::StrongRows;
use crate::vnode::core::trim::Trimmer;
use crate::vnode::core::write::Writer;

impl Vnode {
    pub(super) fn writer(&mut self) -> Writer<'_> {
        Writer {
            state: &mut self.state,
        }
    }

    pub(super) fn absorber(&mut self) -> Absorber<'_> {
        Absorber {
            state: &mut self.state,
            full_sync: &mut self.full_sync,
            missing_causes: &mut self.missing_causes,
        }
    }

    pub(crate) fn trimmer(&mut self) -> Trimmer<'_> {
        Trimmer {
            state: &mut self.state,
            full_sync: &mut self.full_sync,
        }
    }

    pub(crate) fn log_cutter(&mut self) -> LogCutter<'_> {
        LogCutter {
            state: &mut self.state,
            full_sync: &mut self.full_sync,
            cuts: &mut self.cuts,
            summarised: &mut self.summarised,
        }
    }

    pub(crate) fn purger(&mut self) -> Purger<'_> {
        Purger {
            state: &mut self.state,
            settle_pass: self.full_sync.settle_pass(),
        }
    }

    pub(crate) fn rights_writer(&mut self) -> RightsWriter<'_> {
        RightsWriter {
            state: &mut self.state,
        }
    }

    pub(super) fn donor(&self) -> Donor<'_> {
        Donor {
            id: self.state.id,
            incarnation: self.state.actor.nonce,
            clock: &self.state.clock,
            rows: &self.state.rows,
            log: &self.state.log,
            records: &self.state.records,
            cut_increments: &self.cuts.increments,
            full_sync: &self.full_sync,
            missing_causes: &self.missing_causes,
        }
    }

    pub(crate) fn journal_writer(&mut self) -> JournalWriter<'_> {
        JournalWriter {
            state: &mut self.state,
        }
    }

    pub(crate) fn lifetime_sweeper(&mut self) -> LifetimeSweeper<'_> {
        LifetimeSweeper {
            is_complete: self.may_be_compared(),
            state: &mut self.state,
        }
    }

    pub(crate) fn folder(&mut self) -> Folder<'_> {
        Folder {
            state: &mut self.state,
        }
    }

    pub(crate) fn watch_reader(&self) -> WatchReader<'_> {
        WatchReader {
            state: &self.state,
            serves_polls: self.serves_polls(),
        }
    }

    pub(crate) fn strong_rows(&self) -> StrongRows<'_> {
        StrongRows { state: &self.state }
    }
}
