//! The vnode manager's timers and periodic work.

use std::time::Duration;

use crate::base::storage::SourceError;
use crate::node::batch::Batch;
use crate::node::replication::{Purpose, Unanswered};
use crate::node::vnode_manager::VnodeManager;
use common::time::Time;

impl VnodeManager {
    /// Returns when to hand in [`Input::Tick`](crate::node::vnode_manager::Input::Tick).
    pub fn poll_timeout(&self) -> Option<Time> {
        let pulls = self.pulls.may_be_due() && self.vnodes.has_room_for_pulls();
        // Housekeeping runs on anti-entropy's ticks, so a node without peers needs its own timer.
        let is_in_use = self.vnodes.values().next().is_some() || self.vnodes.has_entries_to_sweep();
        let alone = is_in_use.then(|| self.last_tick.after(self.config.compare_every));
        let times = [
            self.peers.poll_timeout().or(alone),
            pulls.then(|| self.last_tick.after(PULL_EVERY)),
            self.next_sync(),
            self.vnodes.next_restart(),
            self.hints.poll_timeout(),
            self.housekeeping.poll_timeout(),
            self.rights_queue.poll_timeout(),
            self.consents.poll_timeout(),
            self.intents.poll_timeout(),
            self.strong.poll_timeout(),
            self.watches.poll_timeout(),
            self.scrub.poll_timeout(&self.config, &self.peers),
            self.ring_work.poll_timeout(),
            self.pace.poll_timeout(),
            self.pulls
                .has_pages()
                .then(|| self.pace.next_page().max(self.last_tick)),
        ];
        times.into_iter().flatten().min()
    }

    pub(super) fn handle_tick(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let now = batch.now.time;
        self.last_tick = now;
        self.vnodes.restart_unreadable(batch);
        for (tag, call) in self.peers.end_overdue_calls(now) {
            self.rights_queue.end_call(tag, call.peer, None);
            self.handle_failed_call(&call, Unanswered::Late, now);
            if let Purpose::Strong(id, purpose) = call.purpose {
                self.strong()
                    .handle_reply(id, purpose, (call.peer, tag), None, batch)?;
            } else if let Purpose::Intent(id, purpose) = call.purpose {
                (self.intents()).handle_reply((id, purpose), (call.peer, tag), None, batch)?;
            } else if let Purpose::Forward(to, asked) = call.purpose {
                self.peers.forwarded.handle_reply(
                    (to, asked),
                    call.peer,
                    None,
                    &self.vnodes,
                    batch,
                );
            } else if let Purpose::Confirm(id, durability) = call.purpose {
                self.watches()
                    .handle_confirmation((id, durability), call.peer, None, batch);
            } else if let Purpose::Journal(asked) = call.purpose {
                self.watches().handle_copy(call.peer, &asked, None, batch);
            }
        }
        self.anti_entropy().compare(batch);
        self.anti_entropy().move_page(batch)?;
        self.anti_entropy().pull(batch);
        self.pulls.refill.handle_tick(now, &self.vnodes);
        self.stand_in().deliver_hints(batch)?;
        self.keep_house(batch)?;
        self.scrubber().compare_contents(batch)?;
        self.ring_work
            .check(&mut self.vnodes, &mut self.peers, batch);
        batch.sync = self.next_sync().is_some_and(|next| next <= now);
        Ok(())
    }

    /// Returns when to sync next. Syncs are more frequent while a ring change depends on them: for
    /// an old owner to leave a vnode, or for the report that vnodes are filled.
    fn next_sync(&self) -> Option<Time> {
        let every = self.config.sync_every;
        let has_to_report = self.ring_work.needs_sync();
        if has_to_report || self.vnodes.topology.is_handing_over() {
            self.syncs.next(every.min(AWAITED_SYNC), has_to_report)
        } else {
            self.syncs.next(every, false)
        }
    }
}

/// How often due pulls are looked for while something is missing.
const PULL_EVERY: Duration = Duration::from_millis(50);
/// The interval between syncs while another node is waiting.
const AWAITED_SYNC: Duration = Duration::from_millis(50);
