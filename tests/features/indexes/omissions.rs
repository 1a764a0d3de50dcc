//! Values that an index skips, and documents that lack its field.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use starling::field::{Set, Whole};
use starling::{Client, Document, Error, FailureCode, Find, KeyExpiry, Kind, ValueOrder};
use starling_tests::cluster::{Cluster, Options, until};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct OldTicket {
    title: String,
    team: Option<String>,
    labels: Set<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Ticket {
    title: String,
    state: State,
    owner: Option<String>,
    #[serde(alias = "team")]
    group: Option<String>,
    #[serde(alias = "labels")]
    tags: Set<String>,
    queue: Whole<Queue>,
    place: Place,
}

#[derive(Default, Serialize, Deserialize)]
enum State {
    #[default]
    Open,
    Closed,
}

#[derive(Default, Clone, Serialize, Deserialize)]
struct Queue {
    rank: u8,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Place {
    floor: u8,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finds_wait_for_the_defaults_of_older_documents() -> anyhow::Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    check_defaults(&cluster, &client).await?;
    check_expiry(&client).await?;
    cluster.finish()
}

async fn check_defaults(cluster: &Cluster, client: &Client) -> anyhow::Result<()> {
    client.create_bucket("tickets").kind(Kind::Map).await?;
    let tickets = client.documents::<Ticket>("tickets");
    add_old_tickets(client, "tickets", &["1", "2"]).await?;
    tickets.create("3", Ticket::default()).await?;
    let index = |field| client.create_index("tickets", field);
    for field in ["title", "state", "owner", "group", "tags"] {
        index(field).await?;
    }
    index("queue").member("rank", ValueOrder::Numbers).await?;
    index("place.floor").numbers().await?;
    ensure!(!index("state").await?.is_new);
    until_listed(cluster, "tickets", "state", "lacks_defaults", json!(true)).await?;

    let find = |name| tickets.find(name);
    ensure!(count(find("title").eq("")).await? == 3);
    ensure!(count(find("state").eq(State::Closed)).await? == 0);
    ensure!(count(find("owner")).await? == 0);
    ensure!(count(find("queue").range(1..)).await? == 0);
    ensure!(tickets.raw().find("state").eq("Open").count(9).await? == 1);
    let incomplete = || {
        [
            ("state", find("state").eq(State::Open), 3),
            ("group", find("group").eq("billing"), 2),
            ("tags", find("tags").eq("urgent"), 2),
            ("queue", find("queue").range(..1), 3),
            ("place.floor", find("place.floor"), 3),
        ]
    };
    for ((name, before, hits), (_, after, _)) in incomplete().into_iter().zip(incomplete()) {
        let error = count(before).await.err().context(name)?;
        ensure!(
            error.code() == Some(&FailureCode::MISSING_DEFAULTS),
            "{error}"
        );
        ensure!(tickets.store_defaults(name).await? == 2, "{name}");
        ensure!(count(after).await? == hits, "{name}");
        ensure!(tickets.store_defaults(name).await? == 0, "{name}");
    }

    // A stray document changes no verdict, and a type without the field cannot end a refusal.
    add_old_tickets(client, "tickets", &["4"]).await?;
    ensure!(!index("state").await?.is_new);
    ensure!(count(find("state").eq(State::Open)).await? == 3);
    index("state").named("again").await?;
    let old = client.documents::<OldTicket>("tickets");
    ensure!(old.store_defaults("again").await.is_err());

    let repository = format!("'{}'", cluster.directory().join("repository").display());
    run(cluster, &format!("backup create {repository}"), 0, "").await?;
    let restore = format!("restore {repository} --bucket tickets --into copy");
    run(cluster, &restore, 0, "").await?;
    let copy = client.documents::<Ticket>("copy");
    ensure!(count(copy.find("again").eq(State::Open)).await? == 3);

    let stray = tickets.raw().map("5");
    stray.register("place").set("nowhere").await?;
    let error = tickets.store_defaults("again").await.unwrap_err();
    ensure!(error.key() == Some(&"5".into()), "{error}");
    ensure!(count(find("again").eq(State::Open)).await.is_err());
    client.empty_bucket("tickets").await?;
    ensure!(count(find("again").eq(State::Open)).await? == 0);
    Ok(())
}

async fn check_expiry(client: &Client) -> anyhow::Result<()> {
    const HOUR: Duration = Duration::from_secs(3_600);
    let renewed = client.create_bucket("renewed").kind(Kind::Map);
    renewed
        .key_expiry(KeyExpiry::Renewed)
        .ttl(24 * HOUR)
        .await?;
    client.create_bucket("values").kind(Kind::Map).await?;
    for name in ["renewed", "values"] {
        let bucket = client.bucket(name);
        let team = |key| bucket.map(key).register("team").set("billing");
        team("brief").ttl(HOUR).await?;
        team("lasting").no_ttl().await?;
        let own = team("own");
        match name {
            "renewed" => own.no_ttl().element_ttl(HOUR).await?,
            _ => own.ttl(HOUR).await?,
        };
        for field in ["state", "group"] {
            client.create_index(name, field).await?;
            ensure!(bucket.documents::<Ticket>().store_defaults(field).await? == 3);
        }
        let mut expiries = Vec::new();
        for key in ["brief", "lasting", "own"] {
            let of_key = bucket.map(key).read().await?.ttl();
            ensure!(of_key.is_none_or(|left| left <= HOUR), "{name}");
            let contents = bucket.contents(key, Kind::Map).next_page().await?;
            let fields = contents.into_iter().flatten();
            let fields = fields.filter(|field| !field.edit.path.is_empty());
            expiries.extend(fields.map(|field| of_key.is_some() || field.expires_ms.is_some()));
        }
        ensure!(
            expiries == [[true; 3], [false; 3], [true; 3]].concat(),
            "{name}: {expiries:?}"
        );
    }
    Ok(())
}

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

async fn add_old_tickets(client: &Client, bucket: &str, keys: &[&str]) -> anyhow::Result<()> {
    let tickets = client.documents::<OldTicket>(bucket);
    for &key in keys {
        let edit = tickets.edit(key, |ticket| {
            ticket.team = Some("billing".into());
            ticket.labels.insert("urgent".into());
        });
        edit.await?;
    }
    Ok(())
}

async fn count(find: Find<Document<Ticket>>) -> Result<u32, Error> {
    find.count(100).await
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
