//! Confirms the candidates of a find with reads, which share requests.

use std::future::IntoFuture;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};

use super::{FindSource, Search};
use crate::answers::ReadAnswer;
use crate::error::Error;
use crate::operations::{DEFAULT_CONCURRENCY, Entry, Query};
use wire::{Candidate, FindCursor, Key, Kind, Part, Pick};

impl<T: 'static> FindSource<T> {
    /// Reads up to `count` candidates. Returns how many of them are no hits.
    pub(super) async fn confirm(
        &mut self,
        count: usize,
        timeout: Duration,
    ) -> Result<usize, Error> {
        let (Some(search), Some(round)) = (&self.search, &self.round) else {
            return Ok(0);
        };
        let candidates =
            Vec::from_iter(round.unread().take(count.min(CANDIDATES_AT_ONCE)).cloned());
        let reads = candidates.iter().map(|it| self.read_of(search, &it.key));
        let mut reads = self.read_all(reads.collect(), timeout).await;
        let (mut rejected, mut bytes) = (Ok(0), 0);
        for candidate in &candidates {
            let (Ok(count), Some(read)) = (&mut rejected, reads.next().await) else {
                break;
            };
            let size = read.as_ref().map_or(0, |it| it.response.state.size());
            match self.judge(candidate, read) {
                Ok(0) => *count += 1,
                Ok(hits) => bytes += hits * size,
                Err(error) => rejected = Err(error),
            }
            if rejected.is_err() || bytes > BYTES_AT_ONCE {
                break;
            }
        }
        self.release();
        rejected
    }

    /// Returns the answers in order. The reads without an answer from a shared request take turns,
    /// and those whose turn comes late are left out.
    pub(super) fn read_all(
        &self,
        reads: Vec<Query<ReadAnswer>>,
        timeout: Duration,
    ) -> impl Future<Output = BoxStream<'static, Result<ReadAnswer, Error>>> + use<T> {
        let (r, clock) = (self.paging.r, self.paging.target.client.clock());
        async move {
            let reads = reads.into_iter();
            let mut reads = Vec::from_iter(reads.map(|read| read.with_options(r, Some(timeout))));
            Query::read_together(&mut reads).await;
            let begun = clock.now();
            let reads = reads.into_iter().map_while(move |read| {
                let spent = clock.now().saturating_sub(begun);
                (read.is_answered() || spent <= timeout / 4)
                    .then(|| read.after(spent).into_future())
            });
            stream::iter(reads).buffered(DEFAULT_CONCURRENCY).boxed()
        }
    }

    pub(super) fn read_of(&self, search: &Search, key: &Key) -> Query<ReadAnswer> {
        let target = self.paging.target.with_key(key.clone());
        let part = self.paging.filters.part(&target);
        let needs_only_field = self.paging.filters.is_empty() && !search.takes_lacking();
        match (&self.counted, self.document_type) {
            (Some(_), _) if needs_only_field => {
                let field = Pick::Field(search.index.field.names().to_vec());
                Query::new(target, Kind::Map, Part::Excerpt(vec![field]), Ok)
            }
            // As with gets, only typed documents are read in slices when they exceed a message.
            (Some(_), _) | (_, Some(_)) => Query::of_document(&target, Ok).of_part(part),
            (None, None) => Query::new(target, Kind::Map, part, Ok),
        }
    }

    /// Handles the read of a candidate. Returns how often the document is a hit.
    fn judge(
        &mut self,
        candidate: &Candidate,
        read: Result<ReadAnswer, Error>,
    ) -> Result<usize, Error> {
        let (Some(search), Some(round)) = (&self.search, &mut self.round) else {
            return Ok(0);
        };
        // Matching comes first, so that only a hit can fail to decode.
        let positions = match &read {
            Err(error) if !error.is_about_content() || self.counted.is_some() => {
                return Err(error.clone());
            }
            Err(_) => vec![candidate.position.clone()],
            Ok(read) if !self.paging.filters.pass(&read.response.state) => Vec::new(),
            Ok(read) => {
                let stored_key = search.request.stored_key(&search.index, candidate);
                search.positions(stored_key, &read.response.state)
            }
        };
        let places = round.handle_read(candidate, positions);
        let hits = places.len();
        self.paging.filters.spend(1);
        self.examined = (self.examined.0 + 1, self.examined.1 + hits.min(1));
        for (place, read) in places.into_iter().zip(std::iter::repeat_n(read, hits)) {
            let hit = self.counted.is_none().then(|| {
                let key = candidate.key.clone();
                match read.and_then(self.decode) {
                    Ok(read) => Ok(Entry { key, read }),
                    Err(error) => Err(error.of_key(&key)),
                }
            });
            round.add(place, hit);
        }
        Ok(hits)
    }

    /// Makes the hits ready that no unread candidate precedes, and moves the cursor behind them.
    pub(super) fn release(&mut self) {
        let (Some(search), Some(round)) = (&self.search, &mut self.round) else {
            return;
        };
        let index = search.index_hash;
        for (place, hit) in round.release() {
            let from = place.passed(self.is_descending);
            match (&mut self.counted, hit) {
                (Some(counted), _) => drop(counted.insert(place.key)),
                (None, hit) => self.ready.extend(hit.zip(Some(FindCursor { index, from }))),
            }
        }
        if let Some(from) = round.progress().cloned() {
            match self.ready.back_mut() {
                Some((_, behind_hit)) => *behind_hit = FindCursor { index, from },
                None => self.position = Some(FindCursor { index, from }),
            }
        }
        if self.round.take_if(|round| round.is_read()).is_some() {
            self.seek_next_name();
        }
    }
}

/// Fills the requests to a few nodes.
const CANDIDATES_AT_ONCE: usize = 1_024;
/// A step ends once its hits take this much memory.
const BYTES_AT_ONCE: usize = 32 << 20;
