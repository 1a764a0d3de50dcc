//! How many partitions a node gets in one step of a change of the ring.
//!
//! At each step all nodes change the owners of some partitions together, and requests wait for that
//! for some milliseconds. So steps should be rare. But a long one delays everything that needs all
//! owners of a partition, such as trimming its event log. So a step has as many partitions as are
//! filled in half a minute.

use std::time::Duration;

use crate::time::Time;
use ring::LayoutId;

/// Chooses the size of the next step by the time that the last one took.
#[derive(Debug, Default)]
pub struct StepSize {
    /// The step that is under way. `None` before the first one of a change.
    last: Option<Step>,
}

#[derive(Debug)]
struct Step {
    layout: LayoutId,
    begun: Time,
    partitions: usize,
}

impl StepSize {
    /// Returns how many partitions a node gets at most, if the next step begins now.
    pub fn next(&self, now: Time) -> usize {
        let Some(last) = &self.last else {
            return FEWEST;
        };
        let took = now.since(last.begun).as_millis().max(1);
        let fitting = last.partitions as u128 * STEP.as_millis() / took;
        let fitting = usize::try_from(fitting).unwrap_or(MOST);
        fitting.min(last.partitions * GROWTH).clamp(FEWEST, MOST)
    }

    /// Returns how many steps give a node so many partitions, if none of them takes long.
    pub fn fewest_steps(partitions: usize) -> u32 {
        let mut steps = 0;
        let mut given = 0;
        let mut size = FEWEST;
        while given < partitions {
            steps += 1;
            given += size;
            size = (size * GROWTH).min(MOST);
        }
        steps
    }

    /// Notes the newest layout: a step begins if it is another one than before.
    pub fn handle_layout(&mut self, now: Time, layout: LayoutId) {
        if self.last.as_ref().is_none_or(|last| last.layout != layout) {
            self.last = Some(Step {
                partitions: self.next(now),
                layout,
                begun: now,
            });
        }
    }
}

/// How long a step should take.
const STEP: Duration = Duration::from_secs(30);
/// The partitions of the first step, and the least of all others.
const FEWEST: usize = 16;
const MOST: usize = 256;
/// How many times as many partitions as the last step the next one may have.
const GROWTH: usize = 4;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{FEWEST, MOST, StepSize, Time};
    use ring::{Layout, LayoutId, NodeId, NodeRole, QBits, ReplicaCount, Roles, Zone};

    /// Returns the ids of layouts that follow each other.
    fn layouts(count: usize) -> Vec<LayoutId> {
        let role = NodeRole::first(NodeId(1), 1, Zone::default());
        let roles: Roles = [(NodeId(1), role)].into_iter().collect();
        let first = Layout::first(roles.clone(), QBits::DEFAULT, ReplicaCount::DEFAULT).unwrap();
        let next = |layout: &Layout| Some(layout.next(&roles).unwrap());
        let layouts = std::iter::successors(Some(first), next);
        layouts.take(count).map(|layout| layout.id()).collect()
    }

    #[test]
    fn steps_grow_while_they_are_short_and_shrink_when_they_take_long() {
        let layouts = layouts(6);
        let mut size = StepSize::default();
        let mut now = Duration::from_secs(100);
        let mut sizes = Vec::new();
        for (layout, took_ms) in layouts
            .into_iter()
            .zip([100, 30_000, 60_000, 360_000, 10, 10])
        {
            sizes.push(size.next(Time::at(now)));
            size.handle_layout(Time::at(now), layout);
            now += Duration::from_millis(took_ms);
            size.handle_layout(Time::at(now), layout);
        }
        assert_eq!(sizes, [FEWEST, 64, 64, 32, FEWEST, 64]);
        assert_eq!(size.next(Time::at(now)), MOST);
    }

    #[test]
    fn short_steps_give_a_node_its_partitions_soon() {
        let steps = [0, 1, 16, 17, 80, 192, 336, 337, 592].map(StepSize::fewest_steps);
        assert_eq!(steps, [0, 1, 1, 2, 2, 3, 3, 4, 4]);
    }
}
