//! The plan of a run: everything that a seed decides before the first event.
//!
//! Each seed enables a random subset of the faults at random rates (Groce et al., *Swarm Testing*,
//! ISSTA'12), because a fault that is always present can hide bugs that occur without it.

use std::fmt;

use fastrand::Rng;

use super::queue::{Instant, MS, SECOND};
use super::regions::Regions;
use super::wire::LinkFaults;
use wire::Kind;

/// The parameters of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed that determines everything else.
    pub seed: u64,
    /// The number of nodes. Each key has three owners among them.
    pub(crate) nodes: usize,
    /// The regions, among which the nodes are divided.
    pub(crate) regions: Regions,
    /// Whether nodes have their control machine, and requests go through the API.
    pub(crate) full_stack: bool,
    /// Whether operators change which nodes own something.
    pub(crate) changes_ring: bool,
    /// Whether the limits are so low that a run reaches what a cluster does in years.
    pub(crate) is_long_lived: bool,
    /// Whether there is a strong bucket, with clients of its own.
    pub(crate) has_strong_keys: bool,
    /// Whether the retry window is so short that tombstones of strong keys are purged.
    pub(crate) purges: bool,
    /// For how long watchers have changes kept, if there are watchers.
    pub(crate) watch_keep: Option<Instant>,
    /// The number of clients.
    pub(crate) clients: usize,
    /// The duration of faults and client load.
    pub(crate) fault_phase: Instant,
    /// The mean pause between two operations of a client.
    pub(crate) think: Instant,
    /// The number of keys of each kind.
    pub(crate) keys: usize,
    /// The kinds of the keys.
    pub(crate) kinds: Vec<Kind>,
    /// Whether some writes change two keys in one atomic batch.
    pub(crate) batches: bool,
    /// Whether some writes have a time to live.
    pub(crate) expires: bool,
    /// Whether some writes are sloppy.
    pub(crate) sloppy_writes: bool,
    /// Whether nodes keep hints; otherwise they refuse them.
    pub(crate) hints: bool,
    /// Whether clients use sessions.
    pub(crate) sessions: bool,
    /// Whether most reads are monotonic and follow each other closely.
    pub(crate) monotonic: bool,
    /// Whether messages between nodes are sent over real connections.
    pub(crate) over_wire: bool,
    /// Whether every message is encoded and decoded.
    pub(crate) encodes: bool,
    /// Whether reads bypass the committer while it is idle.
    pub(crate) reads_inline: bool,
    /// Whether a vnode that is catching up waits for every owner, even for unreachable ones.
    pub(crate) waits_for_all: bool,
    /// Whether a node knows that its disk was restored from a backup. Its vnodes then catch up.
    pub(crate) restores_known: bool,
    /// Whether a collection of more than one row is removed by a clear.
    pub(crate) clears_at_once: bool,
    /// Whether owners scrub their rows. After convergence one disk then silently loses a row.
    pub(crate) scrubs: bool,
    /// Whether messages are limited to a few rows, so that pulls and syncs take several.
    pub(crate) small_messages: bool,
    /// Nodes have one shard or two, and another number after each restart.
    pub(crate) shards: bool,
    /// The longest time that each disk operation of a batch takes.
    pub(crate) slow_disk: Instant,
    /// The longest transit time of a message.
    pub(crate) delay: Instant,
    /// The time after which an unanswered call fails.
    pub(crate) call_timeout: Instant,
    /// How many messages in a thousand are lost.
    pub(crate) loss: u64,
    /// How many messages in a thousand are duplicated.
    pub(crate) duplicates: u64,
    /// The faults of the run, with the mean time between two of each kind.
    pub(crate) faults: Vec<(FaultKind, Instant)>,
}

/// A fault that the nemesis injects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FaultKind {
    /// Messages from one node to another are lost for some time.
    Cut,
    /// A node is disconnected from all others.
    Isolate,
    /// A region is disconnected from all others.
    CutRegion,
    /// A process is killed and restarted.
    ProcessCrash,
    /// A machine loses power.
    MachineCrash,
    /// A machine loses power, and its disk is replaced by an empty one.
    Wipe,
    /// A disk is replaced by an older copy of itself.
    Restore,
    /// A process is frozen for some time.
    Pause,
    /// A wall clock jumps.
    WallStep,
    /// A few calls of the storage engine fail.
    StoreFault,
    /// A bit of a stored row is flipped.
    FlipBit,
    /// An operator gives a node another role.
    ChangeRole,
    /// An operator creates a bucket or drains a node.
    Operate,
    /// An operator creates, fills, empties or drops a bucket that clients do not use.
    ChangeBucket,
}

impl Plan {
    /// Returns the plan of a seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let mut sometimes = |chance: f64| random.f64() < chance;
        let [encodes, reads_inline, waits_for_all] = [0.2, 0.5, 0.5].map(&mut sometimes);
        let [restores_known, small_messages] = [0.7, 0.5].map(&mut sometimes);
        let [loses, duplicates, slow, quick] = [0.6, 0.5, 0.3, 0.5].map(&mut sometimes);
        let chosen: Vec<_> = FAULTS.iter().filter(|_| sometimes(0.4)).collect();
        let mean = |&&(fault, least, most): &&(FaultKind, u64, u64)| {
            (fault, random.u64(least * SECOND..=most * SECOND))
        };
        let faults: Vec<(FaultKind, Instant)> = chosen.iter().map(mean).collect();
        let ClientOptions {
            kinds,
            batches,
            expires,
            clears_at_once,
            sloppy_writes,
            hints,
            sessions,
        } = ClientOptions::of(seed, &faults);
        Self {
            seed,
            kinds: [kinds, minima(seed)].concat(),
            batches,
            expires,
            sloppy_writes,
            hints,
            sessions,
            nodes: if random.f64() < 0.7 {
                3
            } else {
                random.usize(4..=5)
            },
            regions: Regions::ONE,
            full_stack: false,
            changes_ring: false,
            is_long_lived: false,
            has_strong_keys: false,
            purges: false,
            watch_keep: None,
            clients: random.usize(2..=4),
            fault_phase: random.u64(15..=40) * SECOND,
            think: random.u64(60..=250) * MS,
            keys: random.usize(2..=4),
            encodes,
            over_wire: false,
            reads_inline,
            waits_for_all,
            restores_known,
            small_messages,
            shards: Rng::with_seed(seed ^ SHARD_SALT).f64() < 0.2,
            scrubs: scrubs(seed),
            monotonic: Rng::with_seed(seed ^ MONOTONIC_SALT).f64() < 0.4,
            clears_at_once,
            slow_disk: if slow { random.u64(1..=40) * MS } else { MS },
            delay: if quick { 2 } else { random.u64(2..=300) } * MS,
            call_timeout: random.u64(500..=3_000) * MS,
            loss: if loses { random.u64(5..=250) } else { 0 },
            duplicates: if duplicates { random.u64(5..=150) } else { 0 },
            faults: [faults, flips(seed)].concat(),
        }
    }

    /// Returns the plan of a seed for a run over real connections. It always contains packet loss,
    /// cut links and killed processes.
    #[must_use]
    pub fn over_wire(seed: u64) -> Self {
        let mut plan = Self::of(seed);
        plan.over_wire = true;
        plan.loss = plan.loss.max(10);
        for (fault, mean) in [
            (FaultKind::Cut, 4 * SECOND),
            (FaultKind::ProcessCrash, 8 * SECOND),
        ] {
            if plan.faults.iter().all(|(known, _)| *known != fault) {
                plan.faults.push((fault, mean));
            }
        }
        plan
    }

    /// Returns the plan of a seed for a run with the full stack, in which operators create buckets
    /// and drain nodes.
    #[must_use]
    pub fn with_full_stack(seed: u64) -> Self {
        let mut plan = Self::of(seed);
        plan.full_stack = true;
        plan.faults.push((FaultKind::Operate, 5 * SECOND));
        plan
    }

    /// Returns the plan of a seed for a run in which the ring changes. Three to five of its nodes
    /// own something at first.
    #[must_use]
    pub fn changing(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed ^ RING_SALT);
        let plan = Self::with_full_stack(seed);
        let mut faults = plan.faults;
        // A damaged vnode is repaired only by owners that have all of it.
        faults.retain(|(fault, _)| *fault != FaultKind::FlipBit);
        faults.push((FaultKind::ChangeRole, random.u64(2..=10) * SECOND));
        Self {
            nodes: random.usize(4..=6),
            changes_ring: true,
            sloppy_writes: false,
            scrubs: false,
            fault_phase: random.u64(20..=60) * SECOND,
            faults,
            ..plan
        }
    }

    /// Returns the plan of a seed for a run with many restarts, archives, logs that are cut, and
    /// dropped buckets. The ring changes in half of them.
    #[must_use]
    pub fn long_lived(seed: u64) -> Self {
        let mut plan = match seed % 4 {
            0 => Self::of(seed),
            1 => Self::with_full_stack(seed),
            _ => Self::changing(seed),
        };
        plan.is_long_lived = true;
        // A damaged vnode waits for ever if it has cut events that no other owner has.
        plan.faults
            .retain(|(fault, _)| *fault != FaultKind::FlipBit);
        plan.faults.push((FaultKind::ProcessCrash, 4 * SECOND));
        plan.faults.push((FaultKind::Isolate, 12 * SECOND));
        if plan.full_stack {
            plan.faults.push((FaultKind::ChangeBucket, SECOND / 3));
        }
        plan
    }

    /// Returns the plan of a seed for a run with strong keys and leases. The ring changes in three
    /// of four runs, and half of all have a long life.
    #[must_use]
    pub fn with_strong_keys(seed: u64) -> Self {
        let mut plan = match seed % 4 {
            0 => Self::with_full_stack(seed),
            1 => Self::changing(seed),
            _ => Self::long_lived(seed),
        };
        (plan.has_strong_keys, plan.restores_known) = (true, true);
        // A purge could remove the lost row before a scrub has restored it.
        plan.scrubs = false;
        // A vnode that waits for a dead node would keep operators from removing that without loss.
        plan.waits_for_all &= !plan.changes_ring;
        if seed.is_multiple_of(5) {
            // Other clients would retry beyond the window, and wall clocks would jump beyond it.
            (plan.purges, plan.clients, plan.fault_phase) = (true, 0, 100 * SECOND);
            plan.faults
                .retain(|(fault, _)| *fault != FaultKind::WallStep);
        }
        plan
    }

    /// Returns the plan of a seed for a run with a watcher for each partition of each bucket. The
    /// ring changes in three of four runs, and journals are short in one of three.
    #[must_use]
    pub fn with_watchers(seed: u64) -> Self {
        let mut plan = match seed % 4 {
            0 => Self::with_full_stack(seed),
            1 => Self::changing(seed),
            _ => Self::long_lived(seed),
        };
        plan.watch_keep = Some(
            if seed.is_multiple_of(3) {
                4
            } else {
                7 * 24 * 3_600
            } * SECOND,
        );
        plan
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

    /// Returns the description of each option, and whether it is enabled.
    fn switches(&self) -> [(bool, &'static str); 23] {
        [
            (self.regions.count == 2, "two regions"),
            (self.regions.count == 3, "three regions"),
            (self.over_wire, "over real connections"),
            (self.full_stack, "the full stack"),
            (self.changes_ring, "a changing ring"),
            (self.is_long_lived, "a long life"),
            (self.has_strong_keys, "strong keys"),
            (self.purges, "purges"),
            (self.watch_keep.is_some(), "watchers"),
            (self.batches, "batches"),
            (self.expires, "times to live"),
            (self.sloppy_writes, "sloppy writes"),
            (!self.hints, "no hints"),
            (self.sessions, "sessions"),
            (self.monotonic, "monotonic reads"),
            (self.encodes, "encoded messages"),
            (self.reads_inline, "reads bypass the committer"),
            (self.waits_for_all, "catching up waits for all"),
            (self.restores_known, "restores known"),
            (self.small_messages, "small messages"),
            (self.shards, "shards"),
            (self.scrubs, "scrubs and a lost row"),
            (self.clears_at_once, "clears"),
        ]
    }
}

/// Decides whether and how often bits are flipped, independently of the rest of the plan.
fn flips(seed: u64) -> Vec<(FaultKind, Instant)> {
    let mut random = Rng::with_seed(seed ^ FLIP_SALT);
    let is_on = random.f64() < 0.25;
    let fault = is_on.then(|| (FaultKind::FlipBit, random.u64(3 * SECOND..=12 * SECOND)));
    fault.into_iter().collect()
}

/// Decides whether nodes scrub and a row is lost, independently of the rest of the plan.
fn scrubs(seed: u64) -> bool {
    Rng::with_seed(seed ^ LOSS_SALT).f64() < 0.2
}

/// Decides whether there are minima, independently of the rest of the plan.
fn minima(seed: u64) -> Vec<Kind> {
    let is_on = Rng::with_seed(seed ^ MINIMUM_SALT).f64() < 0.15;
    is_on.then_some(Kind::Min).into_iter().collect()
}

/// The options of the clients. They are chosen independently of the rest of the plan.
struct ClientOptions {
    kinds: Vec<Kind>,
    batches: bool,
    expires: bool,
    clears_at_once: bool,
    sloppy_writes: bool,
    hints: bool,
    sessions: bool,
}

impl ClientOptions {
    fn of(seed: u64, faults: &[(FaultKind, Instant)]) -> Self {
        let mut random = Rng::with_seed(seed ^ CLIENT_SALT);
        let mut kinds = if random.f64() < 0.4 {
            BASIC.to_vec()
        } else {
            let among = BASIC.iter().chain(&[Kind::Map, Kind::Map]).chain(OTHERS);
            among.copied().filter(|_| random.f64() < 0.4).collect()
        };
        kinds.dedup();
        if kinds.is_empty() {
            kinds.push(Kind::Map);
        }
        let batches = random.f64() < 0.4;
        // A node with a wrong clock removes expired versions at the wrong time, which is
        // documented.
        let are_clocks_right = faults
            .iter()
            .all(|(fault, _)| *fault != FaultKind::WallStep);
        Self {
            kinds,
            batches,
            expires: random.f64() < 0.2 && are_clocks_right,
            clears_at_once: random.f64() < 0.5,
            sloppy_writes: random.f64() < 0.8,
            hints: random.f64() < 0.8,
            sessions: random.f64() < 0.4,
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seed,
            nodes,
            clients,
            keys,
            ..
        } = self;
        write!(
            f,
            "seed {seed}: {nodes} nodes, {clients} clients, {keys} keys of each of {:?}, ",
            self.kinds
        )?;
        let Self {
            fault_phase,
            think,
            delay,
            loss,
            duplicates,
            ..
        } = self;
        write!(
            f,
            "{} s of faults, an operation every {} ms, ",
            fault_phase / SECOND,
            think / MS
        )?;
        write!(
            f,
            "delays up to {} ms, {loss} ‰ lost, {duplicates} ‰ duplicated, ",
            delay / MS
        )?;
        let Self {
            slow_disk,
            call_timeout,
            ..
        } = self;
        write!(
            f,
            "disk up to {} ms, call timeout {} ms",
            slow_disk / MS,
            call_timeout / MS
        )?;
        for (is_on, name) in self.switches() {
            if is_on {
                write!(f, ", {name}")?;
            }
        }
        for (fault, mean) in &self.faults {
            write!(f, ", {fault:?} every {} s", mean / SECOND)?;
        }
        Ok(())
    }
}

/// All faults, with the shortest and the longest mean time between two, in seconds.
const FAULTS: &[(FaultKind, u64, u64)] = &[
    (FaultKind::Cut, 1, 6),
    (FaultKind::Isolate, 4, 15),
    (FaultKind::ProcessCrash, 2, 12),
    (FaultKind::MachineCrash, 3, 15),
    (FaultKind::Wipe, 8, 30),
    (FaultKind::Restore, 8, 30),
    (FaultKind::Pause, 3, 12),
    (FaultKind::WallStep, 3, 12),
    (FaultKind::StoreFault, 3, 12),
];

/// The kinds of which a run has several keys.
const BASIC: &[Kind] = &[Kind::Value, Kind::Counter, Kind::Set];
/// The kinds of which one key is enough, because maps contain the same rows.
const OTHERS: &[Kind] = &[
    Kind::Register,
    Kind::Max,
    Kind::Flag,
    Kind::DisableFlag,
    Kind::GrowSet,
    Kind::RemoveSet,
    Kind::Sketch,
    Kind::List,
];
// Each salt makes one part of the plan independent of the others, so that a change to one part does
// not change all plans.
const LOSS_SALT: u64 = 0x6c6f_7373_7321;
const MINIMUM_SALT: u64 = 0x6d69_6e69_6d61;
const MONOTONIC_SALT: u64 = 0x6d6f_6e6f_7321;
const SHARD_SALT: u64 = 0x7368_6172_6421;
const FLIP_SALT: u64 = 0x666c_6970_7321;
const RING_SALT: u64 = 0x7269_6e67_7321;
const CLIENT_SALT: u64 = 0x6b69_6e64_7321;
