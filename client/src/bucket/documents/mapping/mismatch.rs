//! Why a struct and a map cannot be converted, and in which field.

use std::fmt;

use serde_bytes::ByteBuf;

use super::Path;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;

#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct Mismatch {
    pub(super) path: Path,
    pub(super) reason: String,
}

impl Mismatch {
    pub(crate) fn new(reason: impl fmt::Display) -> Self {
        Self {
            path: Vec::new(),
            reason: reason.to_string(),
        }
    }

    /// Prepends the name of the enclosing field to the path.
    pub(crate) fn within(mut self, name: &[u8]) -> Self {
        self.path.insert(0, name.to_vec().into());
        self
    }

    /// `verb` is "read" or "saved".
    pub(crate) fn into_error(self, target: &KeyTarget, verb: &str) -> Error {
        let KeyTarget { bucket, key, .. } = target;
        self.into_error_about(&format!("document {key} in bucket {bucket}"), verb)
            .of_key(key)
    }

    /// Returns the error of an addition to the target's field.
    pub(crate) fn into_refusal(self, target: &KeyTarget) -> Error {
        let KeyTarget { bucket, key, .. } = target;
        let message = format!(
            "nothing was added to `{}` of document {key} in bucket {bucket}: {self}",
            dotted(&target.path)
        );
        Error::local(ErrorKind::BadRequest, message).caused_by(self)
    }

    pub(crate) fn into_error_about(self, subject: &str, verb: &str) -> Error {
        let field = if self.path.is_empty() {
            String::new()
        } else {
            format!("field `{}` of ", dotted(&self.path))
        };
        let message = format!("{field}{subject} cannot be {verb}, and nothing was changed: {self}");
        Error::local(ErrorKind::Codec, message).caused_by(self)
    }
}

/// Returns a path as people write it.
pub(crate) fn dotted(path: &[ByteBuf]) -> String {
    let names = path
        .iter()
        .map(|name| String::from_utf8_lossy(name).escape_debug().to_string());
    Vec::from_iter(names).join(".")
}

impl serde::de::Error for Mismatch {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self::new(reason)
    }

    fn missing_field(name: &'static str) -> Self {
        Self::new(NO_DEFAULT).within(name.as_bytes())
    }

    fn duplicate_field(name: &'static str) -> Self {
        Self::new(TWO_NAMES).within(name.as_bytes())
    }
}

impl From<serde_json::Error> for Mismatch {
    fn from(error: serde_json::Error) -> Self {
        Self::new(error)
    }
}

pub(super) const NO_DEFAULT: &str = "a concurrent delete can remove any field, so each needs a \
    default; add `#[serde(default)]` to the struct, or wrap the struct in `Whole<T>`";
pub(super) const NEEDS_KIND: &str = "but its type needs a ";
pub(super) const TWO_NAMES: &str =
    "the field is stored under two names; do not use `alias` beside `flatten`";
pub(crate) const NEEDS_WHOLE: &str = "tagged or untagged enums, `flatten`, `Decimal` and other \
    self-describing types need one register; wrap the type in `Whole<T>`";
