//! Tests of automatic retries: which nodes are asked, with which operation id, and until when.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::api::fake::{Action, FakeCluster, failed, read, written};
use ring::NodeId;
use starling::wire::{FailureKind, Request, Response, State};
use starling::{ErrorKind, Outcome, Profile};

/// Starts nodes that react to the first `count` requests with `trouble`.
pub(crate) fn troubled(count: usize, trouble: fn(NodeId) -> Action) -> FakeCluster {
    let seen = Arc::new(AtomicUsize::new(0));
    FakeCluster::start(3, move |node, request| {
        if seen.fetch_add(1, Ordering::Relaxed) < count {
            return trouble(node);
        }
        match request {
            Request::Read(_) => read(State::Value(Vec::new()), b""),
            _ => written(b""),
        }
    })
}

#[tokio::test]
async fn a_retry_keeps_the_operation_id() {
    let fake = troubled(2, |_| Action::Hangup);
    let client = fake.client().await;
    client
        .bucket("counters")
        .counter("home")
        .add(1)
        .await
        .unwrap();
    let writes = fake.writes();
    assert_eq!(writes.len(), 3);
    let first = writes[0].1.operation;
    assert!(writes.iter().all(|(_, write)| write.operation == first));
    client
        .bucket("counters")
        .counter("home")
        .add(1)
        .await
        .unwrap();
    let others = fake
        .writes()
        .into_iter()
        .filter(|(_, write)| write.operation != first);
    assert_eq!(others.count(), 1, "another operation has another id");
}

#[tokio::test]
async fn an_operation_that_was_tried_before_sends_its_age() {
    let fake = troubled(0, |_| Action::Silence);
    let client = fake.client().await;
    let add = client.bucket("counters").counter("home").add(1);
    add.tried_before(Duration::from_secs(60)).await.unwrap();
    client
        .bucket("counters")
        .counter("home")
        .add(1)
        .await
        .unwrap();
    let ages: Vec<u64> = fake
        .writes()
        .iter()
        .map(|(_, write)| write.age_ms)
        .collect();
    assert!(ages[0] >= 60_000 && ages[1] == 0, "{ages:?}");
}

#[tokio::test]
async fn a_write_is_retried_at_the_same_coordinator_and_then_at_the_next() {
    let fake = troubled(2, |_| Action::Hangup);
    let client = fake.client().await;
    let owners = client.owners("counters", "home");
    let done = client
        .bucket("counters")
        .counter("home")
        .add(1)
        .await
        .unwrap();
    assert_eq!(done.node(), owners[1].node);
    assert_eq!(fake.node(owners[0].node).requests().len(), 2);
    assert_eq!(fake.node(owners[1].node).requests().len(), 1);
}

#[tokio::test]
async fn a_silent_node_delays_one_call_but_not_the_next() {
    let fake = troubled(0, |_| Action::Silence);
    let client = fake.client().await;
    let owners = client.owners("counters", "home");
    let silent = fake.node(owners[0].node);
    silent.respond(|_| Action::Silence);
    let counter = client.bucket("counters").counter("home");
    let add = || counter.add(1).timeout(Duration::from_millis(1_500));
    assert_eq!(add().await.unwrap().node(), owners[1].node);
    assert_eq!(silent.requests().len(), 2);
    // A probe that the node answers does not make it the first choice again at once.
    assert_eq!(add().await.unwrap().node(), owners[1].node);
}

#[tokio::test]
async fn a_write_to_a_silent_node_is_also_sent_to_the_next_one() {
    let fake = troubled(0, |_| Action::Silence);
    let client = fake.client().await;
    let owners = client.owners("counters", "home");
    let silent = fake.node(owners[0].node);
    silent.respond(|_| Action::Silence);
    // Without a hedge, the first attempt would last for a third of this timeout.
    let counter = client.bucket("counters").counter("home");
    let add = counter.add(1).timeout(Duration::from_secs(600));
    assert_eq!(add.await.unwrap().node(), owners[1].node);
    let writes = fake.writes();
    let nodes: Vec<NodeId> = writes.iter().map(|(node, _)| *node).collect();
    assert_eq!(nodes.len(), 2, "{nodes:?}");
    assert_eq!(writes[0].1.operation, writes[1].1.operation);
}

#[tokio::test]
async fn a_delete_whose_hedge_is_still_under_way_is_repeated_so_that_it_leaves_a_record() {
    let fake = troubled(0, |_| Action::Silence);
    let client = fake.client().await;
    let owners = client.owners("values", "ada");
    let (hedged, answer) = tokio::sync::oneshot::channel();
    let (mut hedged, mut answer) = (Some(hedged), Some(answer));
    let first = fake.node(owners[0].node);
    first.respond(move |_| answer.take().map_or_else(|| written(b""), Action::Later));
    fake.node(owners[1].node).respond(move |_| {
        if let (Some(hedged), Action::Reply(response)) = (hedged.take(), written(b"")) {
            hedged.send(response).unwrap();
        }
        Action::Silence
    });
    let delete = client.bucket("values").delete("ada");
    delete.timeout(Duration::from_secs(600)).await.unwrap();
    let mut writes = fake.writes();
    writes.retain(|(node, _)| *node == first.id);
    let are_retries = writes.iter().map(|(_, write)| write.age_ms > 0);
    assert_eq!(Vec::from_iter(are_retries), [false, true]);
}

#[tokio::test]
async fn a_read_leaves_a_silent_node_even_without_hedges_and_with_an_overdue_second_node() {
    let fake = FakeCluster::start(2, |_, _| Action::Silence);
    let client = fake.client().await;
    let first = |key: &str| client.owners("values", key)[0].node;
    let keys: Vec<String> = (0..64).map(|n| format!("key-{n}")).collect();
    let ours = keys[0].clone();
    let of_other = keys.iter().find(|key| first(key) != first(&ours)).unwrap();
    let overdue = fake.node(first(of_other));
    let wanted = ours.clone();
    overdue.respond(move |request| match request {
        Request::Read(asked) if asked.key.partition == wanted.as_bytes() => {
            read(State::Value(Vec::new()), b"")
        }
        _ => Action::Silence,
    });
    // These reads use up all hedges, and are never answered by either node.
    let values = client.bucket("values");
    let get = |key: &String| values.get(key.clone()).timeout(Duration::from_secs(600));
    let others: Vec<_> = (0..15)
        .map(|_| tokio::spawn(get(of_other).into_future()))
        .collect();
    while overdue.requests().len() < others.len() {
        tokio::task::yield_now().await;
    }
    // Without a second attempt, the first one would last for a third of the timeout.
    let found = get(&ours).await.unwrap();
    assert_eq!(found.node(), overdue.id);
    others.iter().for_each(tokio::task::JoinHandle::abort);
}

#[tokio::test]
async fn a_read_is_retried_at_the_next_owner() {
    let fake = troubled(1, |_| Action::Hangup);
    let client = fake.client().await;
    let owners = client.owners("values", "ada");
    let found = client.bucket("values").get("ada").await.unwrap();
    assert_eq!(found.node(), owners[1].node);
}

#[tokio::test]
async fn an_idempotency_key_gives_the_same_operation_id_at_every_client() {
    let fake = troubled(0, |_| Action::Silence);
    for _ in 0..2 {
        let counter = fake.client().await.bucket("counters").counter("orders");
        counter.add(1).idempotency_key("order-42").await.unwrap();
    }
    let writes = fake.writes();
    assert_eq!(writes[0].1.operation, writes[1].1.operation);
}

#[tokio::test]
async fn a_write_waits_while_nodes_are_overloaded() {
    let fake = troubled(2, |_| failed(FailureKind::Overloaded, Outcome::NotApplied));
    fake.client()
        .await
        .bucket("values")
        .put("ada", "x")
        .await
        .unwrap();
    assert_eq!(fake.writes().len(), 3);
}

#[tokio::test]
async fn the_deadline_covers_all_attempts_and_a_sent_write_may_be_applied() {
    let fake = troubled(usize::MAX, |_| Action::Silence);
    let client = fake.client().await;
    let begun = Instant::now();
    let timeout = Duration::from_millis(400);
    let error = client
        .bucket("counters")
        .counter("home")
        .add(1)
        .timeout(timeout)
        .await
        .unwrap_err();
    assert!(
        begun.elapsed() < Duration::from_secs(3),
        "{:?}",
        begun.elapsed()
    );
    assert_eq!(
        (error.kind(), error.outcome()),
        (ErrorKind::Timeout, Outcome::MaybeApplied)
    );
    assert!(error.is_retryable());
    let operation = error.operation().expect("writes have operation ids");
    assert!(
        fake.writes()
            .iter()
            .all(|(_, write)| write.operation == operation)
    );
    let allowed = fake
        .writes()
        .iter()
        .map(|(_, write)| write.timeout_ms)
        .max();
    assert!(
        allowed < Some(400),
        "the node's timeout is shorter than the client's"
    );
}

#[tokio::test]
async fn a_read_that_timed_out_applied_nothing() {
    let fake = troubled(usize::MAX, |_| Action::Silence);
    let query = fake.client().await.bucket("values").get("ada");
    let error = query.timeout(Duration::from_millis(200)).await.unwrap_err();
    assert_eq!(
        (error.kind(), error.outcome()),
        (ErrorKind::Timeout, Outcome::NotApplied)
    );
}

#[tokio::test]
async fn a_write_below_its_quorum_reports_how_many_replicas_have_it() {
    let below = |_| {
        let outcome = Outcome::AppliedBelowQuorum {
            acks: 1,
            required: 2,
        };
        failed(FailureKind::QuorumNotReached, outcome)
    };
    let fake = troubled(usize::MAX, below);
    let client = fake.client().await;
    let first = client.owners("values", "ada")[0].node;
    let put = client.bucket("values").put("ada", "x");
    let error = put.timeout(Duration::from_secs(1)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::QuorumNotReached);
    assert_eq!(
        error.outcome(),
        Outcome::AppliedBelowQuorum {
            acks: 1,
            required: 2
        }
    );
    let at_first = fake
        .writes()
        .iter()
        .filter(|(node, _)| *node == first)
        .count();
    assert!(at_first > 1, "the same coordinator is asked again");
}

#[tokio::test]
async fn an_error_does_not_say_that_nothing_was_done_after_an_attempt_that_was_applied() {
    let fake = troubled(usize::MAX, |_| {
        let Action::Reply(Response::Failed(mut failure)) =
            failed(FailureKind::Storage, Outcome::MaybeApplied)
        else {
            unreachable!()
        };
        failure.message = "too few owners; nothing was done: wait".to_owned();
        Action::Reply(Response::Failed(failure))
    });
    let put = fake.client().await.bucket("values").put("ada", "x");
    let error = put
        .timeout(Duration::from_secs(1))
        .await
        .unwrap_err()
        .to_string();
    let expected = "in one attempt, too few owners: wait [it may have been applied";
    assert!(error.starts_with(expected), "{error}");
}

#[tokio::test]
async fn an_error_says_once_that_a_refusal_holds_only_for_its_attempt() {
    type Trouble = fn(NodeId) -> Action;
    let refusals: [Trouble; 2] = [
        |_| failed(FailureKind::Unavailable, Outcome::NotApplied),
        |_| failed(FailureKind::TooLarge, Outcome::NotApplied),
    ];
    for refusal in refusals {
        let fake = troubled(usize::MAX, refusal);
        let put = fake.client().await.bucket("values").put("ada", "x");
        let second = Duration::from_secs(1);
        let error = put.tried_before(second).timeout(second).await.unwrap_err();
        let text = error.to_string();
        assert_eq!(error.outcome(), Outcome::MaybeApplied);
        assert_eq!(text.matches("one attempt").count(), 1, "{text}");
    }
}

#[tokio::test]
async fn errors_that_a_retry_cannot_fix_are_not_retried() {
    let kinds = [
        FailureKind::WrongKind,
        FailureKind::BadContext,
        FailureKind::BadRequest,
        FailureKind::BadOperation,
        FailureKind::TooLarge,
    ];
    let fake = troubled(0, |_| Action::Silence);
    let client = fake.client().await;
    for kind in kinds {
        for node in &fake.nodes {
            node.respond(move |_| failed(kind, Outcome::NotApplied));
        }
        let error = client.bucket("values").put("ada", "x").await.unwrap_err();
        assert_eq!((error.kind(), error.attempts()), (kind.into(), 1));
        assert!(!error.is_retryable());
    }
}

#[tokio::test]
async fn retries_can_be_turned_off() {
    let fake = troubled(1, |_| failed(FailureKind::Timeout, Outcome::MaybeApplied));
    let builder = fake
        .builder()
        .default_profile(Profile::new().max_retries(0));
    let client = builder.connect().await.unwrap();
    let error = client.bucket("values").put("ada", "x").await.unwrap_err();
    assert_eq!(
        (error.attempts(), error.outcome()),
        (1, Outcome::MaybeApplied)
    );
}

#[tokio::test]
async fn retries_stop_when_the_budget_is_used_up() {
    let fake = troubled(usize::MAX, |_| {
        failed(FailureKind::Timeout, Outcome::NotApplied)
    });
    let users = fake.client().await.bucket("values");
    for _ in 0..60 {
        let query = users.get("ada").timeout(Duration::from_millis(300));
        assert_eq!(query.await.unwrap_err().kind(), ErrorKind::Timeout);
    }
    let asked: usize = fake.nodes.iter().map(|node| node.requests().len()).sum();
    // 60 first attempts, 10 retries from the reserve, 6 earned ones, and a few that refill with
    // time.
    assert!((60..=60 + 10 + 6 + 10).contains(&asked), "{asked}");
}

#[tokio::test]
async fn a_new_client_does_not_wait_long_for_an_owner_that_is_down() {
    let fake = troubled(0, |_| Action::Silence);
    let client = fake.client().await;
    // The client is connected only to the first node, its seed.
    let down = fake.nodes[1].id;
    let key = (0..).map(|key| format!("key-{key}"));
    let mut key = key.filter(|key| client.owners("values", key)[0].node == down);
    let key = key
        .next()
        .expect("every node is the first owner of some keys");
    fake.nodes[1].stop().await;
    let begun = Instant::now();
    let written = client.bucket("values").put(&key, "x").await.unwrap();
    assert_ne!(written.node(), down);
    assert!(
        begun.elapsed() < Duration::from_secs(1),
        "{:?}",
        begun.elapsed()
    );
}

#[tokio::test]
async fn a_seed_that_is_down_hardly_delays_the_client() {
    let fake = troubled(0, |_| Action::Silence);
    fake.nodes[0].stop().await;
    let begun = Instant::now();
    let client = fake.client().await;
    assert!(
        begun.elapsed() < Duration::from_secs(1),
        "{:?}",
        begun.elapsed()
    );
    assert_eq!(client.topology().nodes().count(), 3);
}

#[tokio::test]
async fn an_error_keeps_the_answer_of_a_node_and_lists_all_attempts() {
    let fake = troubled(0, |_| Action::Silence);
    let client = fake.client().await;
    let owners = client.owners("values", "ada");
    fake.node(owners[1].node).respond(|_| {
        let outcome = Outcome::AppliedBelowQuorum {
            acks: 1,
            required: 2,
        };
        failed(FailureKind::QuorumNotReached, outcome)
    });
    fake.node(owners[0].node).stop().await;
    fake.node(owners[2].node).stop().await;
    let put = client
        .bucket("values")
        .put("ada", "x")
        .timeout(Duration::from_secs(1));
    let error = put.await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::QuorumNotReached, "{error}");
    assert_eq!(error.node(), Some(owners[1].node));
    let kinds: Vec<_> = error
        .tried()
        .iter()
        .map(|tried| (tried.node, tried.kind))
        .collect();
    assert!(
        kinds.contains(&(owners[0].node, ErrorKind::Unreachable)),
        "{kinds:?}"
    );
    assert!(
        kinds.contains(&(owners[1].node, ErrorKind::QuorumNotReached)),
        "{kinds:?}"
    );
    let text = error.to_string();
    assert!(
        text.contains(&format!("node kv-{} unreachable", owners[0].node.0)),
        "{text}"
    );
}

#[tokio::test]
async fn the_error_of_a_write_below_its_quorum_names_its_operation() {
    let outcome = Outcome::AppliedBelowQuorum {
        acks: 2,
        required: 3,
    };
    let kind = FailureKind::QuorumNotReached;
    let fake = FakeCluster::start(1, move |_, _| failed(kind, outcome));
    let counter = fake.client().await.bucket("counters").counter("home");
    let error = counter.add(1).await.unwrap_err();
    let id = error.operation().unwrap().to_string();
    assert!(error.to_string().contains(&id), "{error}");
}
