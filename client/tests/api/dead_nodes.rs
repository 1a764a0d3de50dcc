//! Tests of calls beside a node that hangs, dies or only seems to. The clock of these tests runs
//! slowly, so their times do not depend on the machine.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use tokio::sync::oneshot;
use tokio::time::{advance, sleep, timeout};

use crate::api::fake::{Action, FakeCluster, failed, read, written};
use crate::api::relay::Relay;
use starling::transport::CloseCode;
use starling::wire::{FailureKind, Request, Response, State};
use starling::{Client, ErrorKind, Outcome, Plain, Write};

/// Three nodes, and a young client that is connected to them and never runs out of time.
struct Scene {
    fake: FakeCluster,
    relays: Vec<Relay>,
    client: Client,
}

fn answer(request: &Request) -> Action {
    match request {
        Request::Read(_) => read(State::Set(Vec::new()), b""),
        _ => written(b""),
    }
}

/// Gives the usual answer after a while.
fn answer_after(pause: Duration, request: &Request) -> Action {
    let (sender, later) = oneshot::channel();
    let action = answer(request);
    tokio::spawn(async move {
        sleep(pause).await;
        if let Action::Reply(response) = action {
            sender.send(response).ok();
        }
    });
    Action::Later(later)
}

impl Scene {
    async fn new(round_trip: Duration) -> Self {
        let mut fake = FakeCluster::start(3, |_, request| answer(request));
        let relays = fake.add_relays(round_trip);
        let builder = fake.builder().timeout(HOUR);
        let client = builder.connect().await.expect("the fake nodes answer");
        let scene = Self {
            fake,
            relays,
            client,
        };
        try_join_all((0..3).map(|node| scene.exact_write(node).into_future()))
            .await
            .expect("the fake nodes answer");
        scene
    }

    /// Returns a key whose first owner is the node with this index.
    fn key_of(&self, bucket: &str, node: usize) -> String {
        let is_of_node =
            |key: &String| self.client.owners(bucket, key)[0].node == self.fake.nodes[node].id;
        (0..)
            .map(|key| format!("key-{key}"))
            .find(is_of_node)
            .expect("each node is the first owner of some keys")
    }

    fn write(&self, node: usize) -> Write<Plain> {
        let key = self.key_of("counters", node);
        self.client.bucket("counters").counter(key).add(1)
    }

    fn exact_write(&self, node: usize) -> Write<Plain> {
        self.write(node).return_value()
    }

    /// Reads a page, which is never hedged for being slow.
    async fn read_page(&self, node: usize) {
        let set = self.client.bucket("sets").set(self.key_of("sets", node));
        set.scan().collect().await.expect("the fake nodes answer");
    }

    fn requests(&self) -> usize {
        let nodes = self.fake.nodes.iter();
        nodes.map(|node| node.requests().len()).sum()
    }
}

/// Fails if the future needs a timeout of the client or of its connections.
async fn promptly<T>(future: impl IntoFuture<Output = T>) -> T {
    timeout(Duration::from_millis(700), future)
        .await
        .expect("the call leaves its node soon")
}

#[tokio::test]
async fn pages_and_plain_writes_leave_a_node_that_hangs() {
    let scene = Scene::new(Duration::ZERO).await;
    scene.relays[0].set_paused(true);
    promptly(scene.read_page(0)).await;
    scene.relays[0].set_paused(false);
    scene.relays[1].set_paused(true);
    let written = promptly(scene.write(1)).await.unwrap();
    assert_ne!(written.node(), scene.fake.nodes[1].id);
}

#[tokio::test]
async fn a_burst_beside_a_dead_node_needs_no_budget_and_leaves_its_queue() {
    for is_killed in [false, true] {
        let scene = Scene::new(Duration::ZERO).await;
        scene.relays[0].set_paused(true);
        if is_killed {
            scene.relays[0].kill();
        }
        let writes = (0..300).map(|_| scene.write(0).into_future());
        promptly(try_join_all(writes)).await.unwrap();
        assert_eq!(scene.requests(), 3 + 300);
    }
}

#[tokio::test]
async fn calls_whose_connection_ends_need_no_budget() {
    let scene = Scene::new(Duration::ZERO).await;
    scene.fake.nodes[0].respond(|_| Action::Silence);
    let writes = try_join_all((0..50).map(|_| scene.exact_write(0).into_future()));
    let stop = async {
        while scene.requests() < 3 + 50 {
            tokio::task::yield_now().await;
        }
        scene.fake.nodes[0].close(CloseCode::GOODBYE).await;
    };
    promptly(async { tokio::join!(writes, stop).0 })
        .await
        .unwrap();
}

#[tokio::test]
async fn refusals_of_other_calls_take_no_exact_write_from_its_first_owner() {
    for kind in [FailureKind::Overloaded, FailureKind::ShuttingDown] {
        let scene = Scene::new(Duration::ZERO).await;
        let first = &scene.fake.nodes[0];
        first.respond(move |request| match request {
            Request::Write(write) if write.return_value => answer(request),
            _ => failed(kind, Outcome::NotApplied),
        });
        let others = (0..200).map(|_| scene.write(0).into_future());
        try_join_all(others).await.unwrap();
        for _ in 0..20 {
            assert_eq!(scene.exact_write(0).await.unwrap().node(), first.id);
        }
    }
}

#[tokio::test]
async fn an_exact_write_outwaits_a_short_overload_of_its_first_owner() {
    let scene = Scene::new(Duration::ZERO).await;
    let first = &scene.fake.nodes[0];
    let mut refusals = 0..3;
    first.respond(move |request| match refusals.next() {
        Some(_) => failed(FailureKind::Overloaded, Outcome::NotApplied),
        None => answer(request),
    });
    assert_eq!(scene.exact_write(0).await.unwrap().node(), first.id);
}

#[tokio::test]
async fn an_exact_write_leaves_a_node_that_hangs() {
    let scene = Scene::new(Duration::ZERO).await;
    scene.relays[0].set_paused(true);
    let written = promptly(scene.exact_write(0)).await.unwrap();
    assert_ne!(written.node(), scene.fake.nodes[0].id);
}

#[tokio::test]
async fn a_conflict_beside_an_unanswered_attempt_is_in_doubt_unless_it_is_final() {
    for (is_final, outcome) in [(false, Outcome::MaybeApplied), (true, Outcome::NotApplied)] {
        let scene = Scene::new(Duration::ZERO).await;
        for node in &scene.fake.nodes {
            node.respond(move |_| {
                let mut action = failed(FailureKind::NotCurrent, Outcome::NotApplied);
                if let Action::Reply(Response::Failed(failure)) = &mut action {
                    failure.is_final = is_final;
                }
                action
            });
        }
        scene.relays[0].kill();
        let error = promptly(scene.exact_write(0)).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.outcome()),
            (ErrorKind::NotCurrent, outcome)
        );
    }
}

#[tokio::test]
async fn slow_answers_cause_no_hedge_on_any_link() {
    for round_trip in [0, 150].map(Duration::from_millis) {
        let scene = Scene::new(round_trip).await;
        for node in &scene.fake.nodes {
            node.respond(|request| answer_after(Duration::from_millis(300), request));
        }
        let pages = join_all((0..90).map(|call| scene.read_page(call % 3)));
        let writes = try_join_all((0..90).map(|call| scene.write(call % 3).into_future()));
        tokio::join!(pages, writes).1.unwrap();
        // The scene's own first writes met a link of unknown length, and may have been hedged.
        let is_of_scene = |it: &Request| matches!(it, Request::Write(write) if write.return_value);
        let requests = scene.fake.nodes.iter().flat_map(|node| node.requests());
        assert_eq!(requests.filter(|it| !is_of_scene(it)).count(), 180);
        let pings = Vec::from_iter(scene.fake.nodes.iter().map(|node| node.pings()));
        assert!(pings.iter().all(|&pings| pings < 15), "{pings:?}");
    }
}

#[tokio::test]
async fn a_client_that_is_paused_or_cut_off_hedges_nothing() {
    let scene = Scene::new(Duration::ZERO).await;
    let set_paused = |is_paused| scene.relays.iter().for_each(|it| it.set_paused(is_paused));
    set_paused(true);
    let writes = (0..90).map(|call| scene.write(call % 3).into_future());
    let writes = tokio::spawn(try_join_all(writes));
    sleep(Duration::from_millis(30)).await;
    advance(Duration::from_millis(400)).await;
    sleep(Duration::from_millis(150)).await;
    set_paused(false);
    writes.await.unwrap().unwrap();
    assert_eq!(scene.requests(), 3 + 90);
}

#[tokio::test]
async fn an_idle_client_pings_no_node() {
    let scene = Scene::new(Duration::ZERO).await;
    let pings = || Vec::from_iter(scene.fake.nodes.iter().map(|node| node.pings()));
    sleep(Duration::from_millis(50)).await;
    let before = pings();
    for _ in 0..50 {
        advance(Duration::from_millis(100)).await;
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(pings(), before);
}

#[tokio::test]
async fn a_start_waits_neither_for_a_dead_seed_nor_for_its_opinion_on_quorums() {
    let scene = Scene::new(Duration::ZERO).await;
    scene.relays[0].set_paused(true);
    let start = async {
        let client = scene.fake.client().await;
        client.has_quorums(|_| true).await
    };
    assert_eq!(timeout(Duration::from_millis(240), start).await, Ok(true));
}

#[tokio::test]
async fn the_first_connection_can_be_limited() {
    let scene = Scene::new(Duration::ZERO).await;
    scene.relays.iter().for_each(|relay| relay.set_paused(true));
    let builder = scene
        .fake
        .builder()
        .connect_timeout(Duration::from_millis(100));
    let error = promptly(builder.connect()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unreachable);
    assert!(error.to_string().contains("within 100ms"), "{error}");
}

const HOUR: Duration = Duration::from_secs(3_600);
