//! The product as users get it: real `starling` processes, and the manual that describes them.
//! These tests need an optimised build, root or outside programs, so `make test-all` runs them.

mod backups;
mod bad_input;
mod chaos;
mod cluster_basic;
mod cluster_kill_loop;
mod commands;
mod examples;
mod gateway;
mod membership;
mod node_down;
mod platform;
mod real_data;
mod redis;
mod reference;
mod ring_under_load;
mod upgrade;
