//! Changes access rules, and connects as the clients that they name.

use anyhow::{Context, ensure};

use crate::cluster::{Cluster, TIMEOUT, until};
use starling::{AdminRequest, Client, Confirmation, Error, ErrorKind};
use starling_node::authority::CertificateFiles;

/// Repeats a change until all nodes have confirmed it, which a busy disk can delay.
pub async fn everywhere(change: impl Fn() -> AdminRequest<Confirmation>) -> anyhow::Result<()> {
    let attempt = async || match change().await {
        Ok(done) => done.unconfirmed.is_empty().then_some(Ok(())),
        Err(error) if error.is_retryable() || error.kind() == ErrorKind::Storage => None,
        Err(error) => Some(Err(error.into())),
    };
    until("all nodes confirm a change", attempt).await?
}

/// Connects with a certificate.
pub async fn connect(cluster: &Cluster, files: &CertificateFiles) -> Result<Client, Error> {
    let builder = Client::builder_of_url(&cluster.url_as(files))?;
    builder.timeout(TIMEOUT).connect().await
}

/// Returns the error of a request that must be denied.
pub fn denial<T>(result: Result<T, Error>) -> anyhow::Result<Error> {
    let error = result.err().context("the request was allowed")?;
    ensure!(error.kind() == ErrorKind::Denied, "{error}");
    Ok(error)
}
