//! Lets a command on the machine of a node reach the cluster without any option.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::Context;

use super::config::ConfigPath;
use client_commands::connect::GlobalOptions;
use runtime::config::Config;

/// Takes the nodes and certificates that the options lack from the node on this machine.
pub(crate) fn complete(global: &GlobalOptions) -> anyhow::Result<GlobalOptions> {
    let file = ConfigPath::default();
    let has_url = global.seeds.iter().any(|seed| seed.contains('?'));
    if has_url || global.names_certificates() || !file.exists() {
        return Ok(global.clone());
    }
    let (config, _) = file.load().context(NO_CONFIGURATION)?;
    let mut options = as_node(global, &config);
    match global.seeds.is_empty() {
        // The others answer while this node is down.
        true => options
            .seeds
            .extend(config.node.seeds.iter().map(ToString::to_string)),
        false => options.seeds.clone_from(&global.seeds),
    }
    Ok(options)
}

/// Returns the options of a client of this node, with the node's certificate.
pub(super) fn as_node(global: &GlobalOptions, config: &Config) -> GlobalOptions {
    GlobalOptions {
        seeds: vec![reachable(config.listen.quic).to_string()],
        ca: Some(config.tls.ca.clone()),
        cert: Some(config.tls.cert.clone()),
        key: Some(config.tls.key.clone()),
        ..global.clone()
    }
}

/// Returns where this machine reaches one of its own sockets.
pub(super) fn reachable(listening: SocketAddr) -> SocketAddr {
    match listening {
        _ if !listening.ip().is_unspecified() => listening,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, listening.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, listening.port()).into(),
    }
}

const NO_CONFIGURATION: &str = "nothing was sent: set STARLING_URL, or use sudo to connect as the \
                                node on this machine";
