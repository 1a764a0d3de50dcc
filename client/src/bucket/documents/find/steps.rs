//! The steps of a find: fetching candidates, and confirming them with reads.
//!
//! The client learns the definition of an index from the first reply. Only then can it check the
//! find, and for a few types it has to encode the values differently and ask again.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::super::mapping::{Selection, Settings, select};
use super::super::store_defaults::check_find;
use super::kinds::check_kind;
use super::{FindSource, Search, cursors, refusal};
use crate::admission::with_queue_wait;
use crate::call::{CallOptions, Route};
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use wire::{
    Candidate, Condition, FailureCode, FindCursor, FindExtension, FindRequest, FindResponse,
    IndexDefinition, MAX_CANDIDATES, Outcome, Request, Response,
};

impl<T: 'static> FindSource<T> {
    /// Returns how many hits are ready or counted.
    pub(super) fn hits(&self) -> usize {
        self.counted
            .as_ref()
            .map_or(self.ready.len(), BTreeSet::len)
    }

    /// Returns how many hits may be ready or counted.
    pub(super) fn most_hits(&self) -> usize {
        match self.counted {
            Some(_) => self.paging.left,
            None => self.paging.next_page_size(),
        }
    }

    /// Goes on until there are `wanted` hits, no candidate is left, or the time is up.
    pub(super) async fn search_for(&mut self, wanted: usize) -> Result<(), Error> {
        self.name.as_ref().map_err(Error::clone)?;
        let clock = self.paging.target.client.clock();
        let timeout = self
            .paging
            .timeout
            .unwrap_or_else(|| self.paging.target.client.profile().default_timeout());
        let mut left = timeout;
        let mut rejected = 0;
        while self.hits() < wanted && !(self.has_all_candidates && self.unread.is_empty()) {
            // With less time, a request could fail at a healthy node, and count against that node.
            if left < timeout / 10 {
                return Err(timed_out(timeout, rejected));
            }
            // The steps grow while candidates fail, as in a run of expired documents.
            let count = self.most_hits().saturating_sub(self.hits()).max(rejected);
            let begun = clock.now();
            let (stepped, waited) = with_queue_wait(async {
                match self.unread.is_empty() {
                    true => self.fetch(count + SPARE_CANDIDATES, left).await.map(|()| 0),
                    false => self.confirm(count, left).await,
                }
            })
            .await;
            rejected += stepped?;
            left = left.saturating_sub(clock.now().saturating_sub(begun).saturating_sub(waited));
        }
        Ok(())
    }

    async fn fetch(&mut self, count: usize, timeout: Duration) -> Result<(), Error> {
        if self.paging.target.session.is_some() || !self.paging.target.scope.is_local() {
            return Err(refusal(
                "it works neither in a session nor with the scope `each`",
            ));
        }
        wire::validate_bucket_name(&self.paging.target.bucket)?;
        let mut request = match &self.search {
            Some(search) => search.request.clone(),
            None => self.request_for(&self.select(None)?)?,
        };
        if let Some(text) = &self.paging.resumed {
            self.position = Some(cursors::decode(text, self.is_descending)?);
            request.cursor.clone_from(&self.position);
            self.paging.resumed = None;
        }
        request.r = self.paging.r;
        request.limit = u32::try_from(count).unwrap_or(u32::MAX).min(MAX_CANDIDATES);
        let found = ask(&self.paging.target, &request, timeout).await;
        let FindResponse { basis, page, .. } = found.map_err(|error| self.explain(error))?;
        let index = request.index_in(&basis);
        if self
            .search
            .as_ref()
            .is_none_or(|search| search.index != index)
        {
            let selection = self.select(Some(&index))?;
            if let Some(leading) = &selection.needs_short_years {
                check_years(&self.paging.target, &request, leading, &index, timeout).await?;
            }
            if self.document_type.is_none() && page.has_skipped && page.candidates.is_empty() {
                check_kind(&self.paging.target, &request, &index, timeout).await?;
            }
            let is_as_sent =
                selection.condition == request.condition && selection.leading == request.leading();
            let request = self.request_for(&selection)?;
            if let Some(document) = self.document_type.filter(|_| basis.lacks_defaults) {
                check_find(document.unstored, &index, &request)?;
            }
            self.search = Some(Search {
                index,
                index_hash: basis.index,
                request,
            });
            if !is_as_sent {
                return Ok(());
            }
        }
        if let Some(search) = &mut self.search {
            search.index_hash = basis.index;
            search.request.cursor = page.next.map(|from| FindCursor {
                index: basis.index,
                from,
            });
            self.has_all_candidates = search.request.cursor.is_none();
            self.unread = page.candidates.into();
        }
        Ok(())
    }

    fn select(&self, index: Option<&IndexDefinition>) -> Result<Selection, Error> {
        let settings = Settings {
            document_type: self.document_type,
            is_descending: self.is_descending,
            is_count: self.counted.is_some(),
            compares_digits_as_text: self.compares_digits_as_text,
        };
        select(&self.criteria, index, settings).map_err(refusal)
    }

    fn request_for(&self, selection: &Selection) -> Result<FindRequest, Error> {
        Ok(FindRequest {
            bucket: self.paging.target.bucket.clone(),
            field: self.name.clone()?,
            condition: selection.condition.clone(),
            needs_numbers: false,
            cursor: self.position.clone(),
            limit: 0,
            r: None,
            timeout_ms: 0,
            extension: Some(FindExtension {
                leading: selection.leading.clone(),
                is_descending: self.is_descending,
                within: self.within.clone(),
            }),
        })
    }

    /// Replaces the refusal of a node where the client knows the cause better.
    fn explain(&self, error: Error) -> Error {
        // Creating the missing index would not help if no index can hold the field.
        let problem = match (self.document_type, &self.name) {
            (Some(document), Ok(name)) if error.code() == Some(&FailureCode::UNKNOWN_INDEX) => {
                document.problem_of(name.names())
            }
            _ => None,
        };
        match problem {
            Some(problem) => error.reworded_as(refusal(problem)),
            None => error,
        }
    }
}

pub(super) async fn ask(
    target: &KeyTarget,
    request: &FindRequest,
    timeout: Duration,
) -> Result<FindResponse, Error> {
    let route = request
        .partition_key()
        .map_or(Route::Any, |_| Route::Owners);
    let options = CallOptions::read(route, Some(timeout));
    let reply = target
        .client
        .call(options, Request::Find(Box::new(request.clone())))
        .await?;
    match reply.response {
        Response::Candidates(found) => Ok(*found),
        _ => Err(Error::unexpected(reply.node, Outcome::NotApplied)),
    }
}

/// Fails if an index of text holds a date after the year 9999, such as `NaiveDate::MAX`.
async fn check_years(
    target: &KeyTarget,
    request: &FindRequest,
    leading: &[Option<ByteBuf>],
    index: &IndexDefinition,
    timeout: Duration,
) -> Result<(), Error> {
    let mut signed = FindRequest {
        condition: Condition::Prefix(b"+".to_vec().into()),
        cursor: None,
        limit: 1,
        ..request.clone()
    };
    signed.extension.get_or_insert_default().leading = leading.to_vec();
    match ask(target, &signed, timeout).await?.page.candidates.first() {
        Some(Candidate { key, .. }) => Err(refusal(format_args!(
            "field `{}` of document {key} has a year above 9999, which is sorted wrongly in an \
             index of text; create an index of times",
            index.field
        ))),
        None => Ok(()),
    }
}

fn timed_out(timeout: Duration, rejected: usize) -> Error {
    let message = format!(
        "the find has used up its timeout of {} ms, and has passed {rejected} candidates that do \
         not match, such as expired documents; no hit was skipped: call it again to continue, or \
         raise the timeout",
        timeout.as_millis()
    );
    Error::local(ErrorKind::Timeout, message)
}

/// A few stale candidates then cost no second request, and the last page is known as such.
const SPARE_CANDIDATES: usize = 4;
