//! Tests of routing: which nodes the client asks.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::fake::{
    Action, FakeCluster, FakeNode, bucket, failed, layout, read, roles, written,
};
use ring::{NodeId, NodeState};
use starling::wire::{BucketDetails, FailureKind, Request, Response, State};
use starling::{ErrorKind, Kind, Outcome, Profile};

fn cluster(nodes: u64) -> FakeCluster {
    FakeCluster::start(nodes, |_, request| match request {
        Request::Read(_) => read(State::Value(Vec::new()), b""),
        _ => written(b""),
    })
}

#[tokio::test]
async fn pings_fetch_the_map_only_when_it_has_changed() {
    let fake = cluster(3);
    let fetches = || {
        fake.nodes
            .iter()
            .map(FakeNode::topology_requests)
            .sum::<usize>()
    };
    let client = fake.client().await;
    client.ping().await.unwrap();
    let before = fetches();
    for _ in 0..10 {
        client.ping().await.unwrap();
    }
    assert_eq!(fetches(), before);
    fake.publish(&layout(4));
    client.ping().await.unwrap();
    assert!(fetches() > before);
}

#[tokio::test]
async fn every_key_goes_to_its_first_owner() {
    let fake = cluster(5);
    let client = fake.client().await;
    let values = client.bucket("values");
    let mut asked = BTreeSet::new();
    for key in (0..60).map(|key| format!("key-{key}")) {
        let written = values.put(&key, "x").await.unwrap();
        assert_eq!(written.node(), client.owners("values", &key)[0].node);
        asked.insert(written.node());
    }
    assert_eq!(asked.len(), 5, "all nodes are first owners");
}

#[tokio::test]
async fn the_owner_in_the_own_zone_is_asked_while_it_answers_unless_a_write_has_affinity() {
    let fake = cluster(3);
    assert!(fake.builder().zone("Zone 2").connect().await.is_err());
    let client = fake.builder().zone("z2").connect().await.unwrap();
    let values = client.bucket("values");
    for key in (0..20).map(|key| format!("key-{key}")) {
        assert_eq!(values.put(&key, "x").await.unwrap().node(), NodeId(2));
        assert_eq!(values.get(&key).await.unwrap().node(), NodeId(2));
        let conditional = values.put(&key, "x").only_if_current().await.unwrap();
        let nodes = [
            conditional.node(),
            values.delete(&key).await.unwrap().node(),
        ];
        assert_eq!(nodes, [client.owners("values", &key)[0].node; 2]);
    }
    fake.node(NodeId(2)).stop().await;
    assert_ne!(values.get("ada").await.unwrap().node(), NodeId(2));
}

#[tokio::test]
async fn a_zone_moves_no_write_of_a_document_and_no_read_that_could_miss_one() {
    let fake = FakeCluster::start(3, |_, request| match request {
        Request::Read(_) => read(State::Map(Vec::new()), b""),
        _ => written(b""),
    });
    fake.add_bucket("pages", Kind::Map);
    let builder = || fake.builder().zone("z2");
    let client = builder().connect().await.unwrap();
    let hasty = builder().default_profile(Profile::new().w(1));
    let hasty = hasty.connect().await.unwrap().bucket("pages");
    let pages = client.documents::<BTreeMap<char, u8>>("pages");
    for key in (0..10).map(|key| format!("key-{key}")) {
        let mut page = pages.get_or_default(&key).await.unwrap();
        page.insert('a', 1);
        let map = pages.raw().map(&key);
        let nodes = [
            page.save().await.unwrap().node(),
            pages.delete(&key).await.unwrap().node(),
            pages.raw().delete(&key).await.unwrap().node(),
            map.counter("views").add(1).await.unwrap().node(),
            map.remove("views").await.unwrap().node(),
            map.read().r(1).await.unwrap().node(),
            hasty.map(&key).read().await.unwrap().node(),
        ];
        assert_eq!(nodes, [client.owners("pages", &key)[0].node; 7]);
        assert_eq!(map.read().await.unwrap().node(), NodeId(2));
    }
}

#[tokio::test]
async fn a_read_can_be_sent_to_one_node_only() {
    let fake = cluster(3);
    let values = fake.client().await.bucket("values");
    for node in (1..=3).map(NodeId) {
        let found = values.get("ada").local().on_node(node).await.unwrap();
        assert_eq!(found.node(), node);
        let requests = fake.node(node).requests();
        assert!(matches!(&requests[..], [Request::Read(read)] if read.local));
    }
    let error = values.get("ada").on_node(NodeId(9)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::BadRequest);
}

#[tokio::test]
async fn a_read_sent_to_a_node_that_is_not_an_owner_fails() {
    let fake = FakeCluster::start(1, |_, _| failed(FailureKind::NotOwner, Outcome::NotApplied));
    let values = fake.client().await.bucket("values");
    let error = values
        .get("ada")
        .local()
        .on_node(NodeId(1))
        .await
        .unwrap_err();
    assert_eq!((error.kind(), error.attempts()), (ErrorKind::NotOwner, 1));
}

#[tokio::test]
async fn after_not_owner_the_client_refreshes_the_map_and_continues() {
    let fake = cluster(4);
    fake.publish(&layout(3));
    let client = fake.client().await;
    let next = layout(3).next(&roles(4, 2)).unwrap();
    let joined = NodeId(4);
    let key = (0..)
        .map(|key| format!("key-{key}"))
        .find(|key| first_owner(&next, key) == joined)
        .expect("the new node owns some keys");
    let old = client.owners("values", &key)[0].node;
    fake.node(old)
        .respond(|_| failed(FailureKind::NotOwner, Outcome::NotApplied));
    fake.publish(&next);
    let written = client.bucket("values").put(&key, "x").await.unwrap();
    assert_eq!(written.node(), joined);
    assert_eq!(client.topology().layout(), next.id());
}

#[tokio::test]
async fn a_request_bound_to_a_node_that_has_left_says_so_and_refreshes_the_map() {
    let fake = cluster(4);
    let reader = fake.client().await;
    let operator = fake.client().await;
    let gone = NodeId(4);
    let mut after = roles(4, 1);
    let mut role = roles(4, 2).role(gone).unwrap().clone();
    role.state = NodeState::Draining;
    after.insert(gone, &role);
    let next = layout(4).next(&after).unwrap();
    fake.publish(&next);
    fake.node(gone).stop().await;

    let error = reader
        .bucket("values")
        .get("ada")
        .local()
        .on_node(gone)
        .await
        .unwrap_err();
    assert_eq!((error.kind(), error.attempts()), (ErrorKind::NotOwner, 0));
    assert!(error.to_string().contains("kv-4 has left"), "{error}");
    assert_eq!(reader.topology().layout(), next.id());

    let error = operator.node_status().on_node(gone).await.unwrap_err();
    assert!(error.to_string().contains("kv-4 has left"), "{error}");
}

/// Returns the first owner of a key in the bucket `values` in a layout.
fn first_owner(layout: &ring::Layout, key: &str) -> NodeId {
    let ring = ring::Ring::new(crate::api::fake::CLUSTER, layout.clone());
    let token = ring.token(ring::BucketId::of_name("values"), key.as_bytes());
    ring.preference(ring::ReplicaCount::DEFAULT, token).first()
}

#[tokio::test]
async fn a_request_about_the_cluster_goes_to_a_node_with_a_role_first() {
    let fake = FakeCluster::start(6, |_, _| {
        failed(FailureKind::BadRequest, Outcome::NotApplied)
    });
    fake.publish(&layout(1));
    let client = fake.client().await;
    for _ in 0..10 {
        client.access_list().await.unwrap_err();
    }
    assert_eq!(fake.node(NodeId(1)).requests().len(), 10);
}

#[tokio::test]
async fn a_stopped_node_is_avoided() {
    let fake = cluster(3);
    let client = fake.client().await;
    let values = client.bucket("values");
    let owners = client.owners("values", "ada");
    values.put("ada", "x").await.unwrap();
    fake.node(owners[0].node).stop().await;
    for _ in 0..5 {
        let written = values.put("ada", "x").await.unwrap();
        assert_eq!(written.node(), owners[1].node);
    }
    assert_eq!(fake.node(owners[0].node).requests().len(), 1);
}

#[tokio::test]
async fn a_new_client_learns_which_nodes_are_down() {
    let fake = cluster(3);
    let down = &fake.nodes[2];
    down.break_topology();
    let client = fake.client().await;
    let keys = (0..).map(|key| format!("key-{key}"));
    let mut keys = keys.filter(|key| client.owners("values", key)[0].node == down.id);
    let key = keys
        .next()
        .expect("every node is the first owner of some keys");
    fake.nodes[0].set_unreachable(&[down.id]);
    let informed = fake.client().await;
    informed.bucket("values").put(&key, "x").await.unwrap();
    assert_eq!(down.requests(), []);
}

#[tokio::test]
async fn a_bucket_is_sought_at_the_nodes_that_a_cut_off_seed_cannot_reach() {
    let fake = FakeCluster::start(3, |node, _| match node {
        NodeId(1) => failed(FailureKind::UnknownBucket, Outcome::NotApplied),
        _ => Action::Reply(Response::BucketDetails(BucketDetails {
            shape: None,
            properties: bucket("new", Kind::Set),
            ttl: None,
            since_ms: 0,
            max_size: None,
            used_size: None,
        })),
    });
    for node in &fake.nodes {
        node.set_unreachable(&[NodeId(2), NodeId(3)]);
    }
    let found = fake.client().await.find_bucket("new").await.unwrap();
    assert_eq!(found.map(|bucket| bucket.kind), Some(Kind::Set));
}

#[tokio::test]
async fn a_node_that_failed_is_asked_again_after_a_successful_probe() {
    let fake = cluster(3);
    let client = fake.client().await;
    let values = client.bucket("values");
    let first = client.owners("values", "ada")[0].node;
    fake.node(first)
        .respond(|_| failed(FailureKind::ShuttingDown, Outcome::NotApplied));
    assert_ne!(values.put("ada", "x").await.unwrap().node(), first);
    fake.node(first).respond(|_| written(b""));
    let before = fake.node(first).topology_requests();
    while fake.node(first).topology_requests() == before {
        tokio::task::yield_now().await;
    }
    while values.put("ada", "x").await.unwrap().node() != first {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn the_client_waits_until_the_nodes_know_a_new_bucket() {
    let fake = cluster(3);
    let client = fake.client().await;
    for node in &fake.nodes {
        let mut refusals = 2;
        node.respond(move |request| match (request, refusals) {
            (Request::CreateBucket(bucket), _) => {
                Action::Reply(Response::Bucket(starling::BucketProperties {
                    name: bucket.name.clone(),
                    kind: bucket.kind,
                    n: bucket.n,
                    siblings: bucket.siblings,
                    r: 2,
                    w: 2,
                    durability: starling::Durability::Wal,
                    sloppy: false,
                }))
            }
            (_, 1..) => {
                refusals -= 1;
                failed(FailureKind::UnknownBucket, Outcome::NotApplied)
            }
            (_, _) => written(b""),
        });
    }
    let bucket = client.create_bucket("fresh").await.unwrap();
    assert_eq!(bucket.n, 3);
    client.bucket("fresh").put("ada", "x").await.unwrap();
}

#[tokio::test]
async fn a_bucket_that_no_node_knows_is_an_error_at_once() {
    let fake = FakeCluster::start(3, |_, _| {
        failed(FailureKind::UnknownBucket, Outcome::NotApplied)
    });
    let client = fake.client().await;
    let error = client.bucket("invented").put("ada", "x").await.unwrap_err();
    assert_eq!(
        (error.kind(), error.attempts()),
        (ErrorKind::UnknownBucket, 1)
    );
}

#[tokio::test]
async fn a_node_that_refuses_everything_gets_fewer_and_fewer_requests() {
    let refuses = |_: NodeId, _: &Request| failed(FailureKind::Overloaded, Outcome::NotApplied);
    let fake = FakeCluster::start(1, refuses);
    let builder = fake.builder();
    let builder = builder.default_profile(Profile::new().max_retries(0));
    let client = builder.connect().await.unwrap();
    let values = client.bucket("values");
    let mut throttled = 0;
    for _ in 0..300 {
        let error = values.put("ada", "x").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Overloaded, "{error}");
        throttled += usize::from(error.to_string().contains("nothing was sent"));
    }
    let sent = fake.writes().len();
    assert_eq!(sent + throttled, 300);
    assert!((20..150).contains(&sent), "{sent} were sent");
}

#[tokio::test]
async fn a_call_insists_only_after_every_owner_has_sent_it_away() {
    for lagging in [2, 3] {
        let fake = cluster(3);
        let client = fake.client().await;
        let owners = client.owners("values", "ada");
        for owner in &owners[..lagging] {
            fake.node(owner.node)
                .respond(|_| Action::IfInsisted(Box::new(written(b""))));
        }
        let served_by = client
            .bucket("values")
            .put("ada", "x")
            .await
            .unwrap()
            .node();
        assert!(lagging == 3 || served_by == owners[2].node);
    }
}

#[tokio::test]
async fn only_background_work_is_marked() {
    let fake = cluster(1);
    let client = fake.client().await;
    let job = client.background();
    client.bucket("values").put("ada", "x").await.unwrap();
    drop(client);
    job.bucket("values").put("ada", "y").await.unwrap();
    assert_eq!(fake.background_requests(), 1);
}
