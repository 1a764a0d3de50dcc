//! The buckets on which one client has one right: a set in which removals win.
//!
//! A grant holds only if the node that made it knew every revocation that shares a bucket with it.
//! So a revocation beats a concurrent grant, even a wider one, and an old copy brings nothing back.
//! Revocations are never forgotten, so a grant needs no context of its own: it is in a state only
//! if it has seen all revocations of that state that concern it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::mutants::mutant;
use ring::NodeId;
use wire::BucketPattern;

/// The grants and revocations of one right of one client.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Grants {
    granted: BTreeSet<BucketPattern>,
    /// The number of the last revocation of each pattern at each node.
    revoked: BTreeMap<(BucketPattern, NodeId), u64>,
}

impl Grants {
    /// Returns a grant that matches a bucket.
    pub(super) fn matching(&self, bucket: &str) -> Option<&BucketPattern> {
        let by_pattern = || self.granted.iter().find(|pattern| pattern.matches(bucket));
        self.granted.get(bucket).or_else(by_pattern)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &BucketPattern> {
        self.granted.iter()
    }

    /// Returns how many grants and revocations it stores.
    pub(super) fn len(&self) -> usize {
        self.granted.len() + self.revoked.len()
    }

    /// Adds a grant. Returns whether it is new.
    pub(super) fn grant(&mut self, pattern: &BucketPattern) -> bool {
        self.granted.insert(pattern.clone())
    }

    /// Removes the grants that a pattern includes. Returns whether there were any.
    pub(super) fn revoke(&mut self, pattern: &BucketPattern, here: NodeId, wall_ms: u64) -> bool {
        let number = self.revoked.entry((pattern.clone(), here)).or_default();
        // A node with a restored disk has forgotten its last number. The clock has not.
        *number = number.saturating_add(1).max(wall_ms);
        let before = self.granted.len();
        self.granted.retain(|grant| !pattern.includes(grant));
        self.granted.len() < before
    }

    pub(super) fn join(&mut self, other: &Self) {
        let granted = self.surviving(other).chain(other.surviving(self));
        self.granted = granted.cloned().collect();
        for (revocation, &number) in &other.revoked {
            let known = self.revoked.entry(revocation.clone()).or_default();
            *known = number.max(*known);
        }
    }

    /// Returns the grants that share no bucket with a revocation that only `other` knows.
    fn surviving<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a BucketPattern> {
        let revocations = other.revoked.iter();
        let unseen = revocations.filter(|&(key, number)| self.revoked.get(key) < Some(number));
        let unseen: Vec<_> = unseen.map(|((pattern, _), _)| pattern).collect();
        self.granted.iter().filter(move |grant| {
            mutant!(RevokedGrantReturns => return true);
            let overlaps =
                |pattern: &&BucketPattern| pattern.includes(grant) || grant.includes(pattern);
            !unseen.iter().any(overlaps)
        })
    }
}
