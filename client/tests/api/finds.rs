//! Tests of finds within a partition key: which owners they ask.

use crate::api::fake::{Action, FakeCluster};
use ring::NodeId;
use starling::wire::{CandidatePage, FindBasis, FindResponse, Request, Response};
use starling::{Client, Error, IndexOrder};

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
