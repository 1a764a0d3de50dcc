//! Caps the size of a node's event logs, so that an owner that stays down cannot fill the other
//! owners' disks. Above the cap, the longest logs are cut ([`crate::vnode`]). The journals of
//! watches may use the remaining space.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use crate::mutants::{Mutant, is_active, mutant};
use crate::node::batch::Batch;
use crate::node::vnode_manager::VnodeManager;
use crate::vnode::core::Vnode;
use common::time::Time;

/// How much of their cap the event logs take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogUsage {
    /// The approximate size of the logs, including the records that the logs keep alive.
    pub bytes: u64,
    /// The cap in bytes.
    pub limit: u64,
    /// The vnodes that some owner has to copy whole, because their logs were cut.
    pub cut_vnodes: u64,
}

impl VnodeManager {
    /// Returns how much of their cap the event logs take.
    pub fn log_usage(&self) -> LogUsage {
        let limit = self.config.limits.event_log_bytes.min(self.free_bytes);
        LogUsage {
            bytes: self.vnodes.awake().map(Vnode::log_bytes).sum(),
            limit: self.shard().part_of(limit),
            cut_vnodes: self.vnodes.awake().filter(|vnode| vnode.was_cut()).count() as u64,
        }
    }

    /// Limits the memory of deferred records, and of the reports that free them.
    pub(super) fn cap_deferred_records(&mut self, now: Time) {
        let deferred: usize = self.vnodes.awake().map(Vnode::deferred_records).sum();
        self.vnodes.conditions.may_defer_records = deferred < self.config.limits.deferred_records;
        self.reports.forget_silent(now);
    }

    /// Keeps records beyond the retry window while an absent owner or stand-in may hold other
    /// attempts of the same operations. The extra records may use half of the event logs' cap.
    pub(super) fn keep_records_for_absent_nodes(&mut self, now: Time) {
        mutant!(RecordsExpireDuringAbsence => return);
        let usage = self.log_usage();
        if self.may_lack_attempts() {
            // A node that returns needs time to deliver its attempts.
            let window_ms = self.config.limits.retry_window.milliseconds();
            self.keeps_records_until = now.after(Duration::from_millis(window_ms));
        }
        let limits = &self.config.limits;
        let vnodes = || self.vnodes.values().count().max(1) as u64;
        self.vnodes.conditions.spare_records = match now < self.keeps_records_until {
            true => (usage.limit / 2 / RECORD_BYTES / vnodes()).max(limits.least_spare_records),
            false => 0,
        };
    }

    /// Returns true if another node may hold attempts that this node has not seen.
    fn may_lack_attempts(&self) -> bool {
        let is_silent = |(peer, _)| self.peers.is_silent(peer);
        (self.is_member_absent && !is_active(Mutant::OnlyPeersAreMissed))
            || self.peers.iter().any(is_silent)
            || self.vnodes.awake().any(Vnode::was_cut)
    }

    /// Returns how much of its space for operation ids the fullest vnode has used, while a node is
    /// away. Records that have not expired yet count too, because they are first in line for it.
    pub fn id_space_percent(&self) -> u64 {
        let spare = self.vnodes.conditions.spare_records;
        let space = spare.min(self.config.limits.records / 2);
        let used = self.vnodes.values().map(Vnode::stored_records).max();
        let used = used.filter(|_| self.may_lack_attempts()).unwrap_or(0);
        used.saturating_mul(100)
            .checked_div(space)
            .unwrap_or(0)
            .min(100)
    }

    /// Cuts the largest journals until they fit beside the event logs.
    pub(super) fn cap_journals(&mut self, batch: &mut Batch<'_>) {
        let mut largest = BinaryHeap::new();
        for vnode in self.vnodes.values() {
            let journals = vnode.journals().iter();
            largest.extend(journals.map(|journal| (journal.bytes(), vnode.id(), journal.bucket())));
        }
        let mut bytes: u64 = largest.iter().map(|(bytes, ..)| bytes).sum();
        let logs = self.log_usage();
        while bytes > logs.limit.saturating_sub(logs.bytes)
            && let Some((size, id, bucket)) = largest.pop()
            && let Some(vnode) = self.vnodes.get_mut(&id)
        {
            let freed =
                vnode
                    .journal_writer()
                    .cut_journal(batch.now.wall_ms, bucket, &mut batch.stage);
            bytes -= freed;
            largest.extend((freed < size).then_some((size - freed, id, bucket)));
            self.journal_cuts += 1;
        }
    }

    /// Starts cutting logs, longest first, until the total will fit the cap. Returns true if a cut
    /// was started.
    pub(super) fn cap_logs(&mut self, now: Time) -> bool {
        let LogUsage { bytes, limit, .. } = self.log_usage();
        if bytes <= limit {
            return false;
        }
        // Cuts already in progress will remove part of the excess.
        let being_cut: u64 = self.vnodes.awake().map(Vnode::bytes_to_cut).sum();
        let mut excess = (bytes - limit).saturating_sub(being_cut);
        // An owner with a full disk cannot do a full sync, and needs the log to take part in reads
        // and deletes. Only a log that would keep growing beyond the configured limit comes first.
        let spares_full_owners = !self.vnodes.takes_growth()
            || bytes <= self.shard().part_of(self.config.limits.event_log_bytes);
        let mut has_begun = false;
        let uncut = self
            .vnodes
            .awake()
            .filter(|vnode| vnode.bytes_to_cut() == 0);
        let mut longest: Vec<_> = uncut
            .map(|vnode| (Reverse(vnode.log_bytes()), vnode.id()))
            .collect();
        longest.sort_unstable();
        for (_, id) in longest {
            let Some(vnode) = self.vnodes.get_mut(&id).filter(|_| excess > 0) else {
                break;
            };
            vnode.log_cutter().begin_cut(
                now,
                |peer| self.peers.is_silent(peer),
                |peer| {
                    mutant!(LogCutForFullOwners => return false);
                    spares_full_owners && self.peers.is_full(peer)
                },
            );
            excess = excess.saturating_sub(vnode.bytes_to_cut());
            has_begun |= vnode.bytes_to_cut() > 0;
        }
        has_begun
    }
}

/// The approximate size of a stored record.
const RECORD_BYTES: u64 = 150;
