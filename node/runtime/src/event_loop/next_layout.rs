//! Makes the next layout of a change beside the event loop. That takes milliseconds in a small
//! cluster and seconds in a large one, and no request should wait for it.

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::oneshot::{self, Receiver};

use ring::{Layout, LayoutError, ReplicaCount, RingState};

/// The next layout, made or in the making.
#[derive(Debug)]
pub(super) struct NextLayout {
    /// The ring that it follows.
    ring: RingState,
    /// Every n in use.
    counts: Vec<ReplicaCount>,
    progress: Progress,
}

#[derive(Debug)]
enum Progress {
    UnderWay(Receiver<Result<Layout, LayoutError>>),
    Made(Box<Layout>),
    Failed,
}

impl NextLayout {
    /// Begins to make it. It gives each node at most `most` partitions.
    pub(super) fn begin(ring: RingState, counts: Vec<ReplicaCount>, most: usize) -> Self {
        let (made, maker) = oneshot::channel();
        let (from, all) = (ring.clone(), counts.clone());
        // If nobody waits for it any more, the ring has changed.
        tokio::task::spawn_blocking(move || made.send(from.next_layout(&all, most)).ok());
        Self {
            ring,
            counts,
            progress: Progress::UnderWay(maker),
        }
    }

    /// Does it follow this ring, with these n in use?
    pub(super) fn follows(&self, ring: &RingState, counts: &[ReplicaCount]) -> bool {
        self.ring == *ring && self.counts == counts
    }

    /// Is it still in the making?
    pub(super) fn is_under_way(&self) -> bool {
        matches!(self.progress, Progress::UnderWay(_))
    }

    /// Returns the layout when it is made.
    pub(super) fn layout(&mut self) -> Option<&Layout> {
        if let Progress::UnderWay(maker) = &mut self.progress {
            self.progress = match maker.try_recv() {
                Ok(Ok(layout)) => Progress::Made(Box::new(layout)),
                Ok(Err(error)) => {
                    tracing::warn!(%error, "the ring cannot change");
                    Progress::Failed
                }
                Err(TryRecvError::Empty) => return None,
                Err(TryRecvError::Closed) => Progress::Failed,
            };
        }
        match &self.progress {
            Progress::Made(layout) => Some(layout),
            Progress::UnderWay(_) | Progress::Failed => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Layout, NextLayout, ReplicaCount, RingState};
    use ring::{NodeId, NodeRole, QBits, Roles, Zone};

    fn roles(nodes: u64) -> Roles {
        let role = NodeRole::first(NodeId(1), 1, Zone::default());
        let nodes = 1..=nodes;
        nodes.map(|node| (NodeId(node), role.clone())).collect()
    }

    /// Returns the ring of three nodes that others join.
    fn joined_by(others: u64) -> RingState {
        let first = Layout::first(roles(3), QBits::DEFAULT, ReplicaCount::DEFAULT);
        let mut ring = RingState::new(first.expect("a layout"));
        ring.set_roles(&roles(3 + others));
        ring
    }

    #[tokio::test]
    async fn a_layout_is_made_while_the_loop_goes_on_and_follows_one_ring_only() {
        let (ring, counts) = (joined_by(1), vec![ReplicaCount::DEFAULT]);
        let mut next = NextLayout::begin(ring.clone(), counts.clone(), 16);
        assert!(next.is_under_way());
        let made = async {
            while next.layout().is_none() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let in_time = tokio::time::timeout(Duration::from_secs(30), made).await;
        in_time.expect("the layout is made");
        let layout = next.layout().map(|layout| layout.parent());
        assert_eq!(layout, Some(Some(ring.newest().id())));
        assert!(next.follows(&ring, &counts) && !next.is_under_way());
        assert!(!next.follows(&joined_by(2), &counts) && !next.follows(&ring, &[]));
    }
}
