//! The questions of support: what a key holds, and which documents match.

use anyhow::ensure;
use serde_json::json;

use super::Visit;
use starling::{Kind, ValueOrder};
use starling_tests::cluster::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_shows_whether_it_exists_and_all_that_it_holds() -> anyhow::Result<()> {
    let Some(visit) = Visit::start(1).await? else {
        return Ok(());
    };
    tells_absent_keys_from_zero(&visit).await?;
    tells_similar_keys_apart(&visit).await?;
    leads_to_all_contents(&visit).await?;
    locates_a_key_in_any_encoding(&visit).await?;
    visit.finish().await
}

async fn tells_absent_keys_from_zero(visit: &Visit) -> anyhow::Result<()> {
    let counters = visit.create("counters", Kind::Counter).await?;
    counters.counter("k").add(1).await?;
    counters.counter("k").add(-1).await?;
    let flags = visit.create("flags", Kind::DisableFlag).await?;
    flags.disable_flag("k").disable().await?;
    visit.create("switches", Kind::Flag).await?;
    visit.create("sketches", Kind::Sketch).await?;
    visit.client.create_bucket("names").strong().await?;
    for (bucket, shown) in [("counters", "0"), ("flags", "off")] {
        let page = format!("keys?bucket={bucket}&key=k");
        visit.sees(&page, ".number", shown).await?;
    }
    counters.counter("reset").add(3).await?;
    counters.delete("reset").await?;
    let page = "keys?bucket=counters&key=reset";
    visit.sees(page, "#key", "A counter that was reset").await?;
    for bucket in ["counters", "flags", "switches", "sketches", "names"] {
        let page = format!("keys?bucket={bucket}&key=mistyped");
        visit.sees(&page, "#key", "This key does not exist").await?;
        ensure!(visit.browser.count(".number, #key .good").await? == 0);
    }
    Ok(())
}

async fn tells_similar_keys_apart(visit: &Visit) -> anyhow::Result<()> {
    let bucket = visit.create("similar", Kind::Value).await?;
    let long = ["1", "2"].map(|end| "x".repeat(200) + end);
    let keys = [
        " ",
        "a b",
        "a  b",
        "a b ",
        " a b",
        "a\u{a0}b",
        "a b\u{200b}",
    ];
    for key in keys.into_iter().chain([&*long[0], &*long[1]]) {
        bucket.put(key, "").await?;
    }
    visit.open("keys?bucket=similar").await?;
    let texts = "new Set([...document.querySelectorAll('.names a')]
        .filter(link => link.offsetWidth > 4).map(link => link.innerText.trim())).size";
    ensure!(visit.browser.evaluate(texts).await? == keys.len() + long.len());
    visit.browser.screenshot("similar-keys").await
}

async fn leads_to_all_contents(visit: &Visit) -> anyhow::Result<()> {
    let browser = &visit.browser;
    let text = format!("\n<b>first</b>\nsecond\n{}the end", "long ".repeat(1_000));
    let letters = visit.create("letters", Kind::Value).await?;
    letters.put("k", text.clone()).await?;
    let sets = visit.create("sets", Kind::Set).await?;
    let elements = (0..250).map(|number| format!("<b>{number:03}"));
    sets.set("k").add_all(elements).await?;
    let documents = visit.create("documents", Kind::Map).await?;
    let document = documents.map("k");
    let filled = document.update(|fields| {
        for number in 0..132 {
            fields.register(format!("<b>{number:03}")).set("x");
        }
    });
    filled.await?;
    for (bucket, rest, selector, last) in [
        ("sets", "150 more elements", ".entries li", "<b>249"),
        ("documents", "32 more fields", ".map dt", "<b>131"),
        ("letters", "3,028 more characters", "pre", "the end"),
    ] {
        let page = format!("keys?bucket={bucket}&key=k");
        visit.sees(&page, ".rest", rest).await?;
        browser.screenshot(bucket).await?;
        browser.press(".rest a", "\n").await?;
        browser.shows(selector, last).await?;
        ensure!(browser.count(".rest, main b").await? == 0);
    }
    let shown = "document.querySelector('pre').innerText";
    ensure!(browser.evaluate(shown).await? == text);
    Ok(())
}

async fn locates_a_key_in_any_encoding(visit: &Visit) -> anyhow::Result<()> {
    let browser = &visit.browser;
    for (query, key) in [
        ("key=ff00&encoding=hex", &b"\xff\0"[..]),
        ("key=616461&sort=ff&encoding=hex", b"ada"),
        ("key=a%0Ab", b"a\nb"),
    ] {
        let partition = visit.client.topology().ring_partition("letters", key);
        let page = format!("keys?bucket=letters&{query}");
        visit.open(&page).await?;
        browser.submit("button.primary").await?;
        let link = format!("partition {partition}");
        ensure!(browser.text("#key .heading a").await? == link, "{query}");
        browser.submit("#key .heading a").await?;
        browser.submit("button.primary").await?;
        browser.shows(".big", "#").await?;
        ensure!(browser.text(".big").await? == format!("#{partition}"));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_shows_what_it_was_asked_and_nothing_is_ignored() -> anyhow::Result<()> {
    let Some(visit) = Visit::start(1).await? else {
        return Ok(());
    };
    fill_with_orders(&visit).await?;
    let browser = &visit.browser;

    let customer = "keys?bucket=orders&key=c007";
    visit.sees(customer, ".names a", "c007 › o059").await?;
    ensure!(!browser.text("#key").await?.contains("does not exist"));
    browser.screenshot("sort-keys").await?;
    browser.submit("a.button").await?;
    ensure!(browser.text(".names li:first-child").await? == "c007 › o060");
    ensure!(browser.text(".names li:last-child").await? == "c007 › o119");

    browser.submit("#within").await?;
    browser.press("select[name=field]", "tags").await?;
    browser.press("input[name=value]", "<i>gift").await?;
    browser.submit("#search button").await?;
    ensure!(browser.text("#count").await? == "120 documents");
    ensure!(browser.text(".hits tr:nth-child(2) td").await? == "c007 › o000|<i>gift");
    browser.submit("a.button").await?;
    ensure!(browser.text("#count").await? == "120 documents");
    ensure!(browser.text(".hits tr:last-child td").await? == "c007 › o119|<i>gift");

    browser.press("input[name=value]", "s").await?;
    browser.submit("#search button").await?;
    ensure!(browser.text("#count").await? == "0 documents");
    browser.call("/back", json!({})).await?;
    browser.shows("#count", "120 documents").await?;
    let typed = "document.querySelector('input[name=value]').value";
    ensure!(browser.evaluate(typed).await? == "<i>gift");

    searches_a_compound_index(&visit).await?;
    refuses_wrong_addresses(&visit).await?;
    visit.finish().await
}

/// Writes 120 orders of the customer `c007`, and one of another.
async fn fill_with_orders(visit: &Visit) -> anyhow::Result<()> {
    let orders = visit.create("orders", Kind::Map).await?;
    let inbox = visit.client.create_index("orders", "queue").named("inbox");
    let inbox = inbox.member("team", ValueOrder::Text);
    let inbox = inbox.member("is_open", ValueOrder::Text);
    inbox.member("on", ValueOrder::Times).await?;
    visit.client.create_index("orders", "tags").await?;
    for number in 0..=120 {
        let customer = if number < 120 { "c007" } else { "c008" };
        let team = if number % 2 == 0 { "billing" } else { "sales" };
        let on = format!("{}-01-01", 1_900 + number);
        let queue = json!({ "team": team, "is_open": number % 3 == 0, "on": on });
        let order = orders.map((customer, format!("o{number:03}")));
        let filled = order.update(|fields| {
            fields.register("queue").set(queue.to_string());
            fields.set("tags").add("<i>gift");
            fields.set("tags").add("other");
        });
        filled.await?;
    }
    for index in ["inbox", "tags"] {
        let find = async || orders.find(index).first().await.ok();
        until("the index is built", find).await?;
    }
    Ok(())
}

async fn searches_a_compound_index(visit: &Visit) -> anyhow::Result<()> {
    let browser = &visit.browser;
    let members = r#"["billing",true]"#;
    visit.open("keys?bucket=orders").await?;
    browser.press("select[name=field]", "inbox").await?;
    browser.press("input[name=members]", members).await?;
    browser.press("input[name=from]", "2005-01-01").await?;
    browser.press("input[name=descending]", " ").await?;
    browser.submit("#search button").await?;
    browser.screenshot("hits").await?;
    let shown = browser.text(".hits a").await?;
    ensure!(shown == "c008 › o120|c007 › o114|c007 › o108", "{shown}");
    ensure!(browser.text("#count").await? == "3 documents");
    let matched = "team: billing · is_open: true · on: 2020-01-01";
    browser.shows(".hits tr:nth-child(2)", matched).await?;

    let line = format!("find orders inbox --members {members} --from 2005-01-01 --descending");
    let printed = visit.cluster.run_line(&format!("{line} --json")).await?.out;
    let hits = printed.lines().map(|line| {
        let hit: serde_json::Value = serde_json::from_str(line)?;
        anyhow::Ok(format!("{} › {}", hit["key"], hit["sort"]).replace('"', ""))
    });
    ensure!(hits.collect::<Result<Vec<_>, _>>()?.join("|") == shown);
    Ok(())
}

async fn refuses_wrong_addresses(visit: &Visit) -> anyhow::Result<()> {
    for page in ["", "ring", "nodes", "load", "buckets", "keys", "login"] {
        let address = format!("{page}?%3Cb%3E=1");
        visit
            .sees(&address, "main", "unknown parameter <b>")
            .await?;
    }
    for (address, says) in [
        ("keys?key=c007", "key has no effect"),
        ("keys?bucket=orders&key=c007&field=tags", "field has no"),
        ("keys?bucket=orders&key=c007&cursor=1", "cursor has no"),
        ("keys?bucket=orders&field=tags&sort=1", "sort has no"),
        ("keys?bucket=orders&field=tags&descending=1", "descending"),
        ("keys?bucket=orders&bucket=b", "duplicate parameter"),
        ("keys?bucket=orders&value=other", "Choose an indexed field"),
        ("keys?bucket=orders&field=tag", "has no index tag"),
        ("ring?bucket=order", "has no bucket order"),
        ("ring?key=c007", "Choose a bucket"),
        ("ring?bucket=orders&key=x&encoding=hex", "hexadecimal"),
        ("keys/orders/c007", "no page at this address"),
    ] {
        visit.sees(address, "main .banner", says).await?;
        ensure!(visit.browser.count(".names, .hits, .wheel").await? == 0);
    }
    visit.browser.screenshot("mistyped").await?;
    visit.browser.submit("main a").await?;
    visit.browser.shows("h1", "healthy").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_focused_link_keeps_its_key_while_the_load_changes() -> anyhow::Result<()> {
    let Some(visit) = Visit::start(1).await? else {
        return Ok(());
    };
    let browser = &visit.browser;
    let bucket = visit.create("b", Kind::Value).await?;
    let keep_hot = async |key: &str| while bucket.get(key).await.is_ok() {};
    let focus = async {
        visit.sees("load", "td.name a", "first").await?;
        let link = "document.querySelector('td.name a').focus()";
        browser.evaluate(link).await
    };
    tokio::select! {
        () = keep_hot("first") => anyhow::bail!("a read has failed"),
        focused = focus => focused?,
    };
    tokio::select! {
        () = keep_hot("second") => anyhow::bail!("a read has failed"),
        paused = browser.shows("#paused:not([hidden])", "paused") => paused?,
    }
    browser.screenshot("paused").await?;
    browser.submit(":focus").await?;
    ensure!(browser.text("h2.name").await? == "first");
    visit.finish().await
}
