//! Tests of the client against fake nodes, over the real transport.

mod answers;
mod authority;
mod batches;
mod call_limit;
mod dead_nodes;
mod errors;
mod fake;
mod finds;
mod finished;
mod idempotency;
mod into_bytes;
mod keys;
mod kinds;
mod observer;
mod operation_age;
mod relay;
mod retries;
mod routing;
mod scan_kinds;
mod scans;
mod sessions;
mod slow_clock;
mod streams;
mod typed;
mod updates;
