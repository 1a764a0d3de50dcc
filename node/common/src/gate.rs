//! The gate for new formats: which ones the cluster has turned on.
//!
//! A new version keeps writing and sending what the previous one reads, so an upgrade can be rolled
//! back. When every node with a role reports that it supports the next format, an operator opens
//! the gate with `starling upgrade finish`. It never closes again. The format's number is the first
//! byte of the agreed state, so a node that does not support it refuses the state, from its peers
//! and from its disk.
//!
//! A release has at most one new format, [`Gate::SUPPORTED`]. To add something to it, give that a
//! [`Feature`], and ask [`Gate::has`] before anything of it is stored or sent. Nodes hear of the
//! gate at different times, so each must read the new format before it writes it.
//!
//! Nodes report what they support when they are asked, not in their member records, which the first
//! release could not read then. Once the gate is open, states of an older format are not joined.

use serde::{Deserialize, Serialize};

use wire::Formats;

/// The format that a cluster uses. The greater one wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Gate {
    /// The format.
    pub format: u8,
    /// When [`Feature::Access`] was turned on, in milliseconds since the Unix epoch. 0 if the
    /// cluster started with it. Later formats keep this time.
    pub opened_ms: u64,
}

/// Something that older nodes would refuse or misunderstand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Access rules and the names of operators in the agreed state, encrypted cursors, and
    /// operation ids that belong to one bucket.
    Access,
    /// Buckets that are dropped, emptied or have defaults of their own.
    BucketChanges,
    /// Archives of old actors, summaries of event logs, and the cap on those logs.
    BoundedGrowth,
    /// Strong keys and leases.
    StrongKeys,
    /// Watches and backups, and the journals that they keep.
    Watches,
    /// The context of a trace in the requests between nodes.
    Traces,
    /// Roles with a region, and relays.
    Regions,
    /// Changes of buckets that are decided by ballots.
    BucketBallots,
    /// Keys that expire as a whole, strong ones too, and context tokens with a fingerprint.
    KeyExpiry,
    /// Limits on the sizes of buckets.
    SizeLimits,
    /// Reports of finished operations, and records that only the event log holds.
    FinishedOperations,
    /// Events and records that keep the number which an increment has returned.
    IncrementResults,
    /// Cursors of watches that say whether their copy has siblings.
    SiblingsInCursors,
    /// Strong keys that keep their time to live, or have more than a day. Lifetimes that note when
    /// they were opened. What nodes tell each other in order to sweep them, and to fold counters.
    LastingExpiry,
    /// Excerpts of maps, and requirements of writes.
    Excerpts,
    /// Several pages of a full sync in one reply.
    PageRuns,
    /// Reads that leave out expired rows and reset counters.
    AbridgedReads,
    /// The index of small buckets.
    BucketIndex,
    /// The verdicts of peers on a node that lags.
    LagReports,
    /// Default writes, and the other writes and requirements that documents need.
    Documents,
    /// Comparisons that say whether their vnode counts for reads, and whether their node lags.
    OwnFitness,
    /// Pulls that leave out the events of other keys.
    NarrowPulls,
    /// Context tokens that name the increments which their dots leave out.
    OmittedIncrements,
    /// Secondary indexes, whose entries an older node would not maintain.
    FieldIndexes,
    /// A digest of the agreed state that covers its format.
    FormatInDigest,
    /// Indexes that are not plain: named and compound ones, and those of decimals and times.
    IndexDefinitions,
}

impl Gate {
    /// The newest format of this version.
    pub const SUPPORTED: u8 = 8;
    /// The gate of a cluster that an earlier release has created.
    pub const CLOSED: Self = Self::of_format(Formats::UNREPORTED.in_use);

    /// The gate of a cluster that this release has created.
    pub const NEWEST: Self = Self::of_format(Self::SUPPORTED);

    /// Returns the gate of a cluster that was created in this format.
    #[must_use]
    pub const fn of_format(format: u8) -> Self {
        Self {
            format,
            opened_ms: 0,
        }
    }

    /// Returns this gate with the newest format turned on at `now_ms`.
    #[must_use]
    pub fn opened(self, now_ms: u64) -> Self {
        let has_access = self.has(Feature::Access);
        Self {
            format: Self::SUPPORTED,
            opened_ms: if has_access { self.opened_ms } else { now_ms },
        }
    }

    /// Returns whether a feature is turned on.
    #[must_use]
    pub fn has(self, feature: Feature) -> bool {
        let since = match feature {
            Feature::Access
            | Feature::BucketChanges
            | Feature::BoundedGrowth
            | Feature::StrongKeys
            | Feature::Watches
            | Feature::Traces
            | Feature::Regions => 3,
            Feature::BucketBallots
            | Feature::KeyExpiry
            | Feature::SizeLimits
            | Feature::FinishedOperations => 4,
            Feature::IncrementResults
            | Feature::SiblingsInCursors
            | Feature::LastingExpiry
            | Feature::Excerpts => 5,
            Feature::PageRuns
            | Feature::AbridgedReads
            | Feature::BucketIndex
            | Feature::LagReports => 6,
            Feature::Documents
            | Feature::OwnFitness
            | Feature::NarrowPulls
            | Feature::OmittedIncrements
            | Feature::FieldIndexes
            | Feature::FormatInDigest => 7,
            Feature::IndexDefinitions => 8,
        };
        self.format >= since
    }
}
