//! What can change while a node runs, and what should not differ between nodes.

use super::Config;
use protocol::cluster::Shape;

impl Config {
    /// Returns this configuration with those keys of `new` that need no restart.
    #[must_use]
    pub fn reloaded(&self, new: &Self) -> Self {
        let mut config = self.clone();
        config.node.seeds.clone_from(&new.node.seeds);
        config.cluster = new.cluster.clone();
        config.limits.drain = new.limits.drain;
        config.log.level = new.log.level;
        config.log.slow_request = new.log.slow_request;
        config.log.key_names = new.log.key_names;
        config
    }

    /// Returns the keys that have another value in `other`.
    pub fn differences(&self, other: &Self) -> Vec<String> {
        let mut ours = self.values();
        let theirs = other.values();
        ours.retain(|key, value| theirs.get(key) != Some(value));
        ours.into_keys().collect()
    }

    /// Returns the settings that decide the result of a request, with their values.
    pub(crate) fn shared_settings(&self) -> Vec<(String, String)> {
        let values = self
            .values()
            .into_iter()
            .filter(|(key, _)| SHARED.contains(&key.as_str()));
        values
            .map(|(key, value)| (key, value.to_string()))
            .collect()
    }

    /// Returns the cluster that this node would form.
    pub(crate) fn shape(&self) -> Shape {
        Shape {
            nodes: self.cluster.expect,
            n: self.cluster.n,
            partition_bits: self.cluster.partition_bits,
            enforces_access: self.cluster.enforce_access,
        }
    }
}

const SHARED: [&str; 5] = [
    "limits.retry_window",
    "limits.rows_per_operation",
    "limits.siblings",
    "storage.engine",
    "tls.client_auth",
];
