//! The commands of operators, and the answers to them.

use super::Ledger;
use crate::sim::queue::Instant;
use wire::BucketSetting;

/// A change of one default of a bucket.
#[derive(Debug)]
pub(crate) struct ChangedDefault {
    pub(crate) bucket: String,
    pub(crate) setting: BucketSetting,
    pub(crate) asked: Instant,
    pub(crate) acknowledged: Option<Instant>,
}

/// An acknowledged revocation of all rights of the guest.
#[derive(Debug)]
pub(crate) struct Revocation {
    pub(crate) asked: Instant,
    /// The nodes that have confirmed the revocation.
    pub(crate) nodes: Vec<usize>,
}

impl Ledger {
    /// Records that an operator asks for another default. Returns the number of that change.
    pub(crate) fn ask_for_default(
        &mut self,
        bucket: &str,
        setting: BucketSetting,
        now: Instant,
    ) -> usize {
        self.defaults.push(ChangedDefault {
            bucket: bucket.to_owned(),
            setting,
            asked: now,
            acknowledged: None,
        });
        self.defaults.len() - 1
    }
}
