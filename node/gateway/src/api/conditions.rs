//! `ETag`, `If-Match` and `If-None-Match`, which only strong keys have.

use axum::http::{HeaderMap, StatusCode};

use super::header;
use crate::problem::Problem;

/// The conditions of a request.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Conditions {
    pub(super) matches: Option<Tags>,
    pub(super) none_matches: Option<Tags>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Tags {
    Any,
    /// Without the tags that no version has.
    Versions(Vec<u64>),
}

impl Conditions {
    /// Refuses conditions unless the bucket is strong.
    pub(super) fn of(headers: &HeaderMap, is_strong: bool) -> Result<Self, Problem> {
        let conditions = Self {
            matches: header(headers, "if-match")?
                .map(|value| Tags::parse(value, false))
                .transpose()?,
            none_matches: header(headers, "if-none-match")?
                .map(|value| Tags::parse(value, true))
                .transpose()?,
        };
        if !is_strong && conditions != Self::default() {
            return Err(Problem::bad_request(
                "only a strong bucket can check If-Match and If-None-Match: send the header \
                 Starling-Context instead",
            ));
        }
        Ok(conditions)
    }

    /// Checks `If-Match`, and returns whether `If-None-Match` holds.
    pub(super) fn check(&self, version: Option<u64>) -> Result<bool, Problem> {
        if self
            .matches
            .as_ref()
            .is_some_and(|tags| !tags.contains(version))
        {
            return Err(failed());
        }
        Ok(!self
            .none_matches
            .as_ref()
            .is_some_and(|tags| tags.contains(version)))
    }
}

impl Tags {
    fn parse(text: &str, takes_weak: bool) -> Result<Self, Problem> {
        if text.trim() == "*" {
            return Ok(Self::Any);
        }
        let mut versions = Vec::new();
        for tag in text.split(',').map(str::trim) {
            let strong = tag.strip_prefix("W/").unwrap_or(tag);
            let inner = strong
                .strip_prefix('"')
                .and_then(|rest| rest.strip_suffix('"'));
            let inner = inner.ok_or_else(|| {
                Problem::bad_request("a condition is * or an ETag with its quotes")
            })?;
            versions.extend(
                inner
                    .parse::<u64>()
                    .ok()
                    .filter(|_| takes_weak || strong == tag),
            );
        }
        Ok(Self::Versions(versions))
    }

    fn contains(&self, version: Option<u64>) -> bool {
        version.is_some_and(|version| match self {
            Self::Any => true,
            Self::Versions(all) => all.contains(&version),
        })
    }
}

pub(super) fn etag(version: u64) -> String {
    format!("\"{version}\"")
}

pub(super) fn failed() -> Problem {
    let detail = "the condition does not hold: read the key again";
    Problem::new(StatusCode::PRECONDITION_FAILED, "not_current", detail)
}
