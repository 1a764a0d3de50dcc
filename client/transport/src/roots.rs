//! The authorities whose signatures are trusted.

use std::path::Path;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;

use super::identity::IdentityError;
use super::pem::Pem;

/// The authorities whose signatures are trusted.
#[derive(Debug, Clone)]
pub struct TrustRoots {
    store: Arc<RootCertStore>,
    /// The store keeps only names and keys, and not the dates.
    certificates: Arc<[CertificateDer<'static>]>,
}

impl TrustRoots {
    /// Reads one or more authorities' certificates from PEM text.
    ///
    /// # Errors
    /// If the text is not PEM, contains no certificate, or one that cannot be an authority.
    pub fn from_pem(certificates: &[u8]) -> Result<Self, IdentityError> {
        Self::read(&Pem::Text(certificates.to_vec()))
    }

    /// Reads one or more authorities' certificates from a PEM file.
    ///
    /// # Errors
    /// If the file cannot be read, and as for [`TrustRoots::from_pem`].
    pub fn from_file(certificates: &Path) -> Result<Self, IdentityError> {
        Self::read(&Pem::File(certificates.to_owned()))
    }

    /// Reads one or more authorities' certificates.
    ///
    /// # Errors
    /// As for [`TrustRoots::from_file`].
    pub fn read(certificates: &Pem) -> Result<Self, IdentityError> {
        Self::of(certificates.certificates()?).map_err(|error| {
            certificates.in_file(IdentityError::BadCertificate {
                reason: error.to_string(),
            })
        })
    }

    /// Returns whether several authorities are trusted, as while one replaces another.
    #[must_use]
    pub fn are_several(&self) -> bool {
        self.certificates.len() > 1
    }

    pub(super) fn of(certificates: Vec<CertificateDer<'static>>) -> Result<Self, rustls::Error> {
        let mut store = RootCertStore::empty();
        for certificate in &certificates {
            store.add(certificate.clone())?;
        }
        Ok(Self {
            store: Arc::new(store),
            certificates: certificates.into(),
        })
    }

    pub(super) fn store(&self) -> Arc<RootCertStore> {
        Arc::clone(&self.store)
    }

    pub(super) fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }
}

impl PartialEq for TrustRoots {
    fn eq(&self, other: &Self) -> bool {
        self.certificates == other.certificates
    }
}

impl Eq for TrustRoots {}
