//! Access rules on real nodes: the commands, the audit log, quotas and revoked keys. The table of
//! requests and callers is in `reference/access.rs`, and the network partition in
//! `chaos/access.rs`.

mod commands;
mod quotas;
mod revocation;
mod top;

use anyhow::{Context, ensure};
use serde_json::Value;

use starling::{AdminRequest, Client, Confirmation, Error, ErrorKind};
use starling_node::authority::CertificateFiles;
use starling_tests::cluster::{Cluster, until};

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
    Client::connect_url(&cluster.url_as(files)).await
}

/// Returns the error of a request that must be denied.
pub fn denial<T>(result: Result<T, Error>) -> anyhow::Result<Error> {
    let error = result.err().context("the request was allowed")?;
    ensure!(error.kind() == ErrorKind::Denied, "{error}");
    Ok(error)
}

/// Returns the audit logs of all nodes.
fn audit_log(cluster: &Cluster) -> anyhow::Result<Vec<Value>> {
    let mut entries = Vec::new();
    for node in cluster.nodes() {
        let log = node.log()?;
        // The node may be writing the last line right now.
        let lines = log
            .split_inclusive('\n')
            .filter(|line| line.ends_with('\n'));
        for line in lines.filter(|line| line.contains("starling_audit")) {
            entries.push(serde_json::from_str(line).with_context(|| line.to_owned())?);
        }
    }
    Ok(entries)
}

/// Waits for an entry. A node writes its audit log in the background, so it may answer first.
async fn until_logged(cluster: &Cluster, fields: &[(&str, &str)]) -> anyhow::Result<()> {
    let is_logged = async || {
        audit_log(cluster)
            .map(|log| has_entry(&log, fields).then_some(()))
            .transpose()
    };
    until(&format!("the audit log has {fields:?}"), is_logged).await?
}

/// Returns whether the audit log has an entry with these fields.
fn has_entry(log: &[Value], fields: &[(&str, &str)]) -> bool {
    let has_fields = |entry: &&Value| fields.iter().all(|(name, value)| entry[name] == *value);
    let has_address = |entry: &Value| {
        entry["from"]
            .as_str()
            .is_some_and(|address| address.starts_with("127."))
    };
    log.iter().filter(has_fields).any(has_address)
}
