//! The crate `starling-protocol`, with the paths that its modules had in earlier releases.

pub use protocol::repair::{hints, scrub};
pub use protocol::{
    api, batch, cluster, control, coordinator, disk_space, event, health, keys, lifecycle, marks,
    messages, quorum, repair, replica, retries, shards, storage, time, vnode, vnode_manager,
};

#[doc(hidden)]
pub mod counters {
    pub use protocol::marks::in_maps;
}

#[doc(hidden)]
pub mod samples {
    pub use protocol::marks::fields;
    pub use protocol::marks::samples::*;
}

#[doc(hidden)]
pub mod anti_entropy {}

#[doc(hidden)]
pub mod transfer {}
