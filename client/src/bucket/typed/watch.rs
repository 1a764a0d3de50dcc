//! Watches whose values have a Rust type.

use serde::de::DeserializeOwned;

use super::{Codec, Typed, decode};
use crate::bucket::strong::{self, StrongBucket, Versioned};
use crate::bucket::watch::watch_methods;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use wire::State;

/// Watches of values with all their siblings, of registers, and of the elements of sets and lists.
impl<T: DeserializeOwned, C: Codec> Typed<T, C> {
    watch_methods!(Vec<T>, all::<T, C>, handle);
}

impl<T: DeserializeOwned, C: Codec> Typed<T, C, StrongBucket> {
    watch_methods!(Versioned<T>, versioned::<T, C>, handle);
}

fn all<T: DeserializeOwned, C: Codec>(
    target: &KeyTarget,
    state: State,
    _: u64,
) -> Result<Vec<T>, Error> {
    let encoded = match state {
        State::Value(all) | State::Set(all) => all,
        State::Register(value) => value.into_iter().collect(),
        State::List(items) => items.into_iter().map(|item| item.item).collect(),
        State::Counter(_)
        | State::Number(_)
        | State::Flag(_)
        | State::Estimate(_)
        | State::Map(_) => {
            let message = format!(
                "bucket {} does not hold typed values; nothing was changed: watch it with \
                 `Client::bucket`",
                target.bucket
            );
            return Err(Error::local(ErrorKind::WrongKind, message));
        }
    };
    encoded
        .iter()
        .map(|bytes| decode::<T, C>(target, bytes))
        .collect()
}

fn versioned<T: DeserializeOwned, C: Codec>(
    target: &KeyTarget,
    state: State,
    version: u64,
) -> Result<Versioned<T>, Error> {
    let value = decode::<T, C>(target, &strong::versioned(target, state, version)?.value)?;
    Ok(Versioned { value, version })
}
