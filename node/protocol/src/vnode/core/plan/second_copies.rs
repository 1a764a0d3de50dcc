//! Lets a condition pass over the aliases of a write that its caller has read.
//!
//! A write that was hedged can reach the owners under two sets of dots. A read may see either or
//! both, and the other copy may come or go before the conditional write. That is no change.

use std::collections::BTreeMap;

use crate::base::fingerprint::hash_of_dot;
use crate::base::keys::RowKey;
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::vnode::core::plan::Planner;
use crate::vnode::retries::has_aliases;
use crdt::dots::DotSet;
use crdt::{Context, Dot, OpId, Row};

/// The visible versions of a key whose operations were applied more than once.
#[derive(Debug, Default)]
pub(super) struct Copies(Vec<(OpId, Vec<Dot>)>);

impl Copies {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }
}

impl Planner<'_> {
    /// Adds the versions of a row that have aliases.
    pub(super) fn note_copies(&self, key: &RowKey, row: &Row, copies: &mut Copies) {
        mutant!(SecondCopyIsChange => return);
        if !has_aliases(key.leaf()) || !self.vnode.records.may_have_aliases(key) {
            return;
        }
        let mut of_row: BTreeMap<OpId, Vec<Dot>> = BTreeMap::new();
        for (&dot, version) in row.versions() {
            if let Some(id) = (version.op).filter(|&id| self.vnode.records.duplicates.contains(id))
            {
                of_row.entry(id).or_default().push(dot);
            }
        }
        copies.0.extend(of_row);
    }

    /// Returns the dots of a version in each application of its operation.
    fn aliases_of(&self, id: OpId, dots: &[Dot]) -> Result<Vec<Dot>, SourceError> {
        let Some(record) = self.vnode.records.get(id, self.stage)? else {
            return Ok(Vec::new());
        };
        let offset = dots.iter().find_map(|&dot| record.applied.offset_of(dot));
        let aliases = offset
            .into_iter()
            .flat_map(|it| record.applied.at_offset(it));
        Ok(aliases.take(MOST_APPLICATIONS).collect())
    }

    /// Returns the dots among `copies` of which the context covers an alias.
    pub(super) fn seen_copies(
        &self,
        copies: &Copies,
        context: &Context,
    ) -> Result<DotSet, SourceError> {
        let mut seen = DotSet::default();
        for (id, dots) in &copies.0 {
            let aliases = self.aliases_of(*id, dots)?;
            if aliases.into_iter().any(|dot| context.contains(dot)) {
                dots.iter().for_each(|&dot| seen.insert(dot));
            }
        }
        Ok(seen)
    }

    /// Returns the fingerprints that a key with this one has with other choices among its copies.
    pub(super) fn other_fingerprints(
        &self,
        mut fingerprint: u64,
        copies: &Copies,
    ) -> Result<Vec<u64>, SourceError> {
        // A fingerprint is a sum, to which each application of an operation adds its part.
        let mut parts: BTreeMap<OpId, Vec<u64>> = BTreeMap::new();
        for (id, dots) in &copies.0 {
            let aliases = self.aliases_of(*id, dots)?;
            if aliases.is_empty() || (parts.len() >= MOST_OPERATIONS && !parts.contains_key(id)) {
                continue;
            }
            let hashes = dots.iter().map(|&dot| hash_of_dot(dot));
            fingerprint = hashes.fold(fingerprint, u64::wrapping_sub);
            let sums = parts.entry(*id).or_insert_with(|| vec![0; aliases.len()]);
            for (sum, dot) in sums.iter_mut().zip(aliases) {
                *sum = sum.wrapping_add(hash_of_dot(dot));
            }
        }
        let mut all = vec![fingerprint];
        for sums in parts.values() {
            let chosen = |choice: u32| {
                let sums = (0..).zip(sums).filter(|(at, _)| choice >> at & 1 == 1);
                sums.map(|(_, &sum)| sum).fold(0, u64::wrapping_add)
            };
            let choices = (1..1 << sums.len()).map(chosen);
            let added = |part: u64| all.iter().map(move |sum| sum.wrapping_add(part));
            all = choices.flat_map(added).collect();
        }
        Ok(all)
    }
}

/// These bound the fingerprints to try. Beyond them, a second copy makes the condition fail.
const MOST_APPLICATIONS: usize = 3;
const MOST_OPERATIONS: usize = 4;
