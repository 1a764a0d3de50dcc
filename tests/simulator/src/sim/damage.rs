//! Flips bits and loses rows on the disks of nodes, and checks that the nodes repair the damage.

use std::ops::ControlFlow;

use super::simulation::Simulation;
use crdt::kinds::Leaf;
use crdt::{Clock, Dot};
use protocol::keys::{RowKey, checkpoint_key, damaged_key, data_range, vnode_end, vnode_prefix};
use protocol::storage::{Source, Table, WriteBatch, decode_row};
use protocol::vnode::Vnode;
use protocol::vnode_manager::ScrubCounts;
use ring::VnodeId;
use store::Engine;

/// A stored key and its value.
type StoredRow = (Vec<u8>, Vec<u8>);

/// A row that a node has lost without knowing it.
pub(crate) struct LostRow {
    node: usize,
    key: Vec<u8>,
    versions: Vec<Dot>,
}

impl Simulation {
    /// Flips a bit of a stored row, but only if every other owner of the vnode has everything that
    /// this node has ever settled: data without an intact copy could not be repaired.
    pub(crate) fn flip_bit(&mut self, node: usize) {
        let vnodes = self.vnodes_of(node);
        if vnodes.is_empty()
            || self.nodes[node].is_foreign
            || self.removing.is_some()
            || self.is_any_row_damaged()
        {
            return;
        }
        let id = vnodes[self.random.usize(..vnodes.len())];
        let rows = self.rows_of(node, id);
        if rows.is_empty() || !self.do_others_cover(node, id) || !self.may_lose_votes(node) {
            return;
        }
        let (key, mut stored) = rows[self.random.usize(..rows.len())].clone();
        let byte = self.random.usize(..stored.len());
        stored[byte] ^= 1 << self.random.u32(..8);
        let mut batch = WriteBatch::default();
        batch.put(Table::Data, &key[..], stored);
        if self.nodes[node].engine.write(&batch).is_ok() {
            self.coverage.count("a row was damaged");
            self.nodes[node].flipped = Some(id);
            let now = self.queue.now();
            let key = key.escape_ascii();
            self.trace
                .note(now, format_args!("n{node}: flipped a bit of {key}"));
        }
    }

    /// Returns whether any node stores a damaged row, or has a vnode in quarantine.
    pub(crate) fn is_any_row_damaged(&self) -> bool {
        (0..self.nodes.len()).any(|node| self.is_damaged(node))
    }

    fn is_damaged(&self, node: usize) -> bool {
        let here = &self.nodes[node];
        here.flipped.is_some_and(|id| {
            let mut replicas = here.process.iter().map(|process| &process.manager);
            let mut rows = self.rows_of(node, id).into_iter();
            replicas.any(|manager| manager.quarantined().count() > 0)
                || !matches!(here.engine.get(Table::Meta, &damaged_key(id)), Ok(None))
                || rows.any(|(key, row)| decode_row(&key, &row).is_err())
        })
    }

    /// Records vnodes that a node has put into quarantine, restarted, or failed to read. A
    /// quarantined vnode is released from all its promises, as if its disk had been replaced.
    pub(crate) fn record_quarantines(&mut self, node: usize) {
        let now = self.queue.now();
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        if process.manager.take_read_error().is_some() {
            self.coverage.count("a vnode could not be read");
        }
        let manager = &process.manager;
        let damaged: Vec<VnodeId> = manager.quarantined().map(|(id, _)| id).collect();
        let quarantined = damaged.len();
        let has_new = manager.quarantines() > process.quarantines;
        let has_fewer = quarantined < process.quarantined;
        process.quarantines = manager.quarantines();
        process.quarantined = quarantined;
        if has_new {
            self.coverage.count("a vnode went into quarantine");
            self.trace
                .note(now, format_args!("n{node} quarantines {damaged:?}"));
            self.ledger.has_loss = true;
            self.ledger.new_disks.insert(node);
            self.nodes[node].disk_since = now;
            for id in damaged {
                self.ledger.lose_vnode(node, id);
            }
        } else if has_fewer {
            self.coverage.count("a vnode restarted after damage");
            self.trace
                .note(now, format_args!("n{node} restarts a damaged vnode"));
        }
    }

    /// Deletes a stored row without the node's knowledge: the clock still contains it.
    ///
    /// It chooses a row whose loss a scrub can recognise: one without an expiry that is not a
    /// clear, because owners remove those at different times. It skips vnodes that still have a
    /// dotlog, because trimming would rewrite the row.
    pub(crate) fn lose_row(&mut self) -> Option<LostRow> {
        let node = self.random.usize(..self.nodes.len());
        let mut rows = Vec::new();
        for id in self.vnodes_of(node) {
            let owners = self.rings[node].ring.all_owners(id.n, id.partition);
            // A scrub restores only what two other owners show.
            if owners.len() < 3 || self.is_removed(node) || self.does_log(node, id) {
                continue;
            }
            rows.extend(self.rows_of(node, id).into_iter().filter_map(|(key, row)| {
                let row = decode_row(&key, &row).ok()?;
                let of = RowKey::decode(&key).ok()?;
                self.ledger.subject_of(&of.prefix())?;
                let is_clear = of.leaf() == Leaf::Cleared;
                let mut versions = row.versions().values();
                let is_permanent = versions.all(|version| version.expires_ms.is_none());
                let versions: Vec<Dot> = row.versions().keys().copied().collect();
                // A scrub restores versions, but not a row's context of lost events.
                let is_plain = !is_clear && row.context().is_empty();
                (is_permanent && is_plain && !versions.is_empty()).then_some(LostRow {
                    node,
                    key,
                    versions,
                })
            }));
        }
        if rows.is_empty() {
            return None;
        }
        let lost = rows.swap_remove(self.random.usize(..rows.len()));
        let key = &lost.key;
        let mut batch = WriteBatch::default();
        batch.delete(Table::Data, &key[..]);
        if self.nodes[node].engine.write(&batch).is_err() {
            return None;
        }
        self.coverage.count("a row was lost silently");
        let now = self.queue.now();
        let key = key.escape_ascii();
        self.trace
            .note(now, format_args!("n{node}: lost {key} silently"));
        Some(lost)
    }

    fn does_log(&self, node: usize, id: VnodeId) -> bool {
        let mut found = false;
        let disk = &self.nodes[node].engine;
        let from = vnode_prefix(id);
        let to = vnode_end(id);
        let scanned = disk.scan(Table::Dotlog, &from, &to, &mut |_, _| {
            found = true;
            ControlFlow::Break(())
        });
        found || scanned.is_err()
    }

    /// Checks that scrubs have restored exactly the `lost` versions, and found no difference that
    /// they could not decide. A version that the other owners no longer show needs no scrub: it
    /// was overwritten meanwhile, or was a share that a fold has removed.
    pub(crate) fn check_scrubs(&mut self, lost: Option<&LostRow>) {
        let stands = |lost: &LostRow, dot| {
            let others = self.nodes.iter().enumerate();
            let mut others =
                others.filter(|&(node, _)| node != lost.node && !self.is_removed(node));
            others.any(|(_, other)| {
                let stored = other.engine.get(Table::Data, &lost.key).ok().flatten();
                let row = stored.and_then(|stored| decode_row(&lost.key, &stored).ok());
                row.is_some_and(|row| row.versions().contains_key(&dot))
            })
        };
        let (lost, standing) = lost.map_or((0, 0), |lost| {
            let standing = lost.versions.iter().filter(|&&dot| stands(lost, dot));
            (lost.versions.len() as u64, standing.count() as u64)
        });
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let counts = processes.flat_map(|process| process.manager.scrub_counts());
        let counts: Vec<ScrubCounts> = counts.collect();
        let restored: u64 = counts.iter().map(|counts| counts.restored).sum();
        let alarms: u64 = counts.iter().map(|counts| counts.alarms).sum();
        self.coverage.add("a lost version was restored", restored);
        if !(standing..=lost).contains(&restored) || alarms > 0 {
            let what = format!("{lost} versions were lost, {restored} restored, {alarms} alarms");
            self.ledger.violate("convergence", what);
        }
    }

    fn vnodes_of(&self, node: usize) -> Vec<VnodeId> {
        let process = self.nodes[node].process.iter();
        let vnodes = process.flat_map(|process| process.manager.vnodes());
        vnodes.map(Vnode::id).collect()
    }

    fn rows_of(&self, node: usize, id: VnodeId) -> Vec<StoredRow> {
        let (from, to) = data_range(id, self.plan.bits);
        let mut rows = Vec::new();
        let disk = &self.nodes[node].engine;
        let scanned = disk.scan(Table::Data, &from, &to, &mut |key, stored| {
            rows.push((key.to_vec(), stored.to_vec()));
            ControlFlow::Continue(())
        });
        // A disk that cannot be read at the moment is left undamaged.
        scanned.map_or_else(|_| Vec::new(), |()| rows)
    }

    fn do_others_cover(&self, node: usize, id: VnodeId) -> bool {
        let disk = &self.nodes[node].engine;
        let Ok(Some(settled)) = disk.get(Table::Meta, &checkpoint_key(id)) else {
            return false;
        };
        let Ok(settled) = Clock::decode(&settled) else {
            return false;
        };
        // An owner with an empty clock would not be able to replace anything.
        if settled == Clock::default() {
            return false;
        }
        let owners = self.rings[node].ring.all_owners(id.n, id.partition);
        if owners.len() == 1 {
            return false;
        }
        let owners = owners.into_iter().map(|owner| self.index_of(owner));
        let mut others = owners.filter(|&other| other != node);
        others.all(|other| {
            let process = self.nodes[other].process.as_ref();
            let vnode = process.and_then(|process| process.manager.vnode(id));
            vnode.is_some_and(|vnode| !vnode.is_catching_up() && vnode.clock().covers(&settled))
        })
    }
}
