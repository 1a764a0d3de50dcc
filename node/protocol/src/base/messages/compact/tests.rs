//! The compact form holds exactly the changes, and no bytes make its decoder panic.

use std::sync::Arc;

use fastrand::Rng;

use super::{Bundle, Change, KeyedRow, Replicate, decode_changes, encode_changes};
use crate::base::event::{Effect, Event, Operation};
use crate::base::keys::KeyPrefix;
use crate::base::messages::Intent;
use crate::base::messages::codec::{decode, decode_reply, encode};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use crdt::{Actor, Context, Dot, Hlc, OpId, Row, Version};
use ring::{BucketId, PartitionId, ReplicaCount, Token, VnodeId};
use wire::Durability;

fn dot(node: u64, counter: u64) -> Dot {
    Dot::new(Actor { node, nonce: 1 }, counter)
}

/// Returns the changes that create a document with fields of 20 bytes.
fn document(fields: u64) -> Vec<Change> {
    let prefix = KeyPrefix::new(3, Token(1), BucketId(1), b"customer-1234567", b"");
    let id = OpId {
        client: 1,
        sequence: 1,
    };
    let change = |counter| {
        let path = Path::new(vec![format!("field{counter}").into()]).unwrap();
        let event = Event {
            dot: dot(1, counter),
            row: prefix.row_at(&path, Leaf::Register, &[]),
            first: 1,
            last: fields,
            hlc: Hlc::at(1),
            operation: Some(Operation {
                id,
                digest: 7,
                effect: Effect::Carried,
                result: None,
            }),
            covers: DotSet::default(),
        };
        let version = Version::new(event.hlc, Some(id), vec![7; 20].into());
        let delta = Row::write(event.dot, version, Context::default());
        Change { event, delta }
    };
    (1..=fields).map(change).collect()
}

/// Returns a document whose changes differ in everything that the compact form may leave out.
fn uneven(random: &mut Rng) -> Vec<Change> {
    let mut changes = document(random.u64(..12));
    for Change { event, delta } in &mut changes {
        let mut version = delta.versions().values().next().unwrap().clone();
        let mut of_version = event.dot;
        let ranges = [0, 0, 1, 1, 20][random.usize(..5)];
        let context = Context::of((0..ranges).map(|at| dot(2, 2 * at + 2)).collect());
        match random.u8(..20) {
            0 => event.dot.actor.node = 2,
            1 => event.hlc = Hlc::at(2),
            2 => event.operation = None,
            3 => event.last += 1,
            4..7 => event.covers.insert(dot(2, 9)),
            7 => version.hlc = Hlc::at(2),
            8 => version.op = None,
            9 => version.expires_ms = Some(5),
            10 => of_version = dot(2, 1),
            _ => {}
        }
        *delta = Row::write(of_version, version.clone(), context.clone());
        match random.u8(..8) {
            0 | 1 => *delta = Row::delete(context),
            2 => delta.join(&Row::write(dot(3, 1), version, Context::default())),
            _ => {}
        }
    }
    changes.retain(|_| random.u8(..10) > 0);
    changes
}

fn replicate(changes: Vec<Change>, is_compact: bool) -> Replicate {
    Replicate {
        vnode: VnodeId {
            n: ReplicaCount::DEFAULT,
            partition: PartitionId(0),
        },
        durability: Durability::Synced,
        changes,
        archives: Vec::new(),
        finished: None,
        is_compact,
    }
}

#[test]
fn messages_decode_to_the_same_changes_in_both_forms() {
    let mut random = Rng::with_seed(1);
    for _ in 0..2_000 {
        let sent = replicate(uneven(&mut random), random.bool());
        assert_eq!(decode(&encode(&sent).unwrap()).as_ref(), Ok(&sent));
        let keyed = |change: Change| {
            let (key, row) = (change.event.row.clone(), change.delta);
            (change.event, KeyedRow { key, row })
        };
        let (events, rows) = sent.changes.into_iter().map(keyed).unzip();
        let changes = Arc::new(Bundle {
            events,
            rows,
            sender: 5,
            ..Bundle::default()
        });
        let intent = Intent {
            changes,
            ..Intent::default()
        };
        assert_eq!(decode_reply(&encode(&intent).unwrap()), Ok(intent));
    }
}

#[test]
fn a_field_adds_few_bytes_to_its_body() {
    let [plain, compact] = [false, true].map(|is_compact| {
        let length = |fields| {
            encode(&replicate(document(fields), is_compact))
                .unwrap()
                .len()
        };
        (length(101) - length(1)) / 100 - 20
    });
    assert!(plain > 150 && compact < 12, "{plain} and {compact}");
}

#[test]
fn damaged_bytes_give_an_error_or_valid_changes() {
    let mut random = Rng::with_seed(1);
    for _ in 0..5_000 {
        let mut bytes = encode_changes(&uneven(&mut random));
        let at = random.usize(..bytes.len());
        bytes[at] = [0, 1, 2, 3, random.u8(..)][random.usize(..5)];
        for Change { event, delta } in decode_changes(&bytes).unwrap_or_default() {
            assert!(Event::decode(&event.encode()).is_ok());
            assert_eq!(Row::decode(&delta.encode()), Ok(delta));
        }
    }
}
