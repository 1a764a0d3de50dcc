//! The requests from which `starling backup`, `restore` and `import` are built.

use std::time::Duration;

use serde_bytes::ByteBuf;

use super::{AdminRequest, Client};
use crate::call::{CallOptions, Route};
use crate::error::Error;
use wire::call::Access;
use wire::{
    AccessChange, AccessRequest, BackupRequest, BackupResponse, BucketChange, CertifiedKey,
    Confirmation, LoadRequest, Outcome, ReadRequest, Request, Response, RestoreAction,
    RestoreRequest, RestoreResponse,
};

impl Client {
    /// Asks a node for all buckets, the revoked keys, or a page of a partition.
    /// [`AdminRequest::on_node`] chooses the node. It needs the right `backup`.
    #[doc(hidden)]
    pub fn read_for_backup(&self, request: BackupRequest) -> AdminRequest<BackupResponse> {
        AdminRequest::new(
            self,
            Request::Backup(request),
            Route::Any,
            |response| match response {
                Response::Backup(response) => Some(response),
                _ => None,
            },
        )
    }

    /// Asks for the cluster's time, which is the median of the nodes' wall clocks, since the Unix
    /// epoch.
    #[doc(hidden)]
    pub fn cluster_time(&self) -> AdminRequest<Duration> {
        AdminRequest::new(self, Request::Time, Route::Any, |response| match response {
            Response::Time(ms) => Some(Duration::from_millis(ms)),
            _ => None,
        })
    }

    /// Surveys a key, or reads or changes the notes of a bucket.
    #[doc(hidden)]
    pub fn ask_for_restore(
        &self,
        bucket: &str,
        action: RestoreAction,
    ) -> AdminRequest<RestoreResponse> {
        let request = Request::Restore(RestoreRequest {
            bucket: bucket.to_owned(),
            action,
            timeout_ms: 0,
        });
        AdminRequest::new(self, request, Route::Owners, |response| match response {
            Response::Restore(response) => Some(response),
            _ => None,
        })
    }

    /// Returns the context of a read, in the form that a [load](Self::load) takes.
    #[doc(hidden)]
    pub fn context_for_load(&self, read: ReadRequest) -> AdminRequest<ByteBuf> {
        AdminRequest::new(
            self,
            Request::Read(read),
            Route::Owners,
            |response| match response {
                Response::Read(read) => Some(read.context),
                _ => None,
            },
        )
    }

    /// Writes keys that lie in one partition of the ring, as one operation. The timeout of its
    /// first write holds for the whole call; 0 stands for the default. A plain load takes the
    /// defaults of the client's profile. Returns whether the cluster already had the load.
    ///
    /// # Errors
    /// As for a write.
    #[doc(hidden)]
    pub async fn load(&self, mut load: LoadRequest) -> Result<bool, Error> {
        if load.is_plain {
            let (write, profile) = (&mut load.first, self.core.profile());
            write.w = write.w.or_else(|| profile.default_w());
            write.durability = write.durability.or_else(|| profile.default_durability());
            if write.scope.is_local() {
                write.scope = profile.scope;
            }
        }
        let options = CallOptions {
            route: Route::Owners,
            access: Access::Write,
            timeout: Some(Duration::from_millis(load.first.timeout_ms.into()))
                .filter(|timeout| !timeout.is_zero()),
            operation: Some(load.first.operation),
        };
        let reply = self.core.call(options, Request::Load(load)).await?;
        match reply.response {
            Response::Written(written) => Ok(written.repeated),
            _ => Err(Error::unexpected(reply.node, Outcome::MaybeApplied)),
        }
    }

    /// Makes the next versions and fencing tokens of a strong bucket greater than those of the
    /// cluster that a backup with this term is from. It needs the right `manage`.
    #[doc(hidden)]
    pub fn raise_term(&self, bucket: &str, term: u32) -> AdminRequest<Confirmation> {
        self.change_bucket(bucket, BucketChange::RaiseTerm(term))
    }

    /// Revokes a key like [`Client::revoke_key`], but without its certificate.
    #[doc(hidden)]
    pub fn revoke_for_restore(&self, key: CertifiedKey) -> AdminRequest<Confirmation> {
        let change = AccessChange::RevokeKey {
            key,
            accepts_outage: false,
        };
        AdminRequest::change(self, Ok(Request::Access(AccessRequest::Change(change))))
    }
}
