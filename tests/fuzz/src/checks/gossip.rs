//! Gossip: a node of a small cluster receives a sequence of messages while time passes.
//!
//! ```text
//!   for each message: u8 sender | u8 tenths of a second, modulo 16 | varint length | message
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use crdt::codec::{Decoder, Encoder};
use ring::change::Stage;
use ring::gossip::{Delivery, Gossip, GossipConfig, GossipError, MAX_DATAGRAM, MAX_PAGE};
use ring::{
    Address, ClusterId, Incarnation, Load, Member, MemberMap, MemberName, MemberState, NodeId, Zone,
};

/// A refused message changes no record. Whatever the node accepts, it can store and send on.
pub fn check(input: &[u8]) {
    let mut node = start(1);
    let mut peer = start(2);
    let mut now = Duration::ZERO;
    let mut decoder = Decoder::new(input);
    while now < MAX_TIME
        && let (Ok(from), Ok(tenths)) = (decoder.u8("sender"), decoder.u8("wait"))
        && let Ok(message) = decoder.bytes("message")
    {
        let before = node.members().clone();
        if node
            .handle_message(now, NodeId(from.into()), message)
            .is_err()
        {
            assert_eq!(node.members(), &before);
        }
        now += TENTH * (tenths % 16).into();
        while let Some(due) = node.poll_timeout().filter(|due| *due <= now) {
            node.handle_timeout(due);
        }
        while let Some(sent) = node.poll_transmit() {
            let limit = match sent.delivery {
                Delivery::Datagram => MAX_DATAGRAM,
                Delivery::Stream => MAX_PAGE,
            };
            assert!(sent.bytes.len() <= limit, "{sent:?} is too long");
            match peer.handle_message(now, NodeId(1), &sent.bytes) {
                Ok(()) | Err(GossipError::Removed { .. }) => {}
                Err(error) => panic!("a peer refuses {sent:?}: {error}"),
            }
        }
    }
    for member in node.members().iter() {
        assert!(node.status(now, member.id).is_some());
    }
    let stored = rmp_serde::to_vec(node.members()).expect("members can be stored");
    let loaded: MemberMap = rmp_serde::from_slice(&stored).expect("stored members can be read");
    assert_eq!(&loaded, node.members());
}

/// Returns the longest message of each kind from a cluster in which one node is down and another
/// one joins, and all of them in one sequence.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut nodes: Vec<Gossip> = [1, 2, 3, 5].map(start).into();
    let mut longest: BTreeMap<u8, Vec<u8>> = BTreeMap::new();
    for step in 0..200 {
        let now = TENTH * step;
        for sender in 0..nodes.len() {
            let from = nodes[sender].own().id;
            nodes[sender].handle_timeout(now);
            while let Some(sent) = nodes[sender].poll_transmit() {
                let mut seed = Encoder::default();
                seed.raw(&[from.0 as u8, 5]);
                seed.bytes(&sent.bytes);
                let seed = seed.finish();
                let known = longest.entry(sent.bytes[KIND_AT]);
                let known = known.or_default();
                if seed.len() > known.len() {
                    *known = seed;
                }
                // Lost messages lead to probes and pulls.
                let receiver = nodes.iter_mut().find(|node| node.own().id == sent.to);
                if let Some(receiver) = receiver.filter(|_| sent.to.0 != 3 || step > 30) {
                    let handled = receiver.handle_message(now, from, &sent.bytes);
                    handled.expect("a node sends valid messages");
                }
            }
        }
    }
    let mut seeds: Vec<Vec<u8>> = longest.into_values().collect();
    seeds.push(seeds.concat());
    seeds
}

/// Starts a node that knows the nodes 1 to 4.
fn start(id: u64) -> Gossip {
    let mut known = MemberMap::new();
    for id in 1..=4 {
        known.insert(member(id)).expect("the record is valid");
    }
    let config = GossipConfig::default();
    Gossip::new(Duration::ZERO, ClusterId(1), member(id), &known, id, config)
        .expect("the records are valid")
}

fn member(id: u64) -> Member {
    let address = Address::new(format!("127.0.0.{id}:7401")).expect("a valid address");
    Member {
        id: NodeId(id),
        incarnation: Incarnation::at(10),
        state: MemberState::Alive,
        version: 1,
        name: MemberName::new(format!("node-{id}")).expect("a valid name"),
        addresses: vec![address.clone()],
        http: Some(address),
        zone: Zone::new("a").expect("a valid zone"),
        weight: 100,
        layout: None,
        stage: Stage::default(),
        load: Load::default(),
        hlc_offset_ms: 0,
        extension: Vec::new(),
    }
}

const TENTH: Duration = Duration::from_millis(100);
/// Enough for a verdict. Longer runs would only be slow.
const MAX_TIME: Duration = Duration::from_secs(20);
/// The place of the kind in a message.
const KIND_AT: usize = 26;
