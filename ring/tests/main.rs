//! Models of whole clusters: gossip, and changes of the ring.

mod gossip;
mod regions;
mod ring_changes;
