//! The results of operations.

mod info;
mod iteration;
mod list;
mod local_edits;
mod map;
mod read;
mod written;

use bytes::Bytes;
use serde_bytes::ByteBuf;

use crate::context::Context;
use crate::error::Error;
use crate::key_target::KeyTarget;
use info::{read_info, write_info};
use ring::NodeId;
use wire::{ReadResponse, State};

pub(crate) use info::{ReadInfo, WriteInfo};
pub use list::{Gap, Items, ListItem, Position};
pub use map::{FieldState, MapEntry, MapState};
pub use read::{Conflict, Read};
pub use written::{Batched, Written};

/// A node's answer to a read of any kind.
#[derive(Debug, Clone)]
pub(crate) struct ReadAnswer {
    pub(crate) target: KeyTarget,
    pub(crate) node: NodeId,
    pub(crate) response: ReadResponse,
}

/// The result of reading a kind with a single value.
#[derive(Debug, Clone)]
pub struct Found<T> {
    value: T,
    info: ReadInfo,
}

/// The value of a counter.
#[derive(Debug, Clone)]
pub struct Count {
    value: i64,
    info: ReadInfo,
}

/// The elements of a set, in byte order.
#[derive(Debug, Clone)]
pub struct Members<T = Bytes> {
    elements: Vec<T>,
    info: ReadInfo,
}

impl<T> Found<T> {
    pub(crate) fn new(value: T, info: ReadInfo) -> Self {
        Self { value, info }
    }

    /// Returns the same result with a decoded value.
    pub(crate) fn decoded<U>(
        self,
        decode: impl FnOnce(T) -> Result<U, Error>,
    ) -> Result<Found<U>, Error> {
        Ok(Found::new(decode(self.value)?, self.info))
    }

    /// The value.
    pub fn value(&self) -> &T {
        &self.value
    }

    /// Returns the value.
    pub fn into_value(self) -> T {
        self.value
    }

    read_info!();
}

impl Count {
    pub(crate) fn new(answer: ReadAnswer) -> Result<Self, Error> {
        match answer.split() {
            (State::Counter(value), info) => Ok(Self { value, info }),
            (_, info) => Err(info.unexpected()),
        }
    }

    /// The counter's value.
    pub fn value(&self) -> i64 {
        self.value
    }

    read_info!();
}

impl Members {
    pub(crate) fn new(answer: ReadAnswer) -> Result<Self, Error> {
        match answer.split() {
            (State::Set(elements), info) => Ok(Self {
                elements: all_owned(elements),
                info,
            }),
            (_, info) => Err(info.unexpected()),
        }
    }

    /// Returns whether an element is in the set.
    pub fn contains(&self, element: impl AsRef<[u8]>) -> bool {
        self.elements.iter().any(|own| own == element.as_ref())
    }
}

impl<T> Members<T> {
    /// Returns the same set with decoded elements.
    pub(crate) fn decoded<U>(
        self,
        decode: impl Fn(T) -> Result<U, Error>,
    ) -> Result<Members<U>, Error> {
        let elements = self.elements.into_iter().map(decode);
        Ok(Members {
            elements: elements.collect::<Result<_, _>>()?,
            info: self.info,
        })
    }

    /// The elements, in byte order.
    pub fn elements(&self) -> &[T] {
        &self.elements
    }

    /// Returns the elements by value.
    pub fn into_elements(self) -> Vec<T> {
        self.elements
    }

    /// The number of elements.
    pub fn len(&self) -> usize {
        self.elements.len()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    read_info!();
}

impl ReadAnswer {
    /// Separates the state from the rest of the answer.
    pub(crate) fn split(self) -> (State, ReadInfo) {
        let Self {
            target,
            node,
            response,
        } = self;
        let context = Context::new(&target.bucket, &target.key, response.context);
        let info = ReadInfo {
            context,
            answered: response.answered,
            ttl_ms: response.ttl_ms,
            node,
        };
        (response.state, info)
    }

    /// Reads the answer as that of a register.
    pub(crate) fn register(self) -> Result<Found<Option<Bytes>>, Error> {
        match self.split() {
            (State::Register(value), info) => Ok(Found::new(value.map(owned), info)),
            (_, info) => Err(info.unexpected()),
        }
    }

    /// Reads the answer as that of a maximum or minimum.
    pub(crate) fn number(self) -> Result<Found<Option<i64>>, Error> {
        match self.split() {
            (State::Number(number), info) => Ok(Found::new(number, info)),
            (_, info) => Err(info.unexpected()),
        }
    }

    /// Reads the answer as that of a flag.
    pub(crate) fn flag(self) -> Result<Found<bool>, Error> {
        match self.split() {
            (State::Flag(is_on), info) => Ok(Found::new(is_on, info)),
            (_, info) => Err(info.unexpected()),
        }
    }

    /// Reads the answer as that of a sketch, or as an estimated length.
    pub(crate) fn estimate(self) -> Result<Found<u64>, Error> {
        match self.split() {
            (State::Estimate(count), info) => Ok(Found::new(count, info)),
            (_, info) => Err(info.unexpected()),
        }
    }

    /// Reads the answer as that of a map.
    pub(crate) fn map(self) -> Result<Found<MapState>, Error> {
        match self.split() {
            (State::Map(fields), info) => Ok(Found::new(MapState::new(fields), info)),
            (_, info) => Err(info.unexpected()),
        }
    }

    /// Reads the answer whatever its kind.
    pub(crate) fn any(self) -> Result<Found<State>, Error> {
        let (state, info) = self.split();
        Ok(Found::new(state, info))
    }
}

/// Converts bytes of the wire format without a copy.
pub(crate) fn owned(buffer: ByteBuf) -> Bytes {
    Bytes::from(buffer.into_vec())
}

fn all_owned(buffers: Vec<ByteBuf>) -> Vec<Bytes> {
    buffers.into_iter().map(owned).collect()
}
