//! `starling redis`: a front that speaks Redis's protocol, for sessions, limits, caches and locks.
//!
//! It is an ordinary client of the cluster, and keeps no data. A command, a `MULTI` and a script
//! all run alike: the front reads what they need of the key, runs them on that copy, and writes the
//! difference if that is unchanged. Otherwise it starts again. `SET` and `INCR` need no read.
//!
//! ```text
//!   server ──> connection ──> commands     which keys, and a pure function for each
//!                    └──────> store        a queue for each key, and the requests to nodes
//!                               └──> commit   decides what to read and write, without I/O
//!                                      └──> entry   the copy of a key, and its form in a bucket
//! ```

#![deny(clippy::expect_used)]
#![expect(
    clippy::missing_errors_doc,
    reason = "every error is a message for the user, and the caller only prints it"
)]

mod commands;
mod commit;
mod connection;
mod entry;
mod glob;
mod keyspace;
mod log;
mod metrics;
mod mutex;
pub mod resp;
mod server;
mod settings;
mod store;
pub mod transfer;

pub use commands::command_table;
pub use entry::{Contents, Pair, Record};
pub use keyspace::{DatabaseGeneration, Existing, Keyspace, check_limits, database_of};
pub use server::Server;
pub use settings::Settings;
