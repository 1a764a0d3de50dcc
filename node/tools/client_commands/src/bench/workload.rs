//! The workloads: which operations they run, and what data must exist before.

use clap::ValueEnum;

use super::distribution::Distribution;
use starling::Kind;
use views::bucket::BucketKind;

/// A kind of operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Workload {
    /// Write values. With --no-load, the first put of an existing key adds a sibling.
    Put,
    /// Replace values that exist, without contexts, in a bucket with `--siblings latest`.
    Overwrite,
    /// Read a value, and replace it if it is unchanged. A conflict repeats both steps.
    Update,
    /// Read values.
    Get,
    /// Read and write values.
    Mixed,
    /// Increment counters.
    Counter,
    /// Increment counters that expire after a minute, and return their values.
    RateLimit,
    /// Add elements to sets.
    #[value(alias = "set")]
    SetAdd,
    /// Remove elements from sets.
    SetRemove,
    /// Test whether sets contain an element; half of the tested ones are in the set.
    SetContains,
    /// Assign registers in maps.
    MapUpdate,
    /// Increment counters in maps.
    MapIncrement,
    /// Read single registers in maps.
    MapGet,
    /// Remove single registers from maps.
    MapRemove,
    /// Add elements to HyperLogLog sketches.
    HllAdd,
    /// Append items to lists. Each append first reads the last item.
    ListPush,
    /// Read pages of the values of a partition key, from a random sort key on.
    Scan,
    /// Work on a queue under a partition key: read the first jobs, or replace them with new ones.
    Queue,
    /// Read whole sets in pages.
    Members,
    /// Count whole sets in pages.
    Length,
    /// Estimate the size of sets.
    Estimate,
    /// Write strong keys.
    StrongPut,
    /// Read strong keys.
    StrongGet,
    /// Acquire leases, and release them.
    Lock,
    /// Watch every key, write values, and wait until the watch has shown each.
    Watch,
    /// Find single documents by a unique field. Declares an index of the field `bench-tag`.
    Find,
    /// Find the newest twenty open tickets of a team. Declares the compound index `bench-inbox`.
    FindPage,
    /// Read the documents of `find` by their keys.
    DocumentGet,
    /// Assign a new value to one field of documents.
    DocumentUpdate,
    /// Like `document-update`, with an index of that field.
    IndexedUpdate,
    /// Find twenty of --keys new documents by an index, mark them as done, and add as many. Each
    /// find and each write counts as one operation.
    FindQueue,
    /// Create typed, nested documents with 41 fields and 1 KB, each under a new key.
    OrderCreate,
    /// Read such documents.
    OrderGet,
    /// YCSB A: half reads, half updates. A record has ten fields of --value-size.
    YcsbA,
    /// YCSB B: 95 % reads, and updates.
    YcsbB,
    /// YCSB C: only reads.
    YcsbC,
    /// YCSB D: 95 % reads of the latest records, and inserts.
    YcsbD,
    /// YCSB E: 95 % scans of up to 100 records, and inserts.
    YcsbE,
    /// YCSB F: half reads, half reads followed by an update.
    YcsbF,
}

/// The pattern of YCSB's workloads.
macro_rules! ycsb {
    () => {
        Workload::YcsbA
            | Workload::YcsbB
            | Workload::YcsbC
            | Workload::YcsbD
            | Workload::YcsbE
            | Workload::YcsbF
    };
}
pub(super) use ycsb;

/// The pattern of the workloads on documents.
macro_rules! documents {
    () => {
        Workload::Find
            | Workload::FindPage
            | Workload::DocumentGet
            | Workload::DocumentUpdate
            | Workload::IndexedUpdate
            | Workload::FindQueue
    };
}
pub(super) use documents;

impl Workload {
    /// Returns the kind of bucket that the workload needs.
    pub(super) fn kind(self) -> BucketKind {
        BucketKind::Of(match self {
            Self::StrongPut | Self::StrongGet | Self::Lock => return BucketKind::Strong,
            Self::Put
            | Self::Overwrite
            | Self::Update
            | Self::Get
            | Self::Mixed
            | Self::Scan
            | Self::Queue
            | Self::Watch => Kind::Value,
            Self::Counter | Self::RateLimit => Kind::Counter,
            Self::SetAdd
            | Self::SetRemove
            | Self::SetContains
            | Self::Members
            | Self::Length
            | Self::Estimate => Kind::Set,
            Self::MapUpdate
            | Self::MapIncrement
            | Self::MapGet
            | Self::MapRemove
            | Self::OrderCreate
            | Self::OrderGet
            | ycsb!()
            | documents!() => Kind::Map,
            Self::HllAdd => Kind::Sketch,
            Self::ListPush => Kind::List,
        })
    }

    /// Returns the names of the operations in the report.
    pub(super) fn names(self) -> OperationNames {
        let (read, write) = match self {
            Self::Put
            | Self::Overwrite
            | Self::Get
            | Self::Mixed
            | Self::StrongPut
            | Self::StrongGet => ("get", "put"),
            Self::Find | Self::FindPage | Self::FindQueue => ("find", "write"),
            Self::Update | Self::DocumentGet | Self::DocumentUpdate | Self::IndexedUpdate => {
                ("get", "update")
            }
            Self::OrderCreate | Self::OrderGet => ("get", "create"),
            Self::Lock => ("holder", "lock"),
            Self::Watch => ("get", "watch"),
            Self::Counter | Self::RateLimit | Self::MapIncrement => ("read", "incr"),
            Self::SetAdd | Self::SetContains => ("contains", "sadd"),
            Self::SetRemove => ("contains", "srem"),
            Self::MapUpdate | Self::MapGet => ("read", "set"),
            Self::MapRemove => ("read", "remove"),
            Self::HllAdd => ("read", "add"),
            Self::ListPush => ("read", "push"),
            Self::Scan => ("page", "put"),
            Self::Queue => ("page", "work"),
            Self::Members => ("members", "sadd"),
            Self::Length => ("length", "sadd"),
            Self::Estimate => ("estimate", "sadd"),
            Self::YcsbA | Self::YcsbB | Self::YcsbC => ("read", "update"),
            Self::YcsbD => ("read", "insert"),
            Self::YcsbE => ("scan", "insert"),
            Self::YcsbF => ("read", "modify"),
        };
        OperationNames { read, write }
    }

    /// Whether the next operation is a read. In a mix, `percentile` is random, and `reads` percent
    /// are reads.
    pub(super) fn is_read(self, percentile: u8, reads: u8) -> bool {
        match self {
            Self::Get
            | Self::SetContains
            | Self::MapGet
            | Self::Scan
            | Self::Members
            | Self::Length
            | Self::Estimate
            | Self::YcsbC
            | Self::Find
            | Self::FindPage
            | Self::DocumentGet
            | Self::OrderGet
            | Self::StrongGet => true,
            Self::YcsbA | Self::YcsbF => percentile < 50,
            Self::YcsbB | Self::YcsbD | Self::YcsbE => percentile < 95,
            Self::Mixed | Self::Queue => percentile < reads,
            Self::Put
            | Self::Overwrite
            | Self::Update
            | Self::Counter
            | Self::RateLimit
            | Self::SetAdd
            | Self::SetRemove
            | Self::MapUpdate
            | Self::MapIncrement
            | Self::MapRemove
            | Self::HllAdd
            | Self::ListPush
            | Self::StrongPut
            | Self::Watch
            | Self::DocumentUpdate
            | Self::IndexedUpdate
            | Self::FindQueue
            | Self::OrderCreate
            | Self::Lock => false,
        }
    }

    /// Returns the elements, fields or sort keys that each key has.
    pub(super) fn elements(self, requested: Option<u64>) -> KeyElements {
        let preloaded = |count| KeyElements {
            count,
            is_preloaded: true,
        };
        match self {
            Self::SetRemove
            | Self::SetContains
            | Self::MapGet
            | Self::MapRemove
            | Self::Scan
            | Self::Queue
            | Self::Members
            | Self::Length
            | Self::Estimate => preloaded(requested.unwrap_or(DEFAULT_PRELOADED)),
            Self::SetAdd | Self::MapUpdate | Self::MapIncrement => match requested {
                Some(count) => preloaded(count),
                None => KeyElements {
                    count: DEFAULT_ADDED,
                    is_preloaded: false,
                },
            },
            Self::Put
            | Self::Overwrite
            | Self::Update
            | Self::Get
            | Self::Mixed
            | Self::Counter
            | Self::RateLimit
            | Self::HllAdd
            | Self::ListPush
            | Self::StrongPut
            | Self::StrongGet
            | Self::Watch
            | ycsb!()
            | documents!()
            | Self::OrderCreate
            | Self::OrderGet
            | Self::Lock => KeyElements::default(),
        }
    }

    /// Whether all workers use all keys. Otherwise each worker has its own.
    pub(super) fn shares_keys(self) -> bool {
        self.is_ycsb() || self.elements(None) != KeyElements::default()
    }

    /// Whether concurrent writers of a key leave siblings.
    pub(super) fn leaves_siblings(self) -> bool {
        matches!(self, Self::Put | Self::Mixed | Self::Watch)
    }

    /// Whether every key must be written before the measurement.
    pub(super) fn loads_keys(self) -> bool {
        matches!(
            self,
            Self::Overwrite
                | Self::Update
                | Self::Get
                | Self::Mixed
                | Self::StrongGet
                | Self::OrderGet
                | ycsb!()
                | documents!()
        )
    }

    /// Whether the bucket needs an index. `document-get` shares the documents of `find`.
    pub(super) fn has_index(self) -> bool {
        matches!(self, documents!()) && self != Self::DocumentUpdate
    }

    pub(super) fn is_ycsb(self) -> bool {
        matches!(self, ycsb!())
    }

    /// Returns how keys are chosen by default.
    pub(super) fn distribution(self) -> Distribution {
        match self {
            Self::YcsbD => Distribution::Latest,
            _ if self.is_ycsb() => Distribution::Zipf,
            _ => Distribution::Uniform,
        }
    }

    /// Returns the name on the command line.
    pub(super) fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

/// The names of a workload's operations in the report.
#[derive(Debug, Clone, Copy)]
pub(super) struct OperationNames {
    pub(super) read: &'static str,
    pub(super) write: &'static str,
}

/// The elements, fields or sort keys of each key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct KeyElements {
    /// How many there are; 0 if the keys have single values.
    pub(super) count: u64,
    /// Whether they are written before the measurement.
    pub(super) is_preloaded: bool,
}

/// Elements that each key has, unless --elements says otherwise.
const DEFAULT_PRELOADED: u64 = 100_000;
/// Different elements that are added, if none are preloaded.
const DEFAULT_ADDED: u64 = 1_000;
