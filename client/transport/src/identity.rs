//! Identities: certificates, keys, and the name in a certificate.
//!
//! The name is a URI in the subject alternative names of the certificate, which the cluster's
//! authority has signed:
//!
//! ```text
//!   starling://<cluster id, 32 hex digits>/node/<node id, 16 hex digits>
//!   starling://<cluster id, 32 hex digits>/client/<name>
//!   starling://<cluster id, 32 hex digits>/admin/<name>
//! ```
//!
//! TLS proves that the peer owns the certificate. What the name allows is decided after the TLS
//! handshake, by `handshake`.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

use super::expiry::{Chain, Expiry};
use super::pem::Pem;
use super::roots::TrustRoots;
use super::tls::{Usage, check_node};
use crate::clock;
use ring::{ClusterId, NodeId};
use wire::{CertifiedKey, KeyId, Role, validate_client_name};

/// A certificate chain with its private key, which proves an identity to others.
#[derive(PartialEq, Eq)]
pub struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    principal: Principal,
}

impl Identity {
    /// Reads a certificate chain (own certificate first) and its private key from PEM text.
    ///
    /// # Errors
    /// If either text is not PEM or is empty, or if the first certificate names no [`Principal`].
    pub fn from_pem(certificates: &[u8], key: &[u8]) -> Result<Self, IdentityError> {
        let text = |text: &[u8]| Pem::Text(text.to_vec());
        Self::read(&text(certificates), &text(key))
    }

    /// Reads a certificate chain and its private key from PEM files.
    ///
    /// # Errors
    /// If a file cannot be read, and as for [`Identity::from_pem`].
    pub fn from_files(certificates: &Path, key: &Path) -> Result<Self, IdentityError> {
        let file = |path: &Path| Pem::File(path.to_owned());
        Self::read(&file(certificates), &file(key))
    }

    /// Reads a certificate chain and its private key.
    ///
    /// # Errors
    /// As for [`Identity::from_files`].
    pub fn read(certificates: &Pem, key: &Pem) -> Result<Self, IdentityError> {
        let chain = certificates.certificates()?;
        let key = key.private_key()?;
        let own = chain.first().ok_or(IdentityError::NoCertificate)?;
        let principal = Principal::from_certificate(own);
        let principal = principal.map_err(|error| certificates.in_file(error))?;
        Ok(Self {
            key,
            chain,
            principal,
        })
    }

    /// Checks what other nodes will check: that the certificate is that of a node, signed by one of
    /// `roots` and valid now, and that the key belongs to it.
    ///
    /// # Errors
    /// If a check fails. No other node would then accept this one.
    pub fn check_as_node(&self, roots: &TrustRoots) -> Result<(), IdentityError> {
        check_node(self, roots, clock::wall())
    }

    /// The identity in the certificate.
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// When the first certificate of the chain expires, as the time since the Unix epoch. See
    /// [`Identity::expiries`] for the others.
    pub fn valid_until(&self) -> Duration {
        let own = self.chain.first().map(|own| X509Certificate::from_der(own));
        let end = own
            .and_then(Result::ok)
            .map(|(_, own)| own.validity().not_after);
        let seconds = end.map_or(0, |end| end.timestamp());
        Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
    }

    /// Returns the expiries of the certificates that this identity depends on, the earliest first:
    /// its own, an intermediate that expires before it, and the authority among `roots`.
    pub fn expiries(&self, roots: &TrustRoots) -> Vec<Expiry> {
        self.as_presented().expiries(roots, clock::wall())
    }

    /// Returns whether `roots` has a newer authority than the one that has signed this identity.
    pub fn has_old_authority(&self, roots: &TrustRoots) -> bool {
        self.as_presented().has_old_authority(roots, clock::wall())
    }

    fn as_presented(&self) -> Chain {
        Chain {
            certificates: self.chain(),
            holder: self.principal.role.clone(),
            usage: Usage::Connecting,
        }
    }

    /// Returns the id of the public key.
    pub fn key_id(&self) -> Option<KeyId> {
        key_id(&self.chain)
    }

    pub(super) fn chain(&self) -> Vec<CertificateDer<'static>> {
        self.chain.clone()
    }

    pub(super) fn key(&self) -> PrivateKeyDer<'static> {
        self.key.clone_key()
    }
}

impl Clone for Identity {
    fn clone(&self) -> Self {
        Self {
            chain: self.chain(),
            key: self.key(),
            principal: self.principal.clone(),
        }
    }
}

/// Shows the identity but never the key.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("principal", &self.principal)
            .finish_non_exhaustive()
    }
}

/// An identity in a cluster, proven by a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// The cluster whose authority signed the certificate.
    pub cluster: ClusterId,
    /// The role in this cluster.
    pub role: Role,
}

impl Principal {
    /// Reads the identity from a certificate, which must have exactly one `starling://` URI.
    ///
    /// # Errors
    /// If the bytes are not a certificate, or if it has no such URI, several, or a malformed one.
    pub fn from_certificate(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        let bad = |reason: String| IdentityError::BadCertificate { reason };
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
            .map_err(|error| bad(error.to_string()))?;
        let names = parsed
            .subject_alternative_name()
            .map_err(|error| bad(error.to_string()))?
            .ok_or_else(|| IdentityError::BadName {
                name: "no name".to_owned(),
            })?;
        let mut ours = names
            .value
            .general_names
            .iter()
            .filter_map(|name| match name {
                GeneralName::URI(uri) if uri.starts_with(SCHEME) => Some(*uri),
                _ => None,
            });
        match (ours.next(), ours.next()) {
            (Some(uri), None) => uri.parse(),
            (None, _) => Err(IdentityError::BadName {
                name: format!("no {SCHEME} URI"),
            }),
            (Some(_), Some(_)) => Err(IdentityError::BadName {
                name: format!("several {SCHEME} URIs"),
            }),
        }
    }

    /// The id of the node, if this is a node.
    pub fn node(&self) -> Option<NodeId> {
        match self.role {
            Role::Node(node) => Some(node),
            Role::Client(_) | Role::Admin(_) => None,
        }
    }
}

/// The URI in the certificate.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{:032x}/{}", self.cluster.0, self.role)
    }
}

impl FromStr for Principal {
    type Err = IdentityError;

    fn from_str(uri: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let mut parts = uri.strip_prefix(SCHEME)?.split('/');
            let cluster = parts.next()?.parse().ok()?;
            let role = parts.next()?;
            let name = parts.next()?;
            let role = match (role, parts.next()) {
                ("node", None) => Role::Node(name.parse().ok()?),
                ("client", None) => Role::Client(parse_name(name)?),
                ("admin", None) => Role::Admin(parse_name(name)?),
                _ => return None,
            };
            Some(Self { cluster, role })
        };
        parse().ok_or_else(|| IdentityError::BadName {
            name: uri.chars().take(120).collect(),
        })
    }
}

/// Returns the key of the first certificate in a PEM text, to revoke it.
///
/// # Errors
/// If there is no certificate, it names no [`Principal`], or it is that of an authority.
pub fn certified_key(pem: &Pem) -> Result<CertifiedKey, IdentityError> {
    let chain = pem.certificates()?;
    let read = || {
        let own = chain.first().ok_or(IdentityError::NoCertificate)?;
        if is_authority(own) {
            return Err(IdentityError::Authority);
        }
        if !chain.iter().skip(1).all(is_authority) {
            return Err(IdentityError::SeveralHolders);
        }
        let Principal { cluster, role } = Principal::from_certificate(own)?;
        Ok(CertifiedKey {
            id: key_id(&chain).ok_or(IdentityError::NoCertificate)?,
            cluster,
            holder: role,
        })
    };
    read().map_err(|error| pem.in_file(error))
}

fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| parsed.is_ca())
}

/// Returns the id of the public key in the first certificate of a chain.
pub(super) fn key_id(chain: &[CertificateDer<'_>]) -> Option<KeyId> {
    let (_, own) = X509Certificate::from_der(chain.first()?).ok()?;
    let hash = digest(&SHA256, own.public_key().raw);
    hash.as_ref().try_into().ok().map(KeyId)
}

/// A private key is closed to other users on purpose, so the advice is never to open it to them.
fn unreadable_advice(reason: &str) -> &'static str {
    if reason.starts_with("Permission denied") {
        "run the command with sudo, or use a certificate of your own; a service must own its key"
    } else {
        "check the path"
    }
}

/// Why a certificate, a key or an authority cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum IdentityError {
    /// The file could not be read.
    #[error("{path} could not be read ({reason}): {}", unreadable_advice(.reason))]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        reason: String,
    },
    /// A file has invalid contents.
    #[error("{path}: {error}")]
    InFile {
        /// The file.
        path: PathBuf,
        /// The problem.
        error: Box<Self>,
    },
    /// The text contains no certificate.
    #[error("there is no PEM certificate: check the file")]
    NoCertificate,
    /// A certificate cannot be parsed or used.
    #[error(
        "a certificate is unusable ({reason}): correct the file, or \
         reissue it"
    )]
    BadCertificate {
        /// The problem.
        reason: String,
    },
    /// The private key cannot be parsed.
    #[error("the private key is unusable ({reason}): check the file")]
    BadKey {
        /// The problem.
        reason: String,
    },
    /// The certificate is well-formed but has no Starling identity.
    #[error(
        "the certificate must contain exactly one name of the form \
         starling://CLUSTER/node|client|admin/NAME, but has {name}; reissue it with `starling cert`"
    )]
    BadName {
        /// What the certificate contains instead.
        name: String,
    },
    /// The certificate of an authority was given instead of one that it has issued.
    #[error(
        "this is the certificate of an authority, which cannot be revoked; nothing was changed: \
         name the certificate of a client or node, or replace the authority with `starling cert ca \
         --renew`"
    )]
    Authority,
    /// A file has the certificates of several clients or nodes.
    #[error(
        "it contains several certificates of clients or nodes; nothing was changed: put each into \
         a file of its own"
    )]
    SeveralHolders,
}

/// Reads a name that is safe in a log line or a path.
fn parse_name(text: &str) -> Option<String> {
    validate_client_name(text).ok().map(|()| text.to_owned())
}

const SCHEME: &str = "starling://";

#[cfg(test)]
mod tests {
    use super::{ClusterId, NodeId, Principal, Role};

    const CLUSTER: &str = "starling://000000000000000000000000000000ff";

    #[test]
    fn an_identity_survives_its_uri() {
        for role in [
            Role::Node(NodeId(u64::MAX)),
            Role::Client("check-out.1".to_owned()),
            Role::Admin("ada".to_owned()),
        ] {
            let principal = Principal {
                cluster: ClusterId(u128::MAX - 7),
                role,
            };
            assert_eq!(principal.to_string().parse(), Ok(principal));
        }
    }

    #[test]
    fn a_malformed_uri_is_refused() {
        assert!(format!("{CLUSTER}/client/ada").parse::<Principal>().is_ok());
        for uri in [
            "http://000000000000000000000000000000ff/client/ada".to_owned(),
            "starling://ff/client/ada".to_owned(),
            "starling://+00000000000000000000000000000ff/client/ada".to_owned(),
            format!("{CLUSTER}/client/"),
            format!("{CLUSTER}/client/a da"),
            format!("{CLUSTER}/client/{}", "a".repeat(65)),
            format!("{CLUSTER}/client/ada/more"),
            format!("{CLUSTER}/king/ada"),
            format!("{CLUSTER}/node/1"),
            format!("{CLUSTER}/node/000000000000000g"),
            CLUSTER.to_owned(),
            String::new(),
        ] {
            assert!(uri.parse::<Principal>().is_err(), "{uri}");
        }
    }
}
