//! The dashboard in a browser, as operators and support use it.

mod demo;
mod health;
mod keys;
mod sessions;

use anyhow::ensure;

use super::browser::Browser;
use super::{Api, start};
use starling::{Client, Kind};
use starling_tests::cluster::Cluster;
use starling_tests::workload::make_bucket;

/// A browser that is signed in at the gateway of a cluster.
struct Visit {
    browser: Browser,
    cluster: Cluster,
    client: Client,
    api: Api,
}

impl Visit {
    /// `None` if no browser is installed.
    async fn start(nodes: usize) -> anyhow::Result<Option<Self>> {
        let Some(browser) = Browser::start().await? else {
            return Ok(None);
        };
        let (cluster, api) = start(nodes).await?;
        browser.open(&api.link).await?;
        Ok(Some(Self {
            browser,
            client: cluster.client().await?,
            cluster,
            api,
        }))
    }

    async fn create(&self, bucket: &str, kind: Kind) -> anyhow::Result<starling::Bucket> {
        make_bucket(&self.cluster, &self.client, bucket, kind).await?;
        Ok(self.client.bucket(bucket))
    }

    async fn open(&self, page: &str) -> anyhow::Result<()> {
        self.browser.open(&format!("{}/{page}", self.api.url)).await
    }

    /// Opens a page, and waits until some elements have a text.
    async fn sees(&self, page: &str, selector: &str, text: &str) -> anyhow::Result<()> {
        self.open(page).await?;
        self.browser.shows(selector, text).await
    }

    async fn finish(self) -> anyhow::Result<()> {
        let console = self.browser.console().await?;
        let mut messages = console.as_array().into_iter().flatten();
        ensure!(messages.all(|it| it["source"] == "network"), "{console}");
        self.cluster.finish()
    }
}
