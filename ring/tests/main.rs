//! Models of whole clusters: gossip, and changes of the ring.

mod gossip;
mod ring_changes;
