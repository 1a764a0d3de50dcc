//! What a front logs about its clients. It logs no key, because keys hold session ids.

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::resp::Reply;
use listener::Throttle;
use views::text::excerpt;

#[derive(Debug)]
pub(crate) struct Log {
    refusals: Throttle,
    has_warned_of_lock: AtomicBool,
}

/// What a client has said about itself.
#[derive(Debug)]
pub(crate) struct ClientInfo {
    address: SocketAddr,
    pub(crate) user: Option<String>,
    name: Option<String>,
    library: Option<String>,
    version: Option<String>,
}

impl Log {
    pub(crate) fn new() -> Self {
        Self {
            refusals: Throttle::new(Duration::from_secs(60)),
            has_warned_of_lock: AtomicBool::new(false),
        }
    }

    /// Logs the refusals in a reply, because a client library may hide them from the application.
    pub(crate) fn refusals_in(&self, reply: &Reply, client: &ClientInfo) {
        match reply {
            Reply::Array(all) => all.iter().for_each(|reply| self.refusals_in(reply, client)),
            Reply::Refusal(text) => {
                let kind = text.chars().filter(|letter| !letter.is_ascii_digit());
                if let Some(more) = self.refusals.admit(kind.take(KIND_WIDTH).collect()) {
                    tracing::warn!("refused a command of {client}: {text}{more}");
                }
            }
            _ => {}
        }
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
}

impl ClientInfo {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self {
            address,
            user: None,
            name: None,
            library: None,
            version: None,
        }
    }

    /// Sets `NAME`, or an attribute of `CLIENT SETINFO`. Unknown attributes are ignored.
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
        let user = self.user.as_deref().unwrap_or("none");
        write!(
            formatter,
            "user {user} at {} ({name}, {library}",
            self.address
        )?;
        if let Some(version) = &self.version {
            write!(formatter, " {version}")?;
        }
        formatter.write_str(")")
    }
}

const KIND_WIDTH: usize = 64;
const NAME_WIDTH: usize = 64;
