//! Removes entries under the condition that only these are unchanged.
//!
//! A condition on the whole key would never hold beside a busy front, and cannot be had for a key
//! that is read in pages. An excerpt names a limited number of entries, so a long removal has
//! parts.

use super::{Step, Stored, Write};
use crate::entry::Fields;
use starling::wire::{Edit, MAX_EDITS, Pick};

/// The removal of some members of a sorted set, or items of a list.
#[derive(Debug)]
pub(super) struct Removal {
    /// One edit for each entry that is left to remove.
    left: Vec<Edit>,
    /// How many entries have been removed so far.
    pub(super) done: usize,
    conflicts: usize,
}

impl Removal {
    pub(super) fn new(edits: Vec<Edit>) -> Self {
        Self {
            left: edits,
            done: 0,
            conflicts: 0,
        }
    }

    /// Returns the read of the next part; `None` at the end.
    pub(super) fn read(&self) -> Option<Step> {
        (!self.left.is_empty()).then(|| Step::ReadExcerpt(self.picks()))
    }

    /// Compares the part with the key on which the command has run.
    pub(super) fn handle_read(&mut self, before: &Fields, stored: Stored) -> Option<Step> {
        let unchanged = Fields::of(stored.state).ordered_paths_as_in(before);
        let mut edits = self.part().to_vec();
        edits.retain(|edit| unchanged.contains(&edit.path));
        if edits.len() < self.part().len() && self.done == 0 {
            return Some(Step::StartOver);
        }
        if edits.is_empty() {
            return self.handle_written(0);
        }
        Some(Step::Write(Write {
            edits,
            fingerprint: Some(stored.fingerprint),
            excerpt: self.picks(),
            ..Write::default()
        }))
    }

    pub(super) fn handle_written(&mut self, removed: usize) -> Option<Step> {
        self.done += removed;
        self.left.drain(..self.part().len());
        self.read()
    }

    /// Returns `None` if the removal has to be given up halfway.
    pub(super) fn handle_conflict(&mut self) -> Option<Step> {
        self.conflicts += 1;
        match self.conflicts < MOST_CONFLICTS {
            true => self.read(),
            false => (self.done == 0).then_some(Step::StartOver),
        }
    }

    fn part(&self) -> &[Edit] {
        &self.left[..self.left.len().min(MAX_EDITS / 2)]
    }

    fn picks(&self) -> Vec<Pick> {
        self.part()
            .iter()
            .map(|edit| Pick::Field(edit.path.clone()))
            .collect()
    }
}

const MOST_CONFLICTS: usize = 32;
