//! HTTP as RFC 9110 and common proxies have it.

use anyhow::ensure;
use futures_util::future::try_join_all;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::{Api, TOKEN, expect, start};
use gateway::Settings;
use starling::Kind;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_condition_that_holds_is_not_refused_whoever_else_writes() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    for kind in ["strong", "value", "register"] {
        api.create(kind, kind).await?;
        let line = format!("PUT {kind}/keys/k");
        api.send(&line, &[], "x", 200).await?;
        let write = async |condition| {
            for _ in 0..15 {
                api.send(&line, &[condition], "y", 200).await?;
            }
            anyhow::Ok(())
        };
        try_join_all(
            [
                ("if-match", "*"),
                ("if-match", "*"),
                ("if-none-match", "\"1\""),
            ]
            .map(write),
        )
        .await?;
        let line = format!("GET {kind}/keys/k/raw");
        let read = api.send(&line, &[], "", 200).await?;
        api.send(
            &line,
            &[
                ("if-none-match", "\"0\", ,"),
                ("if-none-match", read.header("etag")),
            ],
            "",
            304,
        )
        .await?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_cannot_be_honoured_or_is_not_in_the_schema_is_refused_before_any_work()
-> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "value").await?;
    api.create("l", "list").await?;
    let date = "Sun, 06 Nov 1994 08:49:37 GMT";
    for (line, header, status) in [
        ("PUT b/keys/k", ("if-unmodified-since", date), 400),
        ("GET b/keys/k", ("if-modified-since", date), 400),
        ("GET b/keys/k/raw", ("if-range", "\"1\""), 400),
        ("PUT b/keys/k", ("if-match", ""), 400),
        ("PUT b/keys/k", ("content-encoding", "gzip"), 415),
        ("PUT b/keys/k", ("content-range", "bytes 0-1/9"), 400),
        ("PUT b/keys/k", ("expect", "200-ok"), 417),
        ("PUT c", ("if-none-match", "*"), 400),
        ("GET b/keys/k/scan", ("if-match", "*"), 400),
        ("PUT c?kind=set", ("accept", "*/*"), 400),
    ] {
        api.send(line, &[header], "{}", status).await?;
    }
    let append = json!({ "op": "append", "values": ["a"] });
    let many = |count| json!({ "sort": count, "changes": vec![&append; 600] });
    for (line, body, status) in [
        (
            "POST l/keys/k",
            json!({ "changes": vec![&append; 1_001] }),
            413,
        ),
        (
            "POST l/keys/k",
            json!({ "changes": [append, { "op": "append", "values": ["a".repeat(5_000)] }] }),
            413,
        ),
        (
            "POST l/keys/k/batch",
            json!({ "keys": [many("1"), many("2")] }),
            413,
        ),
        (
            "POST l/read",
            json!({ "keys": vec![json!({ "key": "k" }); 1_001] }),
            413,
        ),
        ("POST l/keys/k", json!([[append], null]), 400),
        (
            "POST l/keys/k",
            json!({ "changes": [{ "op": { "delete": null } }] }),
            400,
        ),
        ("POST l/keys/k", json!({ "change": [] }), 422),
        ("PUT c", json!({ "kind": "sets" }), 400),
    ] {
        let refusal = api.send(line, &[], body, status).await?.json;
        ensure!(!refusal.to_string().contains("deserialize"), "{refusal}");
    }
    let member = api.get("/v1/status").await?["members"][0].take();
    ensure!(member["reads"] == 0 && member["writes"] == 0, "{member}");
    api.send("GET c", &[], "", 404).await?;

    for (length, answer) in [(1_u64, "100"), (1 << 30, "413")] {
        let mut stream =
            BufReader::new(TcpStream::connect(api.url.trim_start_matches("http://")).await?);
        let head = format!(
            "PUT /v1/buckets/b/keys/k HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer \
             {TOKEN}\r\nExpect: 100-continue\r\nContent-Length: {length}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await?;
        let line = stream.lines().next_line().await?.unwrap_or_default();
        ensure!(line.contains(answer), "{line}");
    }

    let admin = cluster.client().await?;
    cluster
        .run_line("bucket drop b --accept-data-loss")
        .await?
        .expect(0, &[])?;
    admin.create_bucket("b").kind(Kind::List).await?;
    api.send("POST b/keys/k", &[], json!({ "changes": [append] }), 200)
        .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_context_or_a_session_that_outgrows_a_header_is_never_dropped_silently()
-> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("s", "set").await?;
    outgrow_headers(&api).await?;
    cluster.finish()
}

/// Lets a context and a session grow in the bucket of sets `s`, until they do not fit.
pub(super) async fn outgrow_headers(api: &Api) -> anyhow::Result<()> {
    let add = |element: &str| json!([{ "op": "add", "values": [element] }]);
    let mut context = json!(null);
    for number in 0.. {
        let body = json!({ "changes": add(&format!("e{number}")), "context": context });
        let mut written = api.send("POST s/keys/k", &[], body, 200).await?;
        context = written.json["context"].take();
        let header = written.header("starling-context");
        if header != context {
            api.send("DELETE s/keys/k", &[("starling-context", header)], "", 400)
                .await?;
            break;
        }
        ensure!(header.len() < 3_500);
        api.send(
            "POST s/keys/k",
            &[],
            json!({ "changes": add("other") }),
            200,
        )
        .await?;
    }
    api.send(
        "POST s/keys/k",
        &[],
        json!({ "changes": [{ "op": "delete" }], "context": context }),
        200,
    )
    .await?;
    ensure!(api.get("s/keys/k").await?["contents"]["elements"] == json!(["other"]));

    let mut session = "new".to_owned();
    for number in 0..1_000 {
        let line = format!("POST s/keys/{number}");
        let written = api
            .send(
                &line,
                &[("starling-session", &session)],
                json!({ "changes": add("a") }),
                200,
            )
            .await?;
        session = written.header("starling-session").to_owned();
        ensure!(session.len() + written.header("starling-context").len() < 3_500);
        if session == "too-long" {
            return api
                .send("GET s/keys/k", &[("starling-session", &session)], "", 410)
                .await
                .map(drop);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sign_in_works_at_another_gateway_behind_another_port_and_below_a_path()
-> anyhow::Result<()> {
    let (cluster, one) = start(1).await?;
    let settings = Settings {
        base_path: Some("/kv".to_owned()),
        hosts: vec!["kv.example".to_owned()],
        ..Settings::default()
    };
    let other = Api::start(cluster.client().await?, settings).await?;
    let sign_in = |api: &Api, path: &str, headers: &[(&str, &str)]| {
        let request = api
            .http
            .post(format!("{}{path}", api.url))
            .body(format!("token={TOKEN}"));
        let request = request.header("content-type", "application/x-www-form-urlencoded");
        headers.iter().fold(request, |request, (name, value)| {
            request.header(*name, *value)
        })
    };
    let signed_in = expect(
        sign_in(
            &one,
            "/login",
            &[("host", "localhost"), ("origin", "https://localhost:8443")],
        ),
        303,
    )
    .await?;
    let (cookie, attributes) = signed_in.header("set-cookie").split_once(';').unwrap();
    ensure!(attributes.contains("Secure") && signed_in.header("location") == "./");
    expect(
        sign_in(&other, "/kv/login", &[("origin", "http://kv.example:81")]),
        303,
    )
    .await?;
    expect(
        sign_in(
            &other,
            "/kv/login",
            &[
                ("origin", "http://kv.example:81"),
                ("sec-fetch-site", "same-site"),
            ],
        ),
        403,
    )
    .await?;
    let get = |path: &str| {
        other
            .http
            .get(format!("{}{path}", other.url))
            .header("cookie", cookie)
    };
    for path in [
        "/",
        "/kv/",
        "/kv/ring",
        "/kv/nodes",
        "/kv/load",
        "/kv/buckets",
        "/kv/keys",
    ] {
        let page = String::from_utf8(expect(get(path), 200).await?.body)?;
        ensure!(
            !page.contains("=\"/"),
            "{path} has an absolute link: {page}"
        );
    }
    ensure!(get("/kv").send().await?.headers()["location"] == "/kv/");
    expect(get("/kv/v1/buckets"), 401).await?;
    other
        .send("PUT /kv/v1/buckets/b", &[("if-match", "*")], "{}", 400)
        .await?;
    other.create("b", "value").await?;
    other
        .send(
            "PUT /kv/v1/buckets/b/keys/k?w=1",
            &[("if-none-match", "*")],
            "x",
            200,
        )
        .await?;
    cluster.finish()
}
