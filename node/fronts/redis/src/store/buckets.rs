//! The buckets of a front, which it creates when it first needs them.
//!
//! | bucket | holds |
//! |---|---|
//! | `NAME-0` to `NAME-15` | a database: maps that expire as a whole |
//! | `NAME-0-strong` and so on | its strong keys |
//! | `NAME-settings` | what [all fronts agree on](super::agreement) |
//!
//! A bucket that an operator drops is created again, without the operator's settings.

use std::sync::Arc;

use super::{Store, reply_of};
use crate::commands::Outcome;
use crate::mutex::lock;
use crate::resp::Reply;
use starling::{Bucket, Error, ErrorKind, KeyExpiry, Kind, Scope, StrongBucket};

#[derive(Debug)]
pub(super) struct Database {
    pub(super) maps: Bucket,
    pub(super) strong: StrongBucket,
    pub(super) default_ttl_ms: Option<i64>,
}

impl Store {
    /// Agrees with the other fronts, and opens the first database.
    pub(crate) async fn prepare(&self) -> anyhow::Result<()> {
        self.agree().await?;
        self.look_for_move().await?;
        self.database(0).await.map(drop).map_err(Reply::into_error)
    }

    /// Reloads the defaults of the databases, and checks the agreement if the cluster answers.
    ///
    /// # Errors
    /// If the cluster's choice of strong keys has changed.
    pub(crate) async fn probe(&self) -> anyhow::Result<()> {
        self.look_for_move().await.ok();
        let known = Vec::from_iter(lock(&self.databases).keys().copied());
        for number in known {
            // A command reports the error, and the old defaults serve until then.
            self.open(number, Missing::Fail).await.ok();
        }
        match self.check_agreement(Scope::Local).await {
            Err(error) if error.is::<Error>() => Ok(()),
            checked => checked.map(drop),
        }
    }

    /// Asks any node. That needs no quorum.
    pub(crate) async fn reach_node(&self) -> Result<(), Error> {
        self.client.ping().await
    }

    /// Returns whether most keys of the databases in use can be read and written.
    pub(crate) async fn has_quorums(&self) -> bool {
        let known = Vec::from_iter(lock(&self.databases).keys().copied());
        let names = known
            .into_iter()
            .map(|it| format!("{}-{it}", self.settings.name));
        let names = Vec::from_iter(names);
        (self
            .client
            .has_quorums(|bucket| names.iter().any(|name| name == bucket)))
        .await
    }

    /// Returns whether a database is known to exist. The cluster map omits buckets on which the
    /// client has no right.
    pub(crate) fn sees_database(&self, number: u8) -> bool {
        let is_open = lock(&self.databases).contains_key(&number);
        is_open
            || self
                .bucket_names(number)
                .any(|name| self.client.topology().bucket(&name).is_some())
    }

    /// Returns whether a database exists, without creating it. Fails if the client may not know.
    pub(crate) async fn has_database(&self, number: u8) -> Result<bool, Error> {
        if self.sees_database(number) {
            return Ok(true);
        }
        for name in self.bucket_names(number) {
            match self.client.bucket_details(&name).await {
                Err(error) if error.kind() == ErrorKind::UnknownBucket => {}
                found => return found.map(|_| true),
            }
        }
        Ok(false)
    }

    pub(crate) async fn flush(&self, number: u8) -> Outcome {
        self.database(number).await?;
        self.before_write()
            .await
            .map_err(|error| reply_of(&error))?;
        for name in self.bucket_names(number) {
            self.client
                .empty_bucket(&name)
                .await
                .map_err(|error| reply_of(&error))?;
        }
        Ok(Reply::OK)
    }

    pub(super) async fn database(&self, number: u8) -> Result<Arc<Database>, Reply> {
        let known = || lock(&self.databases).get(&number).cloned();
        if let Some(database) = known() {
            return Ok(database);
        }
        let _opening = self.opening.lock().await;
        match known() {
            Some(database) => Ok(database),
            None => self.open(number, Missing::Create).await,
        }
    }

    /// Returns the reply for an error. If a bucket was dropped, the next command creates it again.
    pub(super) fn failure(&self, number: u8, error: &Error) -> Reply {
        if matches!(
            error.kind(),
            ErrorKind::UnknownBucket | ErrorKind::WrongKind
        ) {
            lock(&self.databases).remove(&number);
        }
        reply_of(error)
    }

    async fn open(&self, number: u8, missing: Missing) -> Result<Arc<Database>, Reply> {
        let mut default_ttl = None;
        for (name, is_strong) in self.bucket_names(number).zip([false, true]) {
            let find = async {
                match self.client.bucket_details(&name).await {
                    Err(error)
                        if error.kind() == ErrorKind::UnknownBucket
                            && missing == Missing::Create =>
                    {
                        let new = self.client.create_bucket(&name);
                        if is_strong {
                            new.strong().await
                        } else {
                            new.kind(Kind::Map).key_expiry(KeyExpiry::Fixed).await
                        }
                        .map(|bucket| (bucket, None))
                    }
                    details => Ok((
                        details?.properties,
                        Some(self.client.bucket_ttl(&name).await?),
                    )),
                }
            };
            let (bucket, ttl) = find.await.map_err(|error| reply_of(&error))?;
            let has_maps = bucket.kind == Kind::Map
                && ttl.is_none_or(|ttl| ttl.key_expiry == Some(KeyExpiry::Fixed));
            if !(if is_strong {
                bucket.is_strong()
            } else {
                has_maps
            }) {
                let options = if is_strong {
                    "--kind strong"
                } else {
                    "--kind map --key-expiry fixed"
                };
                return Err(Reply::refused(format_args!(
                    "bucket {name} was not created with {options}; nothing was changed: drop it, \
                     or give the front another --name"
                )));
            }
            default_ttl = default_ttl.or_else(|| ttl?.default);
        }
        let name = format!("{}-{number}", self.settings.name);
        let database = Arc::new(Database {
            strong: self.client.strong(format!("{name}{STRONG}")),
            maps: self.client.bucket(name),
            default_ttl_ms: default_ttl.and_then(|ttl| ttl.as_millis().try_into().ok()),
        });
        lock(&self.databases).insert(number, Arc::clone(&database));
        Ok(database)
    }

    pub(crate) fn bucket_names(&self, number: u8) -> impl Iterator<Item = String> + use<> {
        let name = format!("{}-{number}", self.settings.name);
        let strong = self
            .settings
            .has_strong_keys()
            .then(|| format!("{name}{STRONG}"));
        [name].into_iter().chain(strong)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Missing {
    Create,
    Fail,
}

pub(super) const STRONG: &str = "-strong";
