//! The progress of an import, in a small file that lets the next run continue.
//!
//! Writes finish out of order. So the file has the number of a record up to which all are done, the
//! few finished records after it, and the records that could not be imported, which the next run
//! tries again. The first list is limited by the writes in flight, the second by `--max-errors`.
//!
//! ```text
//!   1 ... through     done, except for `failed`
//!     ... begun       possibly sent, at `since_ms` or later; done if in `beyond`
//!     ...             never sent
//! ```
//!
//! The file also has the random part of the operation ids. It is saved before the first write, so
//! every resumption sends a record with the same id, and no other import does. And it
//! names the generation of the bucket, because a record is done only in that generation.
//!
//! An import that began with loads numbers its records in the order in which it sends them
//! (`windows`). It keeps to loads, and an import that began with single writes keeps to those,
//! because the cluster would not recognise a record that comes again in the other form.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::progress_file::JobLock;
use crate::text::randomness_error;
use atomic_file::{FileAccess, replace_file};
use views::generation::Generation;

/// What one plan has imported of one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Progress {
    /// Version of this format.
    v: u8,
    /// Identifies plan, file and cluster.
    id: (u64, u64),
    /// The client part of the operation ids.
    run: (u64, u64),
    /// All records up to this one are done, except for `failed`.
    through: u64,
    /// Records after `through` that are done.
    beyond: BTreeSet<u64>,
    /// Records that could not be imported.
    failed: BTreeSet<u64>,
    /// The failed records that may have been written after all, at `since_ms` or later.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    retried: BTreeSet<u64>,
    /// Records after this one were never sent.
    begun: u64,
    /// When the first record was sent that is not done yet, in milliseconds since the Unix epoch.
    since_ms: u64,
    /// The generation of the bucket that has the records. `None` until the import begins to write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) generation: Option<Generation>,
    /// Identifies the members of all loads. `None` if each record is written alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    loads: Option<u64>,
    /// The first and last record of each load that was refused, and whose records are written
    /// alone. A load stays here until all of them are written.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    split: BTreeMap<u64, u64>,
    /// When the first record was sent that has failed in this run, but may have been written.
    #[serde(skip)]
    uncertain_since_ms: Option<u64>,
    /// Records that this run has started and not finished, and when it started them.
    #[serde(skip)]
    in_flight: BTreeMap<u64, u64>,
    /// The last record that was read from the file.
    #[serde(skip)]
    read: u64,
    /// Records that an earlier run may have sent without learning the result.
    #[serde(skip)]
    earlier: EarlierRun,
}

/// What the progress file says about writes with an unknown outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct EarlierRun {
    /// Records after this one were never sent.
    begun: u64,
    /// The earliest time at which they may have been sent, in milliseconds since the Unix epoch.
    since_ms: u64,
    /// Whether they are sent again however old they are.
    ignores_age: bool,
}

/// Whether a record must be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordStatus {
    /// It is already written.
    Done,
    /// It was never sent.
    New,
    /// It may have been sent this long ago.
    MaybeSent(Duration),
}

/// What has become of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordEnding {
    Written,
    Failed,
    /// The record was refused, but an earlier attempt may have been applied.
    Uncertain,
}

impl RecordStatus {
    /// Returns how long ago an earlier run may have sent the record.
    pub(super) fn tried_before(self) -> Option<Duration> {
        match self {
            Self::MaybeSent(ago) => Some(ago),
            Self::Done | Self::New => None,
        }
    }
}

impl Progress {
    /// Creates the progress of an import that has not started.
    pub(super) fn new(id: (u64, u64)) -> anyhow::Result<Self> {
        let random = || getrandom::u64().map_err(randomness_error);
        Ok(Self {
            v: VERSION_WITHOUT_LOADS,
            id,
            run: (random()?, random()?),
            through: 0,
            beyond: BTreeSet::new(),
            failed: BTreeSet::new(),
            retried: BTreeSet::new(),
            begun: 0,
            since_ms: 0,
            generation: None,
            loads: None,
            split: BTreeMap::new(),
            uncertain_since_ms: None,
            in_flight: BTreeMap::new(),
            read: 0,
            earlier: EarlierRun::default(),
        })
    }

    /// Loads the progress of an earlier run. If there is none, or if that run has written nothing,
    /// the import starts from the beginning.
    pub(super) fn load(path: &Path, id: (u64, u64)) -> anyhow::Result<Self> {
        let text = match fs::read_to_string(path) {
            Ok(text) if text.is_empty() => return Self::new(id),
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Self::new(id),
            Err(error) => return Err(error).with_context(|| path.display().to_string()),
        };
        let name = path.display();
        let parsed = serde_json::from_str::<Self>(&text);
        if parsed.as_ref().is_ok_and(Self::has_written_nothing) {
            return Self::new(id);
        }
        let fields = serde_json::from_str::<serde_json::Value>(&text).unwrap_or_default();
        // Ignoring such a file would add to counters a second time.
        ensure!(
            !fields["through"].is_u64() || !fields["generation"].is_null(),
            "{name} was written by a version before 0.6.0; nothing was imported: finish the import \
             with that version. If it had written nothing, or if all records may be written \
             again, use --restart"
        );
        let mut progress = parsed.with_context(|| {
            format!(
                "{name} is not a progress file; nothing was imported: remove it or use --restart"
            )
        })?;
        if !(VERSION_WITHOUT_LOADS..=VERSION).contains(&progress.v) || progress.id != id {
            bail!(
                "{name} belongs to an import of another file, or into another cluster, bucket or \
                 key, or with other options for fields; nothing was imported. A changed file \
                 counts as another file, and all of its records would be written again: put \
                 corrected records into a new file, name another --progress-file, or use \
                 --restart if the earlier import no longer matters"
            );
        }
        progress.earlier = EarlierRun {
            begun: progress.begun,
            since_ms: progress.since_ms,
            ignores_age: false,
        };
        Ok(progress)
    }

    /// Returns the client part of the operation ids.
    pub(super) fn operation_client(&self) -> (u64, u64) {
        self.run
    }

    /// Returns what identifies the loads of the import, if it began with loads.
    pub(super) fn loads(&self) -> Option<u64> {
        self.loads
    }

    /// Lets an import that has sent nothing write the loads that `digest` identifies.
    pub(super) fn begin_loads(&mut self, digest: u64) {
        self.v = VERSION;
        self.loads = Some(digest);
    }

    /// Notes that the records of a load are written alone. This must be saved before the first of
    /// them is sent, or the next run could send the load as well.
    pub(super) fn split(&mut self, first: u64, last: u64) {
        self.split.insert(first, last);
    }

    /// Whether the records of the load that begins with `first` are written alone.
    pub(super) fn is_split(&self, first: u64) -> bool {
        self.split.contains_key(&first)
    }

    /// Whether it is certain that no record was written.
    pub(super) fn has_written_nothing(&self) -> bool {
        let count = |records: &BTreeSet<u64>| u64::try_from(records.len()).unwrap_or(u64::MAX);
        let finished = self.through.saturating_add(count(&self.beyond));
        let is_settled = self.in_flight.is_empty() && self.retried.is_empty();
        finished == count(&self.failed) && self.begun <= self.through && is_settled
    }

    /// Sends records that an earlier run may have sent as first attempts, which are never too old.
    pub(super) fn ignore_age(&mut self) {
        self.earlier.ignores_age = true;
    }

    /// Returns whether a record must be written. If so, it is in flight from now on.
    pub(super) fn start(&mut self, record: u64, now: Duration) -> RecordStatus {
        self.read = record;
        let is_done = record <= self.through || self.beyond.contains(&record);
        if is_done && !self.failed.contains(&record) {
            return RecordStatus::Done;
        }
        let EarlierRun {
            begun,
            since_ms,
            ignores_age,
        } = self.earlier;
        let is_open = self.retried.contains(&record) || (!is_done && record <= begun);
        let maybe_sent = is_open && !ignores_age;
        let started_ms = if maybe_sent { since_ms } else { millis(now) };
        self.in_flight.insert(record, started_ms);
        if maybe_sent {
            // An age of zero would mean a first attempt.
            let ago = now.saturating_sub(Duration::from_millis(since_ms));
            RecordStatus::MaybeSent(ago.max(Duration::from_millis(1)))
        } else {
            RecordStatus::New
        }
    }

    /// Notes that a record is about to be sent. Returns whether the progress must be saved first,
    /// because the file does not yet say that the record may have been sent.
    pub(super) fn announce(&mut self, record: u64) -> bool {
        let is_new_retry = self.failed.contains(&record) && self.retried.insert(record);
        is_new_retry || record > self.begun
    }

    /// Records that the write of a record has finished, or that it could not be imported.
    pub(super) fn finish(&mut self, record: u64, ending: RecordEnding) {
        let started_ms = self.in_flight.remove(&record);
        if ending == RecordEnding::Uncertain {
            self.retried.insert(record);
            self.uncertain_since_ms = self.uncertain_since_ms.into_iter().chain(started_ms).min();
        } else {
            self.retried.remove(&record);
        }
        if ending == RecordEnding::Written {
            self.failed.remove(&record);
        } else {
            self.failed.insert(record);
        }
        if record > self.through {
            self.beyond.insert(record);
        }
        let first_open = self.in_flight.keys().next().copied().unwrap_or(u64::MAX);
        let through = self.read.min(first_open.saturating_sub(1));
        if through > self.through {
            self.through = through;
            self.beyond = self.beyond.split_off(&through.saturating_add(1));
        }
    }

    /// Saves the progress. Records in flight count as not done. The next `ahead` records, which are
    /// not read yet, count as possibly sent.
    pub(super) fn save(&mut self, path: &Path, now: Duration, ahead: u64) -> anyhow::Result<()> {
        let EarlierRun {
            begun,
            since_ms,
            ignores_age,
        } = self.earlier;
        let is_open = self.through < begun;
        self.begun = self
            .read
            .saturating_add(ahead)
            .max(if is_open { begun } else { 0 });
        let started = self
            .in_flight
            .values()
            .copied()
            .chain(self.uncertain_since_ms);
        let has_unread_retry = self.retried.last().is_some_and(|last| *last > self.read);
        let keeps_age = (is_open || has_unread_retry) && !ignores_age;
        let started = started.chain(keeps_age.then_some(since_ms));
        self.since_ms = started.min().unwrap_or_else(|| millis(now));
        self.split.retain(|&first, &mut last| {
            last > self.through || self.failed.range(first..=last).next().is_some()
        });
        replace_file(path, &serde_json::to_vec(self)?, FileAccess::Owner).context(
            "the progress could not be saved; the records imported so far are kept. Use \
             --progress-file to save it elsewhere",
        )
    }
}

/// Reserves a path for the progress of this run.
pub(super) fn lock(path: &Path) -> anyhow::Result<JobLock> {
    check_path(path)?;
    JobLock::acquire(path).map_err(|error| {
        // Another path is no remedy for a running import: all records would be written twice.
        let failure = if error.is::<std::io::Error>() {
            "the progress could not be saved; nothing was imported. Use --progress-file to save it \
             elsewhere"
        } else {
            "nothing was imported"
        };
        error.context(failure)
    })
}

/// Refuses a path at which saving the progress would destroy another file.
fn check_path(path: &Path) -> anyhow::Result<()> {
    // This name is reserved, so `--restart` may replace such a file even if it is damaged.
    if path
        .extension()
        .is_some_and(|end| end == "starling-progress")
    {
        return Ok(());
    }
    // `replace_file` writes to the second name first.
    for path in [path, &path.with_added_extension("tmp")] {
        let name = path.display();
        ensure!(
            is_replaceable(path).with_context(|| name.to_string())?,
            "{name} is not a progress file, and would be overwritten; nothing was imported: give \
             --progress-file another name"
        );
    }
    Ok(())
}

/// Whether a file is missing, empty, or starts like a progress file of any version.
fn is_replaceable(path: &Path) -> std::io::Result<bool> {
    match fs::metadata(path) {
        Ok(found) if found.is_file() => {}
        Ok(_) => return Ok(false),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(true),
        Err(error) => return Err(error),
    }
    let mut start = Vec::new();
    File::open(path)?.take(256).read_to_end(&mut start)?;
    let start = String::from_utf8_lossy(&start);
    let is_progress = |v| start.starts_with(&format!(r#"{{"v":{v},"id":["#));
    Ok(start.is_empty() || ((1..=VERSION).any(is_progress) && start.contains(r#"],"through":"#)))
}

/// Removes a progress file, if it exists.
pub(super) fn remove(path: &Path) -> anyhow::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| path.display().to_string())
        }
        _ => Ok(()),
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Version of the file format. Version 1 numbered records by line feeds. In version 2, the
/// operation ids depended only on plan, file and cluster.
const VERSION: u8 = 4;
/// The version of an import without loads, which 0.7.0 writes and expects too.
const VERSION_WITHOUT_LOADS: u8 = 3;

#[cfg(test)]
mod tests;
