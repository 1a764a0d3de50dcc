//! The writes of an update, each of which replaces exactly the value that a read has shown.

use std::time::Duration;

use bytes::Bytes;

use crate::answers::{Read, Written};
use crate::context::Context;
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::operations::read::Query;
use crate::operations::send::{Draft, WriteOptions};
use crate::operations::ttl::Ttl;
use crate::operations::write::{Plain, Write, buffer};
use wire::{Edit, Kind, Mutation, Requirement};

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
    pub(super) async fn replace(self, context: Context) -> Result<Written, Error> {
        let is_undecided = self.options.ttl == Ttl::Default;
        let guard = Vec::from_iter(is_undecided.then_some(Requirement::NoOwnExpiry));
        self.write(&context).only_if_all(guard).await
    }

    /// Writes the value a second time, if the key still has it. The context of the first write
    /// would not notice a delete, so this takes another read.
    pub(super) async fn rewrite(mut self, read: Query<Read>) -> Result<Option<Written>, Error> {
        let read = read.await?;
        if read.siblings() != [&self.bytes] {
            return Ok(None);
        }
        // Another writer may have put the same bytes with a new time to live.
        self.options.ttl = Ttl::Keep;
        self.options.element_ttl = None;
        self.write(read.context()).await.map(Some)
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

    fn time_left(&self) -> Duration {
        self.deadline
            .saturating_sub(self.target.client.clock().now())
    }
}
