//! How an update creates the new value from the one it has read.

use std::fmt;

use bytes::Bytes;

use crate::answers::{Read, Written};
use crate::error::Error;
use crate::key_target::IntoBytes;

/// Creates the new value of an [`Update`](super::Update). The functions passed to
/// [`Bucket::update`](crate::Bucket::update) and [`Typed::update`](crate::Typed::update) are
/// wrapped in types that implement this trait.
pub trait Modify {
    /// The part of the new value that is kept while it is written.
    type Kept;
    /// What the update returns.
    type Output;

    /// Returns the bytes of the new value.
    ///
    /// # Errors
    /// If the current value cannot be decoded, or the new value cannot be encoded.
    fn modify(&mut self, read: Read) -> Result<(Bytes, Self::Kept), Error>;

    /// Called instead of writing if an earlier call has already made the change. `read` is the
    /// value since then, and `unused` belongs to the new value of this call, which is not written.
    ///
    /// # Errors
    /// If the current value cannot be decoded.
    fn found(&mut self, read: Read, unused: Self::Kept) -> Result<Self::Kept, Error>;

    /// Returns whether the program has refused the change, so that nothing may be written.
    fn is_refusal(_kept: &Self::Kept) -> bool {
        false
    }

    /// Returns the result of the update.
    fn finish(kept: Self::Kept, written: Written) -> Self::Output;
}

/// Creates the new value from the bytes of all siblings.
pub struct ModifyBytes<F>(pub(crate) F);

impl<V: IntoBytes, F: FnMut(&[Bytes]) -> V> Modify for ModifyBytes<F> {
    type Kept = ();
    type Output = Written;

    fn modify(&mut self, read: Read) -> Result<(Bytes, ()), Error> {
        let value = (self.0)(read.siblings());
        Ok((value.into_bytes(), ()))
    }

    fn found(&mut self, _: Read, (): ()) -> Result<(), Error> {
        Ok(())
    }

    fn finish((): (), written: Written) -> Written {
        written
    }
}

impl<F> fmt::Debug for ModifyBytes<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ModifyBytes")
    }
}

/// Creates the new value from the bytes of all siblings, or refuses.
pub struct TryModifyBytes<F>(pub(crate) F);

impl<V: IntoBytes, E, F: FnMut(&[Bytes]) -> Result<V, E>> Modify for TryModifyBytes<F> {
    type Kept = Result<(), E>;
    type Output = Result<Written, E>;

    fn modify(&mut self, read: Read) -> Result<(Bytes, Self::Kept), Error> {
        Ok(match (self.0)(read.siblings()) {
            Ok(value) => (value.into_bytes(), Ok(())),
            Err(refusal) => (Bytes::new(), Err(refusal)),
        })
    }

    fn found(&mut self, _: Read, _: Self::Kept) -> Result<Self::Kept, Error> {
        Ok(Ok(()))
    }

    fn is_refusal(kept: &Self::Kept) -> bool {
        kept.is_err()
    }

    fn finish(kept: Self::Kept, written: Written) -> Self::Output {
        kept.map(|()| written)
    }
}

impl<F> fmt::Debug for TryModifyBytes<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TryModifyBytes")
    }
}
