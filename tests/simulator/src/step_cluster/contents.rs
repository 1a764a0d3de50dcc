//! Reads stored rows, and damages them.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::StepCluster;
use crdt::kinds::Leaf;
use crdt::{Actor, Clock, Context, Dot, Hlc, Row, Version};
use protocol::keys::{RESERVED_BUCKET, RowKey, checkpoint_key, data_range};
use protocol::storage::{Source, Table, WriteBatch, encode_row};
use ring::NodeId;
use store::{Engine, MemoryEngine};
use wire::Durability;

/// A stored key and its value.
pub type StoredEntry = (Vec<u8>, Vec<u8>);

impl StepCluster {
    /// Stores `rows` rows that an unrelated actor wrote earlier.
    pub(super) fn fill(&self, engine: &MemoryEngine, rows: u64) {
        if rows == 0 {
            return;
        }
        let mut batch = WriteBatch::default();
        let mut clock = Clock::default();
        let actor = Actor { node: 9, nonce: 9 };
        for number in 1..=rows {
            let dot = Dot::new(actor, number);
            let version = Version::new(Hlc::at(number), None, Bytes::from_static(b"value"));
            let key = self.prefix(&format!("row-{number:07}"));
            let key = key.row(Leaf::Value, b"");
            let row = Row::write(dot, version, Context::default());
            let stored = encode_row(key.as_bytes(), &row);
            batch.put(Table::Data, key.as_bytes(), stored);
            clock.insert(dot);
        }
        batch.put(Table::Meta, checkpoint_key(self.vnode()), clock.encode());
        engine.write(&batch).expect("no fault is injected");
    }

    /// Returns all stored rows of a node, damaged ones included.
    #[must_use]
    pub fn rows(&self, node: NodeId) -> Vec<StoredEntry> {
        let (from, to) = data_range(self.vnode(), self.bits);
        let mut rows = Vec::new();
        self.engine(node)
            .scan(Table::Data, &from, &to, &mut |key, stored| {
                rows.push((key.to_vec(), stored.to_vec()));
                ControlFlow::Continue(())
            })
            .expect("no fault is injected");
        rows
    }

    /// Returns the rows of buckets, without the vnode's archives.
    #[must_use]
    pub fn user_rows(&self, node: NodeId) -> Vec<StoredEntry> {
        let mut rows = self.rows(node);
        rows.retain(|(key, _)| {
            !RowKey::decode(key).is_ok_and(|key| key.bucket() == Some(RESERVED_BUCKET))
        });
        rows
    }

    /// Returns the stored row of a key.
    ///
    /// # Panics
    /// If there is none.
    #[must_use]
    pub fn row(&self, node: NodeId, key: &str) -> StoredEntry {
        let prefix = self.prefix(key);
        let rows = self.rows(node).into_iter();
        let mut rows = rows.filter(|(key, _)| key.starts_with(prefix.as_bytes()));
        rows.next().expect("the row exists")
    }

    /// Flips one bit in the stored row of a key.
    pub fn damage(&mut self, node: NodeId, key: &str) {
        let (key, mut stored) = self.row(node, key);
        stored[3] ^= 4;
        self.store(node, Table::Data, &key, Some(&stored));
    }

    /// Writes to a node's disk without the node's knowledge; `None` deletes the key.
    pub fn store(&mut self, node: NodeId, table: Table, key: &[u8], value: Option<&[u8]>) {
        let mut batch = WriteBatch::default();
        match value {
            Some(value) => batch.put(table, key, value),
            None => batch.delete(table, key),
        }
        let engine = self.engine(node);
        engine.write(&batch).expect("no fault is injected");
        engine
            .barrier(Durability::Synced)
            .expect("no fault is injected");
    }

    /// Returns the clock of a node's vnode, unless the vnode is out of service.
    #[must_use]
    pub fn clock(&self, node: NodeId) -> Option<Clock> {
        let vnode = self.manager(node).vnode(self.vnode());
        vnode.map(|vnode| vnode.clock().clone())
    }

    /// Returns whether the vnode of a node has seen this dot.
    #[must_use]
    pub fn has_seen(&self, node: NodeId, dot: Dot) -> bool {
        let vnode = self.manager(node).vnode(self.vnode());
        vnode.is_some_and(|vnode| vnode.clock().contains(dot))
    }

    /// Returns whether a stand-in keeps a hint with this dot.
    #[must_use]
    pub fn has_hint(&self, node: NodeId, dot: Dot) -> bool {
        let hints = self.manager(node).hints();
        hints.holds(self.vnode(), std::iter::once(dot))
    }
}
