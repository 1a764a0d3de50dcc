//! Holds a page back until `r` owners have all events that the page shows, as durably as its bucket
//! asks. Otherwise the loss of one node could leave a cursor that no owner can continue, and a
//! power failure could undo a write that a watcher has acted on.
//!
//! The pages of a vnode with the same durability share their calls: each owner is asked about the
//! whole clock, with one call in flight. An owner pulls any missing events before replying. Only
//! owners in this region count.

use std::collections::BTreeMap;
use std::time::Duration;

use super::WatchHandler;
use crate::base::messages::{Again, ChangePage, PeerReply, PeerRequest, Poll, PollAnswer, Refusal};
use crate::mutants::mutant;
use crate::node::batch::{Ack, Batch};
use crate::node::replication::{Peers, Purpose};
use crate::vnode::core::Vnode;
use crate::vnode::owners::PeerView;
use common::time::Time;
use crdt::dots::DotSet;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The pages that wait for other owners.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    rounds: BTreeMap<RoundId, Round>,
    bytes: usize,
    /// When to recheck all pages, and to retry the owners that have refused.
    next_look: Option<Time>,
}

/// A vnode, and how durable the events of its pages must be.
type RoundId = (VnodeId, Durability);

/// The waiting pages with one [`RoundId`], and the confirmations received for these pages.
#[derive(Debug, Default)]
struct Round {
    pages: Vec<Held>,
    owners: BTreeMap<NodeId, Owner>,
}

#[derive(Debug)]
struct Held {
    ticket: u64,
    page: Box<ChangePage>,
    r: u8,
    until: Time,
}

#[derive(Debug, Default)]
struct Owner {
    /// The events that the owner has confirmed.
    holds: DotSet,
    /// The events that the call in flight would confirm.
    asked: Option<DotSet>,
    has_refused: bool,
}

impl Unconfirmed {
    /// Returns whether there is memory for another page.
    pub(super) fn has_room(&self) -> bool {
        self.bytes < MAX_BYTES
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.next_look
    }

    /// Makes the next batch check all pages.
    pub(super) fn hurry(&mut self) {
        self.next_look = self.next_look.map(|_| Time::default());
    }

    /// Drops all pages, and returns their tickets.
    pub(super) fn take_all(&mut self) -> Vec<u64> {
        self.bytes = 0;
        let pages = self
            .rounds
            .values_mut()
            .flat_map(|round| round.pages.drain(..));
        pages.map(|held| held.ticket).collect()
    }
}

impl Round {
    /// Returns how many owners hold a page's events, including this node, and how many are
    /// required.
    fn count(&self, held: &Held, vnode: &Vnode, durability: Durability) -> (usize, usize) {
        mutant!(ShownUnconfirmed => return (1, 1));
        let shown = &held.page.position.shown;
        let holders = neighbours(vnode).filter(|(node, view)| {
            let has_confirmed = |owner: &Owner| owner.holds.covers(shown);
            view.durable().dots().covers(shown) || self.owners.get(node).is_some_and(has_confirmed)
        });
        (
            usize::from(holds_here(vnode, shown, durability)) + holders.count(),
            usize::from(held.r).min(1 + neighbours(vnode).count()),
        )
    }

    /// Asks each owner in this region to confirm the events not known to be durable there.
    fn ask(
        &mut self,
        vnode: &Vnode,
        durability: Durability,
        peers: &mut Peers,
        batch: &mut Batch<'_>,
    ) {
        let id = vnode.id();
        let clock = vnode.clock().dots();
        for (node, view) in neighbours(vnode) {
            let owner = self.owners.entry(node).or_default();
            let dots = clock.difference(view.durable().dots());
            if owner.asked.is_none()
                && !owner.has_refused
                && !dots.is_empty()
                && !owner.holds.covers(clock)
            {
                owner.asked = Some(clock.clone());
                let again = Again {
                    vnode: id,
                    durability,
                    dots,
                    need: None,
                };
                peers.call(
                    node,
                    Purpose::Confirm(id, durability),
                    PeerRequest::Again(again),
                    batch,
                );
            }
        }
    }
}

impl WatchHandler<'_> {
    /// Answers a poll with `page` as soon as enough owners hold the page's events.
    pub(super) fn confirm(
        &mut self,
        ticket: u64,
        poll: &Poll,
        page: Box<ChangePage>,
        batch: &mut Batch<'_>,
    ) {
        if self.replication.vnodes.conditions.room.takes_writes() {
            batch.barrier = batch.barrier.max(Durability::Wal);
        }
        let id = (poll.vnode, durability_of(poll));
        let vnode = self.replication.vnodes.get(&poll.vnode);
        if vnode.is_some_and(|vnode| !holds_here(vnode, &page.position.shown, id.1)) {
            batch.acks.push((poll.vnode, Ack::Pages));
        }
        let unconfirmed = &mut self.watches.unconfirmed;
        let r = poll.r;
        let until = batch.now.time.after(poll.patience);
        unconfirmed.bytes += page.bytes;
        let round = unconfirmed.rounds.entry(id).or_default();
        round.pages.push(Held {
            ticket,
            page,
            r,
            until,
        });
        // Thousands of polls of one key may wake together, and `advance` visits every page. So
        // later pages wait for the next reply or timer.
        if round.pages.len() == 1 {
            self.advance(id, batch);
        }
    }

    /// Handles the end of a call that asked an owner to confirm.
    pub(crate) fn handle_confirmation(
        &mut self,
        id: RoundId,
        from: NodeId,
        reply: Option<&PeerReply>,
        batch: &mut Batch<'_>,
    ) {
        let round = self.watches.unconfirmed.rounds.get_mut(&id);
        let Some(owner) = round.and_then(|round| round.owners.get_mut(&from)) else {
            return;
        };
        // An owner replies `Dropped` only if its clock covers the events.
        let holds = matches!(
            reply,
            Some(PeerReply::Acked | PeerReply::Refused(Refusal::Dropped))
        );
        match owner.asked.take().filter(|_| holds) {
            Some(asked) => owner.holds = asked,
            None => owner.has_refused = true,
        }
        self.advance(id, batch);
    }

    /// Rechecks all pages and retries refused calls, if the timer has fired.
    pub(super) fn confirm_due(&mut self, batch: &mut Batch<'_>) {
        let unconfirmed = &mut self.watches.unconfirmed;
        if unconfirmed
            .next_look
            .take_if(|next| *next <= batch.now.time)
            .is_none()
        {
            return;
        }
        let owners = unconfirmed
            .rounds
            .values_mut()
            .flat_map(|round| round.owners.values_mut());
        owners.for_each(|owner| owner.has_refused = false);
        for id in unconfirmed.rounds.keys().copied().collect::<Vec<_>>() {
            self.advance(id, batch);
        }
    }

    /// Answers a vnode's confirmed or overdue polls, and requests confirmations for the rest.
    fn advance(&mut self, round_id: RoundId, batch: &mut Batch<'_>) {
        let (id, durability) = round_id;
        let Some(mut round) = self.watches.unconfirmed.rounds.remove(&round_id) else {
            return;
        };
        for held in std::mem::take(&mut round.pages) {
            let ticket = held.ticket;
            let bytes = held.page.bytes;
            let vnodes = &self.replication.vnodes;
            let result = match vnodes
                .get(&id)
                .map(|vnode| round.count(&held, vnode, durability))
            {
                None => Err(vnodes.refusal(id)),
                Some((holding, required)) if holding >= required => Ok(PollAnswer::Page(held.page)),
                Some((holding, required)) if held.until <= batch.now.time => {
                    Ok(PollAnswer::Unconfirmed { holding, required })
                }
                Some(_) => {
                    round.pages.push(held);
                    continue;
                }
            };
            debug_assert!(
                bytes <= self.watches.unconfirmed.bytes,
                "every waiting page is accounted for"
            );
            self.watches.unconfirmed.bytes -= bytes;
            self.answer(ticket, result, batch);
        }
        let unconfirmed = &mut self.watches.unconfirmed;
        if let Some(vnode) = self
            .replication
            .vnodes
            .get(&id)
            .filter(|_| !round.pages.is_empty())
        {
            round.ask(vnode, durability, self.replication.peers, batch);
            unconfirmed
                .next_look
                .get_or_insert_with(|| batch.now.time.after(LOOK_EVERY));
        }
        if !round.pages.is_empty() || round.owners.values().any(|owner| owner.asked.is_some()) {
            unconfirmed.rounds.insert(round_id, round);
        }
    }
}

fn durability_of(poll: &Poll) -> Durability {
    mutant!(WatchShowsUnsynced => return Durability::Wal);
    poll.durability
}

/// Returns true if this node's own copy of the `shown` events counts. The batch that sends a page
/// raises the barrier for anything short of a sync.
fn holds_here(vnode: &Vnode, shown: &DotSet, durability: Durability) -> bool {
    durability < Durability::Synced || vnode.owners().durable().dots().covers(shown)
}

fn neighbours(vnode: &Vnode) -> impl Iterator<Item = (NodeId, &PeerView)> {
    vnode.peers().filter(|(_, view)| !view.is_distant)
}

/// The memory limit for waiting pages. At the limit, further polls stay queued and unread.
const MAX_BYTES: usize = 32 << 20;
/// The pause before an owner that has refused is asked again. A longer pause holds pages back from
/// their watchers; a much shorter one floods an owner that is still pulling.
const LOOK_EVERY: Duration = Duration::from_millis(50);
