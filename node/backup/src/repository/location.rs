//! Where a repository is, and the credentials for it.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::Read;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;
use std::{env, fmt};

use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};

use crate::error::Error;

/// Where a repository is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// In a directory.
    Directory(PathBuf),
    /// In S3-compatible storage.
    S3 {
        /// The bucket there.
        bucket: String,
        /// The beginning of the names of all objects.
        prefix: String,
    },
}

/// Where the credentials for S3 come from.
#[derive(Debug, Clone, Default)]
pub enum Credentials {
    /// From `AWS_ACCESS_KEY_ID` and its companions.
    #[default]
    Environment,
    /// From lines `NAME=VALUE` with the same names, which override the environment.
    File(PathBuf),
    /// From the metadata service of the cloud, unless the environment has some.
    Instance,
}

/// An object store, and the texts that no message about it may show.
pub(super) struct Storage {
    pub(super) objects: Box<dyn ObjectStore>,
    pub(super) secrets: Vec<String>,
}

impl Location {
    /// Creates the directory, if it is one, for its owner alone.
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn prepare(&self) -> Result<(), Error> {
        let Self::Directory(path) = self else {
            return Ok(());
        };
        let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
        made.map_err(|error| Error::Storage(format!("{self} cannot be created: {error}")))
    }

    pub(super) fn open(&self, credentials: &Credentials) -> Result<Storage, Error> {
        match self {
            Self::S3 { bucket, prefix } => open_s3(bucket, prefix, credentials),
            Self::Directory(path) => {
                let files = LocalFileSystem::new_with_prefix(path)
                    .ok()
                    .filter(|_| path.is_dir());
                let files = files.ok_or_else(|| {
                    Error::Storage(format!(
                        "there is no directory {self}; nothing was done: check the path"
                    ))
                })?;
                Ok(Storage {
                    objects: Box::new(files.with_fsync(true)),
                    secrets: Vec::new(),
                })
            }
        }
    }
}

fn open_s3(bucket: &str, prefix: &str, credentials: &Credentials) -> Result<Storage, Error> {
    let mut settings: BTreeMap<_, _> = SETTINGS
        .iter()
        .filter_map(|&name| Some((name, env::var(name).ok()?)))
        .collect();
    if let Credentials::File(file) = credentials {
        settings.extend(read_settings(file)?);
    }
    settings.retain(|_, value| !value.is_empty());
    let endpoint = settings.get("AWS_ENDPOINT_URL");
    let is_visible = |text: &String| text.bytes().all(|byte| byte.is_ascii_graphic());
    let is_url = |url: &String| {
        (url.starts_with("http://") || url.starts_with("https://")) && !url.contains('@')
    };
    if !settings.values().all(is_visible) || !endpoint.is_none_or(is_url) {
        return Err(Error::Refused(BAD_SETTING.to_owned()));
    }
    let builder = match credentials {
        Credentials::Instance => AmazonS3Builder::from_env(),
        // Without keys, the library would ask the metadata service.
        _ if SETTINGS[..2].iter().all(|name| settings.contains_key(name)) => AmazonS3Builder::new(),
        _ => return Err(Error::Refused(NO_KEYS.to_owned())),
    };
    let retries = RetryConfig {
        max_retries: 6,
        retry_timeout: Duration::from_secs(60),
        ..RetryConfig::default()
    };
    let mut builder = builder
        .with_bucket_name(bucket)
        .with_retry(retries)
        .with_allow_http(endpoint.is_some_and(|url| url.starts_with("http://")));
    for (name, value) in &settings {
        if let Ok(key) = name.to_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    let store = builder
        .build()
        .map_err(|error| Error::Refused(error.to_string()))?;
    Ok(Storage {
        objects: Box::new(PrefixStore::new(store, prefix)),
        secrets: SETTINGS[..3]
            .iter()
            .filter_map(|name| settings.remove(name))
            .collect(),
    })
}

/// Reads the format of systemd's `EnvironmentFile`. That of `~/.aws/credentials` fits too, as long
/// as it has one profile.
fn read_settings(file: &Path) -> Result<BTreeMap<&'static str, String>, Error> {
    let mut settings = BTreeMap::new();
    let text = String::from_utf8_lossy(&read_secret(file)?).into_owned();
    for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
        let name = name.trim().trim_start_matches("export ");
        let known = SETTINGS.iter().find(|it| it.eq_ignore_ascii_case(name));
        let value = value.trim().trim_matches(['"', '\'']).to_owned();
        if let Some(name) = known.filter(|name| settings.insert(**name, value).is_some()) {
            return Err(Error::Refused(format!(
                "{} sets {name} twice; nothing was done: keep one profile in it",
                file.display()
            )));
        }
    }
    Ok(settings)
}

pub(super) fn read_secret(file: &Path) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|it| it.take(MAX_SECRET).read_to_end(&mut bytes));
    read.map_err(|error| {
        Error::Storage(format!(
            "{} cannot be read; nothing was done: {error}",
            file.display()
        ))
    })?;
    Ok(bytes)
}

/// The error does not repeat the text, which may contain a password.
impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let is_name = |name: &str| {
            !name.is_empty()
                && name
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || b".-_".contains(&it))
        };
        let location = match text.split_once("://").unwrap_or(("file", text)) {
            // One slash too few must not fill a local directory.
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

impl fmt::Debug for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Storage")
    }
}

/// The first two are needed, and the first three are secret.
const SETTINGS: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_REGION",
    "AWS_ENDPOINT_URL",
];
const MAX_SECRET: u64 = 64 << 10;
const BAD_LOCATION: &str = "a repository is a directory or s3://BUCKET/PREFIX, without \
                            credentials; nothing was done: those come from the environment or \
                            from --credentials";
const BAD_SETTING: &str = "a setting for S3 has spaces or control characters, or \
                           AWS_ENDPOINT_URL is not like https://HOST:PORT; nothing was done: \
                           correct it";
const NO_KEYS: &str = "there are no credentials for S3; nothing was done: set AWS_ACCESS_KEY_ID \
 and AWS_SECRET_ACCESS_KEY, or pass --credentials FILE or --instance-credentials";
