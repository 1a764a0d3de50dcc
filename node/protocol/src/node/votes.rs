//! What strong keys and intents share: a view of a partition's owners, and the tracking of a
//! request that is sent to every owner.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

use crate::base::messages::Refusal;
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use common::quorum::majority;
use common::time::Time;
use ring::{NodeId, PreferenceList, Ring, VnodeId};

/// This node's view of a partition's owners.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) here: NodeId,
    /// The owners that reads ask, in order.
    read: Vec<NodeId>,
    /// The owners in each live layout, with whether that layout is newer than the one of reads.
    lists: Vec<(bool, Vec<NodeId>)>,
    /// A hash of the owners in each live layout, and of which are removed. Owners answer each other
    /// only if their digests match: a node that missed a change would count a false quorum.
    pub(crate) digest: u64,
    /// The other owners that are not removed.
    pub(crate) others: Vec<NodeId>,
    /// The owners in the oldest live layout.
    pub(crate) oldest: Vec<NodeId>,
    /// The owners in the newest live layout.
    newest: Vec<NodeId>,
    /// A live layout still lists a removed owner.
    pub(crate) lacks_an_owner: bool,
    pub(crate) has_regions: bool,
}

/// A question to the other owners, and their answers.
#[derive(Debug)]
pub(crate) struct QuorumCall<T> {
    pub(crate) view: Arc<View>,
    peers: Vec<(NodeId, Asked<T>)>,
}

#[derive(Debug)]
enum Asked<T> {
    /// The owner is to be asked at this time.
    Due(Time),
    /// The call with this tag is under way.
    Waiting(u64),
    Answered(T),
}

/// Why an owner cannot continue.
#[derive(Debug)]
pub(crate) enum Halt {
    /// The vnode is out of use, or has refused the operation.
    Refused(Refusal),
    /// The batch fails.
    Failed(SourceError),
}

pub(crate) fn flatten<T>(result: Result<Result<T, Refusal>, SourceError>) -> Result<T, Halt> {
    result.map_err(Halt::Failed)?.map_err(Halt::Refused)
}

impl View {
    /// Returns the view of the owners in all regions together.
    pub(crate) fn of(ring: &Ring, id: VnodeId, here: NodeId) -> Option<Self> {
        Self::among(ring, id, here, |_| true)
    }

    /// Returns the view of the owners in the region of `here`.
    pub(crate) fn in_region(ring: &Ring, id: VnodeId, here: NodeId) -> Option<Self> {
        let distant = ring.distant_from(here);
        Self::among(ring, id, here, |node| !distant.contains(&node))
    }

    fn among(
        ring: &Ring,
        id: VnodeId,
        here: NodeId,
        counts: impl Fn(NodeId) -> bool,
    ) -> Option<Self> {
        let counted = |list: PreferenceList| Vec::from_iter(list.iter().filter(|&it| counts(it)));
        let read = counted(ring.owners(id.n, id.partition)?);
        let lists = ring.live_owners(id.n, id.partition);
        let lists = lists.map(|(layout, list)| (layout, counted(list)));
        // A region that joins or leaves has no owners in some layouts.
        let lists = Vec::from_iter(lists.filter(|(_, list)| !list.is_empty()));
        let sets = lists.iter().map(|(_, list)| list.iter().copied().collect());
        let mut bytes = Vec::new();
        for set in sets.collect::<BTreeSet<BTreeSet<NodeId>>>() {
            bytes.extend((set.len() as u64).to_be_bytes());
            for node in set {
                bytes.extend(node.0.to_be_bytes());
                bytes.push(ring.is_removed(node).into());
            }
        }
        let mut others = Vec::new();
        for &owner in read.iter().chain(lists.iter().flat_map(|(_, list)| list)) {
            if owner != here && !others.contains(&owner) {
                others.push(owner);
            }
        }
        let lacks_an_owner = others.iter().any(|&owner| ring.is_removed(owner));
        others.retain(|&owner| !ring.is_removed(owner));
        let read_layout = ring.layout().id().max(ring.oldest());
        Some(Self {
            here,
            digest: xxh3_64(&bytes),
            others,
            lacks_an_owner,
            has_regions: ring.has_regions(),
            oldest: lists.iter().min_by_key(|(layout, _)| *layout)?.1.clone(),
            newest: lists.iter().max_by_key(|(layout, _)| *layout)?.1.clone(),
            lists: (lists.into_iter())
                .map(|(layout, list)| (layout > read_layout, list))
                .collect(),
            read,
        })
    }

    /// Returns true if another node's `digest` describes the same view.
    pub(crate) fn is(&self, digest: u64) -> bool {
        mutant!(ViewsIgnored => return true);
        self.digest == digest
    }

    /// Returns true if reads are routed to this node. Only such owners may propose.
    pub(crate) fn serves(&self) -> bool {
        self.read.contains(&self.here)
    }

    /// Returns true if a node is an owner only in a change that was superseded before any read was
    /// routed by it, as after a join that is taken back.
    pub(crate) fn is_passing(&self, node: NodeId) -> bool {
        let mut read_by = self.lists.iter().filter(|(is_newer, _)| !is_newer);
        !self.newest.contains(&node) && !read_by.any(|(_, list)| list.contains(&node))
    }

    /// Returns a fraction of `whole` that differs for each owner, to stagger their timers.
    pub(crate) fn share_of(&self, whole: Duration) -> Duration {
        let before = self.others.iter().filter(|&&node| node < self.here).count();
        let count = |owners: usize| u32::try_from(owners).unwrap_or(u32::MAX);
        whole / count(self.others.len() + 1) * count(before)
    }

    /// Returns true if this node is the owner that clients ask first.
    pub(crate) fn is_first(&self) -> bool {
        self.read.first() == Some(&self.here)
    }

    /// Returns true if this node and the other owners that `counts` accepts form a majority in
    /// every live layout.
    pub(crate) fn has_majority(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        mutant!(VotesOfOneLayout => return self.is_majority(&self.read, &counts));
        (self.lists.iter()).all(|(_, list)| self.is_majority(list, &counts))
    }

    fn is_majority(&self, list: &[NodeId], counts: impl Fn(NodeId) -> bool) -> bool {
        let counted = list.iter().filter(|&&it| it == self.here || counts(it));
        counted.count() >= majority(list.len())
    }
}

impl<T> QuorumCall<T> {
    pub(crate) fn new(view: &Arc<View>) -> Self {
        let peers = view.others.iter();
        Self {
            view: Arc::clone(view),
            peers: peers
                .map(|&peer| (peer, Asked::Due(Time::default())))
                .collect(),
        }
    }

    /// Calls each owner that is due. `call` sends the request and returns its tag.
    pub(crate) fn ask(&mut self, now: Time, mut call: impl FnMut(NodeId) -> u64) {
        for (peer, asked) in &mut self.peers {
            if matches!(asked, Asked::Due(at) if *at <= now) {
                *asked = Asked::Waiting(call(*peer));
            }
        }
    }

    /// Returns true if the call with this peer and tag belongs to this request and is in flight.
    pub(crate) fn awaits(&self, (from, tag): (NodeId, u64)) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|(peer, asked)| {
            *peer == from && matches!(asked, Asked::Waiting(waiting) if *waiting == tag)
        })
    }

    /// Records a call's result. Without an `answer`, the owner is retried at the time `again`.
    pub(crate) fn handle(&mut self, call: (NodeId, u64), answer: Option<T>, again: Time) {
        if self.awaits(call)
            && let Some((_, asked)) = self.peers.iter_mut().find(|(peer, _)| *peer == call.0)
        {
            *asked = answer.map_or(Asked::Due(again), Asked::Answered);
        }
    }

    pub(crate) fn answers(&self) -> impl Iterator<Item = (NodeId, &T)> {
        self.peers.iter().filter_map(|(peer, asked)| match asked {
            Asked::Answered(answer) => Some((*peer, answer)),
            Asked::Due(_) | Asked::Waiting(_) => None,
        })
    }

    pub(crate) fn has_all(&self) -> bool {
        self.answers().count() == self.peers.len()
    }

    /// Returns true if this node and the owners that have answered form a majority in every live
    /// layout.
    pub(crate) fn has_quorum(&self) -> bool {
        let has_answered = |node| self.answers().any(|(peer, _)| peer == node);
        self.view.has_majority(has_answered)
    }

    /// Like [`Self::has_quorum`], where only some answers are votes. The others count in the
    /// layouts that reads have yet to move to, whose owners hear all votes before that.
    pub(crate) fn has_quorum_of(&self, is_vote: impl Fn(&T) -> bool) -> bool {
        let has_voted = |node| self.answers().any(|(peer, it)| peer == node && is_vote(it));
        mutant!(NewOwnerAwaited => return self.view.has_majority(has_voted));
        mutant!(NonVoterCountsInOldList => return self.has_quorum());
        let mut in_use = self.view.lists.iter().filter(|(is_new, _)| !is_new);
        self.has_quorum() && in_use.all(|(_, list)| self.view.is_majority(list, has_voted))
    }

    /// Returns true if a call to this owner is in flight.
    pub(crate) fn is_waiting_for(&self, owner: NodeId) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|(peer, asked)| *peer == owner && matches!(asked, Asked::Waiting(_)))
    }

    /// Sets when to ask the owners besides `first` that are neither asked nor have answered.
    pub(crate) fn ask_others_at(&mut self, first: NodeId, at: Time) {
        for (peer, asked) in &mut self.peers {
            if *peer != first && matches!(asked, Asked::Due(_)) {
                *asked = Asked::Due(at);
            }
        }
    }

    /// Returns when to ask the next owner again.
    pub(crate) fn next_due(&self) -> Time {
        let times = self.peers.iter().filter_map(|(_, asked)| match asked {
            Asked::Due(at) => Some(*at),
            Asked::Waiting(_) | Asked::Answered(_) => None,
        });
        times.min().unwrap_or(Time::NEVER)
    }
}
