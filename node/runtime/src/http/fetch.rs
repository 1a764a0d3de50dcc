//! Asks the HTTP port of a node, as its watchdog, `doctor`, the demo and tests do.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use reqwest::{Client, redirect};

/// Sends a `GET` request, and returns the status code and the first 4 MiB of the body.
///
/// # Errors
/// If there is no answer within two seconds, or it is not HTTP.
pub async fn fetch(address: SocketAddr, path: &str) -> io::Result<(u16, String)> {
    let exchange = async {
        // Plain HTTP must also work on a machine without certificate authorities.
        let client = Client::builder().tls_certs_only([]).no_proxy();
        let client = client
            .redirect(redirect::Policy::none())
            .timeout(TIMEOUT)
            .build()?;
        let mut response = client.get(format!("http://{address}{path}")).send().await?;
        let mut body = Vec::new();
        while body.len() < MAX_BYTES
            && let Some(chunk) = response.chunk().await?
        {
            body.extend_from_slice(&chunk);
        }
        let body = String::from_utf8_lossy(&body).into_owned();
        Ok::<_, reqwest::Error>((response.status().as_u16(), body))
    };
    exchange.await.map_err(io::Error::other)
}

/// The watchdog waits for this request before it tries again, so a much longer timeout could let
/// one lost request restart the node. A much shorter one would fail on a busy node.
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_BYTES: usize = 4 << 20;
