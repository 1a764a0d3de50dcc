//! The results of writes.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{WriteInfo, write_info};
use crate::context::Context;
use wire::State;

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

    write_info!();
}
