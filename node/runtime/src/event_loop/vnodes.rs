//! The status of each vnode of this node.

use super::state::EventLoop;
use ring::VnodeId;
use wire::{Response, VnodeStatus};

impl EventLoop {
    /// Returns the status of each vnode, which is up to a second old.
    pub(super) fn vnodes(&self) -> Response {
        let statistics = self.health.statistics();
        let now = self.clock.time();
        let in_use = statistics.each.iter().map(|vnode| {
            let agreed = vnode.agreed.map(|at| now.since(at).as_millis());
            VnodeStatus {
                catching_up: vnode.is_catching_up,
                others: vnode.others,
                agreed_ms_ago: agreed.map(|ago| u64::try_from(ago).unwrap_or(u64::MAX)),
                ..status_of(vnode.id)
            }
        });
        let damaged = statistics
            .quarantined
            .iter()
            .map(|(&id, damage)| VnodeStatus {
                damage: damage.clone(),
                ..status_of(id)
            });
        let mut all: Vec<VnodeStatus> = in_use.chain(damaged).collect();
        all.sort_by_key(|vnode| (vnode.ring_partition, vnode.n));
        Response::Vnodes(all)
    }
}

fn status_of(id: VnodeId) -> VnodeStatus {
    VnodeStatus {
        ring_partition: id.partition.0,
        n: u8::from(id.n),
        ..VnodeStatus::default()
    }
}
