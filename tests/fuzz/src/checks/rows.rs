//! What a vnode stores: rows with the bodies of all kinds, their keys, events, records and clocks.
//! Every decoder gets the whole input. One that accepts it must encode the same bytes again.

use std::fmt::Debug;
use std::hint::black_box;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::peer_messages::written_cluster;
use crdt::codec::DecodeError;
use crdt::kinds::Leaf;
use crdt::kinds::bounded::{self, Rights};
use crdt::kinds::counter::Share;
use crdt::kinds::hll::{Block, estimate};
use crdt::kinds::list::Position;
use crdt::kinds::rules::Update;
use crdt::{Actor, Clock, Dot, Row};
use protocol::event::Event;
use protocol::keys::{KeyPrefix, RowKey};
use protocol::retries::reencode_record;
use protocol::storage::{Outline, Source, Table, decode_row, encode_row};

/// Decodes the input as each of these things, and uses what it gets.
pub fn check(input: &[u8]) {
    if let Some(row) = canonical(input, Row::decode, Row::encode) {
        use_row(&row);
    }
    if let Some(clock) = canonical(input, Clock::decode, Clock::encode) {
        use_clock(&clock);
    }
    if let Some(key) = canonical(input, RowKey::decode, |key| key.as_bytes().to_vec()) {
        use_key(&key);
    }
    if let Some(position) = canonical(input, Position::decode, |at| at.as_bytes().clone()) {
        use_position(&position);
    }
    if let Some(block) = canonical(input, Block::decode, Block::encode) {
        black_box(estimate(&[block]));
    }
    if let Some(share) = canonical(input, Share::decode, Share::encode) {
        black_box(share.value());
    }
    canonical(input, Rights::decode, Rights::encode);
    canonical(input, Event::decode, Event::encode);
    canonical(input, reencode_record, Clone::clone);
    if let Some(prefix) = canonical(input, KeyPrefix::decode, |key| key.as_bytes().to_vec()) {
        assert_eq!(prefix.row(Leaf::Value, b"").prefix(), prefix);
    }
}

/// Returns all that a node stores after some writes, and the parts of it.
pub fn seeds() -> Vec<Vec<u8>> {
    let (cluster, writes) = written_cluster(3);
    let [node, ..] = cluster.nodes::<3>();
    let mut seeds = vec![cluster.clock(node).expect("the node is an owner").encode()];
    for change in writes.iter().flat_map(|write| &write.changes) {
        let key = &change.event.row;
        seeds.extend([change.event.encode(), change.delta.encode()]);
        seeds.extend([key.as_bytes(), key.prefix().as_bytes(), key.part()].map(<[u8]>::to_vec));
        let versions = change.delta.versions().values();
        seeds.extend(versions.map(|version| version.body.to_vec()));
    }
    let mut add = |_: &[u8], record: &[u8]| {
        seeds.push(record.to_vec());
        ControlFlow::Continue(())
    };
    let records = cluster
        .engine(node)
        .scan(Table::Records, &[], &[0xff], &mut add);
    records.expect("no fault is injected");
    seeds.sort();
    seeds.dedup();
    seeds
}

fn canonical<T: Debug, B: AsRef<[u8]>>(
    input: &[u8],
    decode: impl Fn(&[u8]) -> Result<T, DecodeError>,
    encode: impl Fn(&T) -> B,
) -> Option<T> {
    let value = decode(input).ok()?;
    assert_eq!(
        encode(&value).as_ref(),
        input,
        "{value:?} has two encodings"
    );
    Some(value)
}

fn use_row(row: &Row) {
    let stored = encode_row(b"key", row);
    assert_eq!(decode_row(b"key", &stored).ok().as_ref(), Some(row));
    let outline = Outline::of(&stored).expect("a row has an outline");
    assert_eq!(outline.row, row.map_bodies(|_| Bytes::new()));
    let mut joined = row.clone();
    joined.join(row);
    assert_eq!(&joined, row);
    joined.join(&Row::delete(row.seen()));
    assert!(joined.versions().is_empty());

    let updates = [
        Update::Add,
        Update::Remove,
        Update::Offer(1),
        Update::Switch(true),
        Update::Observe(vec![(0, 1)]),
    ];
    for rules in Leaf::ALL.map(Leaf::rules) {
        _ = black_box(rules.describe_row.map(|describe| describe(row)));
        for update in &updates {
            _ = black_box((rules.apply)(row, update));
        }
    }
    if let Ok(ledger) = bounded::ledger([(1, row), (2, row)]) {
        _ = black_box((ledger.value(), ledger.add(1, 1), ledger.spend(1, 1)));
        _ = black_box(ledger.grant(1, 2, 1));
    }
}

fn use_clock(clock: &Clock) {
    let dots = clock.dots();
    let bases = clock.dots().bases();
    let mut joined = dots.difference(&bases);
    assert_eq!(joined.len(), clock.size().beyond_bases);
    joined.join(&bases);
    assert_eq!(&joined, dots);
    assert!(clock.missing_from(clock).is_empty());
}

fn use_key(key: &RowKey) {
    let again = key.prefix().row_at(&key.path(), key.leaf(), key.part());
    assert_eq!(&again, key);
    _ = black_box((
        key.to_string(),
        key.steps().count(),
        key.actor(),
        key.cleared(),
    ));
    let describe = key.leaf().rules().describe_part;
    _ = black_box(describe.map(|describe| describe(key.part())));
}

/// A new item gets a valid position on the side that was asked for.
fn use_position(at: &Position) {
    let dot = Dot::new(Actor { node: 1, nonce: 2 }, 3);
    let between = |left, right| {
        let new = Position::between(left, right, dot).ok()?;
        assert_eq!(Position::decode(new.as_bytes()).as_ref(), Ok(&new));
        Some(new)
    };
    assert!(between(Some(at), None).is_none_or(|after| after.as_bytes() > at.as_bytes()));
    assert!(between(None, Some(at)).is_none_or(|before| before.as_bytes() < at.as_bytes()));
}
