//! TLS 1.3 for QUIC, and the names of the two protocols on a port.
//!
//! TLS verifies the name [`SERVER_NAME`], which the certificate of every node contains, because
//! addresses change. The URI in the certificate says which node it is; `handshake` checks it.
//! Session tickets are disabled, so both sides prove their certificates for every connection.

use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, InconsistentKeys};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::error::TransportError;
use super::expiry::date;
use super::identity::{Identity, IdentityError};
use super::roots::TrustRoots;

/// The DNS name in the certificate of every node.
pub const SERVER_NAME: &str = "node.starling";

/// The protocol of a connection, negotiated in the TLS handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alpn {
    /// `starling-client/1`, between a client and a node.
    Client,
    /// `starling-peer/1`, between two nodes.
    Peer,
}

impl Alpn {
    /// The name of the protocol in the handshake.
    pub fn name(self) -> &'static str {
        match self {
            Self::Client => "starling-client/1",
            Self::Peer => "starling-peer/1",
        }
    }

    pub(super) fn from_name(name: &[u8]) -> Option<Self> {
        [Self::Client, Self::Peer]
            .into_iter()
            .find(|alpn| alpn.name().as_bytes() == name)
    }
}

/// What the holder of a certificate does in a connection.
#[derive(Debug, Clone, Copy)]
pub(super) enum Usage {
    Accepting,
    Connecting,
}

/// Returns the TLS settings for accepting connections of both protocols. A certificate is verified
/// if the peer presents one. Whether it must is decided later, when the protocol is known.
pub(super) fn server_config(
    identity: &Identity,
    roots: &TrustRoots,
) -> Result<QuicServerConfig, TransportError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.store(), provider())
        .allow_unauthenticated()
        .build()
        .map_err(setup)?;
    let mut config = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(setup)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(identity.chain(), identity.key())
        .map_err(setup)?;
    config.alpn_protocols = [Alpn::Client, Alpn::Peer].map(alpn_bytes).to_vec();
    config.send_tls13_tickets = 0;
    QuicServerConfig::try_from(config).map_err(setup)
}

/// Returns the TLS settings for connecting with one protocol.
pub(super) fn client_config(
    identity: Option<&Identity>,
    roots: &TrustRoots,
    alpn: Alpn,
) -> Result<QuicClientConfig, TransportError> {
    let builder = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(setup)?
        .with_root_certificates(roots.store());
    let mut config = match identity {
        Some(identity) => builder
            .with_client_auth_cert(identity.chain(), identity.key())
            .map_err(setup)?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![alpn_bytes(alpn)];
    config.resumption = Resumption::disabled();
    QuicClientConfig::try_from(config).map_err(setup)
}

/// Checks that a node with this identity can accept and open connections, if the others trust
/// `roots`.
pub(super) fn check_node(
    identity: &Identity,
    roots: &TrustRoots,
    now: UnixTime,
) -> Result<(), IdentityError> {
    let bad_key = |error: rustls::Error| IdentityError::BadKey {
        reason: match error {
            rustls::Error::InconsistentKeys(_) => "it belongs to another certificate".to_owned(),
            error => error.to_string(),
        },
    };
    let key = provider().key_provider.load_private_key(identity.key());
    let certified = CertifiedKey::new(identity.chain(), key.map_err(bad_key)?);
    match certified.keys_match() {
        // For some keys this cannot be checked.
        Ok(()) | Err(rustls::Error::InconsistentKeys(InconsistentKeys::Unknown)) => {}
        Err(error) => return Err(bad_key(error)),
    }
    verify(&certified.cert, Usage::Accepting, roots, now)
        .and_then(|()| verify(&certified.cert, Usage::Connecting, roots, now))
        .map_err(|reason| IdentityError::BadCertificate { reason })
}

/// Verifies a chain as a handshake does. The error is a human-readable reason.
pub(super) fn verify(
    chain: &[CertificateDer<'_>],
    usage: Usage,
    roots: &TrustRoots,
    now: UnixTime,
) -> Result<(), String> {
    let (own, others) = chain.split_first().ok_or("there is no certificate")?;
    let verified = match usage {
        Usage::Accepting => {
            let name = ServerName::try_from(SERVER_NAME).map_err(|error| error.to_string())?;
            let verifier = WebPkiServerVerifier::builder_with_provider(roots.store(), provider());
            let verifier = verifier.build().map_err(|error| error.to_string())?;
            let verified = verifier.verify_server_cert(own, others, &name, &[], now);
            verified.map(drop)
        }
        Usage::Connecting => {
            let verifier = WebPkiClientVerifier::builder_with_provider(roots.store(), provider());
            let verifier = verifier.build().map_err(|error| error.to_string())?;
            verifier.verify_client_cert(own, others, now).map(drop)
        }
    };
    verified.map_err(|error| reason_to_refuse(&error, own))
}

/// Explains why a certificate is not valid, for the person who has to replace it.
fn reason_to_refuse(error: &rustls::Error, own: &CertificateDer<'_>) -> String {
    // The error has the date, and does not tell which certificate of the chain it belongs to.
    let which_and_when = |limit: &UnixTime| {
        let is_own = x509_parser::parse_x509_certificate(own).is_ok_and(|(_, own)| {
            let limits = [own.validity().not_before, own.validity().not_after];
            let limits = limits.map(|own| u64::try_from(own.timestamp()).ok());
            limits.contains(&Some(limit.as_secs()))
        });
        let which = if is_own {
            "it"
        } else {
            "an intermediate certificate in its chain"
        };
        (which, date(Duration::from_secs(limit.as_secs())))
    };
    match error {
        rustls::Error::InvalidCertificate(CertificateError::ExpiredContext {
            not_after, ..
        }) => {
            let (which, when) = which_and_when(not_after);
            format!("{which} was valid until {when}")
        }
        rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext {
            not_before,
            ..
        }) => {
            let (which, when) = which_and_when(not_before);
            format!("{which} is not valid before {when}: is this machine's clock right?")
        }
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "no authority that this node trusts has signed it".to_owned(),
        error => error.to_string(),
    }
}

fn alpn_bytes(alpn: Alpn) -> Vec<u8> {
    alpn.name().as_bytes().to_vec()
}

/// Returns the TLS provider explicitly, so that no process-wide default is needed or changed.
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

pub(super) fn setup(error: impl std::fmt::Display) -> TransportError {
    TransportError::Setup {
        reason: error.to_string(),
    }
}
