//! The versions of a row, sorted by their dots.
//!
//! Nearly every row has one version, and many rows are read at a time. A sorted vector needs memory
//! only for the versions it has; a B-tree would allocate a node for eleven.

use super::Version;
use crate::dot::Dot;
use crate::window::Window;

/// Versions sorted by their dots; each dot occurs once.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Versions(Vec<Entry>);

/// A version with its dot, and with its window if its key expires as a whole.
pub(super) type Entry = (Dot, Version, Option<Window>);

impl Versions {
    pub(super) fn one(dot: Dot, version: Version) -> Self {
        Self(vec![(dot, version, None)])
    }

    /// Allocates for `count` versions, but for no more than rows usually have.
    pub(super) fn with_capacity(count: usize) -> Self {
        Self(Vec::with_capacity(count.min(MAX_PREALLOCATED)))
    }

    /// Appends a version. Returns false if its dot is not greater than all others.
    pub(super) fn push(&mut self, entry: Entry) -> bool {
        let is_next = self.0.last().is_none_or(|(last, ..)| *last < entry.0);
        if is_next {
            self.0.push(entry);
        }
        is_next
    }

    /// Inserts a version unless there is one with this dot.
    pub(super) fn insert_missing(&mut self, entry: Entry) {
        if let Err(index) = self.index(entry.0) {
            if self.0.is_empty() {
                self.0.reserve_exact(1);
            }
            self.0.insert(index, entry);
        }
    }

    pub(super) fn retain(&mut self, mut keep: impl FnMut(Dot, &Version, Option<Window>) -> bool) {
        self.0
            .retain(|(dot, version, window)| keep(*dot, version, *window));
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.0
    }

    pub(super) fn entries_mut(&mut self) -> &mut [Entry] {
        &mut self.0
    }

    fn index(&self, dot: Dot) -> Result<usize, usize> {
        self.0.binary_search_by_key(&dot, |&(known, ..)| known)
    }

    /// Returns the version with this dot.
    #[must_use]
    pub fn get(&self, dot: &Dot) -> Option<&Version> {
        let index = self.index(*dot).ok()?;
        self.0.get(index).map(|(_, version, _)| version)
    }

    /// Returns whether there is a version with this dot.
    #[must_use]
    pub fn contains_key(&self, dot: &Dot) -> bool {
        self.index(*dot).is_ok()
    }

    /// Returns the number of versions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there are no versions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the dots and their versions.
    pub fn iter(&self) -> Iter<'_> {
        self.0.iter().map(|(dot, version, _)| (dot, version))
    }

    /// Returns the dots.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &Dot> + Clone {
        self.0.iter().map(|(dot, ..)| dot)
    }

    /// Returns the versions.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &Version> + Clone {
        self.0.iter().map(|(_, version, _)| version)
    }

    /// Returns the dots of the versions that have a window, and their windows.
    pub fn windows(&self) -> impl Iterator<Item = (Dot, Window)> + Clone {
        self.0
            .iter()
            .filter_map(|&(dot, _, window)| Some((dot, window?)))
    }
}

impl<'a> IntoIterator for &'a Versions {
    type Item = (&'a Dot, &'a Version);
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl FromIterator<(Dot, Version)> for Versions {
    /// Collects versions. If a dot occurs twice, the first version stays.
    fn from_iter<I: IntoIterator<Item = (Dot, Version)>>(versions: I) -> Self {
        let mut all = Self::default();
        for (dot, version) in versions {
            all.insert_missing((dot, version, None));
        }
        all
    }
}

/// Iterates over dots and versions, in the order of the dots.
pub type Iter<'a> = std::iter::Map<std::slice::Iter<'a, Entry>, Split>;

/// Splits an entry into references to its parts.
type Split = fn(&Entry) -> (&Dot, &Version);

/// More versions than rows usually have.
const MAX_PREALLOCATED: usize = 8;
