//! Stores certificates and keys as files: `NAME.pem` for everyone, `NAME.key` for the owner only.
//!
//! No key is ever overwritten, because a lost key cannot be restored.

use std::path::{Path, PathBuf};
use std::{fs, io};

use rcgen::KeyPair;

use super::{Authority, AuthorityError, Issued, Validity, new_key};
use atomic_file::{FileAccess, replace_file};
use transport::{Identity, IdentityError, Pem, Principal};

/// File name of an authority's certificate.
pub const CA_CERTIFICATE: &str = "ca.pem";
/// File name of an authority's private key.
pub const CA_KEY: &str = "ca.key";

/// The files of a certificate and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate.
    pub certificate: PathBuf,
    /// The private key.
    pub private_key: PathBuf,
}

impl CertificateFiles {
    /// Returns the paths `NAME.pem` and `NAME.key` in a directory.
    pub fn named(directory: &Path, name: &str) -> Self {
        let file = |extension| directory.join(format!("{name}.{extension}"));
        Self {
            certificate: file("pem"),
            private_key: file("key"),
        }
    }

    fn of_authority(directory: &Path) -> Self {
        Self {
            certificate: directory.join(CA_CERTIFICATE),
            private_key: directory.join(CA_KEY),
        }
    }

    /// Reads the identity in the certificate.
    pub fn principal(&self) -> Result<Principal, IdentityError> {
        let identity = Identity::from_files(&self.certificate, &self.private_key)?;
        Ok(identity.principal().clone())
    }

    fn write(&self, certificate: &str, private_key: &str) -> Result<(), AuthorityError> {
        refuse_existing(&self.certificate)?;
        refuse_existing(&self.private_key)?;
        self.replace(certificate, private_key)
    }

    /// Writes the files in place of those that exist.
    fn replace(&self, certificate: &str, private_key: &str) -> Result<(), AuthorityError> {
        if let Some(directory) = self.certificate.parent() {
            fs::create_dir_all(directory).map_err(unwritable)?;
        }
        replace_file(&self.private_key, private_key.as_bytes(), FileAccess::Owner)
            .map_err(unwritable)?;
        self.replace_certificate(certificate)
    }

    fn replace_certificate(&self, certificate: &str) -> Result<(), AuthorityError> {
        let text = certificate.as_bytes();
        replace_file(&self.certificate, text, FileAccess::Everyone).map_err(unwritable)
    }
}

fn refuse_existing(path: &Path) -> Result<(), AuthorityError> {
    match fs::symlink_metadata(path) {
        Ok(_) => Err(AuthorityError::Exists {
            path: path.to_owned(),
        }),
        Err(_missing) => Ok(()),
    }
}

fn unwritable(error: impl std::error::Error) -> AuthorityError {
    AuthorityError::Unwritable {
        reason: error.to_string(),
    }
}

impl Authority {
    /// Loads an authority that [`Authority::save`] has written.
    pub fn load(directory: &Path) -> Result<Self, AuthorityError> {
        let file = |name: &str| Pem::File(directory.join(name));
        Self::read(&file(CA_CERTIFICATE), &file(CA_KEY))
    }

    /// Writes [`CA_CERTIFICATE`] and [`CA_KEY`] to a directory, which is created if it does not
    /// exist.
    ///
    /// # Errors
    /// If one of the files exists already, or cannot be written.
    pub fn save(&self, directory: &Path) -> Result<CertificateFiles, AuthorityError> {
        let files = CertificateFiles::of_authority(directory);
        files.write(self.certificate(), &self.private_key())?;
        Ok(files)
    }

    /// Replaces the authority in a directory with one that has a new key for the same cluster. The
    /// earlier certificate stays in the file, and the earlier key, unless it is lost, as
    /// `ca-old.key`.
    pub fn renew_in(
        directory: &Path,
        validity: Validity,
    ) -> Result<CertificateFiles, AuthorityError> {
        let files = CertificateFiles::of_authority(directory);
        let renewed = Self::succeeding(&Pem::File(files.certificate.clone()), validity)?;
        let old = directory.join(OLD_CA_KEY);
        refuse_existing(&old)?;
        // The copy is on the disk before the key is replaced, so a power failure loses no key.
        match fs::read(&files.private_key) {
            Ok(key) => replace_file(&old, &key, FileAccess::Owner).map_err(unwritable)?,
            Err(lost) if lost.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(unwritable(error)),
        }
        files.replace(renewed.certificate(), &renewed.private_key())?;
        Ok(files)
    }

    /// Replaces the certificate `NAME.pem` with one for the same identity and the same key. If
    /// there is no `NAME.key`, it creates a new key.
    pub fn renew_certificate(
        &self,
        directory: &Path,
        name: &str,
        validity: Validity,
    ) -> Result<(Issued, CertificateFiles), AuthorityError> {
        let files = CertificateFiles::named(directory, name);
        self.refuse_lossy_renewal(&files.certificate)?;
        let earlier = Pem::File(files.certificate.clone()).certificates()?;
        let earlier = earlier.first().ok_or(IdentityError::NoCertificate)?;
        let Principal { cluster, role } = Principal::from_certificate(earlier)?;
        if cluster != self.cluster() {
            let reason = format!(
                "{} belongs to another cluster, {cluster}",
                files.certificate.display()
            );
            return Err(AuthorityError::Unusable { reason });
        }
        if fs::symlink_metadata(&files.private_key).is_ok() {
            let key = Pem::File(files.private_key.clone()).private_key()?;
            let issued = self.issue(role, &KeyPair::try_from(&key)?, validity)?;
            files.replace_certificate(&issued.certificate)?;
            return Ok((issued, files));
        }
        let issued = self.issue(role, &new_key()?, validity)?;
        files.replace(&issued.certificate, &issued.private_key)?;
        Ok((issued, files))
    }

    /// Refuses to replace a file that holds the authority's certificate or a key.
    fn refuse_lossy_renewal(&self, path: &Path) -> Result<(), AuthorityError> {
        let file = Pem::File(path.to_owned());
        let refuse = |reason, next| {
            let path = path.to_owned();
            Err(AuthorityError::NotRenewable { path, reason, next })
        };
        let authorities = Pem::Text(self.certificate().into()).certificates()?;
        let found = file.certificates()?;
        if found.first().is_some_and(|own| authorities.contains(own)) {
            let next = "`starling cert ca --renew` replaces the authority";
            return refuse("is the authority's certificate", next);
        }
        if file.text()?.contains("PRIVATE KEY-----") {
            let next = "move the key to a file of the same name that ends in .key";
            return refuse("also contains a private key, which would be lost", next);
        }
        Ok(())
    }
}

const OLD_CA_KEY: &str = "ca-old.key";

impl Issued {
    /// Writes `NAME.pem` and `NAME.key` to a directory, which is created if it does not exist.
    ///
    /// # Errors
    /// If one of the files exists already, or cannot be written.
    pub fn save(&self, directory: &Path, name: &str) -> Result<CertificateFiles, AuthorityError> {
        let files = CertificateFiles::named(directory, name);
        files.write(&self.certificate, &self.private_key)?;
        Ok(files)
    }
}
