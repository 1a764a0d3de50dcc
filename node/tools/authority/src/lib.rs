//! A certificate authority for development, tests and small installations.
//!
//! All connections use TLS, so even the first cluster on a laptop needs certificates. An
//! [`Authority`] signs three kinds. The transport tells them apart by their URI
//! (`transport::Principal`):
//!
//! ```text
//!   a node      node.starling  +  starling://<cluster>/node/<random id>
//!   a client                      starling://<cluster>/client/<name>
//!   an admin                      starling://<cluster>/admin/<name>
//! ```
//!
//! The cluster id is random and is created with the authority. The authority's own certificate has
//! the URI `starling://<cluster>/admin/authority`. This grants nothing new, because the owner of
//! the authority's key can create any admin. Keys are Ed25519, and only their owner can read the
//! files. In production, certificates may come from another authority; only their names matter.

#![expect(clippy::missing_errors_doc, reason = "no user depends on this crate")]

mod error;
mod files;

use std::fmt;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};

pub use error::AuthorityError;
pub use files::{CA_CERTIFICATE, CA_KEY, CertificateFiles};
use ring::{ClusterId, NodeId};
use transport::{Identity, IdentityError, Pem, Principal, Role, SERVER_NAME};

/// Signs the certificates of one cluster.
pub struct Authority {
    cluster: ClusterId,
    certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

/// The period in which a certificate is valid, as times since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    from: Duration,
    until: Duration,
}

/// A certificate and its private key, in PEM.
#[derive(Clone)]
pub struct Issued {
    /// The identity in the certificate.
    pub principal: Principal,
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub private_key: String,
}

impl Authority {
    /// Creates an authority for a new cluster.
    pub fn create(validity: Validity) -> Result<Self, AuthorityError> {
        let cluster = ClusterId(u128::from(random()?) << 64 | u128::from(random()?));
        Self::of_cluster(cluster, validity)
    }

    /// Creates an authority with a new key for the cluster of an earlier authority, whose key is
    /// not needed. Its certificate is followed by the earlier ones, so that trusting the file means
    /// trusting all of them.
    fn succeeding(earlier: &Pem, validity: Validity) -> Result<Self, AuthorityError> {
        let chain = earlier.certificates()?;
        let newest = chain.first().ok_or(IdentityError::NoCertificate)?;
        let mut renewed = Self::of_cluster(Principal::from_certificate(newest)?.cluster, validity)?;
        renewed.certificate += &earlier.text()?;
        Ok(renewed)
    }

    fn of_cluster(cluster: ClusterId, validity: Validity) -> Result<Self, AuthorityError> {
        let role = Role::Admin(AUTHORITY.to_owned());
        let name = format!("Starling authority {cluster}");
        let mut params = named(&name, &Principal { cluster, role }, validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = new_key()?;
        let certificate = params.self_signed(&key)?.pem();
        Ok(Self {
            cluster,
            certificate,
            issuer: Issuer::new(params, key),
        })
    }

    /// Loads an authority from its certificate and private key, both in PEM.
    pub fn from_pem(certificate: &str, private_key: &str) -> Result<Self, AuthorityError> {
        let text = |text: &str| Pem::Text(text.as_bytes().to_vec());
        Self::read(&text(certificate), &text(private_key))
    }

    fn read(certificate: &Pem, private_key: &Pem) -> Result<Self, AuthorityError> {
        let unusable = |error: &dyn fmt::Display| AuthorityError::Unusable {
            reason: error.to_string(),
        };
        let chain = certificate.certificates()?;
        let text = certificate.text()?;
        let own = chain.first().ok_or(IdentityError::NoCertificate)?;
        let principal = Principal::from_certificate(own)?;
        let key = KeyPair::try_from(&private_key.private_key()?);
        let key = key.map_err(|error| unusable(&error))?;
        if !contains(own, key.public_key_raw()) {
            return Err(unusable(&"the key belongs to another certificate"));
        }
        let issuer = Issuer::from_ca_cert_der(own, key).map_err(|error| unusable(&error))?;
        Ok(Self {
            cluster: principal.cluster,
            certificate: text,
            issuer,
        })
    }

    /// Issues a certificate for a node, with a new random node id.
    pub fn issue_node(&self, validity: Validity) -> Result<Issued, AuthorityError> {
        let node = NodeId(random()?);
        self.issue(Role::Node(node), &new_key()?, validity)
    }

    /// Issues a certificate with a new key for a node that exists. The earlier certificate stays
    /// valid, so the files of only one of them may be in use.
    pub fn issue_for(&self, node: NodeId, validity: Validity) -> Result<Issued, AuthorityError> {
        self.issue(Role::Node(node), &new_key()?, validity)
    }

    /// Issues a certificate for a program that reads and writes data.
    pub fn issue_client(&self, name: &str, validity: Validity) -> Result<Issued, AuthorityError> {
        self.issue(Role::Client(name.to_owned()), &new_key()?, validity)
    }

    /// Issues a certificate for a person or tool that operates the cluster.
    pub fn issue_admin(&self, name: &str, validity: Validity) -> Result<Issued, AuthorityError> {
        self.issue(Role::Admin(name.to_owned()), &new_key()?, validity)
    }

    /// Returns the id of the authority's cluster.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns the authority's certificate in PEM. All nodes and clients of the cluster trust it.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    fn private_key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a certificate. Refuses a name that could not be parsed from the certificate again.
    fn issue(
        &self,
        role: Role,
        key: &KeyPair,
        validity: Validity,
    ) -> Result<Issued, AuthorityError> {
        let principal = Principal {
            cluster: self.cluster,
            role,
        };
        if principal.to_string().parse::<Principal>().is_err() {
            return Err(AuthorityError::BadName {
                name: principal.role.to_string(),
            });
        }
        let mut params = named(&principal.role.to_string(), &principal, validity)?;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if let Role::Node(_) = principal.role {
            let dns = SERVER_NAME.try_into()?;
            params.subject_alt_names.push(SanType::DnsName(dns));
            let usages = &mut params.extended_key_usages;
            usages.insert(0, ExtendedKeyUsagePurpose::ServerAuth);
        }
        let certificate = params.signed_by(key, &self.issuer)?;
        Ok(Issued {
            principal,
            certificate: certificate.pem(),
            private_key: key.serialize_pem(),
        })
    }
}

impl Validity {
    /// Returns a period of `days` days from now. It starts a day earlier, because clocks differ.
    pub fn days(now: Duration, days: u32) -> Self {
        Self {
            from: now.saturating_sub(DAY),
            until: now.saturating_add(DAY.saturating_mul(days)),
        }
    }
}

/// Shows the cluster, and never the key.
impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority")
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

/// Shows the identity, and never the key.
impl fmt::Debug for Issued {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Issued")
            .field("principal", &self.principal)
            .finish_non_exhaustive()
    }
}

/// Returns when the first certificate of a PEM text expires, as the time since the Unix epoch.
pub fn valid_until(certificates: &Pem) -> Result<Duration, AuthorityError> {
    // Reading an identity does not check its key, so any key will do.
    let key = Pem::Text(new_key()?.serialize_pem().into_bytes());
    Ok(Identity::read(certificates, &key)?.valid_until())
}

fn named(
    name: &str,
    principal: &Principal,
    validity: Validity,
) -> Result<CertificateParams, AuthorityError> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name.remove(DnType::CommonName);
    params.distinguished_name.push(DnType::CommonName, name);
    let uri = principal.to_string().try_into()?;
    params.subject_alt_names.push(SanType::URI(uri));
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + validity.from.min(LATEST);
    params.not_after = epoch + validity.until.min(LATEST);
    Ok(params)
}

/// Creates an Ed25519 key in PKCS#8 version 1. `KeyPair::generate` creates version 2, which OpenSSL
/// 3.0 and programs based on it cannot read.
fn new_key() -> Result<KeyPair, AuthorityError> {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(no_randomness)?;
    Ok(KeyPair::try_from([&PKCS8_ED25519[..], &seed].concat())?)
}

fn random() -> Result<u64, AuthorityError> {
    getrandom::u64().map_err(no_randomness)
}

fn no_randomness(error: getrandom::Error) -> AuthorityError {
    AuthorityError::NoRandomness {
        reason: error.to_string(),
    }
}

/// Whether a certificate contains a public key. An Ed25519 key is 32 random bytes, which appear
/// only in the certificate of that key.
fn contains(certificate: &[u8], public_key: &[u8]) -> bool {
    certificate
        .windows(public_key.len().max(1))
        .any(|window| window == public_key)
}

/// The bytes before the 32 bytes of an Ed25519 key in PKCS#8 (RFC 8410, section 7).
const PKCS8_ED25519: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];
const AUTHORITY: &str = "authority";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// About the year 9000. A certificate cannot contain a year of five digits.
const LATEST: Duration = Duration::from_secs(DAY.as_secs() * 365 * 7000);

#[cfg(test)]
mod tests;
