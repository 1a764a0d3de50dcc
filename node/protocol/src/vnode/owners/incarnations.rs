//! Tracks the incarnations of a peer's vnode, to recognise late messages from before a restart.

use std::collections::VecDeque;

/// The incarnations under which another owner's vnode compared clocks.
#[derive(Debug, Clone, Default)]
pub(crate) struct Incarnations {
    latest: Option<u64>,
    ended: VecDeque<u64>,
}

impl Incarnations {
    pub(crate) fn latest(&self) -> Option<u64> {
        self.latest
    }

    /// Records the incarnation that sent a comparison. Returns true for a new incarnation, and
    /// ignores late messages from ended incarnations.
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

    /// Makes `running` the latest incarnation if it was wrongly considered ended. That happens when
    /// its first comparison overtakes its predecessor's. The caller knows that `running` has
    /// replied since the latest incarnation was observed.
    pub(super) fn correct(&mut self, running: u64) {
        if let Some(at) = self.ended.iter().position(|&nonce| nonce == running) {
            debug_assert_ne!(
                self.latest,
                Some(running),
                "the latest incarnation is not listed as ended"
            );
            self.ended.remove(at);
            self.observe(running);
        }
    }
}

/// The most ended incarnations to remember per peer. Older messages no longer arrive.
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
