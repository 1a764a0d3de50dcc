//! Tests of a long link that loses packets although it is not congested.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::net::UdpSocket;

use crate::transport::support::{Authority, client, connect, loopback, serve, server_config};
use starling::transport::{ClientAuth, Limits};

/// A relay between one client and a node.
struct Link {
    client_side: Arc<UdpSocket>,
    node_side: Arc<UdpSocket>,
}

impl Link {
    async fn to(node: SocketAddr) -> Self {
        let bind = || UdpSocket::bind(loopback());
        let node_side = bind().await.expect("a free port");
        node_side.connect(node).await.expect("an address");
        Self {
            client_side: Arc::new(bind().await.expect("a free port")),
            node_side: Arc::new(node_side),
        }
    }

    fn address(&self) -> SocketAddr {
        self.client_side.local_addr().expect("bound")
    }

    /// Forwards each packet after half of the round trip, and loses some.
    async fn run(self) {
        let mut client = None;
        let mut out = [0; LARGEST + 1];
        let mut back = [0; LARGEST + 1];
        for count in 1_u64.. {
            let (packet, to) = tokio::select! {
                received = self.client_side.recv_from(&mut out) => {
                    let (length, from) = received.expect("a packet");
                    client = Some(from);
                    (out[..length].to_vec(), None)
                }
                received = self.node_side.recv(&mut back) => {
                    (back[..received.expect("a packet")].to_vec(), client)
                }
            };
            if packet.len() > LARGEST || count % LOST_OF == 0 {
                continue;
            }
            let socket = Arc::clone(match to {
                Some(_) => &self.client_side,
                None => &self.node_side,
            });
            tokio::spawn(async move {
                tokio::time::sleep(ROUND_TRIP / 2).await;
                // Packets that cannot be sent are lost, too.
                match to {
                    Some(client) => drop(socket.send_to(&packet, client).await),
                    None => drop(socket.send(&packet).await),
                }
            });
        }
    }
}

#[tokio::test]
async fn losses_on_a_long_link_do_not_slow_a_transfer_down() {
    let authority = Authority::new();
    let config = server_config(&authority, Limits::default());
    let (_node, address) = serve(config, ClientAuth::Required, |incoming| {
        incoming.reply.send(Bytes::new());
    });
    let link = Link::to(address).await;
    let address = link.address();
    tokio::spawn(link.run());
    let endpoint = client(&authority, Limits::default());
    let connection = connect(&endpoint, address).await;
    // The window shrinks for a moment whenever the round trip is measured, so the largest counts.
    let mut window = 0;
    for _ in 0..4 {
        let body = Bytes::from(vec![7; 500_000]);
        let reply = connection.call(body, Duration::from_secs(60)).await;
        assert_eq!(reply, Ok(Bytes::new()));
        window = window.max(connection.stats().congestion_window);
    }
    // If each loss counted as congestion, it would be some ten packets.
    assert!(window > 60 * LARGEST as u64, "{window} bytes");
}

const ROUND_TRIP: Duration = Duration::from_millis(40);
/// 3 % of all packets.
const LOST_OF: u64 = 33;
/// The payload of a packet in an Ethernet frame.
const LARGEST: usize = 1_472;
