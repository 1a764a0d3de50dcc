//! Sends the reads and writes that a [`KeyRestore`] asks for.

use std::time::Duration;

use serde_bytes::ByteBuf;

use super::key::{KeyRestore, RestoreStep, RestoreWrite};
use super::notes::Note;
use super::targets::TargetIndex;
use super::{Event, Outcome, Reason, Restore};
use crate::clock::millis;
use crate::error::{Error, persist};
use starling::wire::{
    Content, Edit, KeySurvey, Mutation, Part, ReadRequest, RestoreAction, RestoreResponse,
    WriteItem,
};
use starling::{Bucket, ErrorKind, Key, Kind, Scope};

/// A key to restore.
pub(super) struct Job<'a> {
    pub(super) restore: &'a Restore<'a>,
    pub(super) index: TargetIndex,
    pub(super) key: Key,
    pub(super) machine: KeyRestore,
}

/// The read results on which a job's writes are based.
#[derive(Default)]
struct Seen {
    context: ByteBuf,
    /// The version of a strong key.
    version: Option<u64>,
}

impl Job<'_> {
    /// Restores the key, and reports the outcome. Fails only if other keys would fail too.
    pub(super) async fn run(mut self) -> Result<(), Error> {
        let concerns_all = |error: &starling::Error| {
            error.is_transient()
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
        self.restore.report(self.index, &self.key, &outcome);
        Ok(())
    }

    /// Reads a key whose load was refused. Returns true if the key can join another load.
    pub(super) async fn is_missing(&mut self) -> bool {
        let contents = self.read_contents().await;
        if contents.as_ref().is_ok_and(Vec::is_empty) {
            return true;
        }
        self.machine.handle_existing();
        // After an error, `run` reads the key again, and decides what the error means.
        if let Ok(contents) = contents {
            let now_ms = self.restore.time.now_ms();
            self.machine.handle_contents(contents, now_ms);
        }
        false
    }

    async fn drive(&mut self) -> Result<Outcome, Error> {
        let restore = self.restore;
        let mut seen = Seen::default();
        let target = restore.target(self.index);
        let hash = restore.hash(self.index, &self.key);
        let begun = [Note::Begun(hash)];
        let is_strong = target.saved.is_strong;
        let mut is_begun = target.notes.contains(&begun[0]) && !restore.options.is_dry_run;
        loop {
            match self.machine.next_step() {
                RestoreStep::Begin => {
                    restore.notes.write(&target.name, &begun, &[]).await?;
                    is_begun = true;
                }
                RestoreStep::Write(write) => match self.write(write, &seen).await {
                    Err(error) if error.is(ErrorKind::NotCurrent) && is_strong => {
                        return Ok(Outcome::Kept(Reason::Changed));
                    }
                    Err(error) if error.is(ErrorKind::NotCurrent) => self.machine.handle_existing(),
                    written => written?,
                },
                RestoreStep::Done(outcome) => {
                    if is_begun {
                        restore.notes.write(&target.name, &[], &begun).await?;
                    }
                    return Ok(outcome);
                }
                read => match self.read(&read, &mut seen).await {
                    Err(error) if error.is(ErrorKind::TooLarge) => {
                        self.machine.handle_too_large(&read);
                    }
                    result => result?,
                },
            }
        }
    }

    async fn read(&mut self, step: &RestoreStep, seen: &mut Seen) -> Result<(), Error> {
        let restore = self.restore;
        let is_strong = self.restore.target(self.index).saved.is_strong;
        match step {
            RestoreStep::ReadContext => seen.context = self.read_context().await?,
            RestoreStep::Survey => {
                let survey = self.survey().await?;
                self.machine.handle_survey(survey.has_remains);
                seen.context = survey.context;
            }
            _ if is_strong => {
                let contents;
                (contents, seen.version) = self.read_strong().await?.unzip();
                self.machine.handle_contents(Vec::from_iter(contents), 0);
            }
            _ => {
                let contents = self.read_contents().await?;
                self.machine
                    .handle_contents(contents, restore.time.now_ms());
            }
        }
        Ok(())
    }

    async fn read_contents(&self) -> Result<Vec<Content>, Error> {
        persist(async |_| {
            let pages = self.bucket().contents(&self.key, self.kind());
            let mut pages = pages.r(self.majority());
            let mut all = Vec::new();
            while let Some(page) = pages.next_page().await? {
                all.extend(page);
            }
            Ok::<_, Error>(all)
        })
        .await
    }

    async fn read_context(&self) -> Result<ByteBuf, Error> {
        persist(|_| {
            self.restore.client.context_for_load(ReadRequest {
                bucket: self.name().to_owned(),
                key: self.key.clone(),
                path: Vec::new(),
                kind: self.kind(),
                part: Part::Whole,
                r: Some(self.majority()),
                local: false,
                timeout_ms: 0,
                pr: None,
                monotonic: false,
                scope: Scope::Local,
                precedes_removal: false,
                durability: None,
            })
        })
        .await
    }

    async fn survey(&self) -> Result<KeySurvey, Error> {
        let mut survey = KeySurvey::default();
        loop {
            let action = RestoreAction::Survey(self.key.clone(), survey);
            let ask = |_| {
                self.restore
                    .client
                    .ask_for_restore(self.name(), action.clone())
            };
            survey = match persist(ask).await? {
                RestoreResponse::Surveyed(survey) if survey.next.is_some() => survey,
                RestoreResponse::Surveyed(survey) => return Ok(survey),
                _ => {
                    return Err(Error::Refused(
                        "a node has answered another request".to_owned(),
                    ));
                }
            };
        }
    }

    async fn write(&self, mut step: RestoreWrite, seen: &Seen) -> Result<(), Error> {
        if self.restore.target(self.index).saved.is_strong {
            return self.write_strong(&step, seen.version).await;
        }
        (self.restore.observer)(Event::Writing);
        if let Some(edit) = step.edits.first_mut().filter(|_| step.continues_list) {
            *edit = persist(async |_| {
                let mut moved = edit.clone();
                let r = Some(self.majority());
                self.bucket().move_to_end(&self.key, &mut moved, r).await?;
                Ok::<_, Error>(moved)
            })
            .await?;
        }
        let context = step.has_context.then(|| seen.context.clone());
        let item = WriteItem {
            sort: self.key.sort.clone(),
            edits: step.edits,
            context: context.unwrap_or_default(),
            only_if_current: step.only_if_missing,
            fingerprint: None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
        };
        self.restore
            .load(
                self.index,
                &self.key,
                item,
                Vec::new(),
                step.expires_ms.as_slice(),
            )
            .await
    }

    /// Returns the value of a strong key, and its version.
    async fn read_strong(&self) -> Result<Option<(Content, u64)>, Error> {
        let bucket = self.restore.client.strong(self.name());
        let found = persist(|_| bucket.get_with_ttl(&self.key)).await?;
        let now_ms = self.restore.time.now_ms();
        Ok(found.map(|(found, ttl)| {
            let content = Content {
                edit: Edit::of_key(Kind::Value, Mutation::Put(ByteBuf::from(found.value))),
                expires_ms: ttl.map(|ttl| now_ms.saturating_add(millis(ttl))),
            };
            (content, found.version)
        }))
    }

    async fn write_strong(&self, step: &RestoreWrite, version: Option<u64>) -> Result<(), Error> {
        let bucket = self.restore.client.strong(self.name());
        let key = &self.key;
        let operation = self.restore.client.next_operation();
        self.restore.renew_claim(self.index).await?;
        let left_ms = |at_ms: u64| at_ms.saturating_sub(self.restore.time.now_ms()).max(1);
        let ttl = step.expires_ms.map(left_ms).map(Duration::from_millis);
        persist(|age| {
            let write = match (step.edits.first().map(|edit| &edit.mutation), version) {
                (Some(Mutation::Put(value)), None) => bucket.create(key, &value[..]),
                (Some(Mutation::Put(value)), Some(version)) => {
                    bucket.put(key, &value[..]).if_version(version)
                }
                _ => bucket.delete(key).if_version(version.unwrap_or(0)),
            };
            let write = ttl.into_iter().fold(write, |write, ttl| write.ttl(ttl));
            write.operation_id(operation).tried_before(age)
        })
        .await?;
        Ok(())
    }

    fn name(&self) -> &str {
        &self.restore.target(self.index).name
    }

    fn kind(&self) -> Kind {
        self.restore.target(self.index).saved.kind
    }

    fn bucket(&self) -> Bucket {
        self.restore.client.bucket(self.name())
    }

    fn majority(&self) -> u8 {
        self.restore.majority(self.index, &self.key)
    }
}
