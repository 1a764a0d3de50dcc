//! Asks other owners for rights of a bounded counter.
//!
//! ```text
//!   this node                another owner
//!   Rights(lacking) ------>  gives by its own row, which is replicated like any write
//!                   <------  Acked
//!   PullKey         ------>  brings that row for certain, if it has not come yet
//! ```
//!
//! The owner with the most rights is asked first, then as many more owners as needed. Owners in
//! other regions come last. If an owner does not reply promptly, the next owner is asked too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::keys::KeyPrefix;
use crate::base::messages::{GiftRequest, PeerReply, PeerRequest};
use crate::base::storage::SourceError;
use crate::node::batch::Batch;
use crate::node::replication::Purpose;
use crate::node::rights_queue::RightsHandler;
use crate::node::rights_queue::release::Release;
use crate::vnode::core::{Command, Rejected};
use crate::vnode::counters::rights::{Holder, Shortage};
use common::time::Time;
use ring::{NodeId, VnodeId};

/// A bounded counter of a vnode.
pub(super) type Counter = (VnodeId, KeyPrefix);

/// The peer and the start time of each call in flight, by tag.
pub(super) type Calls = BTreeMap<u64, (NodeId, Time)>;

/// The searches for rights that are under way.
#[derive(Debug, Default)]
pub(super) struct Searches {
    by_counter: BTreeMap<Counter, Search>,
    /// Owners that left a call about rights unanswered. A successful comparison removes the entry.
    pub(super) unresponsive: BTreeSet<NodeId>,
}

/// The progress of obtaining rights for one counter.
#[derive(Debug, Default)]
pub(super) struct Search {
    calls: Calls,
    /// Each owner's total gifts to this node when last asked. An owner whose total has not changed
    /// since then has nothing to spare.
    given: BTreeMap<NodeId, u64>,
    pub(super) release: Release,
}

/// The next step of a search.
#[derive(Debug, Default, PartialEq, Eq)]
struct Asks {
    /// The owners to ask now, each with the amount to request.
    ask: Vec<(Holder, u64)>,
    /// The total rights of the owners that are asked now or were asked recently.
    expected: u64,
    /// When to look at the search again.
    retry_at: Option<Time>,
    unresponsive: Vec<NodeId>,
}

/// The result of searching for rights on behalf of a spend.
#[derive(Debug)]
pub(super) struct Searched {
    pub(super) counter: Counter,
    /// When to try the spend again; `None` if nothing is under way.
    pub(super) retry_at: Option<Time>,
    /// The answer to the client if no rights come.
    pub(super) refusal: Rejected,
}

impl Searches {
    /// Returns true if a search is under way in this vnode.
    pub(super) fn are_in(&self, id: VnodeId) -> bool {
        self.by_counter.keys().any(|(of, _)| *of == id)
    }

    /// Ends the searches for all counters except `counters`.
    pub(super) fn retain(&mut self, counters: &BTreeSet<&Counter>) {
        self.by_counter
            .retain(|counter, _| counters.contains(counter));
    }

    pub(super) fn clear(&mut self) {
        self.by_counter.clear();
    }

    pub(super) fn releases(&self) -> impl Iterator<Item = (&Counter, &Release)> {
        let searches = self.by_counter.iter();
        searches.map(|(counter, search)| (counter, &search.release))
    }

    /// Ends the call `tag`. Returns the vnode of its search; `None` if no search made the call.
    pub(super) fn end_call(&mut self, tag: u64, is_acked: bool) -> Option<VnodeId> {
        let mut searches = self.by_counter.iter_mut();
        searches.find_map(|((id, _), search)| {
            let is_ended = search.calls.remove(&tag).is_some();
            (is_ended || search.release.end_call(tag, is_acked)).then_some(*id)
        })
    }
}

impl Search {
    /// Chooses owners, in the order of `shortage.holders`, until their rights cover the shortage.
    fn plan(&self, now: Time, shortage: &Shortage, is_responsive: impl Fn(NodeId) -> bool) -> Asks {
        let mut plan = Asks::default();
        for &holder in &shortage.holders {
            let mut calls = self.calls.values();
            let called = calls.find(|(node, _)| *node == holder.node);
            let retry_at = match called.map(|&(_, at)| at) {
                Some(at) if now < at.after(NEXT_OWNER_AFTER) => at.after(NEXT_OWNER_AFTER),
                Some(at) if now < at.after(UNRESPONSIVE_AFTER) => {
                    // Keep waiting for this slow owner, but stop counting on its rights.
                    plan.retry_before(at.after(UNRESPONSIVE_AFTER));
                    continue;
                }
                Some(_) => {
                    plan.unresponsive.push(holder.node);
                    continue;
                }
                None => {
                    let lacking = shortage.lacking.saturating_sub(plan.expected);
                    let has_nothing = self.given.get(&holder.node) == Some(&holder.given);
                    if lacking == 0 || has_nothing || !is_responsive(holder.node) {
                        continue;
                    }
                    plan.ask.push((holder, lacking));
                    now.after(NEXT_OWNER_AFTER)
                }
            };
            plan.expected = plan.expected.saturating_add(holder.rights);
            plan.retry_before(retry_at);
        }
        plan
    }
}

impl Asks {
    fn retry_before(&mut self, time: Time) {
        self.retry_at = self.retry_at.into_iter().chain([time]).min();
    }
}

impl RightsHandler<'_> {
    /// Searches for rights for a refused spend. `None` if the counter as a whole has too few.
    pub(super) fn search_rights(
        &mut self,
        id: VnodeId,
        command: &Command,
        refusal: Rejected,
        batch: &mut Batch<'_>,
    ) -> Result<Option<Searched>, SourceError> {
        let are_enough =
            matches!(refusal, Rejected::Insufficient { asked, value, .. } if value >= asked);
        let Some(vnode) = self.vnodes.get_mut(&id).filter(|_| are_enough) else {
            return Ok(None);
        };
        let shortage = vnode.state().rights(&batch.stage).shortage(command);
        if let Ok(Some(shortage)) = &shortage {
            vnode.note_uneven(&shortage.counter);
        }
        let Ok(Some(mut shortage)) = self.vnodes.checked(id, shortage)? else {
            return Ok(None);
        };
        let topology = &self.vnodes.topology;
        shortage
            .holders
            .sort_by_key(|holder| topology.is_distant(holder.node));
        let counter = (id, shortage.counter.clone());
        let retry_at = self.with_search(&counter, |handler, search| {
            let plan = handler.ask_owners(&counter, &shortage, search, batch);
            if plan.expected >= shortage.lacking {
                return plan.retry_at;
            }
            // Gifts will not cover the shortage, so also release this node's withheld rights.
            let released_at = handler.release_added(&counter, &mut search.release, batch);
            plan.retry_at.into_iter().chain(released_at).min()
        });
        Ok(Some(Searched {
            counter,
            retry_at,
            refusal: self.refusal(id, refusal, &shortage.holders),
        }))
    }

    /// Releases withheld rights to satisfy another owner's request. Returns when to retry the
    /// request; `None` if there are enough rights already, or no more are available.
    pub(super) fn release_for_owner(
        &mut self,
        request: &GiftRequest,
        batch: &mut Batch<'_>,
    ) -> Result<Option<Time>, SourceError> {
        let Some(vnode) = self.vnodes.get_mut(&request.vnode) else {
            return Ok(None);
        };
        vnode.note_uneven(&request.prefix);
        let spendable = vnode
            .state()
            .rights(&batch.stage)
            .spendable(&request.prefix);
        let spendable = self.vnodes.checked(request.vnode, spendable)?;
        if spendable.is_ok_and(|spendable| spendable < request.lacking) {
            let counter = (request.vnode, request.prefix.clone());
            return Ok(self.with_search(&counter, |handler, search| {
                handler.release_added(&counter, &mut search.release, batch)
            }));
        }
        Ok(None)
    }

    /// Runs `work` on the counter's search, creating the search if necessary.
    fn with_search<T>(
        &mut self,
        counter: &Counter,
        work: impl FnOnce(&mut Self, &mut Search) -> T,
    ) -> T {
        let searches = &mut self.queue.searches.by_counter;
        let mut search = searches.remove(counter).unwrap_or_default();
        let done = work(self, &mut search);
        let searches = &mut self.queue.searches.by_counter;
        debug_assert!(!searches.contains_key(counter), "a counter has one search");
        searches.insert(counter.clone(), search);
        done
    }

    fn ask_owners(
        &mut self,
        (id, prefix): &Counter,
        shortage: &Shortage,
        search: &mut Search,
        batch: &mut Batch<'_>,
    ) -> Asks {
        let now = batch.now.time;
        let plan = search.plan(now, shortage, |owner| {
            self.queue.is_responsive(owner, self.peers)
        });
        let unresponsive = &mut self.queue.searches.unresponsive;
        unresponsive.extend(&plan.unresponsive);
        for &(holder, lacking) in &plan.ask {
            debug_assert!(lacking > 0, "owners are asked only for missing rights");
            let request = GiftRequest {
                vnode: *id,
                prefix: prefix.clone(),
                lacking,
            };
            let purpose = Purpose::Rights(*id, prefix.clone());
            let tag = self
                .peers
                .call(holder.node, purpose, PeerRequest::Rights(request), batch);
            search.calls.insert(tag, (holder.node, now));
            search.given.insert(holder.node, holder.given);
        }
        plan
    }

    /// Handles the end of a request for rights. The giving owner replicates its row without
    /// retries, so this node also pulls the key.
    pub(crate) fn handle_rights_reply(
        &mut self,
        from: NodeId,
        id: VnodeId,
        prefix: &KeyPrefix,
        reply: Option<&PeerReply>,
        batch: &mut Batch<'_>,
    ) {
        let counter = (id, prefix.clone());
        let searches = &self.queue.searches.by_counter;
        if reply != Some(&PeerReply::Acked) || !searches.contains_key(&counter) {
            return;
        }
        let pull = self.replication().repair(from, id, prefix.clone(), batch);
        let searches = &mut self.queue.searches.by_counter;
        if let Some((tag, search)) = pull.zip(searches.get_mut(&counter)) {
            search.calls.insert(tag, (from, batch.now.time));
        }
    }

    /// Turns `refusal` into `OutOfReach` if an owner is unresponsive, reporting how many rights the
    /// unresponsive owners hold.
    fn refusal(&self, id: VnodeId, refusal: Rejected, holders: &[Holder]) -> Rejected {
        let owners = self.vnodes.other_owners(id);
        let away = owners
            .into_iter()
            .find(|&owner| !self.queue.is_responsive(owner, self.peers));
        let (Rejected::Insufficient { asked, value, .. }, Some(waits_for)) = (refusal, away) else {
            return refusal;
        };
        let away = holders.iter();
        let away = away.filter(|holder| !self.queue.is_responsive(holder.node, self.peers));
        Rejected::OutOfReach {
            asked,
            value,
            away: away.fold(0, |sum, holder| sum.saturating_add(holder.rights)),
            waits_for,
        }
    }
}

/// After this long without an answer the next owner is asked, too.
const NEXT_OWNER_AFTER: Duration = Duration::from_millis(50);
/// An owner that takes longer to reply counts as unreachable until it answers a comparison.
const UNRESPONSIVE_AFTER: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{NEXT_OWNER_AFTER, Search, UNRESPONSIVE_AFTER};
    use crate::base::keys::KeyPrefix;
    use crate::vnode::counters::rights::{Holder, Shortage};
    use common::time::Time;
    use ring::{BucketId, NodeId, Token};

    fn shortage(lacking: u64, rights: &[u64]) -> Shortage {
        let holders = (1..).zip(rights).map(|(node, &rights)| Holder {
            node: NodeId(node),
            rights,
            given: 0,
        });
        Shortage {
            counter: KeyPrefix::new(3, Token(7), BucketId(9), b"k", b""),
            lacking,
            holders: holders.collect(),
        }
    }

    /// Returns which nodes are asked at a time after the start, and for how much.
    fn asked(search: &Search, after: Duration, shortage: &Shortage) -> Vec<(u64, u64)> {
        let plan = search.plan(Time::at(after), shortage, |node| node != NodeId(9));
        let asked = plan.ask.iter();
        asked
            .map(|(holder, lacking)| (holder.node.0, *lacking))
            .collect()
    }

    #[test]
    fn owners_are_asked_until_their_rights_cover_the_shortage() {
        let search = Search::default();
        let start = Duration::ZERO;
        assert_eq!(asked(&search, start, &shortage(5, &[7, 3])), [(1, 5)]);
        assert_eq!(
            asked(&search, start, &shortage(9, &[7, 3, 1])),
            [(1, 9), (2, 2)]
        );
    }

    #[test]
    fn another_owner_is_asked_when_the_first_does_not_answer_at_once() {
        let shortage = shortage(5, &[7, 6]);
        let mut search = Search::default();
        search.calls.insert(0, (NodeId(1), Time::default()));
        let before = NEXT_OWNER_AFTER / 2;
        assert_eq!(asked(&search, before, &shortage), []);
        assert_eq!(asked(&search, NEXT_OWNER_AFTER, &shortage), [(2, 5)]);
        let late = Time::at(UNRESPONSIVE_AFTER);
        let plan = search.plan(late, &shortage, |_| true);
        assert_eq!(plan.unresponsive, [NodeId(1)]);
    }

    #[test]
    fn an_owner_that_gave_nothing_since_it_was_asked_has_nothing_to_spare() {
        let mut search = Search::default();
        search.given.insert(NodeId(1), 0);
        assert_eq!(
            asked(&search, Duration::ZERO, &shortage(5, &[7, 6])),
            [(2, 5)]
        );
    }
}
