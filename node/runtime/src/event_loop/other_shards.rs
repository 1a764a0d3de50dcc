//! The shards beside the first one, as the event loop of the first one sees them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use crate::event::{Event, Update};
use crate::shard_loop::ShardThread;
use protocol::coordinator::PeerHealth;
use ring::{NodeId, Ring};

/// The other shards. Most nodes have none.
#[derive(Debug)]
pub(crate) struct OtherShards {
    shards: Vec<ShardThread>,
    /// The number of the last ring.
    ring: u64,
    /// The health of the peers as the shards were told.
    health: BTreeMap<NodeId, PeerHealth>,
    /// How many of them have finished their requests.
    drained: usize,
}

impl OtherShards {
    pub(crate) fn new(shards: Vec<ShardThread>) -> Self {
        Self {
            shards,
            ring: 0,
            health: BTreeMap::new(),
            drained: 0,
        }
    }

    /// Tells all of them the same.
    pub(super) fn tell(&self, update: impl Fn() -> Update) {
        for shard in &self.shards {
            // A thread that has failed is noticed by `is_any_gone`.
            shard.inbox.send(Event::Update(update())).ok();
        }
    }

    /// Tells them the ring to work by.
    pub(super) fn set_ring(&mut self, ring: &Ring, coordinates: bool) {
        self.ring += 1;
        self.tell(|| Update::Ring {
            number: self.ring,
            ring: Box::new(ring.clone()),
            coordinates,
        });
    }

    /// Tells them the health of a peer, if it has changed.
    pub(super) fn set_health(&mut self, peer: NodeId, health: PeerHealth) {
        if self.health.insert(peer, health) != Some(health) {
            self.tell(|| Update::Health(peer, health));
        }
    }

    /// Returns whether all their operations in flight were begun with the last ring.
    pub(super) fn are_operations_current(&self) -> bool {
        let mut rings = self.shards.iter().map(|shard| &shard.ring);
        rings.all(|ring| ring.load(Ordering::Acquire) == self.ring)
    }

    /// Notes that one of them has finished its requests.
    pub(super) fn handle_drained(&mut self) {
        self.drained += 1;
    }

    /// Returns whether all of them have finished their requests.
    pub(super) fn have_drained(&self) -> bool {
        self.drained >= self.shards.len()
    }

    /// Returns whether one of the threads has failed.
    pub(super) fn is_any_gone(&self) -> bool {
        self.shards.iter().any(|shard| shard.thread.is_finished())
    }

    /// Waits until the threads have ended, which they do when the connections are closed.
    pub(crate) async fn end(self) {
        for shard in self.shards {
            // The thread never sends anything: the end of the channel is its own.
            shard.end.await.ok();
            if shard.thread.join().is_err() {
                tracing::error!("a network thread had failed");
            }
        }
    }
}
