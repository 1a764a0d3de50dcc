//! Codecs: how values are converted to bytes and back.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_content::{Serializer, Value};

use crate::canonical::{Sort, sort};
use crate::unknown_members::Syntax;

/// A format for values. All programs that use a bucket must use the same codec, because the bytes
/// do not say which one it was.
pub trait Codec: 'static {
    /// The name of the format in error messages.
    const NAME: &'static str;

    /// Lets an update keep the members that its type does not know.
    #[doc(hidden)]
    const SYNTAX: Option<Syntax> = None;

    /// Encodes a value.
    ///
    /// # Errors
    /// If the format cannot express the value. The error is a human-readable reason.
    fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, String>;

    /// Encodes a value with the entries of its maps sorted. By default, nothing is sorted.
    ///
    /// # Errors
    /// As for [`encode`](Self::encode).
    fn encode_sorted<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
        Self::encode(value)
    }

    /// Decodes a value from all of the bytes.
    ///
    /// # Errors
    /// If the bytes are not a value of this type, or continue after it. The error is a
    /// human-readable reason.
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String>;
}

/// MessagePack with the names of struct fields, so that fields can be added later, and omitted with
/// serde's `default`.
#[derive(Debug, Clone, Copy)]
pub struct MessagePack;

/// JSON. It needs the feature `json`.
#[cfg(feature = "json")]
#[derive(Debug, Clone, Copy)]
pub struct Json;

impl Codec for MessagePack {
    const NAME: &'static str = "MessagePack";
    const SYNTAX: Option<Syntax> = Some(Syntax::MessagePack);

    fn encode_sorted<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
        Self::encode(&sorted(Serializer::new(), value)?)
    }

    fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
        rmp_serde::to_vec_named(value).map_err(|error| error.to_string())
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
        let mut rest = bytes;
        let decoded = T::deserialize(&mut rmp_serde::Deserializer::new(&mut rest));
        let decoded = decoded.map_err(|error| error.to_string())?;
        // Most texts start with a byte that is also a small number: "42" would decode as 52,
        // followed by extra bytes.
        match rest.len() {
            0 => Ok(decoded),
            more => Err(format!(
                "the value ends after {} of {} bytes",
                bytes.len() - more,
                bytes.len()
            )),
        }
    }
}

#[cfg(feature = "json")]
impl Codec for Json {
    const NAME: &'static str = "JSON";
    const SYNTAX: Option<Syntax> = Some(Syntax::Json);

    fn encode_sorted<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
        Self::encode(&sorted(Serializer::new().human_readable(), value)?)
    }

    fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
        serde_json::to_vec(value).map_err(|error| error.to_string())
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
        serde_json::from_slice(bytes).map_err(|error| error.to_string())
    }
}

fn sorted<'a>(serializer: Serializer<'a>, value: impl Serialize) -> Result<Value<'a>, String> {
    let mut value = serializer
        .serialize(value)
        .map_err(|error| error.to_string())?;
    sort(&mut value, Sort::Maps);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::{Codec, MessagePack};

    #[derive(Serialize)]
    struct Old {
        name: String,
        gone: u8,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct New {
        name: String,
        #[serde(default)]
        visits: u64,
    }

    fn fields_come_and_go<C: Codec>() {
        let old = Old {
            name: "Ada".to_owned(),
            gone: 1,
        };
        let bytes = C::encode(&old).unwrap();
        let new: New = C::decode(&bytes).unwrap();
        assert_eq!((new.name.as_str(), new.visits), ("Ada", 0));
        assert!(C::decode::<New>(b"\xc1").is_err());
    }

    #[test]
    fn fields_can_be_added_to_a_type_and_removed() {
        fields_come_and_go::<MessagePack>();
    }

    fn bytes_after_a_value_are_refused<C: Codec>() {
        let number = C::encode(&7_u64).unwrap();
        assert_eq!(C::decode::<u64>(&number), Ok(7));
        for more in [&b"\0"[..], b"7", b"\xc0"] {
            let longer = [&number[..], more].concat();
            assert!(C::decode::<u64>(&longer).is_err() || longer == b"77");
        }
        assert!(C::decode::<u64>(b"").is_err());
    }

    #[test]
    fn messagepack_refuses_bytes_after_a_value() {
        bytes_after_a_value_are_refused::<MessagePack>();
        let reason = MessagePack::decode::<u64>(b"42").unwrap_err();
        assert_eq!(reason, "the value ends after 1 of 2 bytes");
    }

    #[cfg(feature = "json")]
    #[test]
    fn json_refuses_bytes_after_a_value() {
        bytes_after_a_value_are_refused::<super::Json>();
    }

    #[cfg(feature = "json")]
    #[test]
    fn fields_can_be_added_to_a_type_and_removed_in_json_too() {
        fields_come_and_go::<super::Json>();
    }
}
