//! The end of a run: exchanges data until nothing changes, then checks the result.

use super::run::{RetryRun, pair};
use super::vnode_on_disk::after_grace_period;
use crdt::Hlc;

impl RetryRun {
    /// Delivers all messages, exchanges data until nothing changes, and checks every owner.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        for (to, message) in std::mem::take(&mut self.network) {
            self.deliver_to(to, &message);
        }
        self.now_ms = after_grace_period(self.now_ms);
        for _ in 0..ROUNDS {
            self.exchange();
            let before: Vec<_> = self
                .owners
                .iter()
                .map(|o| o.vnode.clock().clone())
                .collect();
            self.exchange();
            let is_unchanged = before
                .iter()
                .zip(&self.owners)
                .all(|(b, o)| b == o.vnode.clock());
            if is_unchanged && before.iter().all(|clock| *clock == before[0]) {
                break;
            }
        }
        let first = self.owners[0].vnode.clock().clone();
        if self
            .owners
            .iter()
            .any(|owner| *owner.vnode.clock() != first)
        {
            return Err("the clocks still differ after all data was exchanged".to_owned());
        }
        for owner in &self.owners {
            let checked = self.oracle.check(owner, &self.operations, self.now_ms);
            checked.map_err(|what| format!("at the end: {what}"))?;
        }
        Ok(())
    }

    /// Lets every owner pull from every other, compare clocks with it, and do its housekeeping.
    fn exchange(&mut self) {
        let count = self.owners.len();
        for to in 0..count {
            for from in (0..count).filter(|&from| from != to) {
                self.pull_at_once(to, from);
                self.sync(to, from);
            }
        }
        for at in 0..count {
            self.owners[at].vnode.handle_synced();
        }
        for at in 0..count {
            (0..count).for_each(|other| self.compare(at, other));
        }
        for at in 0..count {
            self.housekeep(at);
            self.coverage.expired += self.owners[at].sweep(self.now_ms);
        }
        self.network.clear();
    }

    /// Transfers all pages of a full sync, if one is in progress.
    fn sync(&mut self, to: usize, from: usize) {
        let hlc = Hlc::at(self.now_ms);
        loop {
            let Some((syncing, source)) = pair(&mut self.owners, to, from) else {
                return;
            };
            let Some(page) = syncing.next_page(source) else {
                return;
            };
            let answers = syncing.apply_page(hlc, &page);
            self.send_internal_events(to, answers);
        }
    }
}

/// After this many rounds all owners must be equal.
const ROUNDS: usize = 12;
