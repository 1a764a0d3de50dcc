//! Tells a long job whether its bucket was emptied, dropped or replaced while the job ran or
//! paused.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use starling::{Client, Error, ErrorKind, OuterRetries};

/// The contents of a bucket from its creation or emptying to the next emptying or its drop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Generation {
    /// When the generation began, in milliseconds since the Unix epoch.
    pub since_ms: u64,
}

impl Generation {
    /// Returns the present generation of a bucket, or `None` if there is no such bucket.
    pub async fn of(client: &Client, bucket: &str) -> Result<Option<Self>, Error> {
        let mut retries = OuterRetries::start();
        loop {
            match Self::survey(client, bucket).await {
                Err(error) => retries.wait(error).await?,
                found => return found,
            }
        }
    }

    /// A single node may have missed a change of the bucket, but a majority cannot. If no majority
    /// agrees, the latest generation wins.
    async fn survey(client: &Client, bucket: &str) -> Result<Option<Self>, Error> {
        let map = client.topology();
        let ask = |node| client.bucket_details(bucket).on_node(node).into_future();
        let mut pending: FuturesUnordered<_> = map.nodes().map(|node| ask(node.node)).collect();
        let majority = pending.len() / 2 + 1;
        let (mut answers, mut failure) = (Vec::new(), None);
        loop {
            let next = if answers.is_empty() {
                pending.next().await
            } else {
                timeout(PATIENCE, pending.next()).await.unwrap_or_default()
            };
            let answer = match next {
                None => break,
                Some(Ok(details)) => Some(details.since_ms),
                Some(Err(error)) if error.kind() == ErrorKind::UnknownBucket => None,
                Some(Err(error)) => {
                    failure = Some(error);
                    continue;
                }
            };
            let answer = answer.map(|since_ms| Self { since_ms });
            answers.push(answer);
            if answers.iter().filter(|&&other| other == answer).count() >= majority {
                return Ok(answer);
            }
        }
        match (answers.into_iter().max(), failure) {
            (None, Some(error)) => Err(error),
            (latest, _) => Ok(latest.flatten()),
        }
    }
}

/// How long to wait for another answer, once a node has answered.
const PATIENCE: Duration = Duration::from_secs(1);
