//! Confirms the candidates of a find with reads, which share requests.

use std::future::IntoFuture;
use std::time::Duration;

use futures_util::{StreamExt, stream};

use super::FindSource;
use crate::answers::ReadAnswer;
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::operations::{DEFAULT_CONCURRENCY, Entry, Query};
use wire::{FindCursor, IndexDefinition, Key, Kind, Part, Pick};

impl<T: 'static> FindSource<T> {
    /// Reads up to `count` candidates, and stops at a full page. Returns how many of them do not
    /// match.
    pub(super) async fn confirm(
        &mut self,
        count: usize,
        timeout: Duration,
    ) -> Result<usize, Error> {
        let Some(search) = &self.search else {
            return Ok(0);
        };
        let candidates = self.unread.iter().take(count.min(CANDIDATES_AT_ONCE));
        let reads = candidates.map(|candidate| self.read_of(&search.index, &candidate.key));
        let mut reads =
            Vec::from_iter(reads.map(|read| read.with_options(self.paging.r, Some(timeout))));
        Query::read_together(&mut reads).await;
        // The reads without an answer take turns, and those whose turn comes late are left to the
        // next step.
        let clock = self.paging.target.client.clock();
        let begun = clock.now();
        let reads = reads.into_iter().map_while(move |read| {
            let spent = clock.now().saturating_sub(begun);
            (read.is_answered() || spent <= timeout / 4).then(|| read.after(spent).into_future())
        });
        let mut reads = stream::iter(reads).buffered(DEFAULT_CONCURRENCY).boxed();
        let mut rejected = 0;
        while self.hits() < self.most_hits()
            && let Some(read) = reads.next().await
        {
            rejected += usize::from(!self.judge(read)?);
        }
        Ok(rejected)
    }

    fn read_of(&self, index: &IndexDefinition, key: &Key) -> Query<ReadAnswer> {
        let target = KeyTarget {
            key: key.clone(),
            ..self.paging.target.clone()
        };
        match (&self.counted, self.document_type) {
            (Some(_), _) => {
                let field = Pick::Field(index.field.names().to_vec());
                Query::new(target, Kind::Map, Part::Excerpt(vec![field]), Ok)
            }
            // As with gets, only typed documents are read in slices when they exceed a message.
            (None, Some(_)) => Query::of_document(&target, Ok),
            (None, None) => Query::new(target, Kind::Map, Part::Whole, Ok),
        }
    }

    /// Handles the read of the next candidate. Returns whether the candidate is a hit.
    fn judge(&mut self, read: Result<ReadAnswer, Error>) -> Result<bool, Error> {
        let read = match read {
            Err(error) if !error.is_about_content() || self.counted.is_some() => return Err(error),
            read => read,
        };
        let (Some(search), Some(candidate)) = (&self.search, self.unread.pop_front()) else {
            return Ok(false);
        };
        let position = FindCursor {
            index: search.index_hash,
            from: candidate.passed(self.is_descending),
        };
        // Matching comes first, so that only a hit can fail to decode.
        let is_stale = |read: &ReadAnswer| {
            let state = &read.response.state;
            !search.request.confirms(&search.index, &candidate, state)
        };
        if read.as_ref().is_ok_and(is_stale) {
            match self.ready.back_mut() {
                Some((_, behind_hit)) => *behind_hit = position,
                None => self.position = Some(position),
            }
            return Ok(false);
        }
        if let Some(counted) = &mut self.counted {
            counted.insert(candidate.key);
        } else {
            let hit = read
                .and_then(self.decode)
                .map_err(|error| error.of_key(&candidate.key));
            let key = candidate.key;
            self.ready
                .push_back((hit.map(|read| Entry { key, read }), position));
        }
        Ok(true)
    }
}

/// Fills the requests to a few nodes.
const CANDIDATES_AT_ONCE: usize = 512;
