//! Typed registers.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Codec, Typed, decode, encode, put, write};
use crate::answers::{Found, ReadAnswer};
use crate::bucket::handle::Bucket;
use crate::bucket::kinds::Register;
use crate::error::Error;
use crate::operations::{Entry, Plain, Query, Scan, Write};
use wire::Kind;

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, Register> {
    /// Assigns a value. A value that cannot be encoded is an error when the write is awaited.
    pub fn set(&self, value: &T) -> Write<Plain> {
        write(
            encode::<T, C>,
            &self.handle.target,
            Kind::Register,
            [value],
            put,
        )
    }

    /// Reads the latest assignment. `None` if there is none.
    pub fn read(&self) -> Query<Found<Option<T>>> {
        Query::whole(&self.handle.target, Kind::Register, decoded::<T, C>)
    }

    /// Removes the assignments that the context covers, or those that the owners have.
    pub fn delete(&self) -> Write<Plain> {
        self.handle.delete()
    }
}

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, Bucket> {
    /// Reads the registers with this partition key, in order of their sort keys.
    pub fn scan_registers(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Found<Option<T>>>> {
        self.handle
            .scan_of(partition_key, Kind::Register, decoded::<T, C>)
    }
}

fn decoded<T: DeserializeOwned, C: Codec>(answer: ReadAnswer) -> Result<Found<Option<T>>, Error> {
    let target = answer.target.clone();
    let decode = |bytes: Bytes| decode::<T, C>(&target, &bytes);
    let found = answer.register()?;
    found.decoded(|value| value.map(decode).transpose())
}
