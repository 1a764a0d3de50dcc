//! Reads the gateway's token and its certificate.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, bail};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Reads the token from a file.
pub fn read_token(file: &Path) -> anyhow::Result<String> {
    let mut text = String::new();
    let read = File::open(file).and_then(|opened| opened.take(4_096).read_to_string(&mut text));
    read.with_context(|| format!("the token in {} cannot be read", file.display()))?;
    let token = text.trim();
    if token.len() < 16 || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        bail!(
            "{} does not hold a token of 16 or more characters without spaces; the gateway was \
             not started: make one with `head -c 24 /dev/urandom | base64`",
            file.display()
        );
    }
    Ok(token.to_owned())
}

/// Reads a chain of certificates and its private key.
pub fn tls_config(chain: &Path, key: &Path) -> anyhow::Result<ServerConfig> {
    let unreadable = |file: &Path| format!("{} cannot be read as PEM", file.display());
    let certificates = CertificateDer::pem_file_iter(chain).and_then(Iterator::collect);
    let certificates = certificates.with_context(|| unreadable(chain))?;
    let key = PrivateKeyDer::from_pem_file(key).with_context(|| unreadable(key))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let config = builder
        .with_no_client_auth()
        .with_single_cert(certificates, key);
    config.context("--tls-cert and --tls-key do not belong together")
}
