//! The dashboard's page Keys claims only what it knows.

use anyhow::ensure;

use super::finds::browse;
use super::start;
use starling::Kind;
use starling_tests::cluster::until;
use starling_tests::workload::make_bucket;

const LIVE: &str = r#"id="key" data-live"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_page_offers_more_keys_only_if_there_are_any() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let client = cluster.client().await?;
    make_bucket(&cluster, &client, "orders", Kind::Map).await?;
    client.create_index("orders", "state").await?;
    let orders = client.bucket("orders");
    let find = async || orders.find("state").first().await.ok();
    until("the index is built", find).await?;
    for (numbers, has_more) in [(0..60, false), (60..61, true)] {
        for number in numbers {
            let order = orders.map(("ada", format!("{number:02}")));
            order.register("state").set("open").await?;
        }
        for query in ["", "&key=ada", "&key=ada&find=true", "&field=state"] {
            let page = browse(&api, &format!("keys?bucket=orders{query}")).await?;
            ensure!(page.contains("More keys") == has_more, "{query}: {page}");
        }
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_search_names_the_fields_of_the_form() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let client = cluster.client().await?;
    make_bucket(&cluster, &client, "users", Kind::Map).await?;
    client.create_index("users", "zip").await?;
    client.create_index("users", "age").numbers().await?;
    let inner = client.create_index("users", "tag");
    inner.within_partition_key().await?;
    for (query, field) in [
        ("zip&from=9&to=100", "“Digits as text”"),
        ("age&from=9&as_text=true", "“Digits as text”"),
        ("zip&value=a&prefix=a", "“Or prefix”"),
        ("zip&members=a", "“First members”"),
        ("tag&value=a", "“Within partition key”"),
        ("zip&prefix=a&within=ada", "starling index create --within"),
    ] {
        let address = format!("keys?bucket=users&field={query}");
        // Until the index is built, a search may be refused for that reason.
        let refused = until(&address, async || {
            let page = browse(&api, &address).await.ok()?;
            page.contains(field).then_some(page)
        });
        ensure!(!refused.await?.contains("in a program"), "{query}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_key_is_read_once_and_its_replicas_give_no_false_counts() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let client = cluster.client().await?;
    make_bucket(&cluster, &client, "sets", Kind::Set).await?;
    let sets = client.bucket("sets");
    sets.set("small").add("one").await?;
    for hundred in 0..15 {
        let elements = (0..100).map(|number| format!("{:0200}", hundred * 100 + number));
        sets.set("large").add_all(elements).await?;
    }
    let small = browse(&api, "keys?bucket=sets&key=small").await?;
    ensure!(small.contains(LIVE), "{small}");
    let large = browse(&api, "keys?bucket=sets&key=large").await?;
    ensure!(!large.contains(LIVE) && large.contains("is not updated"));
    ensure!(large.contains("and 1,400 more elements"), "{large}");
    ensure!(large.contains("and more.") && !large.contains("more rows"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_replica_that_answers_is_not_called_up_to_date() -> anyhow::Result<()> {
    let (mut cluster, api) = start(2).await?;
    let client = cluster.client().await?;
    make_bucket(&cluster, &client, "notes", Kind::Value).await?;
    client.bucket("notes").put("ada", "tea").await?;
    let shows = async |text: &str| {
        let page = browse(&api, "keys?bucket=notes&key=ada").await.ok()?;
        page.contains(text).then_some(page)
    };
    until("the replicas are equal", || shows("up to date")).await?;
    cluster.node(1).kill()?;
    until("the other node is missed", async || {
        let overview = browse(&api, "").await.ok()?;
        overview.contains("n2 is ").then_some(())
    })
    .await?;
    let page = until("one replica is left", || shows("not compared")).await?;
    ensure!(!page.contains("up to date") && !page.contains("are equal"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counter_at_zero_is_listed_and_shown() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let client = cluster.client().await?;
    make_bucket(&cluster, &client, "stock", Kind::Counter).await?;
    let tea = client.bucket("stock").counter(("shop", "tea"));
    tea.add(2).await?;
    tea.add(-2).await?;
    for query in ["", "&key=shop", "&key=shop&find=true", "&key=shop&sort=tea"] {
        let page = browse(&api, &format!("keys?bucket=stock{query}")).await?;
        let is_shown = page.contains("<bdi>tea</bdi>") && !page.contains("does not exist");
        ensure!(is_shown, "{query}: {page}");
    }
    let scanned = api.get("stock/keys/shop/scan").await?;
    ensure!(scanned["entries"][0]["contents"]["number"] == "0");
    cluster.finish()
}
