//! Reserves ports for nodes, also against other test processes.
//!
//! A node keeps its port while it is down, when no socket holds it. So ports are taken from below
//! the kernel's ephemeral range, and an abstract Unix socket marks each port as reserved. Unlike a
//! lock file, such a socket has no owner or permissions, so the tests of all users respect it.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self as unix, UnixDatagram};

use anyhow::bail;

/// A port that is free for UDP and TCP. It is reserved until this value is dropped.
#[derive(Debug)]
pub struct Port {
    address: SocketAddr,
    _lock: Option<UnixDatagram>,
}

impl Port {
    /// Reserves a port of 127.0.0.1.
    ///
    /// # Errors
    /// If no free port is found.
    pub fn reserve() -> anyhow::Result<Self> {
        Self::reserve_at(Ipv4Addr::LOCALHOST.into())
    }

    /// Reserves a port of the given address.
    ///
    /// # Errors
    /// As for [`Port::reserve`].
    pub fn reserve_at(ip: IpAddr) -> anyhow::Result<Self> {
        let end = first_ephemeral().clamp(FIRST + 1, END);
        for _ in 0..ATTEMPTS {
            let number = fastrand::u16(FIRST..end);
            let name = unix::SocketAddr::from_abstract_name(format!("starling-test-{number}"))?;
            let address = SocketAddr::new(ip, number);
            if let Ok(lock) = UnixDatagram::bind_addr(&name)
                && is_free(address)
            {
                return Ok(Self {
                    address,
                    _lock: Some(lock),
                });
            }
        }
        bail!("found no free port between {FIRST} and {end}")
    }

    /// Returns a port of an address that no other process uses, so that it needs no lock.
    pub fn unshared(address: SocketAddr) -> Self {
        Self {
            address,
            _lock: None,
        }
    }

    /// Returns the address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

fn is_free(address: SocketAddr) -> bool {
    UdpSocket::bind(address).is_ok() && TcpListener::bind(address).is_ok()
}

/// Returns the first port of the kernel's ephemeral range, or the usual one if it is unknown.
fn first_ephemeral() -> u16 {
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let first = range.split_whitespace().next();
    first.and_then(|first| first.parse().ok()).unwrap_or(32_768)
}

const FIRST: u16 = 12_000;
/// `starling demo` takes ports from here on, and does not reserve them.
const END: u16 = 20_000;
const ATTEMPTS: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::Port;

    #[test]
    fn reserved_ports_are_distinct() {
        let ports: Vec<Port> = (0..20).map(|_| Port::reserve().expect("a port")).collect();
        let mut numbers: Vec<u16> = ports.iter().map(|port| port.address.port()).collect();
        numbers.sort_unstable();
        numbers.dedup();
        assert_eq!(numbers.len(), ports.len());
    }
}
