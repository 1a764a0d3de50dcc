//! Why a backup, a restore or the care of a repository has failed, and what is retried.

use std::time::Duration;

use crate::clock;
use starling::wire::FailureCode;
use starling::{ErrorKind, Outcome};

/// A failure. No message contains a credential.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster has refused a request, or did not answer for a minute.
    #[error("a request to the cluster has failed")]
    Cluster(#[from] starling::Error),
    /// The owners of a partition could not deliver it.
    #[error(
        "partition {partition} of the buckets with n = {n} cannot be read, because too few of its \
         owners answer or agree: check `starling status`{}",
        region.as_ref().map(omit_advice).unwrap_or_default()
    )]
    Unavailable {
        /// The number of replicas.
        n: u8,
        /// The partition of the ring.
        partition: u32,
        /// The region whose owners are meant, if there are several.
        region: Option<String>,
        /// The last error of an owner.
        source: Option<starling::Error>,
    },
    /// The repository or a local file cannot be read or written.
    #[error("{0}")]
    Storage(String),
    /// The repository has no space left.
    #[error("{0}")]
    Full(String),
    /// An object of the repository does not exist.
    #[error("object {0} is missing")]
    Missing(String),
    /// An object of the repository is not what was written.
    #[error("object {0} is damaged")]
    Damaged(String),
    /// The request does not suit the repository or the cluster.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// Returns whether an object is missing or damaged.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Damaged(_))
    }

    /// Returns whether the cluster has refused a request for this reason.
    pub(crate) fn is(&self, kind: ErrorKind) -> bool {
        matches!(self, Self::Cluster(error) if error.kind() == kind)
    }
}

/// Returns whether another owner, or a later attempt, may succeed.
pub(crate) fn may_pass(error: &starling::Error) -> bool {
    error.is_retryable() || matches!(error.kind(), ErrorKind::Storage | ErrorKind::NotInitialised)
}

/// Returns whether the node that was asked does not know a request yet.
pub(crate) fn is_of_older_node(error: &starling::Error) -> bool {
    error.code() == Some(&FailureCode::UNKNOWN_REQUEST)
}

/// Repeats a request for as long as a cluster may need to recover. `attempt` is told how long ago
/// the first attempt began, if that may have been applied.
pub(crate) async fn persist<T, E, F>(attempt: impl Fn(Duration) -> F) -> Result<T, Error>
where
    E: Into<Error>,
    F: IntoFuture<Output = Result<T, E>>,
{
    let (began, mut may_be_applied) = (clock::now(), false);
    loop {
        let age = if may_be_applied {
            began.elapsed()
        } else {
            Duration::ZERO
        };
        match attempt(age).await.map_err(Into::into) {
            Err(Error::Cluster(error)) if may_pass(&error) && began.elapsed() < RETRY_FOR => {
                may_be_applied |= error.outcome() != Outcome::NotApplied;
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            result => return result,
        }
    }
}

const RETRY_FOR: Duration = Duration::from_secs(60);

fn omit_advice(region: impl std::fmt::Display) -> String {
    format!("; they are in region {region}, which `--without-region {region}` omits")
}
