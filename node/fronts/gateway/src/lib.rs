//! `starling gateway`: an HTTP API for other languages, and a dashboard.
//!
//! It is an ordinary client of the cluster, and keeps nothing but a few minutes of figures. So
//! any gateway with the same passwords can take any request.
//!
//! ```text
//!   server ──> guard ──> api        /v1, for programs with a password
//!                   └──> dashboard  pages, for browsers with a session
//! ```

#![deny(clippy::expect_used)]
#![expect(
    clippy::missing_errors_doc,
    reason = "every error is a message for the user, and the caller only prints it"
)]

mod api;
mod dashboard;
mod forms;
mod guard;
mod monitor;
mod problem;
mod rights;
mod secrets;
mod server;
mod state;
mod tls;
mod trace;

pub use secrets::new_secret;
pub use server::Server;
pub use state::{Control, Demo, Pressed, Settings};
pub use tls::TlsFiles;
pub use trace::Propagation;
