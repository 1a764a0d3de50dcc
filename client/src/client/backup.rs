//! The requests from which `starling backup` and `starling restore` are built.

use super::{AdminRequest, Client};
use crate::call::{CallOptions, Route};
use crate::error::Error;
use crate::retry::Access;
use wire::{
    BackupRequest, BackupResponse, BucketChange, Confirmation, LoadRequest, Outcome, Request,
    Response,
};

impl Client {
    /// Asks a node for all buckets, or for a page of a partition. [`AdminRequest::on_node`] chooses
    /// the node. It needs the right `backup`.
    pub fn read_for_backup(&self, request: BackupRequest) -> AdminRequest<BackupResponse> {
        AdminRequest::new(self, Request::Backup(request), Route::Any, |it| match it {
            Response::Backup(response) => Some(response),
            _ => None,
        })
    }

    /// Writes keys that lie in one partition of the ring, as one operation.
    ///
    /// # Errors
    /// As for a write.
    pub async fn load(&self, load: LoadRequest) -> Result<(), Error> {
        let options = CallOptions {
            route: Route::Owners,
            access: Access::Write,
            timeout: None,
            operation: Some(load.first.operation),
        };
        let reply = self.core.call(options, Request::Load(load)).await?;
        match reply.response {
            Response::Written(_) => Ok(()),
            _ => Err(Error::unexpected(reply.node, Outcome::MaybeApplied)),
        }
    }

    /// Makes the next versions and fencing tokens of a strong bucket greater than those of the
    /// cluster that a backup with this term is from. It needs the right `manage`.
    pub fn raise_term(&self, bucket: &str, term: u32) -> AdminRequest<Confirmation> {
        self.change_bucket(bucket, BucketChange::RaiseTerm(term))
    }
}
