//! Tests of finds within a partition key: which owners they ask, and what older owners cause.

use crate::api::fake::{Action, FakeCluster, failure};
use ring::NodeId;
use starling::wire::{
    CandidatePage, Failure, FailureKind, FindBasis, FindResponse, Request, Response,
};
use starling::{
    Client, Error, FailureCode, IndexDefinition, IndexOrder, IndexedValue, Outcome, ValueOrder,
};

/// Answers as an owner without candidates.
fn no_candidates(_: &Request) -> Action {
    let mut page = CandidatePage::default();
    page.partitions.extend([0]);
    let basis = FindBasis {
        layout: ring::LayoutId {
            epoch: 1,
            digest: 0,
        },
        partitions: 16,
        region: String::new(),
        index: 0,
        order: IndexOrder::Text,
        r: 2,
        definition: None,
        lacks_defaults: false,
    };
    Action::Reply(Response::Candidates(Box::new(FindResponse {
        basis,
        page,
        is_stale: false,
    })))
}

fn as_0_6_0(request: &Request) -> Action {
    Action::Reply(match request {
        Request::IndexDefinitions {
            includes_within: false,
            ..
        } => Response::IndexDefinitions(Vec::new()),
        _ => Response::Failed(Failure {
            code: Some(FailureCode::UNKNOWN_REQUEST),
            ..failure(FailureKind::BadRequest, Outcome::NotApplied)
        }),
    })
}

async fn count(client: &Client) -> Result<u32, Error> {
    let find = client.bucket("maps").find_within("key", "author");
    find.eq("ada").count(1).await
}

fn owners(client: &Client) -> Vec<NodeId> {
    client.topology().owners_of("maps", b"key").iter().collect()
}

#[tokio::test]
async fn a_find_asks_r_owners_and_leaves_one_that_hangs() {
    let fake = FakeCluster::start(9, |_, request| no_candidates(request));
    let client = fake.client().await;
    let requests = |node| fake.node(node).requests().len();
    assert_eq!(count(&client).await.unwrap(), 0);
    let mut asked = Vec::from_iter(fake.nodes.iter().map(|node| node.id));
    asked.retain(|&node| requests(node) > 0);
    assert_eq!(asked.len(), 2);
    assert!(asked.iter().all(|node| owners(&client).contains(node)));

    let before = requests(asked[0]);
    fake.node(asked[0]).respond(|_| Action::Silence);
    for _ in 0..20 {
        assert_eq!(count(&client).await.unwrap(), 0);
    }
    assert!(requests(asked[0]) - before < 10);
}

#[tokio::test]
async fn owners_of_0_6_0_are_passed_over_or_named_as_the_cause() {
    let fake = FakeCluster::start(3, |_, request| no_candidates(request));
    let client = fake.client().await;
    let owners = owners(&client);
    fake.node(owners[0]).respond(as_0_6_0);
    assert_eq!(count(&client).await.unwrap(), 0);
    fake.node(owners[1]).respond(as_0_6_0);
    let refusal = count(&client).await.unwrap_err().to_string();
    assert!(refusal.contains("runs 0.6.0"), "{refusal}");

    fake.node(owners[2]).respond(as_0_6_0);
    assert_eq!(client.index_definitions("maps").await.unwrap(), []);
    let text = IndexedValue::Whole(ValueOrder::Text);
    let mut index = IndexDefinition::new(None, "author".parse().unwrap(), text);
    index.is_within_partition_key = true;
    let refusal = client.define_index("maps", index).await.unwrap_err();
    assert!(refusal.to_string().contains("upgrade finish"), "{refusal}");
}
