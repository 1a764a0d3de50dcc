//! Tests of the transport over loopback: calls, admission, limits, invalid bytes and lost
//! peers.

mod acceptors;
mod admission;
mod calls;
mod datagrams;
mod garbage;
mod limits;
mod long_links;
mod lost_peers;
mod names;
mod support;
mod trust;
