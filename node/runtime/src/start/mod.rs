//! Starts and stops a node: opens its files and ports, and assembles its threads.

mod assemble;
mod auto_init;
mod certificates;
mod check;
mod error;
mod init;
mod node;
mod older_members;
mod open;

pub use check::{Checked, check};
pub use error::StartError;
pub use init::{InitAnswer, InitError, InitReport, access_advice, send_init};
pub use node::{Node, Paused, StopError, Stopper};
pub use open::FILES_NEEDED;
