//! `starling index` and `starling find`, with backups, access rules and quotas.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use starling::{FailureCode, Right};
use starling_tests::access::{connect, everywhere};
use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_create_search_list_and_drop_indexes() -> anyhow::Result<()> {
    let mut cluster = cluster_with_users(Options::default()).await?;
    check_conditions(&cluster).await?;
    check_cursors(&cluster).await?;
    check_compound_index(&cluster).await?;
    run_steps(&cluster, &[("index drop users trips", 0, "is dropped")]).await?;
    let steps: &[Step<'_>] = &[
        ("bucket show users", 0, "age (numbers)"),
        ("index list", 0, "home.city"),
        ("index list nowhere", 1, "nowhere"),
        ("index create users age", 1, "has an index of numbers"),
        ("index create users ''", 64, "not a valid field path"),
        ("find users name Ada", 1, "index"),
        ("find users age --prefix 3", 1, ""),
        ("find users age --from 9 --to 2", 1, "swap the bounds"),
        ("find users age --from 9 --as-text", 1, "no index of text"),
        ("find users home.city --from 9 --to 100", 1, "--as-text"),
        ("find users home.city --from 10 --as-text", 0, "Parma"),
        ("find users age 36 --from 3", 64, "--from"),
        ("find users age --filter 'age = 3'", 64, "spaces"),
        ("keys users --filter 'age<10'", 0, "bob"),
        ("scan users ada --filter home.city=London", 0, "London"),
        ("find users age --cursor nonsense", 1, "cursor"),
        ("index create users visits --numbers", 0, ""),
        ("map update users ada 'incr visits 3'", 0, ""),
        ("find users visits 3", 1, "is a counter"),
        ("map update users bob 'register set visits 1'", 0, ""),
        ("find users visits 3", 0, ""),
        ("index drop users visits", 0, "is dropped"),
        ("index drop users age", 0, "is dropped"),
        ("index drop users age", 0, "has no index"),
    ];
    run_steps(&cluster, steps).await?;
    until_states(&cluster, &["ready"]).await?;
    until("the status shows no build", async || {
        let status = json_lines(&cluster, "status").await.ok()?;
        (status[0]["members"][0]["index_builds"] == json!([])).then_some(())
    })
    .await?;

    cluster.node(2).kill()?;
    until_states(&cluster, &["unknown"]).await?;
    run_steps(&cluster, &[("index list users", 0, "not confirmed by n3")]).await?;
    ensure!(found(&cluster, "users home.city Paris").await? == "bob");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_access_rules_and_quotas_cover_indexes() -> anyhow::Result<()> {
    let cluster = cluster_with_users(Options {
        nodes: 1,
        ..Options::default()
    })
    .await?;
    let named = "index create users age --name years --decimals";
    run_steps(&cluster, &[(named, 0, "")]).await?;
    let repository = format!("'{}'", cluster.directory().join("repository").display());
    run_steps(&cluster, &[(&format!("backup create {repository}"), 0, "")]).await?;
    let restore = format!("restore {repository} --bucket users --into");
    check_new_buckets(&cluster, &restore).await?;
    check_existing_buckets(&cluster, &restore).await?;
    check_access(&cluster).await?;
    cluster.finish()
}

async fn check_conditions(cluster: &Cluster) -> anyhow::Result<()> {
    for (condition, keys) in [
        ("home.city London", "ada"),
        ("home.city Lon", ""),
        ("home.city --prefix Par", "bob eve"),
        ("age", "bob ada eve"),
        ("age -1", ""),
        ("age --to 100 --descending", "ada bob"),
        ("age --from 9 --to 100 -r 3", "bob ada"),
        ("age --from -5 --to 10", "bob"),
        ("age --filter home.city^=Par --filter 'age>=10'", "eve"),
        ("age --filter '!home.city'", ""),
    ] {
        let hits = found(cluster, &format!("users {condition}")).await?;
        ensure!(hits == keys, "{condition}: {hits}");
    }
    run_steps(
        cluster,
        &[("find users age 36", 0, "ada\t  city  register  London\n")],
    )
    .await
}

async fn check_compound_index(cluster: &Cluster) -> anyhow::Result<()> {
    let users = cluster.client().await?.bucket("users");
    for (key, trip) in [
        (
            "ada",
            r#"{"to": "Rome", "on": "2027-01-04T00:30:00+01:00"}"#,
        ),
        ("bob", r#"{"to": "Rome", "on": "2027-01-04"}"#),
        ("eve", r#"{"on": "2027-01-05"}"#),
        ("big", r#"{"to": 100000000000000000007}"#),
        (
            "round",
            r#"{"to": [1.50,{"a":1,"b":100000000000000000007}]}"#,
        ),
    ] {
        users.map(key).register("trip").set(trip).await?;
    }
    let create = "index create users trip --name trips --member to:text --member on";
    let steps: &[Step<'_>] = &[
        (create, 64, ":times"),
        (
            &format!("{create}:times"),
            0,
            "to:text, on:times named trips",
        ),
        (&format!("{create}:text"), 1, "another name"),
        ("index list users", 0, "trips"),
        ("find users trips Rome --count 10 --json", 0, r#""count":2"#),
        ("find users trips --members Rome", 64, "--members"),
    ];
    run_steps(cluster, steps).await?;
    for (condition, keys) in [
        ("Rome --descending", "bob ada"),
        (r#"--members '["Rome"]' --to 2027-01-04"#, "ada"),
        ("--members '[null]'", "eve"),
        ("--members '[100000000000000000007]'", "big"),
        (
            r#"--members '[[1.50, {"b": 100000000000000000007, "a": 1}]]'"#,
            "round",
        ),
    ] {
        let hits = found(cluster, &format!("users trips {condition}")).await?;
        ensure!(hits == keys, "{condition}: {hits}");
    }
    Ok(())
}

async fn check_cursors(cluster: &Cluster) -> anyhow::Result<()> {
    let page = json_lines(cluster, "find users age --limit 2").await?;
    ensure!(page.len() == 3 && page[1]["key"] == "ada", "{page:?}");
    let cursor = page[2]["cursor"].as_str().context("no cursor")?;
    ensure!(found(cluster, &format!("users age --cursor {cursor}")).await? == "eve");
    let steps: &[Step<'_>] = &[
        ("find users age --limit 1", 0, "more with --cursor"),
        (
            &format!("find users home.city --cursor {cursor}"),
            1,
            "cursor",
        ),
    ];
    run_steps(cluster, steps).await
}

async fn check_new_buckets(cluster: &Cluster, restore: &str) -> anyhow::Result<()> {
    let steps: &[Step<'_>] = &[
        (
            &format!("{restore} copy --dry-run"),
            0,
            "would create an index of numbers",
        ),
        ("index list copy", 1, "copy"),
        (&format!("{restore} copy"), 0, "3 created"),
        (
            &format!("{restore} parts --part 1/2"),
            0,
            "will create an index",
        ),
        (
            &format!("{restore} parts --part 2/2"),
            0,
            "the restore is complete",
        ),
    ];
    run_steps(cluster, steps).await?;
    for bucket in ["copy", "parts"] {
        for index in ["age", "years"] {
            ensure!(found(cluster, &format!("{bucket} {index}")).await? == "bob ada eve");
        }
    }
    Ok(())
}

async fn check_existing_buckets(cluster: &Cluster, restore: &str) -> anyhow::Result<()> {
    let steps: &[Step<'_>] = &[
        ("bucket create live --kind map", 0, ""),
        ("index create live age", 0, ""),
        (
            &format!("{restore} live --missing --only-key ada"),
            0,
            "1 created",
        ),
        ("find live home.city", 1, "index"),
        (
            &format!("{restore} live --missing"),
            0,
            "age of bucket live is not restored",
        ),
        ("find live home.city London", 0, "ada"),
        ("bucket show live", 0, "age (text)"),
        ("bucket create full --kind map", 0, ""),
    ];
    run_steps(cluster, steps).await?;
    let client = cluster.client().await?;
    for field in 0..starling::wire::MAX_BUCKET_INDEXES {
        client.create_index("full", &field.to_string()).await?;
    }
    let restored = cluster.run_line(&format!("{restore} full")).await?;
    restored.expect(
        0,
        &["is not restored", "has reached the limit", "3 created"],
    )
}

async fn check_access(cluster: &Cluster) -> anyhow::Result<()> {
    let admin = cluster.client().await?;
    everywhere(|| admin.grant("reader", &[Right::Read], &["users"])).await?;
    everywhere(|| admin.grant("manager", &[Right::Manage], &["users"])).await?;
    everywhere(|| admin.enforce_access(true)).await?;
    let reader = cluster.certificates().client("reader")?;
    let manager = cluster.certificates().client("manager")?;
    for (user, line, code, text) in [
        (&reader, "find users age 36", 0, "ada"),
        (&reader, "index create users name", 1, "manage"),
        (
            &reader,
            "index create users age --numbers",
            0,
            "has an index",
        ),
        (&reader, "index drop users age", 1, "manage"),
        (&reader, "index list --json", 0, r#""state":"unknown""#),
        (&reader, "index list copy", 1, "copy"),
        // Without a candidate there is no read, so the find itself must be denied.
        (&manager, "find users age 1", 1, "read"),
        (&manager, "index create users name", 0, "has an index"),
    ] {
        let output = cluster.run_line_as(user, line).await?;
        output.expect(code, &[text]).context(line)?;
    }

    let users = connect(cluster, &reader).await?.bucket("users");
    run_steps(cluster, &[("access limit reader --bytes 1B", 0, "")]).await?;
    until("finds without hits use up the quota", async || {
        let find = users.find("age").eq(1).timeout(Duration::from_secs(1));
        let error = find.first().await.err()?;
        (error.code() == Some(&FailureCode::OVER_QUOTA)).then_some(())
    })
    .await
}

/// Starts a cluster whose indexes are built from existing maps.
async fn cluster_with_users(options: Options) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(options).await?;
    run_steps(&cluster, &[("bucket create users --kind map", 0, "")]).await?;
    for (key, age, city) in [
        ("ada", 36, "London"),
        ("bob", 9, "Paris"),
        ("eve", 100, "Parma"),
    ] {
        let changes = format!("'register set age {age}' 'register set home.city {city}'");
        let line = format!("map update users {key} {changes}");
        run_steps(&cluster, &[(&line, 0, "")]).await?;
    }
    let steps = [
        ("index list", 0, "no indexes"),
        ("index create users age --numbers", 0, "an index of numbers"),
        ("index create users home.city", 0, "an index of text"),
    ];
    run_steps(&cluster, &steps).await?;
    until_states(&cluster, &["ready", "ready"]).await?;
    Ok(cluster)
}

/// A command, its exit code, and a text in its output.
type Step<'a> = (&'a str, i32, &'a str);

async fn run_steps(cluster: &Cluster, steps: &[Step<'_>]) -> anyhow::Result<()> {
    for &(line, code, text) in steps {
        let output = cluster.run_line(line).await?;
        output.expect(code, &[text]).context(line.to_owned())?;
    }
    Ok(())
}

async fn until_states(cluster: &Cluster, states: &[&str]) -> anyhow::Result<()> {
    until(&format!("the indexes are {states:?}"), async || {
        let list = json_lines(cluster, "index list users").await.ok()?;
        let indexes = list[0]["indexes"].as_array()?.iter();
        let listed = Vec::from_iter(indexes.filter_map(|index| index["state"].as_str()));
        (listed == states).then_some(())
    })
    .await
}

/// Returns the keys of all hits, with spaces between them.
async fn found(cluster: &Cluster, arguments: &str) -> anyhow::Result<String> {
    let hits = json_lines(cluster, &format!("find {arguments}")).await?;
    let keys: Option<Vec<_>> = hits.iter().map(|hit| hit["key"].as_str()).collect();
    Ok(keys.context("a line is not a hit")?.join(" "))
}

async fn json_lines(cluster: &Cluster, line: &str) -> anyhow::Result<Vec<Value>> {
    let output = cluster.run_line(&format!("{line} --json")).await?;
    output.expect(0, &[]).context(line.to_owned())?;
    output
        .out
        .lines()
        .map(|line| Ok(serde_json::from_str(line)?))
        .collect()
}
