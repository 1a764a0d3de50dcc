//! The commands that run alone on their connection.

use std::sync::Arc;

use bytes::Bytes;

use crate::commands::{Outcome, ScanOptions, cursor, scan_reply, upper_case};
use crate::resp::Reply;
use crate::store::Store;
use listener::Held;

/// Carries out `RENAME`, `KEYS`, `SCAN`, `DBSIZE` or `FLUSHDB`.
pub(super) async fn run(
    store: Arc<Store>,
    database: u8,
    name: &str,
    words: Vec<Bytes>,
    mut memory: Held,
) -> Outcome {
    let mut keys = Vec::new();
    let mut bytes = 0;
    let collect = |key| {
        let key = Reply::Bulk(key);
        bytes += key.size();
        memory.resize(bytes);
        keys.push(key);
        (bytes <= Reply::MAX_SIZE).then_some(()).ok_or_else(|| {
            Reply::limit("the names have more than 64 MiB: use SCAN, with a narrower pattern")
        })
    };
    match (name, &words[..]) {
        ("RENAME", [old, new]) => store.rename(database, old.clone(), new.clone()).await,
        ("FLUSHDB", []) => store.flush(database).await,
        ("FLUSHDB", [mode]) if ["SYNC", "ASYNC"].contains(&&*upper_case(mode)) => {
            store.flush(database).await
        }
        ("KEYS", [pattern]) => {
            let options = ScanOptions::all(Some(pattern))?;
            store.scan(database, 0, &options, collect).await?;
            Ok(Reply::Array(keys))
        }
        ("SCAN", [first, options @ ..]) => {
            let first = cursor(first)?;
            let options = ScanOptions::parse(options, Some("TYPE"))?;
            let next = store.scan(database, first, &options, collect).await?;
            Ok(scan_reply(next, keys))
        }
        ("DBSIZE", []) => {
            let mut size = 0;
            let count = |_| {
                size += 1;
                Ok(())
            };
            store
                .scan(database, 0, &ScanOptions::all(None)?, count)
                .await?;
            Ok(Reply::count(size))
        }
        _ => Err(Reply::syntax_error()),
    }
}
