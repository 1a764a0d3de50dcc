//! Which incarnations of another owner's vnode have compared clocks with this one. What an earlier
//! incarnation has sent may still arrive, and must be recognised.

use std::collections::VecDeque;

/// The incarnations under which another owner's vnode compared clocks.
#[derive(Debug, Clone, Default)]
pub(crate) struct Incarnations {
    latest: Option<u64>,
    ended: VecDeque<u64>,
}

impl Incarnations {
    /// Returns the latest one.
    pub(crate) fn latest(&self) -> Option<u64> {
        self.latest
    }

    /// Records the incarnation that sent a comparison, and returns whether it is new. A late
    /// message from an earlier incarnation is ignored.
    pub(super) fn observe(&mut self, incarnation: u64) -> bool {
        if self.latest == Some(incarnation) || self.ended.contains(&incarnation) {
            return false;
        }
        self.ended.extend(self.latest.replace(incarnation));
        if self.ended.len() > MAX_ENDED {
            self.ended.pop_front();
        }
        true
    }

    /// Records an incarnation that has run after the latest one was heard. It counts as ended if
    /// its first comparison has overtaken that of its predecessor.
    pub(super) fn correct(&mut self, running: u64) {
        if let Some(at) = self.ended.iter().position(|&nonce| nonce == running) {
            self.ended.remove(at);
            self.observe(running);
        }
    }
}

/// Ended incarnations of one peer that are remembered. Messages of older ones do not arrive any
/// more.
const MAX_ENDED: usize = 64;

#[cfg(test)]
mod tests {
    use super::Incarnations;

    #[test]
    fn a_late_message_of_an_earlier_incarnation_does_not_bring_it_back() {
        let mut incarnations = Incarnations::default();
        assert!(incarnations.observe(1) && !incarnations.observe(1));
        assert!(incarnations.observe(2) && !incarnations.observe(1));
        assert_eq!(incarnations.latest(), Some(2));
    }
}
