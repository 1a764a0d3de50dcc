//! A UDP relay in front of a fake node, which makes the node distant, paused or dead.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    is_paused: watch::Sender<bool>,
    task: AbortHandle,
}

/// One direction between a client's socket and the node.
#[derive(Clone)]
struct Path {
    delay: Duration,
    is_paused: watch::Receiver<bool>,
}

type Packets = mpsc::UnboundedSender<(Instant, Vec<u8>)>;

impl Relay {
    pub(crate) fn to(node: SocketAddr, round_trip: Duration) -> Self {
        let socket = bind();
        let address = socket.local_addr().expect("a loopback port is free");
        let (sender, is_paused) = watch::channel(false);
        let delay = round_trip / 2;
        Self {
            address,
            is_paused: sender,
            task: tokio::spawn(run(socket, node, Path { delay, is_paused })).abort_handle(),
        }
    }

    /// Holds all packets back, or lets them go on.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.is_paused.send_replace(is_paused);
    }

    /// Closes the port.
    pub(crate) fn kill(&self) {
        self.task.abort();
    }
}

async fn run(front: Arc<UdpSocket>, node: SocketAddr, path: Path) {
    let (mut tasks, mut clients) = (JoinSet::new(), BTreeMap::new());
    let mut buffer = vec![0; 1 << 16];
    while let Ok((length, client)) = front.recv_from(&mut buffer).await {
        let to_node = clients.entry(client).or_insert_with(|| {
            let back = bind();
            let to_client = path.clone().start(&mut tasks, Arc::clone(&front), client);
            let to_node = path.clone().start(&mut tasks, Arc::clone(&back), node);
            tasks.spawn(async move {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(length) = back.recv(&mut buffer).await {
                    to_client
                        .send((Instant::now(), buffer[..length].to_vec()))
                        .ok();
                }
            });
            to_node
        });
        to_node
            .send((Instant::now(), buffer[..length].to_vec()))
            .ok();
    }
}

impl Path {
    fn start(mut self, tasks: &mut JoinSet<()>, from: Arc<UdpSocket>, to: SocketAddr) -> Packets {
        let (sender, mut packets): (Packets, _) = mpsc::unbounded_channel();
        tasks.spawn(async move {
            while let Some((arrived, packet)) = packets.recv().await {
                if !self.delay.is_zero() {
                    sleep_until(arrived + self.delay).await;
                }
                self.is_paused.wait_for(|is_paused| !is_paused).await.ok();
                from.send_to(&packet, to).await.ok();
            }
        });
        sender
    }
}

fn bind() -> Arc<UdpSocket> {
    let socket =
        std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a loopback port is free");
    socket
        .set_nonblocking(true)
        .expect("a loopback port is free");
    Arc::new(UdpSocket::from_std(socket).expect("a loopback port is free"))
}
