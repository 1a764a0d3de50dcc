//! Messages between replicas. The input is one message. If it decodes, a node of a small cluster
//! with some data gets it, and the cluster runs on for a while.

use std::fmt::Debug;
use std::ops::ControlFlow;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crdt::dots::DotSet;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, hll};
use crdt::{Clock, Context, OpId};
use protocol::messages::codec::{decode, decode_reply, encode};
use protocol::messages::{
    Absorb, Again, CompareKeys, ConsentRequest, CopyJournal, Cursor, EntryRange, Examine,
    Fingerprint, GiftRequest, GroupReply, Kept, KeyGroup, KeyedRow, PageLimit, PeerReply,
    PeerRequest, Pull, PullKey, Range, ReadRows, Refusal, Relay, Replicate, Selection, StrongCall,
    StrongCommand, Sync, Vote,
};
use protocol::storage::{Source, Table, decode_keyed};
use protocol::vnode::{Action, Command, Sending};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{BucketId, NodeId};
use simulator::step_cluster::{Message, StepCluster};
use wire::{Durability, Precondition, StrongAction};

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
    let [a, b, c] = cluster.nodes();
    let mut requests = repair_requests(&cluster, c);
    requests.extend(reads(&cluster));
    requests.push(comparison_of_keys(&cluster));
    requests.push(PeerRequest::Keep(Kept::Changes(writes[0].clone())));
    requests.push(PeerRequest::Relay(Box::new(Relay {
        replicate: writes[0].clone(),
        to: vec![b],
        needed: 1,
    })));
    requests.extend(writes.into_iter().map(PeerRequest::Replicate));
    let mut replies = vec![
        PeerReply::Refused(Refusal::Dropped),
        PeerReply::KeysCompared(vec![(0, GroupReply::Rows(vec![None]))]),
        PeerReply::AckedExcept(crdt::dots::DotSet::default()),
    ];
    for request in requests.clone() {
        replies.extend(cluster.ask(c, a, request));
    }
    for reply in &replies {
        if let PeerReply::Pulled(pulled) = reply {
            requests.push(PeerRequest::Absorb(Box::new(Absorb {
                vnode: pulled.vnode,
                durability: Durability::Wal,
                bundle: pulled.bundle.clone(),
            })));
        }
    }
    let mut voters = voting_cluster();
    for call in strong_calls(&voters) {
        let request = PeerRequest::Strong(voters.vnode(), Box::new(call));
        replies.extend(voters.ask(c, a, request.clone()));
        requests.push(request);
    }
    let [first, second, _] = voters.nodes();
    let vnode = voters.vnode();
    let consent = PeerRequest::Consent(ConsentRequest { vnode, number: 1 });
    for request in [PeerRequest::Survey(vnode), consent] {
        replies.extend(voters.ask(first, second, request.clone()));
        requests.push(request);
    }
    let (mut chooser, _) = written_cluster(3);
    for request in requests_of_an_intent() {
        replies.extend(chooser.ask(first, second, request.clone()));
        requests.push(request);
    }
    let request = PeerRequest::Consent(ConsentRequest { vnode, number: 1 });
    replies.extend(chooser.ask(first, second, request));
    assert_complete(&requests, &replies);
    let seeds = requests
        .iter()
        .map(encode)
        .chain(replies.iter().map(encode));
    let seeds: Result<_, _> = seeds.collect();
    seeds.expect("every message can be encoded")
}

fn assert_complete(requests: &[PeerRequest], replies: &[PeerReply]) {
    assert_every_variant!(
        requests,
        PeerRequest::Replicate(_)
            | PeerRequest::Again(_)
            | PeerRequest::Absorb(_)
            | PeerRequest::Keep(_)
            | PeerRequest::Read(_)
            | PeerRequest::CompareKeys(_)
            | PeerRequest::Repair { .. }
            | PeerRequest::Rights(_)
            | PeerRequest::Compare(_)
            | PeerRequest::Pull(_)
            | PeerRequest::PullKey(_)
            | PeerRequest::SyncRun(..)
            | PeerRequest::Examine(_)
            | PeerRequest::Strong(..)
            | PeerRequest::Survey(_)
            | PeerRequest::Consent(_)
            | PeerRequest::Intent(..)
            | PeerRequest::Journal(_)
            | PeerRequest::Relay(_)
    );
    assert_every_variant!(
        replies,
        PeerReply::Acked
            | PeerReply::AckedExcept(_)
            | PeerReply::Rows(_)
            | PeerReply::KeysCompared(_)
            | PeerReply::Differences(_)
            | PeerReply::Pulled(_)
            | PeerReply::Run(_)
            | PeerReply::Examined(_)
            | PeerReply::Refused(_)
            | PeerReply::Strong(_)
            | PeerReply::Surveyed(_)
            | PeerReply::Consent(_)
            | PeerReply::LastConsent(_)
            | PeerReply::Intent(_)
            | PeerReply::Journal(_)
            | PeerReply::Relayed(_)
    );
}

/// Returns a cluster whose vnodes vote, and have a strong key.
fn voting_cluster() -> StepCluster {
    let config = VnodeManagerConfig::default;
    let ring = StepCluster::new(3, 3, config()).ring().clone();
    let mut cluster = StepCluster::with_strong_keys(3, ring, config());
    let ticket = cluster.send_strong(owners(&cluster)[0], STRONG_KEY, 1, strong_put());
    cluster.await_strong(ticket).expect("all voters are up");
    cluster
}

/// Returns the claim and the request for a vote that a conditional write causes.
fn requests_of_an_intent() -> Vec<PeerRequest> {
    let (mut cluster, _) = written_cluster(3);
    let [proposer, voter, _] = cluster.nodes();
    cluster.choose_intents();
    cluster.hold(&[Message::Claim, Message::Vote], proposer, &[voter]);
    let id = OpId {
        client: 2,
        sequence: 1,
    };
    let (key, put) = (cluster.prefix("new"), Action::Put(Bytes::from_static(b"v")));
    let mut command = Command::single(key, put, Context::default(), id);
    command.targets[0].only_if_current = true;
    cluster.begin_operation(proposer, cluster.operation(command, 2, 0, false));
    cluster.advance(1);
    cluster.held_requests()
}

fn strong_put() -> StrongAction {
    StrongAction::Write {
        value: Some(b"v".to_vec().into()),
        condition: Precondition::None,
        ttl_ms: None,
        extended_ttl: None,
    }
}

/// Returns a call of each sort. There is a vote on each row that a voter stores.
fn strong_calls(voters: &StepCluster) -> Vec<StrongCall> {
    let vnode = voters.vnode();
    let engine = voters.engine(owners(voters)[0]);
    let command = StrongCommand {
        vnode,
        prefix: voters.strong_prefix(STRONG_KEY),
        action: strong_put(),
        operation: OpId {
            client: 1,
            sequence: 2,
        },
        digest: 0,
        age_ms: 0,
    };
    let left_ms = 1_000;
    let mut calls = vec![
        StrongCall::Survey(0),
        StrongCall::Forward { command, left_ms },
    ];
    let mut add_vote = |key: &[u8], stored: &[u8]| {
        let KeyedRow { key, row } = decode_keyed(key, stored).expect("the row is intact");
        calls.push(StrongCall::Vote(Vote {
            view: 0,
            term: 1,
            row: key,
            dots: row.versions().keys().copied().collect(),
            delta: None,
        }));
        ControlFlow::Continue(())
    };
    let rows = engine.scan(Table::Data, &[], &[0xff], &mut add_vote);
    rows.expect("no fault is injected");
    calls
}

/// Returns a cluster in which the first owner alone has a write of each sort, and these writes.
pub(super) fn written_cluster(nodes: u64) -> (StepCluster, Vec<Replicate>) {
    let mut cluster = StepCluster::new(nodes, 3, VnodeManagerConfig::default());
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
                finished: None,
                is_compact: false,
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
    let mut cluster = match request {
        PeerRequest::Strong(..) => voting_cluster(),
        _ => written_cluster(nodes).0,
    };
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
    if matches!(reply, PeerReply::Run(_) | PeerReply::Examined(_)) {
        cluster.advance(TRIMMED_AFTER);
        match reply {
            PeerReply::Run(_) => cluster.replace_disk(c),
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
    let vnode = cluster.vnode();
    let prefix = cluster.prefix("bounded");
    let have = Clock::default();
    let sender = cluster.manager(from).vnode(vnode);
    let incarnation = sender.expect("the node is an owner").actor().nonce;
    let all = cluster.clock(owners(cluster)[0]);
    let want: DotSet = all.expect("the node is an owner").dots().clone();
    let sync = |from| Sync {
        vnode,
        incarnation,
        from,
        have: have.clone(),
    };
    let bounds = vec![prefix.as_bytes().to_vec().into(), prefix.end().into()];
    vec![
        PeerRequest::SyncRun(sync(Cursor::Records), 0),
        PeerRequest::SyncRun(sync(Cursor::Rows), 0),
        PeerRequest::Again(Again {
            vnode,
            durability: Durability::Wal,
            dots: want.clone(),
            need: None,
        }),
        PeerRequest::Compare(vec![Fingerprint {
            vnode,
            incarnation,
            clock: 1,
            known_durable: 2,
            archive: None,
        }]),
        PeerRequest::Examine(Examine { vnode, bounds }),
        PeerRequest::Journal(CopyJournal {
            vnode,
            bucket: BucketId(1),
            want: want.clone(),
        }),
        PeerRequest::Pull(Pull {
            vnode,
            incarnation,
            want,
            have: have.clone(),
            need: None,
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
        PeerRequest::Rights(GiftRequest {
            vnode,
            prefix,
            lacking: 3,
        }),
    ]
}

fn reads(cluster: &StepCluster) -> [PeerRequest; 10] {
    let prefix = cluster.prefix("list");
    let range = || Range {
        from: prefix.as_bytes().to_vec().into(),
        to: prefix.end().into(),
        reverse: false,
        limit: Some(3),
    };
    let map = cluster.prefix("map");
    let elements = vec![map.leaf_range(&crdt::kinds::map::Path::root(), Leaf::Element)];
    let items = map.leaf_range(&crdt::kinds::map::Path::root(), Leaf::Item);
    let excerpt = protocol::messages::Excerpt::new(map, elements.clone(), elements.clone())
        .and_then(|excerpt| excerpt.with_ends(items, 1, 2)?.with_count(elements, 1));
    let excerpt = excerpt.expect("ranges of the key");
    let selections = [
        Selection::Key(prefix.clone()),
        Selection::Row(cluster.prefix("value").row(Leaf::Value, b"")),
        Selection::Range(range()),
        Selection::Keys {
            bucket: BucketId(1),
            range: range(),
        },
        Selection::Page(range(), PageLimit::Keys(1)),
        Selection::Page(range(), PageLimit::Fields { most: 1, depth: 0 }),
        Selection::Entries(Box::new(EntryRange {
            bucket: BucketId(1),
            range: range(),
            most_keys: 2,
            with_values: false,
        })),
        Selection::Sample(range()),
        Selection::Excerpt(Box::new(excerpt)),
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
            with_windows: false,
            shown_at_ms: None,
        })
    })
}

fn comparison_of_keys(cluster: &StepCluster) -> PeerRequest {
    PeerRequest::CompareKeys(CompareKeys {
        bucket: None,
        durable: None,
        with_windows: false,
        groups: vec![KeyGroup {
            number: 0,
            vnode: cluster.vnode(),
            clock: Some(1),
            archive: None,
            selections: vec![Selection::nothing_of(None)],
        }],
    })
}

const STRONG_KEY: &str = "lock";
/// The seconds until all owners have all writes and have trimmed their events.
const TRIMMED_AFTER: u64 = 5;
