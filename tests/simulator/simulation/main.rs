//! Whole clusters in virtual time, one seed after the other.

mod full_stack;
mod long_life;
mod mutants;
mod over_quic;
mod regions;
mod ring_changes;
mod stable_ring;
mod strong_keys;
mod watchers;
