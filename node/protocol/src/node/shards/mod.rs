//! Shards: the equal parts into which a node divides its vnodes, to use more than one core.
//!
//! Each shard has a [`VnodeManager`](crate::node::vnode_manager::VnodeManager) of its own, and
//! shares nothing with the others but the store. Only this node knows of its shards: a peer asks
//! about vnodes, and the [`Dispatcher`] hands each input to the responsible vnode manager.

mod dispatcher;

pub use dispatcher::Dispatcher;
use ring::VnodeId;

#[cfg(test)]
mod tests;

/// The most shards that a node may have.
pub const MAX_SHARDS: usize = 64;

/// One of the shards of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shard {
    index: usize,
    count: usize,
}

impl Shard {
    /// The sole shard of an unsharded node.
    pub const ONLY: Self = Self { index: 0, count: 1 };

    /// Returns all shards of a node with `count` shards.
    pub fn all(count: usize) -> impl Iterator<Item = Self> {
        (0..count).map(move |index| Self { index, count })
    }

    /// Returns the shard's zero-based index.
    pub fn index(self) -> usize {
        self.index
    }

    /// Returns how many shards the node has.
    pub fn count(self) -> usize {
        self.count
    }

    /// Returns true for the first shard, which acts for the whole node.
    pub fn is_first(self) -> bool {
        self.index == 0
    }

    /// Returns true if `vnode` belongs to this shard.
    pub fn has(self, vnode: VnodeId) -> bool {
        shard_of(vnode, self.count) == self.index
    }

    /// Returns this shard's share of a node-wide limit, rounded up. 0, meaning unlimited, stays 0.
    pub fn part_of(self, limit: u64) -> u64 {
        part_of(limit, self.count)
    }
}

fn part_of(limit: u64, shards: usize) -> u64 {
    limit.div_ceil(u64::try_from(shards).unwrap_or(1))
}

/// Returns the number of the shard that has a vnode.
fn shard_of(vnode: VnodeId, count: usize) -> usize {
    usize::try_from(vnode.partition.0).unwrap_or(0) % count
}
