//! Revokes the keys that were revoked when the backups were taken. A new cluster of the same
//! authority accepts the old certificates, and would otherwise let a leaked key in again.
//!
//! A revocation is permanent, so those of all backups in the repository count, also if an older
//! backup is restored. The backups of another authority are ignored. A restore never revokes its
//! own key, or one that a node uses.

use std::cell::RefCell;
use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::{Event, Restore};
use crate::error::{Error, persist};
use crate::repository::Folder;
use starling::ErrorKind;
use starling::wire::{BackupRequest, BackupResponse, CertifiedKey, RevokedKey};

impl Restore<'_> {
    /// Returns the saved revocations that the cluster is not known to have. Only a restore of all
    /// buckets has any.
    pub(super) async fn missing_revocations(&self) -> Result<Vec<RevokedKey>, Error> {
        if self.options.selection.is_some() {
            return Ok(Vec::new());
        }
        let map = self.client.topology();
        let ids = self.repository.manifests(Folder::Backups).await?;
        let reads = stream::iter(ids.into_keys()).map(async |id| {
            match self.repository.backup(id).await {
                Err(error) if error.is_damage() => Ok(None),
                // The certificates of another authority do not work here anyway.
                read => read.map(|backup| Some(backup).filter(|it| it.cluster == map.cluster())),
            }
        });
        let mut reads = reads.buffer_unordered(MANIFESTS_AT_ONCE);
        let mut missing = BTreeMap::new();
        let mut of_this_forming = BTreeMap::new();
        while let Some(backup) = reads.try_next().await? {
            let Some(backup) = backup else { continue };
            let keys = backup.revoked_keys.into_iter().map(|key| (key.id, key));
            if backup.forming == map.forming() {
                of_this_forming.extend(keys.clone());
            }
            missing.extend(keys);
        }
        if !missing.is_empty() {
            let live = self.live_revocations().await?;
            for key in live.unwrap_or_else(|| of_this_forming.into_values().collect()) {
                missing.remove(&key.id);
            }
        }
        Ok(missing.into_values().collect())
    }

    /// Returns `None` if the cluster does not show its revocations to this client.
    async fn live_revocations(&self) -> Result<Option<Vec<RevokedKey>>, Error> {
        match persist(|_| self.client.read_for_backup(BackupRequest::RevokedKeys)).await {
            Ok(BackupResponse::RevokedKeys(keys)) => Ok(Some(keys)),
            Ok(_) => Ok(None),
            Err(Error::Cluster(error)) if !error.is_transient() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Revokes keys, and reports those that still work. The nodes refuse to revoke the key of this
    /// client or of a member. No failure keeps the data from being restored.
    pub(super) async fn revoke(&self, keys: &[RevokedKey]) {
        // A reason that holds for every key spares the remaining requests.
        let obstacle = RefCell::new(None);
        let revoke = async |key: &RevokedKey| {
            let known: Option<String> = obstacle.borrow().clone();
            let reason = match known {
                Some(reason) => reason,
                None => match self.revoke_everywhere(key).await {
                    Ok(true) => return,
                    Ok(false) => UNCONFIRMED.to_owned(),
                    // A bad request concerns only this key.
                    Err(Error::Cluster(error)) if error.kind() == ErrorKind::BadRequest => {
                        error.to_string()
                    }
                    Err(Error::Cluster(error)) => {
                        obstacle.borrow_mut().insert(error.to_string()).clone()
                    }
                    Err(error) => error.to_string(),
                },
            };
            (self.observer)(Event::NotRevoked(key, &reason));
        };
        stream::iter(keys)
            .for_each_concurrent(KEYS_AT_ONCE, revoke)
            .await;
    }

    /// Returns whether all nodes have confirmed the revocation.
    async fn revoke_everywhere(&self, key: &RevokedKey) -> Result<bool, Error> {
        let key = CertifiedKey {
            id: key.id,
            cluster: self.client.topology().cluster(),
            holder: key.holder.clone(),
        };
        // A node waits only a second for the others, which a busy disk can exceed.
        for _ in 0..ATTEMPTS {
            let done = persist(|_| self.client.revoke_for_restore(key.clone())).await?;
            if done.unconfirmed.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

const MANIFESTS_AT_ONCE: usize = 8;
const KEYS_AT_ONCE: usize = 16;
const ATTEMPTS: usize = 3;
const UNCONFIRMED: &str = "some nodes have not confirmed the revocation, and accept the key until \
                           they reach the others";
