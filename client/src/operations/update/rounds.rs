//! The reads and writes of an update of a value.
//!
//! An update with an operation id makes its change once, however often it is repeated. But each
//! round and each call may compute another value, and an operation id stands for one change only.
//! Where no votes order the writes, as with w = 1, that takes two more rules:
//!
//! - All reads and writes of such an update belong to one session. So each write goes to a
//!   coordinator that has seen everything that was read. If this includes the change, the
//!   coordinator has the record of the operation, refuses another value with the same id, and the
//!   update is done.
//! - A replica that is down may have the change of an earlier call. When it is back, there are two
//!   versions with one operation id, and readers see one of them, perhaps the older one, without
//!   writes made in between. To prevent that, the new value is written a second time, in place of
//!   the first and with another id. A write that replaces one of two such versions removes both.

use std::sync::Arc;

use bytes::Bytes;

use crate::answers::{Read, WriteInfo, Written};
use crate::clock::Deadline;
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, SessionState};
use crate::operation_id::of_update;
use crate::operations::read::Query;
use crate::operations::rounds::{self, Landed, Subject, ValueAsker, ValueEnding};
use crate::operations::send::{Draft, WriteOptions};
use crate::operations::ttl::Ttl;
use crate::operations::write::{Plain, Write, buffer};
use wire::{Edit, Kind, Mutation, OperationId, Requirement};

pub(super) struct ValueRounds {
    pub(super) target: KeyTarget,
    /// All rounds use the operation id in the options. Without one, each round has its own.
    pub(super) options: WriteOptions,
    pub(super) r: Option<u8>,
    pub(super) closure: ValueAsker,
}

impl ValueRounds {
    pub(super) async fn run(mut self) -> Result<ValueEnding<Written>, Error> {
        let turn = self.target.wait_for_turn(self.options.timeout).await?;
        let is_named = self.options.operation.is_some();
        if is_named && self.target.session.is_none() {
            self.target.session = Some(SessionState::new(Arc::clone(&self.target.client)));
        }
        rounds::run(&mut self, &turn).await
    }

    fn read(&self, deadline: Deadline) -> Query<Read> {
        let read = Query::whole(&self.target, Kind::Value, Read::new);
        read.with_options(self.r, Some(deadline.left()))
    }

    fn put(&self, bytes: Bytes, options: WriteOptions, deadline: Deadline) -> Write<Plain> {
        let put = Edit::of_key(Kind::Value, Mutation::Put(buffer(bytes)));
        let write = Write::of_draft(self.target.clone(), Draft::new(vec![put]));
        write.with_options(options).timeout(deadline.left())
    }

    /// Returns the options for a write of the update with this id.
    fn options_of(&self, update: OperationId) -> WriteOptions {
        WriteOptions {
            operation: Some(of_update(update, &self.target.bucket, &self.target.key)),
            ..self.options.clone()
        }
    }

    /// Writes the value a second time, if the key still has it. The context of the first write
    /// would not notice a delete, so this takes another read.
    async fn rewrite(&self, bytes: Bytes, deadline: Deadline) -> Option<Written> {
        let read = self.read(deadline).await.ok()?;
        if read.siblings() != [&bytes] {
            return None;
        }
        let options = WriteOptions {
            operation: Some(self.target.client.next_operation()),
            // Another writer may have put the same bytes with a new time to live.
            ttl: Ttl::Keep,
            element_ttl: None,
            ..self.options.clone()
        };
        let put = self.put(bytes, options, deadline);
        in_place_of(put, read.context()).await.ok()
    }
}

impl Subject for ValueRounds {
    type Change = (Bytes, Context);
    type Written = Written;
    type Current = (Vec<Bytes>, Written);

    async fn plan(&mut self, deadline: Deadline) -> Result<Option<Self::Change>, Error> {
        let read = self.read(deadline).await?;
        let context = read.context().clone();
        let bytes = self.closure.ask(read.into_siblings()).await.flatten();
        Ok(bytes.map(|bytes| (bytes, context)))
    }

    async fn write(
        &mut self,
        (bytes, context): Self::Change,
        deadline: Deadline,
    ) -> Result<Landed<Written>, Error> {
        let named = self.options.operation;
        let update = named.unwrap_or_else(|| self.target.client.next_operation());
        // The key must not lose its expiry without the program's consent.
        let guard = (self.options.ttl == Ttl::Default).then_some(Requirement::NoOwnExpiry);
        let put = self.put(bytes.clone(), self.options_of(update), deadline);
        let put = in_place_of(put, &context).only_if_all(Vec::from_iter(guard));
        Ok(match put.await {
            Ok(written) if named.is_none() => Landed::now(written),
            Ok(written) if written.is_new() == Some(false) => Landed::EARLIER,
            // Whichever attempt was applied, it has written these bytes.
            Ok(written) if written.is_repeated() => Landed {
                written: Some(written),
                is_repeated: None,
            },
            // The first write has made the change, even if the second one fails.
            Ok(written) => Landed::now(self.rewrite(bytes, deadline).await.unwrap_or(written)),
            Err(error) if named.is_some() && error.is_id_used() => Landed::EARLIER,
            Err(error) => return Err(error.of_operation(update)),
        })
    }

    async fn was_applied(&mut self, deadline: Deadline) -> Result<bool, Error> {
        let Some(update) = self.options.operation else {
            return Ok(false);
        };
        let put = self.put(Bytes::new(), self.options_of(update), deadline);
        match put.only_if_fingerprint(fastrand::u64(..)).await {
            Err(error) if error.kind() == ErrorKind::NotCurrent => Ok(false),
            Err(error) if !error.is_id_used() => Err(error.of_operation(update)),
            Ok(_) | Err(_) => Ok(true),
        }
    }

    async fn read_current(&mut self, deadline: Deadline) -> Result<Self::Current, Error> {
        // As many replicas must have the change as after a write.
        let read = Query::whole(&self.target, Kind::Value, Read::new);
        let read = read.with_options(self.options.w, Some(deadline.left()));
        let read = read.confirming(self.options.durability).await;
        let named = self.options.operation;
        let read = read.map_err(|error| error.with(|details| details.operation = named))?;
        let KeyTarget { bucket, key, .. } = &self.target;
        let owners = self.target.client.map().owners(bucket, key).len();
        let info = WriteInfo {
            acks: read.answered(),
            stand_ins: 0,
            owners: u8::try_from(owners).unwrap_or(u8::MAX),
            is_repeated: true,
            is_new: Some(false),
            node: read.node(),
            state: None,
            ttl_ms: None,
        };
        let context = read.context().clone();
        Ok((read.into_siblings(), Written { context, info }))
    }
}

/// Lets a put replace exactly what the read with this context has shown.
fn in_place_of(put: Write<Plain>, context: &Context) -> Write<Plain> {
    match context.fingerprint() {
        Some(_) => put.context(context).only_if_unchanged(),
        None => put.context(context).only_if_current(),
    }
}
