//! Two gateways behind nginx, used by a browser and by a generated Python client. `make gateway`
//! installs those, and runs these tests.

use std::fs;

use anyhow::{Context, ensure};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use super::browser::Browser;
use super::lifecycle::spawn;
use super::standards::outgrow_headers;
use super::watches::Events;
use super::{Api, TOKEN, http};
use crate::examples::page::{root, run};
use starling_tests::cluster::{Cluster, Options, Port, fetch, until};

struct Site {
    cluster: Cluster,
    api: Api,
    gateways: Vec<Child>,
    _nginx: (Child, Port),
}

impl Site {
    /// nginx has its defaults, and serves the gateways in turn below `/kv/`.
    async fn start() -> anyhow::Result<Self> {
        let cluster = Cluster::start(Options::default()).await?;
        let user = cluster.certificates().client("web")?;
        let mut gateways = Vec::new();
        let mut servers = String::new();
        for _ in 0..2 {
            let (gateway, url) = spawn(&cluster, &user, "").await?;
            gateways.push(gateway);
            servers += &format!("server {};", url.trim_start_matches("http://"));
        }
        let port = Port::reserve()?;
        let address = port.address();
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|name| format!("{name}_temp_path {name};"))
            .concat();
        let config = format!(
            "daemon off; master_process off; user nobody nogroup; pid nginx.pid; events {{}}
             http {{ access_log off; {temporary} upstream gateways {{ {servers} }}
             server {{ listen {address}; location /kv/ {{
             proxy_pass http://gateways/; proxy_set_header Host $host; }} }} }}"
        );
        fs::write(cluster.directory().join("nginx.conf"), config)?;
        let mut nginx = Command::new("nginx");
        nginx
            .args(["-e", "nginx.log", "-c", "nginx.conf", "-p"])
            .arg(cluster.directory());
        let nginx = nginx
            .kill_on_drop(true)
            .spawn()
            .context("run `make gateway`")?;
        until("nginx answers", async || {
            fetch(address, "/kv/readyz").await.ok()
        })
        .await?;
        let api = Api {
            url: format!("http://{address}/kv"),
            link: String::new(),
            http: http()?,
            _server: JoinSet::new(),
        };
        Ok(Self {
            cluster,
            api,
            gateways,
            _nginx: (nginx, port),
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "it needs nginx: `make gateway`"]
async fn events_and_long_contexts_pass() -> anyhow::Result<()> {
    let site = Site::start().await?;
    site.api.create("s", "set").await?;
    site.api.create("b", "register").await?;
    let mut events = Events::open(site.api.request("GET b/watch?key=k")).await?;
    events.catch_up().await?;
    site.api.send("PUT b/keys/k?sort=1", &[], "x", 200).await?;
    while events.catch_up().await? != ["changed 1"] {}
    outgrow_headers(&site.api).await?;
    site.cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "it needs nginx and openapi-python-client: `make gateway`"]
async fn a_generated_python_client_runs_the_recipes() -> anyhow::Result<()> {
    let site = Site::start().await?;
    let directory = site.cluster.directory();
    fs::write(
        directory.join("openapi.json"),
        site.api.get("/v1/openapi.json").await?.to_string(),
    )?;
    fs::copy(
        root().join("node/fronts/gateway/examples/recipes.py"),
        directory.join("recipes.py"),
    )?;
    let script = format!(
        "openapi-python-client generate --path openapi.json --meta none --fail-on-warning \
             --output-path starling_client
         mypy --strict --follow-imports=silent recipes.py
         no_proxy='*' python3 recipes.py {} token",
        site.api.url
    );
    let printed = run(&script, directory).await?;
    ensure!(printed.ends_with(PRINTED), "{printed}");
    site.cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "it needs nginx and a browser: `make gateway`"]
async fn the_dashboard_finds_the_culprit_and_never_shows_old_data_as_new() -> anyhow::Result<()> {
    let browser = Browser::start().await?.context("run `make gateway`")?;
    let mut site = Site::start().await?;
    let open = async |page: &str| browser.open(&format!("{}/{page}", site.api.url)).await;
    site.api.create("orders", "value").await?;
    for sort in ["2026-11-30", "2026-12-01", "2026-12-02%E2%80%AEgpj.exe"] {
        let order = r#"{"id":18446744073709551617,"items":["<b>tea</b>"]}"#;
        site.api
            .send(&format!("PUT orders/keys/ada?sort={sort}"), &[], order, 200)
            .await?;
    }
    let orders = site.cluster.client().await?.bucket("orders");
    let mut load = JoinSet::new();
    load.spawn(async move { while orders.get(("ada", "2026-12-01")).await.is_ok() {} });

    open("").await?;
    browser
        .press("input[name=token]", &format!("{TOKEN}\n"))
        .await?;
    browser.shows("h1", "healthy, with 3 nodes").await?;
    browser.screenshot("overview").await?;
    open("load").await?;
    browser.shows("td.name", "ada › 2026-12-01").await?;
    browser.screenshot("load").await?;
    browser.press("td.name a[href$='12-01']", "\n").await?;
    browser
        .shows("#key pre", "{\n  \"id\": 18446744073709551617,\n")
        .await?;
    browser.screenshot("key").await?;
    drop(load);
    open("keys?bucket=orders&key=ada&sort=2026-12").await?;
    browser.press("#find", "\n").await?;
    browser
        .shows(
            ".names a",
            "ada › 2026-12-01|ada › 2026-12-02\\u{202e}gpj.exe",
        )
        .await?;
    ensure!(
        browser
            .evaluate("document.querySelectorAll('.names a').length")
            .await?
            == 2
    );
    browser.screenshot("prefix").await?;
    open("buckets").await?;
    browser.press(".size a", "\n").await?;
    browser.shows(".size", "3 keys").await?;
    browser.screenshot("buckets").await?;

    open("").await?;
    site.cluster.node(2).kill()?;
    browser.shows("h1", "but n3 is").await?;
    browser.screenshot("one-down").await?;
    site.cluster.node(1).kill()?;
    site.cluster.node(0).kill()?;
    browser.shows("h1", "unknown").await?;
    browser.shows(".banner", "last known state").await?;
    browser.shows("#members.outdated", "was up").await?;
    browser.screenshot("all-down").await?;
    site.gateways.clear();
    browser
        .shows("#offline:not([hidden])", "out of date")
        .await?;
    browser.shows("main.outdated", "Nodes").await?;
    site.cluster.finish()
}

const PRINTED: &str = "\
cart: 3 milk, 1 bread
rate limit: 3 of 5 requests pass
lock: the second worker waits, and gets a greater fencing token
orders: two books, none, a lamp
session: a starling
name: taken
stock: sold 2 of 3
";
