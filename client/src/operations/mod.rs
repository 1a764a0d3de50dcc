//! Operations on a target. Each is a builder of options that sends requests when awaited.

mod batch;
mod bulk;
mod edits;
mod filters;
mod length;
mod map_edits;
mod multi_get;
mod options;
mod pager;
mod read;
pub(crate) mod rounds;
mod scan;
mod send;
mod slices;
mod ttl;
mod update;
mod write;

pub use batch::{Batch, BatchEdits, BatchItem};
pub use bulk::{Bulk, BulkReport};
pub use edits::{
    CounterEdits, FlagEdits, ListEdits, NumberEdits, RegisterEdits, SetEdits, SketchEdits,
    ValueEdits,
};
pub use length::Length;
pub use map_edits::MapEdits;
pub(crate) use multi_get::DEFAULT_CONCURRENCY;
pub use multi_get::{MultiGet, MultiGetItem};
pub use pager::{Demand, Entry, Pager, Paging, Source};
pub use read::Query;
pub use rounds::Updated;
pub use scan::{Scan, ScanSource};
pub use update::Update;
pub use write::{Adding, Elements, Plain, Write};

pub(crate) use edits::{EditTarget, insertion};
pub(crate) use filters::Predicate;
pub(crate) use length::estimated_length;
pub(crate) use options::{quorum_and_ttl_options, read_options, sloppy_options, write_options};
pub(crate) use pager::paging_in;
pub(crate) use send::{Condition, Draft, WriteOptions};
pub(crate) use ttl::{Ttl, ttl_ms};
pub(crate) use write::{ListEnd, buffer, buffers, find_end};
