//! Finds out how large the reply with a whole collection would be, without asking for that reply.
//!
//! The slices that are read here are only counted. A collection may change between two slices, so
//! its copy always comes from a single command.

use std::ops::RangeInclusive;

use redis::cmd;

use super::redis_server::{Database, Word};
use starling::wire::MAX_VALUE;

pub(super) struct Collection<'a> {
    pub(super) server: &'a Database,
    pub(super) key: &'a [u8],
    pub(super) type_name: &'a str,
    pub(super) length: usize,
}

impl Collection<'_> {
    /// Returns the range of the reply's bytes, or `None` if the collection is too large to fit.
    pub(super) async fn reply_size(&self) -> anyhow::Result<Option<RangeInclusive<usize>>> {
        let Some(memory) = self.server.memory_usage(self.key).await? else {
            return self.measure(0, usize::MAX).await;
        };
        if memory > MAX_SIZE {
            return Ok(None);
        } else if self.type_name != "list" {
            return Ok(Some(memory..=memory));
        }
        // With `list-compress-depth`, the server reports the compressed size.
        let most = memory * BEST_COMPRESSION;
        if most <= MAX_SIZE.min(self.server.budget.room(self.server).await?) {
            return Ok(Some(memory..=most));
        }
        self.measure(memory, most).await
    }

    /// Adds up growing slices of a collection that has between `least` and `most` bytes.
    async fn measure(
        &self,
        least: usize,
        most: usize,
    ) -> anyhow::Result<Option<RangeInclusive<usize>>> {
        let budget = &self.server.budget;
        let (mut cursor, mut count) = (Some(0), 1);
        let (mut total, mut largest) = (0, FRAMING);
        while let Some(at) = cursor {
            let bytes = least.max(largest)..=most.min(count * MAX_VALUE);
            let _reserved = budget.reserve(self.server, bytes).await?;
            let words;
            (words, cursor) = self.slice(at, count).await?;
            for size in words.iter().map(|word| word.len() + FRAMING) {
                total += size;
                largest = largest.max(size);
            }
            if total > MAX_SIZE {
                return Ok(None);
            }
            // Large entries may follow small ones, so the room also limits slices of small entries.
            let room = budget.room(self.server).await?;
            let longest = (room / MAX_VALUE).clamp(SHORT_SLICE, LONG_SLICE);
            count = (room.min(MAX_VALUE) / largest).clamp(1, longest.min(2 * count));
        }
        Ok(Some(total..=total))
    }

    /// Returns about `count` entries, and the cursor for the next ones. The first cursor is 0.
    async fn slice(&self, cursor: u64, count: usize) -> anyhow::Result<(Vec<Word>, Option<u64>)> {
        let scan = match self.type_name {
            "hash" => "HSCAN",
            "set" => "SSCAN",
            "zset" => "ZSCAN",
            _ => {
                let next = cursor + count as u64;
                let mut command = cmd("LRANGE");
                command.arg(self.key).arg(cursor).arg(next - 1);
                let items = self.server.query(&command).await?;
                return Ok((items, (next < self.length as u64).then_some(next)));
            }
        };
        let mut command = cmd(scan);
        command.arg(self.key).arg(cursor).arg("COUNT").arg(count);
        let (next, words): (u64, Vec<Word>) = self.server.query(&command).await?;
        Ok((words, (next != 0).then_some(next)))
    }
}

/// A larger collection cannot fit, even allowing for Redis's overhead and for repeats in a scan.
const MAX_SIZE: usize = 8 << 20;
/// LZF encodes at most 264 bytes in three.
const BEST_COMPRESSION: usize = 88;
/// About how many bytes the protocol adds to a word.
const FRAMING: usize = 8;
/// The most entries in a slice at a full server. Fewer would take too many round trips.
const SHORT_SLICE: usize = 16;
/// The most entries in a slice at any server.
const LONG_SLICE: usize = 256;
