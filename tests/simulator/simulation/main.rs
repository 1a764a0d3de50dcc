//! Whole clusters in virtual time, one seed after the other.

mod mutants;
mod over_quic;
mod seeds;
