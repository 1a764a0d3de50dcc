//! Keeps verifying the peers of open connections.
//!
//! TLS verifies a chain once, and keep-alives hold a connection open for years. So each connection
//! has a task that verifies the peer's chain again when the trusted authorities change and when a
//! certificate in it expires. If the chain is no longer valid, the task closes the connection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use super::error::{CloseCode, TransportError};
use super::expiry::{Chain, Expiry};
use super::link::Link;
use super::roots::TrustRoots;
use crate::clock;
use crate::lock::lock;

/// The authorities that an endpoint and its connectors trust now. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct Trust {
    roots: watch::Sender<TrustRoots>,
}

/// When the certificates of the connected clients expire. Clones share the list.
#[derive(Debug, Clone, Default)]
pub struct ClientExpiries {
    /// How many open connections depend on each certificate.
    connections: Arc<Mutex<BTreeMap<Expiry, usize>>>,
}

/// A peer whose chain was valid when it was last verified.
#[derive(Debug)]
pub(super) struct TrustedPeer {
    chain: Chain,
    roots: watch::Receiver<TrustRoots>,
    expiries: Vec<Expiry>,
    /// Where the expiries are listed, if the peer is a client.
    listed: Option<ClientExpiries>,
}

impl Trust {
    pub(super) fn new(roots: TrustRoots) -> Self {
        Self {
            roots: watch::Sender::new(roots),
        }
    }

    /// Trusts other authorities. All open connections are verified again.
    pub(super) fn replace(&self, roots: TrustRoots) {
        self.roots.send_replace(roots);
    }

    /// Verifies a peer after its handshake, which may have begun before the authorities changed.
    pub(super) fn admit(
        &self,
        chain: Chain,
        listed: Option<ClientExpiries>,
    ) -> Result<TrustedPeer, TransportError> {
        let mut peer = TrustedPeer {
            chain,
            roots: self.roots.subscribe(),
            expiries: Vec::new(),
            listed,
        };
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

    fn replace(&self, old: &[Expiry], new: &[Expiry]) {
        let mut connections = lock(&self.connections);
        for expiry in new {
            *connections.entry(expiry.clone()).or_default() += 1;
        }
        for expiry in old {
            match connections.get_mut(expiry) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(connections.remove(expiry)),
            }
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
                () = expired => {}
            }
            if let Err(reason) = self.verify() {
                let error = TransportError::ConnectionLost {
                    reason: reason.clone(),
                };
                return link.close_with(error, CloseCode::UNTRUSTED, &reason);
            }
        }
    }

    fn verify(&mut self) -> Result<(), String> {
        let (roots, now) = (self.roots.borrow_and_update().clone(), clock::wall());
        self.chain.verify(&roots, now).map_err(|why| {
            let holder = &self.chain.holder;
            format!("the certificate of {holder} is no longer accepted: {why}")
        })?;
        self.set_expiries(self.chain.expiries(&roots, now));
        Ok(())
    }

    fn set_expiries(&mut self, expiries: Vec<Expiry>) {
        if let Some(listed) = &self.listed {
            listed.replace(&self.expiries, &expiries);
        }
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

impl Drop for TrustedPeer {
    fn drop(&mut self) {
        self.set_expiries(Vec::new());
    }
}
