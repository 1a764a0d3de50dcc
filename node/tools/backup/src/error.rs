//! The crate's error type, and retries of cluster requests.

use std::time::Duration;

use starling::{ErrorKind, Outcome, OuterRetries};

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
        /// The region of the unavailable owners, in a multi-region cluster.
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
    /// An object of the repository is corrupt.
    #[error("object {0} is damaged")]
    Damaged(String),
    /// The request does not suit the repository or the cluster.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// Returns whether an object is missing or damaged.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Damaged(_))
    }

    /// Returns whether the cluster has refused a request for this reason.
    pub(crate) fn is(&self, kind: ErrorKind) -> bool {
        matches!(self, Self::Cluster(error) if error.kind() == kind)
    }
}

/// Retries a request for as long as a cluster may need to recover. `attempt` receives the
/// operation's [age](OuterRetries::age).
pub(crate) async fn persist<T, E, F>(attempt: impl Fn(Duration) -> F) -> Result<T, Error>
where
    E: Into<Error>,
    F: IntoFuture<Output = Result<T, E>>,
{
    let mut retries = OuterRetries::start();
    let mut rounds = 1;
    loop {
        match attempt(retries.age()).await.map_err(Into::into) {
            Err(Error::Cluster(error)) => {
                // A new round forgets the age, which is safe only if no attempt was applied.
                let may_wait_longer = error.kind() == ErrorKind::Overloaded
                    && error.outcome() == Outcome::NotApplied
                    && retries.age().is_zero()
                    && rounds < OVERLOADED_ROUNDS;
                match retries.wait(error).await {
                    Err(_) if may_wait_longer => {
                        rounds += 1;
                        retries = OuterRetries::start();
                    }
                    waited => waited?,
                }
            }
            result => return result,
        }
    }
}

fn omit_advice(region: impl std::fmt::Display) -> String {
    format!("; they are in region {region}, which `--without-region {region}` omits")
}

/// Nodes refuse a restore while their compactions lag, which can outlast one round of retries.
const OVERLOADED_ROUNDS: u32 = 30;
