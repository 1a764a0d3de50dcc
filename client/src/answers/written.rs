//! The results of writes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::{WriteInfo, write_info};
use crate::context::Context;
use crate::error::Error;
use wire::{NO_TTL, Outcome, State};

/// The result of a write that reached enough replicas.
#[derive(Debug, Clone)]
pub struct Written {
    pub(crate) context: Context,
    pub(crate) info: WriteInfo,
}

/// The result of a batch that reached enough replicas.
#[derive(Debug, Clone)]
pub struct Batched {
    pub(crate) contexts: BTreeMap<Bytes, Context>,
    pub(crate) info: WriteInfo,
}

impl Written {
    /// The context of the key after the write. The next write can be based on it without a read.
    pub fn context(&self) -> &Context {
        &self.context
    }

    write_info!();

    /// The key's state at the coordinator after the write, if it was
    /// [requested](crate::Write::return_value). After a write to a field of a map it is the state
    /// of the whole map. The write succeeds without it if the state does not fit in a response,
    /// could not be read in time, or if a stand-in coordinated.
    pub fn state(&self) -> Option<&State> {
        self.info.state.as_ref()
    }

    /// The time that the key has left after the write. It is known in a bucket with
    /// [`key_expiry`](crate::NewBucket::key_expiry), if the write has asked for a time to live or
    /// for the [state](Self::state), and the client may read. `None` too if the key does not expire
    /// or exist.
    pub fn ttl(&self) -> Option<Duration> {
        let ttl_ms = self
            .info
            .ttl_ms
            .filter(|ttl_ms| (1..NO_TTL).contains(ttl_ms));
        ttl_ms.map(Duration::from_millis)
    }

    /// Whether the key exists after the write. It is known when the [`ttl`](Self::ttl) is.
    pub fn exists(&self) -> Option<bool> {
        self.info.ttl_ms.map(|ttl_ms| ttl_ms > 0)
    }

    /// The counter's value at the coordinator after the write, if there is a [state](Self::state).
    pub fn count(&self) -> Option<i64> {
        match self.info.state {
            Some(State::Counter(value)) => Some(value),
            _ => None,
        }
    }
}

impl Batched {
    /// The context of the key with this sort key after the batch. The next write can be based on it
    /// without a read. `None` if the batch did not change the key.
    pub fn context(&self, sort: impl AsRef<[u8]>) -> Option<&Context> {
        self.contexts.get(sort.as_ref())
    }

    /// The changed sort keys in order, with their contexts.
    pub fn contexts(&self) -> impl Iterator<Item = (&Bytes, &Context)> {
        self.contexts.iter()
    }

    /// Returns the result of the lowest sort key.
    pub(crate) fn into_lowest(self) -> Result<Written, Error> {
        let Self { contexts, info } = self;
        match contexts.into_values().next() {
            Some(context) => Ok(Written { context, info }),
            None => Err(Error::unexpected(info.node, Outcome::MaybeApplied)),
        }
    }

    write_info!();
}
