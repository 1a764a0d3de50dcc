//! Keys that expire, and conditions on keys that are not strong.

use anyhow::ensure;
use serde_json::json;

use super::start;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_has_a_time_to_live_and_if_match_notices_its_deletion() -> anyhow::Result<()> {
    let (cluster, api) = start(3).await?;
    let bucket = json!({"kind": "value", "key_expiry": "fixed", "ttl": "1h"});
    api.send("PUT b", &[], bucket, 200).await?;
    api.send("PUT b/keys/k", &[("if-match", "*")], "x", 412)
        .await?;
    api.send("PUT b/keys/k", &[("if-none-match", "*")], "x", 200)
        .await?;
    let read = api.send("GET b/keys/k", &[], "", 200).await?;
    ensure!((1..=3_600_000).contains(&read.header("starling-ttl-ms").parse::<u64>()?));

    let extend = json!({"changes": [{"op": "extend", "ttl": "2h"}]});
    let extended = api.send("POST b/keys/k", &[], &extend, 200).await?;
    ensure!(extended.json["exists"] == true, "{extended:?}");

    let unchanged = [("if-match", read.header("etag"))];
    api.send("PUT b/keys/k", &unchanged, "y", 200).await?;
    api.send("PUT b/keys/k", &unchanged, "z", 412).await?;
    let read = api.send("GET b/keys/k/raw", &[], "", 200).await?;
    ensure!(read.body == b"y");
    let unchanged = [("if-match", read.header("etag"))];
    api.send("DELETE b/keys/k", &unchanged, "", 200).await?;
    api.send("DELETE b/keys/k", &unchanged, "", 412).await?;
    let extended = api.send("POST b/keys/k", &[], &extend, 200).await?;
    ensure!(extended.json["exists"] == false, "{extended:?}");
    api.send("GET b/keys/k", &[], "", 404).await?;
    cluster.finish()
}
