//! Tests of which operations a client reports as finished.

use crate::api::fake::{Action, FakeCluster, written};
use crate::api::retries::troubled;
use starling::wire::{Finished, WriteRequest};
use starling::{Client, Error};

async fn increment(client: &Client) -> Result<(), Error> {
    client.bucket("counters").counter("home").add(1).await?;
    Ok(())
}

fn last_write(fake: &FakeCluster) -> Option<WriteRequest> {
    let writes = fake.writes().into_iter().map(|(_, write)| write);
    writes.max_by_key(|write| write.operation.sequence)
}

#[tokio::test]
async fn a_write_that_was_sent_twice_is_never_reported() {
    let fake = troubled(1, |_| Action::Hangup);
    let client = fake.client().await;
    for _ in 1..=4 {
        increment(&client).await.unwrap();
    }
    let last = last_write(&fake).unwrap();
    assert_eq!(last.operation.sequence, 4);
    assert_eq!(last.finished, Some(Finished { start: 2, end: 4 }));
}

#[tokio::test]
async fn a_cancelled_write_is_never_reported() {
    let fake = troubled(1, |_| Action::Silence);
    let client = fake.client().await;
    let has_arrived = async {
        while fake.writes().is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = has_arrived => {}
        result = increment(&client) => panic!("{result:?} without an answer"),
    }
    increment(&client).await.unwrap();
    let last = last_write(&fake).unwrap();
    assert_eq!(last.finished, Some(Finished { start: 2, end: 2 }));
}

#[tokio::test]
async fn no_report_concerns_an_id_that_a_program_knows() {
    let fake = FakeCluster::start(1, |_, _| written(b""));
    let client = fake.client().await;
    let counter = client.bucket("counters").counter("home");
    increment(&client).await.unwrap();
    let given = client.next_operation();
    counter.add(1).operation_id(given).await.unwrap();
    counter.add(1).idempotency_key("order").await.unwrap();
    let writes = fake.writes();
    let reports = writes.iter().map(|(_, write)| write.finished.is_some());
    assert_eq!(reports.collect::<Vec<_>>(), [true, false, false]);
    assert_ne!(writes[0].1.operation.client, given.client);
}
