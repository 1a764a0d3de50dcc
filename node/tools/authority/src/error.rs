//! The errors of the certificate authority.

use std::path::PathBuf;

use thiserror::Error;

use transport::IdentityError;

/// Why a certificate could not be created.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AuthorityError {
    /// The operating system provided no random numbers.
    #[error(
        "the operating system could not provide random numbers ({reason}); nothing was created: \
         try again"
    )]
    NoRandomness {
        /// The error of the operating system.
        reason: String,
    },
    /// A key or a signature could not be created.
    #[error("the certificate could not be signed ({reason}); nothing was created")]
    Signing {
        /// The cause.
        reason: String,
    },
    /// The name cannot be used in a certificate.
    #[error(
        "{name:?} cannot be used in a certificate; nothing was created: use 1 to 64 letters, \
         digits, '.', '_' and '-'"
    )]
    BadName {
        /// The role and the name.
        name: String,
    },
    /// The files of the authority cannot be used.
    #[error(
        "the authority's certificate or key cannot be used ({reason}); nothing was created: pass \
         the directory that `starling cert ca` created"
    )]
    Unusable {
        /// The cause.
        reason: String,
    },
    /// A file could not be read.
    #[error(
        "{path} could not be read ({reason}); nothing was created: check the path and its \
         permissions"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        reason: String,
    },
    /// A file could not be written.
    #[error("{reason}; earlier files are complete: check the directory, then repeat the command")]
    Unwritable {
        /// The error, which contains the path.
        reason: String,
    },
    /// Renewing the certificate would replace more than a certificate of a node or client.
    #[error("{path} {reason}; nothing was changed: {next}")]
    NotRenewable {
        /// The file.
        path: PathBuf,
        /// What it contains.
        reason: &'static str,
        /// What to do instead.
        next: &'static str,
    },
    /// The file exists already.
    #[error(
        "{path} already exists, and was not changed: to renew its certificate, use --renew; \
         otherwise choose another directory or name, or move the file away (a lost key cannot be \
         restored)"
    )]
    Exists {
        /// The file.
        path: PathBuf,
    },
}

impl From<IdentityError> for AuthorityError {
    fn from(error: IdentityError) -> Self {
        match error {
            IdentityError::Unreadable { path, reason } => Self::Unreadable { path, reason },
            error => Self::Unusable {
                reason: error.to_string(),
            },
        }
    }
}

impl From<rcgen::Error> for AuthorityError {
    fn from(error: rcgen::Error) -> Self {
        Self::Signing {
            reason: error.to_string(),
        }
    }
}
