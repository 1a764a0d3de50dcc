//! The cases of the HTTP gateway.

use anyhow::ensure;
use reqwest::Method;

use super::client::{GET, LISTED, PAGE_OF_HITS, PUT, SCANNED};
use super::data::{KEYS, any_key, city, key, text};
use super::meter::{Case, Meter};
use crate::cluster::Cluster;

pub struct Gateway {
    http: reqwest::Client,
    buckets: String,
    token: String,
}

impl Gateway {
    pub async fn start(cluster: &mut Cluster, token: &str) -> anyhow::Result<Self> {
        let address = cluster.serve("gateway", token).await?;
        Ok(Self {
            http: reqwest::Client::builder().no_proxy().build()?,
            buckets: format!("http://{address}/v1/buckets"),
            token: token.to_owned(),
        })
    }

    pub async fn measure(&self, meter: &mut Meter) -> anyhow::Result<()> {
        let get = |path| self.send(Method::GET, path, String::new());

        let read = |_| get(format!("values/keys/{}", any_key(KEYS)));
        meter.measure(Case::new("HTTP GET", GET), read).await?;

        let case = Case::new("a key of HTTP `read`", GET).each_of(500);
        let read = |_| {
            let key = |_| format!("{{\"key\":\"{}\"}}", any_key(KEYS));
            let keys = Vec::from_iter((0..500).map(key)).join(",");
            let body = format!("{{\"keys\":[{keys}]}}");
            self.send(Method::POST, "values/read".to_owned(), body)
        };
        meter.measure(case, read).await?;

        let case = Case::new("a key of an HTTP scan", SCANNED).each_of(500);
        let scan = |_| get("series/keys/long/scan?limit=500".to_owned());
        meter.measure(case, scan).await?;

        let case = Case::new("a key of an HTTP listing", LISTED).each_of(500);
        let list = |_| get("values/keys?limit=500".to_owned());
        meter.measure(case, list).await?;

        let case = Case::new("HTTP find, a page of 20", PAGE_OF_HITS);
        let find = "orders/find?field=city&limit=20&value";
        let find = |number| get(format!("{find}={}", city(number)));
        meter.measure(case.few(), find).await?;

        let path = |number| format!("new-values/keys/{}", key(number));
        let put = |number| self.send(Method::PUT, path(number), text(100));
        meter.measure(Case::new("HTTP PUT", PUT), put).await
    }

    async fn send(&self, method: Method, path: String, body: String) -> anyhow::Result<()> {
        let mut request = self
            .http
            .request(method.clone(), format!("{}/{path}", self.buckets));
        if method == Method::POST {
            request = request.header("content-type", "application/json");
        }
        let response = request.bearer_auth(&self.token).body(body).send().await?;
        let (status, body) = (response.status(), response.bytes().await?);
        ensure!(status.is_success(), "{status}: {}", body.escape_ascii());
        Ok(())
    }
}
