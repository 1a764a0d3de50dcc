//! What a front logs about its clients. It logs no key, because keys hold session ids.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::mutex::lock;
use crate::resp::Reply;
use views::clock::Stopwatch;
use views::text::excerpt;

#[derive(Debug, Default)]
pub(crate) struct Log {
    /// By their kind.
    refusals: Mutex<BTreeMap<String, Logged>>,
    has_warned_of_lock: AtomicBool,
}

/// When something was last logged, and how often it has occurred since.
type Logged = (Stopwatch, u64);

/// What a client has said about itself.
#[derive(Debug)]
pub(crate) struct ClientInfo {
    address: SocketAddr,
    name: Option<String>,
    library: Option<String>,
    version: Option<String>,
}

impl Log {
    /// Logs the refusals in a reply. A library may hide them from its program.
    pub(crate) fn refusals_in(&self, reply: &Reply, client: &ClientInfo) {
        match reply {
            Reply::Array(all) => all.iter().for_each(|reply| self.refusals_in(reply, client)),
            Reply::Refusal(text) => match self.count(text) {
                Some(0) => tracing::warn!("refused a command of {client}: {text}"),
                Some(more) => tracing::warn!(
                    "refused a command of {client}, and {more} like it since the last time: {text}"
                ),
                None => {}
            },
            _ => {}
        }
    }

    pub(crate) fn has_warned_of_lock(&self) -> bool {
        self.has_warned_of_lock.load(Ordering::Relaxed)
    }

    pub(crate) fn warn_of_lock(&self, client: &ClientInfo) {
        if !self.has_warned_of_lock.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "{client} seems to take a lock on a key that is not strong. Such a lock can have \
                 two holders when a node fails, and one in each region. If it is a lock, cover its \
                 key with --strong or --strong-pattern. This is logged only once"
            );
        }
    }

    /// Returns how many of its kind were left out, if it is time to log this one.
    fn count(&self, text: &str) -> Option<u64> {
        let kind = text.chars().filter(|letter| !letter.is_ascii_digit());
        let kind = String::from_iter(kind.take(KIND_WIDTH));
        let mut refusals = lock(&self.refusals);
        if let Some((logged, left_out)) = refusals.get_mut(&kind)
            && logged.elapsed() < PERIOD
        {
            *left_out += 1;
            return None;
        }
        let left_out = refusals.remove(&kind).map_or(0, |(_, left_out)| left_out);
        if refusals.len() >= MAX_KINDS {
            refusals.retain(|_, (logged, _)| logged.elapsed() < PERIOD);
        }
        (refusals.len() < MAX_KINDS).then(|| {
            refusals.insert(kind, (Stopwatch::start(), 0));
            left_out
        })
    }
}

impl ClientInfo {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self {
            address,
            name: None,
            library: None,
            version: None,
        }
    }

    /// Takes `NAME`, or an attribute of `CLIENT SETINFO`. It ignores others.
    pub(crate) fn set(&mut self, attribute: &str, value: &[u8]) {
        let value = Some(excerpt(value, NAME_WIDTH));
        match attribute {
            "NAME" => self.name = value,
            "LIB-NAME" => self.library = value,
            "LIB-VER" => self.version = value,
            _ => {}
        }
    }
}

impl fmt::Display for ClientInfo {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name.as_deref().unwrap_or("unnamed");
        let library = self.library.as_deref().unwrap_or("unknown library");
        write!(formatter, "client {} ({name}, {library}", self.address)?;
        if let Some(version) = &self.version {
            write!(formatter, " {version}")?;
        }
        formatter.write_str(")")
    }
}

const PERIOD: Duration = Duration::from_secs(60);
/// Further kinds are not logged within a period.
const MAX_KINDS: usize = 100;
const KIND_WIDTH: usize = 64;
const NAME_WIDTH: usize = 64;

#[cfg(test)]
mod tests {
    use super::{Log, MAX_KINDS};

    #[test]
    fn each_kind_of_refusal_is_logged_once_in_a_period_and_kinds_are_limited() {
        let log = Log::default();
        assert_eq!(log.count("LIMIT it has 4097 bytes"), Some(0));
        assert_eq!(log.count("LIMIT it has 50000 bytes"), None);
        let invented = ('\u{100}'..'\u{400}').filter_map(|name| log.count(&name.to_string()));
        assert_eq!(invented.count(), MAX_KINDS - 1);
    }
}
