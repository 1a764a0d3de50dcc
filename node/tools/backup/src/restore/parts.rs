//! A restore in parts, which several machines run side by side. Each part takes every nth partition
//! of the backup, so no two parts write the same key.
//!
//! ```text
//!   a part begins     claims its number     notes `Shared`, which keeps other restores out
//!   a part ends       notes `PartDone`      reads the notes
//!   all are done      sets the size limit   removes `Shared` and the mark
//! ```
//!
//! If two parts end concurrently, at least one sees the other's note, and the last step is
//! idempotent. `PartDone` is kept, so rerunning a part cannot resurrect deleted keys.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use super::notes::Note;
use super::targets::Target;
use super::{Event, Mode, Restore, hash_of};
use crate::error::Error;

/// One of the parts of a restore, written as `3/16`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// From 1 to `count`.
    number: u32,
    pub(super) count: u32,
}

/// The state of all parts, reported whenever a part ends.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartsReport {
    /// The numbers of the parts that have not finished.
    pub unfinished: BTreeSet<u32>,
    /// The numbers of the parts that could not write some keys.
    pub incomplete: BTreeSet<u32>,
}

impl Part {
    /// Selects this part's share of the restore's partitions.
    pub(super) fn select<T>(self, all: Vec<T>) -> Vec<T> {
        all.into_iter()
            .skip(self.number as usize - 1)
            .step_by(self.count as usize)
            .collect()
    }
}

impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbers = text.split_once('/');
        match numbers.and_then(|(number, count)| number.parse().ok().zip(count.parse().ok())) {
            Some((number @ 1.., count @ ..=MAX_PARTS)) if number <= count => {
                Ok(Self { number, count })
            }
            _ => Err(format!(
                "name a part from 1/N to N/N, such as 3/16; N is at most {MAX_PARTS}"
            )),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.count)
    }
}

impl Restore<'_> {
    /// Returns the hash that all parts share, and the number of this part.
    pub(super) fn part_id(&self) -> Option<(u128, u32)> {
        let part = self.options.part?;
        let is_plain = self.options.mode == Mode::Empty;
        Some((
            hash_of(&(self.selection_id(), is_plain, part.count)),
            part.number,
        ))
    }

    pub(super) fn shared_note(&self) -> Option<Note> {
        Some(Note::Shared(self.part_id()?.0, self.options.part?.count))
    }

    /// Returns whether an earlier run has finished this part in a bucket.
    pub(super) fn has_finished(&self, target: &Target) -> bool {
        self.part_id()
            .is_some_and(|(id, number)| target.notes.contains(&Note::PartDone(id, number)))
    }

    /// Refuses `--part` if the mode does not support parts, and refuses buckets that belong to a
    /// different unfinished restore in parts.
    pub(super) fn check_parts(&self) -> Result<(), Error> {
        let options = self.options;
        let may_split = matches!(options.mode, Mode::Empty | Mode::Missing);
        if options.part.is_some() && !may_split {
            return Err(Error::Refused(CANNOT_SPLIT.to_owned()));
        } else if options.forgets_parts {
            return Ok(());
        }
        for target in &self.targets {
            for &note in &target.notes {
                if let Note::Shared(_, count) = note
                    && Some(note) != self.shared_note()
                {
                    return Err(Error::Refused(format!(
                        "bucket {} belongs to an unfinished restore in {count} parts; nothing was \
                         written: run its remaining parts with the --backup and options that \
                         `starling status` names, or give it up with --forget-parts --missing \
                         instead of --part",
                        target.name
                    )));
                }
            }
        }
        Ok(())
    }

    /// Returns the notes of earlier restores in parts that this restore replaces or gives up.
    pub(super) fn replaced_parts(&self, target: &Target) -> Vec<Note> {
        let id = self.part_id().map(|(id, _)| id);
        let is_shared = |note: &Note| matches!(note, Note::Shared(..));
        let gives_up = self.options.forgets_parts && target.notes.iter().any(is_shared);
        let is_replaced = |note: &Note| match *note {
            Note::LimitDue(_) => false,
            Note::Unfinished(mark) => gives_up && mark.parts > 0,
            Note::Filling(other) | Note::Finished(other, _) | Note::Reached(other, ..) => {
                gives_up && other != self.id()
            }
            _ => {
                (id.is_some() || self.options.forgets_parts)
                    && note.shared_id().is_some_and(|other| Some(other) != id)
            }
        };
        target.notes.iter().copied().filter(is_replaced).collect()
    }

    /// Returns the note that says that this run has left out keys, if it has.
    pub(super) fn incomplete_note(&self) -> Option<Note> {
        self.has_left_out_keys.get().then(|| match self.part_id() {
            Some((id, number)) => Note::PartIncomplete(id, number),
            None => Note::LeftOut(self.id()),
        })
    }

    /// Records that this part has written its keys.
    pub(super) async fn finish_part(&self, (id, number): (u128, u32)) -> Result<(), Error> {
        let done = Vec::from_iter(
            self.incomplete_note()
                .into_iter()
                .chain([Note::PartDone(id, number)]),
        );
        for (claim, target) in self.claims.iter().zip(&self.targets) {
            // The bucket may have been emptied since the last write to it.
            claim.renew_now(&self.notes).await?;
            self.notes.write(&target.name, &done, &[]).await?;
        }
        Ok(())
    }

    /// Completes the buckets whose parts are all done, and reports the state of the parts.
    pub(super) async fn conclude_parts(&self) -> Result<(), Error> {
        let Some(shared @ Note::Shared(id, count)) = self.shared_note() else {
            return Ok(());
        };
        let mut report = PartsReport::default();
        for target in &self.targets {
            let notes = self.notes.read(&target.name).await?;
            let is_done = |number| notes.contains(&Note::PartDone(id, number));
            let is_incomplete = |&number: &u32| notes.contains(&Note::PartIncomplete(id, number));
            report
                .unfinished
                .extend((1..=count).filter(|&number| !is_done(number)));
            report.incomplete.extend((1..=count).filter(is_incomplete));
            if (1..=count).all(is_done) && notes.contains(&shared) {
                self.conclude(target, &notes).await?;
            }
        }
        if report.unfinished.is_empty() {
            self.unpin_backups().await;
        }
        (self.observer)(Event::Parts(&report));
        Ok(())
    }
}

pub(super) const MAX_PARTS: u32 = 256;
const CANNOT_SPLIT: &str = "only a plain restore or one with --missing has parts; nothing was \
                            written: omit --part";

#[cfg(test)]
mod tests {
    use super::Part;

    #[test]
    fn each_partition_belongs_to_one_part() {
        for count in [1, 3, 16, 256] {
            let parts =
                (1..=count).map(|number| format!("{number}/{count}").parse::<Part>().unwrap());
            let mut all = Vec::from_iter(parts.flat_map(|part| part.select(Vec::from_iter(0..20))));
            all.sort_unstable();
            assert_eq!(all, Vec::from_iter(0..20));
        }
    }

    #[test]
    fn a_part_outside_of_its_restore_is_refused() {
        for text in ["", "3", "0/4", "5/4", "0/0", "1/257", "-1/4", "1/4/4"] {
            assert!(text.parse::<Part>().is_err(), "{text}");
        }
    }
}
