//! Reads certificates and keys from files that people and tools have written, for nodes, clients
//! and commands.
//!
//! The text may start with a byte-order mark, be UTF-16, or have Windows line endings. A
//! certificate may start on the line on which the one before ends, as after `cat` of files without
//! a final newline. A file may also be a single certificate or key in DER. A section that cannot be
//! read is an error with its line number: an authority that was silently omitted would be noticed
//! only when a peer is refused.

use std::fmt;
use std::fs;
use std::path::PathBuf;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use super::identity::IdentityError;

/// PEM text, or a file that contains it.
#[derive(Clone)]
pub enum Pem {
    /// A file.
    File(PathBuf),
    /// The text itself.
    Text(Vec<u8>),
}

/// The text between a BEGIN line and its END line.
struct Section<'a> {
    /// The line number, from 1.
    line: usize,
    label: &'a str,
    body: &'a str,
}

/// A problem in a text, with its line number.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {reason}")]
struct PemError {
    line: usize,
    reason: String,
}

impl Pem {
    /// Reads all certificates, in their order.
    ///
    /// # Errors
    /// If the file cannot be read, contains no certificate, or contains a damaged one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
        let found = self.read().and_then(|bytes| certificates(&bytes));
        found.map_err(|error| self.in_file(error))
    }

    /// Reads the first private key.
    ///
    /// # Errors
    /// If the file cannot be read or contains no private key, or if the key is damaged or
    /// encrypted.
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, IdentityError> {
        let found = self.read().and_then(|bytes| private_key(&bytes));
        found.map_err(|error| self.in_file(error))
    }

    /// Reads the text as UTF-8.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn text(&self) -> Result<String, IdentityError> {
        self.read().map(|bytes| text(&bytes))
    }

    /// Adds the path of the file to an error.
    pub(super) fn in_file(&self, error: IdentityError) -> IdentityError {
        match self {
            Self::File(_) if matches!(error, IdentityError::Unreadable { .. }) => error,
            Self::File(path) => IdentityError::InFile {
                path: path.clone(),
                error: Box::new(error),
            },
            Self::Text(_) => error,
        }
    }

    fn read(&self) -> Result<Vec<u8>, IdentityError> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            Self::File(path) => fs::read(path).map_err(|error| {
                let home = path
                    .starts_with("~")
                    .then_some("; only a shell expands `~`");
                IdentityError::Unreadable {
                    path: path.clone(),
                    reason: format!("{error}{}", home.unwrap_or_default()),
                }
            }),
        }
    }
}

/// Never shows a key.
impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.fmt(f),
            Self::Text(_) => f.write_str("PEM text"),
        }
    }
}

fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
    let bad = |reason: String| IdentityError::BadCertificate { reason };
    if is_der(bytes) {
        let certificate = CertificateDer::from(bytes.to_vec());
        check(&certificate).map_err(|reason| bad(format!("it is not PEM text, and {reason}")))?;
        return Ok(vec![certificate]);
    }
    let text = text(bytes);
    let sections = sections(&text).map_err(|error| bad(error.to_string()))?;
    let mut found = Vec::new();
    for section in &sections {
        match section.label {
            "CERTIFICATE" | "X509 CERTIFICATE" => {
                let certificate = section.certificate();
                found.push(certificate.map_err(|error| bad(error.to_string()))?);
            }
            label if IGNORED.iter().any(|known| label.ends_with(known)) => {}
            label => {
                let reason = format!("sections of type {label:?} are not supported");
                let line = section.line;
                return Err(bad(PemError { line, reason }.to_string()));
            }
        }
    }
    let is_key = |section: &Section<'_>| section.label.ends_with(PRIVATE_KEY);
    match found.as_slice() {
        [] if sections.iter().any(is_key) => Err(bad(SWAPPED_KEY.to_owned())),
        [] => Err(IdentityError::NoCertificate),
        _ => Ok(found),
    }
}

fn private_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, IdentityError> {
    let bad = |reason: String| IdentityError::BadKey { reason };
    if is_der(bytes) {
        let key = PrivateKeyDer::try_from(bytes.to_vec());
        return key.map_err(|error| bad(format!("it is not PEM text, and {error}")));
    }
    let text = text(bytes);
    let sections = sections(&text).map_err(|error| bad(error.to_string()))?;
    let is_key = |section: &&Section<'_>| section.label.ends_with(PRIVATE_KEY);
    match sections.iter().find(is_key) {
        Some(key) if key.is_encrypted() => Err(bad(ENCRYPTED.to_owned())),
        Some(key) => PrivateKeyDer::from_pem_slice(key.plain().as_bytes())
            .map_err(|error| bad(key.damaged(error).to_string())),
        None if sections.is_empty() => Err(bad("there is no PEM text in it".to_owned())),
        None => Err(bad(SWAPPED_CERTIFICATE.to_owned())),
    }
}

impl Section<'_> {
    fn certificate(&self) -> Result<CertificateDer<'static>, PemError> {
        let certificate = CertificateDer::from_pem_slice(self.plain().as_bytes());
        let certificate = certificate.map_err(|error| self.damaged(error))?;
        check(&certificate).map_err(|reason| self.damaged(reason))?;
        Ok(certificate)
    }

    /// Returns the section in the form that a strict parser accepts.
    fn plain(&self) -> String {
        let label = self.label.trim_start_matches("X509 ");
        let body: String = self.body.split_whitespace().collect();
        format!("{BEGIN}{label}{DASHES}\n{body}\n{END}{label}{DASHES}\n")
    }

    fn is_encrypted(&self) -> bool {
        self.label.starts_with("ENCRYPTED") || self.body.contains("ENCRYPTED")
    }

    fn damaged(&self, reason: impl fmt::Display) -> PemError {
        PemError {
            line: self.line,
            reason: format!("the section that starts here is damaged ({reason})"),
        }
    }
}

/// Splits a text into its sections, which may start and end anywhere on a line.
fn sections(text: &str) -> Result<Vec<Section<'_>>, PemError> {
    let line = |rest: &str| text[..text.len() - rest.len()].matches('\n').count() + 1;
    let error = |rest: &str, reason: &str| PemError {
        line: line(rest),
        reason: reason.to_owned(),
    };
    let check_between = |between: &str, rest: &str| {
        let fragment = FRAGMENTS.iter().find_map(|fragment| between.find(fragment));
        fragment.map_or(Ok(()), |at| {
            Err(error(&rest[at..], "this BEGIN or END line is damaged"))
        })
    };
    let mut found = Vec::new();
    let mut rest = text;
    while let Some((between, after)) = rest.split_once(BEGIN) {
        check_between(between, rest)?;
        let section = after.split_once(DASHES).and_then(|(label, body)| {
            let (body, next) = body.split_once(&format!("{END}{label}{DASHES}"))?;
            (!body.contains(DASHES)).then_some((label, body, next))
        });
        let (label, body, next) =
            section.ok_or_else(|| error(after, "the section that starts here has no END line"))?;
        let line = line(after);
        found.push(Section { line, label, body });
        rest = next;
    }
    check_between(rest, rest)?;
    Ok(found)
}

/// Decodes a text in UTF-8 or UTF-16, and normalises its line endings.
fn text(bytes: &[u8]) -> String {
    let wide = |unit: fn([u8; 2]) -> u16| {
        let (pairs, _) = bytes.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => wide(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => wide(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Returns whether the bytes are DER, which starts with a sequence. Text may start with the same
/// byte, a `0`.
fn is_der(bytes: &[u8]) -> bool {
    let begin = BEGIN.as_bytes();
    bytes.first() == Some(&0x30) && !bytes.windows(begin.len()).any(|window| window == begin)
}

fn check(certificate: &CertificateDer<'_>) -> Result<(), String> {
    match x509_parser::parse_x509_certificate(certificate) {
        Ok(([], _)) => Ok(()),
        Ok(_) => Err("there are more bytes after the certificate".to_owned()),
        Err(error) => Err(format!("it is not a certificate: {error}")),
    }
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
/// Fragments of a damaged BEGIN or END line.
const FRAGMENTS: &[&str] = &["-BEGIN", "- BEGIN", "-END", "- END"];
const PRIVATE_KEY: &str = "PRIVATE KEY";
/// Sections that may appear next to certificates.
const IGNORED: &[&str] = &["KEY", "PARAMETERS", "REQUEST", "CRL"];
const SWAPPED_KEY: &str =
    "it contains a private key instead of a certificate: are the two files swapped?";
const SWAPPED_CERTIFICATE: &str =
    "it contains something other than a private key: are the two files swapped?";
const ENCRYPTED: &str =
    "it is encrypted, and there is no way to enter a password: decrypt it with `openssl pkey`";

#[cfg(test)]
mod tests;
