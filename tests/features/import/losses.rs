//! Imports that would lose or double data. They are refused before the first write, or do nothing.

use std::fs::{self, File};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::ensure;

use super::{cluster, expect, file};
use starling::Kind;

const PEOPLE: &str = "name,city,vip,n\nada,Paris,yes,1\neve,Oslo,no,1\nada,Rome,no,1\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_keys_are_refused_unless_their_records_add_up() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "a.csv", PEOPLE)?;
    for (kind, options, adds_up, holds) in [
        ("map", "", false, "Rome"),
        ("register", "--value-field city", false, "Rome"),
        ("value", "--value-field city --replace", false, "Rome"),
        ("strong", "--value-field city --replace", false, "Rome"),
        ("flag", "--value-field vip", false, "off"),
        ("counter", "--value-field n", true, "2"),
        ("set", "--value-field city", true, "Paris\nRome"),
    ] {
        let mut line =
            format!("import a.csv --bucket {kind} --kind {kind} --key-field name {options}");
        if !adds_up {
            let cause = "a.csv:4: the key \"ada\" is also that of line 2";
            let refused = cluster.run_line(&line).await?;
            refused.expect(1, &[cause, "--accept repeated-keys"])?;
            ensure!(!expect(&cluster, "bucket list").await?.out.contains(kind));
            line += " --accept repeated-keys";
        }
        expect(&cluster, &line).await?;
        let ada = expect(&cluster, &format!("get {kind} ada")).await?;
        ada.expect(0, &[holds])?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_finished_import_counts_again_only_on_request() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let path = file(&cluster, "a.csv", "item,n\ntea,3\n")?;
    let line = "import a.csv --kind counter --key-field item --value-field n --bucket";
    let import = async |rest: &str, code, says: &str, count: &str| {
        let imported = cluster.run_line(&format!("{line} {rest}")).await?;
        imported.expect(code, &[says])?;
        let held = expect(&cluster, "get a tea").await?.out;
        ensure!(held.trim() == count, "{rest}: {held}");
        Ok(())
    };
    import("a", 0, "1 record written", "3").await?;
    import("a", 0, "already done", "3").await?;
    import("other", 0, "1 record written", "3").await?;
    import("a --json", 0, "\"skipped\":1", "3").await?;
    import("a --restart", 0, "1 record written", "6").await?;
    import("a", 0, "already done", "6").await?;
    import("a --progress-file elsewhere", 0, "already done", "6").await?;
    import("a --decimal-field n", 1, "--restart", "6").await?;

    // The same content could be a second download, or the sales of another day.
    File::open(&path)?.set_modified(UNIX_EPOCH)?;
    import("a", 1, "was saved again", "6").await?;
    file(&cluster, "a.csv", "item,n\ntea,4\n")?;
    import("a", 0, "1 record written", "10").await?;
    expect(&cluster, "bucket empty a --accept-data-loss").await?;
    import("a", 0, "1 record written", "4").await?;

    expect(&cluster, "backup create backups").await?;
    expect(&cluster, "bucket drop a --accept-data-loss").await?;
    expect(&cluster, "restore backups --bucket a").await?;
    import("a", 1, "may have these records again", "4").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_import_that_would_count_again_leaves_a_file() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    expect(&cluster, "bucket create latest --siblings latest").await?;
    let rows = "id,n\na,1\n";
    let list = "key,sort,kind,value,expires\na,,list,x,\n";
    let map = |kind| {
        let field = format!(r#"{{"name":["n"],"kind":"{kind}","value":1}}"#);
        format!(r#"{{"key":"a","kind":"map","fields":[{field}]}}"#)
    };
    for (bucket, content, options, is_remembered) in [
        ("values", rows, "--kind value --key-field id", true),
        ("list", list, "", true),
        ("counters", &map("counter"), "--format jsonl", true),
        (
            "maxima",
            &map("max"),
            "--format jsonl --accept existing-keys",
            false,
        ),
        ("latest", rows, "--key-field id", false),
        ("new", rows, "--kind value --key-field id --replace", false),
        (
            "set",
            rows,
            "--kind set --key-field id --value-field n",
            false,
        ),
        (
            "map",
            rows,
            "--kind map --key-field id --counter-field n",
            false,
        ),
    ] {
        fs::create_dir(cluster.directory().join(bucket))?;
        file(&cluster, &format!("{bucket}/a.csv"), content)?;
        let line = format!("import {bucket}/a.csv --bucket {bucket} {options}");
        expect(&cluster, &line).await?;
        let again = expect(&cluster, &line).await?;
        let is_done = again.err.contains("already done");
        let files = fs::read_dir(cluster.directory().join(bucket))?.count();
        ensure!(is_done == is_remembered, "{bucket}: {again:?}");
        ensure!(files == 1 + usize::from(is_remembered), "{bucket}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_get_the_ttl_of_the_bucket_and_exports_keep_theirs() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let client = cluster.client().await?;
    let export = "key,sort,kind,value,expires\nexported,,register,x,\n";
    for (bucket, expiry) in [("values", ""), ("keys", "--key-expiry fixed")] {
        let create = format!("bucket create {bucket} --kind register --ttl 90min {expiry}");
        expect(&cluster, &create).await?;
        client.refresh().await?;
        for (key, content, options, hours) in [
            ("default", "id\ndefault\n", "--key-field id", Some(1)),
            ("own", "id\nown\n", "--key-field id --ttl 270min", Some(4)),
            ("never", "id\nnever\n", "--key-field id --no-ttl", None),
            ("exported", export, "", None),
        ] {
            file(&cluster, "a.csv", content)?;
            let line = format!("import a.csv --bucket {bucket} {options}");
            expect(&cluster, &line).await?;
            let mut contents = client.bucket(bucket).contents(key, Kind::Register);
            let page = contents.next_page().await?.unwrap_or_default();
            let end = page.iter().find_map(|content| content.expires_ms);
            let now = UNIX_EPOCH.elapsed()?;
            let of_value = end.map(|end| Duration::from_millis(end).saturating_sub(now));
            let state = client.bucket(bucket).state(key, Kind::Register).await?;
            let ttl = state.ttl().or(of_value);
            let left = ttl.map(|ttl| ttl.as_secs() / 3_600);
            ensure!(left == hours, "{bucket} {key}: {ttl:?}");
        }
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_is_not_added_to_keys_that_exist() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let client = cluster.client().await?;
    let says = ["has the key", "restore --missing", "--accept existing-keys"];
    for (kind, write) in [
        ("counter", "incr counter tea 5"),
        ("bounded-counter", "incr bounded-counter tea 5"),
        ("map", "incr map tea 5 --field sold"),
        ("register", "register set register tea green"),
    ] {
        expect(&cluster, &format!("bucket create {kind} --kind {kind}")).await?;
        expect(&cluster, write).await?;
        expect(&cluster, &format!("export {kind} -o {kind}.jsonl")).await?;
        let export = format!("export {kind}");
        let before = expect(&cluster, &export).await?.out;
        let import = format!("import {kind}.jsonl --bucket {kind}");
        cluster.run_line(&import).await?.expect(1, &says)?;
        ensure!(expect(&cluster, &export).await?.out == before, "{kind}");
    }

    // What is sold out stays so.
    client.refresh().await?;
    let stock = client.bucket("bounded-counter").bounded_counter("tea");
    stock.spend(5).await?;
    let import = "import bounded-counter.jsonl --bucket bounded-counter";
    cluster.run_line(import).await?.expect(1, &says)?;

    for line in [
        "import counter.jsonl --bucket counter --accept existing-keys",
        "bucket create other --kind counter",
        "incr other coffee 1",
        "import counter.jsonl --bucket other",
    ] {
        expect(&cluster, line).await?;
    }
    ensure!(expect(&cluster, "get counter tea").await?.out == "10\n");
    ensure!(expect(&cluster, "get other tea").await?.out == "5\n");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stock_of_zero_is_imported_and_exported() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "stock.csv", "sku,left\ntea,2\nsalt,0\n")?;
    for line in [
        "bucket create stock --kind bounded-counter",
        "bucket create copy --kind bounded-counter",
        "import stock.csv --bucket stock --key-field sku --value-field left",
        "incr stock tea -2",
        "export stock -o stock.jsonl",
        "import stock.jsonl --bucket copy",
    ] {
        expect(&cluster, line).await?;
    }
    let exported = expect(&cluster, "export stock").await?.out;
    ensure!(exported == "{\"key\":\"tea\",\"kind\":\"bounded-counter\",\"value\":0}\n");
    ensure!(expect(&cluster, "get stock salt").await?.out == "0\n");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_export_goes_on_past_its_own_keys() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    let table = "key,sort,kind,value,expires\na,,counter,3,\nx\nb,,counter,4,\n";
    file(&cluster, "a.csv", table)?;
    let import = "import a.csv --bucket b --concurrency 1";
    let stopped = format!("{import} --max-errors 1");
    cluster.run_line(&stopped).await?.expect(1, &["limit"])?;
    let resumed = cluster.run_line(import).await?;
    resumed.expect(1, &["1 record written"])?;
    ensure!(expect(&cluster, "get b a").await?.out == "3\n");
    ensure!(expect(&cluster, "get b b").await?.out == "4\n");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documents_get_a_ttl_only_as_a_whole() -> anyhow::Result<()> {
    let cluster = cluster(1).await?;
    file(&cluster, "a.csv", "id,seat\nada,7\n")?;
    expect(&cluster, "bucket create plain --kind map").await?;
    expect(
        &cluster,
        "bucket create whole --kind map --key-expiry fixed",
    )
    .await?;
    let import = "import a.csv --kind map --key-field id --ttl 1h --bucket";
    for bucket in ["missing", "plain"] {
        let refused = cluster.run_line(&format!("{import} {bucket}")).await?;
        refused.expect(1, &["nothing was imported", "--key-expiry fixed"])?;
    }
    ensure!(
        !expect(&cluster, "bucket list")
            .await?
            .out
            .contains("missing")
    );
    ensure!(expect(&cluster, "keys plain").await?.out.is_empty());
    expect(&cluster, &format!("{import} whole")).await?;
    let whole = cluster.client().await?.bucket("whole");
    ensure!(whole.state("ada", Kind::Map).await?.ttl().is_some());
    cluster.finish()
}
