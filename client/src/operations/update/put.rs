//! The writes of an update, each of which replaces exactly the value that a read has shown.

use std::time::Duration;

use bytes::Bytes;

use crate::answers::{Read, Written};
use crate::call::{CallOptions, Route};
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::read::Query;
use crate::operations::send::{Draft, WriteOptions};
use crate::operations::ttl::Ttl;
use crate::operations::write::{Plain, Write, buffer};
use wire::{
    ContentsRequest, Edit, Failure, FailureCode, Kind, Mutation, Outcome, Request, Requirement,
    Response,
};

/// The new value of one round.
pub(super) struct ValuePut {
    pub(super) target: KeyTarget,
    pub(super) bytes: Bytes,
    pub(super) options: WriteOptions,
    pub(super) deadline: Duration,
}

impl ValuePut {
    /// Writes the value, unless the key has changed since the read with this context, or would lose
    /// its expiry without the program's consent.
    pub(super) async fn replace(mut self, context: Context) -> Result<Written, Error> {
        let began = self.target.client.clock().now();
        let is_undecided = self.options.ttl == Ttl::Default;
        let guard = Vec::from_iter(is_undecided.then_some(Requirement::NoOwnExpiry));
        let error = match self.write(&context).only_if_all(guard).await {
            Err(error) if error.code() == Some(&FailureCode::UNKNOWN_REQUEST) => error,
            result => return result,
        };
        // The node runs 0.6.0, but an earlier attempt may have reached a newer one.
        let outcome = error.outcome();
        if !is_undecided {
            return Err(error.reworded_as(Error::local(ErrorKind::BadRequest, CANNOT_KEEP)));
        }
        let expires = Box::pin(self.has_own_expiry()).await;
        let expires = expires.map_err(|error| error.with(|details| details.outcome = outcome))?;
        if outcome != Outcome::NotApplied {
            self.options.tried_before = self.target.client.clock().now().saturating_sub(began);
        }
        if !expires {
            return self.write(&context).await;
        }
        // An earlier call with this operation id may have made the change.
        self.probe(&context).await.map_err(|error| {
            error.with(|details| {
                if details.kind == ErrorKind::NotCurrent {
                    let Failure {
                        kind,
                        code,
                        message,
                        ..
                    } = Failure::value_expires();
                    (details.kind, details.code, details.message) = (kind.into(), code, message);
                }
            })
        })
    }

    /// Writes the value a second time, if the key still has it. The context of the first write
    /// would not notice a delete, so this takes another read.
    pub(super) async fn rewrite(mut self, read: Query<Read>) -> Result<Option<Written>, Error> {
        let read = read.await?;
        if read.siblings() != [&self.bytes] {
            return Ok(None);
        }
        // Another writer may have put the same bytes with a new time to live.
        let asked = std::mem::replace(&mut self.options.ttl, Ttl::Keep);
        let element_ttl = self.options.element_ttl.take();
        match self.write(read.context()).await {
            Err(error) if error.code() == Some(&FailureCode::UNKNOWN_REQUEST) => {
                (self.options.ttl, self.options.element_ttl) = (asked, element_ttl);
                self.write(read.context()).await
            }
            result => result,
        }
        .map(Some)
    }

    /// Returns a write that cannot succeed, but finds out whether its operation id was applied.
    pub(super) fn probe(&self, context: &Context) -> Write<Plain> {
        self.write(context).only_if_fingerprint(fastrand::u64(..))
    }

    fn write(&self, context: &Context) -> Write<Plain> {
        let put = Edit::of_key(Kind::Value, Mutation::Put(buffer(self.bytes.clone())));
        let options = WriteOptions {
            timeout: Some(self.time_left()),
            ..self.options.clone()
        };
        let write = Write::of_draft(self.target.clone(), Draft::new(vec![put]));
        let write = write.with_options(options).context(context);
        match context.fingerprint() {
            Some(_) => write.only_if_unchanged(),
            None => write.only_if_current(),
        }
    }

    /// Checks [`Requirement::NoOwnExpiry`] for a node that cannot. The write's condition ensures
    /// that the answer still holds.
    async fn has_own_expiry(&self) -> Result<bool, Error> {
        let KeyTarget {
            client,
            bucket,
            key,
            scope,
            ..
        } = &self.target;
        let ask =
            |route, request| client.call(CallOptions::read(route, Some(self.time_left())), request);
        let contents = Request::Contents(ContentsRequest {
            bucket: bucket.clone(),
            kind: Kind::Value,
            key: key.clone(),
            cursor: None,
            r: client.profile().default_r(),
            scope: *scope,
            timeout_ms: 0,
        });
        let reply = ask(Route::Owners, contents).await?;
        let Response::Contents(page) = reply.response else {
            return Err(Error::unexpected(reply.node, Outcome::NotApplied));
        };
        if page.contents.iter().all(|value| value.expires_ms.is_none()) {
            return Ok(false);
        }
        let name = bucket.clone();
        let reply = ask(Route::Any, Request::ShowBucket { name }).await?;
        Ok(matches!(reply.response, Response::BucketDetails(details) if details.ttl.is_none()))
    }

    fn time_left(&self) -> Duration {
        self.deadline
            .saturating_sub(self.target.client.clock().now())
    }
}

const CANNOT_KEEP: &str = "the node runs 0.6.0, and cannot keep the time to live of a value; \
    nothing was written: upgrade all nodes, or pass `ttl`";
