//! Who may use the gateway, and how it may be started.

use std::fs;

use anyhow::{Context, ensure};
use serde_json::json;

use super::lifecycle::spawn;
use super::{Api, TOKEN, expect, start};
use crate::examples::page::{Page, run};
use gateway::Settings;
use starling::Right;
use starling_node::authority::CertificateFiles;
use starling_tests::access::everywhere;
use starling_tests::cluster::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_token_opens_the_api_and_other_sites_get_nothing() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let get = |path: &str| api.http.get(format!("{}{path}", api.url));
    ensure!(
        expect(get("/v1/buckets"), 401)
            .await?
            .header("www-authenticate")
            == "Bearer"
    );
    expect(
        get("/v1/openapi.json").bearer_auth("another-token-of-the-tests"),
        401,
    )
    .await?;
    ensure!(api.get("/v1/openapi.json").await?["paths"]["/v1/status"].is_object());
    for (name, value, status) in [
        ("host", "rebound.example", 421),
        ("host", "localhost:1", 200),
        ("origin", "http://127.0.0.1:1", 403),
        ("origin", "null", 403),
        ("origin", &api.url, 200),
    ] {
        api.send("GET /v1/buckets", &[(name, value)], "", status)
            .await?;
    }

    expect(get("/"), 401).await?;
    expect(get("/login?code=guessed"), 401).await?;
    let login = expect(api.http.get(&api.link), 303).await?;
    expect(api.http.get(&api.link), 401).await?;
    let (cookie, attributes) = login
        .header("set-cookie")
        .split_once(';')
        .context("no cookie")?;
    ensure!(attributes.contains("HttpOnly; SameSite=Lax") && !cookie.contains(TOKEN));
    let page = expect(get("/").header("cookie", cookie), 200).await?;
    ensure!(
        page.header("content-security-policy")
            .starts_with("default-src 'none'")
    );
    expect(get("/v1/buckets").header("cookie", cookie), 401).await?;
    let demo = || {
        api.http
            .post(format!("{}/demo", api.url))
            .header("cookie", cookie)
    };
    expect(demo(), 403).await?;
    expect(demo().header("origin", &api.url), 404).await?;

    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_gateway_refuses_every_change() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("b", "value").await?;
    let reader = Api::start(
        cluster.client().await?,
        Settings {
            is_read_only: true,
            ..Settings::default()
        },
    )
    .await?;
    for line in [
        "PUT c",
        "PUT b/keys/k",
        "POST b/keys/k",
        "DELETE b/keys/k",
        "POST b/checkpoints/c",
    ] {
        ensure!(reader.send(line, &[], "{}", 403).await?.json["type"] == "urn:starling:read_only");
    }
    reader.get("b/keys").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_needs_flags_for_risks_and_serves_the_manual_over_tls() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    let directory = cluster.directory();
    let user = cluster.certificates().client("web")?;
    let tls = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    for (name, text) in [
        ("token", TOKEN),
        ("short", "abc"),
        ("tls.pem", &tls.cert.pem()),
        ("tls.key", &tls.signing_key.serialize_pem()),
    ] {
        fs::write(directory.join(name), text)?;
    }
    cluster
        .run_line("gateway --token-file token")
        .await?
        .expect(64, &["--allow-admin"])?;
    for (options, code, says) in [
        ("", 64, "--token-file"),
        ("--token-file short", 1, "16 or more"),
        (
            "--token-file token --listen 192.0.2.1:1",
            64,
            "--allow-plain-http",
        ),
    ] {
        cluster
            .run_line_as(&user, &format!("gateway {options}"))
            .await?
            .expect(code, &[says])?;
    }

    api.create("secrets", "value").await?;
    serves_the_manual(&cluster, &user).await?;
    cluster.finish()
}

async fn serves_the_manual(cluster: &Cluster, user: &CertificateFiles) -> anyhow::Result<()> {
    let admin = cluster.client().await?;
    let directory = cluster.directory();
    everywhere(|| {
        admin.grant(
            "web",
            &[Right::Read, Right::Write, Right::Manage],
            &["shop-*"],
        )
    })
    .await?;
    cluster.run_line("access enforce").await?.expect(0, &[])?;
    let (_gateway, url) = spawn(cluster, user, "--tls-cert tls.pem --tls-key tls.key").await?;
    let page = Page::read("docs/gateway.md")?;
    let blocks: String = page
        .blocks()
        .iter()
        .filter(|block| block.language == "sh")
        .map(|block| format!("{}\n", block.text))
        .collect();
    let script =
        format!("export CURL_CA_BUNDLE=tls.pem no_proxy='*'\n{blocks}\napi secrets/keys/k");
    let out = run(&script.replace("http://127.0.0.1:7490", &url), directory).await?;
    for shown in [
        r#"["tea","cups"]"#,
        "tea, cups",
        r#""number":"5""#,
        "not_current",
        r#""siblings":1"#,
        r#""number":"6""#,
        r#"{"_key":"ada","age":37,"name":"Ada","visits":7}"#,
        r#""records":[{"_key":"acme","_sort":"1","name":"Grace"},"#,
        r#""records":[{"_key":"ada","#,
        "lease_held",
        "urn:starling:denied",
    ] {
        ensure!(out.contains(shown), "{shown} is missing from {out}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_json_body_may_have_four_mebibytes() -> anyhow::Result<()> {
    let (cluster, api) = start(1).await?;
    api.create("maps", "map").await?;
    let value = "x".repeat(1_000_000);
    let put = |name| json!({ "op": "put", "path": [name], "kind": "register", "value": value });
    let changes = json!({ "changes": (["a", "b", "c", "d"].map(put)) }).to_string();
    let largest = changes.clone() + &" ".repeat((4 << 20) - changes.len());
    api.send("POST maps/keys/k", &[], largest, 200).await?;
    ensure!(api.get("maps/keys/k").await?.to_string().len() > 4_000_000);
    cluster.finish()
}
