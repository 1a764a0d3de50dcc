//! Wraps an object store so that a single failed, truncated or stale response does no harm.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use std::{fmt, io, iter};

use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutPayload};

use super::directory;
use super::seal::MAX_BYTES;
use crate::error::Error;
use ring::mutant;

/// The objects of a repository.
pub(super) struct Storage {
    pub(super) name: String,
    objects: Box<dyn ObjectStore>,
    /// Credentials to redact from error messages.
    pub(super) secrets: Vec<String>,
    /// The root directory of a local repository.
    pub(super) directory: Option<PathBuf>,
    /// How many of the [`TIMEOUTS`] have proved too short.
    slowness: AtomicUsize,
}

impl Storage {
    pub(super) fn new(name: String, objects: impl ObjectStore) -> Self {
        Self {
            name,
            objects: Box::new(objects),
            secrets: Vec::new(),
            directory: None,
            slowness: AtomicUsize::new(0),
        }
    }

    /// Returns the objects in a folder by their names, and perhaps some that were just deleted.
    ///
    /// Returns the union of two listings, because a listing can silently omit an object, such as a
    /// file whose `stat` failed.
    pub(super) async fn list(&self, folder: &str) -> Result<BTreeMap<String, ObjectMeta>, Error> {
        let folder = Path::from(folder);
        let mut all = BTreeMap::new();
        for _ in 0..2 {
            let list = || self.objects.list(Some(&folder)).try_collect::<Vec<_>>();
            let listed = self.call(list).await?.into_iter().flatten();
            all.extend(listed.map(|object| (object.location.to_string(), object)));
            mutant!(OneListingTrusted => break);
        }
        Ok(all)
    }

    pub(super) async fn get(&self, name: &str) -> Result<Vec<u8>, Error> {
        let path = Path::from(name);
        let get = async || {
            let found = self.objects.get(&path).await?;
            let fits = found.meta.size <= MAX_BYTES as u64;
            Ok(if fits {
                found.bytes().await?.into()
            } else {
                Vec::new()
            })
        };
        let found = self.call(get).await?;
        found.ok_or_else(|| Error::Missing(name.to_owned()))
    }

    pub(super) async fn put(&self, name: &str, object: Vec<u8>) -> Result<(), Error> {
        let path = Path::from(name);
        let object = PutPayload::from(object);
        let put = self
            .call(|| self.objects.put(&path, object.clone()))
            .await?;
        let absent = || self.failed(&io::Error::other("its bucket or directory does not exist"));
        put.map(drop).ok_or_else(absent)
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), Error> {
        let path = Path::from(name);
        self.call(|| self.objects.delete(&path)).await.map(drop)
    }

    /// Makes a call. `None` if there is no such object.
    ///
    /// A slow connection looks the same as a broken connection. So a call that times out is retried
    /// with a longer timeout, which later calls also use.
    async fn call<T, F>(&self, call: impl Fn() -> F) -> Result<Option<T>, Error>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        for (at, timeout) in TIMEOUTS
            .into_iter()
            .enumerate()
            .skip(self.slowness.load(Relaxed))
        {
            self.slowness.fetch_max(at, Relaxed);
            match tokio::time::timeout(timeout, call()).await {
                Ok(Ok(result)) => return Ok(Some(result)),
                Ok(Err(object_store::Error::NotFound { .. })) => return Ok(None),
                Ok(Err(error)) => return Err(self.failed(&error)),
                Err(_) => {}
            }
        }
        Err(self.failed(&io::Error::other(
            "a request has not ended within 20 minutes",
        )))
    }

    /// Converts a storage error, including its causes and redacting secrets.
    pub(super) fn failed(&self, error: &(dyn std::error::Error + 'static)) -> Error {
        let causes = iter::successors(Some(error), |cause| cause.source());
        let mut text = error.to_string();
        for cause in causes.clone().map(ToString::to_string) {
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        text = text.replace("Generic LocalFileSystem error: ", "");
        // Keep only the code and message: S3's response to a bad signature echoes the request,
        // including key and token.
        let element = |name| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
        if let Some((code, message)) = element("Code").zip(element("Message")) {
            text = format!("{message} ({code})");
        }
        for secret in &self.secrets {
            text = text.replace(secret, "(hidden)");
        }
        let kinds = causes.filter_map(|cause| Some(cause.downcast_ref::<io::Error>()?.kind()));
        let is_full = kinds.clone().any(|kind| FULL_KINDS.contains(&kind))
            || FULL_CODES.iter().any(|code| text.contains(code));
        if is_full {
            return Error::Full(format!("repository {} is full: {text}", self.name));
        }
        if self.directory.is_some() {
            text.extend(kinds.last().map(directory::advice));
        }
        Error::Storage(format!("repository {} cannot be used: {text}", self.name))
    }
}

impl fmt::Debug for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Escalating timeouts. Even the shortest outlasts the S3 client's own retries.
const TIMEOUTS: [Duration; 3] = [
    Duration::from_secs(90),
    Duration::from_secs(300),
    Duration::from_secs(1_200),
];
const FULL_KINDS: [io::ErrorKind; 2] = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded];
const FULL_CODES: [&str; 2] = ["StorageFull)", "QuotaExceeded)"];

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::{Error, Storage, io};

    #[derive(Debug, thiserror::Error)]
    #[error("error sending request")]
    struct Terse(#[source] io::Error);

    #[test]
    fn an_error_keeps_its_cause_and_shows_no_secret() {
        let mut storage = Storage::new("r".to_owned(), InMemory::new());
        storage.secrets.push("key".to_owned());
        let said = storage.failed(&Terse(io::Error::other("no route for key")));
        assert!(said.to_string().ends_with("request: no route for (hidden)"));
        let full = storage.failed(&Terse(io::ErrorKind::StorageFull.into()));
        assert!(matches!(full, Error::Full(_)));
    }

    #[test]
    fn a_directory_of_another_user_says_who_must_own_it() {
        let mut storage = Storage::new("r".to_owned(), InMemory::new());
        let denied = object_store::Error::Generic {
            store: "LocalFileSystem",
            source: Box::new(Terse(io::ErrorKind::PermissionDenied.into())),
        };
        assert!(!storage.failed(&denied).to_string().contains("chown"));
        storage.directory = Some("r".into());
        let said = storage.failed(&denied).to_string();
        assert!(
            said.contains("chown") && !said.contains("Generic"),
            "{said}"
        );
    }
}
