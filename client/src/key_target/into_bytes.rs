//! Conversion of owned and borrowed data to bytes.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};

/// Text or bytes that can be written as a value, an element, an item or the content of a register.
///
/// Owned data (`String`, `Vec<u8>`, [`Bytes`]) is moved. Borrowed data (`&str`, `&String`, `&[u8]`
/// and every other `AsRef<[u8]>`) is copied:
///
/// ```no_run
/// # async fn run(users: starling::Bucket, name: &str) -> Result<(), starling::Error> {
/// users.put("ada", name).await?;
/// users.put("eve", format!("{name}'s friend")).await?;
/// # Ok(())
/// # }
/// ```
pub trait IntoBytes {
    /// Returns the data as bytes.
    fn into_bytes(self) -> Bytes;
}

impl<T: AsRef<[u8]> + ?Sized> IntoBytes for &T {
    fn into_bytes(self) -> Bytes {
        Bytes::copy_from_slice(self.as_ref())
    }
}

impl IntoBytes for Bytes {
    fn into_bytes(self) -> Bytes {
        self
    }
}

impl IntoBytes for BytesMut {
    fn into_bytes(self) -> Bytes {
        self.freeze()
    }
}

impl IntoBytes for Vec<u8> {
    fn into_bytes(self) -> Bytes {
        self.into()
    }
}

impl IntoBytes for Box<[u8]> {
    fn into_bytes(self) -> Bytes {
        self.into()
    }
}

impl IntoBytes for String {
    fn into_bytes(self) -> Bytes {
        self.into()
    }
}

impl<const N: usize> IntoBytes for [u8; N] {
    fn into_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self)
    }
}

impl IntoBytes for Cow<'_, str> {
    fn into_bytes(self) -> Bytes {
        self.into_owned().into()
    }
}

impl IntoBytes for Cow<'_, [u8]> {
    fn into_bytes(self) -> Bytes {
        self.into_owned().into()
    }
}
