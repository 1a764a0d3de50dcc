//! Contexts: the versions that a reader has seen. A write passes the context of the read that it is
//! based on.
//!
//! The token inside a context comes from a node. Only nodes can read it; they check that it is
//! authentic and belongs to the cluster and the key. The client adds a hash of the bucket and the
//! key, so that it detects a context of another key before it sends anything. As text, a context is
//! the lower-case hexadecimal form of
//!
//! ```text
//!   +---------+------------------------------+----------------------+
//!   | version | binding: hash of bucket, key | the node's token     |
//!   |   0x01  | u64 big endian               | (may be empty)       |
//!   +---------+------------------------------+----------------------+
//! ```

use std::fmt;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;
use thiserror::Error;

use crate::error::{Error, ErrorKind};
use ring::{BucketId, ClusterId, Token};
use wire::{Key, MAX_CONTEXT};

/// The context of one key. Pass it to the next write of that key: the write replaces exactly what
/// was seen, and becomes a sibling of everything else.
///
/// A context is opaque. [`Context::to_token`] converts it to a text for another process.
#[derive(Clone, PartialEq, Eq)]
pub struct Context {
    binding: u64,
    token: ByteBuf,
}

impl Context {
    pub(crate) fn new(bucket: &str, key: &Key, token: ByteBuf) -> Self {
        Self {
            binding: binding(bucket, key),
            token,
        }
    }

    /// Returns the context as hexadecimal text, for a header, a form or a file. A context is
    /// usually smaller than 400 bytes.
    pub fn to_token(&self) -> String {
        HEXLOWER.encode(&[&[VERSION][..], &self.binding.to_be_bytes(), &self.token].concat())
    }

    /// Reads a text that [`Context::to_token`] has returned.
    ///
    /// # Errors
    /// If the text is damaged, too long, or of another version. A forged text may pass here, but
    /// the nodes refuse it.
    pub fn from_token(text: &str) -> Result<Self, BadContextToken> {
        if text.len() > (HEAD + MAX_CONTEXT) * 2 {
            return Err(BadContextToken::TooLong {
                limit: HEAD + MAX_CONTEXT,
            });
        }
        let bytes = HEXLOWER
            .decode(text.as_bytes())
            .or(Err(BadContextToken::Damaged))?;
        let Some((&[version, binding @ ..], token)) = bytes.split_first_chunk::<HEAD>() else {
            return Err(BadContextToken::Damaged);
        };
        if version != VERSION {
            return Err(BadContextToken::UnknownVersion { found: version });
        }
        Ok(Self {
            binding: u64::from_be_bytes(binding),
            token: ByteBuf::from(token.to_vec()),
        })
    }

    /// Returns whether the context belongs to this key.
    pub fn is_of(&self, bucket: &str, key: &Key) -> bool {
        self.binding == binding(bucket, key)
    }

    /// Returns a hash of what the read has shown, which changes with every write, removal and
    /// expiry. It is 0 for a key that does not exist. Only the read of a whole key has one.
    pub fn fingerprint(&self) -> Option<u64> {
        wire::fingerprint_in(&self.token)
    }

    /// The token that the node returned.
    pub(crate) fn token(&self) -> &ByteBuf {
        &self.token
    }
}

/// Shows the size of the token but not its content.
impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Context({} bytes)", self.token.len())
    }
}

/// Why a text is not a context.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum BadContextToken {
    /// The text is truncated, or contains something other than hexadecimal digits.
    #[error("the context token is damaged; nothing was sent: read the key again for a new one")]
    Damaged,
    /// The token was written by another version.
    #[error(
        "the context token has version {found} and this client reads {VERSION}; nothing was \
         sent: read the key again for a new one"
    )]
    UnknownVersion {
        /// The version in the token.
        found: u8,
    },
    /// The token is longer than any that nodes return.
    #[error(
        "the context token is longer than {limit} bytes; nothing was sent: read the key again \
         for a new one"
    )]
    TooLong {
        /// The limit in bytes. Each byte is two digits.
        limit: usize,
    },
}

/// A context is serialised as its [token](Context::to_token).
impl Serialize for Context {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_token())
    }
}

impl<'de> Deserialize<'de> for Context {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_token(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl From<BadContextToken> for Error {
    fn from(error: BadContextToken) -> Self {
        Self::local(ErrorKind::BadContext, error.to_string()).caused_by(error)
    }
}

/// Returns the hash that binds a context to its key.
fn binding(bucket: &str, key: &Key) -> u64 {
    hash(BINDING, bucket, key, b"")
}

/// Returns a hash of bucket, key and more data, in one of several independent `domains`. Each part
/// has a length, so that `("ab", "c")` and `("a", "bc")` differ.
pub(crate) fn hash(domain: u128, bucket: &str, key: &Key, more: &[u8]) -> u64 {
    let mut bytes = Vec::with_capacity(16 + key.partition.len() + key.sort.len() + more.len());
    for part in [key.partition.as_slice(), key.sort.as_slice(), more] {
        bytes.extend(u64::try_from(part.len()).unwrap_or(u64::MAX).to_be_bytes());
        bytes.extend(part);
    }
    Token::of(ClusterId(domain), BucketId::of_name(bucket), &bytes).0
}

const VERSION: u8 = 1;
/// The size of version and binding.
const HEAD: usize = 9;
/// The hash domain of bindings.
const BINDING: u128 = 1;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::{BadContextToken, ByteBuf, Context, Key};

    #[test]
    fn the_text_does_not_change() {
        let context = Context::new("users", &Key::from("ada"), ByteBuf::from(b"\x00\xfe"));
        assert_eq!(context.to_token(), GOLDEN);
        assert_eq!(Context::from_token(GOLDEN), Ok(context));
    }

    #[test]
    fn a_context_belongs_to_one_key() {
        let context = Context::new("users", &Key::new("ab", "c"), ByteBuf::new());
        assert!(context.is_of("users", &Key::new("ab", "c")));
        for other in [Key::new("a", "bc"), Key::new("abc", ""), Key::new("x", "")] {
            assert!(!context.is_of("users", &other));
        }
        assert!(!context.is_of("orders", &Key::new("ab", "c")));
    }

    #[test]
    fn a_damaged_text_is_refused() {
        for text in [
            "",
            "01",
            "0",
            "01zz",
            "größe",
            &GOLDEN[..10],
            &GOLDEN.to_uppercase(),
        ] {
            assert_eq!(
                Context::from_token(text),
                Err(BadContextToken::Damaged),
                "{text}"
            );
        }
        let newer = format!("02{}", &GOLDEN[2..]);
        assert_eq!(
            Context::from_token(&newer),
            Err(BadContextToken::UnknownVersion { found: 2 })
        );
        let endless = "00".repeat(1 << 20);
        assert!(matches!(
            Context::from_token(&endless),
            Err(BadContextToken::TooLong { .. })
        ));
    }

    proptest! {
        #[test]
        fn a_context_survives_its_text(
            token in vec(any::<u8>(), 0..100),
            key in vec(any::<u8>(), 1..9),
        ) {
            let context = Context::new("b", &Key::from(key), ByteBuf::from(token));
            prop_assert_eq!(Context::from_token(&context.to_token()), Ok(context));
        }

        #[test]
        fn any_text_gives_a_context_or_an_error(text in ".{0,80}") {
            prop_assert!(Context::from_token(&text).is_err() || text.len() >= 18);
        }
    }

    const GOLDEN: &str = "01bc3eacacb3ced1c300fe";
}
