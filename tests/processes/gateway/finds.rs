//! Indexes and finds, over HTTP and in the dashboard's key browser.

use std::fs;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::lifecycle::spawn;
use super::{Api, expect, impatient, start};
use starling::Kind;
use starling_tests::cluster::until;
use starling_tests::workload::make_bucket;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_finds_values_ranges_and_prefixes_until_it_is_dropped() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "map").await?;
    for (key, city, age) in [
        ("ada", "Paris", "36"),
        ("bob", "Parma", "9"),
        ("cy", "", "100"),
    ] {
        put(&api, key, "address.city", city).await?;
        put(&api, key, "age", age).await?;
    }
    let city = json!({ "field": "address.city", "order": "text" });
    let age = json!({ "field": "age", "order": "numbers" });
    ensure!(
        expect(api.request("PUT b/indexes/address.city"), 200)
            .await?
            .json
            == city
    );
    for body in ["{}", "null"] {
        ensure!(create_index(&api, "address.city", body).await? == city);
    }
    ensure!(create_index(&api, "age", NUMBERS).await? == age);
    ensure!(api.get("b/indexes").await? == json!({ "indexes": [city, age] }));

    for (query, keys) in [
        ("address.city&value=Paris", json!(["ada"])),
        ("address.city&value=Par", json!([])),
        ("address.city&value=", json!(["cy"])),
        ("address.city&prefix=Par", json!(["ada", "bob"])),
        ("address.city&prefix=5061726d&encoding=hex", json!(["bob"])),
        ("address.city&from=1&as_text=true", json!(["ada", "bob"])),
        ("age&from=9&to=100", json!(["bob", "ada"])),
        ("age&from=10&r=1", json!(["ada", "cy"])),
        ("age", json!(["bob", "ada", "cy"])),
        ("age&to=100&descending=true", json!(["ada", "bob"])),
        ("age&filter=address.city=Paris", json!(["ada"])),
        ("age&filter=[%22age%3E9%22,%22!x%22]", json!(["ada", "cy"])),
    ] {
        let pages = pages(&api, &format!("field={query}&limit=1")).await?;
        ensure!(keys_in(&pages, "entries") == keys, "{query}: {pages:?}");
        ensure!(pages.iter().all(|page| page["entries"][1].is_null()));
    }

    for search in ["", "&field=age"] {
        let page = browse(&api, &format!("keys?bucket=b{search}&filter=age%3C10")).await?;
        ensure!(
            page.contains("key=bob") && !page.contains("key=ada"),
            "{page}"
        );
    }
    let young = [api.get("b/keys?filter=age%3C10").await?];
    ensure!(keys_in(&young, "keys") == json!(["bob"]), "{young:?}");
    api.send("GET b/keys?filter=age", &[], "", 400).await?;

    let background = [("starling-priority", "background")];
    let found = api
        .send("GET b/find?field=age&value=36", &background, "", 200)
        .await?;
    let hit = &found.json["entries"][0];
    ensure!(hit["contents"] == api.get("b/keys/ada").await?["contents"]);
    let context = [(
        "starling-context",
        hit["context"].as_str().context("no context")?,
    )];
    api.send("DELETE b/keys/ada", &context, "", 200).await?;
    ensure!(api.get("b/find?field=age&value=36").await?["entries"] == json!([]));

    for _ in 0..2 {
        api.send("DELETE b/indexes/age", &[], "", 204).await?;
    }
    ensure!(api.get("b/indexes").await? == json!({ "indexes": [city] }));
    let refusal = api.send("GET b/find?field=age", &[], "", 400).await?;
    ensure!(refusal.json["code"] == "unknown_index", "{refusal:?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compound_index_finds_and_counts_by_members() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "map").await?;
    put(&api, "ada", "queue", r#"{"team": "a", "on": "2027-01-04"}"#).await?;
    put(&api, "bob", "queue", r#"{"team": "a", "on": "2027-01-05"}"#).await?;
    let members = json!([{ "path": "team", "order": "text" }, { "path": "on", "order": "times" }]);
    let body = json!({ "field": "queue", "members": members });
    let index =
        json!({ "name": "inbox", "field": "queue", "order": "members", "members": members });
    ensure!(create_index(&api, "inbox", &body.to_string()).await? == index);
    ensure!(api.get("b/indexes").await? == json!({ "indexes": [index] }));

    let later = pages(
        &api,
        "field=inbox&members=[%22a%22]&from=2027-01-04T00:00:01Z",
    )
    .await?;
    ensure!(keys_in(&later, "entries") == json!(["bob"]));
    ensure!(api.get("b/find?field=inbox&value=a&count=9").await?["count"] == 2);
    put(&api, "cy", "queue", r#"{"team": 100000000000000000007}"#).await?;
    let exact = pages(&api, "field=inbox&members=[100000000000000000007]").await?;
    ensure!(keys_in(&exact, "entries") == json!(["cy"]));
    api.send("GET b/find?field=inbox&from=9&to=100", &[], "", 400)
        .await?;
    api.send("GET b/find?field=inbox&members=a", &[], "", 400)
        .await?;
    api.send("PUT b/indexes/none", &[], r#"{"members": []}"#, 400)
        .await?;

    let body = json!({ "field": "queue", "members": members, "within_partition_key": true });
    let created = api.send("PUT b/indexes/own", &[], body, 200).await?;
    ensure!(created.json["within_partition_key"] == true);
    let find = async || api.get("b/find?field=own&within=bob").await.ok();
    until("the index is built", find).await?;
    ensure!(api.get("b/indexes").await?["indexes"][1]["within_partition_key"] == true);
    for query in [
        "field=inbox&within=bob&members=[%22a%22]&value=2027-01-05",
        "field=own&within=bob&value=a",
        "field=own&within=626f62&encoding=hex",
    ] {
        ensure!(
            keys_in(&pages(&api, query).await?, "entries") == json!(["bob"]),
            "{query}"
        );
    }
    ensure!(api.get("b/find?field=own&within=ada&count=9").await?["count"] == 1);
    for query in ["field=own", "field=inbox&within=bob", "field=own&within="] {
        api.send(&format!("GET b/find?{query}"), &[], "", 400)
            .await?;
    }
    let page = browse(&api, "keys?bucket=b&field=own&within=bob").await?;
    ensure!(
        page.contains("within a partition key") && page.contains("key=bob"),
        "{page}"
    );
    ensure!(!page.contains("key=ada"), "{page}");

    let heavy = json!({ "op": "put", "path": ["Net wt. kg"], "kind": "register", "value": "much" });
    api.send("POST b/keys/ada", &[], json!({ "changes": [heavy] }), 200)
        .await?;
    let weight = "Net%20wt.%20kg";
    api.send(&format!("PUT b/indexes/{weight}"), &[], NUMBERS, 400)
        .await?;
    let body = r#"{"order": "numbers", "skip_misfits": true}"#;
    ensure!(create_index(&api, weight, body).await?["field"] == r"Net wt\. kg");
    ensure!(api.get(&format!("b/find?field={weight}&count=9")).await?["count"] == 0);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_requests_and_users_without_the_right_are_refused() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "map").await?;
    api.create("v", "value").await?;
    create_index(&api, "age", NUMBERS).await?;
    for (line, body, status) in [
        ("PUT b/indexes/age", "", 400),
        ("PUT b/indexes/name", r#"{"field": ""}"#, 400),
        ("PUT b/indexes/name?order=numbers", "", 400),
        ("PUT b/indexes/name", r#"{"order": "dates"}"#, 422),
        ("PUT v/indexes/name", "", 400),
        ("GET missing/indexes", "", 404),
        ("GET missing/find?field=age", "", 404),
        ("GET b/find", "", 400),
        ("GET b/find?field=age&value=1&to=2", "", 400),
        ("GET b/find?field=age&value=old", "", 400),
        ("GET b/find?field=age&prefix=1", "", 400),
        ("GET b/find?field=age&from=9&to=2", "", 400),
        ("GET b/find?field=age&limit=0", "", 400),
        ("GET b/find?field=age&cursor=damaged", "", 400),
        ("GET b/find?field=age&scope=each", "", 400),
    ] {
        api.send(line, &[], body, status).await?;
    }
    api.send(
        "GET b/find?field=age",
        &[("starling-session", "new")],
        "",
        400,
    )
    .await?;

    let (_gateway, url) = spawn(&cluster, &cluster.certificates().client("web")?, "").await?;
    let users = format!(
        "[ada]\npasswords = ['{}']\ndashboard = true\naccess = 'read'\nbuckets = ['b']\n",
        super::TOKEN
    );
    api.create("secrets", "map").await?;
    api.send("PUT secrets/indexes/salary", &[], "", 200).await?;
    fs::write(cluster.directory().join("token"), users)?;
    let reader = Api { url, ..api };
    until("the users are loaded", async || {
        reader.send("GET secrets/indexes", &[], "", 403).await.ok()
    })
    .await?;
    for (line, status) in [
        ("GET b/indexes", 200),
        ("GET b/find?field=age", 200),
        ("PUT b/indexes/name", 403),
        ("DELETE b/indexes/age", 403),
        ("GET secrets/find?field=salary", 403),
    ] {
        reader.send(line, &[], "", status).await?;
    }
    let page = browse(&reader, "keys?bucket=secrets&field=salary").await?;
    ensure!(
        page.contains("may not read") && !page.contains("salary"),
        "{page}"
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_documents_shorten_a_page_and_hide_no_later_hit() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "map").await?;
    create_index(&api, "name", "").await?;
    let filler = "x".repeat(900_000);
    for (key, fillers) in [("a", 5), ("b", 3), ("c", 2), ("d", 0)] {
        put(&api, key, "name", key).await?;
        for number in 0..fillers {
            put(&api, key, &number.to_string(), &filler).await?;
        }
    }
    for query in ["field=name", "field=name&limit=1"] {
        let pages = pages(&api, query).await?;
        ensure!(pages.len() > 1 && keys_in(&pages, "entries") == json!(["b", "c", "d"]));
        ensure!(keys_in(&pages, "unreadable") == json!(["a"]));
        ensure!(pages[0]["unreadable"][0]["problem"]["type"] == "urn:starling:too_large");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_find_without_r_owners_fails_instead_of_returning_a_part() -> anyhow::Result<()> {
    let (mut cluster, api) = start(3).await?;
    make_bucket(&cluster, &cluster.client().await?, "b", Kind::Map).await?;
    create_index(&api, "name", "").await?;
    put(&api, "ada", "name", "Ada").await?;
    let hasty = impatient(&cluster).await?;
    cluster.node(2).stop().await?;
    ensure!(keys_in(&pages(&api, "field=name").await?, "entries") == json!(["ada"]));
    // The timeout of the second gateway's client is longer than a page may take.
    let line = "GET b/find?field=name&r=3";
    tokio::try_join!(hasty.send(line, &[], "", 503), api.send(line, &[], "", 504))?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_key_browser_finds_in_pages_and_shows_markup_as_text() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "map").await?;
    ensure!(
        !browse(&api, "keys?bucket=b")
            .await?
            .contains("Find by field")
    );
    create_index(&api, "<u>", "").await?;
    for number in 0..63 {
        put(
            &api,
            &format!("<u>{number}"),
            "<u>",
            &format!("\"<u>&{number:02}"),
        )
        .await?;
    }
    ensure!(
        browse(&api, "keys?bucket=b")
            .await?
            .contains("&lt;u&gt; (text)")
    );

    for (inputs, numbers, page_count) in [
        ("value=~07&prefix=&from=&to=", 7..8, 1),
        ("value=&prefix=~1&from=&to=", 10..20, 1),
        ("value=&prefix=&from=~01&to=~62", 1..62, 2),
    ] {
        let inputs = inputs.replace('~', "%22%3Cu%3E%26");
        let mut next = Some(format!("keys?bucket=b&field=%3Cu%3E&{inputs}"));
        let mut shown = Vec::new();
        for _ in 0..page_count {
            let page = browse(&api, &next.context("no next page")?).await?;
            ensure!(
                !page.contains("<u>") && page.contains("=\"&quot;&lt;u&gt;&amp;"),
                "{page}"
            );
            let names = page.split("<bdi>&lt;u&gt;");
            shown.extend(names.filter_map(|rest| rest.split_once('<')?.0.parse::<u32>().ok()));
            let link = page
                .split_once("\">More keys")
                .and_then(|(before, _)| before.rsplit('"').next());
            next = link.map(|link| link.replace("&amp;", "&"));
        }
        ensure!(
            next.is_none() && shown == Vec::from_iter(numbers),
            "{inputs}: {shown:?}"
        );
    }
    let page = browse(&api, "keys?bucket=b&field=%3Cu%3E&value=a&prefix=a").await?;
    ensure!(
        page.contains("one condition") && page.contains("Find by field"),
        "{page}"
    );
    cluster.finish()
}

/// Creates an index in the bucket `b`, and waits for its build.
async fn create_index(api: &Api, field: &str, body: &str) -> anyhow::Result<Value> {
    let created = api
        .send(&format!("PUT b/indexes/{field}"), &[], body, 200)
        .await?;
    let find = format!("b/find?field={field}");
    until("the index is built", async || api.get(&find).await.ok()).await?;
    Ok(created.json)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_and_a_find_answer_with_plain_records() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "map").await?;
    api.create("c", "counter").await?;
    create_index(&api, "age", NUMBERS).await?;
    for (key, field, value) in [
        ("ada", "age", "36"),
        ("ada", "address.zip", "1067"),
        ("bob", "age", "40"),
        ("bob", "_key", "another"),
    ] {
        put(&api, key, field, value).await?;
    }
    let ada = json!({ "_key": "ada", "age": "36", "address": { "zip": "1067" } });
    ensure!(api.get("b/keys/ada/record").await? == ada);
    let typed = json!({ "age": 36, "address": { "zip": 1067 } });
    let options = "json_fields=age,address&no_key=true";
    ensure!(api.get(&format!("b/keys/ada/record?{options}")).await? == typed);
    let page = api
        .get(&format!("b/find?field=age&records=true&{options}"))
        .await?;
    ensure!(page["records"] == json!([typed, { "age": 40, "_key": "another" }]));
    let page = api.get("b/find?field=age&records=true").await?;
    ensure!(page["records"] == json!([ada]) && page["unreadable"][0]["key"] == "bob");
    for (line, status) in [
        ("GET b/keys/bob/record", 409),
        ("GET b/keys/cy/record", 404),
        ("GET c/keys/ada/record", 409),
        ("GET b/keys/ada/record?json_fields=%5B1", 400),
        ("GET b/find?field=age&json_fields=age", 400),
    ] {
        api.send(line, &[], "", status).await?;
    }
    cluster.finish()
}

async fn put(api: &Api, key: &str, field: &str, value: &str) -> anyhow::Result<()> {
    let path = Vec::from_iter(field.split('.'));
    let change = json!({ "op": "put", "path": path, "kind": "register", "value": value });
    api.send(
        &format!("POST b/keys/{key}"),
        &[],
        json!({ "changes": [change] }),
        200,
    )
    .await
    .map(drop)
}

/// Returns all pages of a find.
async fn pages(api: &Api, query: &str) -> anyhow::Result<Vec<Value>> {
    let mut pages = vec![api.get(&format!("b/find?{query}")).await?];
    while let Some(cursor) = pages.last().and_then(|page| page["next"].as_str()) {
        ensure!(pages.len() < 10, "{query} does not end");
        let page = api.get(&format!("b/find?{query}&cursor={cursor}")).await?;
        pages.push(page);
    }
    Ok(pages)
}

fn keys_in(pages: &[Value], list: &str) -> Value {
    let items = pages.iter().flat_map(|page| page[list].as_array().unwrap());
    items.map(|item| item["key"].clone()).collect()
}

/// Signs in, and returns a page of the dashboard.
pub(super) async fn browse(api: &Api, path: &str) -> anyhow::Result<String> {
    let form = api
        .request("POST /login")
        .header("origin", &api.url)
        .header("content-type", "application/x-www-form-urlencoded")
        .body(format!("token={}", super::TOKEN));
    let signed_in = expect(form, 303).await?;
    let (cookie, _) = signed_in
        .header("set-cookie")
        .split_once(';')
        .context("no cookie")?;
    let page = api
        .send(&format!("GET /{path}"), &[("cookie", cookie)], "", 200)
        .await?;
    Ok(String::from_utf8(page.body)?)
}

const NUMBERS: &str = r#"{"order": "numbers"}"#;
