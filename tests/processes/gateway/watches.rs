//! Watches as server-sent events.

use anyhow::{Context, ensure};
use reqwest::{RequestBuilder, Response};
use serde_json::{Value, json};

use super::start;
use starling_tests::cluster::PATIENCE;

pub(super) struct Events {
    response: Response,
    text: String,
    last_id: String,
    cursors: Vec<Value>,
    resets: usize,
}

impl Events {
    pub(super) async fn open(request: RequestBuilder) -> anyhow::Result<Self> {
        let response = request.timeout(PATIENCE).send().await?.error_for_status()?;
        Ok(Self {
            response,
            text: String::new(),
            last_id: String::new(),
            cursors: Vec::new(),
            resets: 0,
        })
    }

    /// Returns the events until the watch has caught up or ended, without resets.
    pub(super) async fn catch_up(&mut self) -> anyhow::Result<Vec<String>> {
        let mut events = Vec::new();
        loop {
            let Some(end) = self.text.find("\n\n") else {
                self.text +=
                    str::from_utf8(&self.response.chunk().await?.context("it has ended")?)?;
                continue;
            };
            let block: String = self.text.drain(..end + 2).collect();
            let field = |name| block.lines().find_map(|line| line.strip_prefix(name));
            let data: Value = serde_json::from_str(field("data: ").unwrap_or("null"))?;
            field("id: ").inspect(|id| self.last_id = id.to_string());
            match field("event: ") {
                Some("position") => self.cursors.push(data["cursor"].clone()),
                Some("problem") => return Ok(vec![data["type"].to_string()]),
                Some("reset") => self.resets += 1,
                None => {}
                Some(name) => events.push(format!("{name} {}", data["sort"].as_str().unwrap())),
            }
            if data["caught_up"] == true {
                return Ok(events);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_range_resumes_by_its_id_and_a_bucket_by_its_checkpoint() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "register").await?;
    api.create("cursors", "register").await?;
    api.send("PUT b/keys/k?sort=1", &[], "x", 200).await?;
    let range = "GET b/watch?key=k&to=5";
    let bucket = "GET b/watch?checkpoint=cursors/index";
    let mut of_range = Events::open(api.request(range)).await?;
    let mut of_bucket = Events::open(api.request(bucket)).await?;
    ensure!(
        of_range.catch_up().await? == ["changed 1"] && of_bucket.catch_up().await? == ["changed 1"]
    );
    api.send(
        "POST cursors/checkpoints/index",
        &[],
        json!({ "cursors": of_bucket.cursors }),
        204,
    )
    .await?;

    api.send("DELETE b/keys/k?sort=1", &[], "", 200).await?;
    // The first watch is sent the removal too, and does not save that.
    while of_bucket.catch_up().await?.is_empty() {}
    ensure!(Events::open(api.request(bucket)).await?.catch_up().await? == ["removed 1"]);
    api.send("PUT b/keys/k?sort=7", &[], "x", 200).await?;
    let mut resumed = Events::open(
        api.request(range)
            .header("last-event-id", &of_range.last_id),
    )
    .await?;
    ensure!(resumed.catch_up().await? == ["removed 1"]);
    for line in ["GET b/watch?key=other", "GET b/watch"] {
        api.send(line, &[("last-event-id", &of_range.last_id)], "", 400)
            .await?;
    }
    cluster
        .run_line("bucket drop b --accept-data-loss")
        .await?
        .expect(0, &[])?;
    ensure!(resumed.catch_up().await? == ["\"urn:starling:unknown_bucket\""]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_checkpoint_of_another_cluster_gives_resets_and_one_snapshot() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    for bucket in ["b", "other", "cursors"] {
        api.create(bucket, "register").await?;
    }
    api.send("PUT b/keys/k?sort=1", &[], "x", 200).await?;
    let save = async |events: &Events| {
        let cursors = json!({ "cursors": events.cursors });
        api.send("POST cursors/checkpoints/index", &[], cursors, 204)
            .await
    };
    // The cursors of another bucket are as foreign as those of another cluster.
    let mut other = Events::open(api.request("GET other/watch")).await?;
    other.catch_up().await?;
    save(&other).await?;
    // That cluster had more partitions, and a Rust program has left its note.
    api.send("PUT cursors/keys/index?sort=5000", &[], "5000:", 200)
        .await?;
    api.send("PUT cursors/keys/index?sort=forming", &[], "x", 200)
        .await?;

    let line = "GET b/watch?checkpoint=cursors/index&from_now=true";
    let mut moved = Events::open(api.request(line)).await?;
    ensure!(moved.catch_up().await? == ["changed 1"]);
    let resets = moved.cursors.iter().filter_map(Value::as_str);
    let mut resets = resets.take_while(|cursor| cursor.ends_with(':'));
    ensure!(
        resets.any(|cursor| cursor == "5000:"),
        "{:?}",
        moved.cursors
    );
    save(&moved).await?;

    let mut resumed = Events::open(api.request(line)).await?;
    ensure!(resumed.catch_up().await?.is_empty() && resumed.resets == 0);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_connects_again_by_itself_has_no_silent_gap() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("cursors", "register").await?;
    for (number, options) in [
        "",
        "&checkpoint=cursors/never-saved",
        "&key=k",
        "&key=k&sort=1",
    ]
    .iter()
    .enumerate()
    {
        api.create(&format!("b{number}"), "register").await?;
        let line = format!("GET b{number}/watch?from_now=true{options}");
        let mut first = Events::open(api.request(&line)).await?;
        ensure!(first.response.headers()["x-accel-buffering"] == "no");
        ensure!(first.catch_up().await?.is_empty());
        api.send(&format!("PUT b{number}/keys/k?sort=1"), &[], "x", 200)
            .await?;
        // The connection may also have ended before its first position.
        for id in [&first.last_id, "start-over"] {
            let mut second = Events::open(api.request(&line).header("last-event-id", id)).await?;
            ensure!(
                second.catch_up().await? == ["changed 1"],
                "{line} after {id}"
            );
            ensure!(
                (second.resets > 0) == (id == "start-over"),
                "{line} after {id}"
            );
        }
    }
    cluster.finish()
}
