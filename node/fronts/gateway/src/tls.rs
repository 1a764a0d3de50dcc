//! Reads the gateway's certificate.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::Context;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::secrets::lock;

/// The certificate for HTTPS, which can be renewed while the gateway runs.
#[derive(Debug)]
pub struct TlsFiles {
    chain: PathBuf,
    key: PathBuf,
    in_use: Mutex<Arc<CertifiedKey>>,
}

impl TlsFiles {
    /// Reads a chain of certificates and its private key.
    pub fn read(chain: &Path, key: &Path) -> anyhow::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            in_use: Mutex::new(Arc::new(read_certified_key(chain, key)?)),
            chain: chain.to_owned(),
            key: key.to_owned(),
        }))
    }

    /// Returns the settings of a server that presents what was read last.
    pub fn server_config(self: Arc<Self>) -> anyhow::Result<ServerConfig> {
        let builder = ServerConfig::builder_with_provider(Arc::new(default_provider()));
        let builder = builder.with_safe_default_protocol_versions()?;
        Ok(builder.with_no_client_auth().with_cert_resolver(self))
    }

    /// Reads the files again. Returns whether they have changed.
    pub fn reload(&self) -> anyhow::Result<bool> {
        let read = read_certified_key(&self.chain, &self.key);
        let read = Arc::new(read.context("the previous --tls-cert stays in use")?);
        let previous = std::mem::replace(&mut *lock(&self.in_use), Arc::clone(&read));
        Ok(previous.cert != read.cert)
    }
}

impl ResolvesServerCert for TlsFiles {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&lock(&self.in_use)))
    }
}

fn read_certified_key(chain: &Path, key: &Path) -> anyhow::Result<CertifiedKey> {
    let unreadable = |file: &Path| format!("{} cannot be read as PEM", file.display());
    let certificates = CertificateDer::pem_file_iter(chain).and_then(Iterator::collect);
    let certificates = certificates.with_context(|| unreadable(chain))?;
    let key = PrivateKeyDer::from_pem_file(key).with_context(|| unreadable(key))?;
    CertifiedKey::from_der(certificates, key, &default_provider())
        .context("--tls-cert and --tls-key do not belong together")
}
