//! The inputs of a vnode that change while the node runs, unlike the fixed
//! [`Limits`](super::Limits).

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::base::certainty::Certainty;
use crate::base::disk_space::Room;
use crate::base::field_index::FieldIndex;
use ring::BucketId;

/// The state of the node and of the cluster that the work of a vnode depends on.
#[derive(Debug, Clone)]
pub struct Conditions {
    /// The free disk space, which decides which writes are accepted. Default [`Room::Ample`].
    pub room: Room,
    /// Reads and catch-ups may fetch rows into the reserve, and still leave room for deletes.
    /// Default true.
    pub has_room_for_reads: bool,
    /// How far the time can be relied on. Default [`Certainty::Agreed`].
    pub certainty: Certainty,
    /// Other settings that the cluster has agreed on.
    pub policies: Arc<Policies>,
    /// The shard is below its limit of deferred records. Default true.
    pub may_defer_records: bool,
    /// How many expired records a vnode keeps, because an absent node may hold other attempts of
    /// their operations. Default 0.
    pub spare_records: u64,
}

/// The parts of the agreed state that housekeeping depends on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policies {
    /// When an upgrade has replaced consents by intents; 0 in a cluster that has never used them.
    /// `None` until then.
    pub intents_since_ms: Option<u64>,
    /// The format that the cluster has turned on; 0 until the agreed state is known.
    pub format: u8,
    /// An operator has paused the change of the ring.
    pub is_ring_paused: bool,
    /// The buckets that show only the latest of concurrent values.
    pub latest_buckets: BTreeSet<BucketId>,
    /// The secondary indexes, each behind its list of lacking documents. `None` until the agreed
    /// state is known.
    pub indexes: Option<Vec<FieldIndex>>,
}

impl Default for Conditions {
    fn default() -> Self {
        Self {
            room: Room::Ample,
            has_room_for_reads: true,
            certainty: Certainty::Agreed,
            policies: Arc::default(),
            may_defer_records: true,
            spare_records: 0,
        }
    }
}
