//! A repository of backups in a directory or in S3.
//!
//! ```text
//!   backups/ID        the manifest of a backup, which exists once this does
//!   running/ID        the manifest of a run so far; prune keeps what it names
//!   running/restore-HASH-ID   a pin: a restore needs this backup, so prune keeps it
//!   data/ID/RANDOM    a chunk that this run wrote; it never changes
//! ```
//!
//! A manifest is a MessagePack map with the fields of [`Manifest`]. A chunk is about 2 MiB of
//! MessagePack entries, sorted by position. Each entry is a [`starling::wire::BackupEntry`]:
//!
//! ```text
//!   [position, bucket id, [partition key, sort key], change]
//! ```
//!
//! The module `layers` says how entries override each other, and `seal` has the envelope of every
//! object. Every later version restores format 1.

mod aws_settings;
mod directory;
mod history;
mod location;
mod manifest;
mod pins;
mod s3;
mod seal;
mod storage;

use std::collections::BTreeMap;

use object_store::local::LocalFileSystem;

use crate::error::Error;
pub use directory::NewDirectories;
pub(crate) use history::Summary;
pub use location::{Credentials, Location};
pub use manifest::{BackupId, Manifest, list_buckets};
pub(crate) use manifest::{Chunk, Layer, Partition, Volume};
pub use seal::EncryptionKey;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) use seal::decompress;
use storage::Storage;

/// An open repository.
#[derive(Debug)]
pub struct Repository {
    storage: Storage,
    key: Option<EncryptionKey>,
}

/// The folder of a manifest, which distinguishes finished backups from runs in progress.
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
    pub async fn open(
        location: &Location,
        credentials: &Credentials,
        key: Option<EncryptionKey>,
    ) -> Result<Self, Error> {
        let name = location.to_string();
        let storage = match location {
            Location::S3 { bucket, prefix } => {
                s3::open(&name, (bucket, prefix), credentials).await?
            }
            Location::Directory(path) => {
                let files = LocalFileSystem::new_with_prefix(path).ok();
                let files = files.filter(|_| path.is_dir()).ok_or_else(|| {
                    Error::Storage(format!(
                        "there is no directory {name}; nothing was done: check the path"
                    ))
                })?;
                let mut storage = Storage::new(name, files.with_fsync(true));
                storage.directory = Some(path.clone());
                storage
            }
        };
        Ok(Self { storage, key })
    }

    #[cfg(any(test, feature = "fuzz"))]
    pub(crate) fn of(objects: impl object_store::ObjectStore) -> Self {
        Self {
            storage: Storage::new(String::new(), objects),
            key: None,
        }
    }

    /// Returns the manifest of a backup.
    pub async fn backup(&self, id: BackupId) -> Result<Manifest, Error> {
        self.manifest(Folder::Backups, id).await
    }

    pub(crate) fn empty(&self) -> Error {
        Error::Refused(format!(
            "{} has no finished backup; nothing was done: check its name",
            self.storage.name
        ))
    }

    /// Returns when each manifest was last written, in milliseconds since the Unix epoch.
    pub(crate) async fn manifests(&self, folder: Folder) -> Result<BTreeMap<BackupId, u64>, Error> {
        let all = self.storage.list(folder.name()).await?.into_iter();
        let all = all.filter_map(|(name, object)| {
            let id = object.location.filename()?.parse().ok()?;
            let written_ms = u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
            (folder.name_of(id) == name).then_some((id, written_ms))
        });
        Ok(all.collect())
    }

    pub(crate) async fn manifest(&self, folder: Folder, id: BackupId) -> Result<Manifest, Error> {
        let name = folder.name_of(id);
        let manifest = rmp_serde::from_slice::<Manifest>(&self.get(&name).await?).ok();
        manifest
            .filter(|manifest| manifest.id == id)
            .map(Manifest::of_stored)
            .ok_or(Error::Damaged(name))
    }

    pub(crate) async fn put_manifest(
        &self,
        folder: Folder,
        manifest: &Manifest,
    ) -> Result<(), Error> {
        let bytes =
            rmp_serde::to_vec_named(manifest).map_err(|error| self.storage.failed(&error))?;
        self.put(&folder.name_of(manifest.id), &bytes)
            .await
            .map(drop)
    }

    /// Lists all chunks, ignoring unrelated objects under `data/`.
    pub(crate) async fn inventory(&self) -> Result<Inventory, Error> {
        let all = self.storage.list("data").await?.into_iter();
        let all = all.filter(|(name, _)| run_of(name).is_some());
        Ok(Inventory(
            all.map(|(name, object)| (name, object.size)).collect(),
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
            getrandom::u64().map_err(|error| self.storage.failed(&error))?
        );
        self.put(&name, entries).await.map(|bytes| (name, bytes))
    }

    /// Reads and unseals an object. Retries once before reporting the object as missing or damaged.
    pub(crate) async fn get(&self, name: &str) -> Result<Vec<u8>, Error> {
        let get = async || seal::open(name, &self.storage.get(name).await?, self.key.as_ref());
        match get().await {
            Err(error) if error.is_damage() => get().await,
            found => found,
        }
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), Error> {
        self.storage.delete(name).await
    }

    pub(crate) async fn put(&self, name: &str, plain: &[u8]) -> Result<u64, Error> {
        let object = seal::seal(name, plain, self.key.as_ref())?;
        let bytes = object.len() as u64;
        self.storage.put(name, object).await.map(|()| bytes)
    }

    /// Removes the temporary files and empty directories of ended runs. Does nothing for S3.
    pub(crate) fn tidy(&self, is_over: impl Fn(BackupId) -> bool) {
        if let Some(root) = &self.storage.directory {
            directory::tidy(root, is_over);
        }
    }
}

/// Returns the run that wrote a chunk.
pub(crate) fn run_of(chunk: &str) -> Option<BackupId> {
    let (run, random) = chunk.strip_prefix("data/")?.split_once('/')?;
    u64::from_str_radix(random, 16).ok()?;
    run.parse().ok()
}
