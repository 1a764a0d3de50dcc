//! Tests of calls that wait in the client.

use std::time::Duration;

use crate::api::fake::{Action, FakeCluster};
use starling::{Client, ErrorKind, Outcome, Profile};

/// Returns a client with as many calls in flight as its only node may have. The node does not
/// answer.
async fn busy(profile: Profile) -> (FakeCluster, Client) {
    let fake = FakeCluster::start(1, |_, _| Action::Silence);
    let builder = fake.builder().default_profile(profile.max_retries(0));
    let client = builder
        .connect()
        .await
        .expect("the node accepts the client");
    for _ in 0..100 {
        let put = client.bucket("values").put("ada", "x");
        tokio::spawn(put.timeout(Duration::from_secs(600)).into_future());
    }
    while fake.writes().len() < IN_FLIGHT {
        tokio::task::yield_now().await;
    }
    (fake, client)
}

#[tokio::test]
async fn a_waiting_call_fails_if_the_nodes_complete_nothing() {
    let (fake, client) = busy(Profile::new()).await;
    let put = client.bucket("values").put("ada", "x");
    let error = put.timeout(Duration::from_millis(50)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    assert_eq!(error.outcome(), Outcome::NotApplied);
    assert!(error.to_string().contains("nothing was sent"), "{error}");
    assert_eq!(fake.writes().len(), IN_FLIGHT);
}

#[tokio::test]
async fn a_program_can_limit_how_long_calls_wait() {
    let profile = Profile::new().queue_timeout(Duration::from_millis(50));
    let (_fake, client) = busy(profile).await;
    let put = client.bucket("values").put("ada", "x");
    let error = put.timeout(Duration::from_secs(600)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    assert!(error.to_string().contains("queue_timeout"), "{error}");
}

#[tokio::test]
async fn reads_do_not_wait_for_writes() {
    let (fake, client) = busy(Profile::new()).await;
    let get = client.bucket("values").get("ada");
    let read = tokio::spawn(get.timeout(Duration::from_secs(600)).into_future());
    while fake.nodes[0].requests().len() <= IN_FLIGHT {
        tokio::task::yield_now().await;
    }
    assert_eq!(fake.writes().len(), IN_FLIGHT);
    read.abort();
}

/// How many calls a new client has in flight at one node.
const IN_FLIGHT: usize = 64;

/// A program that starts 300,000 calls at once has as many futures in memory.
#[tokio::test]
async fn a_waiting_call_takes_little_memory() {
    let fake = FakeCluster::start(1, |_, _| Action::Silence);
    let values = fake.client().await.bucket("values");
    let put = values.put("ada", "x").into_future();
    let get = values.get("ada").into_future();
    let sizes = [size_of_val(&*put), size_of_val(&*get)];
    assert!(sizes.iter().all(|&size| size < 1_600), "{sizes:?}");
}
