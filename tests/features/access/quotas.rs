//! A client above its quota is refused, and the others are not.

use anyhow::{Context, ensure};

use super::{connect, everywhere, until_logged};
use starling::wire::EntryForm;
use starling::{Client, ErrorKind, Key, Kind, Profile, Quota};
use starling_tests::cluster::{Cluster, Options, fetch};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_above_its_quota_is_told_to_wait_and_slows_no_other() -> anyhow::Result<()> {
    let options = Options {
        nodes: 1,
        ..Options::default()
    };
    let cluster = Cluster::start(options).await?;
    let admin = cluster.client().await?;
    admin.create_bucket("carts").await?;
    admin.bucket("carts").put("large", vec![7; 500_000]).await?;
    let limit = cluster.run_line("access limit batch --bytes 100B --requests 1000");
    limit.await?.expect(0, &["requests 1,000, bytes 100 B"])?;
    let url = cluster.url_as(&cluster.certificates().client("batch")?);
    let batch = Client::builder_of_url(&url)?.default_profile(Profile::new().max_retries(0));
    let batch = batch.connect().await?.bucket("carts");
    let shop = connect(&cluster, &cluster.certificates().client("shop")?).await?;

    // This response takes more than an hour of the quota.
    ensure!(batch.get("large").await?.siblings().len() == 1);
    let refused = batch
        .get("large")
        .await
        .err()
        .context("the quota has no effect")?;
    let wait = refused.retry_after().unwrap_or_default();
    ensure!(
        refused.kind() == ErrorKind::Overloaded && wait.as_secs() > 3_600,
        "{refused}"
    );
    ensure!(refused.code() == Some(&starling::FailureCode::OVER_QUOTA));
    ensure!(shop.bucket("carts").get("large").await?.siblings().len() == 1);
    everywhere(|| admin.set_quota("batch", Some(Quota::default()))).await?;
    ensure!(batch.get("large").await?.siblings().len() == 1);

    let (_, metrics) = fetch(cluster.nodes()[0].http(), "/metrics").await?;
    for line in [
        r#"starling_client_requests_total{client="client/batch",result="over_quota"} 1"#,
        r#"starling_client_requests_total{client="client/batch",result="tolerated"} 2"#,
        r#"starling_bucket_requests_total{bucket="carts",kind="read"}"#,
        "starling_refusals_total 1",
    ] {
        ensure!(metrics.contains(line), "{line} is not in {metrics}");
    }
    let entry = [("who", "client/batch"), ("result", "over_quota")];
    until_logged(&cluster, &entry).await?;

    // A page has the keys that the quota allows in a sixteenth of a second.
    for sort in ["a", "b", "c"] {
        admin.bucket("carts").put(Key::new("p", sort), "v").await?;
    }
    let quota = Quota {
        requests_per_second: 32,
        ..Quota::default()
    };
    everywhere(|| admin.set_quota("batch", Some(quota))).await?;
    let batch = Client::builder_of_url(&url)?.connect().await?;
    let keys = batch.bucket("carts").keys();
    let mut keys = keys.with_contents(Kind::Value, EntryForm::Outline, 100);
    let mut lengths = Vec::new();
    while let Some(page) = keys.next_entries().await? {
        lengths.push(page.len());
    }
    assert_eq!((lengths.iter().sum(), lengths.iter().max()), (4, Some(&2)));
    cluster.finish()
}
