//! Finds the records of a file that repeat a key, in bounded memory.
//!
//! The hashes of the keys are kept up to a limit. Beyond it, only keys whose hashes lie below a
//! threshold are followed, and the count is extrapolated from that sample.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use starling::Key;
use views::text::{excerpt, group_digits, quantity};

/// Follows the keys of a file.
#[derive(Debug)]
pub(super) struct Duplicates {
    /// How often each key of the sample was repeated, by its hash.
    repeats: BTreeMap<u64, u32>,
    limit: usize,
    /// The sample has one key in two to the power of this.
    halvings: u32,
    /// The first repeated keys, each with the line that repeats it.
    first: Vec<String>,
}

impl Duplicates {
    pub(super) fn new() -> Self {
        Self {
            repeats: BTreeMap::new(),
            limit: MAX_KEYS,
            halvings: 0,
            first: Vec::new(),
        }
    }

    pub(super) fn handle_key(&mut self, line: u64, key: &Key) {
        let hash = xxh3_64_with_seed(&key.sort, xxh3_64(&key.partition));
        if hash.leading_zeros() < self.halvings {
            return;
        }
        let repeats = self.repeats.entry(hash);
        let repeats = *repeats
            .and_modify(|count| *count = count.saturating_add(1))
            .or_default();
        if repeats == 1 && self.first.len() < MAX_SHOWN {
            let key = excerpt(key.to_string().as_bytes(), 60);
            self.first.push(format!("\"{key}\" (line {line})"));
        }
        if self.repeats.len() > self.limit {
            self.halvings += 1;
            self.repeats.split_off(&(1 << (u64::BITS - self.halvings)));
        }
    }

    /// Returns whether it is certain that no key repeats.
    pub(super) fn are_ruled_out(&self) -> bool {
        self.first.is_empty() && self.halvings == 0
    }

    /// Returns how many records repeat the key of an earlier one; an estimate for a large file.
    pub(super) fn count(&self) -> u64 {
        let sampled: u64 = self.repeats.values().copied().map(u64::from).sum();
        let shown = u64::try_from(self.first.len()).unwrap_or_default();
        sampled.saturating_mul(1 << self.halvings).max(shown)
    }

    /// Returns a warning, unless duplicates are ruled out. `effect` says what becomes of them.
    pub(super) fn warning(&self, effect: &str) -> Option<String> {
        if self.first.is_empty() {
            return (self.halvings > 0).then(|| {
                format!(
                    "only one key in {} of this large file was checked for duplicates; none of \
                     those repeats",
                    group_digits(1 << self.halvings)
                )
            });
        }
        Some(format!(
            "the file has {}{} with the same key as an earlier one, first {}. {effect}: if they \
             are different things, import them into a new bucket with --sort-field or \
             --key-template",
            if self.halvings > 0 { "about " } else { "" },
            quantity(self.count(), "record"),
            self.first.join(", ")
        ))
    }
}

/// These take about 50 MB.
const MAX_KEYS: usize = 2_000_000;
const MAX_SHOWN: usize = 5;

#[cfg(test)]
mod tests {
    use super::{Duplicates, Key};

    fn follow(keys: impl Iterator<Item = u64>) -> Duplicates {
        let mut duplicates = Duplicates::new();
        duplicates.limit = 1_000;
        for (line, key) in (1..).zip(keys) {
            duplicates.handle_key(line, &Key::new("k", key.to_string()));
            assert!(duplicates.repeats.len() <= 1_000);
        }
        duplicates
    }

    #[test]
    fn a_small_file_is_counted_exactly() {
        assert!(follow(0..1_000).are_ruled_out());
        let warning = follow([1, 2, 1, 1, 2].into_iter()).warning("").unwrap();
        assert!(warning.contains("has 3 records"), "{warning}");
        assert!(
            warning.contains("\"k/1\" (line 3), \"k/2\" (line 5)."),
            "{warning}"
        );
    }

    #[test]
    fn a_file_of_ten_times_the_limit_is_sampled_and_says_so() {
        let count = follow((0..10_000).chain(0..5_000)).count();
        assert!((4_000..6_000).contains(&count), "{count}");
        let unique = follow(0..10_000);
        assert!(!unique.are_ruled_out());
        assert!(unique.warning("").unwrap().contains("one key in 16"));
    }
}
