//! An in-memory network: UDP sockets whose packets are lost, duplicated, delayed and cut off.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fastrand::Rng;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::time::{Instant, Sleep, sleep_until};

use simulator::sim::LinkFaults;

/// All sockets and the packets in transit. Clones share the same network.
#[derive(Debug, Clone)]
pub(crate) struct MemoryNetwork {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    random: Rng,
    links: LinkFaults,
    /// The largest packet that a path carries (its MTU, without headers).
    max_bytes: usize,
    cuts: BTreeSet<(usize, usize)>,
    inboxes: Vec<Inbox>,
    /// The number of the next packet. Packets with equal arrival times keep their order.
    next: u64,
    counts: BTreeMap<&'static str, u64>,
}

/// The receiving side of a node's socket.
#[derive(Debug, Default)]
struct Inbox {
    /// The number of times the socket was opened or closed. It is open if this is odd.
    epoch: u32,
    arriving: BTreeMap<(Instant, u64), Packet>,
    paused_until: Option<Instant>,
    reader: Option<Waker>,
}

#[derive(Clone)]
struct Packet {
    from: usize,
    bytes: Vec<u8>,
}

impl fmt::Debug for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes from {}", self.bytes.len(), self.from)
    }
}

impl MemoryNetwork {
    pub(crate) fn new(seed: u64, links: LinkFaults) -> Self {
        let mut random = Rng::with_seed(seed);
        let max_bytes = if random.bool() { ETHERNET } else { LOOPBACK };
        let state = State {
            random,
            links,
            max_bytes,
            cuts: BTreeSet::new(),
            inboxes: (0..links.nodes).map(|_| Inbox::default()).collect(),
            next: 0,
            counts: BTreeMap::new(),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Opens a node's socket.
    pub(crate) fn open(&self, node: usize) -> Socket {
        let mut state = self.lock();
        state.inboxes[node].epoch += 1;
        let epoch = state.inboxes[node].epoch;
        drop(state);
        Socket {
            network: self.clone(),
            node,
            epoch,
            alarm: Mutex::default(),
        }
    }

    /// Closes a node's socket. Packets from and to it are dropped.
    pub(crate) fn close(&self, node: usize) {
        let inbox = &mut self.lock().inboxes[node];
        let epoch = inbox.epoch + 1;
        *inbox = Inbox {
            epoch,
            ..Inbox::default()
        };
    }

    /// Pauses a node: until then it neither sends nor reads. Arriving packets wait.
    pub(crate) fn pause(&self, node: usize, until: Instant) {
        self.lock().inboxes[node].paused_until = Some(until);
    }

    pub(crate) fn cut(&self, from: usize, to: usize, is_cut: bool) {
        let cuts = &mut self.lock().cuts;
        if is_cut {
            cuts.insert((from, to));
        } else {
            cuts.remove(&(from, to));
        }
    }

    /// Ends all loss, duplication and cuts, and limits the delay.
    pub(crate) fn heal(&self) {
        let mut state = self.lock();
        state.cuts.clear();
        state.links = LinkFaults {
            loss: 0,
            duplicates: 0,
            delay: HEALED_DELAY,
            ..state.links
        };
    }

    /// Returns the size of the largest packet that a path carries.
    pub(crate) fn max_bytes(&self) -> usize {
        self.lock().max_bytes
    }

    pub(crate) fn counts(&self) -> Vec<(&'static str, u64)> {
        let counts = &self.lock().counts;
        counts.iter().map(|(&what, &times)| (what, times)).collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn send(&mut self, to: usize, packet: Packet) {
        self.count("a packet was sent");
        if packet.bytes.len() > self.max_bytes {
            return self.count("a packet was too large for the path");
        }
        if self.cuts.contains(&(packet.from, to)) {
            return self.count("a packet was dropped by a cut");
        }
        if self.random.u64(0..1_000) < self.links.loss {
            return self.count("a packet was lost");
        }
        if self.random.u64(0..1_000) < self.links.duplicates {
            self.count("a packet was duplicated");
            self.deliver(to, packet.clone());
        }
        self.deliver(to, packet);
    }

    /// Schedules the arrival of a packet, with a short delay for most packets.
    fn deliver(&mut self, to: usize, packet: Packet) {
        let most = self.links.delay;
        let most = if self.random.f64() < 0.7 {
            most / 8
        } else {
            most
        };
        let delay = MIN_DELAY + self.random.u64(0..=most);
        let at = Instant::now() + Duration::from_micros(delay);
        let key = (at, self.next);
        self.next += 1;
        let inbox = &mut self.inboxes[to];
        if inbox.epoch.is_multiple_of(2) || inbox.arriving.len() >= MAX_ARRIVING {
            return;
        }
        let overtakes = inbox
            .arriving
            .range(key..)
            .any(|(_, other)| other.from == packet.from);
        inbox.arriving.insert(key, packet);
        if let Some(reader) = inbox.reader.take() {
            reader.wake();
        }
        if overtakes {
            self.count("a packet overtook another");
        }
    }
}

/// A node's socket.
#[derive(Debug)]
pub(crate) struct Socket {
    network: MemoryNetwork,
    node: usize,
    epoch: u32,
    /// Wakes the reader when the next packet arrives.
    alarm: Mutex<Option<Pin<Box<Sleep>>>>,
}

impl Socket {
    /// Returns the receiving side if this socket is still open.
    fn inbox<'a>(&self, state: &'a mut State) -> Option<&'a mut Inbox> {
        let inbox = &mut state.inboxes[self.node];
        (inbox.epoch == self.epoch).then_some(inbox)
    }

    /// Returns `Ready` once `at` has passed.
    fn wait(&self, at: Instant, context: &mut Context<'_>) -> Poll<()> {
        let mut alarm = self.alarm.lock().unwrap_or_else(PoisonError::into_inner);
        let alarm = alarm.get_or_insert_with(|| Box::pin(sleep_until(at)));
        alarm.as_mut().reset(at);
        alarm.as_mut().poll(context)
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let mut state = self.network.lock();
        let Some(inbox) = self.inbox(&mut state) else {
            return Ok(());
        };
        let is_still = inbox
            .paused_until
            .is_some_and(|until| until > Instant::now());
        if let (false, Some(to)) = (is_still, node_at(transmit.destination)) {
            let packet = Packet {
                from: self.node,
                bytes: transmit.contents.to_vec(),
            };
            state.send(to, packet);
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut state = self.network.lock();
            let Some(inbox) = self.inbox(&mut state) else {
                return Poll::Pending;
            };
            let next = inbox.arriving.first_key_value();
            let at = next.map(|(&(at, _), _)| at.max(inbox.paused_until.unwrap_or(at)));
            let Some(at) = at else {
                inbox.reader = Some(context.waker().clone());
                return Poll::Pending;
            };
            if at <= Instant::now() {
                return Poll::Ready(Ok(take(inbox, buffers, meta)));
            }
            inbox.reader = Some(context.waker().clone());
            drop(state);
            if self.wait(at, context).is_pending() {
                return Poll::Pending;
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(address_of(self.node))
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

/// Copies the packets that have arrived into the buffers.
fn take(inbox: &mut Inbox, buffers: &mut [IoSliceMut<'_>], meta: &mut [RecvMeta]) -> usize {
    let now = Instant::now();
    let mut taken = 0;
    for (buffer, meta) in buffers.iter_mut().zip(meta) {
        let Some(entry) = inbox.arriving.first_entry() else {
            break;
        };
        if entry.key().0 > now {
            break;
        }
        let packet = entry.remove();
        let len = packet.bytes.len().min(buffer.len());
        buffer[..len].copy_from_slice(&packet.bytes[..len]);
        *meta = RecvMeta {
            addr: address_of(packet.from),
            len,
            stride: len,
            ..RecvMeta::default()
        };
        taken += 1;
    }
    taken
}

/// Sending never blocks.
#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Returns the address of a node.
pub(crate) fn address_of(node: usize) -> SocketAddr {
    let last = u8::try_from(node + 1).expect("there are few nodes");
    SocketAddr::from((Ipv4Addr::new(10, 0, 0, last), 7401))
}

fn node_at(address: SocketAddr) -> Option<usize> {
    match address.ip() {
        IpAddr::V4(ip) => usize::from(ip.octets()[3]).checked_sub(1),
        IpAddr::V6(_) => None,
    }
}

/// The shortest delay of a packet, in microseconds.
const MIN_DELAY: u64 = 200;
/// The longest delay after all faults are healed, in microseconds.
const HEALED_DELAY: u64 = 2_000;
/// The size of a socket's receive buffer, in packets.
const MAX_ARRIVING: usize = 2_000;
/// The largest UDP payloads on Ethernet and on a loopback device.
const ETHERNET: usize = 1_472;
const LOOPBACK: usize = 65_507;
