//! `RENAME`: a write of the new key, and then a delete of the old one if that is unchanged. The two
//! are on different nodes, so a failure can leave both. It never leaves neither.

use std::sync::Arc;

use bytes::Bytes;

use super::Store;
use crate::commands::{Call, Look, Outcome, Watch};
use crate::resp::Reply;

impl Store {
    pub(crate) async fn rename(self: &Arc<Self>, database: u8, old: Bytes, new: Bytes) -> Outcome {
        let run = async |calls: Vec<Call>| {
            let key = calls[0].key.clone();
            let last = self.submit(database, key, calls).await?.pop();
            match last.unwrap_or(Reply::Nil) {
                error if error.is_error() => Err(error),
                reply => Ok(reply),
            }
        };
        let watch = Watch::new(old.clone());
        let dump = vec![watch.call(Look::Begin), Call::dump(old.clone())];
        let Reply::Bulk(dump) = run(dump).await? else {
            return Err(Reply::error("no such key"));
        };
        if old == new {
            return Ok(Reply::OK);
        }
        run(vec![Call::restore(new, dump)]).await?;
        let why = match run(vec![watch.call(Look::Guard), Call::delete(old)]).await {
            Ok(Reply::NilArray) => "the old key has changed meanwhile, and was left as it is",
            Ok(_) => return Ok(Reply::OK),
            Err(error) => &format!(
                "the old key may still exist: {}",
                error.error_text().unwrap_or_default()
            ),
        };
        Err(Reply::Error(format!(
            "INCOMPLETE the rename is half done: the new key was written, but {why}"
        )))
    }
}
