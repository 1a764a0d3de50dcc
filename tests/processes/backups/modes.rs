//! Restores into a live cluster.

use anyhow::ensure;

use super::contents::{dump, expect, fill, fill_more, write};
use super::{back_up, run, single_node};
use starling::wire::{Edit, Mutation};
use starling::{Kind, Right};
use starling_tests::access::everywhere;
use starling_tests::cluster::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replace_brings_every_kind_back_and_can_be_repeated() -> anyhow::Result<()> {
    let cluster = single_node(2).await?;
    let client = cluster.client().await?;
    fill(&client).await?;
    fill_more(&client).await?;
    let mut expected = dump(&client).await?;
    back_up(&cluster, "r").await?;
    for name in ["small", "large", "new"] {
        write(&client, name, 5_000, 2).await?;
    }
    for (kind, name) in Kind::ALL {
        if !matches!(kind, Kind::BoundedCounter | Kind::GrowSet) {
            client.bucket(name).delete(("twice", "sort\0")).await?;
        }
    }
    client
        .bucket("bounded-counter")
        .bounded_counter(("twice", "sort\0"))
        .spend(11)
        .await?;
    run(
        &cluster,
        &[
            "bucket set sessions --ttl 1h",
            "bucket empty sessions --accept-data-loss",
            "bucket drop flag --accept-data-loss",
        ],
    )
    .await?;
    cluster
        .run_line("restore r")
        .await?
        .expect(1, &["has keys", "nothing was written"])?;
    let dry = cluster
        .run_line("restore r --replace --delete-extra --dry-run")
        .await?;
    dry.expect(
        1,
        &[
            "would create bucket flag",
            "replaced\tlist\tlarge",
            "deleted\tstrong\tnew",
            "--allow-oversell",
        ],
    )?;
    ensure!(client.bucket_details("flag").await.is_err());

    let line = "restore r --replace --delete-extra --allow-oversell";
    cluster
        .run_line(line)
        .await?
        .expect(1, &["failed\tgrow-set\tnew", "3 failed"])?;
    let grown = dump(&client).await?.into_iter();
    expected.extend(grown.filter(|(name, _)| name.starts_with("grow-set ")));
    expect(&client, &expected).await?;
    let again = cluster.run_line(&format!("--json {line}")).await?;
    again.expect(1, &[r#""created":0,"deleted":0"#, r#""replaced":0"#])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undo_keeps_later_work_and_one_key_comes_back_alone() -> anyhow::Result<()> {
    let cluster = single_node(2).await?;
    let client = cluster.client().await?;
    client.create_bucket("carts").kind(Kind::Register).await?;
    let cart = |name: &str| client.bucket("carts").register(name);
    let all = async |bucket: &str| {
        let mut all = String::new();
        for name in ["a", "b", "c", "d", "e"] {
            let value = client
                .bucket(bucket)
                .register(name)
                .read()
                .await
                .unwrap()
                .into_value();
            all.push_str(str::from_utf8(value.as_deref().unwrap_or(b"-")).unwrap());
        }
        all
    };
    for name in ["a", "b", "c", "d"] {
        cart(name).set("1").await?;
    }
    let (good, changes) = back_up(&cluster, "r").await?;
    ensure!(changes == 4 && back_up(&cluster, "r").await?.1 == 0);
    run(&cluster, &["delete carts a", "delete carts b"]).await?;
    cart("c").set("2").await?;
    cart("e").set("2").await?;
    let (bad, changes) = back_up(&cluster, "r").await?;
    cart("b").set("3").await?;
    cart("d").set("3").await?;
    cluster
        .run_line(&format!("restore r --undo {bad} --dry-run"))
        .await?
        .expect(0, &["created\tcarts\ta\n"])?;
    ensure!(changes == 4 && all("carts").await == "-3232");
    cluster
        .run_line(&format!("restore r --undo {bad}"))
        .await?
        .expect(0, &["kept\tcarts\tb"])?;
    ensure!(all("carts").await == "1313-");

    let into = format!("restore r --backup {good} --bucket carts --into old");
    run(&cluster, &[&format!("{into} --only-key c")]).await?;
    ensure!(all("old").await == "--1--");
    client.bucket("old").register("a").set("4").await?;
    run(&cluster, &[&format!("{into} --missing")]).await?;
    ensure!(all("old").await == "4111-");

    run(&cluster, &["bucket empty carts --accept-data-loss"]).await?;
    let (emptied, _) = back_up(&cluster, "r").await?;
    run(
        &cluster,
        &[
            "restore r --bucket carts --into none",
            &format!("restore r --undo {emptied}"),
        ],
    )
    .await?;
    ensure!(all("none").await == "-----" && all("carts").await == "--212");
    refuses_what_is_not_there(&cluster, &good, &bad).await?;
    cluster.finish()
}

async fn refuses_what_is_not_there(cluster: &Cluster, good: &str, bad: &str) -> anyhow::Result<()> {
    for (options, says) in [
        (&*format!("--backup {bad} --undo {good}"), "is not later"),
        ("--bucket cart", "it has carts"),
        (
            "--bucket carts --only-key z --missing",
            "does not have this key",
        ),
        ("--at 2020-01-01T00:00:00Z", "the oldest backup"),
        ("--backup 20200101T000000.000Z", "no backup 2020"),
    ] {
        cluster
            .run_line(&format!("restore r {options}"))
            .await?
            .expect(1, &[says])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_right_backup_is_enough_and_no_other_is() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    let admin = cluster.client().await?;
    fill(&admin).await?;
    everywhere(|| admin.grant("archivist", &[Right::Backup], &[])).await?;
    everywhere(|| admin.grant("shop", &[Right::Read, Right::Write, Right::Manage], &["*"])).await?;
    run(&cluster, &["access enforce"]).await?;
    let [shop, archivist] = ["shop", "archivist"].map(|name| cluster.certificates().client(name));
    let shop = &shop?;
    let archivist = &archivist?;
    for (user, line, code, says) in [
        (shop, "backup create r", 1, "lacks `backup`"),
        (archivist, "backup create r", 0, "buckets: 16"),
        (archivist, "restore r --replace", 1, "lacks"),
        (
            shop,
            "restore r --bucket strong --into copy",
            0,
            "2 created",
        ),
    ] {
        cluster
            .run_line_as(user, line)
            .await?
            .expect(code, &[says])?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_brings_back_nothing_that_was_switched_off_or_removed() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    let lines = [
        "bucket create on --kind flag",
        "bucket create off --kind disable-flag",
        "bucket create admins --kind remove-set",
        "flag on on k",
        "flag on off k",
        "sadd admins removed eve",
        "sadd admins deleted ada",
        "backup create r",
        "flag off on k",
        "flag off off k",
        "srem admins removed eve",
        "delete admins deleted",
    ];
    run(&cluster, &lines).await?;
    let said = cluster.run_line("restore r --missing").await?;
    said.expect(0, &["1 created, 3 kept", "flags that are off stay off"])?;
    cluster
        .run_line("smembers admins deleted")
        .await?
        .expect(0, &["ada"])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_beyond_every_limit_of_one_request_are_undone() -> anyhow::Result<()> {
    let cluster = single_node(1).await?;
    let client = cluster.client().await?;
    let grow = async |bucket: &str, kind, bytes| {
        for batch in 0..11 {
            let names = (0..1_000).map(|number| {
                format!("{:bytes$}", batch * 1_000 + number)
                    .into_bytes()
                    .into()
            });
            let edits = match kind {
                Kind::Set => vec![Edit::of_key(kind, Mutation::Add(names.collect()))],
                _ => Vec::from_iter(names.map(|name| Edit {
                    path: vec![name],
                    ..Edit::of_key(kind, Mutation::Increment(1))
                })),
            };
            client.bucket(bucket).change_all("k", edits).await?;
        }
        anyhow::Ok(())
    };
    let lines = [
        "bucket create sets --kind set",
        "bucket create maps --kind map",
        "bucket create values",
        "put values k a",
        "put values k b",
        "put values k c",
        "bucket set values --siblings 1",
        "backup create r",
        "delete values k",
    ];
    run(&cluster, &lines).await?;
    grow("sets", Kind::Set, 900).await?;
    grow("maps", Kind::Counter, 5).await?;
    let (after, _) = back_up(&cluster, "r").await?;
    let said = cluster
        .run_line(&format!("restore r --undo {after}"))
        .await?;
    said.expect(0, &["1 created, 2 deleted"])?;
    let again = cluster
        .run_line(&format!("restore r --undo {after}"))
        .await?;
    again.expect(0, &[": 3 equal"])?;
    cluster.finish()
}
