//! Clusters and models in virtual time, with many seeds or much data. They need an optimised build.

mod archives;
mod bounded_counters;
mod exactly_once;
mod growth;
mod growth_limits;
mod health;
mod mutants;
mod over_quic;
mod quiet_vnodes;
mod seeds;
