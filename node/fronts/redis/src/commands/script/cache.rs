//! The scripts that a front knows, by their hashes.

use std::collections::{HashMap, VecDeque};

use super::{Script, sha1_hex};
use crate::resp::Reply;

/// Beyond its limit it forgets the oldest script, which clients load again after `NOSCRIPT`.
#[derive(Debug, Default)]
pub(crate) struct ScriptCache {
    by_hash: HashMap<String, Script>,
    order: VecDeque<String>,
}

impl ScriptCache {
    /// Returns the hash of a script that compiles.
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
/// It uses one key. But Redisson renews its locks in the background, several in one script, and
/// overlooks that this is refused. The locks would expire under their holder.
const LOCK_OF_REDISSON: &str = "149c5a8bf18676fd99e9e6e24923bd64d9b62f94";
const NO_REDISSON: &str = "Redisson renews and releases its locks with scripts on several keys, so \
                           the lock was not taken: use a lock on one key, such as SET NX";
