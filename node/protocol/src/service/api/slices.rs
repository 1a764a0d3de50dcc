//! Reads a map that is too large for one message, slice by slice.
//!
//! Unlike pages, slices end with a context and a fingerprint of the whole key, so the client can
//! shrink the map. The context covers the events that the first slice's owners had, and the
//! versions that any slice has shown. Each later slice waits for those events, as a session does.
//! So the context never covers a version that the client was not shown.

use super::client_api::ClientApi;
use super::contents::cut;
use super::expiry::ttl_of;
use super::failure::{self, Work};
use super::kinds::{StateQuery, fingerprint_of, state, visible_rows};
use super::location::KeyLocation;
use super::token::{SealedDots, Subject};
use crate::coordinator::{OperationError, ReadDone, context_of_reader};
use crdt::Context;
use crdt::dots::DotSet;
use crdt::kinds::map::Path;
use wire::{Failure, Key, NOTHING_SHOWN, ReadResponse, Response};

/// The context and the fingerprint of the slices so far.
#[derive(Debug)]
pub(super) struct EarlierSlices {
    subject: Subject,
    /// `None` before the first slice.
    context: Option<Context>,
    fingerprint: u64,
}

impl EarlierSlices {
    /// Returns the events that the next slice must reflect.
    pub(super) fn seen(&self) -> Option<DotSet> {
        Some(self.context.as_ref()?.dots().clone())
    }
}

impl ClientApi {
    pub(super) fn earlier_slices(
        &self,
        location: &KeyLocation<'_>,
        key: &Key,
        token: &[u8],
    ) -> Result<EarlierSlices, Failure> {
        let subject = location.subject(key, &Path::root(), None);
        let opened = location.cluster.tokens.open(token, &[subject]);
        let (dots, _) = opened.map_err(|bad| failure::bad_context(&bad))?;
        let dots = self
            .expand(location.vnode, &dots)
            .ok_or_else(failure::unknown_archive)?;
        Ok(EarlierSlices {
            subject,
            context: (!token.is_empty()).then(|| Context::of(dots)),
            fingerprint: wire::fingerprint_in(token).unwrap_or(NOTHING_SHOWN),
        })
    }

    pub(super) fn slice_response(
        &self,
        query: StateQuery,
        earlier: &EarlierSlices,
        done: Result<ReadDone, OperationError>,
    ) -> Result<Response, Failure> {
        let mut done = done.map_err(|error| failure::of_operation(error, Work::Read))?;
        let next = done
            .until
            .map(|until| cut(&until, &mut done.rows))
            .transpose()?;
        let cluster = self.cluster()?;
        let visible = visible_rows(query.now_ms, done.rows.iter());
        // A fingerprint is the sum of the hashes of its versions.
        let fingerprint = fingerprint_of(query.kind, &visible).wrapping_add(earlier.fingerprint);
        let context =
            context_of_reader(earlier.context.as_ref().unwrap_or(&done.bases), &done.rows);
        let token = cluster.tokens.seal_with(
            earlier.subject,
            &SealedDots::of(context.dots()),
            Some(fingerprint),
        );
        Ok(Response::Read(ReadResponse {
            state: state(query, &done.rows)?,
            context: token.ok_or_else(failure::context_too_large)?.into(),
            answered: done.answered,
            next,
            ttl_ms: ttl_of(&visible, query.now_ms),
        }))
    }
}
