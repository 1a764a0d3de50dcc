//! The commands that need the code of a node: they run one, set one up, check it, or serve beside
//! it.

pub(super) mod cert;
pub(super) mod config;
pub(super) mod demo;
pub(super) mod doctor;
mod exposure;
pub(super) mod gateway;
pub(super) mod init;
pub(super) mod local_node;
pub(super) mod redis;
pub(super) mod server;
pub(super) mod setup;
mod url;
pub(super) mod version;
