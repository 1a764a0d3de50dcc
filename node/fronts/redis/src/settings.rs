//! How a front behaves.

use std::collections::BTreeSet;

use crate::glob;

/// The settings of a front.
#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each one is a flag of the command"
)]
pub struct Settings {
    /// The prefix of the names of the front's buckets.
    pub name: String,
    /// Keys that begin with one of these are linearizable.
    pub strong_prefixes: BTreeSet<String>,
    /// Keys that match one of these `KEYS`-style patterns are linearizable too.
    pub strong_patterns: BTreeSet<String>,
    /// Whether to mark a name as strict whose fronts have accepted unsafe locks and transactions.
    /// Otherwise a front does not start with such a name.
    pub makes_strict: bool,
    /// Whether a `MULTI` may write several keys, although it is atomic only for each of them.
    pub allows_partial_multi: bool,
    /// Whether to store a choice of strong keys with which some existing keys are not found.
    pub accepts_hidden_keys: bool,
    /// Whether the front runs Lua scripts.
    pub runs_scripts: bool,
    /// The bytes of requests and replies that all connections may hold, if not the default.
    pub client_memory: Option<usize>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            name: "redis".to_owned(),
            strong_prefixes: BTreeSet::new(),
            strong_patterns: BTreeSet::new(),
            makes_strict: false,
            allows_partial_multi: false,
            accepts_hidden_keys: false,
            runs_scripts: true,
            client_memory: None,
        }
    }
}

impl Settings {
    pub(crate) fn is_strong(&self, key: &[u8]) -> bool {
        let (mut prefixes, mut patterns) =
            (self.strong_prefixes.iter(), self.strong_patterns.iter());
        prefixes.any(|prefix| key.starts_with(prefix.as_bytes()))
            || patterns.any(|pattern| glob::matches(pattern.as_bytes(), key))
    }

    pub(crate) fn has_strong_keys(&self) -> bool {
        !(self.strong_prefixes.is_empty() && self.strong_patterns.is_empty())
    }
}
