//! Repository locations and sources of credentials.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use super::NewDirectories;
use crate::error::Error;

/// Where a repository is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// In a directory.
    Directory(PathBuf),
    /// In S3-compatible storage.
    S3 {
        /// The S3 bucket.
        bucket: String,
        /// The prefix of all object names.
        prefix: String,
    },
}

/// Where the credentials for S3 come from.
#[derive(Debug, Clone, Default)]
pub enum Credentials {
    /// From the variables and profiles that AWS's tools read.
    #[default]
    Environment,
    /// From a file with such variables or profiles, which overrides the others.
    File(PathBuf),
    /// From the metadata service of the cloud, unless the environment has some.
    Instance,
}

impl Location {
    /// Creates the repository's directory, accessible only to its owner. Does nothing for S3.
    pub fn prepare(&self) -> Result<NewDirectories, Error> {
        let Self::Directory(path) = self else {
            return Ok(NewDirectories::default());
        };
        let made = super::directory::create(path);
        made.map_err(|error| {
            let advice = super::directory::advice(error.kind());
            Error::Storage(format!("{self} cannot be created: {error}{advice}"))
        })
    }
}

/// The error does not repeat the text, which may contain a password.
impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let is_name = |name: &str| {
            !name.is_empty()
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        };
        let location = match text.split_once("://").unwrap_or(("file", text)) {
            // Do not mistake the typo `s3:/bucket` for a local directory.
            ("file", path) => {
                (!path.is_empty() && !path.starts_with("s3:")).then(|| Self::Directory(path.into()))
            }
            ("s3", rest) if !rest.contains(['@', '?']) => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                is_name(bucket).then(|| Self::S3 {
                    bucket: bucket.to_owned(),
                    prefix: prefix.trim_matches('/').to_owned(),
                })
            }
            _ => None,
        };
        location.ok_or_else(|| Error::Refused(BAD_LOCATION.to_owned()))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

const BAD_LOCATION: &str = "a repository is a directory or s3://BUCKET/PREFIX, without \
                            credentials; nothing was done: credentials come from the environment \
                            or from --credentials";
