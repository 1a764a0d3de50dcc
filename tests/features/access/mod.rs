//! Access rules on real nodes: the commands, the audit log, quotas and revoked keys. The table of
//! requests and callers is in `processes/reference/access.rs`, and the network partition in
//! `processes/chaos/access.rs`.

mod commands;
mod files;
mod quotas;
mod revocation;
mod top;

use anyhow::Context;
use serde_json::Value;

use starling_tests::access::{connect, denial, everywhere};
use starling_tests::cluster::{Cluster, until};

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
