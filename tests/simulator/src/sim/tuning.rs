//! How often callers write, and how faults are aimed at their attempts.
//!
//! A wrong result usually needs a few writes in a certain order beside one fault. Many faults at
//! once leave no majority, and many kinds of requests rarely form that order. So each small world
//! draws a narrow tuning of its own, while all large worlds share a broad one.

use fastrand::Rng;

use super::features::Feature;
use super::plan::Plan;
use super::queue::{Instant, MS, SECOND};
use super::worlds::World;

/// The rates and durations of a run that are not features.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tuning {
    /// Cuts, pauses and crashes also come at random times, besides those that are aimed.
    pub(crate) has_random_faults: bool,
    /// The share of the attempts of writes that a fault is aimed at.
    pub(crate) aimed_attempts: f64,
    /// The share of the second attempts that may be aimed at too.
    pub(crate) aimed_retries: f64,
    /// The moments at which attempts are struck, each as often as it is listed.
    pub(crate) aims: [Aim; 10],
    /// The share of aimed faults that strike although another one still lasts.
    pub(crate) overlapping_faults: f64,
    /// The longest duration of most aimed faults.
    pub(crate) short_fault: Instant,
    /// The longest duration of the others, which last for at least half as long.
    pub(crate) long_fault: Instant,
    /// The share of the aimed faults that are long.
    pub(crate) long_faults: f64,
    /// The share of the messages between replicas that cross a cut link all the same. An owner then
    /// has any subset of the writes that it has missed.
    pub(crate) leaks: f64,
    /// The share of the calls that go to the struck node first.
    pub(crate) calls_to_struck_node: f64,
    /// The share of the messages between nodes that are delayed as if by a short fault.
    pub(crate) stragglers: f64,
    /// Writes may have conditions, return their states or delete whole maps. These wait for a
    /// silent node.
    pub(crate) has_conditions: bool,
    /// The longest pause of a caller between two requests.
    pub(crate) longest_pause: Instant,
    /// The longest time to live that ends within the run, in milliseconds.
    pub(crate) longest_ttl_ms: u64,
    /// The number of kinds among the fields of a map that is used in turns.
    pub(crate) kinds_in_map: usize,
    /// The number of keys of a bucket that are used in turns at the same time.
    pub(crate) keys_at_once: usize,
    /// The number of clients that take turns with a key.
    pub(crate) clients_of_key: u64,
    /// The share of the writes with several attempts that a removal contradicts, and not a write.
    pub(crate) undoing_removals: f64,
    /// The share of contradicted writes whose key is only read from then on.
    pub(crate) retired_keys: f64,
    /// The most events that a pull brings, if fewer than the shipped limit.
    pub(crate) events_per_pull: Option<usize>,
    /// The time between two comparisons of clocks, and between two syncs in the background.
    pub(crate) round: Instant,
    /// The run goes on until all logs are trimmed, and the state has stopped changing. Otherwise
    /// the keys are read a last time as soon as the replicas are equal.
    pub(crate) awaits_rest: bool,
}

/// The moment at which an attempt of a write is struck.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aim {
    /// The attempt's node is struck before the attempt arrives.
    Sent,
    /// The attempt is delayed on its way.
    OnItsWay,
    /// Between the clock query and the execution.
    Queried,
    /// Between the execution and the replication.
    Executed,
}

impl Tuning {
    /// The tuning of all large worlds.
    pub(super) const BROAD: Self = Self {
        has_random_faults: true,
        aimed_attempts: 0.03,
        aimed_retries: 1.0,
        aims: {
            use Aim::{Executed as E, OnItsWay as W, Queried, Sent};
            [Sent, W, W, W, Queried, E, E, E, E, E]
        },
        overlapping_faults: 0.1,
        short_fault: 400 * MS,
        long_fault: 3 * SECOND / 2,
        long_faults: 0.3,
        leaks: 0.0,
        calls_to_struck_node: 0.4,
        stragglers: 0.0,
        has_conditions: true,
        longest_pause: 900 * MS,
        longest_ttl_ms: 6_000,
        kinds_in_map: usize::MAX,
        keys_at_once: 1,
        clients_of_key: 2,
        undoing_removals: 0.7,
        retired_keys: 0.0,
        events_per_pull: None,
        round: SECOND,
        awaits_rest: true,
    };

    /// Draws the tuning of a small world.
    pub(super) fn of(plan: &Plan, random: &mut Rng) -> Self {
        let mut tuning = Self::narrow(random);
        match plan.world {
            // A log is cut only for an owner that has missed a comparison of clocks.
            World::Truncations => {
                tuning.events_per_pull = one_of(random, [None, None, Some(2)]);
                tuning.round = 250 * MS;
                tuning.long_fault = 2_000 * MS;
                tuning.long_faults = 1.0;
                tuning.aims[2..8].fill(Aim::Executed);
                tuning.leaks = one_of(random, [0.0, 0.0, 0.0, 0.1]);
                tuning.keys_at_once = 2;
                tuning.retired_keys = one_of(random, [0.4, 0.8]);
            }
            World::Backlogs => {
                tuning.events_per_pull = one_of(random, [1, 1, 1, 3].map(Some));
                tuning.stragglers = one_of(random, [0.0, 0.15, 0.3]);
            }
            World::Proposers if !plan.has(Feature::LongLinks) => {
                tuning.events_per_pull = one_of(random, [None, Some(1), Some(2)]);
            }
            // Writes to these keys begin with a clock query, which a node that is cut off fails.
            World::Lifetimes => {
                tuning.aims[4..8].fill(Aim::Queried);
                tuning.aimed_retries = one_of(random, [0.0, 0.0, 0.3, 1.0]);
            }
            _ => {}
        }
        // Only what callers are told can be judged before the cluster is at rest.
        let needs_rest = [Feature::ShortLogs, Feature::Wipes, Feature::SloppyWrites];
        tuning.awaits_rest |= !matches!(plan.world, World::Duplicates | World::Lifetimes)
            || !(plan.workloads.has_turns || plan.workloads.has_rivals)
            || needs_rest.into_iter().any(|feature| plan.has(feature));
        tuning
    }

    fn narrow(random: &mut Rng) -> Self {
        let mut aims = Self::BROAD.aims;
        let favourite = one_of(random, aims);
        aims[..one_of(random, [0, 0, 7])].fill(favourite);
        Self {
            has_random_faults: random.u32(..8) == 0,
            aimed_attempts: one_of(random, [0.7, 1.0]),
            aimed_retries: one_of(random, [0.0, 0.0, 0.1, 0.5]),
            aims,
            overlapping_faults: one_of(random, [0.0, 0.0, 0.0, 0.05]),
            short_fault: one_of(random, [250, 400, 600]) * MS,
            long_faults: one_of(random, [0.0, 0.0, 0.0, 0.2]),
            leaks: one_of(random, [0.0, 0.0, 0.0, 0.3]),
            calls_to_struck_node: one_of(random, [0.3, 0.6, 0.9]),
            stragglers: one_of(random, [0.0, 0.0, 0.0, 0.05]),
            has_conditions: random.u32(..5) == 0,
            longest_pause: one_of(random, [20, 60, 150]) * MS,
            longest_ttl_ms: one_of(random, [400, 400, 800, 2_000]),
            kinds_in_map: one_of(random, [1, 2, 3, 12]),
            keys_at_once: one_of(random, [1, 1, 2]),
            clients_of_key: one_of(random, [1, 8, 8]),
            undoing_removals: one_of(random, [0.2, 0.7, 1.0]),
            retired_keys: one_of(random, [0.1, 0.4, 0.8]),
            awaits_rest: random.u32(..6) == 0,
            ..Self::BROAD
        }
    }
}

pub(super) fn one_of<T: Copy, const N: usize>(random: &mut Rng, choices: [T; N]) -> T {
    choices[random.usize(..N)]
}
