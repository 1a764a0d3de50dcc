//! Keeps verifying the peers of open connections.
//!
//! TLS verifies a chain once, and keep-alives hold a connection open for years. So each connection
//! has a task that verifies the peer's chain again when the trusted authorities or the revoked keys
//! change, and when a certificate in it expires. If the chain is no longer valid, the task closes
//! the connection.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use super::error::{CloseCode, TransportError};
use super::expiry::{Chain, Expiry};
use super::identity::key_id;
use super::link::Link;
use super::roots::TrustRoots;
use crate::clock;
use crate::lock::lock;
use wire::{KeyId, Role};

/// Whom an endpoint and its connectors trust now. Clones share this.
#[derive(Debug, Clone)]
pub(super) struct Trust {
    roots: watch::Sender<TrustRoots>,
    revoked: watch::Sender<Revoked>,
}

/// The keys that are not accepted, whichever authority has signed them.
#[derive(Default)]
struct Revoked {
    keys: BTreeSet<KeyId>,
    observer: Option<RevocationObserver>,
}

/// Is called with each peer whose connection is refused or closed because its key was revoked.
pub(super) type RevocationObserver = Box<dyn Fn(&Role, SocketAddr) + Send + Sync>;

/// When the certificates of the connected clients expire. Clones share the list.
#[derive(Debug, Clone, Default)]
pub struct ClientExpiries {
    /// How many open connections depend on each certificate.
    connections: Counts<Expiry>,
    /// How many of each client's do not depend on the newest authority.
    with_old_authority: Counts<Role>,
}

type Counts<T> = Arc<Mutex<BTreeMap<T, usize>>>;

/// A peer whose chain was valid when it was last verified.
#[derive(Debug)]
pub(super) struct TrustedPeer {
    chain: Chain,
    key: Option<KeyId>,
    address: SocketAddr,
    roots: watch::Receiver<TrustRoots>,
    revoked: watch::Receiver<Revoked>,
    expiries: Vec<Expiry>,
    /// Its holder, unless the newest authority has signed it.
    with_old_authority: Option<Role>,
    /// Where the expiries are listed, if the peer is a client.
    listed: Option<ClientExpiries>,
}

impl Trust {
    pub(super) fn new(roots: TrustRoots) -> Self {
        Self {
            roots: watch::Sender::new(roots),
            revoked: watch::Sender::default(),
        }
    }

    /// Trusts other authorities. All open connections are verified again.
    pub(super) fn replace(&self, roots: TrustRoots) {
        self.roots.send_replace(roots);
    }

    /// Sets the revoked keys. If they have changed, all open connections are verified again.
    pub(super) fn set_revoked(&self, keys: BTreeSet<KeyId>) {
        self.revoked.send_if_modified(|revoked| {
            let is_changed = revoked.keys != keys;
            revoked.keys = keys;
            is_changed
        });
    }

    pub(super) fn observe_revoked(&self, observer: RevocationObserver) {
        let set = |revoked: &mut Revoked| revoked.observer = Some(observer);
        self.revoked.send_modify(set);
    }

    /// Verifies a peer after its handshake, which may have begun before the authorities changed.
    pub(super) fn admit(
        &self,
        chain: Chain,
        address: SocketAddr,
        listed: Option<ClientExpiries>,
    ) -> Result<TrustedPeer, TransportError> {
        let mut peer = TrustedPeer {
            key: key_id(&chain.certificates),
            chain,
            address,
            roots: self.roots.subscribe(),
            revoked: self.revoked.subscribe(),
            expiries: Vec::new(),
            with_old_authority: None,
            listed,
        };
        if peer.is_revoked() {
            let holder = peer.chain.holder.clone();
            return Err(TransportError::Revoked { holder });
        }
        match peer.verify() {
            Ok(()) => Ok(peer),
            Err(reason) => Err(TransportError::CertificateRefused { reason }),
        }
    }
}

impl ClientExpiries {
    /// Returns the expiries that come first, at most `count`.
    pub fn earliest(&self, count: usize) -> Vec<Expiry> {
        let connections = lock(&self.connections);
        connections.keys().take(count).cloned().collect()
    }

    /// Returns the clients whose certificates are not from the newest authority, at most `count`.
    pub fn with_old_authority(&self, count: usize) -> Vec<Role> {
        let clients = lock(&self.with_old_authority);
        clients.keys().take(count).cloned().collect()
    }
}

fn recount<T: Ord + Clone>(counts: &Counts<T>, old: &[T], new: &[T]) {
    let mut counts = lock(counts);
    for item in new {
        *counts.entry(item.clone()).or_default() += 1;
    }
    for item in old {
        match counts.get_mut(item) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(item)),
        }
    }
}

impl TrustedPeer {
    /// The task that verifies the peer until the connection ends.
    pub(super) async fn keep_verifying(mut self, link: Arc<Link>) {
        loop {
            // The timer is monotonic, so a wall clock that jumps does not cut a node off.
            let expired = tokio::time::sleep(self.time_left());
            tokio::select! {
                _ = link.quinn.closed() => return,
                Ok(()) = self.roots.changed() => {}
                Ok(()) = self.revoked.changed() => {}
                () = expired => {}
            }
            let (code, reason) = if self.is_revoked() {
                let reason = format!("the key of {} was revoked", self.chain.holder);
                (CloseCode::REVOKED, reason)
            } else if let Err(reason) = self.verify() {
                (CloseCode::UNTRUSTED, reason)
            } else {
                continue;
            };
            let error = TransportError::ConnectionLost {
                reason: reason.clone(),
            };
            return link.close_with(error, code, &reason);
        }
    }

    /// Returns whether the peer's key was revoked, and tells the observer if it was.
    fn is_revoked(&mut self) -> bool {
        let revoked = self.revoked.borrow_and_update();
        let is_revoked = self.key.is_some_and(|key| revoked.keys.contains(&key));
        if let Some(observer) = revoked.observer.as_ref().filter(|_| is_revoked) {
            observer(&self.chain.holder, self.address);
        }
        is_revoked
    }

    fn verify(&mut self) -> Result<(), String> {
        let roots = self.roots.borrow_and_update().clone();
        let now = clock::wall();
        self.chain.verify(&roots, now).map_err(|why| {
            let holder = &self.chain.holder;
            format!("the certificate of {holder} is no longer accepted: {why}")
        })?;
        let is_old = self.listed.is_some() && self.chain.has_old_authority(&roots, now);
        let holder = is_old.then(|| self.chain.holder.clone());
        self.list(self.chain.expiries(&roots, now), holder);
        Ok(())
    }

    fn list(&mut self, expiries: Vec<Expiry>, with_old_authority: Option<Role>) {
        if let Some(listed) = &self.listed {
            recount(&listed.connections, &self.expiries, &expiries);
            let (old, new) = (&self.with_old_authority, &with_old_authority);
            recount(&listed.with_old_authority, old.as_slice(), new.as_slice());
        }
        self.with_old_authority = with_old_authority;
        self.expiries = expiries;
    }

    /// Returns how much longer the chain is valid. A certificate is valid throughout its last
    /// second.
    fn time_left(&self) -> Duration {
        let end = self.expiries.iter().find(|end| end.ends_connections());
        let now = Duration::from_secs(clock::wall().as_secs());
        end.map_or(Duration::MAX, |end| {
            end.at.saturating_sub(now) + Duration::from_secs(1)
        })
    }
}

impl fmt::Debug for Revoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(&self.keys).finish()
    }
}

impl Drop for TrustedPeer {
    fn drop(&mut self) {
        self.list(Vec::new(), None);
    }
}
