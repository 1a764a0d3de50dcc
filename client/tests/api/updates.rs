//! Tests of updates: how long they run, and that they make their change once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use serde_bytes::ByteBuf;

use crate::api::fake::{Action, FakeCluster, failed, mutation, read};
use starling::wire::{
    Durability, FailureKind, Mutation, Request, Response, State, WriteRequest, WriteResponse,
};
use starling::{Client, ErrorKind, OperationId, Outcome, Profile};

/// A node with one key. It has the version of its value and the records of operations.
#[derive(Default)]
struct Store {
    value: Vec<ByteBuf>,
    version: u64,
    records: BTreeMap<String, ByteBuf>,
    /// How the next writes fail, the last entry first.
    trouble: Vec<Trouble>,
}

/// How a write fails.
#[derive(Clone, Copy)]
enum Trouble {
    /// The connection is lost before the write is applied.
    LostBefore,
    /// The connection is lost after the write was applied.
    LostAfter,
    /// Another write came first, and an earlier attempt may have been applied.
    Doubtful,
}

impl Store {
    fn answer(&mut self, request: &Request) -> Action {
        match request {
            Request::Read(_) => {
                let state = State::Value(self.value.clone());
                read(state, &self.version.to_be_bytes())
            }
            Request::Write(write) => match self.trouble.pop() {
                None => self.write(write),
                Some(Trouble::LostBefore) => Action::Hangup,
                Some(Trouble::LostAfter) => {
                    self.write(write);
                    Action::Hangup
                }
                Some(Trouble::Doubtful) => failed(FailureKind::NotCurrent, Outcome::MaybeApplied),
            },
            _ => Action::Silence,
        }
    }

    fn write(&mut self, write: &WriteRequest) -> Action {
        let Mutation::Put(value) = mutation(write) else {
            return Action::Silence;
        };
        let record = self.records.get(&write.operation.to_string());
        let repeated = record.is_some();
        if record.is_some_and(|known| known != value) {
            return failed(FailureKind::BadOperation, Outcome::NotApplied);
        }
        if !repeated {
            if write.items[0].context.as_slice() != self.version.to_be_bytes() {
                return failed(FailureKind::NotCurrent, Outcome::NotApplied);
            }
            self.version += 1;
            self.value = vec![value.clone()];
            let operation = write.operation.to_string();
            self.records.insert(operation, value.clone());
        }
        Action::Reply(Response::Written(WriteResponse {
            contexts: vec![ByteBuf::from(self.version.to_be_bytes())],
            acks: 2,
            state: None,
            repeated,
            stand_ins: 0,
            owners: 3,
            ttl_ms: None,
        }))
    }
}

/// Starts a cluster of one node with one key.
fn store(trouble: &[Trouble]) -> FakeCluster {
    let store = Arc::new(Mutex::new(Store {
        trouble: trouble.to_vec(),
        ..Store::default()
    }));
    FakeCluster::start(1, move |_, request| {
        let mut store = store.lock().expect("no thread panics with the lock");
        store.answer(request)
    })
}

/// Returns the highest number among the siblings plus one, as text.
fn next(siblings: &[Bytes]) -> String {
    let number = |text: &Bytes| String::from_utf8_lossy(text).parse::<u32>().ok();
    let most = siblings.iter().filter_map(number).max();
    (most.unwrap_or(0) + 1).to_string()
}

async fn current(client: &Client) -> String {
    let read = client
        .bucket("values")
        .get("k")
        .await
        .expect("the node answers");
    let value = read.into_single().expect("there are no siblings");
    value.map_or_else(String::new, |value| String::from_utf8_lossy(&value).into())
}

/// Returns a client that does not retry.
async fn without_retries(fake: &FakeCluster) -> Client {
    let builder = fake.builder();
    let builder = builder.default_profile(Profile::new().max_retries(0));
    builder
        .connect()
        .await
        .expect("the node accepts the client")
}

const PATIENCE: Duration = Duration::from_secs(120);

#[tokio::test]
async fn concurrent_updates_of_one_key_all_succeed() {
    let fake = store(&[]);
    let client = fake.client().await;
    let values = client.bucket("values");
    let updates = (0..32).map(|_| {
        // An update borrows nothing, so it can be spawned.
        tokio::spawn(values.update("k", next).timeout(PATIENCE))
    });
    for update in updates.collect::<Vec<_>>() {
        update.await.unwrap().unwrap();
    }
    assert_eq!(current(&client).await, "32");
}

#[tokio::test]
async fn an_update_fails_at_its_timeout_and_says_why() {
    let fake = FakeCluster::start(1, |_, request| match request {
        Request::Read(_) => read(State::Value(Vec::new()), b""),
        _ => failed(FailureKind::NotCurrent, Outcome::NotApplied),
    });
    let values = fake.client().await.bucket("values");
    let update = values.update("k", next).timeout(Duration::from_secs(1));
    let error = update.await.unwrap_err();
    assert_eq!(
        (error.kind(), error.outcome()),
        (ErrorKind::NotCurrent, Outcome::NotApplied)
    );
    assert!(
        error.to_string().contains("other writes came first"),
        "{error}"
    );
    assert!(fake.writes().len() > 1);
}

#[tokio::test]
async fn the_options_of_an_update_reach_the_node() {
    let fake = store(&[]);
    let values = fake.client().await.bucket("values");
    let update = values.update("k", next).r(2).w(3);
    let update = update.durability(Durability::Synced);
    update.ttl(Duration::from_secs(60)).await.unwrap();
    let (_, write) = fake.writes().remove(0);
    assert_eq!((write.w, write.ttl_ms), (Some(3), Some(60_000)));
    assert_eq!(write.durability, Some(Durability::Synced));
    let requests = fake.nodes[0].requests();
    assert!(matches!(&requests[0], Request::Read(read) if read.r == Some(2)));
}

#[tokio::test]
async fn an_update_that_may_have_been_applied_can_be_repeated_and_counts_once() {
    for trouble in [Trouble::LostBefore, Trouble::LostAfter] {
        let fake = store(&[trouble]);
        let client = without_retries(&fake).await;
        let values = client.bucket("values");
        let error = values.update("k", next).await.unwrap_err();
        assert_eq!(error.outcome(), Outcome::MaybeApplied);
        let operation = error.operation().unwrap();
        let was_applied = matches!(trouble, Trouble::LostAfter);
        for is_repeated in [was_applied, true] {
            let update = values.update("k", next).operation_id(operation);
            let written = update.await.unwrap();
            assert_eq!(written.is_repeated(), is_repeated);
            assert_eq!(current(&client).await, "1");
        }
        // Without this id, it is another update.
        values.update("k", next).await.unwrap();
        assert_eq!(current(&client).await, "2");
    }
}

#[tokio::test]
async fn an_update_with_an_idempotency_key_counts_once_even_after_other_writes() {
    let fake = store(&[]);
    let client = fake.client().await;
    let values = client.bucket("values");
    let order = || values.update("k", next).idempotency_key("order-42");
    assert!(!order().await.unwrap().is_repeated());
    values.update("k", next).await.unwrap();
    let repeated = order().await.unwrap();
    assert!(repeated.is_repeated());
    assert_eq!(current(&client).await, "2");
    // The repeated update returns the context of the current value.
    let put = values.put("k", "7").context(repeated.context());
    put.only_if_current().await.unwrap();
    // A put with the same idempotency key is another operation.
    let seen = values.get("k").await.unwrap();
    let put = values.put("k", "8").context(seen.context());
    assert!(!put.idempotency_key("order-42").await.unwrap().is_repeated());
}

#[tokio::test]
async fn a_refusal_that_leaves_a_doubt_is_followed_by_no_round() {
    let fake = store(&[Trouble::Doubtful]);
    let client = fake.client().await;
    let update = || client.bucket("values").update("k", next);
    let error = update().await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::MaybeApplied);
    update()
        .operation_id(error.operation().unwrap())
        .await
        .unwrap();
    assert_eq!(current(&client).await, "1");
    let writes = fake.writes();
    let ids: Vec<OperationId> = writes.iter().map(|(_, write)| write.operation).collect();
    // The third write replaces the second one, so that no older version is returned instead.
    assert_eq!(ids.len(), 3);
    assert!(ids[0] == ids[1] && ids[1] != ids[2]);
    assert_eq!(mutation(&writes[1].1), mutation(&writes[2].1));
}

#[tokio::test]
async fn a_repeated_typed_update_returns_the_current_value() {
    let fake = store(&[]);
    let numbers = fake.client().await.typed::<u32>("values");
    let most = |all: Vec<u32>| all.into_iter().max().unwrap_or(0);
    let order = || {
        let update = numbers.update("k", most, |number| number.unwrap_or(0) + 1);
        update.idempotency_key("order-42")
    };
    let (number, _) = order().await.unwrap();
    assert_eq!(number, 1);
    numbers
        .put("k", &9)
        .context(numbers.get("k").await.unwrap().context())
        .await
        .unwrap();
    let (number, written) = order().await.unwrap();
    assert!(number == 9 && written.is_repeated());
}
