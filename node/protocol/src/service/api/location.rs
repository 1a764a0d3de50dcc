//! Finds the key of a request: its bucket, its vnode and the prefix of its rows. Checks what the
//! request asks of them.

use std::time::Duration;

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::client_api::{ClientApi, ClusterView};
use super::failure;
use super::token::Subject;
use crate::base::keys::KeyPrefix;
use crate::service::cluster::BucketRecord;
use common::time::{Moment, Time};
use crdt::kinds::map::Path;
use ring::{Token, VnodeId};
use wire::{Failure, Key, Kind};

/// Where a key lies.
pub(super) struct KeyLocation<'a> {
    pub(super) cluster: &'a ClusterView,
    pub(super) bucket: &'a BucketRecord,
    pub(super) token: Token,
    pub(super) vnode: VnodeId,
    pub(super) prefix: KeyPrefix,
}

impl ClientApi {
    /// Locates a key, and refuses it if this node does not own it.
    pub(super) fn locate(&self, bucket: &str, key: &Key) -> Result<KeyLocation<'_>, Failure> {
        let location = self.locate_anywhere(bucket, key)?;
        self.check_owner(&location)?;
        Ok(location)
    }

    /// Refuses a key that this node does not own, and names an owner.
    pub(super) fn check_owner(&self, location: &KeyLocation<'_>) -> Result<(), Failure> {
        let cluster = location.cluster;
        let owners = cluster.ring.preference(location.bucket.n, location.token);
        if owners.contains(self.node) {
            Ok(())
        } else {
            Err(failure::not_owner(&cluster.name_of(owners.first())))
        }
    }

    /// Locates a key, whether this node owns it or not.
    pub(super) fn locate_anywhere(
        &self,
        bucket: &str,
        key: &Key,
    ) -> Result<KeyLocation<'_>, Failure> {
        let cluster = self.serving()?;
        key.check().map_err(|error| failure::of_limit(&error))?;
        let record = cluster.bucket(bucket)?;
        let token = cluster.ring.token(record.id, &key.partition);
        let n = u8::from(record.n);
        Ok(KeyLocation {
            cluster,
            bucket: record,
            token,
            vnode: VnodeId {
                n: record.n,
                partition: cluster.ring.partition(token),
            },
            prefix: KeyPrefix::new(n, token, record.storage_id(), &key.partition, &key.sort),
        })
    }
}

impl KeyLocation<'_> {
    /// Returns the prefix of another key with the same partition key.
    pub(super) fn prefix_of(&self, partition: &[u8], sort: &[u8]) -> KeyPrefix {
        let n = u8::from(self.bucket.n);
        KeyPrefix::new(n, self.token, self.bucket.storage_id(), partition, sort)
    }

    /// Returns what a context token speaks for: a key, a field of it, or one element of either.
    pub(super) fn subject(&self, key: &Key, path: &Path, element: Option<&[u8]>) -> Subject {
        let part = match element {
            None if path.names().is_empty() => None,
            None => Some(path.prefix()),
            Some(element) => Some([&path.prefix()[..], &[0], element].concat()),
        };
        let tokens = &self.cluster.tokens;
        tokens.scope(self.bucket.storage_id(), key, part.as_deref())
    }

    /// Returns the r of a read: `asked`, or the bucket's default.
    pub(super) fn read_quorum(&self, asked: Option<u8>) -> Result<u8, Failure> {
        self.quorum("r", asked.or(self.bucket.life.defaults.r))
    }

    /// Returns a quorum of nodes: `asked`, or a majority of the owners. `parameter` is its name.
    pub(super) fn quorum(&self, parameter: &str, asked: Option<u8>) -> Result<u8, Failure> {
        quorum(self.cluster, self.bucket, parameter, asked)
    }

    /// Returns how many owners must be in a quorum: `asked`, or none in particular.
    pub(super) fn owner_quorum(&self, parameter: &str, asked: Option<u8>) -> Result<u8, Failure> {
        match asked {
            None | Some(0) => Ok(0),
            asked => self.quorum(parameter, asked),
        }
    }

    /// Checks that the bucket holds this kind at the path.
    pub(super) fn check_kind(&self, path: &[ByteBuf], kind: Kind) -> Result<(), Failure> {
        if self.bucket.is_strong() {
            return Err(failure::only_strong(&self.bucket.name));
        }
        let of_bucket = self.bucket.kind;
        if path.is_empty() && kind != of_bucket {
            return Err(failure::wrong_kind(&self.bucket.name, of_bucket, kind));
        }
        if !path.is_empty() && kind == Kind::BoundedCounter {
            return Err(failure::bad_request(
                &"a field of a map cannot be a bounded counter; nothing was done: keep it in a \
                  bucket of its own",
            ));
        }
        if !path.is_empty() && of_bucket != Kind::Map {
            return Err(failure::wrong_kind(&self.bucket.name, of_bucket, Kind::Map));
        }
        Ok(())
    }
}

/// Returns a quorum of nodes: `asked` if the bucket has so many replicas, or a majority of the
/// owners. `parameter` is its name.
pub(super) fn quorum(
    cluster: &ClusterView,
    bucket: &BucketRecord,
    parameter: &str,
    asked: Option<u8>,
) -> Result<u8, Failure> {
    let n = bucket.n;
    match asked {
        None => Ok(cluster.majority(n)),
        Some(count) if (1..=u8::from(n)).contains(&count) => Ok(count),
        Some(count) => Err(failure::bad_request(&format_args!(
            "{parameter} = {count} is out of range; nothing was done: bucket {} has n = {n}, so \
             ask for 1 to {n}",
            bucket.name
        ))),
    }
}

/// Decodes the path to a field of a map.
pub(super) fn path(names: &[ByteBuf]) -> Result<Path, Failure> {
    let names = names.iter().map(|name| Bytes::copy_from_slice(name));
    Path::new(names.collect()).map_err(|error| {
        failure::bad_request(&format_args!(
            "{error}; nothing was done: name another field"
        ))
    })
}

/// Returns the time until which a client waits.
pub(super) fn deadline(now: Moment, timeout_ms: u32) -> Result<Time, Failure> {
    if (1..=MAX_TIMEOUT_MS).contains(&timeout_ms) {
        Ok(now.time.after(Duration::from_millis(timeout_ms.into())))
    } else {
        Err(failure::bad_request(&format_args!(
            "a timeout of {timeout_ms} ms is out of range; nothing was done: allow 1 to \
             {MAX_TIMEOUT_MS} ms"
        )))
    }
}

/// The longest timeout of a request: a minute.
const MAX_TIMEOUT_MS: u32 = 60_000;
