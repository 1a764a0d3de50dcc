//! Why a struct and a map cannot be converted, and in which field.

use std::fmt;

use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;

#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(super) struct Mismatch {
    /// Field names, outermost first.
    path: Vec<String>,
    reason: String,
}

impl Mismatch {
    pub(super) fn new(reason: impl fmt::Display) -> Self {
        Self {
            path: Vec::new(),
            reason: reason.to_string(),
        }
    }

    /// Prepends the name of the enclosing field to the path.
    pub(super) fn within(mut self, name: &[u8]) -> Self {
        self.path
            .insert(0, String::from_utf8_lossy(name).escape_debug().to_string());
        self
    }

    /// `verb` is "read" or "saved".
    pub(super) fn into_error(self, target: &KeyTarget, verb: &str) -> Error {
        let KeyTarget { bucket, key, .. } = target;
        let field = if self.path.is_empty() {
            String::new()
        } else {
            format!("field `{}` of ", self.path.join("."))
        };
        let message = format!(
            "{field}document {key} in bucket {bucket} cannot be {verb}, and nothing was changed: \
             {self}"
        );
        Error::local(ErrorKind::Codec, message).caused_by(self)
    }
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

const NO_DEFAULT: &str = "a concurrent delete can remove any field, so each needs a default; add \
    `#[serde(default)]` to the struct, or wrap the struct in `Whole<T>`";
const TWO_NAMES: &str =
    "the field would be stored under two names; use `rename` instead of `alias`";
pub(super) const NEEDS_WHOLE: &str = "tagged or untagged enums, `flatten` and other \
    self-describing types need one register; wrap the type in `Whole<T>`";
