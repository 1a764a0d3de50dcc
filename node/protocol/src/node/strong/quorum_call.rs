//! A partition's owners, and the tracking of a request sent to every owner.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

use super::{PATIENCE, PATIENCE_ACROSS_REGIONS};
use crate::base::messages::Standing;
use crate::mutants::mutant;
use common::quorum::{LiveOwners, Quorum};
use common::time::Time;
use ring::{NodeId, Ring, VnodeId};

/// This node's view of a partition's owners.
#[derive(Debug)]
pub(super) struct View {
    pub(super) here: NodeId,
    owners: LiveOwners,
    /// A hash of the owners in each live layout, and of which are removed. Owners answer each other
    /// only if their digests match: a node that missed a change would count a false quorum.
    pub(super) digest: u64,
    /// The other owners that are not removed.
    pub(super) others: Vec<NodeId>,
    /// The owners in the oldest live layout.
    pub(super) oldest: Vec<NodeId>,
    /// How long a proposer may be silent before another owner takes over.
    pub(super) patience: Duration,
}

/// A question to the other owners, and their answers.
#[derive(Debug)]
pub(super) struct QuorumCall<T> {
    pub(super) view: Arc<View>,
    peers: Vec<(NodeId, Asked<T>)>,
}

/// A request for every other owner's clocks, greatest claim and voting status.
pub(super) type SurveyCall = QuorumCall<Box<Standing>>;

#[derive(Debug)]
enum Asked<T> {
    /// The owner is to be asked at this time.
    Due(Time),
    /// The call with this tag is under way.
    Waiting(u64),
    Answered(T),
}

impl View {
    pub(super) fn of(ring: &Ring, id: VnodeId, here: NodeId) -> Option<Self> {
        let owners = LiveOwners::of(ring, id)?;
        let lists: Vec<_> = ring.live_owners(id.n, id.partition).collect();
        let sets = lists.iter().map(|(_, list)| list.iter().collect());
        let mut bytes = Vec::new();
        for set in sets.collect::<BTreeSet<BTreeSet<NodeId>>>() {
            bytes.extend((set.len() as u64).to_be_bytes());
            for node in set {
                bytes.extend(node.0.to_be_bytes());
                bytes.push(ring.is_removed(node).into());
            }
        }
        let mut others = owners.all();
        others.retain(|&node| node != here && !ring.is_removed(node));
        Some(Self {
            here,
            digest: xxh3_64(&bytes),
            others,
            patience: if ring.has_regions() {
                PATIENCE_ACROSS_REGIONS
            } else {
                PATIENCE
            },
            oldest: lists
                .iter()
                .min_by_key(|(layout, _)| *layout)?
                .1
                .iter()
                .collect(),
            owners,
        })
    }

    /// Returns true if another node's `digest` describes the same view.
    pub(super) fn is(&self, digest: u64) -> bool {
        mutant!(ViewsIgnored => return true);
        self.digest == digest
    }

    /// Returns true if reads are routed to this node. Only such owners may propose.
    pub(super) fn serves(&self) -> bool {
        self.owners.read().contains(self.here)
    }

    /// Returns a fraction of `whole` that differs for each owner, to stagger their timers.
    pub(super) fn share_of(&self, whole: Duration) -> Duration {
        let before = self.others.iter().filter(|&&node| node < self.here).count();
        let count = |owners: usize| u32::try_from(owners).unwrap_or(u32::MAX);
        whole / count(self.others.len() + 1) * count(before)
    }

    /// Returns true if this node is the owner that clients ask first.
    pub(super) fn is_first(&self) -> bool {
        self.owners.read().first() == self.here
    }

    /// Returns true if this node and the other owners that `counts` accepts form a majority in
    /// every live layout.
    pub(super) fn has_majority(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        let counts = |node| node == self.here || counts(node);
        let majority = self.owners.majority();
        mutant!(VotesOfOneLayout => {
            return self.owners.count(Quorum::Read(majority), counts) >= majority;
        });
        self.owners.count(Quorum::Write(majority), counts) >= majority
    }

    /// Returns true if a live layout still lists a removed owner.
    pub(super) fn lacks_an_owner(&self) -> bool {
        self.others.len() + 1 < self.owners.all().len()
    }
}

impl<T> QuorumCall<T> {
    pub(super) fn new(view: &Arc<View>) -> Self {
        let peers = view.others.iter();
        Self {
            view: Arc::clone(view),
            peers: peers
                .map(|&peer| (peer, Asked::Due(Time::default())))
                .collect(),
        }
    }

    /// Calls each owner that is due. `call` sends the request and returns its tag.
    pub(super) fn ask(&mut self, now: Time, mut call: impl FnMut(NodeId) -> u64) {
        for (peer, asked) in &mut self.peers {
            if matches!(asked, Asked::Due(at) if *at <= now) {
                *asked = Asked::Waiting(call(*peer));
            }
        }
    }

    /// Returns true if the call with this peer and tag belongs to this request and is in flight.
    pub(super) fn awaits(&self, (from, tag): (NodeId, u64)) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|(peer, asked)| {
            *peer == from && matches!(asked, Asked::Waiting(waiting) if *waiting == tag)
        })
    }

    /// Records a call's result. Without an `answer`, the owner is retried at the time `again`.
    pub(super) fn handle(&mut self, call: (NodeId, u64), answer: Option<T>, again: Time) {
        if self.awaits(call)
            && let Some((_, asked)) = self.peers.iter_mut().find(|(peer, _)| *peer == call.0)
        {
            *asked = answer.map_or(Asked::Due(again), Asked::Answered);
        }
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = (NodeId, &T)> {
        self.peers.iter().filter_map(|(peer, asked)| match asked {
            Asked::Answered(answer) => Some((*peer, answer)),
            Asked::Due(_) | Asked::Waiting(_) => None,
        })
    }

    pub(super) fn has_all(&self) -> bool {
        self.answers().count() == self.peers.len()
    }

    /// Returns true if this node and the owners that have answered form a majority in every live
    /// layout.
    pub(super) fn has_quorum(&self) -> bool {
        let has_answered = |node| self.answers().any(|(peer, _)| peer == node);
        self.view.has_majority(has_answered)
    }

    /// Returns when to ask the next owner again.
    pub(super) fn next_due(&self) -> Time {
        let times = self.peers.iter().filter_map(|(_, asked)| match asked {
            Asked::Due(at) => Some(*at),
            Asked::Waiting(_) | Asked::Answered(_) => None,
        });
        times.min().unwrap_or(Time::NEVER)
    }
}
