//! The encoding of events.

use proptest::prelude::{any, prop_assert_eq, proptest};

use super::{Application, Effect, Event, MAX_SPAN, Operation};
use crate::base::keys::KeyPrefix;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Actor, Dot, Hlc, OpId};
use ring::{BucketId, Token};

fn event() -> Event {
    let prefix = KeyPrefix::new(3, Token(0x0102), BucketId(0x0304), b"k", b"");
    Event {
        dot: Dot::new(Actor { node: 1, nonce: 2 }, 7),
        row: prefix.row(Leaf::Value, b""),
        first: 6,
        last: 8,
        hlc: Hlc::from_bits(5),
        operation: Some(Operation {
            id: OpId {
                client: 1,
                sequence: 2,
            },
            digest: 0x0304_0506,
            effect: Effect::Increment(-3),
            result: None,
        }),
        covers: DotSet::default(),
    }
}

#[test]
fn the_encoding_of_format_2_is_stable() {
    let bytes = event().encode_value();
    let mut expected = vec![2, 0, 0, 0, 0, 0, 0, 0, 5, 1, 1, 2];
    expected.extend_from_slice(&[0; 15]);
    expected.extend_from_slice(&[1, 0, 0, 0, 0, 0, 0, 0, 2, 0x86, 0x8a, 0x90, 0x18, 5]);
    expected.extend_from_slice(&[3, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 3, 4]);
    expected.extend_from_slice(&[1, b'k', 0, 1, 0]);
    assert_eq!(bytes, expected);
    assert_eq!(Event::decode_value(event().dot, &bytes), Ok(event()));
}

#[test]
fn the_result_of_an_increment_follows_its_amount() {
    let mut expected = event().encode_value();
    expected[11] = 7;
    expected.insert(41, 16);
    let mut event = event();
    if let Some(operation) = &mut event.operation {
        operation.result = Some(8);
    }
    assert_eq!(event.encode_value(), expected);
    assert_eq!(Event::decode_value(event.dot, &expected), Ok(event));
}

#[test]
fn the_encoding_of_a_reverted_increment_is_stable() {
    let mut event = event();
    let dot = Dot::new(Actor { node: 1, nonce: 9 }, 5);
    let first = 4;
    let last = 5;
    if let Some(operation) = &mut event.operation {
        operation.effect = Effect::TakenBack(Application { dot, first, last });
    }
    let bytes = event.encode_value();
    let mut expected = vec![2, 0, 0, 0, 0, 0, 0, 0, 5, 1, 1, 4];
    expected.extend_from_slice(&[0; 15]);
    expected.extend_from_slice(&[1, 0, 0, 0, 0, 0, 0, 0, 2, 0x86, 0x8a, 0x90, 0x18]);
    expected.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9, 5, 1, 0]);
    expected.extend_from_slice(&[3, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 3, 4]);
    expected.extend_from_slice(&[1, b'k', 0, 1, 0]);
    assert_eq!(bytes, expected);
    assert_eq!(Event::decode_value(event.dot, &bytes), Ok(event));
}

#[test]
fn replaced_versions_survive_a_round_trip() {
    let mut event = event();
    let plain = event.encode_value().len();
    if let Some(operation) = &mut event.operation {
        operation.effect = Effect::Carried;
    }
    event
        .covers
        .insert(Dot::new(Actor { node: 1, nonce: 9 }, 5));
    let bytes = event.encode_value();
    assert!(bytes.len() < plain + 24);
    assert_eq!(Event::decode_value(event.dot, &bytes), Ok(event));
}

#[test]
fn an_oversized_set_of_replaced_versions_is_rejected() {
    let mut event = event();
    if let Some(operation) = &mut event.operation {
        operation.effect = Effect::Carried;
    }
    let actor = Actor { node: 1, nonce: 9 };
    event.covers.insert_range(actor, 1, u64::MAX);
    assert!(Event::decode(&event.encode()).is_err());
}

#[test]
fn an_oversized_span_is_rejected() {
    let span = |last| Event { last, ..event() };
    let longest = span(5 + MAX_SPAN);
    assert_eq!(Event::decode(&longest.encode()), Ok(longest));
    for last in [6 + MAX_SPAN, u64::MAX] {
        assert!(Event::decode(&span(last).encode()).is_err());
    }
}

proptest! {
    #[test]
    fn any_bytes_give_an_event_or_an_error(bytes in any::<Vec<u8>>(), cut in 0_usize..60) {
        if let Ok(event) = Event::decode(&bytes) {
            prop_assert_eq!(event.encode(), &bytes[..]);
        }
        let whole = event().encode();
        let part = whole.get(..cut).unwrap_or(&whole);
        prop_assert_eq!(Event::decode(part).is_ok(), part.len() >= whole.len());
    }
}
