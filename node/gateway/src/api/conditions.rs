//! `ETag`, `If-Match` and `If-None-Match`. An `ETag` is the version of a strong key, and the
//! fingerprint of any other.

use axum::http::{HeaderMap, StatusCode};

use super::header;
use crate::problem::Problem;
use starling::Context;
use starling::wire::NOTHING_SHOWN;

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
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, Problem> {
        Ok(Self {
            matches: header(headers, "if-match")?
                .map(|value| Tags::parse(value, false))
                .transpose()?,
            none_matches: header(headers, "if-none-match")?
                .map(|value| Tags::parse(value, true))
                .transpose()?,
        })
    }

    /// Returns the tag of a key that is not strong, from the context of its read. `None` if the key
    /// does not exist, or if the cluster has no fingerprints and there is no condition.
    pub(super) fn tag_in(&self, context: &Context) -> Result<Option<u64>, Problem> {
        match context.fingerprint() {
            None if *self != Self::default() => Err(Problem::bad_request(
                "only a strong bucket can check If-Match and If-None-Match before the upgrade of \
                 the cluster is finished: send the header Starling-Context instead",
            )),
            fingerprint => Ok(fingerprint.filter(|&tag| tag != NOTHING_SHOWN)),
        }
    }

    /// Returns the tag that a write demands, if that is known without a read; `Some(None)` if the
    /// key must not exist. A retry needs such conditions: it would read the result of its first
    /// try.
    pub(super) fn fixed_tag(&self, may_be_retry: bool) -> Result<Option<Option<u64>>, Problem> {
        match (&self.matches, &self.none_matches) {
            (Some(Tags::Versions(one)), None) if one.len() == 1 && one != &[NOTHING_SHOWN] => {
                Ok(Some(one.first().copied()))
            }
            (None, Some(Tags::Any)) => Ok(Some(None)),
            _ if may_be_retry => Err(Problem::bad_request(
                "with Idempotency-Key, a condition is If-Match with one ETag, or If-None-Match: *",
            )),
            _ => Ok(None),
        }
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
