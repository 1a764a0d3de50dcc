//! The ports of the demo's nodes: chosen once, and reserved until the node binds them itself.
//!
//! Nothing holds the ports of a stopped node, and it needs the same ones when it restarts. So they
//! are chosen below the range from which the kernel assigns ports to other programs.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;

use anyhow::{Context, bail};

use runtime::config::ListenSection;

/// Both ports of a node. No other process can bind them while this exists.
#[derive(Debug)]
pub(super) struct ReservedPorts {
    _quic: UdpSocket,
    _http: TcpListener,
    address: SocketAddr,
}

impl ReservedPorts {
    /// Chooses a random port number that is free on loopback for both UDP and TCP.
    pub(super) fn choose() -> anyhow::Result<Self> {
        for _ in 0..ATTEMPTS {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, fastrand::u16(PORTS)));
            if let Ok(ports) = Self::bind(address, address) {
                return Ok(ports);
            }
        }
        bail!(
            "no port of 127.0.0.1 from {} to {} is free for UDP and TCP; nothing was started",
            PORTS.start,
            PORTS.end
        )
    }

    /// Reserves the ports of a configuration.
    pub(super) fn reserve(listen: &ListenSection) -> anyhow::Result<Self> {
        Self::bind(listen.quic, listen.http).with_context(|| {
            let quic = listen.quic;
            let http = listen.http;
            format!(
                "another process uses the node's address {quic} (UDP) or {http} (TCP); the node \
                 was not started: stop that process, or use the demo that already runs in this \
                 directory"
            )
        })
    }

    /// Returns the address where the node will listen, for both QUIC and HTTP.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    fn bind(quic: SocketAddr, http: SocketAddr) -> io::Result<Self> {
        Ok(Self {
            _quic: UdpSocket::bind(quic)?,
            _http: TcpListener::bind(http)?,
            address: quic,
        })
    }
}

const PORTS: Range<u16> = 20_000..32_000;
const ATTEMPTS: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::{ListenSection, ReservedPorts};

    #[test]
    fn a_reserved_port_is_free_again_after_the_reservation() {
        let ports = ReservedPorts::choose().unwrap();
        let listen = ListenSection {
            quic: ports.address(),
            http: ports.address(),
            ..ListenSection::default()
        };
        let refused = ReservedPorts::reserve(&listen).unwrap_err().to_string();
        assert!(refused.contains(&listen.quic.to_string()), "{refused}");
        drop(ports);
        ReservedPorts::reserve(&listen).unwrap();
    }
}
