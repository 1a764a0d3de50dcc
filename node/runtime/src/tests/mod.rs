//! Tests of whole nodes in one process, over real sockets. They are few, because they are slow:
//! most tests of the state machines are next to them and in the simulator.

mod bad_input;
mod cluster;
mod committer;
mod disk;
mod harness;
mod shards;
mod start;
mod views;
