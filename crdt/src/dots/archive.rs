//! Archives: the old part of a clock, which many sets of dots share instead of repeating it.

use crate::actor::Actor;
use crate::dots::DotSet;
use crate::dots::ranges::Ranges;

/// An immutable version vector with a name.
///
/// A [`DotSet`] that includes an archive stores only what differs from it, and two sets with the
/// same archive are joined and compared without a look at it. An archive changes no result: the
/// set is equal to one that lists the same dots, and is encoded alike.
///
/// ```
/// use std::sync::Arc;
///
/// use crdt::dots::{Archive, DotSet};
/// use crdt::{Actor, Dot};
///
/// let (old, new) = (Actor { node: 1, nonce: 1 }, Actor { node: 1, nonce: 2 });
/// let mut dots = DotSet::from_iter([Dot::new(old, 1)]);
/// let archive = Arc::new(Archive::new(7, &dots));
/// dots.insert(Dot::new(new, 1));
/// let plain = dots.clone();
/// dots.share(&archive);
/// assert_eq!(dots, plain);
/// assert_eq!(dots.without_archive(), DotSet::from_iter([Dot::new(new, 1)]));
/// ```
#[derive(Debug, PartialEq, Eq)]
pub struct Archive {
    name: u64,
    /// Sorted by actor, each with one range from 1.
    pub(super) bases: Vec<(Actor, Ranges)>,
    events: u64,
}

impl Archive {
    /// Creates an archive of the bases of a set. Archives with equal names must be equal, so a hash
    /// of the bases makes a good name.
    #[must_use]
    pub fn new(name: u64, dots: &DotSet) -> Self {
        let bases = dots.bases();
        Self {
            name,
            bases: bases.entries().cloned().collect(),
            events: bases.len(),
        }
    }

    /// Returns the name by which tokens and messages refer to the archive.
    #[must_use]
    pub fn name(&self) -> u64 {
        self.name
    }

    /// Returns the number of its dots.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.events
    }

    /// Returns whether the archive has any dot of an actor.
    #[must_use]
    pub fn has_actor(&self, actor: Actor) -> bool {
        self.ranges_of(actor).is_some()
    }

    pub(super) fn ranges_of(&self, actor: Actor) -> Option<&Ranges> {
        let place = self.bases.binary_search_by_key(&actor, |(known, _)| *known);
        place.ok().map(|place| &self.bases[place].1)
    }
}
