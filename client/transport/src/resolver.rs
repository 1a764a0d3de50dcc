//! Name resolution.
//!
//! The operating system's resolver blocks for as long as the name servers do not answer. A tokio
//! runtime waits for its blocking tasks when it stops, and would delay the end of the program. So
//! each look-up runs in its own thread, and nothing waits for that thread.

use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use tokio::sync::{Semaphore, oneshot};

/// Resolves names to addresses.
#[derive(Clone)]
pub(super) struct Resolver {
    look_up: Arc<LookUp>,
    /// Limits how many look-ups run at a time.
    permits: Arc<Semaphore>,
}

type LookUp = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

impl Resolver {
    /// Returns a resolver that calls `look_up` with a `host:port`. The function may block.
    pub(super) fn new(
        look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        Self {
            look_up: Arc::new(look_up),
            permits: Arc::new(Semaphore::new(MAX_LOOK_UPS)),
        }
    }

    /// Returns the addresses of a `host:port` in the order in which to try them, at least one.
    pub(super) async fn resolve(&self, address: &str) -> Result<Vec<SocketAddr>, String> {
        if let Ok(socket) = address.parse() {
            return Ok(vec![socket]);
        }
        match tokio::time::timeout(TIMEOUT, self.look_up(address)).await {
            Ok(Ok(found)) if found.is_empty() => Err("it has no address".to_owned()),
            Ok(Ok(found)) => Ok(interleave_families(&found)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no name server answered within {TIMEOUT:?}")),
        }
    }

    async fn look_up(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let permit = permit.map_err(io::Error::other)?;
        let (sender, found) = oneshot::channel();
        let look_up = Arc::clone(&self.look_up);
        let address = address.to_owned();
        thread::Builder::new()
            .name("name look-up".to_owned())
            .spawn(move || {
                let found = look_up(&address);
                drop(permit);
                // The receiver is gone if the caller has stopped waiting.
                sender.send(found).ok();
            })?;
        found.await.map_err(io::Error::other)?
    }
}

/// Uses the resolver of the operating system.
impl Default for Resolver {
    fn default() -> Self {
        Self::new(|address| Ok(address.to_socket_addrs()?.collect()))
    }
}

impl std::fmt::Debug for Resolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Names").finish_non_exhaustive()
    }
}

/// Removes duplicates and alternates between the two address families, starting with that of the
/// first address, because one family may not work from here (RFC 8305, section 4).
fn interleave_families(found: &[SocketAddr]) -> Vec<SocketAddr> {
    let mut distinct: Vec<SocketAddr> = Vec::with_capacity(found.len());
    for address in found {
        if !distinct.contains(address) {
            distinct.push(*address);
        }
    }
    let starts_with_v6 = found.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) = distinct
        .into_iter()
        .partition(|address| address.is_ipv6() == starts_with_v6);
    let mut others = others.into_iter();
    let mut ordered = Vec::with_capacity(found.len());
    for address in preferred {
        ordered.push(address);
        ordered.extend(others.next());
    }
    ordered.extend(others);
    ordered
}

/// The maximum number of concurrent look-ups. Further ones wait.
const MAX_LOOK_UPS: usize = 32;
/// The timeout of a look-up. The system's resolver asks its second server after 5 s.
const TIMEOUT: Duration = Duration::from_secs(12);

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::{Mutex, mpsc};

    use tokio::runtime::Builder;

    use super::{Resolver, interleave_families};

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts
            .iter()
            .map(|text| text.parse().expect("an address"))
            .collect()
    }

    #[test]
    fn families_alternate_and_no_address_is_repeated() {
        let found = addresses(&["[::1]:7", "[::2]:7", "[::1]:7", "[::3]:7", "1.1.1.1:7"]);
        let ordered = addresses(&["[::1]:7", "1.1.1.1:7", "[::2]:7", "[::3]:7"]);
        assert_eq!(interleave_families(&found), ordered);
        let found = addresses(&["1.1.1.1:7", "[::1]:7", "[::2]:7"]);
        assert_eq!(interleave_families(&found), found);
        assert_eq!(interleave_families(&[]), []);
    }

    #[tokio::test]
    async fn an_ip_address_needs_no_look_up() {
        let resolver = Resolver::new(|_| Err(std::io::Error::other("this must not be called")));
        let found = resolver.resolve("[::1]:7401").await;
        assert_eq!(found, Ok(addresses(&["[::1]:7401"])));
        assert!(resolver.resolve("kv-0:7401").await.is_err());
    }

    #[test]
    fn a_look_up_that_hangs_does_not_delay_the_end_of_the_runtime() {
        let (started, has_started) = mpsc::channel();
        let (_release, never) = mpsc::channel::<()>();
        let never = Mutex::new(never);
        let resolver = Resolver::new(move |_| {
            started.send(()).expect("the test waits");
            never.lock().expect("unpoisoned").recv().ok();
            Ok(Vec::new())
        });
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        runtime.spawn(async move { resolver.resolve("kv-0:7401").await });
        runtime.block_on(tokio::task::yield_now());
        has_started.recv().expect("the look-up has begun");
        // This would wait for a task of the runtime itself.
        drop(runtime);
    }

    #[tokio::test]
    async fn a_name_without_addresses_is_an_error() {
        let resolver = Resolver::new(|_| Ok(Vec::new()));
        assert!(resolver.resolve("kv-0:7401").await.is_err());
    }
}
