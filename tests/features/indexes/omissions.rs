//! Values that an index skips.

use anyhow::Context;
use serde_json::{Value, json};

use starling_tests::cluster::{Cluster, Options, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn skipped_values_are_refused_unless_accepted_and_then_counted() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let file = cluster.directory().join("parcels.csv");
    let rows = "id,Net wt. kg,sent,scans\na,2,2027-03-14,1\nb,heavy,14.03.2027,2\nc,10,soon,3\n";
    std::fs::write(&file, rows)?;
    let import = format!(
        "import '{}' --bucket parcels --kind map --key-field id --counter-field scans --restart",
        file.display()
    );
    let accepted = format!("{import} --accept skipped-values");
    for (line, code, text) in [
        (&*import, 0, ""),
        (
            "index create parcels sent --times",
            1,
            "2 of the 3 documents",
        ),
        ("index create parcels scans", 1, "is a counter"),
        ("index create parcels sent.day", 1, "inside a register"),
        (
            "index create parcels sent --member day:text",
            1,
            "no JSON object",
        ),
        (
            "index create parcels 'Net wt. kg' --numbers",
            1,
            r#"document b has "heavy""#,
        ),
        ("index list parcels", 0, "no indexes"),
        ("index create parcels 'Net wt. kg'", 0, ""),
        (
            "find parcels 'Net wt. kg' heavy --count 9 --json",
            0,
            r#""count":1"#,
        ),
        ("index drop parcels 'Net wt. kg'", 0, "is dropped"),
        (
            "index create parcels sent --times --skip-misfits",
            0,
            "skips values in 2",
        ),
        ("index create parcels sent --times", 0, ""),
        (
            &import,
            1,
            "parcels.csv:3: the field sent has \"14.03.2027\"",
        ),
        (&accepted, 0, ""),
    ] {
        run(&cluster, line, code, text).await?;
    }
    until_listed(&cluster, "parcels", "sent", "skipped", json!(2)).await?;
    run(&cluster, "index list parcels", 0, "2 skipped values").await?;

    // The count follows the writes, and needs neither all nodes nor another build.
    let parcels = cluster.client().await?.bucket("parcels");
    parcels
        .map("b")
        .register("sent")
        .set("2027-03-14")
        .w(3)
        .await?;
    cluster.node(0).kill()?;
    cluster.node(0).start()?;
    cluster.wait_ready().await?;
    cluster.node(2).kill()?;
    until_listed(&cluster, "parcels", "sent", "skipped", json!(1)).await?;
    cluster.node(1).kill()?;
    run(
        &cluster,
        "index create parcels sent --times",
        0,
        "has an index",
    )
    .await?;
    cluster.finish()
}

async fn run(cluster: &Cluster, line: &str, code: i32, text: &str) -> anyhow::Result<()> {
    let output = cluster.run_line(line).await?;
    output.expect(code, &[text]).context(line.to_owned())
}

async fn until_listed(
    cluster: &Cluster,
    bucket: &str,
    name: &str,
    column: &str,
    wanted: Value,
) -> anyhow::Result<()> {
    until(&format!("index {name} has {column} {wanted}"), async || {
        let output = cluster
            .run_line(&format!("index list {bucket} --json"))
            .await;
        let list: Value = serde_json::from_str(&output.ok()?.out).ok()?;
        let mut indexes = list["indexes"].as_array()?.iter();
        (indexes.find(|index| index["name"] == name)?[column] == wanted).then_some(())
    })
    .await
}
