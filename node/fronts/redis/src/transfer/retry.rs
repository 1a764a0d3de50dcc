//! A pass over many keys takes hours, and must not be lost to one timeout of the cluster.

use std::time::Duration;

use crate::resp::Transient;
use views::clock::Stopwatch;

/// Retries a request to Starling while it fails with a transient error.
pub(super) async fn patiently<T, F: Future<Output = anyhow::Result<T>>>(
    request: impl Fn() -> F,
) -> anyhow::Result<T> {
    let began = Stopwatch::start();
    let is_transient = |error: &anyhow::Error| {
        error.is::<Transient>()
            || error
                .downcast_ref()
                .is_some_and(starling::Error::is_transient)
    };
    loop {
        match request().await {
            Err(error) if is_transient(&error) && began.elapsed() < PATIENCE => {
                tokio::time::sleep(PAUSE).await;
            }
            result => return result,
        }
    }
}

/// Long enough to outlast the restart of a node, because giving up loses the whole pass. A longer
/// time only delays the report of a lasting outage.
const PATIENCE: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(500);
