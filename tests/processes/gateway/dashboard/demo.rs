//! The dashboard of a demo, used by keyboard.

use std::fs;
use std::process::Stdio;

use anyhow::{Context, ensure};
use serde_json::json;
use tokio::process::Command;

use super::super::browser::Browser;
use starling::Client;
use starling_tests::cluster::{starling, until};

const MARKUP: &str = "<img src=x onerror=alert(1)>";
const HAS_GAPS_IN_NAVIGATION: &str = "[...document.querySelectorAll('nav a')].every(link => {
    const text = new Range();
    text.selectNodeContents(link);
    return link.offsetWidth - text.getBoundingClientRect().width >= 16;
})";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_shows_keys_as_text_a_killed_node_and_a_plan_without_console_errors()
-> anyhow::Result<()> {
    let Some(browser) = Browser::start().await? else {
        return Ok(());
    };
    let directory = tempfile::tempdir()?;
    let read = |name: &str| fs::read_to_string(directory.path().join(name));
    let mut command = Command::new(starling()?);
    command.args("demo --skip-job --exit-with-parent --persist demo --ready-file ready".split(' '));
    command
        .current_dir(&directory)
        .stdin(Stdio::piped())
        .stdout(Stdio::null());
    let mut demo = command
        .stderr(fs::File::create(directory.path().join("steps"))?)
        .kill_on_drop(true)
        .spawn()?;
    let ready = until("the demo is ready", async || read("ready").ok()).await?;
    let client = Client::connect_url(ready.split('\'').nth(1).context("no URL")?).await?;
    let steps = read("steps")?;
    let url = steps
        .lines()
        .find_map(|line| line.strip_prefix("  dashboard "))
        .context("no address")?;

    browser.open(url).await?;
    browser
        .press("input[name=token]", &read("demo/gateway.token")?)
        .await?;
    browser.shows("h1", "healthy, with 3 nodes").await?;
    // The page that asks for the token has the status 401.
    browser.console().await?;
    shows_keys(&browser, url, &client).await?;
    shows_faults(&browser, url, &client).await?;
    let phone = json!({ "width": 320, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    let resize = "Emulation.setDeviceMetricsOverride";
    browser.devtools(resize, phone).await?;
    for page in [
        "/",
        "/ring",
        "/nodes",
        "/load",
        "/buckets",
        "/keys",
        "/keys?bucket=notes",
    ] {
        browser.open(&format!("{url}{page}")).await?;
        ensure!(
            browser
                .evaluate("document.documentElement.scrollWidth <= innerWidth")
                .await?
                == true,
            "{page} is too wide"
        );
    }
    ensure!(browser.evaluate(HAS_GAPS_IN_NAVIGATION).await? == true);
    browser.screenshot("phone").await?;
    let console = browser.console().await?;
    ensure!(console == json!([]), "{console}");
    browser.shows("#user", "Signed in as default").await?;
    browser.press("#user button", "\n").await?;
    browser.shows("h1", "Sign in").await?;
    drop(demo.stdin.take());
    ensure!(demo.wait().await?.success());
    Ok(())
}

async fn shows_keys(browser: &Browser, url: &str, client: &Client) -> anyhow::Result<()> {
    client.create_bucket("notes").await?;
    client
        .bucket("notes")
        .put(MARKUP, "<b>one</b>")
        .w(3)
        .await?;
    browser.open(&format!("{url}/keys")).await?;
    browser.shows(".tiles a", "notes").await?;
    browser.press(".tiles a", "\n").await?;
    browser.shows(".names a", MARKUP).await?;
    browser.press(".names a", "\n").await?;
    browser.shows("#key pre", "<b>one</b>").await?;
    client.bucket("notes").put(MARKUP, "two").w(3).await?;
    browser.shows("#key .badge", "2 siblings").await?;
    browser.shows("#key pre", "two").await?;
    ensure!(
        browser
            .evaluate("document.querySelectorAll('main img, main b').length")
            .await?
            == 0
    );

    browser.open(&format!("{url}/ring")).await?;
    browser.shows(".legend + p", "any bucket").await?;
    browser.open(&format!("{url}/ring?bucket=notes")).await?;
    browser.press("input[name=key]", "ada").await?;
    let first = &client.owners("notes", "ada")[0].name;
    browser.shows(".lit", &format!("{first} owner 1 of")).await
}

async fn shows_faults(browser: &Browser, url: &str, client: &Client) -> anyhow::Result<()> {
    browser.open(url).await?;
    browser.press("#control-n2", "\n").await?;
    browser
        .shows("h1", "Every request succeeds, but n2 is")
        .await?;
    browser.open(&format!("{url}/ring")).await?;
    browser.shows(".legend", "64 below n").await?;
    browser.open(url).await?;
    browser.shows("#control-n2", "Start").await?;
    browser.press("#control-n2", "\n").await?;
    browser.shows("h1", "healthy").await?;
    browser.press("#load", "\n").await?;
    browser.shows(".values dd", ".").await?;
    double_click(browser, "#add").await?;
    browser.shows("h1", "healthy, with 4 nodes").await?;
    browser.open(&format!("{url}/nodes")).await?;
    for fact in [" days", "% of a core", "Memory", "Uptime"] {
        browser.shows(".facts", fact).await?;
    }
    let node = client.owners("notes", "ada")[0].node.0;
    let leave = starling::wire::RoleChange::Leave { node };
    client
        .change_ring(starling::wire::RingRequest::Stage(vec![leave]))
        .await?;
    browser.open(&format!("{url}/ring")).await?;
    browser.shows(".strip", "gives ").await?;
    ensure!(browser.count(".strip").await? == 4);
    Ok(())
}

async fn double_click(browser: &Browser, selector: &str) -> anyhow::Result<()> {
    let query = json!({ "using": "css selector", "value": selector });
    let element = browser.call("/element", query).await?;
    let down = json!({ "type": "pointerDown", "button": 0 });
    let up = json!({ "type": "pointerUp", "button": 0 });
    let steps = json!([
        { "type": "pointerMove", "origin": element, "x": 0, "y": 0 },
        down, up, { "type": "pause", "duration": 80 }, down, up,
    ]);
    let mouse = json!({ "actions": [{ "type": "pointer", "id": "mouse", "actions": steps }] });
    browser.call("/actions", mouse).await.map(drop)
}
