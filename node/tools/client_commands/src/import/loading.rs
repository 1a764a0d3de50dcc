//! The loop of an import that writes loads, and the choice between loads and single writes.

use anyhow::ensure;

use super::load::{Load, LoadWrite, Member};
use super::plan::ImportPlan;
use super::precheck::Checked;
use super::progress::{Progress, RecordStatus};
use super::run::ImportRun;
use super::source::RecordReader;
use super::windows::{Entry, Group, Window, Windows, bytes_of};
use super::write::{FinishedWrite, WriteFailure, WriteOutcome};
use crate::export::ExportRecord;
use starling::{Client, Key, OperationId};

/// The result of a task that writes.
pub(super) enum Finished {
    Record(FinishedWrite),
    /// The writes of a load with `size` records. Those that are missing were not sent.
    Load {
        size: usize,
        writes: Vec<FinishedWrite>,
    },
    /// A load that no owner has applied, because some of its keys refuse their values.
    Refused(Load),
}

/// Lets an import begin with loads if they have the same effect as its single writes would.
///
/// # Errors
/// If an import that began with loads would form other loads in this run.
pub(super) fn choose(
    client: &Client,
    plan: &ImportPlan,
    checked: &Checked,
    progress: &mut Progress,
) -> anyhow::Result<()> {
    let map = client.topology();
    let digest = checked.windows.digest(map.partitions());
    if !progress.has_written_nothing() {
        ensure!(
            progress.loads().is_none_or(|begun| begun == digest),
            "this import began with options that read other records from the file, such as \
             another --skip-footer or --separator; nothing more was imported: run the command \
             with the options of its first run"
        );
        return Ok(());
    }
    let are_keys_distinct =
        checked.remarks.repeats.count == 0 && !checked.windows.has_stray_sibling;
    // A load goes to no stand-in, and has one time to live for values, not one for each key.
    let is_plain_bucket = plan.has_siblings()
        && plan.bucket_ttl.key_expiry.is_none()
        && !map.bucket(&plan.bucket).is_some_and(|bucket| bucket.sloppy);
    if are_keys_distinct && is_plain_bucket && !plan.replaces {
        progress.begin_loads(digest);
    }
    Ok(())
}

impl ImportRun<'_> {
    /// Writes the records window by window. Returns the number of records.
    pub(super) async fn read_windows(
        &mut self,
        records: &mut RecordReader,
        windows: &Windows,
    ) -> anyhow::Result<u64> {
        let (import, map) = (self.import, self.client.topology());
        let partition_of = |key: &Key| map.ring_partition(&import.plan.bucket, &key.partition);
        let mut next = 1;
        for &digest in &windows.digests {
            let window = Window::read(records, &import.plan)?;
            ensure!(
                window.digest() == digest,
                "{} has changed during the import; the records written so far are kept: put the \
                 file back, and run the same command again",
                import.source.file.display()
            );
            for group in window.into_groups(partition_of) {
                match group {
                    Group::Load(members) if !self.progress.is_split(next) => {
                        let first = next;
                        next += members.len() as u64;
                        self.write_load(first, members).await?;
                    }
                    Group::Load(members) => {
                        for (line, record) in members {
                            let record = Ok(record);
                            self.write_entry(next, Entry { line, record }).await?;
                            next += 1;
                        }
                    }
                    Group::Alone(entry) => {
                        self.write_entry(next, entry).await?;
                        next += 1;
                    }
                }
            }
        }
        Ok(next - 1)
    }

    async fn write_entry(&mut self, number: u64, entry: Entry) -> anyhow::Result<()> {
        let status = self.begin(number);
        if status == RecordStatus::Done {
            return Ok(());
        }
        self.limit
            .record_size(entry.record.as_ref().map_or(0, bytes_of));
        self.write_alone(number, entry.line, status, entry.record)
            .await
    }

    /// Starts a load unless it is done, and waits for room for the next write.
    async fn write_load(
        &mut self,
        first: u64,
        members: Vec<(u64, ExportRecord)>,
    ) -> anyhow::Result<()> {
        let numbers = first..first + members.len() as u64;
        let statuses = Vec::from_iter(numbers.clone().map(|number| self.begin(number)));
        if statuses.iter().all(|status| *status == RecordStatus::Done) {
            return Ok(());
        }
        ensure!(
            !self.import.plan.replaces,
            "this import began without --replace, and cannot go on with it; the records written \
             so far are kept: remove --replace to finish the import, or add --restart to replace \
             the values of all its keys"
        );
        let mut must_save = false;
        for number in numbers {
            must_save |= self.progress.announce(number);
        }
        if must_save {
            self.save(self.ahead())?;
        }
        // The first record may need its own id later.
        let (high, low) = self.progress.operation_client();
        let operation = OperationId {
            client: (high, !low),
            sequence: first,
        };
        let tried_before = statuses
            .into_iter()
            .filter_map(RecordStatus::tried_before)
            .max();
        let write = LoadWrite::new(self.client, &self.import.plan, operation, tried_before);
        let member = |(line, record)| Member {
            line,
            record,
            is_stored: false,
        };
        let members = Vec::from_iter(members.into_iter().map(member));
        self.loading += members.len();
        self.writes.spawn(run_load(write, Load { first, members }));
        self.make_room().await
    }

    /// Writes the records of a refused load alone, so that each gets its own result. They follow
    /// each other in one task, which keeps to the limit on writes in flight.
    pub(super) fn split(&mut self, load: Load) -> anyhow::Result<()> {
        let Load { first, members } = load;
        let size = members.len();
        self.progress.split(first, first + size as u64 - 1);
        let mut pending = Vec::new();
        for (number, member) in (first..).zip(members) {
            if member.is_stored {
                self.finish_write(member.finished(number, Ok(WriteOutcome::Repeated)))?;
            } else {
                pending.push(self.write_of(number, member.line, member.record, None));
            }
        }
        self.save(self.ahead())?;
        self.writes.spawn(async move {
            let mut writes = Vec::new();
            for write in pending {
                let finished = write.await;
                let result = finished.result.as_ref();
                let stops_import = result.is_err_and(|failure| failure.error.is_transient());
                writes.push(finished);
                if stops_import {
                    break;
                }
            }
            Finished::Load { size, writes }
        });
        Ok(())
    }
}

impl Member {
    fn finished(self, number: u64, result: Result<WriteOutcome, WriteFailure>) -> FinishedWrite {
        FinishedWrite {
            number,
            line: self.line,
            key: self.record.key,
            result,
        }
    }
}

/// Writes a load, and gives each record the result. A failure that concerns no particular key is
/// the error of every record, and the next run sends the load again.
async fn run_load(write: LoadWrite, mut load: Load) -> Finished {
    let Some(result) = write.run(&mut load).await.transpose() else {
        return Finished::Refused(load);
    };
    let size = load.members.len();
    let writes = (load.first..).zip(load.members).map(|(number, member)| {
        let result = match result {
            Ok(_) if member.is_stored => Ok(WriteOutcome::Repeated),
            _ => result.clone(),
        };
        member.finished(number, result)
    });
    let writes = writes.collect();
    Finished::Load { size, writes }
}
