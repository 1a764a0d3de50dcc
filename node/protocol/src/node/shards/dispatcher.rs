//! Routes each input to the vnode manager of its shard, and merges the shards' answers.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::messages::{Fingerprint, PeerReply, PeerRequest};
use crate::node::batch::{Input, Output};
use crate::node::shards::{part_of, shard_of};
use ring::change::Phase;
use ring::{NodeId, VnodeId};
use wire::CandidatePage;

/// Presents the vnode managers of all shards as a single manager. With a single shard, inputs and
/// outputs pass through unchanged.
#[derive(Debug)]
pub struct Dispatcher {
    shards: usize,
    /// The comparisons that several shards answer, by the peer's call.
    comparisons: BTreeMap<u64, Comparison>,
    /// The finds by ticket, each with the number of its shards, and the pages that have arrived.
    finds: BTreeMap<u64, (usize, Vec<CandidatePage>)>,
    /// The vnodes in which each peer lags behind each shard.
    behind: BTreeMap<(NodeId, usize), BTreeSet<VnodeId>>,
    /// The phase whose work each shard has done.
    done: BTreeMap<usize, Phase>,
}

/// A comparison of clocks that several shards answer.
#[derive(Debug)]
struct Comparison {
    /// How many shards have not answered.
    missing: usize,
    answer: Option<PeerReply>,
}

impl Dispatcher {
    /// Creates a dispatcher for `shards` shards. Zero is treated as 1.
    pub fn new(shards: usize) -> Self {
        Self {
            shards: shards.max(1),
            comparisons: BTreeMap::new(),
            finds: BTreeMap::new(),
            behind: BTreeMap::new(),
            done: BTreeMap::new(),
        }
    }

    /// Calls `submit` with the input, or its parts, and the number of the shard for each.
    pub fn dispatch(&mut self, input: Input, mut submit: impl FnMut(usize, Input)) {
        if self.shards == 1 {
            return submit(0, input);
        }
        let of = |vnode: VnodeId| shard_of(vnode, self.shards);
        match input {
            Input::Request {
                from,
                call,
                request: PeerRequest::Compare(prints),
                until,
            } => {
                let parts = self.divide(prints);
                if parts.len() > 1 {
                    let missing = parts.len();
                    let answer = None;
                    self.comparisons
                        .insert(call, Comparison { missing, answer });
                }
                for (shard, prints) in parts {
                    let request = PeerRequest::Compare(prints);
                    let part = Input::Request {
                        from,
                        call,
                        request,
                        until,
                    };
                    submit(shard, part);
                }
            }
            Input::Reply { from, tag, reply } => {
                let shards = u64::try_from(self.shards).unwrap_or(1);
                let shard = usize::try_from(tag % shards).unwrap_or(0);
                let tag = tag / shards;
                submit(shard, Input::Reply { from, tag, reply });
            }
            Input::Scrub
            | Input::Served(_)
            | Input::Knocked(..)
            | Input::Tick
            | Input::Dropped(_)
            | Input::DiskWasLost
            | Input::AcknowledgeLoss
            | Input::MemberAbsence(_)
            | Input::Policies(_)
            | Input::StrongScope(_)
            | Input::InterruptPolls
            | Input::EvictPoll(_)
            | Input::Topology { .. } => self.submit_to_all(&input, submit),
            Input::TransferLimit(limit) => {
                let part = Input::TransferLimit(part_of(limit, self.shards));
                self.submit_to_all(&part, submit);
            }
            Input::Find {
                ticket, ref search, ..
            } => {
                let shard = search.sole_vnode().map(of);
                self.finds
                    .insert(ticket, (shard.map_or(self.shards, |_| 1), Vec::new()));
                match shard {
                    Some(shard) => submit(shard, input),
                    None => self.submit_to_all(&input, submit),
                }
            }
            Input::Phase(_) => {
                self.done.clear();
                self.submit_to_all(&input, submit);
            }
            Input::Write { vnode, .. }
            | Input::Hold { vnode, .. }
            | Input::Repair { vnode, .. }
            | Input::Unreadable(vnode) => submit(of(vnode), input),
            Input::Strong { ref command, .. } => submit(of(command.vnode), input),
            Input::Poll { ref poll, .. } => submit(of(poll.vnode), input),
            Input::Read { ref read, .. } => submit(of(read.vnode), input),
            Input::Request { ref request, .. } => submit(vnode_of(request).map_or(0, of), input),
        }
    }

    /// Takes a shard's output and returns the node's output, or `None` while other shards have yet
    /// to answer.
    pub fn collect(&mut self, shard: usize, mut output: Output) -> Option<Output> {
        if self.shards == 1 {
            return Some(output);
        }
        debug_assert!(shard < self.shards, "the shard exists");
        match output {
            Output::Answer { to, call, reply } => {
                let reply = self.collect_answer(call, reply)?;
                Some(Output::Answer { to, call, reply })
            }
            Output::Call { ref mut tag, .. } => {
                // Encode the shard in the tag, so that `dispatch` can route the reply back.
                let number = |count: usize| u64::try_from(count).unwrap_or(0);
                *tag = *tag * number(self.shards) + number(shard);
                Some(output)
            }
            Output::Found {
                ticket,
                result: Err(_),
            } => {
                // The server passes on the first refusal, and ignores later refusals.
                self.finds.remove(&ticket);
                Some(output)
            }
            Output::Found {
                ticket,
                result: Ok(mut page),
            } => {
                let (shards, others) = self.finds.get_mut(&ticket)?;
                if others.len() + 1 < *shards {
                    others.push(page);
                    return None;
                }
                let (_, others) = self.finds.remove(&ticket)?;
                others.into_iter().for_each(|other| page.unite(other));
                Some(Output::Found {
                    ticket,
                    result: Ok(page),
                })
            }
            Output::Behind { peer, vnodes } => {
                self.behind.insert((peer, shard), vnodes);
                let of_peer = self.behind.range((peer, 0)..=(peer, usize::MAX));
                let vnodes = of_peer.flat_map(|(_, vnodes)| vnodes).copied().collect();
                Some(Output::Behind { peer, vnodes })
            }
            Output::PhaseDone(phase) => {
                self.done.insert(shard, phase);
                let done = self.done.values().filter(|done| **done == phase);
                (done.count() == self.shards).then_some(Output::PhaseDone(phase))
            }
            Output::Written { .. }
            | Output::Synced { .. }
            | Output::RowsRead { .. }
            | Output::Unheard { .. }
            | Output::Held { .. }
            | Output::Decided { .. }
            | Output::Polled { .. }
            | Output::DiskSpace { .. }
            | Output::Archives { .. } => Some(output),
        }
    }

    fn submit_to_all(&self, input: &Input, mut submit: impl FnMut(usize, Input)) {
        (0..self.shards).for_each(|shard| submit(shard, input.clone()));
    }

    /// Divides the fingerprints of vnodes among the shards. There is at least one part, since the
    /// peer waits for an answer.
    fn divide(&self, prints: Vec<Fingerprint>) -> BTreeMap<usize, Vec<Fingerprint>> {
        let mut parts: BTreeMap<usize, Vec<Fingerprint>> = BTreeMap::new();
        for print in prints {
            let shard = shard_of(print.vnode, self.shards);
            parts.entry(shard).or_default().push(print);
        }
        if parts.is_empty() {
            parts.insert(0, Vec::new());
        }
        parts
    }

    /// Returns the merged reply to a peer's call once all shards involved have answered. If any
    /// shard refuses, the node refuses, and the peer repeats the comparison.
    fn collect_answer(&mut self, call: u64, reply: PeerReply) -> Option<PeerReply> {
        let Some(comparison) = self.comparisons.get_mut(&call) else {
            return Some(reply);
        };
        debug_assert!(comparison.missing > 0, "a finished comparison is removed");
        comparison.missing -= 1;
        let answer = match (comparison.answer.take(), reply) {
            (Some(PeerReply::Differences(mut all)), PeerReply::Differences(more)) => {
                all.add(more);
                PeerReply::Differences(all)
            }
            (Some(PeerReply::Differences(_)) | None, reply) => reply,
            (Some(refused), _) => refused,
        };
        if comparison.missing > 0 {
            comparison.answer = Some(answer);
            return None;
        }
        self.comparisons.remove(&call);
        Some(answer)
    }
}

/// Returns the vnode that a request is about. A comparison is about several.
fn vnode_of(request: &PeerRequest) -> Option<VnodeId> {
    Some(match request {
        PeerRequest::Replicate(replicate) => replicate.vnode,
        PeerRequest::Relay(relay) => relay.replicate.vnode,
        PeerRequest::Again(again) => again.vnode,
        PeerRequest::Keep(kept) => kept.vnode(),
        PeerRequest::Rights(request) => request.vnode,
        PeerRequest::Consent(request) => request.vnode,
        PeerRequest::Absorb(absorb) => absorb.vnode,
        PeerRequest::Read(read) => read.vnode,
        PeerRequest::Repair { vnode, .. }
        | PeerRequest::Survey(vnode)
        | PeerRequest::Intent(vnode, _)
        | PeerRequest::Strong(vnode, _) => *vnode,
        PeerRequest::Pull(pull) => pull.vnode,
        PeerRequest::PullKey(pull) => pull.vnode,
        PeerRequest::SyncRun(sync, _) => sync.vnode,
        PeerRequest::Examine(examine) => examine.vnode,
        PeerRequest::Journal(copy) => copy.vnode,
        PeerRequest::Compare(_) | PeerRequest::CompareKeys(_) => return None,
    })
}
