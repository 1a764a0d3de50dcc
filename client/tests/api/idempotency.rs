//! Tests of `Written::is_new` for calls with the same idempotency key, also if answers are lost.

use std::sync::{Arc, Mutex};

use crate::api::fake::{Action, FakeCluster, written};
use starling::wire::{OperationId, Request, Response};
use starling::{Client, Written};

/// Starts nodes that share their records of operations, and lose the first `lost` answers.
fn nodes(count: u64, lost: usize) -> FakeCluster {
    let known: Arc<Mutex<Vec<OperationId>>> = Arc::default();
    let lost = Arc::new(Mutex::new(lost));
    FakeCluster::start(count, move |_, request| {
        let Request::Write(write) = request else {
            return Action::Silence;
        };
        let mut known = known.lock().expect("no thread panics with the lock");
        let is_known = known.contains(&write.operation);
        known.push(write.operation);
        let mut lost = lost.lock().expect("no thread panics with the lock");
        if *lost > 0 {
            *lost -= 1;
            return Action::Hangup;
        }
        let mut answer = written(b"");
        if let Action::Reply(Response::Written(written)) = &mut answer {
            written.repeated = is_known;
        }
        answer
    })
}

async fn order(client: &Client, name: &str) -> Written {
    let put = client.bucket("values").put("order", "two books");
    put.idempotency_key(name).await.expect("an order is placed")
}

#[tokio::test]
async fn only_the_first_of_two_calls_with_one_key_is_new() {
    let fake = nodes(1, 0);
    for (name, expected) in [("42", true), ("42", false), ("43", true)] {
        let written = order(&fake.client().await, name).await;
        assert_eq!(written.is_new(), Some(expected), "{name}");
        assert_eq!(written.is_repeated(), !expected);
    }
}

#[tokio::test]
async fn the_clients_own_retry_is_not_mistaken_for_an_earlier_call() {
    let fake = nodes(1, 1);
    let client = fake.client().await;
    let written = order(&client, "42").await;
    assert!(written.is_repeated(), "the first answer was lost");
    assert_eq!(written.is_new(), None, "another call may have been first");
    assert_eq!(order(&client, "42").await.is_new(), Some(false));
}

#[tokio::test]
async fn a_write_without_an_idempotency_key_is_always_new() {
    let fake = nodes(1, 2);
    let client = fake.client().await;
    let written = client.bucket("values").put("order", "a pen").await.unwrap();
    assert!(written.is_repeated());
    assert_eq!(written.is_new(), Some(true));
}

#[tokio::test]
async fn only_the_first_owner_can_say_that_an_operation_is_new() {
    let fake = nodes(3, 0);
    let client = fake.client().await;
    let first = client.owners("values", "order")[0].node;
    fake.node(first).stop().await;
    let written = order(&client, "42").await;
    assert_ne!(written.node(), first);
    assert_eq!(written.is_new(), None);
}
