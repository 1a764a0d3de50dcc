//! The features that a run can have, their probabilities, and which pairs cannot run together.
//!
//! Each seed draws every feature by itself (Groce et al., *Swarm Testing*, ISSTA'12), because one
//! that is always present can hide the bugs that occur without it.

use fastrand::Rng;

/// Defines [`Feature`] from one line per feature: the percentage of runs that have it, and the
/// coverage path that proves it took effect. Features that always take effect have no path.
macro_rules! features {
    ($(#[doc = $doc:literal] $name:ident $percent:literal $($evidence:literal)?,)*) => {
        /// A shape of the cluster, something that clients or operators do, a limit, or a fault.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Feature {
            $(#[doc = $doc] $name,)*
        }

        const TABLE: &[(Feature, u32, &[&str])] =
            &[$((Feature::$name, $percent, &[$($evidence)?])),*];
    };
}

features! {
    /// Two or three regions, with long links between them.
    Regions 20,
    /// An n of 1, 2, 4 or 5 in place of 3.
    OtherN 20,
    /// Buckets differ in their n.
    MixedN 10,
    /// Nodes have one shard or two, and another number after each restart.
    Shards 20,
    /// The nodes start empty and form the cluster by themselves.
    SelfForming 15 "the nodes formed a cluster",
    /// Maps, with fields of most kinds.
    Maps 40,
    /// Registers, extremes, flags, other sets, sketches and lists.
    OtherKinds 40,
    /// Stock in bounded counters.
    BoundedCounters 25 "stock was sold",
    /// Some writes change two keys atomically.
    Batches 40,
    /// Some writes put all values of a partition with a plain load, as an import does.
    Loads 15 "a load was retried",
    /// Most operations use the key of the one before, and follow it closely.
    HotKeys 45,
    /// Most writes pass no context.
    BlindWrites 25,
    /// Clients report which of their operations are finished.
    FinishedReports 50 "a record was freed early",
    /// Some writes have a time to live.
    Expiry 20,
    /// Clients add to keys that expire as a whole, extend them, and delete them.
    KeyExpiry 25 "a key that expires was read",
    /// A client finds documents, while operators create and drop their indexes.
    Finds 25 "the hit of a find was checked",
    /// Some writes are sloppy.
    SloppyWrites 50 "a stand-in acknowledged a write",
    /// Clients use sessions.
    Sessions 40 "a session read was checked",
    /// Most reads are monotonic.
    MonotonicReads 30 "a monotonic read was checked",
    /// Reads outside of sessions ask for all keys of their bucket at once.
    ManyKeys 35 "a key of many was checked",
    /// Most reads take their key from a page.
    Pages 20 "a key was read from a page",
    /// Clients read and write strong keys.
    StrongKeys 25 "a strong write was applied",
    /// Clients compete for a lease.
    Leases 20 "a lease was acquired",
    /// Each partition of each bucket has a watcher.
    Watchers 25 "the copy of a watcher was checked",
    /// One backup after the other is taken.
    Backups 25 "a backup was checked",
    /// Backups are taken, and restored into other buckets.
    Restores 15 "a restored key was checked",
    /// Restores of keys are interrupted, and continued.
    ContinuedJobs 50 "a restore was continued",
    /// Operators give nodes other roles, and remove them.
    RingChanges 35 "a role was changed",
    /// Operators create and change buckets, also at the same moment, and drain nodes.
    Commands 40 "a bucket was acknowledged",
    /// Operators empty, drop and create again the buckets of the clients.
    Drops 20 "a bucket was dropped",
    /// Access rules are enforced, and operators grant and revoke the rights of one client.
    AccessRules 25 "a request was denied",
    /// One client may send only a few requests a second to each node.
    Quotas 20 "a quota was used up",
    /// A client fills a bucket to its limit, and deletes from it.
    SizeLimits 20 "a bucket was full",
    /// The cap of the event logs is so low that they are cut.
    ShortLogs 25 "an event log was cut",
    /// Two new actors are enough for an archive.
    Archives 30 "an archive was used",
    /// The retry window is so short that records expire and tombstones are purged.
    ShortRetryWindow 10,
    /// Callers rest until all records have expired, and then use the contexts that they have.
    OldContexts 5 "an old context was used",
    /// Some limits of batches, pages and memory are between 0 and 4.
    TinyLimits 10,
    /// Watchers have changes kept for seconds only.
    ShortJournals 35,
    /// Messages hold only a few rows, so that pulls, syncs and snapshots take several.
    SmallMessages 40,
    /// A collection of more than one row is removed by a clear.
    Clears 50 "a collection was removed by a clear",
    /// Nodes refuse to keep hints.
    NoHints 15,
    /// A vnode that is catching up waits for every owner, even for unreachable ones.
    LongPatience 35,
    /// Reads bypass the committer unless it is changing their vnode.
    InlineReads 50,
    /// A disk stalls while a bucket is deleted, so that its replica hears of that late.
    StalledDrops 50 "a disk stalled during a drop",
    /// Every message is encoded and decoded.
    Encoding 15,
    /// Owners scrub their rows. After convergence one disk silently loses a row.
    Scrubs 20 "a lost version was restored",
    /// Up to a quarter of the messages are lost.
    Loss 50,
    /// Some messages arrive twice.
    Duplicates 50,
    /// Messages take up to 300 ms.
    SlowLinks 45,
    /// Each step of a batch takes up to 40 ms.
    SlowDisks 30,
    /// Messages from one node to another are lost for some seconds.
    Cuts 40,
    /// One link, or all of a node, are cut in both directions for up to a minute.
    LongCuts 20,
    /// A node, a region or any group of nodes is disconnected from all others.
    Isolation 40,
    /// A process is killed and restarted.
    ProcessCrashes 45 "a process crashed",
    /// Nodes are stopped in order, each as soon as the one before is ready.
    RollingRestarts 25 "a restarted node had what it had missed",
    /// A machine loses power.
    MachineCrashes 35 "a machine crashed",
    /// A disk is replaced by an empty one.
    Wipes 30 "a disk was wiped",
    /// A disk is replaced by an older copy of itself.
    OldDisks 30 "a disk was restored from a backup",
    /// A node does not know that its disk is an older copy.
    UnnoticedOldDisks 20,
    /// A node loses its disk and forms a cluster of its own, until it is wiped again.
    ForeignNodes 15 "a node of another forming was met",
    /// A process is frozen for some time.
    Pauses 35,
    /// One wall clock jumps by minutes, or by up to a day.
    ClockJumps 30,
    /// Any wall clock can be wrong by hours, in either direction.
    WrongClocks 15,
    /// A few calls of the storage engine fail.
    StoreFaults 35 "a store failed",
    /// A disk has less than its reserve free for up to a minute, or nearly nothing.
    FullDisks 25 "a write was refused for a full disk",
    /// Faults strike a node just after a sweep, a truncation, a page or a claim.
    Triggers 40 "a fault followed a trigger",
    /// The last faults stay for a while, and requests must succeed in spite of them.
    LastingFaults 35 "a request succeeded beside a lasting fault",
    /// In the end, one node stays sick for longer than every timeout, and clients must not suffer.
    SickNode 25 "a request succeeded beside a sick node",
    /// In the end, one node dies, and each kind of request must be answered within its bound.
    Deaths 50 "requests were timed beside a dead node",
    /// In the end, links stay long, and strong keys must answer at every owner.
    LongLinks 30 "a strong key was written over long links",
    /// Several owners of a key, or a whole region, get the same long fault at once.
    SharedFaults 30 "several owners had one fault",
    /// The cluster begins in the previous format, and an operator finishes the upgrade.
    Upgrade 20 "an upgrade was finished under faults",
    /// A bit of a stored row is flipped.
    FlippedBits 25 "a row was damaged",
}

/// The pairs that cannot run together, and why.
pub(crate) const EXCLUSIONS: &[(Feature, Feature, &str)] = &[
    (
        Feature::UnnoticedOldDisks,
        Feature::StrongKeys,
        "a voter that forgets its votes unnoticed can lose a write, as the manual says",
    ),
    (
        Feature::UnnoticedOldDisks,
        Feature::Leases,
        "such a voter can also give a lease to two holders",
    ),
    (
        Feature::Loads,
        Feature::Sessions,
        "a load belongs to no session",
    ),
    (
        Feature::SizeLimits,
        Feature::SelfForming,
        "a request sets no limit below 1 MiB, which is more than a run writes",
    ),
    (
        Feature::FlippedBits,
        Feature::ShortLogs,
        "a damaged vnode stays out of use if it has cut events that no other owner has",
    ),
];

/// A set of features.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Features(u128);

impl Feature {
    /// Returns all features.
    pub fn all() -> impl Iterator<Item = Self> + Clone {
        TABLE.iter().map(|(feature, ..)| *feature)
    }

    /// Returns the coverage path that proves the feature took effect; `None` if it always does.
    pub(crate) fn evidence(self) -> Option<&'static str> {
        TABLE[self as usize].2.first().copied()
    }
}

impl Features {
    /// Draws the features of a seed. Of a pair that cannot run together, one is left out.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        Self::draw(
            seed,
            TABLE
                .iter()
                .map(|&(feature, percent, _)| (feature, percent)),
        )
    }

    /// Draws features, each with the given probability in percent.
    pub(crate) fn draw(seed: u64, shares: impl Iterator<Item = (Feature, u32)>) -> Self {
        let mut features = Self::default();
        for (feature, percent) in shares {
            // The draw depends on the feature's name, so adding a feature does not change which
            // other features a seed has.
            let is_drawn = random_for(seed, &format!("{feature:?}")).u32(..100) < percent;
            features.set(feature, is_drawn);
        }
        for &(one, other, reason) in EXCLUSIONS {
            if features.has(one) && features.has(other) {
                let is_first = random_for(seed, reason).bool();
                features.set(if is_first { one } else { other }, false);
            }
        }
        if features.has(Feature::OldContexts) {
            features.set(Feature::ShortRetryWindow, true);
        }
        features
    }

    /// Returns whether the set contains a feature.
    #[must_use]
    pub fn has(self, feature: Feature) -> bool {
        self.0 & (1 << feature as u32) != 0
    }

    /// Adds or removes a feature.
    pub fn set(&mut self, feature: Feature, is_on: bool) {
        self.0 = self.0 & !(1 << feature as u32) | u128::from(is_on) << feature as u32;
    }

    /// Returns the features in the set.
    pub fn iter(self) -> impl Iterator<Item = Feature> + Clone {
        Feature::all().filter(move |&feature| self.has(feature))
    }
}

/// Returns the random numbers of a seed for one purpose.
pub(crate) fn random_for(seed: u64, purpose: &str) -> Rng {
    let mixed = |hash: u64, byte| Rng::with_seed(hash ^ u64::from(byte)).u64(..);
    Rng::with_seed(purpose.bytes().fold(Rng::with_seed(seed).u64(..), mixed))
}
