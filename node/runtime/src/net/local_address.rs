//! The address of a node that listens on all interfaces, and was not told how others reach it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use ring::Address;
use transport::Endpoint;

/// Returns the endpoint's address on the interface that leads to a peer. Sends nothing: connecting
/// a UDP socket only chooses the route.
pub(crate) fn local_address(endpoint: &Endpoint, peer: SocketAddr) -> Option<Address> {
    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
    let any: IpAddr = match peer {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(peer).ok()?;
    let mut address = socket.local_addr().ok()?;
    address.set_port(endpoint.local_addr().ok()?.port());
    Address::new(address.to_string()).ok()
}
