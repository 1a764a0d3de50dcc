//! Looks at the documents of a bucket before an index of them is created.
//!
//! The sample takes the first keys of every partition. Keys are listed in the order of their
//! tokens, so the sample does not depend on the age or the names of the partition keys.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};

use crate::answers::{Found, ReadAnswer};
use crate::bucket::Bucket;
use crate::error::{Error, ErrorKind};
use crate::operations::Query;
use wire::{FailureCode, IndexDefinition, Key, Kind, Misfit, Part, Pick, State};

/// The findings in a sample of the documents.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct IndexSurvey {
    /// The size of the sample.
    pub documents: usize,
    /// How many of these documents have a value that the index skips.
    pub skipped: usize,
    /// The first of those documents.
    pub example: Option<(Key, Misfit)>,
    /// A document that lacks the field. Finds need to know that before `upgrade finish`, and in
    /// clients of 0.7.0.
    pub(super) lacking: Option<Key>,
}

/// The settings of a survey.
pub(super) struct Surveyor<'a> {
    pub(super) bucket: Bucket,
    pub(super) index: &'a IndexDefinition,
    pub(super) partitions: u32,
    pub(super) r: u8,
    /// The time for each request.
    pub(super) timeout: Duration,
}

impl IndexSurvey {
    /// Fails if the index would skip values.
    pub(super) fn check(&self, index: &IndexDefinition) -> Result<(), Error> {
        let Some((key, misfit)) = &self.example else {
            return Ok(());
        };
        let message = format!(
            "the index would skip values in {} of the {} documents that were read: field {} of \
             document {key} {misfit}; no index was created: correct the values, index another \
             field or order, or leave them out with --skip-misfits (`skip_misfits` in a program)",
            self.skipped, self.documents, index.field
        );
        Err(Error::local(ErrorKind::BadRequest, message)
            .with(|details| details.code = Some(FailureCode::MISFIT_VALUES)))
    }
}

impl Surveyor<'_> {
    pub(super) async fn run(&self) -> Result<IndexSurvey, Error> {
        let mut survey = IndexSurvey::default();
        // The outermost field also shows a path that leads into a register.
        let outermost = Vec::from_iter(self.index.field.names().first().cloned());
        let excerpt = Part::Excerpt(vec![Pick::Field(outermost)]);
        for keys in self.sample().await?.chunks(REQUESTS_AT_ONCE) {
            let mut reads = Vec::with_capacity(keys.len());
            for key in keys {
                reads.push(self.read(key, excerpt.clone()).into_future());
            }
            for (key, read) in keys.iter().zip(join_all(reads).await) {
                let document = match read {
                    // The builds count the skipped values of a field that exceeds a message.
                    Err(error) if error.is_about_content() => continue,
                    read => read?,
                };
                survey.documents += 1;
                match self.index.is_stored_in(document.value()) {
                    Ok(false) if survey.lacking.is_none() && self.lacks_field(key).await? => {
                        survey.lacking = Some(key.clone());
                    }
                    Ok(_) => {}
                    Err(misfit) => {
                        survey.skipped += 1;
                        survey.example.get_or_insert_with(|| (key.clone(), misfit));
                    }
                }
            }
        }
        Ok(survey)
    }

    /// Confirms an empty excerpt, which a document that was deleted since the listing has too.
    async fn lacks_field(&self, key: &Key) -> Result<bool, Error> {
        match self.read(key, Part::Whole).await {
            Err(error) if error.is_about_content() => Ok(true),
            read => {
                let document = read?.into_value();
                let exists = document != State::Map(Vec::new());
                Ok(exists && self.index.is_stored_in(&document) == Ok(false))
            }
        }
    }

    fn read(&self, key: &Key, part: Part) -> Query<Found<State>> {
        Query::new(self.bucket.target(key), Kind::Map, part, ReadAnswer::any)
            .with_options(Some(self.r), Some(self.timeout))
    }

    /// Returns all keys, or [`SAMPLE_SIZE`] of them. Partitions with more keys than their share
    /// divide the room that the others leave.
    async fn sample(&self) -> Result<Vec<Key>, Error> {
        let mut sample = Vec::new();
        let mut unfinished = Vec::from_iter(0..self.partitions);
        let mut taken = 0;
        while sample.len() < SAMPLE_SIZE && !unfinished.is_empty() {
            let share = (SAMPLE_SIZE - sample.len()).div_ceil(unfinished.len());
            for partitions in std::mem::take(&mut unfinished).chunks(REQUESTS_AT_ONCE) {
                let mut lists = Vec::with_capacity(partitions.len());
                for &partition in partitions {
                    lists.push(self.first_keys(partition, taken + share + 1));
                }
                for (&partition, keys) in partitions.iter().zip(try_join_all(lists).await?) {
                    unfinished.extend((keys.len() > taken + share).then_some(partition));
                    sample.extend(keys.into_iter().skip(taken).take(share));
                }
            }
            taken += share;
        }
        sample.truncate(SAMPLE_SIZE);
        Ok(sample)
    }

    async fn first_keys(&self, partition: u32, count: usize) -> Result<Vec<Key>, Error> {
        let listing = self.bucket.keys().partition(partition);
        let listing = listing.r(self.r).timeout(self.timeout);
        listing.limit(count).collect().await
    }
}

/// The most documents that a survey reads.
const SAMPLE_SIZE: usize = 10_000;
const REQUESTS_AT_ONCE: usize = 32;
