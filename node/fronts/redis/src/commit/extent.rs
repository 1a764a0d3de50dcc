//! The part of a key that some calls need.
//!
//! Calls that only read a list near its ends get those items and nothing else. Every other call on
//! a list needs its length too, and the copy then has a placeholder for each item between the ends.
//! The number of items that a trim removes depends on the length, so it is guessed. If a call shows
//! or removes a placeholder, the commit reads the whole key.
//!
//! Calls that read a sorted set by ranks near an end get the members at its ends, unless one of the
//! calls writes.

use crate::commands::{Call, Reads, Writes};
use crate::entry::{
    Collection, Fields, pick_of_member, pick_of_ranks, pick_of_score, picks_of_ends,
    picks_of_field, picks_of_type, picks_of_version,
};
use starling::wire::Pick;

/// An excerpt that some calls can run on.
#[derive(Debug, Default)]
pub(super) struct Extent {
    /// The entries that the calls name.
    named: Vec<Pick>,
    counted: Option<Collection>,
    needs_version: bool,
    /// The numbers of items at the beginning and at the end of a list.
    first: u32,
    last: u32,
    /// The numbers of members with the lowest and with the highest scores.
    ranks: Option<(u32, u32)>,
}

impl Extent {
    /// Returns `None` if the calls need the whole key.
    pub(super) fn of(calls: &[Call]) -> Option<Self> {
        let mut extent = Self::default();
        let pushes = calls.iter().filter(|call| call.reads == Reads::Ends);
        let guess =
            items(pushes.flat_map(Call::names).count()).saturating_add(TRIMMED_BEYOND_PUSHES);
        for call in calls {
            extent.add(call, guess)?;
        }
        // A write cannot depend on the ends alone, but on the version that comes with a count.
        let writes = calls.iter().any(|call| call.writes != Writes::Never);
        if writes && extent.ranks.is_some() {
            return None;
        }
        if extent.has_ends() && (writes || extent.is_counted()) {
            extent.count(Collection::List)?;
        }
        Some(extent)
    }

    pub(super) fn picks(&self) -> Vec<Pick> {
        let mut picks = match self.has_ends() {
            true => picks_of_ends(self.first, self.last),
            false => picks_of_type(),
        };
        picks.extend_from_slice(&self.named);
        picks.extend(
            self.ranks
                .map(|(lowest, highest)| pick_of_ranks(lowest, highest)),
        );
        match self.counted {
            Some(collection) => picks.extend(collection.picks_of_length()),
            None if self.needs_version => picks.extend(picks_of_version()),
            None => {}
        }
        picks
    }

    /// Returns the picks that the excerpt's fingerprint covers. There are none for the whole key.
    pub(super) fn condition(&self) -> Vec<Pick> {
        match self.is_counted() {
            true => Vec::new(),
            false => self.picks(),
        }
    }

    /// Adds the entries that were only counted to the fields of the excerpt.
    pub(super) fn complete(&self, fields: &mut Fields) {
        if let Some(counted) = self.counted {
            fields.add_unread(counted, self.first as usize);
        }
    }

    /// `guess` is the number of items that a trim may remove if that depends on the length.
    fn add(&mut self, call: &Call, guess: u32) -> Option<()> {
        let names = call.names();
        match call.reads {
            Reads::Nothing | Reads::Type => {}
            Reads::Fields | Reads::Pairs => {
                self.named.extend(names.flat_map(|it| picks_of_field(it)));
            }
            Reads::Members => self.named.extend(names.map(|it| pick_of_member(it))),
            Reads::Scores | Reads::ScoredMembers => {
                self.named.extend(names.map(|it| pick_of_score(it)));
            }
            Reads::Length(collection) => self.count(collection)?,
            Reads::Items => {
                let (first, last) = ends_for(call.indexes().unwrap_or_default())?;
                self.reach(first, last);
            }
            Reads::Ranks(first, last) => {
                let (lowest, highest) = ends_for((first, last))?;
                let known = self.ranks.unwrap_or_default();
                self.ranks = Some((lowest.max(known.0), highest.max(known.1)));
                self.count(Collection::SortedSet)?;
            }
            Reads::Ends => self.reach(1, 1),
            Reads::OuterItems => {
                let (first, last) = call.indexes().unwrap_or_default();
                self.reach(1, 1);
                self.reach(
                    if first < 0 { guess } else { items(first) },
                    if last < 0 { items(-1 - last) } else { guess },
                );
            }
            Reads::Version => self.needs_version = true,
            Reads::Everything => return None,
        }
        Some(())
    }

    /// Returns `None` if another collection is counted already.
    fn count(&mut self, collection: Collection) -> Option<()> {
        (*self.counted.get_or_insert(collection) == collection).then_some(())
    }

    fn reach(&mut self, first: u32, last: u32) {
        self.first = self.first.max(first);
        self.last = self.last.max(last);
    }

    fn has_ends(&self) -> bool {
        self.first > 0 || self.last > 0
    }

    fn is_counted(&self) -> bool {
        self.counted.is_some() || self.needs_version
    }
}

/// Returns how many entries at the beginning and at the end contain all between two indexes. `None`
/// if the indexes count from different ends.
fn ends_for(indexes: (i64, i64)) -> Option<(u32, u32)> {
    match indexes {
        (0.., last @ 0..) => Some((items(last).saturating_add(1), 0)),
        (first @ ..0, ..0) => Some((0, items(first.unsigned_abs()))),
        _ => None,
    }
}

fn items(count: impl TryInto<u32>) -> u32 {
    count.try_into().unwrap_or(u32::MAX)
}

/// A trim usually removes as many items as were pushed since the last one. This many may have been
/// pushed by other commits.
const TRIMMED_BEYOND_PUSHES: u32 = 16;
