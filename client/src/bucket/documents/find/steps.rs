//! The steps of a find: fetching candidates, and confirming them with reads.
//!
//! The client learns the definition of an index from the first reply. Only then can it check the
//! find, and for a few types it has to encode the values differently and ask again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::super::mapping::{FieldView, Selection, Settings, select};
use super::kinds::check_kind;
use super::lacking::lacking_for;
use super::{FindSource, Search, cursors, refusal};
use crate::admission::with_queue_wait;
use crate::call::{CallOptions, Route};
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use wire::{
    Candidate, CandidatePage, Condition, FailureCode, FindCursor, FindExtension, FindHits,
    FindRequest, FindResponse, IndexDefinition, Lacking, MAX_CANDIDATES, Outcome, Request,
    Response,
};

impl<T: 'static> FindSource<T> {
    /// Returns how many hits are ready or counted.
    pub(super) fn hits(&self) -> usize {
        self.counted
            .as_ref()
            .map_or(self.ready.len(), BTreeSet::len)
    }

    /// Returns whether all candidates are fetched and read.
    pub(super) fn is_searched(&self) -> bool {
        self.has_all_candidates && self.round.is_none()
    }

    /// Goes on until there are `wanted` hits, no candidate is left, or the time is up. Each step
    /// aims at `at_once` hits.
    pub(super) async fn search_for(&mut self, wanted: usize, at_once: usize) -> Result<(), Error> {
        self.name.as_ref().map_err(Error::clone)?;
        let clock = self.paging.target.client.clock();
        let timeout = self.paging.timeout_or_default();
        let mut left = timeout;
        let mut rejected = 0;
        while self.hits() < wanted && !self.is_searched() && self.paging.may_go_on()? {
            // With less time, a request could fail at a healthy node, and count against that node.
            if left < timeout / 10 {
                return Err(timed_out(timeout, rejected));
            }
            let lacking = at_once.saturating_sub(self.hits());
            let (count, candidates) = match (self.paging.filters.is_empty(), self.examined) {
                // The steps grow while candidates fail, as in a run of expired documents.
                (true, _) => (
                    lacking.max(rejected),
                    lacking.max(rejected) + SPARE_CANDIDATES,
                ),
                (false, (read, hits)) => {
                    let count = lacking.saturating_mul(read + READS_PER_HIT) / (hits + 1);
                    (count.max(1), count.saturating_mul(2))
                }
            };
            let begun = clock.now();
            let (stepped, waited) = with_queue_wait(async {
                match self.round {
                    None => self.fetch(candidates, left).await.map(|()| 0),
                    Some(_) => self.confirm(count, left).await,
                }
            })
            .await;
            rejected += stepped?;
            left = left.saturating_sub(clock.now().saturating_sub(begun).saturating_sub(waited));
        }
        Ok(())
    }

    /// Begins the next round, unless the reply shows that the request must be encoded differently.
    async fn fetch(&mut self, count: usize, timeout: Duration) -> Result<(), Error> {
        if self.paging.target.session.is_some() || !self.paging.target.scope.is_local() {
            return Err(refusal(
                "it works neither in a session nor with the scope `each`",
            ));
        }
        wire::validate_bucket_name(&self.paging.target.bucket)?;
        let (mut request, view) = match &self.search {
            Some(search) => (search.request.clone(), None),
            None => self.guessed_request()?,
        };
        if let Some(text) = &self.paging.resumed {
            self.position = Some(cursors::decode(text, self.is_descending)?);
            request.cursor.clone_from(&self.position);
            self.paging.resumed = None;
        }
        request.r = self.paging.r;
        request.limit = u32::try_from(count).unwrap_or(u32::MAX).min(MAX_CANDIDATES);
        let client = Arc::clone(&self.paging.target.client);
        // Nodes of 0.7.0 refuse both parts. Their reply leads to a refusal that names the remedy.
        if request.lacking.take_if(|_| !client.has_format_10()) == Some(Lacking::Only) {
            request.extension.get_or_insert_default().leading.clear();
        }
        let found = ask(&self.paging.target, &request, timeout).await;
        let FindResponse { basis, page, .. } = found.map_err(|error| self.explain(error))?;
        let index = request.index_in(&basis);
        if self
            .search
            .as_ref()
            .is_none_or(|search| search.index != index)
        {
            // Boxed, because only the first round needs this future.
            let search = Box::pin(self.check(&request, index, view, &page, timeout)).await?;
            self.search = Some(search);
        }
        let Some(search) = &mut self.search else {
            return Ok(());
        };
        // Any reply tells whether the cluster has turned on the format for lacking documents.
        if page.omits_lacking || !client.has_format_10() {
            search.check_without_lacking(basis.lacks_defaults)?;
        }
        let wanted = &search.request;
        let lacking = wanted.lacking.as_ref().filter(|_| client.has_format_10());
        if (&wanted.condition, wanted.leading(), lacking)
            != (
                &request.condition,
                request.leading(),
                request.lacking.as_ref(),
            )
        {
            return Ok(());
        }
        search.index_hash = basis.index;
        self.begin_round(request.cursor, page);
        Ok(())
    }

    fn begin_round(&mut self, from: Option<FindCursor>, mut page: CandidatePage) {
        let Some(search) = &mut self.search else {
            return;
        };
        let (index, request) = (search.index_hash, &mut search.request);
        request.cursor = page.next.clone().map(|from| FindCursor { index, from });
        self.has_all_candidates = request.cursor.is_none() && search.later.is_empty();
        page.unite(CandidatePage {
            candidates: search.unplaced.clone(),
            ..CandidatePage::default()
        });
        let round = self
            .round
            .insert(FindHits::new(from.map(|it| it.from), page));
        // A release passes all positions before the first candidate, where a value may yet move.
        if round.is_read() {
            self.release();
        }
    }

    /// Goes on with the next name of a variant, if the candidates of the last one have ended.
    pub(super) fn seek_next_name(&mut self) {
        if let Some(search) = self
            .search
            .as_mut()
            .filter(|it| it.request.cursor.is_none())
            && let Some(condition) = search.later.pop_front()
        {
            let last = self.ready.back().map(|(_, behind_hit)| behind_hit);
            search.request.cursor = last.or(self.position.as_ref()).cloned();
            search.request.condition = condition;
            search.request.lacking = lacking_for(&search.request, &search.view, false);
        }
    }

    /// Returns the first request, as most indexes need it: they are named after their fields.
    fn guessed_request(&self) -> Result<(FindRequest, Option<FieldView>), Error> {
        let mut request = self.request_for(&self.select(None)?)?;
        let is_field = self
            .document_type
            .is_none_or(|it| it.has_field(request.field.names()));
        let view = is_field
            .then(|| FieldView::new(self.document_type, &request.field, self.criteria.first()));
        let view = view
            .and_then(Result::ok)
            .filter(|_| self.criteria.len() <= 1);
        request.lacking = view
            .as_ref()
            .and_then(|view| lacking_for(&request, view, false));
        Ok((request, view))
    }

    /// Encodes the find for the index that has answered `sent`, and refuses a find that would not
    /// be exact. `view` is that of the guessed field.
    async fn check(
        &mut self,
        sent: &FindRequest,
        index: IndexDefinition,
        view: Option<FieldView>,
        page: &CandidatePage,
        timeout: Duration,
    ) -> Result<Search, Error> {
        let selection = self.select(Some(&index))?;
        if selection.conditions.len() > 1 && self.within.is_some() {
            return Err(refusal(SEVERAL_NAMES));
        }
        if let Some(leading) = &selection.needs_short_years {
            check_years(&self.paging.target, sent, leading, &index, timeout).await?;
        }
        if self.document_type.is_none() && page.has_skipped && page.candidates.is_empty() {
            check_kind(&self.paging.target, sent, &index, timeout).await?;
        }
        let is_compound = !index.members().is_empty();
        let criterion = self.criteria.first().filter(|_| !is_compound);
        let view = match view.filter(|view| view.field == index.field && !is_compound) {
            Some(view) => view,
            None => FieldView::new(self.document_type, &index.field, criterion).map_err(refusal)?,
        };
        let mut request = self.request_for(&selection)?;
        request.lacking = lacking_for(&request, &view, is_compound);
        let mut search = Search {
            index,
            index_hash: 0,
            request,
            later: selection.conditions.into_iter().skip(1).collect(),
            view,
            unplaced: Vec::new(),
        };
        if search.has_unplaced() && self.paging.target.client.has_format_10() {
            search.unplaced = self.place_lacking(&search, timeout).await?;
        }
        Ok(search)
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
            condition: selection.conditions[0].clone(),
            lacking: None,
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
        lacking: None,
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
/// How many candidates a filter is expected to take for each hit, until the reads tell.
const READS_PER_HIT: usize = 4;
const SEVERAL_NAMES: &str = "the variant is stored under several names, which an index does not \
    sort by their keys; scan the partition key with a filter instead";
