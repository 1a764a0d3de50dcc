//! Small histories that the search must accept or reject.

use std::time::Duration;

use super::History;
use wire::{Precondition, StrongAction, StrongResponse};

fn put(history: &mut History, value: u8) -> usize {
    let value = Some(vec![value].into());
    let condition = Precondition::None;
    history.call(
        0,
        StrongAction::Write {
            value,
            condition,
            ttl_ms: None,
            extended_ttl: None,
        },
    )
}

fn written(history: &mut History, put: usize, version: u64) {
    let response = StrongResponse::Written {
        is_applied: true,
        version,
        is_repeated: false,
    };
    assert_eq!(history.answer(put, response), Ok(()));
}

fn read(history: &mut History, value: u8, version: u64) {
    let get = history.call(0, StrongAction::Get);
    let value = Some(vec![value].into());
    assert_eq!(
        history.answer(
            get,
            StrongResponse::Entry {
                value,
                version,
                ttl_ms: None,
                long_ttl_ms: None,
            }
        ),
        Ok(())
    );
}

#[test]
fn a_write_without_an_answer_may_take_effect_late_but_only_once() {
    let mut history = History::default();
    put(&mut history, 1);
    let second = put(&mut history, 2);
    written(&mut history, second, 5);
    read(&mut history, 2, 5);
    read(&mut history, 1, 6);
    assert_eq!(history.check_keys(), Ok(()));
    read(&mut history, 2, 5);
    assert!(history.check_keys().is_err());
}

#[test]
fn a_write_that_was_reported_as_not_applied_explains_no_read() {
    let mut history = History::default();
    let refused = put(&mut history, 1);
    read(&mut history, 1, 5);
    assert_eq!(history.check_keys(), Ok(()));
    history.withdraw(refused);
    assert!(history.check_keys().is_err());
}

#[test]
fn concurrent_writes_take_effect_in_the_order_of_their_versions() {
    for (last, is_linearizable) in [((1, 6), true), ((2, 5), false)] {
        let mut history = History::default();
        let one = put(&mut history, 1);
        let other = put(&mut history, 2);
        written(&mut history, one, 6);
        written(&mut history, other, 5);
        read(&mut history, last.0, last.1);
        assert_eq!(history.check_keys().is_ok(), is_linearizable);
    }
}

#[test]
fn a_value_expires_no_earlier_than_its_time_to_live() {
    for (read_ms, is_linearizable) in [(999, false), (1_000, true)] {
        let mut history = History::default();
        let write = StrongAction::Write {
            value: Some(vec![1].into()),
            condition: Precondition::None,
            ttl_ms: Some(1_000),
            extended_ttl: None,
        };
        let write = history.call(0, write);
        written(&mut history, write, 5);
        history.set_time(Duration::from_millis(read_ms));
        let get = history.call(0, StrongAction::Get);
        let nothing = StrongResponse::Entry {
            value: None,
            version: 0,
            ttl_ms: None,
            long_ttl_ms: None,
        };
        assert_eq!(history.answer(get, nothing), Ok(()));
        assert_eq!(history.check_keys().is_ok(), is_linearizable);
    }
}
