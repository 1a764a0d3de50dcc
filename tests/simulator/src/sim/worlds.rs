//! The families of worlds that seeds are drawn from.
//!
//! In a large world, all features and faults meet. But most wrong results come from a few
//! mechanisms, which an average large run meets only a few times. A small world has one partition,
//! a few keys in use at a time, and a few seconds of faults that are aimed at one such mechanism.

use std::fmt;
use std::str::FromStr;

use fastrand::Rng;

use super::features::{Feature, Features, random_for};
use super::plan::{Plan, Workloads};
use super::queue::{MS, SECOND};
use super::tuning::Tuning;
use ring::QBits;
use wire::Kind;

/// A family of worlds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum World {
    /// Any features, two partitions, and half a minute of faults.
    Large,
    /// Writes with several attempts, beside deletes and overwrites.
    Duplicates,
    /// The same, while an owner misses more events than a pull brings.
    Backlogs,
    /// The same, while an owner misses more events than the logs keep.
    Truncations,
    /// Contexts that are used after the records of their writes have expired.
    OldContexts,
    /// Keys that expire as a whole, and are deleted and created again.
    Lifetimes,
    /// Disks that fill up, one by one or all at once.
    FullDisks,
    /// Owners that compete to propose the states of strong keys and leases.
    Proposers,
    /// Conditional writes that race for documents, beside any fault.
    Contests,
    /// Restores that are interrupted and continued.
    Jobs,
}

impl World {
    /// The small families.
    pub const SMALL: [Self; 9] = [
        Self::Duplicates,
        Self::Backlogs,
        Self::Truncations,
        Self::OldContexts,
        Self::Lifetimes,
        Self::FullDisks,
        Self::Proposers,
        Self::Contests,
        Self::Jobs,
    ];

    /// Returns the small family of a seed, if no family is asked for. The families get seeds in
    /// proportion to the wrong results that they have found.
    #[must_use]
    pub fn small(seed: u64) -> Self {
        match seed % 40 {
            0..10 => Self::Duplicates,
            10..14 => Self::Contests,
            14..17 => Self::Backlogs,
            17..20 => Self::Truncations,
            20..22 => Self::OldContexts,
            22..34 => Self::Lifetimes,
            34..36 => Self::FullDisks,
            36..38 => Self::Proposers,
            _ => Self::Jobs,
        }
    }

    /// Returns the plan of a seed.
    #[must_use]
    pub fn plan(self, seed: u64) -> Plan {
        let own = match self {
            Self::Large => return Plan::of(seed),
            Self::Duplicates => DUPLICATES,
            Self::Backlogs => BACKLOGS,
            Self::Truncations => TRUNCATIONS,
            Self::OldContexts => OLD_CONTEXTS,
            Self::Lifetimes => LIFETIMES,
            Self::FullDisks => FULL_DISKS,
            Self::Proposers => PROPOSERS,
            Self::Contests => CONTESTS,
            Self::Jobs => JOBS,
        };
        let base = match self {
            Self::Backlogs | Self::Truncations | Self::OldContexts => DUPLICATES,
            _ => &[],
        };
        // A later share of a feature replaces an earlier one.
        let mut features = Features::draw(seed, [COMMON, base, own].concat().into_iter());
        if features.has(Feature::LongLinks) {
            // These would leave the long links out.
            for feature in [
                Feature::TinyLimits,
                Feature::SmallMessages,
                Feature::Regions,
            ] {
                features.set(feature, false);
            }
        }
        let mut random = random_for(seed, "world");
        let workloads = self.draw_workloads(&mut features, &mut random);
        let mut plan = Plan::with(seed, features);
        plan.world = self;
        plan.workloads = workloads;
        plan.tuning = Tuning::of(&plan, &mut random);
        plan.bits = QBits::new(0).expect("a ring may have one partition");
        if plan.regions == 1 && plan.widest() > 1 && !plan.has(Feature::RingChanges) {
            plan.nodes = plan.widest() + usize::from(plan.has(Feature::SloppyWrites));
            plan.initial_nodes = plan.nodes;
        }
        random.shuffle(&mut plan.buckets);
        plan.buckets.sort_by_key(|(kind, _)| *kind != Kind::Map);
        plan.buckets.truncate(usize::from(workloads.has_clients));
        if plan.has(Feature::Loads) {
            plan.buckets[0].0 = Kind::Value;
        }
        plan.keys = 2;
        plan.clients = if workloads.has_clients { 2 } else { 0 };
        plan.think = random.u64(5..=if self == Self::Backlogs { 20 } else { 80 }) * MS;
        plan.delay = plan.delay.min(random.u64(3..=60) * MS);
        plan.slow_disk = plan.slow_disk.min(10 * MS);
        plan.loss = plan.loss.min(80);
        plan.call_timeout = match plan.has(Feature::LongLinks) {
            true => 1_500 * MS,
            false => random.u64(400..=600) * MS,
        };
        plan.short_retry_window = 2 * SECOND;
        plan.fault_phase = match self {
            _ if plan.has(Feature::OldContexts) => random.u64(1_500..=3_000) * MS,
            Self::Duplicates | Self::Backlogs | Self::Truncations => 3 * SECOND,
            // The sweep follows a delete after about two seconds.
            Self::Lifetimes if random.u32(..3) > 0 => 3 * SECOND,
            Self::FullDisks | Self::Proposers | Self::Contests => 4 * SECOND,
            _ => 6 * SECOND,
        };
        plan.insert_lull();
        plan
    }

    /// Draws the one kind of callers of a small world, besides those that its features bring.
    fn draw_workloads(self, features: &mut Features, random: &mut Rng) -> Workloads {
        // In tenths. The rest are the clients of keys that expire.
        let (turns, rivals, clients) = match self {
            Self::Large => return Workloads::ALL,
            Self::Proposers => return Workloads::default(),
            Self::Contests => return Workloads::CONTESTS,
            _ if features.has(Feature::Loads) => return Workloads::CLIENTS,
            Self::Duplicates => (6, 2, 2),
            Self::Backlogs => (4, 1, 5),
            Self::Truncations => (7, 1, 2),
            Self::OldContexts => (1, 3, 6),
            Self::Lifetimes => (6, 2, 0),
            Self::FullDisks => (5, 0, 5),
            Self::Jobs => (0, 0, 10),
        };
        match random.u32(..10) {
            tenth if tenth < turns => Workloads::TURNS,
            tenth if tenth < turns + rivals => Workloads::RIVALS,
            tenth if tenth < turns + rivals + clients => Workloads::CLIENTS,
            _ => {
                features.set(Feature::KeyExpiry, true);
                Workloads::default()
            }
        }
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Large => "large",
            Self::Duplicates => "duplicates",
            Self::Backlogs => "backlogs",
            Self::Truncations => "truncations",
            Self::OldContexts => "old-contexts",
            Self::Lifetimes => "lifetimes",
            Self::FullDisks => "full-disks",
            Self::Proposers => "proposers",
            Self::Contests => "contests",
            Self::Jobs => "jobs",
        })
    }
}

impl FromStr for World {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let all = || Self::SMALL.into_iter().chain([Self::Large]);
        let found = all().find(|world| world.to_string() == name);
        found.ok_or_else(|| {
            let names = Vec::from_iter(all().map(|world| world.to_string())).join(", ");
            format!("there is no world {name:?}: choose small, {names}")
        })
    }
}

/// Features, each with the percentage of runs that have it.
type Shares = &'static [(Feature, u32)];

const COMMON: Shares = &[
    (Feature::OtherN, 10),
    (Feature::ManyKeys, 30),
    (Feature::Triggers, 60),
    (Feature::TinyLimits, 50),
    (Feature::Cuts, 85),
    (Feature::Pauses, 40),
    (Feature::SlowDisks, 25),
    (Feature::SlowLinks, 15),
    (Feature::ProcessCrashes, 20),
    (Feature::MachineCrashes, 10),
    (Feature::Isolation, 40),
    (Feature::Loss, 10),
    (Feature::Duplicates, 20),
    (Feature::InlineReads, 50),
    (Feature::SmallMessages, 20),
    (Feature::Pages, 15),
];

const DUPLICATES: Shares = &[
    (Feature::Maps, 40),
    (Feature::OtherKinds, 30),
    (Feature::BoundedCounters, 10),
    (Feature::Batches, 30),
    (Feature::Loads, 8),
    (Feature::HotKeys, 50),
    (Feature::BlindWrites, 30),
    (Feature::FinishedReports, 50),
    (Feature::SloppyWrites, 10),
    (Feature::Sessions, 10),
    (Feature::Clears, 50),
    (Feature::Archives, 20),
    (Feature::Wipes, 10),
    (Feature::StoreFaults, 10),
];

const BACKLOGS: Shares = &[(Feature::Cuts, 100), (Feature::Maps, 70)];

const TRUNCATIONS: Shares = &[
    (Feature::ShortLogs, 100),
    (Feature::Cuts, 100),
    (Feature::Pauses, 15),
    (Feature::SlowDisks, 10),
];

const OLD_CONTEXTS: Shares = &[(Feature::OldContexts, 100), (Feature::ShortLogs, 20)];

const LIFETIMES: Shares = &[
    (Feature::Pauses, 80),
    (Feature::Clears, 40),
    (Feature::ShortLogs, 10),
    (Feature::OldContexts, 5),
    (Feature::ClockJumps, 10),
    (Feature::Wipes, 5),
];

const FULL_DISKS: Shares = &[
    (Feature::FullDisks, 100),
    (Feature::SharedFaults, 50),
    (Feature::MachineCrashes, 40),
    (Feature::StrongKeys, 50),
    (Feature::MonotonicReads, 40),
    (Feature::Maps, 30),
    (Feature::Clears, 40),
    (Feature::ShortLogs, 50),
];

const PROPOSERS: Shares = &[
    (Feature::StrongKeys, 100),
    (Feature::Leases, 40),
    (Feature::Deaths, 60),
    (Feature::LongLinks, 30),
    (Feature::OtherN, 40),
    (Feature::Regions, 10),
    (Feature::LastingFaults, 30),
    (Feature::SlowLinks, 50),
    (Feature::Isolation, 40),
    (Feature::ShortRetryWindow, 15),
    (Feature::Wipes, 10),
];

const CONTESTS: Shares = &[
    (Feature::OtherN, 25),
    (Feature::Pauses, 60),
    (Feature::ProcessCrashes, 40),
    (Feature::MachineCrashes, 40),
    (Feature::Wipes, 20),
    (Feature::StoreFaults, 10),
    (Feature::FullDisks, 15),
    (Feature::RingChanges, 20),
    (Feature::Regions, 8),
    (Feature::Clears, 30),
    (Feature::ShortLogs, 10),
    (Feature::FinishedReports, 50),
];

const JOBS: Shares = &[
    (Feature::Restores, 100),
    (Feature::ContinuedJobs, 100),
    (Feature::Maps, 40),
    (Feature::OtherKinds, 30),
    (Feature::Clears, 30),
];
