//! What the readiness of a node depends on, shared with its HTTP server.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::certificates::CertificateState;
use super::shared_statistics::SharedStatistics;
use protocol::server::{Health, Readiness, Statistics};

/// The latest state published by the event loop, the committers and the certificate watch.
#[derive(Debug)]
pub(crate) struct SharedHealth {
    statistics: SharedStatistics,
    health: Mutex<Health>,
    certificates: Mutex<CertificateState>,
}

impl SharedHealth {
    /// Creates the health of a node that has just started.
    pub(crate) fn new(statistics: SharedStatistics) -> Self {
        Self {
            statistics,
            health: Mutex::new(Health::at_start()),
            certificates: Mutex::default(),
        }
    }

    pub(crate) fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn certificates(&self) -> MutexGuard<'_, CertificateState> {
        let certificates = self.certificates.lock();
        certificates.unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn statistics(&self) -> Arc<Statistics> {
        self.statistics.latest()
    }

    /// Returns whether the node is ready now.
    pub(crate) fn readiness(&self) -> Readiness {
        let certificates = self.certificates().problems();
        self.health().readiness(&self.statistics(), &certificates)
    }
}
