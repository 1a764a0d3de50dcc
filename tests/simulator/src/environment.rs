//! Settings of test runs, read from environment variables.

use std::env;

/// Returns the number in an environment variable, or `None` if it is not set.
///
/// # Panics
/// If the value is not a number. A typo must not silently start a run of the default length.
#[must_use]
pub fn number(variable: &str) -> Option<u64> {
    let set = env::var(variable).ok()?;
    let parsed = set.parse();
    Some(parsed.unwrap_or_else(|_| panic!("{variable} must be a decimal number, not {set:?}")))
}
