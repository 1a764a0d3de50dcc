//! Each feature on real `starling` processes. `make test` runs these tests with an unoptimised
//! build, and they need neither root nor an outside program.

mod access;
mod backups;
mod bulk_jobs;
mod documents;
mod fronts;
mod import;
mod indexes;
mod key_expiry;
mod many_keys;
mod merges;
mod pages;
mod partitions;
mod regions;
mod seed_regions;
mod services;
mod strong_keys;
mod updates;
mod watches;
