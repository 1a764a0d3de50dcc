//! The guards of documents at a coordinator that is behind, and the withdrawal of a guarded write.

use super::excerpts::{Map, edit, item, name};
use protocol::mutants::{Mutant, assert_catches};
use ring::NodeId;
use wire::{
    FailureKind, Kind, Mutation, Part, Requirement, State, Withdrawal, WithdrawalStep, WriteItem,
    WriteRequest, fingerprint_in, hash_of_value,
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
        // The coordinator takes the turn first, because a later consent would bring the events.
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
fn an_attempt_that_arrives_after_its_withdrawal_has_no_effect() {
    wire::mutants::assert_catches(wire::mutants::Mutant::RefusalBelieved, || {
        let mut map = Map::new();
        map.write(1, assign("shipped")).unwrap();
        let refused = map.write_with(2, count_if("paid"), retry_of(100, 2));
        assert_eq!(refused, Err(FailureKind::NotCurrent));
        let mut withdrawal = Withdrawal::default();
        withdrawal.add_doubtful(&[NodeId(1)]);
        while let WithdrawalStep::Withdraw(node) = withdrawal.step() {
            let write = item([Withdrawal::edit()]);
            map.write_with(node.0, write, retry_of(100, 2)).unwrap();
            withdrawal.handle_withdrawn(node);
        }

        map.write(1, assign("paid")).unwrap();
        let late = map.write_with(1, count_if("paid"), |write| write.operation.sequence = 100);
        late == Err(FailureKind::BadOperation) && count(&mut map) == State::Counter(0)
    });
}

#[test]
fn an_owner_that_has_applied_a_write_refuses_its_withdrawal() {
    let mut map = Map::new();
    map.write(1, assign("paid")).unwrap();
    map.cluster.cut(NodeId(1));
    map.write_with(1, count_if("paid"), retry_of(100, 1))
        .unwrap();
    map.write(2, assign("shipped")).unwrap();
    let withdrawal = || item([Withdrawal::edit()]);
    // The other owners get the record of the withdrawal first.
    map.write_with(2, withdrawal(), retry_of(100, 2)).unwrap();

    assert_eq!(count(&mut map), State::Counter(1));
    let refused = map.write_with(1, withdrawal(), retry_of(100, 2));
    assert_eq!(refused, Err(FailureKind::BadOperation));
    assert_eq!(
        map.write_with(1, count_if("paid"), retry_of(100, 3)),
        Ok(())
    );
    assert_eq!(count(&mut map), State::Counter(1));
}
