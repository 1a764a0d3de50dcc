//! Restores one key: reads it, decides, and writes the difference.
//!
//! The writes have the context of a read, so a write that this read has not seen survives them.

use std::time::Duration;

use serde_bytes::ByteBuf;

use super::fields::Fields;
use super::plan::{Plan, Step};
use super::targets::Target;
use super::{Event, Mode, Outcome, Restore};
use crate::clock::wall_ms;
use crate::error::{Error, may_pass, persist};
use protocol::mutant;
use starling::wire::{Content, Edit, Mutation};
use starling::{Bucket, Context, ErrorKind, Key, Kind};

/// A key to restore.
pub(super) struct Job<'a> {
    pub(super) restore: &'a Restore<'a>,
    pub(super) target: &'a Target,
    pub(super) key: Key,
    pub(super) saved: Fields,
    /// Its contents in the later backup of an undo.
    pub(super) later: Fields,
}

impl Job<'_> {
    /// Restores the key, and reports the outcome. Fails only if other keys would fail too.
    pub(super) async fn run(self) -> Result<(), Error> {
        let result = if self.target.saved.is_strong {
            self.restore_strong().await
        } else {
            self.restore().await
        };
        let concerns_all = |error: &starling::Error| {
            may_pass(error)
                || matches!(
                    error.kind(),
                    ErrorKind::Denied | ErrorKind::DiskFull | ErrorKind::UnknownBucket
                )
        };
        let outcome = match result {
            Err(Error::Cluster(error)) if !concerns_all(&error) => {
                Outcome::Failed(error.to_string())
            }
            result => result?,
        };
        self.restore.report(self.target, &self.key, &outcome);
        Ok(())
    }

    /// Returns what is to become of the key.
    fn decide(&self, live: &Fields) -> Outcome {
        let is_begun = || self.restore.begun.borrow().contains(self.hash());
        match &self.restore.options.mode {
            _ if live.equals(&self.saved) => Outcome::Equal,
            Mode::Missing if !live.is_empty() && !is_begun() => Outcome::Kept,
            Mode::Undo(_) if !live.equals(&self.later) && !is_begun() => Outcome::Kept,
            _ if live.is_empty() => Outcome::Created,
            _ if self.saved.is_empty() => Outcome::Deleted,
            _ => Outcome::Replaced,
        }
    }

    async fn restore(&self) -> Result<Outcome, Error> {
        let (options, mut live, mut context) = (self.restore.options, Fields::default(), None);
        if !self.target.is_empty {
            live = self.read().await?;
            // Most keys need no context. It must not cover more than the contents that decide.
            if self.decide(&live).writes() && !options.is_dry_run {
                context = self.read_context().await?;
                live = self.read().await?;
            }
        }
        let outcome = self.decide(&live);
        if !outcome.writes() {
            return self.end(outcome);
        }
        let plan = Plan::new(self.target.saved.kind, &self.saved, &live);
        // A counter that is sold out looks like one that does not exist.
        if plan.raises_stock && !self.target.is_empty && !options.allows_oversell {
            return Ok(Outcome::Failed(OVERSELL.to_owned()));
        }
        if !options.is_dry_run {
            if plan.steps.len() > 1 && matches!(options.mode, Mode::Missing | Mode::Undo(_)) {
                self.restore.begun.borrow_mut().begin(self.hash())?;
            }
            for (at, step) in plan.steps.into_iter().enumerate() {
                (self.restore.observer)(Event::Writing);
                self.write(step, context.as_ref(), at == 0).await?;
            }
        }
        self.end(if plan.leaves_elements {
            Outcome::Failed(GROW_ONLY.to_owned())
        } else {
            outcome
        })
    }

    fn end(&self, outcome: Outcome) -> Result<Outcome, Error> {
        if !self.restore.options.is_dry_run {
            self.restore.begun.borrow_mut().end(self.hash())?;
        }
        Ok(outcome)
    }

    async fn read(&self) -> Result<Fields, Error> {
        let contents = persist(async |_| {
            let (mut pages, mut all) = (
                self.bucket()
                    .contents(&self.key, self.target.saved.kind)
                    .r(self.majority()),
                Vec::new(),
            );
            while let Some(page) = pages.next_page().await? {
                all.extend(page);
            }
            Ok(all)
        });
        Ok(Fields::of(contents.await?, &self.target.saved, wall_ms()))
    }

    /// A key that does not fit into a message has no context.
    async fn read_context(&self) -> Result<Option<Context>, Error> {
        mutant!(RestoreWithoutContext => return Ok(None));
        let read = |_| {
            self.bucket()
                .state(&self.key, self.target.saved.kind)
                .r(self.majority())
        };
        match persist(read).await {
            Err(error) if error.kind() == ErrorKind::TooLarge => Ok(None),
            found => Ok(Some(found?.context().clone())),
        }
    }

    async fn write(
        &self,
        mut step: Step,
        context: Option<&Context>,
        is_first: bool,
    ) -> Result<(), Error> {
        let (bucket, majority) = (self.bucket(), self.majority());
        // Only the first change of a step can continue a list.
        if let Some(edit) = step
            .edits
            .first_mut()
            .filter(|it| !is_first && it.kind == Kind::List)
        {
            *edit = persist(async |_| {
                let mut moved = edit.clone();
                bucket
                    .move_to_end(&self.key, &mut moved, Some(majority))
                    .await?;
                Ok(moved)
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
            let write = match context.filter(|_| !step.is_blind) {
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

    async fn restore_strong(&self) -> Result<Outcome, Error> {
        let (bucket, key) = (self.restore.client.strong(&self.target.name), &self.key);
        let found = if self.target.is_empty {
            None
        } else {
            persist(|_| bucket.get(key)).await?
        };
        let live = found.iter().map(|it| Content {
            edit: Edit::of_key(Kind::Value, Mutation::Put(ByteBuf::from(&it.value[..]))),
            expires_ms: None,
        });
        let outcome = self.decide(&Fields::of(live.collect(), &self.target.saved, 0));
        if !outcome.writes() || self.restore.options.is_dry_run {
            return Ok(outcome);
        }
        let value = self.saved.0.values().flatten().next().map(|it| it.bytes());
        let operation = self.restore.client.next_operation();
        let written = persist(|age| {
            let write = match (value, &found) {
                (Some(value), None) => bucket.create(key, value),
                (Some(value), Some(found)) => bucket.put(key, value).if_version(found.version),
                (None, found) => bucket
                    .delete(key)
                    .if_version(found.as_ref().map_or(0, |it| it.version)),
            };
            write.operation_id(operation).tried_before(age)
        });
        match written.await {
            Err(error) if error.kind() == ErrorKind::NotCurrent => Ok(Outcome::Kept),
            written => Ok(written.map(|_| outcome)?),
        }
    }

    fn bucket(&self) -> Bucket {
        self.restore.client.bucket(&self.target.name)
    }

    fn majority(&self) -> u8 {
        self.restore.majority(self.target, &self.key)
    }

    fn hash(&self) -> u128 {
        self.restore.hash(self.target, &self.key)
    }
}

const OVERSELL: &str = "raising it would let sold stock be sold again; it was not changed: pass \
 --allow-oversell";
const GROW_ONLY: &str = "it has elements that the backup lacks, and a grow-only set cannot lose \
 any";
