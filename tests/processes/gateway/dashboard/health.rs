//! The questions of operators: what is down, since when, and which buckets suffer.

use anyhow::{Context, ensure};

use super::Visit;
use starling::Kind;
use starling_tests::cluster::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_nodes_show_their_silence_and_each_bucket_its_own_health() -> anyhow::Result<()> {
    let Some(mut visit) = Visit::start(4).await? else {
        return Ok(());
    };
    visit.client.create_bucket("single").n(1).await?;
    visit.create("triple", Kind::Value).await?;
    visit.sees("", "h1", "healthy").await?;
    let card = format!("#node-{}", visit.cluster.node(3).id().0);
    visit.cluster.node(3).kill()?;
    for (bucket, legend) in [
        ("single", "0 below n|0 below quorum|4 unavailable"),
        ("triple", "12 below n|0 below quorum|0 unavailable"),
    ] {
        let page = format!("ring?bucket={bucket}");
        visit.sees(&page, ".legend li", legend).await?;
    }
    visit.sees("nodes", &card, "Start this node").await?;
    visit.browser.shows(&card, "Silent forat least").await?;
    visit.browser.shows(&card, "Lacksunknown").await?;
    visit.browser.screenshot("nodes").await?;

    visit.cluster.node(2).kill()?;
    visit.sees("", ".advice", "n3 (silent for at least").await?;
    let advice = visit.browser.text(".advice").await?;
    ensure!(
        advice.contains("start those nodes") && !advice.contains("--seed"),
        "{advice}"
    );
    visit.browser.screenshot("two-down").await?;
    visit.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_region_shows_as_a_plan_with_its_owners_and_when_it_is_lost() -> anyhow::Result<()>
{
    let Some(mut visit) = Visit::start(2).await? else {
        return Ok(());
    };
    let notes = visit.create("notes", Kind::Value).await?;
    notes.put("ada", "tea").await?;
    for name in ["west.1", "west.2"] {
        visit.cluster.add(name).await?;
    }
    for line in ["ring join west.1 west.2", "ring apply"] {
        let run = async || visit.cluster.run_line(line).await.ok()?.expect(0, &[]).ok();
        until(line, run).await?;
        if line.contains("join") {
            visit.sees("", "#health", "A plan is staged").await?;
        }
    }
    let moved = visit.cluster.run_line("ring transfers --wait 200s").await?;
    moved.expect(0, &[])?;
    visit.sees("", "#regions .badge", "up|up").await?;

    visit.open("ring?bucket=notes&key=ada").await?;
    until("each region has its first and second owner", async || {
        let marks = visit.browser.text(".owner-mark").await.ok()?;
        let counts = ["owner 1", "owner 2"].map(|mark| marks.matches(mark).count());
        (counts == [2, 2]).then_some(())
    })
    .await?;
    visit.browser.screenshot("ring-of-regions").await?;

    for west in 2..4 {
        visit.cluster.node(west).kill()?;
    }
    visit.sees("", "#regions .badge", "up|unreachable").await?;
    let lost = "Region west has been unreachable";
    visit.browser.shows(".advice", lost).await?;
    visit.browser.shows("h1", "local quorum succeeds").await?;
    visit.browser.screenshot("lost-region").await?;
    let key = "keys?bucket=notes&key=ada";
    visit.sees(key, "#key > .card pre", "tea").await?;
    visit.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_counts_the_vnodes_that_wait_for_their_turn() -> anyhow::Result<()> {
    let Some(mut visit) = Visit::start(1).await? else {
        return Ok(());
    };
    let large = visit.create("large", Kind::Value).await?;
    // With fewer keys, some partitions would be nearly empty, and be copied at once.
    for key in 0..256 {
        let value = Vec::from_iter(std::iter::repeat_with(|| fastrand::u8(..)).take(250_000));
        large.put(format!("k{key}"), value).await?;
    }
    visit.cluster.add("n2").await?;
    for line in ["ring limit 100kB", "ring join n2 --apply"] {
        let run = async || visit.cluster.run_line(line).await.ok()?.expect(0, &[]).ok();
        until(line, run).await?;
    }
    visit.sees("", "#health", "left to copy").await?;
    visit.browser.screenshot("join").await?;
    let shown = visit.browser.text("#health").await?;
    let number_before = |words: &str| -> anyhow::Result<u32> {
        let (before, _) = shown.split_once(words).context(shown.clone())?;
        Ok(before.rsplit(' ').nth(1).context("no number")?.parse()?)
    };
    let left = number_before(" left to copy")?;
    ensure!(left >= number_before(" in this step")?, "{shown}");
    // n2 gets 8 of the 16 partitions, and needs about 40 s for each.
    ensure!((6..=8).contains(&left), "{shown}");
    visit.finish().await
}
