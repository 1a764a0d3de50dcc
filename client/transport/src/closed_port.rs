//! Finds out whether any process has a UDP port open.
//!
//! A machine answers a packet for a closed port with ICMP, but only a connected socket learns of
//! that, and QUIC's is not connected. ICMP is not authenticated, and machines and firewalls drop or
//! limit it. So a refusal is only a hint, and its absence means nothing.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::UdpSocket;

/// Sends one byte, which QUIC ignores, and returns `true` when the port has refused it. Does not
/// return while the port is open, or if the refusal is lost.
pub async fn is_port_closed(address: SocketAddr) -> bool {
    let answer = knock(address).await;
    answer.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

async fn knock(address: SocketAddr) -> io::Result<usize> {
    let any = match address {
        SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(address).await?;
    socket.send(&[0]).await?;
    socket.recv(&mut [0]).await
}
