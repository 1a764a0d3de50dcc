//! The gateway: its API, its guard, and its dashboard in a browser.

mod browser;
mod dashboard;
mod expiry;
mod finds;
mod guard;
mod key_browser;
mod keys;
mod leases;
mod lifecycle;
mod many_keys;
mod neighbours;
mod proxy;
mod records;
mod standards;
mod users;
mod watches;

use std::net::Ipv4Addr;

use anyhow::ensure;
use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder, redirect};
use serde_json::Value;
use tokio::task::JoinSet;

use gateway::{Server, Settings};
use starling::Client;
use starling_tests::cluster::{Cluster, Options};

const TOKEN: &str = "the-token-of-the-tests";

/// A gateway in this process.
struct Api {
    url: String,
    link: String,
    http: reqwest::Client,
    _server: JoinSet<()>,
}

#[derive(Debug)]
struct Answer {
    headers: HeaderMap,
    body: Vec<u8>,
    json: Value,
}

async fn start(nodes: usize) -> anyhow::Result<(Cluster, Api)> {
    let cluster = Cluster::start(Options {
        nodes,
        ..Options::default()
    })
    .await?;
    let api = Api::start(cluster.client().await?, Settings::default()).await?;
    Ok((cluster, api))
}

/// Starts a gateway for a test that waits for its requests to time out.
async fn impatient(cluster: &Cluster) -> anyhow::Result<Api> {
    let client = cluster
        .client_builder()
        .timeout(std::time::Duration::from_secs(5));
    Api::start(client.connect().await?, Settings::default()).await
}

fn http() -> anyhow::Result<reqwest::Client> {
    Ok(reqwest::Client::builder()
        .no_proxy()
        .redirect(redirect::Policy::none())
        .build()?)
}

impl Api {
    async fn start(client: Client, settings: Settings) -> anyhow::Result<Self> {
        let server = Server::bind(
            (Ipv4Addr::LOCALHOST, 0).into(),
            None,
            client,
            TOKEN,
            settings,
        )
        .await?;
        let url = server.url();
        let link = server.new_link()?;
        let mut tasks = JoinSet::new();
        tasks.spawn(server.serve(std::future::pending()));
        Ok(Self {
            url,
            link,
            http: http()?,
            _server: tasks,
        })
    }

    /// Takes a line such as `GET carts/keys/ada`, whose path is below `/v1/buckets/`.
    fn request(&self, line: &str) -> RequestBuilder {
        let (method, path) = line.split_once(' ').unwrap();
        let prefix = if path.starts_with('/') {
            ""
        } else {
            "/v1/buckets/"
        };
        let url = format!("{}{prefix}{path}", self.url);
        self.http
            .request(Method::from_bytes(method.as_bytes()).unwrap(), url)
            .bearer_auth(TOKEN)
    }

    async fn send(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: impl ToString,
        status: u16,
    ) -> anyhow::Result<Answer> {
        let request = self
            .request(line)
            .header("content-type", "application/json")
            .body(body.to_string());
        expect(
            headers.iter().fold(request, |request, (name, value)| {
                request.header(*name, *value)
            }),
            status,
        )
        .await
    }

    async fn get(&self, path: &str) -> anyhow::Result<Value> {
        Ok(self.send(&format!("GET {path}"), &[], "", 200).await?.json)
    }

    async fn create(&self, bucket: &str, kind: &str) -> anyhow::Result<()> {
        let body = serde_json::json!({ "kind": kind });
        self.send(&format!("PUT {bucket}"), &[], body, 200)
            .await
            .map(drop)
    }
}

impl Answer {
    fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .map_or("", |value| value.to_str().unwrap())
    }
}

/// Sends a request. Every refusal of the API must be a problem document.
async fn expect(request: RequestBuilder, status: u16) -> anyhow::Result<Answer> {
    let response = request.send().await?;
    let found = response.status();
    let url = response.url().clone();
    let headers = response.headers().clone();
    let body = response.bytes().await?.to_vec();
    ensure!(
        found == status,
        "{url}: {found}: {}",
        String::from_utf8_lossy(&body)
    );
    let answer = Answer {
        headers,
        json: serde_json::from_slice(&body).unwrap_or_default(),
        body,
    };
    ensure!(answer.header("x-content-type-options") == "nosniff");
    if status >= 400 && url.path().starts_with("/v1") {
        ensure!(
            answer.header("content-type") == "application/problem+json"
                && answer.json["status"] == status,
            "{answer:?}"
        );
    }
    Ok(answer)
}
