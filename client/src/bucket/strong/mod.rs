//! Strong keys: linearizable reads and writes, and leases.

mod call;
mod lease;
mod listing;
mod update;

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::handle::Bucket;
use super::keys::Keys;
use super::watch::watch_methods;
use crate::error::{Error, ErrorKind};
use crate::key_target::{IntoBytes, KeyTarget};
use crate::operations::rounds::Closure;
use wire::{
    Key, LeaseAction, LeaseHolder, OperationId, Precondition, State, StrongAction, StrongResponse,
};

pub use call::StrongCall;
pub use lease::{DetachedLease, Lease, LeaseRequest};
pub(super) use listing::confirmed;
pub use update::StrongUpdate;

/// A bucket whose keys are linearizable: each read sees every write that was acknowledged before it
/// began. In return, each request needs a majority of the key's owners, and writes are synced.
///
/// ```no_run
/// # async fn run(client: starling::Client) -> Result<(), starling::Error> {
/// client.create_bucket("names").strong().await?;
/// let names = client.strong("names");
/// let created = names.create("ada", "user-1").await?;
/// names.compare_and_set("ada", created.version(), "user-2").await?;
/// # Ok(())
/// # }
/// ```
///
/// A write whose condition does not hold fails as [`NotCurrent`](ErrorKind::NotCurrent). The r, w
/// and durability of the client's [`Profile`](crate::Profile) do not apply.
///
/// Strong keys have no contexts, sessions, sloppy writes, scans or batches. Conditional writes and
/// leases need the rights `read` and `write`. For a program's own types, call `strong` on a
/// [typed](crate::Client::typed) bucket.
#[derive(Debug, Clone)]
pub struct StrongBucket {
    bucket: Bucket,
}

/// The value of a strong key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned<T = Bytes> {
    /// The value.
    pub value: T,
    /// The version of the value. A key's versions only grow, even after it is deleted or its bucket
    /// is dropped, but may skip numbers.
    pub version: u64,
}

/// The value of a strong key, and the time that it has left.
type WithTtl<T = Bytes> = (Versioned<T>, Option<Duration>);

type EntryResult<T> = Result<Option<WithTtl<T>>, Error>;

/// A write to a strong key that was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StrongWritten {
    version: u64,
    is_repeated: bool,
}

impl StrongWritten {
    /// The version that the write gave the key; 0 after a delete.
    pub fn version(self) -> u64 {
        self.version
    }

    /// Whether an earlier attempt with the same operation id had applied it.
    pub fn is_repeated(self) -> bool {
        self.is_repeated
    }
}

impl StrongBucket {
    pub(crate) fn new(bucket: Bucket) -> Self {
        Self { bucket }
    }

    pub(super) fn target(&self, key: impl Into<Key>) -> KeyTarget {
        self.bucket.target(key)
    }

    /// The bucket's name.
    pub fn name(&self) -> &str {
        self.bucket.name()
    }

    /// Reads a key; `None` if it has no value.
    pub fn get(&self, key: impl Into<Key>) -> StrongCall<Option<Versioned>> {
        get(self.target(key), |_, value| Ok(value))
    }

    /// Reads a key like [`get`](Self::get), together with the remaining [time to
    /// live](StrongCall::ttl).
    pub fn get_with_ttl(&self, key: impl Into<Key>) -> StrongCall<Option<WithTtl>> {
        get_with_ttl(self.target(key), |_, value| Ok(value))
    }

    /// Writes a value, whatever the key holds. The key stops expiring, unless the call has
    /// [`ttl`](StrongCall::ttl) or [`keep_ttl`](StrongCall::keep_ttl).
    pub fn put(&self, key: impl Into<Key>, value: impl IntoBytes) -> StrongCall<StrongWritten> {
        write(self.target(key), Ok(Some(value.into_bytes())))
    }

    /// Writes a value if the key has none.
    pub fn create(&self, key: impl Into<Key>, value: impl IntoBytes) -> StrongCall<StrongWritten> {
        self.put(key, value).only_if(Precondition::Absent)
    }

    /// Writes a value if the present one has this version.
    pub fn compare_and_set(
        &self,
        key: impl Into<Key>,
        version: u64,
        value: impl IntoBytes,
    ) -> StrongCall<StrongWritten> {
        self.put(key, value).if_version(version)
    }

    /// Deletes a key, whatever it holds, or only [one version](StrongCall::if_version).
    pub fn delete(&self, key: impl Into<Key>) -> StrongCall<StrongWritten> {
        write(self.target(key), Ok(None))
    }

    /// Reads a key, and writes the result of `change`, which may run several times. Returns the
    /// written value. [`StrongUpdate`] describes the options, and how to repeat an update that may
    /// have been applied.
    pub fn update<V: IntoBytes, F: FnMut(Option<Bytes>) -> V>(
        &self,
        key: impl Into<Key>,
        change: F,
    ) -> StrongUpdate<F> {
        let closure = Closure {
            function: change,
            change: |change, _, old| Ok(with_bytes(change(old.first().cloned()))),
            decode: |_, _, stored| Ok(stored.first().cloned()),
            finish: |value, version| Versioned { value, version },
        };
        StrongUpdate::new(self.target(key), closure)
    }

    /// Works like [`update`](Self::update), but `change` may refuse. Then nothing is written, and
    /// the inner result is the refusal.
    pub fn try_update<V: IntoBytes, E, F: FnMut(Option<Bytes>) -> Result<V, E>>(
        &self,
        key: impl Into<Key>,
        change: F,
    ) -> StrongUpdate<F, Bytes, Result<Versioned, E>> {
        let closure = Closure {
            function: change,
            change: |change, _, old| {
                let refuse = |refusal| ControlFlow::Break(Err(refusal));
                Ok(change(old.first().cloned()).map_or_else(refuse, with_bytes))
            },
            decode: |_, _, stored| Ok(stored.first().cloned()),
            finish: |value, version| Ok(Versioned { value, version }),
        };
        StrongUpdate::new(self.target(key), closure)
    }

    /// Requests a lease. Awaiting the request waits until the lease is acquired. A lease is
    /// independent of a key with the same name.
    pub fn lease(&self, name: impl Into<Key>) -> LeaseRequest {
        LeaseRequest::new(self.target(name))
    }

    /// Renews a [detached](LeaseRequest::detached) lease. Returns the fencing token, or `None` if
    /// the lease is lost. A renewed lease is valid for [`lease_validity`](wire::lease_validity),
    /// counted from before this call.
    pub fn renew_lease(&self, name: impl Into<Key>, id: OperationId) -> StrongCall<Option<u64>> {
        lease::ask(self.target(name), id, LeaseAction::Renew)
    }

    /// Releases a [detached](LeaseRequest::detached) lease, unless it has ended already.
    ///
    /// # Errors
    /// If a majority of the owners does not answer in time. The lease then expires.
    pub async fn release_lease(&self, name: impl Into<Key>, id: OperationId) -> Result<(), Error> {
        lease::ask(self.target(name), id, LeaseAction::Release)
            .await
            .map(drop)
    }

    /// Reads who holds a lease; `None` if nobody does.
    pub fn holder(&self, name: impl Into<Key>) -> StrongCall<Option<LeaseHolder>> {
        holder(self.target(name))
    }

    /// Lists the keys that have a value.
    ///
    /// The list confirms each key with a read, but is not a snapshot. The same holds for an export,
    /// which contains neither versions nor leases.
    pub fn keys(&self) -> Keys {
        Keys::of_strong(self.target(""))
    }

    /// Lists the names of the leases that are held.
    pub fn leases(&self) -> Keys {
        Keys::of_leases(self.target(""))
    }

    watch_methods!(Versioned, versioned, bucket);

    /// Fails if this is a strong bucket in which a lease is held, or may be.
    pub(crate) async fn check_no_lease_is_held(&self) -> Result<(), Error> {
        let target = self.target("");
        if !listing::is_strong(&target).await? {
            return Ok(());
        }
        let error = match self.leases().try_next().await {
            Ok(None) => return Ok(()),
            Ok(Some(name)) => Error::local(ErrorKind::BadRequest, format!("lease {name} is held")),
            Err(error) => error.with(|details| {
                details
                    .message
                    .insert_str(0, "its leases cannot be listed: ");
            }),
        };
        Err(error.with(|details| {
            details.message = format!(
                "bucket {} was not changed, because {}. Stop the holders, or end their leases \
                 with --end-leases (`end_leases` in a program)",
                target.bucket, details.message
            );
        }))
    }
}

/// Returns a new value of bytes, which is its own encoding.
fn with_bytes<O>(value: impl IntoBytes) -> ControlFlow<O, (Bytes, Bytes)> {
    let bytes = value.into_bytes();
    ControlFlow::Continue((bytes.clone(), bytes))
}

/// Converts the bytes of a value.
pub(super) type Decode<T> = fn(&KeyTarget, Bytes) -> Result<T, Error>;

pub(super) fn get<T: 'static>(
    target: KeyTarget,
    decode: Decode<T>,
) -> StrongCall<Option<Versioned<T>>> {
    StrongCall::new(target, Ok(StrongAction::Get), move |target, response| {
        let entry = entry_of(target, response, decode)?;
        Some(entry.map(|entry| entry.map(|(value, _)| value)))
    })
}

fn get_with_ttl<T: 'static>(
    target: KeyTarget,
    decode: Decode<T>,
) -> StrongCall<Option<WithTtl<T>>> {
    StrongCall::new(target, Ok(StrongAction::Get), move |target, response| {
        entry_of(target, response, decode)
    })
}

/// Decodes the answer to a read. Returns `None` for any other answer.
fn entry_of<T>(
    target: &KeyTarget,
    response: StrongResponse,
    decode: Decode<T>,
) -> Option<EntryResult<T>> {
    let ttl = response.ttl_ms().map(Duration::from_millis);
    let StrongResponse::Entry { value, version, .. } = response else {
        return None;
    };
    let value = value.map(|value| decode(target, value.into_vec().into()));
    let with_ttl = |value| (Versioned { value, version }, ttl);
    Some(value.transpose().map(|value| value.map(with_ttl)))
}

/// Returns the value of a strong key that a watch has read.
pub(super) fn versioned(
    target: &KeyTarget,
    state: State,
    version: u64,
) -> Result<Versioned, Error> {
    if let State::Value(mut values) = state
        && let Some(value) = values.pop().filter(|_| version > 0)
    {
        let value = value.into_vec().into();
        return Ok(Versioned { value, version });
    }
    let message = format!(
        "bucket {} is not strong; nothing was changed: use `Client::bucket`",
        target.bucket
    );
    Err(Error::local(ErrorKind::WrongKind, message))
}

/// Returns a write of a value, or a delete. An error is reported when it is awaited.
pub(super) fn write(
    target: KeyTarget,
    value: Result<Option<Bytes>, Error>,
) -> StrongCall<StrongWritten> {
    let action = value.map(|value| StrongAction::Write {
        value: value.map(|value| ByteBuf::from(Vec::from(value))),
        condition: Precondition::None,
        ttl_ms: None,
        extended_ttl: None,
    });
    StrongCall::new(target, action, |target, response| {
        let StrongResponse::Written {
            is_applied,
            version,
            is_repeated,
        } = response
        else {
            return None;
        };
        let written = is_applied.then_some(StrongWritten {
            version,
            is_repeated,
        });
        Some(written.ok_or_else(|| not_current(target, version, is_repeated)))
    })
}

fn not_current(target: &KeyTarget, version: u64, is_repeated: bool) -> Error {
    let found = match version {
        0 => "no value".to_owned(),
        _ => format!("a value with version {version}"),
    };
    let when = if is_repeated {
        " when this operation first arrived"
    } else {
        ""
    };
    let message = format!(
        "key {} of bucket {} had {found}{when}; nothing was written: read it, and decide again",
        target.key, target.bucket
    );
    Error::local(ErrorKind::NotCurrent, message)
}

fn holder(target: KeyTarget) -> StrongCall<Option<LeaseHolder>> {
    StrongCall::new(
        target,
        Ok(StrongAction::Lease(LeaseAction::Show)),
        |_, response| match response {
            StrongResponse::Lease { holder, .. } => Some(Ok(holder)),
            _ => None,
        },
    )
}
