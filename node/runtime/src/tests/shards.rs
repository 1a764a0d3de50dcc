//! Nodes that use several cores.

use super::harness::{World, eventually, is_ready};
use crate::Node;
use crate::config::{Config, ShardCount};
use wire::{Kind, Response, State};

fn with_shards(config: Config, shards: u32) -> Config {
    let mut config = config;
    config.node.shards = ShardCount::try_from(shards).expect("a small number");
    config
}

fn has_value(response: &Response) -> bool {
    matches!(response, Response::Read(read) if matches!(read.state, State::Value(_)))
}

#[test]
fn nodes_with_different_numbers_of_shards_form_one_cluster() {
    let world = World::new();
    let mut nodes = world.cluster_of(3, |config| {
        let shards = if config.node.name.as_str() == "node-1" {
            1
        } else {
            3
        };
        with_shards(config, shards)
    });
    let client = world.client(&nodes[0].1);
    let created = client.create_bucket("b", Kind::Value);
    assert!(matches!(created, Response::Bucket(_)), "{created:?}");
    let keys: Vec<String> = (0..40).map(|key| format!("k{key}")).collect();
    // Each connection belongs to the next shard, and reaches the vnodes of all of them.
    for (_, node) in &nodes {
        for _ in 0..3 {
            let client = world.client(node);
            for key in &keys {
                eventually("the bucket is known, and all owners are reached", || {
                    matches!(client.put(key, b"v", 3), Response::Written(_))
                });
                assert!(has_value(&client.get(key, 1, true)), "{key}");
                assert!(has_value(&client.get(key, 3, false)), "{key}");
            }
        }
    }
    let (config, node) = nodes.pop().expect("three nodes");
    node.shutdown().expect("an orderly end");
    let node = Node::start(with_shards(config, 2)).expect("the node again");
    eventually("the node is ready again", || is_ready(&node));
    let client = world.client(&node);
    for key in &keys {
        eventually("it has what it had in other shards", || {
            has_value(&client.get(key, 1, true))
        });
    }
    node.shutdown().expect("an orderly end");
}
