//! The options that name a repository, and a backup in it.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use rustix::process::geteuid;

use crate::exit::UsageError;
use backup::{BackupId, Credentials, EncryptionKey, Location, Manifest, Repository};
use views::clock::wall;

/// The options that name a repository.
#[derive(Debug, Clone, Args)]
pub struct RepositoryOptions {
    /// A directory, or `s3://BUCKET/PREFIX`.
    ///
    /// For S3, the variables and `~/.aws` profiles of the AWS tools apply: keys, a session token or
    /// a web identity, `AWS_REGION`, `AWS_PROFILE`, `AWS_ENDPOINT_URL` and `AWS_CA_BUNDLE`. For
    /// storage that refuses checksums, set `AWS_REQUEST_CHECKSUM_CALCULATION=when_required`.
    ///
    /// Profiles with single sign-on, a credential process or a source profile are refused. For
    /// FIPS, dual-stack and accelerated endpoints, set the endpoint's URL. Requests are retried for
    /// 70 seconds, so a wrong endpoint takes that long to fail.
    // A text, because clap would repeat a refused value, with the password in it.
    #[arg(value_name = "REPOSITORY")]
    repository: String,
    /// Encrypt and decrypt with the secret in this file, which needs at least 32 bytes.
    #[arg(long, value_name = "FILE", env = "STARLING_BACKUP_KEY_FILE")]
    key_file: Option<PathBuf>,
    /// Read `AWS_ACCESS_KEY_ID=...` and the other settings for S3 from this file first. It may
    /// also have profiles.
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// Ask the metadata service of the cloud for the credentials of this machine or pod.
    #[arg(long, conflicts_with = "credentials")]
    instance_credentials: bool,
}

impl RepositoryOptions {
    pub(super) fn is_encrypted(&self) -> bool {
        self.key_file.is_some()
    }

    /// Refuses a directory of another user, whose backups and prunes would fail on our files.
    pub(super) fn refuse_foreign_directory(&self) -> anyhow::Result<()> {
        let Location::Directory(path) = self.location()? else {
            return Ok(());
        };
        // A shared file system may give new files to another user than the one who creates them.
        let own = tempfile::tempfile_in(&path).and_then(|probe| probe.metadata());
        let own = own.map_or_else(|_| geteuid().as_raw(), |probe| probe.uid());
        let owner_of = |path: &Path| Some(std::fs::metadata(path).ok()?.uid());
        // The top of a mounted volume belongs to root, even if another user writes there.
        let of_top = owner_of(&path).filter(|&owner| owner != 0);
        let mut owners = of_top.into_iter().chain(owner_of(&path.join("backups")));
        let Some(owner) = owners.find(|&owner| owner != own) else {
            return Ok(());
        };
        bail!(
            "{} belongs to another user, whose backups and prunes would fail on your files; \
             nothing was done: run this command as that user, with `sudo -u '#{owner}'`, or start \
             the timer's job with `sudo systemctl start starling-backup`. To take the directory \
             over, use `chown -R`",
            path.display()
        )
    }

    pub(super) fn location(&self) -> Result<Location, UsageError> {
        let location = self.repository.parse::<Location>();
        location.map_err(|error| UsageError(error.to_string()))
    }

    pub(super) async fn open(&self) -> anyhow::Result<Repository> {
        let location = self.location()?;
        let key = self
            .key_file
            .as_deref()
            .map(EncryptionKey::read)
            .transpose()?;
        let credentials = match &self.credentials {
            Some(file) => Credentials::File(file.clone()),
            None if self.instance_credentials => Credentials::Instance,
            None => Credentials::Environment,
        };
        Ok(Repository::open(&location, &credentials, key).await?)
    }
}

/// Returns how long ago the newest complete backup of a repository began, if it has one.
/// Credentials come from the environment.
pub async fn newest_age(repository: &str) -> anyhow::Result<Option<Duration>> {
    let options = RepositoryOptions {
        repository: repository.to_owned(),
        key_file: std::env::var_os("STARLING_BACKUP_KEY_FILE").map(PathBuf::from),
        credentials: None,
        instance_credentials: false,
    };
    age_of_newest(&options.open().await?).await
}

pub(super) async fn age_of_newest(repository: &Repository) -> anyhow::Result<Option<Duration>> {
    let now_ms = u64::try_from(wall().as_millis())?;
    Ok(repository
        .newest_age_ms(now_ms)
        .await?
        .map(Duration::from_millis))
}

/// Returns the manifest of the backup with this name, or says which there are.
pub(super) async fn named(repository: &Repository, id: BackupId) -> anyhow::Result<Manifest> {
    match repository.backup(id).await {
        Err(backup::Error::Missing(_)) => {
            bail!(
                "there is no backup {id}; nothing was done: `starling backup list` shows them all"
            )
        }
        found => Ok(found?),
    }
}
