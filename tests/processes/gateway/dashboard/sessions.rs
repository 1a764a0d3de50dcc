//! Links and sign-ins, the end of a session, a proxy that ends TLS, and access rules.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;

use anyhow::{Context, ensure};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::super::lifecycle::{spawn, spawn_with};
use super::super::{TOKEN, expect, http};
use super::Visit;
use starling::{Kind, Right};
use starling_tests::access::everywhere;
use starling_tests::cluster::{Signal, print_notice, until};
use starling_tests::netns::WallClocks;

const KEY: &str = "keys?bucket=shop-carts&key=a%26b+c";

impl Visit {
    /// Starts with the key [`KEY`], signed out.
    async fn of_stranger() -> anyhow::Result<Option<Self>> {
        let Some(visit) = Self::start(1).await? else {
            return Ok(None);
        };
        let carts = visit.create("shop-carts", Kind::Value).await?;
        carts.put("a&b c", "tea").await?;
        visit.browser.submit("#user button").await?;
        Ok(Some(visit))
    }

    async fn sign_in(&self, token: &str) -> anyhow::Result<()> {
        self.browser.press("input[name=token]", token).await?;
        self.browser.submit("button.primary").await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_opens_its_key_behind_a_proxy_with_https_and_a_base_path() -> anyhow::Result<()> {
    let Some(mut visit) = Visit::of_stranger().await? else {
        return Ok(());
    };
    let web = visit.cluster.certificates().client("web")?;
    let (_gateway, url) = spawn(&visit.cluster, &web, "--base-path /kv").await?;
    let (_proxy, origin) = start_proxy(url.replace("http://", "")).await?;
    visit.api.url = format!("{origin}/kv");
    let browser = &visit.browser;

    visit.open(KEY).await?;
    visit.sign_in("mistyped").await?;
    visit.sign_in(TOKEN).await?;
    browser.shows("#key pre", "tea").await?;
    let address = format!("{origin}/kv/{KEY}");
    ensure!(browser.evaluate("location.href").await? == address);
    let carts = visit.client.bucket("shop-carts");
    carts.put("a&b c", "cups").await?;
    browser.shows("#key pre", "cups").await?;

    // A page at a `data:` address is another site.
    browser.open("data:text/html,<a>ticket</a>").await?;
    let link = format!("document.querySelector('a').href = {address:?}");
    browser.evaluate(&link).await?;
    browser.submit("a").await?;
    ensure!(browser.text("#key pre").await?.contains("tea"));

    let elsewhere = format!("login?next={url}/ring");
    for start in ["keys/mistyped", &elsewhere] {
        browser.submit("#user button").await?;
        visit.open(start).await?;
        visit.sign_in(TOKEN).await?;
        ensure!(browser.evaluate("location.href").await? == format!("{origin}/kv/"));
    }
    // The cookie is only for HTTPS.
    let cookies = browser.devtools("Network.getCookies", serde_json::json!({}));
    ensure!(cookies.await?["cookies"][0]["secure"] == true);
    visit.finish().await
}

/// Starts a proxy that ends TLS and keeps the path. Returns its origin too.
async fn start_proxy(gateway: String) -> anyhow::Result<(JoinSet<io::Result<()>>, String)> {
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let key = PrivatePkcs8KeyDer::from(issued.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![issued.cert.der().clone()], key.into())?;
    let config = Arc::new(config);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let origin = format!("https://{}", listener.local_addr()?);
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        loop {
            let stream = listener.accept().await?.0.into_std()?;
            let (config, gateway) = (Arc::clone(&config), gateway.clone());
            std::thread::spawn(move || forward(stream, config, &gateway));
        }
    });
    Ok((tasks, origin))
}

/// Passes on one request and its response.
fn forward(stream: TcpStream, config: Arc<ServerConfig>, gateway: &str) -> anyhow::Result<()> {
    stream.set_nonblocking(false)?;
    let mut browser = BufReader::new(StreamOwned::new(ServerConnection::new(config)?, stream));
    let (mut head, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        ensure!(browser.read_line(&mut line)? > 0, "the browser has left");
        match line.trim_end().split_once(": ") {
            None if line.trim_end().is_empty() => break,
            Some(("Connection", _)) => continue,
            Some(("Content-Length", digits)) => length = digits.parse()?,
            _ => {}
        }
        head += &line;
    }
    let mut gateway = TcpStream::connect(gateway)?;
    write!(gateway, "{head}Connection: close\r\n\r\n")?;
    io::copy(&mut browser.by_ref().take(length), &mut gateway)?;
    let browser = browser.get_mut();
    io::copy(&mut gateway, browser)?;
    browser.conn.send_close_notify();
    Ok(browser.flush()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_ends_after_twelve_hours_and_a_sign_in_returns_to_its_page() -> anyhow::Result<()>
{
    let Some(mut visit) = Visit::of_stranger().await? else {
        return Ok(());
    };
    let Some(clocks) = WallClocks::find(&visit.cluster.directory().join("clocks"))? else {
        return print_notice("SKIPPED the end of a session: libfaketime is missing");
    };
    let web = visit.cluster.certificates().client("web")?;
    let mut gateways = Vec::new();
    // Each gateway accepts the sessions of the others, and judges them by its own clock.
    for (name, ahead) in [("early", 12 * 3_600 - 900), ("late", 0)] {
        clocks.set(name, ahead)?;
        gateways.push(spawn_with(&visit.cluster, &web, "", clocks.environment(name)).await?);
    }
    visit.open(KEY).await?;
    visit.sign_in(TOKEN).await?;
    for (_, url) in &gateways {
        visit.api.url.clone_from(url);
        visit.open(KEY).await?;
        ensure!(visit.browser.text("#key pre").await?.contains("tea"));
    }

    let browser = &visit.browser;
    clocks.set("late", 12 * 3_600)?;
    browser.shows("#ended:not([hidden])", "has ended").await?;
    browser.screenshot("ended").await?;
    browser.submit("#ended a").await?;
    browser.shows("main .banner", "session has ended").await?;
    visit.sign_in(TOKEN).await?;
    browser.shows("#key pre", "tea").await?;

    // After a kill, `libfaketime` would leave its shared memory behind.
    for (mut gateway, _) in gateways {
        Signal::Terminate.send(gateway.id().context("the gateway has ended")?)?;
        gateway.wait().await?;
    }
    browser
        .shows("#offline:not([hidden])", "not answer")
        .await?;
    visit.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_lists_only_its_own_buckets_once_the_rules_are_enforced() -> anyhow::Result<()> {
    let Some(mut visit) = Visit::of_stranger().await? else {
        return Ok(());
    };
    visit.create("payroll", Kind::Value).await?;
    let web = visit.cluster.certificates().client("web")?;
    let (_gateway, url) = spawn(&visit.cluster, &web, "").await?;
    visit.api.url = url;
    visit.open("buckets").await?;
    visit.sign_in(TOKEN).await?;
    ensure!(visit.browser.text("td:first-child").await? == "payroll|shop-carts");

    let rights = [Right::Read, Right::Write, Right::Manage];
    everywhere(|| visit.client.grant("web", &rights, &["shop-*"])).await?;
    let monitor = visit.cluster.run_line("access grant web monitor").await?;
    monitor.expect(0, &[])?;
    let enforced = visit.cluster.run_line("access enforce").await?;
    enforced.expect(0, &[])?;
    for (page, names) in [("buckets", "td:first-child"), ("keys", ".tiles a")] {
        visit.open(page).await?;
        ensure!(visit.browser.text(names).await? == "shop-carts", "{page}");
    }
    ensure!(visit.api.get("/v1/buckets").await?["buckets"][0]["name"] == "shop-carts");
    visit.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_key_is_hidden_while_its_viewer_may_not_read_it() -> anyhow::Result<()> {
    let Some(mut visit) = Visit::of_stranger().await? else {
        return Ok(());
    };
    let web = visit.cluster.certificates().client("web")?;
    let (_gateway, url) = spawn(&visit.cluster, &web, "").await?;
    let password = "the-password-of-a-viewer";
    let file = visit.cluster.directory().join("token");
    let allow = |bucket: &str| {
        let rights = format!("dashboard = true\naccess = 'read'\nbuckets = ['{bucket}']");
        fs::write(
            &file,
            format!("[ada]\npasswords = ['{password}']\n{rights}"),
        )
    };
    allow("shop-carts")?;
    let http = http()?;
    until("the user is loaded", async || {
        let list = http.get(format!("{url}/v1/buckets")).bearer_auth(password);
        expect(list, 200).await.ok()
    })
    .await?;
    visit.api.url = url;
    visit.open(KEY).await?;
    visit.sign_in(password).await?;
    let browser = &visit.browser;
    browser.shows("#key pre", "tea").await?;
    let focus = "document.querySelector('#key a').focus()";
    browser.evaluate(focus).await?;

    allow("other")?;
    browser.shows("#key", "may not read bucket").await?;
    ensure!(browser.count("#key pre").await? == 0);
    allow("shop-*")?;
    browser.shows("#key pre", "tea").await?;
    visit.finish().await
}
