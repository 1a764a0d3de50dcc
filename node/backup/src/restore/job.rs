//! Sends the reads and writes that a [`KeyRestore`] asks for.

use std::time::Duration;

use serde_bytes::ByteBuf;

use super::key::{KeyRestore, RestoreStep, RestoreWrite};
use super::targets::Target;
use super::{Event, Outcome, Restore};
use crate::clock::wall_ms;
use crate::error::{Error, may_pass, persist};
use starling::wire::{Content, Edit, Mutation};
use starling::{Bucket, Context, ErrorKind, Key, Kind};

/// A key to restore.
pub(super) struct Job<'a> {
    pub(super) restore: &'a Restore<'a>,
    pub(super) target: &'a Target,
    pub(super) key: Key,
    pub(super) machine: KeyRestore,
}

impl Job<'_> {
    /// Restores the key, and reports the outcome. Fails only if other keys would fail too.
    pub(super) async fn run(mut self) -> Result<(), Error> {
        let concerns_all = |error: &starling::Error| {
            may_pass(error)
                || matches!(
                    error.kind(),
                    ErrorKind::Denied | ErrorKind::DiskFull | ErrorKind::UnknownBucket
                )
        };
        let outcome = match self.drive().await {
            Err(Error::Cluster(error)) if !concerns_all(&error) => {
                Outcome::Failed(error.to_string())
            }
            result => result?,
        };
        self.restore.report(self.target, &self.key, &outcome);
        Ok(())
    }

    async fn drive(&mut self) -> Result<Outcome, Error> {
        let (restore, is_strong) = (self.restore, self.target.saved.is_strong);
        let hash = restore.hash(self.target, &self.key);
        let (mut context, mut version) = (None, None);
        loop {
            match self.machine.next_step() {
                RestoreStep::ReadContents if is_strong => {
                    let contents;
                    (contents, version) = self.read_strong().await?.unzip();
                    self.machine.handle_contents(Vec::from_iter(contents), 0);
                }
                RestoreStep::ReadContents => {
                    let contents = self.read().await?;
                    self.machine.handle_contents(contents, wall_ms());
                }
                RestoreStep::ReadContext => context = self.read_context().await?,
                RestoreStep::Begin => restore.begun.borrow_mut().begin(hash)?,
                RestoreStep::Write(write) if is_strong => {
                    match self.write_strong(&write, version).await {
                        Err(error) if error.is(ErrorKind::NotCurrent) => {
                            return Ok(Outcome::Kept);
                        }
                        written => written?,
                    }
                }
                RestoreStep::Write(write) => {
                    (restore.observer)(Event::Writing);
                    self.write(write, context.as_ref()).await?;
                }
                RestoreStep::Done(outcome) => {
                    if !restore.options.is_dry_run {
                        restore.begun.borrow_mut().end(hash)?;
                    }
                    return Ok(outcome);
                }
            }
        }
    }

    async fn read(&self) -> Result<Vec<Content>, Error> {
        persist(async |_| {
            let pages = self.bucket().contents(&self.key, self.target.saved.kind);
            let (mut pages, mut all) = (pages.r(self.majority()), Vec::new());
            while let Some(page) = pages.next_page().await? {
                all.extend(page);
            }
            Ok::<_, Error>(all)
        })
        .await
    }

    /// A key that does not fit into a message has no context.
    async fn read_context(&self) -> Result<Option<Context>, Error> {
        let read = |_| {
            self.bucket()
                .state(&self.key, self.target.saved.kind)
                .r(self.majority())
        };
        match persist(read).await {
            Err(error) if error.is(ErrorKind::TooLarge) => Ok(None),
            found => Ok(Some(found?.context().clone())),
        }
    }

    async fn write(&self, mut step: RestoreWrite, context: Option<&Context>) -> Result<(), Error> {
        let (bucket, majority) = (self.bucket(), self.majority());
        if let Some(edit) = step.edits.first_mut().filter(|_| step.continues_list) {
            *edit = persist(async |_| {
                let mut moved = edit.clone();
                bucket
                    .move_to_end(&self.key, &mut moved, Some(majority))
                    .await?;
                Ok::<_, Error>(moved)
            })
            .await?;
        }
        let ttl = step
            .expires_ms
            .map(|it| Duration::from_millis(it.saturating_sub(wall_ms()).max(1)));
        let operation = self.restore.client.next_operation();
        persist(|age| {
            let write = bucket
                .change_all(&self.key, step.edits.clone())
                .w(majority)
                .sloppy(false);
            let write = match context.filter(|_| step.has_context) {
                Some(context) => write.context(context),
                None => write.blind(),
            };
            let write = ttl
                .into_iter()
                .fold(write.no_ttl(), |write, ttl| write.ttl(ttl));
            write.operation_id(operation).tried_before(age)
        })
        .await?;
        Ok(())
    }

    /// Returns the value of a strong key, and its version.
    async fn read_strong(&self) -> Result<Option<(Content, u64)>, Error> {
        let bucket = self.restore.client.strong(&self.target.name);
        let found = persist(|_| bucket.get(&self.key)).await?;
        Ok(found.map(|found| {
            let content = Content {
                edit: Edit::of_key(Kind::Value, Mutation::Put(ByteBuf::from(found.value))),
                expires_ms: None,
            };
            (content, found.version)
        }))
    }

    async fn write_strong(&self, step: &RestoreWrite, version: Option<u64>) -> Result<(), Error> {
        let (bucket, key) = (self.restore.client.strong(&self.target.name), &self.key);
        let operation = self.restore.client.next_operation();
        persist(|age| {
            let write = match (step.edits.first().map(|it| &it.mutation), version) {
                (Some(Mutation::Put(value)), None) => bucket.create(key, &value[..]),
                (Some(Mutation::Put(value)), Some(version)) => {
                    bucket.put(key, &value[..]).if_version(version)
                }
                _ => bucket.delete(key).if_version(version.unwrap_or(0)),
            };
            write.operation_id(operation).tried_before(age)
        })
        .await?;
        Ok(())
    }

    fn bucket(&self) -> Bucket {
        self.restore.client.bucket(&self.target.name)
    }

    fn majority(&self) -> u8 {
        self.restore.majority(self.target, &self.key)
    }
}
