//! `starling ring owners`: shows which nodes own a key.

use serde_json::{Value, json};

use crate::data::KeyArgs;
use crate::exit::Exit;
use crate::output::{Output, TableCell};
use ring::{BucketId, PartitionId, ReplicaCount, RingState};
use starling::wire::RingRequest;
use starling::{Client, NodeInfo};
use views::report::decode;

/// Lists the owners of a key.
pub(super) async fn show(
    client: &Client,
    target: &KeyArgs,
    output: Output,
) -> anyhow::Result<Exit> {
    if client.find_bucket(&target.bucket).await?.is_none() {
        output.note(format_args!(
            "there is no bucket {} that this client may use; showing the owners for the cluster's \
             default n",
            target.bucket
        ));
    }
    let (key, map) = (target.key(), client.topology());
    let token = map
        .ring()
        .token(BucketId::of_name(&target.bucket), &key.partition);
    let partition = map.ring().layout().q_bits().partition(token);
    let owners = client.owners(&target.bucket, key);
    let mut others = in_live_layouts(client, &target.bucket, partition).await;
    others.retain(|other| !owners.contains(other));
    if output.is_json() {
        output.json(&json!({
            "v": 1,
            "token": format!("{:016x}", token.0),
            "partition": partition.0,
            "layout": map.layout().to_string(),
            "owners": owners.iter().map(to_json).collect::<Vec<_>>(),
            "also_written": others.iter().map(to_json).collect::<Vec<_>>(),
        }))?;
        return Ok(Exit::Done);
    }
    output.line(format_args!(
        "token {:016x}   partition {} of {}   layout {}",
        token.0,
        partition.0,
        map.ring().layout().q_bits().partition_count(),
        map.layout()
    ))?;
    let rows = owners.iter().enumerate().map(row).collect();
    output.table(&["", "ID", "NAME", "ADDRESS"], rows)?;
    if !others.is_empty() {
        let names: Vec<&str> = others.iter().map(|other| other.name.as_str()).collect();
        let names = names.join(", ");
        let why = if map.all_regions().has_regions() {
            "with all regions"
        } else {
            "the ring is changing"
        };
        output.line(format_args!("{why}: writes also go to {names}"))?;
    }
    Ok(Exit::Done)
}

fn row((index, owner): (usize, &NodeInfo)) -> Vec<TableCell> {
    let address = owner.addresses.first().cloned().unwrap_or_default();
    vec![
        (index + 1).to_string().into(),
        owner.node.to_string().into(),
        owner.name.clone().into(),
        address.into(),
    ]
}

fn to_json(owner: &NodeInfo) -> Value {
    json!({
        "node": owner.node.to_string(),
        "name": owner.name,
        "addresses": owner.addresses,
    })
}

/// Returns the owners of a partition in any live layout.
async fn in_live_layouts(client: &Client, bucket: &str, partition: PartitionId) -> Vec<NodeInfo> {
    let report = client.change_ring(RingRequest::Show).await.ok();
    let state = report.and_then(|report| decode::<RingState>(&report.ring).ok());
    let map = client.topology();
    let n = map
        .bucket(bucket)
        .and_then(|bucket| ReplicaCount::new(bucket.n).ok());
    let n = n.unwrap_or_else(|| map.ring().layout().n());
    let ring = state.map(|state| state.ring(map.cluster(), state.oldest().id()));
    let owners = ring.iter().flat_map(|ring| ring.all_owners(n, partition));
    owners.filter_map(|node| map.node(node).cloned()).collect()
}
