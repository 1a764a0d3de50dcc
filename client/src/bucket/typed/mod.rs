//! Values, elements and items of Rust types.
//!
//! A typed handle wraps the handle that reads and writes bytes, and adds a type and a codec. The
//! wrapped handle stays accessible ([`Typed::raw`]).

mod codec;
mod list;
mod members;
mod register;
mod set;
mod strong;
mod update;
mod value;
mod watch;

use std::borrow::Borrow;
use std::fmt;
use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::handle::Bucket;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::{Draft, Plain, Write};
use members::{decode_repaired, encode_over};
use wire::{Edit, Kind, Mutation};

#[cfg(feature = "json")]
pub use codec::Json;
pub use codec::{Codec, MessagePack};

/// A handle whose values, elements or items have a Rust type. It belongs to a bucket of values
/// ([`Client::typed`](crate::Client::typed)), or to a value, register, set or list
/// ([`Register::typed`](crate::Register::typed), and so on). The default format is MessagePack.
///
/// A typed read has the same siblings and contexts as a read of bytes. If the bytes are not a value
/// of the type, the error is of kind [`Codec`](ErrorKind::Codec) and names the bucket, the key and
/// the format. [`Typed::raw`] still reads the bytes.
///
/// ```no_run
/// # async fn run(client: starling::Client) -> Result<(), starling::Error> {
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct User {
///     name: String,
///     visits: u64,
/// }
///
/// let users = client.typed::<User>("users");
/// let merge = |siblings: Vec<User>| {
///     siblings.into_iter().max_by_key(|user| user.visits).unwrap_or_default()
/// };
/// let visit = |user: Option<User>| {
///     let user = user.unwrap_or_default();
///     User { visits: user.visits + 1, ..user }
/// };
/// let (user, _) = users.update("ada", merge, visit).await?;
/// assert!(user.visits > 0);
///
/// // A field of a map, a set and a list.
/// let profile = client.bucket("profiles").map("ada");
/// profile.register("last").typed::<User>().set(&user).await?;
/// let seen = profile.set("seen").typed::<(u16, String)>();
/// seen.add(&(2026, "Berlin".to_owned())).await?;
/// assert!(seen.contains(&(2026, "Berlin".to_owned())).await?);
/// profile.list("log").typed::<User>().push_back(&user).await?;
/// # Ok(())
/// # }
/// ```
///
/// A value that cannot be decoded again is refused. Maps in values, registers and list items are
/// sorted, so that a repeated write has the same bytes. A `HashSet` cannot be sorted: use a
/// `BTreeSet` in a value that you may resend under an idempotency key.
///
/// Mark a field that you add later with `#[serde(default)]`. With MessagePack and JSON, an `update`
/// writes only the members that it has changed, and keeps those that its type does not know. Such
/// members go with a `None`, a changed item of a `Vec`, or a changed variant of an enum without
/// `tag`. `put` stores exactly its value. If a member is stored under both its name and an `alias`,
/// the name wins.
///
/// # Elements of sets
///
/// Two elements are equal if their *bytes* are equal. So all versions of all programs that use the
/// set must encode equal elements in the same way. This holds for numbers, texts, enums and tuples,
/// and for structs and `BTreeMap`s of these. It does not hold for:
///
/// - `HashMap` and `HashSet`, whose order changes with each run;
/// - floats, since `0.0` and `-0.0` are equal but have different bytes;
/// - a struct that later gets another field, even an optional one, since the newer program does not
///   find the elements that the older one has added.
pub struct Typed<T, C = MessagePack, H = Bucket> {
    handle: H,
    marker: Marker<T, C>,
}

type Encode<T> = fn(&KeyTarget, &T) -> Result<Vec<u8>, Error>;

/// Stores neither a value nor a codec.
type Marker<T, C> = PhantomData<fn() -> (T, C)>;

impl<T, H> Typed<T, MessagePack, H> {
    pub(crate) fn new(handle: H) -> Self {
        Self::of(handle)
    }

    /// Returns the same handle with another codec.
    pub fn codec<C: Codec>(self) -> Typed<T, C, H> {
        Typed::of(self.handle)
    }

    /// Returns the same handle with JSON.
    #[cfg(feature = "json")]
    pub fn json(self) -> Typed<T, Json, H> {
        self.codec()
    }
}

impl<T, C, H> Typed<T, C, H> {
    fn of(handle: H) -> Self {
        Self {
            handle,
            marker: PhantomData,
        }
    }

    /// The wrapped handle, which reads and writes bytes.
    pub fn raw(&self) -> &H {
        &self.handle
    }
}

/// Returns a write of encoded values. If one cannot be encoded, the write fails when it is awaited,
/// and nothing is sent.
fn write<T>(
    encode: Encode<T>,
    target: &KeyTarget,
    kind: Kind,
    values: impl IntoIterator<Item = impl Borrow<T>>,
    mutation: impl FnOnce(Vec<ByteBuf>) -> Mutation,
) -> Write<Plain> {
    let encoded: Result<Vec<ByteBuf>, Error> = values
        .into_iter()
        .map(|value| encode(target, value.borrow()).map(ByteBuf::from))
        .collect();
    let (bytes, error) = match encoded {
        Ok(bytes) => (bytes, None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let edit = Edit {
        path: target.path.clone(),
        kind,
        mutation: mutation(bytes),
    };
    let mut draft = Draft::new(vec![edit]);
    draft.error = error;
    Write::of_draft(target.clone(), draft)
}

/// Returns the mutation that writes one value.
fn put(mut bytes: Vec<ByteBuf>) -> Mutation {
    Mutation::Put(bytes.pop().unwrap_or_default())
}

/// Encodes a value with its maps sorted.
fn encode<T: Serialize + DeserializeOwned, C: Codec>(
    target: &KeyTarget,
    value: &T,
) -> Result<Vec<u8>, Error> {
    encode_over::<T, C>(&[], value).map_err(|reason| unwritable::<C>(target, reason))
}

/// Encodes a new element of a set. Its bytes identify it, so sorting would make it another element.
fn encode_element<T: Serialize + DeserializeOwned, C: Codec>(
    target: &KeyTarget,
    value: &T,
) -> Result<Vec<u8>, Error> {
    C::encode(value)
        .and_then(readable::<T, C>)
        .map_err(|reason| unwritable::<C>(target, reason))
}

/// Encodes an element to look for or to remove, even an unreadable one.
fn name_element<T: Serialize, C: Codec>(target: &KeyTarget, value: &T) -> Result<Vec<u8>, Error> {
    C::encode(value).map_err(|reason| unwritable::<C>(target, reason))
}

fn readable<T: DeserializeOwned, C: Codec>(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    C::decode::<T>(&bytes)
        .map(|_| bytes)
        .map_err(|reason| format!("the result cannot be read back: {reason}"))
}

fn unwritable<C: Codec>(target: &KeyTarget, reason: String) -> Error {
    let message = format!(
        "the data for {} cannot be encoded as {} ({reason}); nothing was sent: change its type, or \
         use another codec",
        describe(target),
        C::NAME
    );
    Error::local(ErrorKind::Codec, message).caused_by(reason)
}

fn decode<T: DeserializeOwned, C: Codec>(target: &KeyTarget, bytes: &[u8]) -> Result<T, Error> {
    let decoded = decode_repaired::<T, C>(bytes);
    decoded.map(|(value, _)| value).map_err(|reason| {
        let message = format!(
            "the content of {} is not {} of the requested type ({reason}) but {}; nothing was \
             changed: read it as bytes, or request the type that was written",
            describe(target),
            C::NAME,
            shown(bytes)
        );
        Error::local(ErrorKind::Codec, message).caused_by(reason)
    })
}

/// Shows the first bytes of a value in an error message.
fn shown(bytes: &[u8]) -> String {
    let shown = bytes.get(..MOST_SHOWN).unwrap_or(bytes);
    let text = shown.escape_ascii();
    let size = bytes.len();
    if shown.len() < size {
        format!("\"{text}\"... ({size} bytes)")
    } else {
        format!("\"{text}\"")
    }
}

/// Names the key or the field in an error message.
fn describe(target: &KeyTarget) -> String {
    let of_key = format!("key {} of bucket {}", target.key, target.bucket);
    if target.path.is_empty() {
        return of_key;
    }
    let names: Vec<String> = target
        .path
        .iter()
        .map(|name| name.escape_ascii().to_string())
        .collect();
    format!("field {} of {of_key}", names.join("."))
}

/// How many bytes of a value an error shows.
const MOST_SHOWN: usize = 24;

impl<T, C, H: Clone> Clone for Typed<T, C, H> {
    fn clone(&self) -> Self {
        Self::of(self.handle.clone())
    }
}

impl<T, C, H: fmt::Debug> fmt::Debug for Typed<T, C, H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Typed")
            .field("handle", &self.handle)
            .finish_non_exhaustive()
    }
}
