//! Makes sure that a bucket holds the earlier backup of `--since`. Such a restore writes only the
//! changes, so any other bucket would end without the keys that have not changed.
//!
//! Every restore leaves a note, and emptying a bucket removes its notes. A bucket that is younger
//! than the life of a note, and has none, was therefore not filled by a restore.

use super::notes::{self, Note};
use super::targets::Target;
use super::{Mode, Restore};
use crate::error::Error;

impl Restore<'_> {
    /// Finds the empty buckets, which get all keys, and refuses those that hold something else than
    /// the earlier backup.
    pub(super) async fn check_since(&mut self) -> Result<(), Error> {
        for at in 0..self.targets.len() {
            let target = &self.targets[at];
            let Mode::Since(earlier) = &self.options.mode else {
                break;
            };
            if target.is_empty
                || earlier.bucket(&target.saved.name).is_none()
                || !self.is_unrestored(target)
            {
                continue;
            }
            if !target.first_keys(self.client, 1).await?.is_empty() {
                return Err(Error::Refused(format!(
                    "bucket {} has keys, but no restore has filled it since it was created or \
                     emptied, so --since would leave out the keys that have not changed after \
                     backup {}; nothing was written: use --replace or --missing instead",
                    target.name, earlier.id
                )));
            }
            self.targets[at].is_empty = true;
        }
        Ok(())
    }

    /// Returns whether a live bucket is known to be neither the saved bucket nor a restored copy.
    fn is_unrestored(&self, target: &Target) -> bool {
        let Some(since_ms) = target.since_ms() else {
            return false;
        };
        let map = self.client.topology();
        let formings = self.backup.forming.zip(map.forming());
        let is_saved_bucket = target.name == target.saved.name
            && self.backup.cluster == map.cluster()
            && formings.is_none_or(|(saved, live)| saved == live)
            && since_ms <= self.backup.ended_ms;
        let would_have_notes = self.time.now_ms().saturating_sub(since_ms) < notes::TTL_MS;
        let own = self.mark(target);
        let shows_restore = |note: &Note| match *note {
            Note::Ended(mark) => mark.fills_bucket(),
            Note::Unfinished(mark) => mark == own,
            _ => false,
        };
        self.options.has_whole_buckets()
            && !is_saved_bucket
            && would_have_notes
            && !target.notes.iter().any(shows_restore)
    }
}
