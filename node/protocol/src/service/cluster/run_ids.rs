//! Detects two live processes with the same node id.
//!
//! Every process draws a random run id when it starts, and sends it with each message
//! about the cluster. After a restart, only the new run id is heard. Two live processes are heard
//! *alternately*. So there is an alarm when the periods of two run ids overlap by three seconds.
//! Late messages of a process that has ended do not overlap for so long, nor does a single call of
//! a tool that uses the node's certificate. The alarm ends when one of the two has been silent for
//! three seconds.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use common::time::Time;
use ring::NodeId;

/// A fault that needs an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alarm {
    /// Two live processes have this id. Both refuse to coordinate.
    DuplicateNode {
        /// The id.
        node: NodeId,
    },
}

impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DuplicateNode { node } => write!(
                f,
                "two live processes have the id of node {node}; both refuse to coordinate and \
                 nothing is lost: stop one of them"
            ),
        }
    }
}

/// The periods in which each process of each node was heard.
///
/// For each node, the four processes heard last are kept. A process that was silent for ten seconds
/// is forgotten. The number of nodes is bounded by the certificates.
#[derive(Debug, Default)]
pub(crate) struct RunIds {
    heard: BTreeMap<NodeId, BTreeMap<u64, Period>>,
}

/// The period in which a process was heard.
#[derive(Debug, Clone, Copy)]
struct Period {
    first: Time,
    last: Time,
}

impl RunIds {
    /// Records a message of a process. Returns whether two live processes have the id of `node`.
    pub(crate) fn heard(&mut self, now: Time, node: NodeId, run_id: u64) -> bool {
        self.forget(now);
        let run_ids = self.heard.entry(node).or_default();
        run_ids
            .entry(run_id)
            .or_insert(Period {
                first: now,
                last: now,
            })
            .last = now;
        if run_ids.len() > MAX_RUN_IDS {
            let oldest = run_ids.iter().min_by_key(|(_, period)| period.last);
            let oldest = oldest.map(|(&run_id, _)| run_id);
            oldest.map(|run_id| run_ids.remove(&run_id));
        }
        let is_live = |period: &Period| now.since(period.last) < SILENCE;
        let others = |run_id: &u64| run_ids.range((Excluded(*run_id), Unbounded));
        run_ids.iter().any(|(run_id, period)| {
            let mut others = others(run_id).filter(|(_, other)| is_live(other));
            is_live(period) && others.any(|(_, other)| overlap(*period, *other) >= OVERLAP)
        })
    }

    pub(crate) fn forget(&mut self, now: Time) {
        for run_ids in self.heard.values_mut() {
            run_ids.retain(|_, period| now.since(period.last) < MEMORY);
        }
        self.heard.retain(|_, run_ids| !run_ids.is_empty());
    }
}

/// The time in which both were heard.
fn overlap(a: Period, b: Period) -> Duration {
    a.last.min(b.last).since(a.first.max(b.first))
}

/// Two processes that were both heard for so long are both alive.
const OVERLAP: Duration = Duration::from_secs(3);

/// A live process is never silent for longer: six heartbeats.
pub(crate) const SILENCE: Duration = Duration::from_secs(3);

/// A silent process is forgotten after this time.
const MEMORY: Duration = Duration::from_secs(10);

const MAX_RUN_IDS: usize = 4;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ring::NodeId;

    use super::RunIds;
    use common::time::Time;

    pub(crate) fn hear(run_ids: &mut RunIds, at: u64, run_id: u64) -> bool {
        run_ids.heard(Time::at(Duration::from_millis(at)), NodeId(1), run_id)
    }

    #[test]
    fn a_restarted_node_is_one_node_even_if_it_restarts_at_once() {
        let mut run_ids = RunIds::default();
        for process in 0..20 {
            for second in 0..5 {
                assert!(!hear(
                    &mut run_ids,
                    process * 5_000 + second * 1_000,
                    process
                ));
                // A late message of the previous process.
                assert!(
                    second > 0 || !hear(&mut run_ids, process * 5_000, process.saturating_sub(1))
                );
            }
        }
    }

    #[test]
    fn two_live_processes_are_found_within_seconds() {
        let mut run_ids = RunIds::default();
        let found = (0..10).find(|second| {
            let first = hear(&mut run_ids, second * 1_000, 1);
            hear(&mut run_ids, second * 1_000 + 500, 2) || first
        });
        assert_eq!(found, Some(4));
    }

    #[test]
    fn when_one_of_two_processes_has_ended_the_other_is_one_node_again() {
        let mut run_ids = RunIds::default();
        let heard = (0..20).map(|second| {
            let is_duplicate = hear(&mut run_ids, second * 1_000, 1);
            if second < 10 {
                hear(&mut run_ids, second * 1_000 + 500, 2)
            } else {
                is_duplicate
            }
        });
        let last = heard.enumerate().filter(|(_, is_duplicate)| *is_duplicate);
        assert_eq!(
            last.last(),
            Some((12, true)),
            "2.5 s after the last message of the other"
        );
    }

    #[test]
    fn one_call_of_a_tool_under_the_nodes_certificate_is_no_duplicate() {
        let mut run_ids = RunIds::default();
        for second in 0..30 {
            assert!(!hear(&mut run_ids, second * 1_000, 1));
            if second == 7 {
                assert!(!hear(&mut run_ids, 7_500, 2));
            }
        }
    }
}
