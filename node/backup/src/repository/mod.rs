//! A repository of backups in a directory or in S3.
//!
//! ```text
//!   backups/ID        the manifest of a backup, which exists once this does
//!   running/ID        the manifest of a run so far; prune keeps what it names
//!   data/ID/RANDOM    a chunk that this run wrote; it never changes
//! ```

mod location;
mod manifest;
mod seal;

use std::collections::BTreeMap;

use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt};

use crate::error::Error;
use location::Storage;
pub use location::{Credentials, Location};
pub use manifest::{BackupId, Manifest};
pub(crate) use manifest::{Chunk, Layer, Partition};
pub use seal::EncryptionKey;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) use seal::decompress;

/// An open repository.
#[derive(Debug)]
pub struct Repository {
    name: String,
    storage: Storage,
    key: Option<EncryptionKey>,
}

/// Whether a manifest is that of a backup, or of a run so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Folder {
    Backups,
    Running,
}

/// The sizes of all chunks, by their names.
#[derive(Debug)]
pub(crate) struct Inventory(pub(crate) BTreeMap<String, u64>);

impl Folder {
    pub(crate) fn name_of(self, id: BackupId) -> String {
        format!("{}/{id}", self.name())
    }

    fn name(self) -> &'static str {
        match self {
            Self::Backups => "backups",
            Self::Running => "running",
        }
    }
}

impl Inventory {
    /// Removes the chunks that a manifest names.
    pub(crate) fn remove(&mut self, manifest: &Manifest) {
        for chunk in manifest.chunks() {
            self.0.remove(&chunk.name);
        }
    }

    /// Checks that a chunk exists with its size.
    pub(crate) fn check(&self, chunk: &Chunk) -> Result<(), Error> {
        match self.0.get(&chunk.name) {
            Some(&bytes) if bytes == chunk.bytes => Ok(()),
            Some(_) => Err(Error::Damaged(chunk.name.clone())),
            None => Err(Error::Missing(chunk.name.clone())),
        }
    }
}

impl Repository {
    /// Opens a repository. With a key, all its objects are encrypted.
    ///
    /// # Errors
    /// If there is no such directory, or the settings for S3 are incomplete.
    pub fn open(
        location: &Location,
        credentials: &Credentials,
        key: Option<EncryptionKey>,
    ) -> Result<Self, Error> {
        Ok(Self {
            name: location.to_string(),
            storage: location.open(credentials)?,
            key,
        })
    }

    #[cfg(any(test, feature = "fuzz"))]
    pub(crate) fn in_memory() -> Self {
        let objects = Box::new(object_store::memory::InMemory::new());
        Self {
            name: String::new(),
            storage: Storage {
                objects,
                secrets: Vec::new(),
            },
            key: None,
        }
    }

    /// Returns the names of all backups, the oldest one first.
    ///
    /// # Errors
    /// If the repository cannot be read.
    pub async fn backups(&self) -> Result<Vec<BackupId>, Error> {
        Ok(self.manifests(Folder::Backups).await?.into_keys().collect())
    }

    /// Returns the manifest of a backup.
    ///
    /// # Errors
    /// If it is missing or damaged, or needs another key.
    pub async fn backup(&self, id: BackupId) -> Result<Manifest, Error> {
        self.manifest(Folder::Backups, id).await
    }

    /// Returns the last backup that ended by a time, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// If there is none, or a manifest cannot be read.
    pub async fn backup_before(&self, time_ms: u64) -> Result<Manifest, Error> {
        let all = self.backups().await?;
        for &id in all.iter().rev().filter(|id| id.0 <= time_ms) {
            let manifest = self.backup(id).await?;
            if manifest.ended_ms <= time_ms {
                return Ok(manifest);
            }
        }
        Err(all.first().map_or_else(
            || self.empty(),
            |oldest| {
                Error::Refused(format!(
                    "no backup had ended by that time; nothing was done: the oldest one is {oldest}"
                ))
            },
        ))
    }

    pub(crate) fn empty(&self) -> Error {
        Error::Refused(format!(
            "{} has no finished backup; nothing was done: check its name",
            self.name
        ))
    }

    /// Returns when each manifest was last written, in milliseconds since the Unix epoch.
    pub(crate) async fn manifests(&self, folder: Folder) -> Result<BTreeMap<BackupId, u64>, Error> {
        let all = self
            .list(folder.name())
            .await?
            .into_iter()
            .filter_map(|object| {
                let id = object.location.filename()?.parse().ok()?;
                let written_ms =
                    u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
                (folder.name_of(id) == object.location.as_ref()).then_some((id, written_ms))
            });
        Ok(all.collect())
    }

    pub(crate) async fn manifest(&self, folder: Folder, id: BackupId) -> Result<Manifest, Error> {
        let name = folder.name_of(id);
        let manifest = rmp_serde::from_slice(&self.get(&name).await?);
        manifest.ok().ok_or(Error::Damaged(name))
    }

    pub(crate) async fn put_manifest(
        &self,
        folder: Folder,
        manifest: &Manifest,
    ) -> Result<(), Error> {
        let bytes = rmp_serde::to_vec_named(manifest).map_err(|error| self.failed(&error))?;
        self.put(&folder.name_of(manifest.id), &bytes)
            .await
            .map(drop)
    }

    /// Returns all chunks. Other objects beside them are none of its business.
    pub(crate) async fn inventory(&self) -> Result<Inventory, Error> {
        let all = self
            .list("data")
            .await?
            .into_iter()
            .map(|it| (it.location.to_string(), it.size));
        Ok(Inventory(
            all.filter(|(name, _)| run_of(name).is_some()).collect(),
        ))
    }

    /// Writes a new chunk. Returns its name and its size.
    pub(crate) async fn put_chunk(
        &self,
        run: BackupId,
        entries: &[u8],
    ) -> Result<(String, u64), Error> {
        let name = format!(
            "data/{run}/{:016x}",
            getrandom::u64().map_err(|error| self.failed(&error))?
        );
        self.put(&name, entries).await.map(|bytes| (name, bytes))
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Vec<u8>, Error> {
        let found = match self.storage.objects.get(&Path::from(name)).await {
            Err(object_store::Error::NotFound { .. }) => {
                return Err(Error::Missing(name.to_owned()));
            }
            found => found.map_err(|error| self.failed(&error))?,
        };
        if found.meta.size > seal::MAX_BYTES as u64 {
            return Err(Error::Damaged(name.to_owned()));
        }
        let object = found.bytes().await.map_err(|error| self.failed(&error))?;
        seal::open(name, &object, self.key.as_ref())
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), Error> {
        match self.storage.objects.delete(&Path::from(name)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(&error)),
        }
    }

    pub(crate) async fn put(&self, name: &str, plain: &[u8]) -> Result<u64, Error> {
        let object = seal::seal(name, plain, self.key.as_ref())?;
        let bytes = object.len() as u64;
        let put = self
            .storage
            .objects
            .put(&Path::from(name), object.into())
            .await;
        put.map(|_| bytes).map_err(|error| self.failed(&error))
    }

    async fn list(&self, folder: &str) -> Result<Vec<ObjectMeta>, Error> {
        let listed = self.storage.objects.list(Some(&Path::from(folder)));
        listed
            .try_collect()
            .await
            .map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &dyn std::fmt::Display) -> Error {
        let mut text = error.to_string();
        // The answer to a wrong signature repeats the request, with its key and token.
        let element = |name| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
        if let Some((code, message)) = element("Code").zip(element("Message")) {
            text = format!("{message} ({code})");
        }
        for secret in &self.storage.secrets {
            text = text.replace(secret, "(hidden)");
        }
        Error::Storage(format!("repository {} cannot be used: {text}", self.name))
    }
}

/// Returns the run that wrote a chunk.
pub(crate) fn run_of(chunk: &str) -> Option<BackupId> {
    let (run, random) = chunk.strip_prefix("data/")?.split_once('/')?;
    u64::from_str_radix(random, 16).ok()?;
    run.parse().ok()
}
