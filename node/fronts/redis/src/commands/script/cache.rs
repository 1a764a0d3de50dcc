//! The scripts that a front knows, by their hashes.

use std::collections::{HashMap, VecDeque};

use super::{Script, sha1_hex};
use crate::commands::NO_REDISSON;
use crate::resp::Reply;

/// A bounded cache. When full it evicts the oldest script, which clients reload after `NOSCRIPT`.
#[derive(Debug, Default)]
pub(crate) struct ScriptCache {
    by_hash: HashMap<String, Script>,
    order: VecDeque<String>,
}

impl ScriptCache {
    /// Compiles and caches a script. Returns its hash and the script.
    pub(crate) fn load(&mut self, source: &[u8]) -> Result<(String, Script), Reply> {
        if source.len() > MAX_SOURCE {
            return Err(Reply::limit("a script has more than 64 KiB"));
        }
        let hash = sha1_hex(source);
        if let Some(known) = self.by_hash.get(&hash) {
            return Ok((hash, known.clone()));
        }
        if hash == LOCK_OF_REDISSON {
            return Err(Reply::unsupported(NO_REDISSON));
        }
        let script = Script::new(source)?;
        if self.order.len() >= MAX_SCRIPTS
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_hash.remove(&oldest);
        }
        self.order.push_back(hash.clone());
        self.by_hash.insert(hash.clone(), script.clone());
        Ok((hash, script))
    }

    pub(crate) fn find(&self, hash: &[u8]) -> Option<Script> {
        let hash = str::from_utf8(hash.get(..41).unwrap_or(hash)).ok()?;
        self.by_hash.get(&hash.to_ascii_lowercase()).cloned()
    }
}

const MAX_SOURCE: usize = 64 << 10;
const MAX_SCRIPTS: usize = 1_000;
/// The hash of Redisson's lock script, which is refused although it uses only one key. Redisson
/// renews several locks in one background script and ignores that script's refusal, so the locks
/// would expire while they are held.
const LOCK_OF_REDISSON: &str = "149c5a8bf18676fd99e9e6e24923bd64d9b62f94";
