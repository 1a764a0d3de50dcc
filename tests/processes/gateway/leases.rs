//! Leases, by a handle that any gateway takes.

use anyhow::ensure;
use serde_json::json;

use super::{Api, start};
use gateway::Settings;
use starling_tests::cluster::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_has_one_holder_and_ends_unless_its_caller_renews_it() -> anyhow::Result<()> {
    let (cluster, one) = start(3).await?;
    let other = Api::start(cluster.client().await?, Settings::default()).await?;
    one.create("locks", "strong").await?;
    one.send("GET locks/leases/job", &[], "", 404).await?;
    let first = one
        .send(
            "POST locks/leases/job",
            &[],
            json!({ "ttl": "1h", "note": "ada" }),
            200,
        )
        .await?
        .json;
    let handle = json!({ "handle": first["handle"] });
    ensure!(other.get("locks/leases/job").await?["note"] == "ada");
    ensure!(
        other
            .send("POST locks/leases/job", &[], "{}", 409)
            .await?
            .json["type"]
            == "urn:starling:lease_held"
    );
    let renewed = other
        .send("POST locks/leases/job/renew", &[], &handle, 200)
        .await?
        .json;
    ensure!(
        renewed["fencing_token"] == first["fencing_token"] && renewed["valid_for_ms"] == 3_528_000
    );
    let prolonged = handle.to_string().replace(".3600000.", ".9600000.");
    other
        .send("POST locks/leases/job/renew", &[], prolonged, 400)
        .await?;
    other
        .send("POST locks/leases/another/renew", &[], &handle, 409)
        .await?;
    for wanted in [
        json!({ "wait": "31s" }),
        json!({ "ttl": "10ms" }),
        json!({ "ttl": "2h" }),
    ] {
        one.send("POST locks/leases/job", &[], wanted, 400).await?;
    }

    one.send(
        "POST locks/leases/job",
        &[("idempotency-key", "a")],
        "{}",
        400,
    )
    .await?;

    let waits = other.send(
        "POST locks/leases/job",
        &[],
        json!({ "ttl": "4s", "wait": "30s" }),
        200,
    );
    let releases = async {
        until("it waits", async || {
            (one.get("locks/leases/job").await.ok()?["waiters"] == 1).then_some(())
        })
        .await?;
        one.send("POST locks/leases/job/release", &[], &handle, 204)
            .await
    };
    let second = tokio::try_join!(waits, releases)?.0.json;
    let token = |lease: &serde_json::Value| lease["fencing_token"].as_str().unwrap().parse::<u64>();
    ensure!(token(&second)? > token(&first)?);
    one.send("POST locks/leases/job/release", &[], &handle, 204)
        .await?;
    one.send("POST locks/leases/job/renew", &[], &handle, 409)
        .await?;

    // Nobody renews or releases the second one.
    one.send("POST locks/leases/job", &[], json!({ "wait": "30s" }), 200)
        .await?;
    let lost = other
        .send(
            "POST locks/leases/job/renew",
            &[],
            json!({ "handle": second["handle"] }),
            409,
        )
        .await?;
    ensure!(lost.json["type"] == "urn:starling:lease_lost");
    cluster.finish()
}
