//! Tests of the age of an operation. It counts from the first attempt that may have been applied.

use crate::api::fake::Action;
use crate::api::retries::troubled;
use ring::NodeId;
use starling::Outcome;
use starling::wire::{Failure, FailureKind, Response};

/// Returns the ages in the attempts of an increment whose first attempt fails in this way, sorted.
async fn ages_after(trouble: fn(NodeId) -> Action) -> Result<Vec<u64>, starling::Error> {
    let fake = troubled(1, trouble);
    let client = fake.client().await;
    let counter = client.bucket("counters").counter("home");
    counter.add(1).await?;
    let writes = fake.writes().into_iter();
    let mut ages: Vec<u64> = writes.map(|(_, write)| write.age_ms).collect();
    ages.sort_unstable();
    Ok(ages)
}

fn refused_for_a_while(outcome: Outcome) -> Action {
    Action::Reply(Response::Failed(Failure {
        kind: FailureKind::Overloaded,
        outcome,
        message: String::new(),
        retry_after_ms: 60,
        code: None,
        key: None,
        is_final: false,
    }))
}

#[tokio::test]
async fn the_age_includes_the_time_that_a_node_asks_the_client_to_wait() {
    let ages = ages_after(|_| refused_for_a_while(Outcome::MaybeApplied))
        .await
        .unwrap();
    assert!(ages.len() == 2 && ages[0] == 0 && ages[1] >= 60, "{ages:?}");
}

#[tokio::test]
async fn the_age_starts_at_the_first_attempt_that_may_have_been_applied() {
    let ages = ages_after(|_| refused_for_a_while(Outcome::NotApplied))
        .await
        .unwrap();
    assert_eq!(ages, [0, 0]);
    let ages = ages_after(|_| Action::Hangup).await.unwrap();
    assert!(ages.len() == 2 && ages[0] == 0 && ages[1] > 0, "{ages:?}");
}
