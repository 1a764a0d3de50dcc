//! `ETag`, `If-Match` and `If-None-Match`. An `ETag` is the version of a strong key, and the
//! fingerprint of any other.

use axum::http::{HeaderMap, StatusCode};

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

/// Whether a weak tag can match (RFC 9110, 8.8.3.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Strong,
    Weak,
}

impl Conditions {
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, Problem> {
        Ok(Self {
            matches: Tags::of(headers, "if-match", Comparison::Strong)?,
            none_matches: Tags::of(headers, "if-none-match", Comparison::Weak)?,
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
    /// A list may come in several lines, and have empty elements. One without any tag is more
    /// likely an unset variable than a condition, and is refused.
    fn of(
        headers: &HeaderMap,
        name: &str,
        comparison: Comparison,
    ) -> Result<Option<Self>, Problem> {
        if !headers.contains_key(name) {
            return Ok(None);
        }
        let lines = headers
            .get_all(name)
            .iter()
            .map(|line| String::from_utf8_lossy(line.as_bytes()));
        let list = Vec::from_iter(lines).join(",");
        let mut rest = list.trim_matches(SEPARATORS);
        if rest == "*" {
            return Ok(Some(Self::Any));
        }
        let mut versions = Vec::new();
        loop {
            let weak = rest.strip_prefix("W/");
            let quoted = weak
                .unwrap_or(rest)
                .strip_prefix('"')
                .and_then(|text| text.split_once('"'));
            let quoted =
                quoted.filter(|(_, after)| after.is_empty() || after.trim_start().starts_with(','));
            let (tag, after) = quoted.ok_or_else(|| {
                Problem::bad_request("a condition is *, or ETags with their quotes")
            })?;
            // Tags are compared as text, so "07" is not "7".
            let version = tag
                .parse::<u64>()
                .ok()
                .filter(|version| version.to_string() == tag);
            versions.extend(version.filter(|_| weak.is_none() || comparison == Comparison::Weak));
            rest = after.trim_start_matches(SEPARATORS);
            if rest.is_empty() {
                return Ok(Some(Self::Versions(versions)));
            }
        }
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

const SEPARATORS: [char; 3] = [',', ' ', '\t'];

#[cfg(test)]
mod tests {
    use super::{Comparison, HeaderMap, Tags};

    fn tags(lines: &[&'static str], comparison: Comparison) -> Option<Tags> {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append("if-match", line.parse().unwrap());
        }
        Tags::of(&headers, "if-match", comparison).ok()?
    }

    #[test]
    fn lists_of_tags_are_read_as_the_standard_says() {
        let list = [r#", "1" ,, "a,b", W/"2""#, r#""03", "+4","5""#];
        assert_eq!(
            tags(&list, Comparison::Strong),
            Some(Tags::Versions(vec![1, 5]))
        );
        assert_eq!(
            tags(&list, Comparison::Weak),
            Some(Tags::Versions(vec![1, 2, 5]))
        );
        assert_eq!(tags(&["*"], Comparison::Strong), Some(Tags::Any));
        for bad in ["", ",", "1", r#""1"#, r#""1" "2""#, r#"*, "1""#] {
            assert_eq!(tags(&[bad], Comparison::Weak), None, "{bad}");
        }
    }
}
