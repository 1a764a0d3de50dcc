//! Creates an index after a [survey](super::index_survey) of the documents.
//!
//! Only a new index is surveyed. A program that repeats the creation at every start must not fail
//! because of a value that another writer has stored since.

use std::time::Duration;

use futures_util::future::join_all;

use super::index_survey::{IndexSurvey, Surveyor};
use super::{AdminRequest, Client};
use crate::error::{Error, ErrorKind};
use crate::notice::Notice;
use wire::{BucketChange, Confirmation, IndexDefinition, Kind};

/// The creation of an index from its definition, as [`Client::create_index`] does it.
#[doc(hidden)]
#[derive(Debug)]
pub struct IndexCreation<'a> {
    /// The client.
    pub client: &'a Client,
    /// The bucket's name.
    pub bucket: &'a str,
    /// The index.
    pub index: IndexDefinition,
    /// See [`NewIndex::skip_misfits`](super::NewIndex::skip_misfits).
    pub skips_misfits: bool,
    /// The time for each request. `None` for the client's default.
    pub timeout: Option<Duration>,
}

impl IndexCreation<'_> {
    /// Creates the index, or confirms an equal one. The survey is empty if none was made.
    ///
    /// # Errors
    /// If the documents cannot be read or do not fit the index, or the cluster refuses the index.
    pub async fn run(self) -> Result<(Confirmation, IndexSurvey), Error> {
        let mut unchecked = None;
        let survey = match self.survey().await {
            Ok(survey) => survey,
            Err(error) if error.kind() == ErrorKind::Denied => {
                unchecked = Some(NO_RIGHT);
                IndexSurvey::default()
            }
            Err(_) if self.is_known_anywhere().await => IndexSurvey::default(),
            Err(error) => return Err(error),
        };
        let change = match survey.lacking {
            Some(_) => BucketChange::DefineIndexLackingDefaults(self.index.clone()),
            None => BucketChange::DefineIndex(self.index.clone()),
        };
        let confirmation = self.change(change).await?;
        if let Some(reason) = unchecked.filter(|_| confirmation.is_new) {
            self.client.core.listener.report(&Notice::UncheckedIndex {
                bucket: self.bucket.to_owned(),
                name: self.index.name.to_string(),
                reason,
            });
        }
        Ok((confirmation, survey))
    }

    /// Reads nothing if the declaration can only confirm an index, or be refused.
    async fn survey(&self) -> Result<IndexSurvey, Error> {
        let definitions = self.client.indexes(self.bucket);
        let is_known = match self.timed(definitions).await {
            // The bucket may be so new that only other nodes know it.
            Err(error) if error.kind() == ErrorKind::UnknownBucket => false,
            known => self.is_among(&known?),
        };
        let properties = match is_known {
            true => None,
            false => self.client.find_bucket(self.bucket).await?,
        };
        let Some(properties) = properties.filter(|bucket| bucket.kind == Kind::Map) else {
            return Ok(IndexSurvey::default());
        };
        // A small cluster has fewer owners than n.
        let map = self.client.topology();
        let owners = map
            .owners_of(self.bucket, b"")
            .len()
            .min(properties.n.into());
        let majority = u8::try_from(owners / 2 + 1).unwrap_or(properties.n);
        let surveyor = Surveyor {
            bucket: self.client.in_any_region().bucket(self.bucket),
            index: &self.index,
            partitions: map.partitions(),
            r: properties.r.max(majority),
            timeout: (self.timeout).unwrap_or_else(|| self.client.core.profile().default_timeout()),
        };
        let survey = surveyor.run().await?;
        if !self.skips_misfits {
            survey.check(&self.index)?;
        }
        Ok(survey)
    }

    /// The node that was asked first may have missed the creation of the index.
    async fn is_known_anywhere(&self) -> bool {
        let mut requests = Vec::new();
        for node in self.client.topology().nodes() {
            let request = self.client.indexes(self.bucket).on_node(node.node);
            requests.push(request.timeout(PATIENCE).into_future());
        }
        let answers = join_all(requests).await;
        answers.iter().flatten().any(|known| self.is_among(known))
    }

    fn is_among(&self, known: &[IndexDefinition]) -> bool {
        known.iter().any(|known| known.name == self.index.name)
    }

    fn change(&self, change: BucketChange) -> AdminRequest<Confirmation> {
        self.timed(self.client.change_bucket(self.bucket, change))
    }

    fn timed<T>(&self, request: AdminRequest<T>) -> AdminRequest<T> {
        self.timeout
            .into_iter()
            .fold(request, AdminRequest::timeout)
    }
}

/// How long a node that is down can delay the refusal of an index.
const PATIENCE: Duration = Duration::from_secs(2);
const NO_RIGHT: &str = "this client lacks the right `read`, so it has not checked the values";
