//! The job that stores the missing defaults of an indexed field, and the refusal that asks for it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::Documents;
use super::mapping::{Completion, Naming, Unstored};
use crate::answers::ReadAnswer;
use crate::bucket::Bucket;
use crate::call::{CallOptions, Route};
use crate::error::{Error, ErrorKind};
use crate::operations::Query;
use wire::call::Access;
use wire::{
    BucketChange, Content, Edit, Expiry, FailureCode, FieldPath, FindRequest, IndexDefinition, Key,
    Kind, MAX_EDITS, Mutation, Outcome, Request, Requirement, Response,
};

/// One run over a bucket.
struct Job<'a> {
    bucket: &'a Bucket,
    index: IndexDefinition,
    unstored: Unstored,
    r: u8,
    has_key_expiry: bool,
}

impl<T: Serialize + DeserializeOwned + 'static> Documents<T> {
    /// Stores the default of an indexed field in each document that lacks the field, or the value
    /// that the document has under an `alias`. Then the index, given by its name, serves the finds
    /// that have failed with the code `missing_defaults`. Returns how many documents were changed.
    ///
    /// **Pause all deletes in the bucket while this runs.** Each write requires its document to
    /// exist, but in a failover or in another region it may not see a delete. The default survives
    /// that delete, and the document comes back with only this field.
    ///
    /// Run it once all writers have the field. It keeps each expiry, and is safe to repeat. It
    /// needs the rights `read` and `write`, and `manage` to end the refusals.
    ///
    /// Only a new index records that documents lack the field. So no later write or restore stops
    /// the finds of a running program. Run this job yourself if older documents arrive later, or
    /// after restoring a bucket whose index had that record. With the record, a typed find fails if
    /// the field's default meets its condition or is generated, or if the field has an `alias`. A
    /// default of `None` refuses no find.
    ///
    /// # Errors
    /// If a request fails, or a document without the field cannot be read as `T`. The stored
    /// defaults stay, and so do the refusals.
    pub async fn store_defaults(&self, index: &str) -> Result<u64, Error> {
        let name = index.parse().map_err(Error::of_field_path)?;
        let job = Job::new(self.raw(), &name, Unstored::of::<T>()).await?;
        let changed = job.complete_all().await?;
        job.confirm().await?;
        Ok(changed)
    }
}

/// Refuses a find that may have to return documents which lack the indexed field.
pub(super) fn check_find(
    unstored: Unstored,
    index: &IndexDefinition,
    find: &FindRequest,
) -> Result<(), Error> {
    let Some(risk) = unstored.risk(index, find) else {
        return Ok(());
    };
    let message = format!(
        "the find is refused, because it would miss documents: some lacked the field `{}` when \
         its index was created, and {risk}; nothing was read: run `store_defaults({:?})` on these \
         documents once. Pause deletes meanwhile, because a default survives a delete that its \
         write has not seen",
        index.field,
        index.name.to_string()
    );
    Err(Error::local(ErrorKind::BadRequest, message)
        .with(|details| details.code = Some(FailureCode::MISSING_DEFAULTS)))
}

impl<'a> Job<'a> {
    async fn new(bucket: &'a Bucket, name: &FieldPath, unstored: Unstored) -> Result<Self, Error> {
        let bucket_name = || bucket.name().to_owned();
        let request = Request::ShowBucket {
            name: bucket_name(),
        };
        let details = ask(bucket, request, |response| match response {
            Response::BucketDetails(details) => Some((details, false)),
            Response::ExpiringBucket(details, _) => Some((details, true)),
            _ => None,
        });
        let (details, has_key_expiry) = details.await?;
        let request = Request::IndexDefinitions {
            name: bucket_name(),
            includes_within: true,
        };
        let indexes = ask(bucket, request, |response| match response {
            Response::IndexDefinitions(indexes) => Some(indexes),
            _ => None,
        });
        let Some(index) = indexes.await?.into_iter().find(|it| it.name == *name) else {
            let message = format!(
                "bucket {} has no index named {name}; nothing was changed: see `starling index \
                 list`",
                bucket.name()
            );
            return Err(Error::local(ErrorKind::BadRequest, message)
                .with(|details| details.code = Some(FailureCode::UNKNOWN_INDEX)));
        };
        if unstored.naming(index.field.names()) == Naming::Unknown {
            let message = format!(
                "the type of these documents has no field `{}`, and so no default for it; nothing \
                 was changed: use the type that has the field",
                index.field
            );
            return Err(Error::local(ErrorKind::BadRequest, message));
        }
        Ok(Self {
            bucket,
            index,
            unstored,
            r: details.properties.thorough_r(),
            has_key_expiry,
        })
    }

    /// Continues behind a document that cannot be completed, so that one run does all the rest.
    async fn complete_all(&self) -> Result<u64, Error> {
        let mut keys = self.bucket.keys().r(self.r);
        let (mut changed, mut failed, mut first_error) = (0, 0_u64, None);
        let mut has_ended = false;
        while !has_ended {
            let mut documents = Vec::with_capacity(DOCUMENTS_AT_ONCE);
            while !has_ended && documents.len() < DOCUMENTS_AT_ONCE {
                match keys.try_next().await? {
                    Some(key) => documents.push(self.complete(key)),
                    None => has_ended = true,
                }
            }
            for result in join_all(documents).await {
                match result {
                    Ok(is_changed) => changed += u64::from(is_changed),
                    Err(error) if error.key().is_some() => {
                        failed += 1;
                        first_error.get_or_insert(error);
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        first_error.map_or(Ok(changed), |error| {
            let rest = format!(
                ". Documents that are left without the field: {failed}. The others are complete: \
                 run `store_defaults` again when the cause is gone"
            );
            Err(error.with(|details| details.message.push_str(&rest)))
        })
    }

    /// Returns whether the document was changed. An error that concerns only this document has its
    /// key.
    async fn complete(&self, key: Key) -> Result<bool, Error> {
        let (mut is_changed, mut conflicts) = (false, 0);
        loop {
            match self.write_next(&key).await {
                Ok(Step::Nothing) => return Ok(is_changed),
                Ok(Step::Last) => return Ok(true),
                Ok(Step::Part) => is_changed = true,
                Err(error) if error.code() == Some(&FailureCode::KEY_MISSING) => return Ok(false),
                Err(error)
                    if error.kind() == ErrorKind::NotCurrent && conflicts < MAX_CONFLICTS =>
                {
                    conflicts += 1;
                }
                Err(error) if error.kind() == ErrorKind::NotCurrent || error.is_about_content() => {
                    return Err(error.of_key(&key));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads a document, and writes the missing values that share one expiry.
    async fn write_next(&self, key: &Key) -> Result<Step, Error> {
        let (target, path) = (self.bucket.target(key), self.index.field.names());
        let read = Query::of_document(&target, ReadAnswer::map)
            .r(self.r)
            .await?;
        let stored = read.value();
        if stored.is_empty() {
            return Ok(Step::Nothing);
        }
        let is_indexed = |kind| stored.at(path, kind).is_some();
        let completion = match self.unstored.completion(stored, path) {
            Ok(Some(completion)) => completion,
            Err(mismatch) if !is_indexed(Kind::Register) && !is_indexed(Kind::Set) => {
                return Err(mismatch.into_error(&target, "read"));
            }
            _ => return Ok(Step::Nothing),
        };
        // A concurrent write may remove the source of a copy, or the entry around a nested field.
        let is_conditional = !completion.sources.is_empty() || path.len() > 1;
        let missing = completion.edits.len();
        let (mut edits, expires_ms) = self.first_of_one_expiry(key, completion).await?;
        let is_last = edits.len() == missing;
        // Any other write would renew a key in a bucket that does so.
        let keeps_expiry = Edit::of_expiry(Expiry::AtLeast(1));
        edits.extend(self.has_key_expiry.then_some(keeps_expiry));
        let mut write = self.bucket.change_all(key, edits).context(read.context());
        write = match (expires_ms, self.has_key_expiry) {
            (Some(end_ms), true) => write.element_ttl(self.time_until(end_ms).await?),
            (Some(end_ms), false) => write.ttl(self.time_until(end_ms).await?),
            (None, true) => write,
            (None, false) => write.no_ttl(),
        };
        write = write.only_if_all(vec![Requirement::Exists]);
        if is_conditional {
            write = write.only_if_unchanged();
        }
        write.await?;
        Ok(if is_last { Step::Last } else { Step::Part })
    }

    /// Returns the edits for one write, with the expiry of their values. A copy expires with its
    /// source, and a default with the last value of the document, which it must not keep alive.
    async fn first_of_one_expiry(
        &self,
        key: &Key,
        Completion { mut edits, sources }: Completion,
    ) -> Result<(Vec<Edit>, Option<u64>), Error> {
        // The latest expiry by element. Registers have no element.
        let mut ends = BTreeMap::<Option<ByteBuf>, u64>::new();
        let mut contents = self.bucket.contents(key, Kind::Map).r(self.r);
        while let Some(page) = contents.next_page().await? {
            for Content { edit, expires_ms } in page {
                let elements = match edit.mutation {
                    _ if edit.path.is_empty() => continue,
                    _ if sources.is_empty() => vec![None],
                    _ if !sources.contains(&edit.path) => continue,
                    Mutation::Add(elements) => Vec::from_iter(elements.into_iter().map(Some)),
                    _ => vec![None],
                };
                for element in elements {
                    let end = ends.entry(element).or_default();
                    *end = expires_ms.unwrap_or(NEVER).max(*end);
                }
            }
        }
        let end_of = |edit: &Edit| match &edit.mutation {
            Mutation::Add(elements) => ends.get(&elements.first().cloned()).copied(),
            _ => ends.get(&None).copied(),
        };
        let end = edits.first().and_then(end_of);
        edits.retain(|edit| end_of(edit) == end);
        edits.truncate(MAX_EDITS / 2);
        Ok((edits, end.filter(|&end| end != NEVER)))
    }

    async fn time_until(&self, time_ms: u64) -> Result<Duration, Error> {
        let now_ms = ask(self.bucket, Request::Time, |response| match response {
            Response::Time(now_ms) => Some(now_ms),
            _ => None,
        });
        let left_ms = time_ms.saturating_sub(now_ms.await?);
        Ok(Duration::from_millis(left_ms.max(1)))
    }

    /// Tells the cluster that the index has all defaults.
    async fn confirm(self) -> Result<(), Error> {
        let request = Request::ChangeBucket {
            name: self.bucket.name().to_owned(),
            change: BucketChange::ConfirmDefaults(self.index),
        };
        let confirmed = ask(self.bucket, request, |response| {
            matches!(response, Response::Confirmed(_)).then_some(())
        });
        confirmed.await
    }
}

/// How much of a document's missing values one write has stored.
enum Step {
    Nothing,
    Part,
    Last,
}

async fn ask<T>(
    bucket: &Bucket,
    request: Request,
    finish: fn(Response) -> Option<T>,
) -> Result<T, Error> {
    let mut options = CallOptions::read(Route::Any, None);
    if matches!(request, Request::ChangeBucket { .. }) {
        options.access = Access::Write;
    }
    let reply = bucket.target("").client.call(options, request).await?;
    finish(reply.response).ok_or_else(|| Error::unexpected(reply.node, Outcome::NotApplied))
}

const DOCUMENTS_AT_ONCE: usize = 32;
/// How often other writers may come first in one document.
const MAX_CONFLICTS: usize = 50;
const NEVER: u64 = u64::MAX;
