//! How a front behaves.

use std::collections::BTreeSet;

/// The settings of a front.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The beginning of the names of its buckets.
    pub name: String,
    /// Keys that begin with one of these are linearizable.
    pub strong_prefixes: BTreeSet<String>,
    /// Whether it runs scripts.
    pub runs_scripts: bool,
    /// The bytes of requests and replies that all connections may hold, if not the default.
    pub client_memory: Option<usize>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            name: "redis".to_owned(),
            strong_prefixes: BTreeSet::new(),
            runs_scripts: true,
            client_memory: None,
        }
    }
}

impl Settings {
    pub(crate) fn is_strong(&self, key: &[u8]) -> bool {
        self.strong_prefixes
            .iter()
            .any(|prefix| key.starts_with(prefix.as_bytes()))
    }
}

/// As many as Redis has by default.
pub(crate) const DATABASES: u8 = 16;
