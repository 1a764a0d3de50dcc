//! The plan of a run: everything that a seed decides before the first event.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::{Range, RangeInclusive};

use super::features::{Feature, Features, random_for};
use super::queue::{Instant, MS, SECOND};
use super::tuning::Tuning;
use super::wire::LinkFaults;
use super::worlds::World;
use ring::{QBits, ReplicaCount};
use wire::{Durability, Kind};

/// The parameters of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed that determines everything else.
    pub seed: u64,
    /// The family of worlds that the plan is drawn from.
    pub world: World,
    pub(crate) workloads: Workloads,
    pub(crate) tuning: Tuning,
    pub(crate) bits: QBits,
    /// The features of the run.
    pub features: Features,
    /// The only invariant whose violation ends the run. `None` for all.
    pub(crate) focus: Option<&'static str>,
    /// The number of nodes.
    pub(crate) nodes: usize,
    /// The number of regions. Each has the same number of nodes.
    pub(crate) regions: usize,
    /// How many nodes own something at first.
    pub(crate) initial_nodes: usize,
    /// The default number of replicas.
    pub(crate) n: ReplicaCount,
    /// The buckets of the ledger's keys.
    pub(crate) buckets: Buckets,
    /// The number of keys of each basic kind.
    pub(crate) keys: usize,
    /// The number of clients that use these keys.
    pub(crate) clients: usize,
    /// The mean pause between two operations of a client.
    pub(crate) think: Instant,
    /// The duration of faults and client load.
    pub(crate) fault_phase: Instant,
    /// The part of that time in which callers and the nemesis rest.
    pub(crate) lull: Range<Instant>,
    /// The retry window, if the run has a short one.
    pub(crate) short_retry_window: Instant,
    /// Whether messages between replicas are sent over real connections.
    pub(crate) over_wire: bool,
    /// The longest time that each disk operation of a batch takes.
    pub(crate) slow_disk: Instant,
    /// The longest transit time of a message.
    pub(crate) delay: Instant,
    /// The additional transit time of a message between two regions.
    pub(crate) crossing: Instant,
    /// The time after which an unanswered call fails.
    pub(crate) call_timeout: Instant,
    /// How many messages in a thousand are lost.
    pub(crate) loss: u64,
    /// How many messages in a thousand are duplicated.
    pub(crate) duplicates: u64,
}

/// The workloads that are not features, because every large run has them.
#[derive(Debug, Clone, Copy, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "any of them can run together"
)]
pub(crate) struct Workloads {
    pub(crate) has_clients: bool,
    pub(crate) has_turns: bool,
    pub(crate) has_rivals: bool,
    pub(crate) has_contests: bool,
}

impl Workloads {
    pub(super) const ALL: Self = Self {
        has_contests: true,
        ..Self::of(true, true, true)
    };
    pub(super) const CONTESTS: Self = Self {
        has_contests: true,
        ..Self::of(false, false, false)
    };
    pub(super) const CLIENTS: Self = Self::of(true, false, false);
    pub(super) const TURNS: Self = Self::of(false, true, false);
    pub(super) const RIVALS: Self = Self::of(false, false, true);

    const fn of(has_clients: bool, has_turns: bool, has_rivals: bool) -> Self {
        Self {
            has_clients,
            has_turns,
            has_rivals,
            has_contests: false,
        }
    }
}

/// The kind and the n of each bucket.
type Buckets = Vec<(Kind, ReplicaCount)>;

impl Plan {
    /// Returns the plan of a seed in the large world.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let mut plan = Self::with(seed, Features::of(seed));
        plan.insert_lull();
        plan
    }

    /// Returns the plan of a seed for a run over real connections. It has one region, and always
    /// packet loss, cut links and killed processes.
    #[must_use]
    pub fn over_wire(seed: u64) -> Self {
        let mut features = Features::of(seed);
        for feature in [Feature::Loss, Feature::Cuts, Feature::ProcessCrashes] {
            features.set(feature, true);
        }
        features.set(Feature::Regions, false);
        // The probes assume that links have only the simulator's own faults, and no packet loss.
        features.set(Feature::LastingFaults, false);
        Self {
            over_wire: true,
            ..Self::with(seed, features)
        }
    }

    pub(crate) fn with(seed: u64, features: Features) -> Self {
        let number = |what, range: RangeInclusive<u64>| random_for(seed, what).u64(range);
        let count = |what, range: RangeInclusive<usize>| random_for(seed, what).usize(range);
        let either =
            |feature, with: u64, without| [without, with][usize::from(features.has(feature))];
        let (n, buckets) = draw_buckets(seed, features);
        let widest = buckets.iter().map(|bucket| bucket.1).fold(n, Ord::max);
        let (regions, size, initial_nodes) = draw_nodes(seed, features, widest.into());
        let longer = either(Feature::RingChanges, 10, 0).max(either(Feature::LongCuts, 20, 0));
        let seconds = number("duration", 15..=35) + longer;
        Self {
            seed,
            world: World::Large,
            workloads: Workloads::ALL,
            tuning: Tuning::BROAD,
            // Some nodes then have several vnodes, and others only one.
            bits: QBits::new(1).expect("a ring may have two partitions"),
            features,
            focus: None,
            nodes: regions * size,
            regions,
            initial_nodes,
            n,
            buckets,
            keys: count("keys", 2..=4),
            clients: count("clients", 2..=4),
            think: number("think", 60..=250) * MS,
            fault_phase: (seconds + either(Feature::ShortRetryWindow, 30, 0)) * SECOND,
            lull: 0..0,
            short_retry_window: 15 * SECOND,
            over_wire: false,
            slow_disk: either(Feature::SlowDisks, number("disk", 2..=40), 1) * MS,
            delay: either(Feature::SlowLinks, number("delay", 3..=300), 2) * MS,
            crossing: number("crossing", 10..=80) * MS,
            call_timeout: number("timeout", 500..=3_000) * MS,
            loss: either(Feature::Loss, number("loss", 10..=250), 0),
            duplicates: either(Feature::Duplicates, number("duplicates", 5..=150), 0),
        }
    }

    /// In a run with old contexts, adds a pause in which all records expire, and a few more writes.
    pub(super) fn insert_lull(&mut self) {
        if self.has(Feature::OldContexts) {
            // A record lives for two windows, once the faults have ended and its events are
            // trimmed.
            let length = 3 * self.short_retry_window + 3 * SECOND;
            self.lull = self.fault_phase..self.fault_phase + length;
            // Later writes would soon overwrite whatever an old context has spared.
            self.fault_phase = self.lull.end + 100 * MS + 4 * self.delay;
        }
    }

    pub(crate) fn is_small(&self) -> bool {
        self.world != World::Large
    }

    /// Converts the duration of a fault in a large world, or the time between two, for this run.
    pub(crate) fn scaled(&self, duration: Instant) -> Instant {
        if self.is_small() {
            duration / 4
        } else {
            duration
        }
    }

    /// Lets only a violation of this invariant end the run.
    #[must_use]
    pub fn focused_on(self, invariant: &'static str) -> Self {
        let focus = Some(invariant);
        Self { focus, ..self }
    }

    /// Returns whether the run has a feature.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        self.features.has(feature)
    }

    /// Returns the greatest n of the programs' buckets.
    pub(crate) fn widest(&self) -> usize {
        self.counts().into_iter().fold(self.n, Ord::max).into()
    }

    /// Returns each n that the ledger's keys have.
    pub(crate) fn counts(&self) -> Vec<ReplicaCount> {
        let mut counts = BTreeSet::from_iter(self.buckets.iter().map(|(_, n)| *n));
        counts.insert(self.n);
        counts.into_iter().collect()
    }

    /// Returns whether the run has a strong bucket.
    pub(crate) fn has_votes(&self) -> bool {
        self.has(Feature::StrongKeys) || self.has(Feature::Leases)
    }

    /// Returns the lowest durability with which a write survives the crashes of this run.
    pub(crate) fn lasting_durability(&self) -> Durability {
        match self.has(Feature::MachineCrashes) {
            true => Durability::Synced,
            false => Durability::Wal,
        }
    }

    /// Returns whether some wall clocks are wrong.
    pub(crate) fn has_wrong_clocks(&self) -> bool {
        self.has(Feature::ClockJumps) || self.has(Feature::WrongClocks)
    }

    /// Returns whether the nodes can always agree on the right time: one wrong clock is outvoted.
    pub(crate) fn has_agreed_time(&self) -> bool {
        let is_outvoted = self.initial_nodes >= 3 && self.n > ReplicaCount::new(2).expect("an n");
        !self.has(Feature::WrongClocks) && (!self.has(Feature::ClockJumps) || is_outvoted)
    }

    /// Returns how far the corrected clock of a node can be from the right time. The error comes
    /// from comparing clocks over links and through batches.
    pub(crate) fn clock_error(&self) -> Instant {
        let crossing = if self.regions > 1 { self.crossing } else { 0 };
        let round_trip = 2 * (self.delay + crossing + 4 * self.slow_disk);
        if self.has_wrong_clocks() {
            // A node does not correct an error within the allowed drift.
            round_trip + 500 * MS
        } else {
            0
        }
    }

    /// Returns the recurring faults and commands, each with the mean time between two occurrences.
    pub(crate) fn recurring(&self) -> impl Iterator<Item = (Feature, Instant)> {
        let is_only_aimed = |fault| !self.tuning.has_random_faults && OUTAGES.contains(fault);
        let drawn = RECURRING.iter().filter(|(feature, _)| self.has(*feature));
        let drawn = drawn.filter(move |(feature, _)| !is_only_aimed(feature));
        drawn.map(|(feature, tenths)| {
            let mut random = random_for(self.seed, &format!("rate of {feature:?}"));
            let mean = random.u64(tenths.clone()) * SECOND / 10;
            (*feature, self.scaled(mean))
        })
    }

    /// Returns the faults of the links for a [`Wire`](super::Wire).
    #[must_use]
    pub fn links(&self) -> LinkFaults {
        LinkFaults {
            nodes: self.nodes,
            loss: self.loss,
            duplicates: self.duplicates,
            delay: self.delay,
        }
    }
}

/// Returns the default n, and the buckets.
fn draw_buckets(seed: u64, features: Features) -> (ReplicaCount, Buckets) {
    let mut random = random_for(seed, "buckets");
    let count = |n| ReplicaCount::new(n).expect("a valid n");
    let other = [1, 2, 2, 4, 5][random.usize(..5)];
    let n = count(if features.has(Feature::OtherN) {
        other
    } else {
        3
    });
    let mut kinds = vec![Kind::Value, Kind::Counter, Kind::Set];
    if features.has(Feature::Maps) || features.has(Feature::OtherKinds) {
        kinds.retain(|_| random.bool());
    }
    kinds.extend(features.has(Feature::Maps).then_some(Kind::Map));
    if features.has(Feature::OtherKinds) {
        let mut others = OTHER_KINDS;
        random.shuffle(&mut others);
        kinds.extend(&others[..random.usize(1..=4)]);
    }
    kinds.extend(
        features
            .has(Feature::BoundedCounters)
            .then_some(Kind::BoundedCounter),
    );
    let bucket = |kind| match features.has(Feature::MixedN) {
        true => (kind, count(random.u8(1..=4))),
        false => (kind, n),
    };
    (n, kinds.into_iter().map(bucket).collect())
}

/// Returns the number of regions, the nodes per region, and the total number of initial owners.
fn draw_nodes(seed: u64, features: Features, widest: usize) -> (usize, usize, usize) {
    let mut random = random_for(seed, "nodes");
    let changes_ring = features.has(Feature::RingChanges);
    if features.has(Feature::Regions) {
        let (regions, spare) = [(2, 0), (2, 0), (2, 1), (3, 0)][random.usize(..4)];
        let size = widest + spare;
        let founding = if changes_ring {
            random.usize(1..=2)
        } else {
            regions
        };
        return (regions, size, founding * size);
    }
    // Stand-ins and new owners are nodes beyond the owners of a key.
    let needs_spare = changes_ring || features.has(Feature::SloppyWrites) || widest == 1;
    let size = widest + random.usize(..=1) + usize::from(needs_spare);
    let initial_nodes = if changes_ring {
        random.usize(widest..=size)
    } else {
        size
    };
    (1, size, initial_nodes)
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seed = self.seed;
        let nodes = self.nodes;
        let initial_nodes = self.initial_nodes;
        let regions = self.regions;
        write!(
            f,
            "seed {seed}, {}: {nodes} nodes ({initial_nodes} at first) in {regions} regions,",
            self.world
        )?;
        write!(f, " n = {},", self.n)?;
        for (kind, n) in &self.buckets {
            write!(f, " {kind:?}/{n}")?;
        }
        let [phase, think, delay, disk, timeout] = [
            self.fault_phase,
            self.think,
            self.delay,
            self.slow_disk,
            self.call_timeout,
        ]
        .map(|duration| duration / MS);
        write!(f, ", faults for {phase} ms, an operation every {think} ms,")?;
        write!(f, " delays up to {delay} ms, {} ‰ lost,", self.loss)?;
        write!(f, " disk up to {disk} ms, call timeout {timeout} ms,")?;
        self.features
            .iter()
            .try_for_each(|feature| write!(f, " {feature:?}"))
    }
}

/// The range of the mean time between two occurrences of each feature, in tenths of a second.
const RECURRING: &[(Feature, RangeInclusive<u64>)] = &[
    (Feature::RingChanges, 20..=100),
    (Feature::Commands, 5..=40),
    (Feature::Drops, 30..=120),
    (Feature::AccessRules, 10..=50),
    (Feature::Cuts, 10..=60),
    (Feature::LongCuts, 100..=300),
    (Feature::Isolation, 40..=150),
    (Feature::ProcessCrashes, 20..=120),
    (Feature::RollingRestarts, 20..=80),
    (Feature::MachineCrashes, 30..=150),
    (Feature::Wipes, 80..=300),
    (Feature::OldDisks, 80..=300),
    (Feature::ForeignNodes, 80..=200),
    (Feature::Pauses, 30..=120),
    (Feature::ClockJumps, 30..=120),
    (Feature::WrongClocks, 30..=120),
    (Feature::StoreFaults, 30..=120),
    (Feature::FullDisks, 20..=100),
    (Feature::FlippedBits, 30..=120),
    (Feature::SharedFaults, 80..=250),
    (Feature::Upgrade, 30..=100),
    (Feature::Finds, 10..=40),
];

/// The recurring faults that take nodes out of reach.
const OUTAGES: [Feature; 5] = [
    Feature::Cuts,
    Feature::Isolation,
    Feature::ProcessCrashes,
    Feature::MachineCrashes,
    Feature::Pauses,
];

/// The kinds of which one key is enough, because maps contain the same rows.
const OTHER_KINDS: [Kind; 9] = [
    Kind::Register,
    Kind::Max,
    Kind::Min,
    Kind::Flag,
    Kind::DisableFlag,
    Kind::GrowSet,
    Kind::RemoveSet,
    Kind::Sketch,
    Kind::List,
];
