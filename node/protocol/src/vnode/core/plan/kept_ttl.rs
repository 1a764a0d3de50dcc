//! Lets a put take over the time to live of its predecessor. A client could only send the time that
//! was left at its read, so each update would move the expiry.

use crate::base::command::Target;
use crate::base::storage::SourceError;
use crate::vnode::core::plan::Planner;
use crdt::kinds::map::Path;
use crdt::kinds::{Leaf, value};
use wire::Siblings;

/// The time to live of the value that a put replaces.
#[derive(Clone, Copy)]
pub(crate) struct KeptTtl {
    /// `None` if the value does not expire.
    pub(in crate::vnode::core) left_ms: Option<u64>,
}

impl Planner<'_> {
    /// Gives the planned put of a value the expiry of the value that it replaces. Of siblings, the
    /// one that lasts longest counts.
    pub(super) fn keep_ttl(&mut self, target: &Target) -> Result<(), SourceError> {
        let ends_ms = self.ends_of_values(target)?;
        let last_ms = ends_ms
            .iter()
            .max_by_key(|end_ms| end_ms.unwrap_or(u64::MAX));
        let place = self.place_of(&target.prefix.row(Leaf::Value, &[]));
        if let (Some(last_ms), Some(place)) = (last_ms, place) {
            let left_ms = last_ms.map(|end_ms| end_ms.saturating_sub(self.now_ms));
            self.plans[place].kept_ttl = Some(KeptTtl { left_ms });
        }
        Ok(())
    }

    /// Returns when each value expires that a read of the key shows.
    pub(super) fn ends_of_values(&self, target: &Target) -> Result<Vec<Option<u64>>, SourceError> {
        let mut ends_ms = Vec::new();
        let values = target.prefix.leaf_range(&Path::root(), Leaf::Value);
        self.find(&values, |_, row| {
            let shown = match target.siblings {
                Siblings::Keep(_) => value::siblings(row),
                Siblings::Latest => Vec::from_iter(value::latest(row)),
            };
            let versions = shown.iter().filter_map(|it| row.versions().get(&it.dot));
            ends_ms.extend(versions.map(|version| version.expires_ms));
            true
        })?;
        Ok(ends_ms)
    }
}
