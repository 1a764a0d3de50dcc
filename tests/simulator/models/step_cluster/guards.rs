//! The guards of documents at a coordinator that is behind, and the refusal of a guarded write.

use super::excerpts::{Map, edit, item, name};
use protocol::mutants::{Mutant, assert_catches};
use ring::NodeId;
use wire::{
    FailureKind, Kind, Mutation, Part, Requirement, State, WriteItem, WriteRequest, fingerprint_in,
    hash_of_value,
};

fn assign(value: &str) -> WriteItem {
    item([edit(&["state"], Kind::Register, Mutation::Put(name(value)))])
}

/// Returns an increment that requires this value of the register.
fn count_if(value: &str) -> WriteItem {
    let hash = hash_of_value(value.as_bytes());
    WriteItem {
        requirements: vec![Requirement::Register(vec![name("state")], Some(hash))],
        ..item([edit(&["count"], Kind::Counter, Mutation::Increment(1))])
    }
}

fn count(map: &mut Map) -> State {
    map.cluster.heal();
    map.cluster.advance(5);
    let State::Map(fields) = map.read(2, Part::Whole, false).state else {
        panic!("the key is a map");
    };
    let counter = fields.into_iter().find(|field| field.kind == Kind::Counter);
    counter.map_or(State::Counter(0), |field| field.state)
}

/// Makes a request a retry of the operation with this number.
fn retry_of(sequence: u64, w: u8) -> impl Fn(&mut WriteRequest) {
    move |write| (write.operation.sequence, write.age_ms, write.w) = (sequence, 10, Some(w))
}

#[test]
fn a_coordinator_fetches_what_the_read_saw_before_it_refuses() {
    let quorums = [(1, false), (2, true), (2, false)];
    let run = |(w, sloppy), condition| {
        let mut map = Map::new();
        // The coordinator collects the consents first, because a later consent would bring the
        // events.
        assert_eq!(map.write(1, count_if("paid")), Err(FailureKind::NotCurrent));
        map.cluster.cut(NodeId(3));
        map.write_with(3, assign("paid"), |write| write.w = Some(1))
            .unwrap();
        let context = map.read_with(3, |read| read.local = true).context;
        map.cluster.heal();
        let mut write = count_if("paid");
        match condition {
            "register" => {}
            "exists" => write.requirements = vec![Requirement::Exists],
            _ => {
                write.requirements.clear();
                (write.only_if_current, write.fingerprint) = (true, fingerprint_in(&context));
            }
        }
        write.context = context;
        map.write_with(1, write, |write| {
            (write.w, write.sloppy) = (Some(w), Some(sloppy))
        })
    };
    for condition in ["register", "exists", "fingerprint"] {
        for quorum in quorums {
            assert_eq!(run(quorum, condition), Ok(()), "{condition}, {quorum:?}");
        }
        assert_catches(Mutant::ConditionIgnoresContext, || {
            run(quorums[0], condition).is_ok()
        });
    }
}

#[test]
fn a_condition_fails_if_the_events_of_its_read_are_out_of_reach() {
    let mut map = Map::new();
    map.cluster.cut(NodeId(3));
    map.write_with(3, assign("paid"), |write| write.w = Some(1))
        .unwrap();
    let context = map.read_with(3, |read| read.local = true).context;
    for w in [1, 2] {
        let write = WriteItem {
            context: context.clone(),
            ..count_if("paid")
        };
        let refused = map.write_with(1, write, |write| write.w = Some(w));
        assert_eq!(refused, Err(FailureKind::NotCurrent));
    }
}

#[test]
fn an_attempt_that_arrives_after_a_final_refusal_has_no_effect() {
    assert_catches(Mutant::ConditionRefusalUnrecorded, || {
        let mut map = choosing();
        map.write(1, assign("shipped")).unwrap();
        let refused = map.write_with(2, count_if("paid"), retry_of(100, 2));
        assert_eq!(refused, Err(FailureKind::NotCurrent));

        map.write(1, assign("paid")).unwrap();
        let late = map.write_with(1, count_if("paid"), |write| write.operation.sequence = 100);
        late == Err(FailureKind::NotCurrent) && count(&mut map) == State::Counter(0)
    });
}

#[test]
fn a_refusal_leaves_its_operation_id_to_the_next_round_and_to_a_withdrawal_of_0_7_0() {
    let withdrawal = item([wire::no_change(b"withdrawn")]);
    for next in [count_if("shipped"), withdrawal] {
        let mut map = choosing();
        map.write(1, assign("shipped")).unwrap();
        let refused = map.write_with(2, count_if("paid"), retry_of(100, 2));
        assert_eq!(refused, Err(FailureKind::NotCurrent));
        assert_eq!(map.write_with(1, next, retry_of(100, 2)), Ok(()));
    }
}

#[test]
fn a_delete_that_finds_nothing_uses_up_its_idempotency_key() {
    assert_catches(Mutant::KeyedNoChangeUnrecorded, || {
        let mut map = choosing();
        let delete = |map: &mut Map| {
            let delete = item([edit(&[], Kind::Map, Mutation::Delete)]);
            let keyed = |write: &mut WriteRequest| write.operation.sequence = 0;
            map.write_with(1, delete, keyed).unwrap();
        };
        delete(&mut map);
        map.write(1, assign("paid")).unwrap();
        map.write(1, count_if("paid")).unwrap();
        delete(&mut map);
        count(&mut map) == State::Counter(1)
    });
}

#[test]
fn a_second_copy_of_a_write_that_was_read_is_no_change() {
    for has_fingerprint in [true, false] {
        assert_catches(Mutant::SecondCopyIsChange, || {
            let mut map = choosing();
            // The first owner applies a write, and falls silent. The client sends it again.
            map.cluster.cut(NodeId(1));
            let first_try = |write: &mut WriteRequest| {
                (write.operation.sequence, write.w) = (100, Some(1));
            };
            map.write_with(1, assign("paid"), first_try).unwrap();
            map.write_with(2, assign("paid"), retry_of(100, 2)).unwrap();
            let context = map.read(2, Part::Whole, false).context;
            map.cluster.heal();
            map.cluster.advance(5);
            let write = WriteItem {
                only_if_current: true,
                fingerprint: fingerprint_in(&context).filter(|_| has_fingerprint),
                context,
                ..assign("shipped")
            };
            map.write(2, write).is_ok()
        });
    }
}

fn choosing() -> Map {
    let mut map = Map::new();
    map.cluster.choose_intents();
    map.cluster.advance(1);
    map
}
