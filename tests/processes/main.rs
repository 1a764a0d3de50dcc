//! The product as users get it: real `starling` processes, and the manual that describes them.

mod access;
mod backups;
mod bad_input;
mod chaos;
mod cluster_basic;
mod cluster_kill_loop;
mod commands;
mod examples;
mod gateway;
mod import;
mod key_expiry;
mod membership;
mod platform;
mod real_data;
mod redis;
mod reference;
mod regions;
mod ring_under_load;
mod strong_keys;
mod upgrade;
mod watches;
