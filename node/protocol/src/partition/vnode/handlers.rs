//! Constructors for the handlers of a vnode's features. Each handler borrows only the fields that
//! it needs.

use crate::partition::vnode::Vnode;
use crate::partition::vnode::absorb::Absorber;
use crate::partition::vnode::bounded_counters::RightsWriter;
use crate::partition::vnode::cap::LogCutter;
use crate::partition::vnode::clears::purge::Purger;
use crate::partition::vnode::donor::Donor;
use crate::partition::vnode::folds::Folder;
use crate::partition::vnode::journals::JournalWriter;
use crate::partition::vnode::poll::WatchReader;
use crate::partition::vnode::strong::StrongRows;
use crate::partition::vnode::trim::Trimmer;
use crate::partition::vnode::windows::WindowSweeper;
use crate::partition::vnode::write::Writer;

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
            full_sync: &self.full_sync,
            missing_causes: &self.missing_causes,
        }
    }

    pub(crate) fn journal_writer(&mut self) -> JournalWriter<'_> {
        JournalWriter {
            state: &mut self.state,
        }
    }

    pub(crate) fn window_sweeper(&mut self) -> WindowSweeper<'_> {
        WindowSweeper {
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
