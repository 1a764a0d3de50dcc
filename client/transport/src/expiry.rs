//! The expiry of the certificates that a chain depends on.
//!
//! A file may hold more certificates than are needed, such as an old intermediate next to its
//! successor. These must cause no warning. So the dates are only candidates, and the verifier says
//! after which of them the chain is no longer valid.

use std::fmt;
use std::time::Duration;

use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::time::ASN1Time;

use super::error::printable;
use super::roots::TrustRoots;
use super::tls::{Usage, verify};
use wire::Role;

/// When a certificate expires.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// The last second in which it is valid, as the time since the Unix epoch.
    pub at: Duration,
    /// Which certificate it is.
    pub certificate: ChainPart,
}

/// A certificate in a chain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChainPart {
    /// The certificate of a node, client or admin.
    Leaf(Role),
    /// An intermediate certificate, with its subject.
    Intermediate(String),
    /// The certificate of a trusted authority, with its subject. Its expiry ends no connection,
    /// because only its name and key are trusted (RFC 5280, section 6.1.1).
    Authority(String),
}

impl Expiry {
    /// Returns whether the certificate has expired at `now`, a time since the Unix epoch.
    pub fn has_passed(&self, now: Duration) -> bool {
        now.as_secs() > self.at.as_secs()
    }

    /// Returns whether it is time to warn: starting 30 days before expiry.
    pub fn is_near(&self, now: Duration) -> bool {
        self.at.saturating_sub(now) < WARN_BEFORE
    }

    /// Returns whether connections fail after this expiry.
    pub fn ends_connections(&self) -> bool {
        !matches!(self.certificate, ChainPart::Authority(_))
    }

    /// Says which certificate expires when, and with what effect. The text changes once a day.
    pub fn describe(&self, now: Duration) -> String {
        let certificate = &self.certificate;
        let date = date(self.at);
        let when = match self.at.saturating_sub(now).as_secs() / DAY {
            _ if self.has_passed(now) => format!("expired at {date}"),
            0 => format!("expires within a day, at {date}"),
            1 => format!("expires in 1 day, at {date}"),
            days => format!("expires in {days} days, at {date}"),
        };
        let effect = match (self.ends_connections(), self.has_passed(now)) {
            (true, true) => "connections that use it are refused",
            (true, false) => "after that, connections that use it are closed and refused",
            (false, _) => "Starling still trusts an expired authority, but other TLS tools do not",
        };
        format!("{certificate} {when}; {effect}")
    }

    /// Returns the [remedy](Self::remedy), with the name of a client in its command.
    pub fn advice(&self) -> String {
        match &self.certificate {
            ChainPart::Leaf(Role::Client(name) | Role::Admin(name)) => {
                self.remedy().replace("NAME", name)
            }
            _ => self.remedy().to_owned(),
        }
    }

    /// Says how to replace the certificate.
    pub fn remedy(&self) -> &'static str {
        match self.certificate {
            ChainPart::Leaf(Role::Node(_)) => {
                "renew it with `starling cert node NAME --renew`; the node needs no restart"
            }
            ChainPart::Leaf(Role::Client(_) | Role::Admin(_)) => {
                "renew it with `starling cert client NAME --renew`, and restart the programs that \
                 use it"
            }
            ChainPart::Intermediate(_) => {
                "get a newer chain from your authority for every node and client that uses it"
            }
            ChainPart::Authority(_) => {
                "replace the authority with `starling cert ca --renew`, and then renew all \
                 certificates"
            }
        }
    }
}

impl fmt::Display for ChainPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leaf(role) => write!(f, "the certificate of {role}"),
            Self::Intermediate(name) => write!(f, "the intermediate certificate \"{name}\""),
            Self::Authority(name) => write!(f, "the certificate of the authority \"{name}\""),
        }
    }
}

/// The certificates that one side of a connection presents, its own first.
#[derive(Debug)]
pub(super) struct Chain {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) holder: Role,
    pub(super) usage: Usage,
}

impl Chain {
    /// Returns the expiries of the leaf, of an intermediate that expires before the leaf, and of
    /// the authority. The earliest comes first.
    pub(super) fn expiries(&self, roots: &TrustRoots, now: UnixTime) -> Vec<Expiry> {
        let leaf = self.certificates.first();
        let leaf = leaf.and_then(|leaf| expiry(leaf, |_| ChainPart::Leaf(self.holder.clone())));
        let Some(leaf) = leaf else {
            return Vec::new();
        };
        let intermediate = self.first_needed_intermediate(roots, now, leaf.at);
        let all = [Some(leaf), intermediate, self.authority(roots, now)];
        let mut all: Vec<Expiry> = all.into_iter().flatten().collect();
        all.sort();
        all
    }

    /// Verifies the chain as a handshake does. The error is a human-readable reason.
    pub(super) fn verify(&self, roots: &TrustRoots, now: UnixTime) -> Result<(), String> {
        verify(&self.certificates, self.usage, roots, now)
    }

    /// Returns whether several authorities are trusted, and the chain does not lead to the newest.
    /// Of two that began in the same second, the first in the file is the newer one.
    pub(super) fn has_old_authority(&self, roots: &TrustRoots, now: UnixTime) -> bool {
        let all @ [_, _, ..] = roots.certificates() else {
            return false;
        };
        let beginning = |root: &&CertificateDer<'static>| {
            let parsed = x509_parser::parse_x509_certificate(root).ok();
            parsed.map(|(_, root)| root.validity().not_before.timestamp())
        };
        let newest = all.iter().rev().max_by_key(beginning);
        !newest.is_some_and(|root| self.leads_to(root, now))
    }

    fn leads_to(&self, root: &CertificateDer<'static>, now: UnixTime) -> bool {
        TrustRoots::of(vec![root.clone()]).is_ok_and(|alone| self.verify(&alone, now).is_ok())
    }

    fn first_needed_intermediate(
        &self,
        roots: &TrustRoots,
        now: UnixTime,
        leaf_end: Duration,
    ) -> Option<Expiry> {
        let others = self.certificates.iter().skip(1);
        let others = others.filter_map(|other| expiry(other, ChainPart::Intermediate));
        let mut candidates: Vec<Expiry> = others.filter(|other| other.at < leaf_end).collect();
        candidates.sort();
        candidates.into_iter().find(|candidate| {
            let after = UnixTime::since_unix_epoch(candidate.at + Duration::from_secs(1));
            self.verify(roots, after.max(now)).is_err()
        })
    }

    /// Of several authorities that the chain leads to, the one that lasts longest counts.
    fn authority(&self, roots: &TrustRoots, now: UnixTime) -> Option<Expiry> {
        let all = roots.certificates();
        let signers = all
            .iter()
            .filter(|root| all.len() == 1 || self.leads_to(root, now));
        signers
            .filter_map(|root| expiry(root, ChainPart::Authority))
            .max()
    }
}

/// Reads when a certificate expires. `part` gets its subject.
fn expiry(
    certificate: &CertificateDer<'_>,
    part: impl FnOnce(String) -> ChainPart,
) -> Option<Expiry> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let seconds = u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or(0);
    Some(Expiry {
        at: Duration::from_secs(seconds),
        certificate: part(printable(parsed.subject().to_string().as_bytes())),
    })
}

/// Formats a time since the Unix epoch as certificate tools do.
pub(super) fn date(at: Duration) -> String {
    let seconds = i64::try_from(at.as_secs()).unwrap_or(i64::MAX);
    ASN1Time::from_timestamp(seconds).map_or_else(|error| error.to_string(), |at| at.to_string())
}

const DAY: u64 = 24 * 3_600;
/// Leaves operators weeks to renew a certificate. At ten times as long, a certificate for one year
/// would cause warnings for most of its life.
const WARN_BEFORE: Duration = Duration::from_secs(30 * DAY);
