//! Messages between replicas. The input is one message. If it decodes, a node of a small cluster
//! with some data gets it, and the cluster runs on for a while.

use std::fmt::Debug;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::hll;
use crdt::kinds::rules::Update;
use crdt::{Clock, Context, OpId};
use protocol::messages::codec::{decode, decode_reply, encode};
use protocol::messages::{
    Absorb, Again, Cursor, Examine, Fingerprint, Grant, Kept, PeerReply, PeerRequest, Pull,
    PullKey, Range, ReadRows, Replicate, Selection, Sync,
};
use protocol::replica::ReplicaConfig;
use protocol::vnode::{Action, Command, Sending};
use ring::{BucketId, NodeId};
use simulator::step_cluster::StepCluster;
use wire::Durability;

/// A message survives its encoding, and no node panics or hangs because of it.
pub fn check(input: &[u8]) {
    if let Ok(request) = decode::<PeerRequest>(input) {
        assert_round_trip(&request);
        send_request(&request);
    }
    let lenient = decode_reply::<PeerReply>(input);
    if let Ok(strict) = decode::<PeerReply>(input) {
        assert_eq!(lenient.as_ref(), Ok(&strict));
    }
    if let Ok(reply) = lenient {
        assert_round_trip(&reply);
        send_reply(reply);
    }
}

/// Returns a request of every sort, and the answers of a node to them.
pub fn seeds() -> Vec<Vec<u8>> {
    let (mut cluster, writes) = written_cluster(3);
    let [a, _, c] = cluster.nodes();
    let mut requests = repair_requests(&cluster, c);
    requests.extend(reads(&cluster));
    requests.push(PeerRequest::Keep(Kept::Changes(writes[0].clone())));
    requests.extend(writes.into_iter().map(PeerRequest::Replicate));
    let mut seeds = Vec::new();
    for request in requests {
        seeds.push(encode(&request));
        let reply = cluster.ask(c, a, request);
        seeds.extend(reply.as_ref().map(encode));
        if let Some(PeerReply::Pulled(pulled)) = reply {
            seeds.push(encode(&PeerRequest::Absorb(Box::new(Absorb {
                vnode: pulled.vnode,
                durability: Durability::Wal,
                bundle: pulled.bundle,
            }))));
        }
    }
    let seeds: Result<_, _> = seeds.into_iter().collect();
    seeds.expect("every message can be encoded")
}

/// Returns a cluster in which the first owner alone has a write of each sort, and these writes.
pub(super) fn written_cluster(nodes: u64) -> (StepCluster, Vec<Replicate>) {
    let mut cluster = StepCluster::new(nodes, 3, ReplicaConfig::default());
    // Rights of a bounded counter change only after the owners have heard each other.
    cluster.advance(1);
    let owner = owners(&cluster)[0];
    let bytes = || Bytes::from_static(b"v");
    let update = |leaf, part, update| Action::Update(leaf, vec![(part, update)]);
    let actions = [
        ("value", Action::Put(bytes())),
        ("counter", Action::Increment(-2)),
        ("bounded", Action::Bounded(9)),
        ("set", update(Leaf::Element, bytes(), Update::Add)),
        ("max", update(Leaf::Max, Bytes::new(), Update::Offer(5))),
        (
            "list",
            update(Leaf::Item, Bytes::new(), Update::Insert(bytes())),
        ),
        ("sketch", Action::Update(Leaf::Sketch, hll::updates([7]))),
        ("set", Action::Clear(None)),
    ];
    let mut writes = Vec::new();
    for (sequence, (key, action)) in (1..).zip(actions) {
        let id = OpId {
            client: 1,
            sequence,
        };
        let command = Command::single(cluster.prefix(key), action, Context::default(), id);
        let written = cluster.write_at(owner, command, false);
        if let Sending::Changes(changes) = written.expect("the write is valid").sending {
            writes.push(Replicate {
                vnode: cluster.vnode(),
                durability: Durability::Wal,
                changes,
                archives: Vec::new(),
            });
        }
    }
    (cluster, writes)
}

pub(super) fn assert_round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(message: &T) {
    let bytes = encode(message).expect("every message can be encoded");
    assert_eq!(decode(&bytes).as_ref(), Ok(message));
}

/// Sends the request to a node with the data and to one without it.
fn send_request(request: &PeerRequest) {
    let needs_stand_in = matches!(request, PeerRequest::Keep(_));
    let nodes = 3 + u64::from(needs_stand_in);
    let (mut cluster, _) = written_cluster(nodes);
    let from = owners(&cluster)[1];
    for to in (1..=nodes).map(NodeId).filter(|to| *to != from) {
        let reply = cluster.ask(from, to, request.clone());
        reply.iter().for_each(assert_round_trip);
    }
    cluster.advance(2);
}

/// Lets a node ask for something that the reply answers.
fn send_reply(reply: PeerReply) {
    let (mut cluster, _) = written_cluster(3);
    let [.., c] = cluster.nodes::<3>();
    if matches!(reply, PeerReply::Page(_) | PeerReply::Examined(_)) {
        cluster.advance(TRIMMED_AFTER);
        match reply {
            PeerReply::Page(_) => cluster.replace_disk(c),
            _ => cluster.scrub(c),
        }
    }
    cluster.forge_reply(reply);
    cluster.advance(2);
}

fn owners(cluster: &StepCluster) -> Vec<NodeId> {
    let vnode = cluster.vnode();
    let owners = cluster.ring().owners(vnode.n, vnode.partition);
    owners.expect("the partition exists").iter().collect()
}

fn repair_requests(cluster: &StepCluster, from: NodeId) -> Vec<PeerRequest> {
    let (vnode, prefix, have) = (cluster.vnode(), cluster.prefix("bounded"), Clock::default());
    let sender = cluster.replica(from).vnode(vnode);
    let incarnation = sender.expect("the node is an owner").actor().nonce;
    let all = cluster.clock(owners(cluster)[0]);
    let want: DotSet = all.expect("the node is an owner").dots().clone();
    let sync = |from| {
        PeerRequest::Sync(Sync {
            vnode,
            incarnation,
            from,
            have: have.clone(),
        })
    };
    let bounds = vec![prefix.as_bytes().to_vec().into(), prefix.end().into()];
    vec![
        sync(Cursor::Rows),
        sync(Cursor::Records),
        PeerRequest::Again(Again {
            vnode,
            durability: Durability::Wal,
            dots: want.clone(),
        }),
        PeerRequest::Compare(vec![Fingerprint {
            vnode,
            incarnation,
            clock: 1,
            known_durable: 2,
            archive: None,
        }]),
        PeerRequest::Examine(Examine { vnode, bounds }),
        PeerRequest::Pull(Pull {
            vnode,
            incarnation,
            want,
            have: have.clone(),
        }),
        PeerRequest::PullKey(PullKey {
            vnode,
            incarnation,
            prefix: prefix.clone(),
            have,
        }),
        PeerRequest::Repair {
            vnode,
            prefix: prefix.clone(),
        },
        PeerRequest::Grant(Grant {
            vnode,
            prefix,
            lacking: 3,
        }),
    ]
}

fn reads(cluster: &StepCluster) -> [PeerRequest; 6] {
    let prefix = cluster.prefix("list");
    let range = || Range {
        from: prefix.as_bytes().to_vec().into(),
        to: prefix.end().into(),
        reverse: false,
        limit: Some(3),
    };
    let selections = [
        Selection::Key(prefix.clone()),
        Selection::Row(cluster.prefix("value").row(Leaf::Value, b"")),
        Selection::Range(range()),
        Selection::Keys {
            bucket: BucketId(1),
            range: range(),
        },
        Selection::Sample(range()),
        Selection::Names {
            range: range(),
            depth: 0,
        },
    ];
    selections.map(|selection| {
        PeerRequest::Read(ReadRows {
            vnode: cluster.vnode(),
            selection,
            whole_clock: false,
            durable: None,
            bodies_up_to: Some(9),
            archive: None,
        })
    })
}

/// The seconds until all owners have all writes and have trimmed their events.
const TRIMMED_AFTER: u64 = 5;
