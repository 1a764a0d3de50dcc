//! Includes the documents that lack the indexed field in a find.
//!
//! If all of them that match have one value, the nodes add them as candidates at that value.
//! Otherwise the client first reads them all, to learn their positions.

use std::ops::Bound::Included;
use std::time::Duration;

use futures_util::StreamExt;
use serde_bytes::ByteBuf;

use super::super::mapping::{Defaults, FieldView};
use super::steps::ask;
use super::{FindSource, Search};
use crate::error::{Error, ErrorKind};
use wire::{
    Candidate, Condition, FailureCode, FindCursor, FindRequest, Lacking, MAX_CANDIDATES, State,
};

/// Returns the lacking documents that nodes can add to the candidates of a request. `is_compound`
/// says that the index has members, whose `None` is stored within the field.
pub(super) fn lacking_for(
    request: &FindRequest,
    view: &FieldView,
    is_compound: bool,
) -> Option<Lacking> {
    match (&view.defaults, &request.condition) {
        _ if !is_compound && request.leading() == [None] => Some(Lacking::Only),
        // The nodes leave these out if the default lies outside of the range.
        (Defaults::One(default), _) => Some(Lacking::As(default.clone().into())),
        (Defaults::Any, Condition::Range(Included(from), Included(to)))
            if from == to && !is_compound =>
        {
            Some(Lacking::As(from.clone()))
        }
        (Defaults::None | Defaults::Any, _) => None,
    }
}

impl Search {
    /// Returns whether a document that lacks the field can be a hit.
    pub(super) fn takes_lacking(&self) -> bool {
        match (&self.request.lacking, &self.view.defaults) {
            (Some(Lacking::Only), _) | (_, Defaults::Any) => true,
            (_, Defaults::One(default)) => self.request.selects(&self.index, default),
            (_, Defaults::None) => false,
        }
    }

    /// Returns whether the client must place the lacking documents by itself.
    pub(super) fn has_unplaced(&self) -> bool {
        self.request.lacking.is_none() && self.takes_lacking()
    }

    /// Returns the positions at which a document matches.
    pub(super) fn positions(&self, stored_key: &[u8], document: &State) -> Vec<ByteBuf> {
        match document.is_something() {
            true => (self.request).hits(&self.index, stored_key, &self.view.values(document)),
            false => Vec::new(),
        }
    }

    /// Judges a round whose nodes have not listed all lacking documents, as during an upgrade. Only
    /// the survey at the creation of the index then tells whether there are any.
    pub(super) fn check_without_lacking(&self, were_any_found: bool) -> Result<(), Error> {
        let needs_them =
            self.request.lacking == Some(Lacking::Only) || self.view.is_default_skipped();
        match self.takes_lacking() && (were_any_found || needs_them) {
            true => Err(self.refusal(UNLISTED)),
            false => Ok(()),
        }
    }

    fn refusal(&self, reason: &str) -> Error {
        let message = format!(
            "the find is refused, because it would miss documents that lack the field `{}`; \
             nothing was read: {reason}",
            self.index.field
        );
        Error::local(ErrorKind::BadRequest, message)
            .with(|details| details.code = Some(FailureCode::MISSING_DEFAULTS))
    }
}

impl<T: 'static> FindSource<T> {
    /// Reads all lacking documents, and returns those that match, at their positions.
    pub(super) async fn place_lacking(
        &mut self,
        search: &Search,
        timeout: Duration,
    ) -> Result<Vec<Candidate>, Error> {
        let mut request = FindRequest {
            lacking: Some(Lacking::Only),
            cursor: None,
            limit: MAX_CANDIDATES,
            r: self.paging.r,
            ..search.request.clone()
        };
        let mut lacking = Vec::new();
        loop {
            let found = ask(&self.paging.target, &request, timeout).await?;
            if found.page.omits_lacking {
                search.check_without_lacking(found.basis.lacks_defaults)?;
            }
            lacking.extend(found.page.candidates);
            if lacking.len() > MOST_UNPLACED {
                return Err(search.refusal(TOO_MANY));
            }
            let (index, Some(from)) = (found.basis.index, found.page.next) else {
                break;
            };
            request.cursor = Some(FindCursor { index, from });
        }
        let (mut placed, mut done) = (Vec::new(), 0);
        while done < lacking.len() {
            let reads = lacking[done..]
                .iter()
                .map(|it| self.read_of(search, &it.key));
            let mut reads = self.read_all(reads.collect(), timeout).await;
            while let Some(read) = reads.next().await {
                let Candidate { position, key } = &lacking[done];
                let positions = search
                    .positions(position, &read?.response.state)
                    .into_iter();
                placed.extend(positions.map(|position| Candidate {
                    position,
                    key: key.clone(),
                }));
                done += 1;
            }
        }
        Ok(placed)
    }
}

const MOST_UNPLACED: usize = 1_000;
const UNLISTED: &str = "run `starling upgrade finish`, and wait until `starling index list` shows \
    the index as ready";
const TOO_MANY: &str = "over 1,000 documents may lack the field, and their values are unknown \
    because of an `alias`, a generated default or a struct without `#[serde(default)]`; use `eq` \
    or a filter, or `replace` those documents and remove the cause";
