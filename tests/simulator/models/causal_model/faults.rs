//! Disk faults: restarts from old copies, cloned disks, and lost disks.

use crate::causal_model::run::{CausalRun, DiskCopy};
use crate::causal_model::tracked_vnode::TrackedVnode;

impl CausalRun {
    pub(crate) fn copy_disk(&mut self, node: u64) {
        let starts = self.starts.get(&node).copied().unwrap_or(0);
        let snapshot = self.replicas[&node].snapshot();
        let kept = self.snapshots.entry(node).or_default();
        kept.push((starts, snapshot));
        let surplus = kept.len().saturating_sub(6);
        kept.drain(..surplus);
    }

    /// Restarts a node from an older copy of its disk, under a new actor.
    pub(crate) fn restart(&mut self, node: u64) {
        let Some((at, snapshot)) = self.older(node) else {
            return;
        };
        let starts = self.starts.entry(node).or_default();
        *starts += 1;
        self.coverage.old_restarts += usize::from(*starts > at + 2);
        self.coverage.restarts += 1;
        let nonce = self.next_id();
        self.replicas
            .insert(node, TrackedVnode::begin(node, nonce, Some(&snapshot)));
        self.update_owners();
    }

    /// Starts another member from a copy of a node's disk.
    pub(crate) fn clone_of(&mut self, node: u64) {
        let Some((_, snapshot)) = self.older(node).filter(|_| self.replicas.len() < 6) else {
            return;
        };
        let node = self.next_id();
        let nonce = self.next_id();
        self.coverage.clones += 1;
        self.replicas
            .insert(node, TrackedVnode::begin(node, nonce, Some(&snapshot)));
        self.update_owners();
    }

    /// Replaces a node whose disk is lost by a new, empty one.
    pub(crate) fn replace(&mut self, node: u64) {
        self.replicas.remove(&node);
        let node = self.next_id();
        let nonce = self.next_id();
        self.coverage.replacements += 1;
        self.replicas
            .insert(node, TrackedVnode::begin(node, nonce, None));
        self.update_owners();
    }

    fn older(&mut self, node: u64) -> Option<DiskCopy> {
        self.rng.choice(self.snapshots.get(&node)?).cloned()
    }
}
