//! Writes large values. On a full disk they use up the space that the write-ahead log has already
//! reserved.

use std::sync::Arc;
use std::time::Duration;

use starling::{Client, Context};
use starling_tests::workload::Shared;

/// Overwrites a few large values until the sessions are told to stop. The outcome of a write does
/// not matter: the next one replaces whatever it left.
pub async fn overwrite_large_values(client: Client, shared: Arc<Shared>) {
    let mut contexts: Vec<Option<Context>> = vec![None; KEYS];
    for at in (0..KEYS).cycle() {
        if shared.is_over() {
            return;
        }
        let key = format!("large-{at}");
        let bucket = client.bucket(BUCKET);
        if contexts[at].is_none() {
            let read = bucket.get(&key).await;
            contexts[at] = read.ok().map(|read| read.context().clone());
        }
        if let Some(context) = contexts[at].take() {
            let written = bucket.put(&key, vec![0; SIZE]).context(&context).await;
            contexts[at] = written.ok().map(|written| written.context().clone());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// The bucket of the large values.
pub const BUCKET: &str = "large";
/// So many that every node owns some of them.
const KEYS: usize = 16;
const SIZE: usize = 512 * 1024;
const PAUSE: Duration = Duration::from_millis(50);
