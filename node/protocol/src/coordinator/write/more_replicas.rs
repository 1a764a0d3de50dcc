//! Replicas that get a write after its first owners: owners that were late, and stand-ins.

use super::Write;
use crate::coordinator::outbox::Outbox;
use crate::messages::{Again, PeerRequest, Refusal};
use crate::time::Time;
use ring::{LayoutId, NodeId};

impl Write {
    /// Handles an owner's refusal. Returns whether that owner is asked again: it does not know the
    /// newest layout yet, or lacks what the write builds on.
    pub(crate) fn handle_refused(&mut self, now: Time, from: NodeId, refusal: Refusal) -> bool {
        let may_pass = matches!(
            refusal,
            Refusal::NotOwner | Refusal::Behind | Refusal::Starting
        );
        let late = self.late_owners.as_mut().filter(|_| may_pass);
        let late = late.filter(|_| self.other_owners.contains(&from));
        late.is_some_and(|late| late.add(now, from))
    }

    /// Lets late owners pull the write, if it is time for that.
    pub(super) fn ask_late_owners(&mut self, now: Time, out: &mut Outbox) {
        if let (Some(late), Some(entered)) = (&mut self.late_owners, &self.entered)
            && let Some(owners) = late.take_due(now)
        {
            let again = Again {
                vnode: self.operation.vnode,
                durability: self.operation.durability,
                dots: entered.dots.clone(),
            };
            let request = PeerRequest::Again(again);
            out.call(self.ticket, &owners, request, self.operation.deadline);
        }
    }

    /// Stops to wait for the owners of layouts that are older than this one.
    pub(crate) fn forget_before(&mut self, layout: LayoutId) {
        self.tally.forget_before(layout);
    }

    /// Asks one stand-in for each missing copy: at first for the owners that have failed, later for
    /// all owners that have not answered.
    pub(super) fn ask_stand_ins(&mut self, out: &mut Outbox) {
        let Some(kept) = &self.kept else {
            return;
        };
        let owners = if self.owners_until.is_some() {
            self.tally.possible_towards(self.operation.w)
        } else {
            self.tally.acks_towards(self.operation.w)
        };
        let mut asked = Vec::new();
        while owners + self.stand_ins.expected() < self.operation.w {
            let Some(next) = self.stand_ins.ask_next() else {
                break;
            };
            asked.push(next);
        }
        if !asked.is_empty() {
            let request = PeerRequest::Keep(kept.clone());
            out.call(self.ticket, &asked, request, self.operation.deadline);
        }
    }
}
