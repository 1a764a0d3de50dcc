//! The connections of all nodes of a run, with their certificates, on one tokio runtime with paused
//! time.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use fastrand::Rng;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep_until};

use super::certificates::{NodeCertificate, certificate_of, id_of, number_of};
use super::network::{MemoryNetwork, address_of};
use protocol::cluster::Hello;
use protocol::messages::{PeerReply, PeerRequest};
use ring::Address;
use runtime::peer_transport::{PeerTransport, TransportEvent};
use simulator::sim::{LinkFaults, Wire, WireEvent, WireEventKind};
use transport::{AcceptConfig, Endpoint, EndpointConfig};

/// The connections of all nodes.
#[derive(Debug)]
pub(crate) struct Connections {
    // Must be dropped before the runtime, on which their tasks run.
    transports: Vec<Option<PeerTransport>>,
    network: MemoryNetwork,
    runtime: Runtime,
    /// The start of the run.
    began: Instant,
    /// Random numbers for processes that start.
    random: Rng,
    /// How often each link was established.
    linked: BTreeMap<(usize, usize), u32>,
    counts: BTreeMap<&'static str, u64>,
}

impl Connections {
    pub(crate) fn new(seed: u64, links: LinkFaults) -> Self {
        // The dialler takes the lengths of its pauses from the global generator.
        fastrand::seed(seed);
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without I/O can always be built");
        let began = runtime.block_on(async { Instant::now() });
        Self {
            transports: (0..links.nodes).map(|_| None).collect(),
            network: MemoryNetwork::new(seed, links),
            runtime,
            began,
            random: Rng::with_seed(seed),
            linked: BTreeMap::new(),
            counts: BTreeMap::new(),
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn instant(&self, time: u64) -> Instant {
        self.began + Duration::from_micros(time)
    }

    /// Converts an event of a connection for the simulator, and counts it.
    fn event_kind(&mut self, node: usize, event: TransportEvent) -> WireEventKind {
        match event {
            TransportEvent::Request {
                from,
                call,
                left,
                request,
                bytes,
            } => {
                self.measure(bytes);
                WireEventKind::Request {
                    from: number_of(from),
                    call,
                    left,
                    request,
                }
            }
            TransportEvent::Reply { call, reply } => {
                match &reply {
                    Some((_, bytes)) => self.measure(*bytes),
                    None => self.count("a call failed without a connection"),
                }
                let reply = reply.map(|(reply, _)| reply);
                WireEventKind::Reply { call, reply }
            }
            TransportEvent::Reachable { peer, is_up } => {
                let peer = number_of(peer);
                let times = self.linked.entry((node, peer)).or_default();
                *times += u32::from(is_up);
                match (is_up, *times) {
                    (false, _) => self.count("a connection was lost"),
                    (true, 1) => {}
                    (true, _) => self.count("a node reconnected"),
                }
                WireEventKind::Reachable { peer, is_up }
            }
        }
    }

    fn measure(&mut self, bytes: usize) {
        self.count("a message arrived");
        if bytes > self.network.max_bytes().min(ONE_PACKET) {
            self.count("a message took more than one packet");
        }
        if bytes > BULK {
            self.count("a message was sent on the bulk stream");
        }
    }
}

impl Wire for Connections {
    fn start(&mut self, node: usize) {
        let socket = Arc::new(self.network.open(node));
        let NodeCertificate { identity, roots } = certificate_of(node);
        let here = Hello {
            cluster: identity.principal().cluster,
            node: id_of(node),
            instance: self.random.u64(..),
        };
        let config = EndpointConfig {
            identity: Some(identity.clone()),
            roots: roots.clone(),
            accept: Some(AcceptConfig::default()),
            limits: PeerTransport::limits(),
        };
        let mut seed = [0; 32];
        self.random.fill(&mut seed);
        let _inside = self.runtime.enter();
        let endpoint = Endpoint::over(socket, seed, config).expect("valid certificates");
        let others = (0..self.transports.len()).filter(|&other| other != node);
        let peers = others.map(|other| {
            let address = Address::new(address_of(other).to_string());
            (id_of(other), address.expect("a valid address"))
        });
        self.transports[node] = Some(PeerTransport::start(endpoint, here, peers.collect()));
    }

    fn stop(&mut self, node: usize) {
        self.network.close(node);
        let _inside = self.runtime.enter();
        self.transports[node] = None;
    }

    fn pause(&mut self, node: usize, until: u64) {
        self.network.pause(node, self.instant(until));
    }

    fn cut(&mut self, from: usize, to: usize, is_cut: bool) {
        self.network.cut(from, to, is_cut);
    }

    fn heal(&mut self) {
        self.network.heal();
    }

    fn send_request(
        &mut self,
        from: usize,
        to: usize,
        call: u64,
        left: Duration,
        request: PeerRequest,
    ) {
        if let Some(transport) = &self.transports[from] {
            transport.call(id_of(to), call, left, request);
        }
    }

    fn send_reply(&mut self, node: usize, call: u64, reply: PeerReply) {
        if let Some(transport) = &mut self.transports[node] {
            transport.reply(call, reply);
        }
    }

    fn advance(&mut self, until: u64) -> Vec<WireEvent> {
        let until = self.instant(until);
        let transports = &mut self.transports;
        let (now, event) = self.runtime.block_on(async {
            let event = tokio::select! {
                biased;
                event = poll_fn(|context| poll_all(transports, context)) => event,
                () = sleep_until(until) => Vec::new(),
            };
            (Instant::now(), event)
        });
        let passed = now.duration_since(self.began).as_micros();
        let at = u64::try_from(passed).unwrap_or(u64::MAX);
        let arrived = event.into_iter().map(|(node, event)| WireEvent {
            at,
            node,
            kind: self.event_kind(node, event),
        });
        arrived.collect()
    }

    fn counts(&self) -> Vec<(&'static str, u64)> {
        let own = self.counts.iter().map(|(&what, &times)| (what, times));
        own.chain(self.network.counts()).collect()
    }
}

/// Returns the pending events of all nodes.
fn poll_all(
    transports: &mut [Option<PeerTransport>],
    context: &mut Context<'_>,
) -> Poll<Vec<(usize, TransportEvent)>> {
    let mut all = Vec::new();
    for (node, transport) in transports.iter_mut().enumerate() {
        let Some(transport) = transport else { continue };
        while let Poll::Ready(event) = transport.poll_next(context) {
            all.push((node, event));
        }
    }
    if all.is_empty() {
        Poll::Pending
    } else {
        Poll::Ready(all)
    }
}

/// The most bytes that a packet holds, whatever the path carries.
const ONE_PACKET: usize = 6_500;
/// Larger messages are sent on the bulk stream.
const BULK: usize = 64 * 1024;
