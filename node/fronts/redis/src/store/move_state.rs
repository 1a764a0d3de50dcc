//! Whether data is being moved in from a Redis, in the bucket `NAME-settings`:
//!
//! | key | value |
//! |---|---|
//! | `move` | the number of the run that may copy, and the address and identity of its source |
//! | `move-finishing` | exists while `finish` runs |
//! | `move-ended` | `finished`, or `written` if an application has written first |
//!
//! A front ends the move before its first write. A copy reads its keys, then the claim, and writes
//! a key only if it is unchanged. So it never overwrites what an application has written.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;

use super::Store;
use starling::{Error, Scope};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Finished,
    Written,
}

/// A run that has claimed the move. `address` and `source_id` are empty unless all keys in the
/// target are copies from that source.
pub(crate) struct Run {
    pub(crate) number: u64,
    pub(crate) address: String,
    pub(crate) source_id: String,
}

impl Store {
    /// Checks whether a move is open, in which case the next write must end it.
    pub(crate) async fn look_for_move(&self) -> Result<(), Error> {
        let is_moving = !self.setting(MOVE, Scope::Local).await?.is_empty()
            && self.setting(ENDED, Scope::Local).await?.is_empty();
        self.is_moving.store(is_moving, Relaxed);
        Ok(())
    }

    /// Marks this store as the copier's, whose writes do not end the move.
    pub(crate) fn write_as_copy(&self) {
        self.is_moving.store(false, Relaxed);
    }

    pub(super) async fn before_write(&self) -> Result<(), Error> {
        if !self.is_moving.load(Relaxed) {
            return Ok(());
        }
        let _one_at_a_time = self.opening.lock().await;
        // The move may have been finished a moment ago.
        if self.is_moving.load(Relaxed) && self.setting(ENDED, Scope::Local).await?.is_empty() {
            self.settings_bucket().put(ENDED, WRITTEN).await?;
            tracing::warn!(
                "a client writes before `starling redis-move finish`, so the move from Redis has \
                 ended. Later changes in Redis are not copied"
            );
        }
        self.is_moving.store(false, Relaxed);
        Ok(())
    }

    pub(crate) async fn move_ending(&self) -> Result<Option<Ending>, Error> {
        let stored = self.setting(ENDED, Scope::Each).await?;
        Ok(match stored.iter().any(|ending| ending == FINISHED) {
            true => Some(Ending::Finished),
            false => stored.first().map(|_| Ending::Written),
        })
    }

    pub(crate) async fn move_runs(&self) -> Result<Vec<Run>, Error> {
        let parse = |stored: &Bytes| {
            let (run, source) = str::from_utf8(stored).ok()?.split_once(' ')?;
            let (address, source_id) = source.rsplit_once(' ')?;
            Some(Run {
                number: run.parse().ok()?,
                address: address.to_owned(),
                source_id: source_id.to_owned(),
            })
        };
        let stored = self.setting(MOVE, Scope::Each).await?;
        Ok(stored.iter().filter_map(parse).collect())
    }

    /// Makes `run` the only run that may copy. Passing a `source` records that all keys in the
    /// target are copies from that source.
    pub(crate) async fn claim_move(
        &self,
        run: u64,
        source: Option<(&str, &str)>,
    ) -> Result<(), Error> {
        let bucket = self.settings_bucket();
        let read = bucket.get(MOVE).scope(Scope::Each).await?;
        let (address, source_id) = source.unwrap_or_default();
        let put = bucket.put(MOVE, format!("{run} {address} {source_id}"));
        put.context(read.context())
            .scope(Scope::Each)
            .await
            .map(drop)
    }

    pub(crate) async fn reopen_move(&self) -> Result<(), Error> {
        let delete = self.settings_bucket().delete(ENDED);
        delete.scope(Scope::Each).await.map(drop)
    }

    pub(crate) async fn is_move_finishing(&self) -> Result<bool, Error> {
        Ok(!self.setting(FINISHING, Scope::Each).await?.is_empty())
    }

    pub(crate) async fn mark_move_finishing(&self) -> Result<(), Error> {
        self.settings_bucket()
            .update(FINISHING, |_| "yes")
            .ttl(Duration::from_secs(15))
            .await
            .map(drop)
    }

    pub(crate) async fn unmark_move_finishing(&self) -> Result<(), Error> {
        self.settings_bucket().delete(FINISHING).await.map(drop)
    }

    /// Ends the move, and clears the claim's source. So the keys no longer count as copies, even if
    /// an operator deletes `move-ended`.
    pub(crate) async fn finish_move(&self, run: u64) -> Result<(), Error> {
        let put = self.settings_bucket().put(ENDED, FINISHED);
        put.scope(Scope::Each).await?;
        self.claim_move(run, None).await
    }

    async fn setting(&self, key: &str, scope: Scope) -> Result<Vec<Bytes>, Error> {
        let read = self.settings_bucket().get(key).scope(scope).await?;
        Ok(read.siblings().to_vec())
    }
}

const MOVE: &str = "move";
const FINISHING: &str = "move-finishing";
const ENDED: &str = "move-ended";
const FINISHED: &str = "finished";
const WRITTEN: &str = "written";
