//! The queue of the committer. Small and large inputs wait separately.
//!
//! A large pull, a page of a full sync or a range of a scrub can take as long as a thousand small
//! inputs. So a batch takes all small inputs, up to its limits, and at most one large input with
//! them. Replicas that catch up delay users by one large input per batch at most, and always make
//! progress. If no small input waits, a batch takes only large ones.
//!
//! Size alone decides, not the sender. Small requests of replicas wait with those of users: a write
//! may need a pull of a few dots, and a late comparison would make a busy replica look unreachable.

use std::collections::VecDeque;

use crate::commit::Queued;
use protocol::messages::{PeerReply, PeerRequest};
use protocol::replica::Input;
use wire::Durability;

/// Waiting inputs, small and large ones in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct Queue {
    small: VecDeque<Queued>,
    large: VecDeque<Queued>,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.small.is_empty() && self.large.is_empty()
    }

    /// Do only small writes wait, none of which needs a sync?
    pub(super) fn is_quick(&self) -> bool {
        self.large.is_empty() && self.small.iter().all(is_quick)
    }

    /// Takes the inputs of the next batch.
    pub(super) fn take(&mut self) -> Vec<Input> {
        let mut batch = Vec::with_capacity(self.small.len().min(MOST_INPUTS));
        fill(&mut batch, &mut self.small, MOST_INPUTS);
        let large = if batch.is_empty() {
            MOST_INPUTS
        } else {
            BESIDE_SMALL
        };
        fill(&mut batch, &mut self.large, large);
        batch
    }
}

/// Moves up to `most` inputs into a batch, and at most [`MOST_BYTES`].
fn fill(batch: &mut Vec<Input>, from: &mut VecDeque<Queued>, most: usize) {
    let mut bytes = 0;
    for _ in 0..most {
        let Some(queued) = from.pop_front() else {
            return;
        };
        bytes += queued.bytes;
        batch.push(queued.input);
        if bytes >= MOST_BYTES {
            return;
        }
    }
}

impl Extend<Queued> for Queue {
    fn extend<T: IntoIterator<Item = Queued>>(&mut self, inputs: T) {
        for queued in inputs {
            if is_large(&queued) {
                self.large.push_back(queued);
            } else {
                self.small.push_back(queued);
            }
        }
    }
}

fn is_quick(Queued { input, bytes }: &Queued) -> bool {
    let durability = match input {
        Input::Write { durability, .. } => *durability,
        Input::Request {
            request: PeerRequest::Replicate(replicate),
            ..
        } => replicate.durability,
        Input::Request {
            request: PeerRequest::Relay(relay),
            ..
        } => relay.replicate.durability,
        // Votes wait for the syncer, not for a barrier.
        Input::Strong { .. }
        | Input::Request {
            request: PeerRequest::Strong(..),
            ..
        }
        | Input::Reply {
            reply: Some(PeerReply::Strong(_) | PeerReply::Acked | PeerReply::Relayed(_)),
            ..
        } => Durability::Memory,
        Input::Poll { poll, .. } => return !poll.scans(),
        Input::Request {
            request: PeerRequest::Again(again),
            ..
        } => again.durability,
        _ => return false,
    };
    durability < Durability::Synced && *bytes <= FEW_BYTES
}

/// Whether an input can take long. Only requests of replicas can: the limits of operations keep
/// those of users small.
fn is_large(Queued { input, bytes }: &Queued) -> bool {
    match input {
        Input::Request { request, .. } => match request {
            PeerRequest::Sync(_)
            | PeerRequest::SyncRun(..)
            | PeerRequest::Examine(_)
            | PeerRequest::Journal(_) => true,
            PeerRequest::Pull(pull) => pull.want.len() > FEW_DOTS,
            PeerRequest::Absorb(_) => *bytes > FEW_BYTES,
            PeerRequest::Compare(_)
            | PeerRequest::Survey(_)
            | PeerRequest::PullKey(_)
            | PeerRequest::Repair { .. }
            | PeerRequest::Replicate(_)
            | PeerRequest::Relay(_)
            | PeerRequest::Again(_)
            | PeerRequest::Keep(_)
            | PeerRequest::Read(_)
            | PeerRequest::Grant(_)
            | PeerRequest::Strong(..) => false,
        },
        Input::Reply { .. } => *bytes > FEW_BYTES,
        Input::Write { .. }
        | Input::Read { .. }
        | Input::Hold { .. }
        | Input::Repair { .. }
        | Input::Scrub
        | Input::Unreadable(_)
        | Input::Served(_)
        | Input::Tick
        | Input::Phase(_)
        | Input::TransferLimit(_)
        | Input::Dropped(_)
        | Input::GateOpened(_)
        | Input::DiskWasLost
        | Input::Policies(_)
        | Input::Poll { .. }
        | Input::InterruptPolls
        | Input::EvictPoll(_)
        | Input::Strong { .. }
        | Input::StrongScope(_)
        | Input::Topology { .. } => false,
    }
}

/// Inputs of one size class in one batch. More would make the first of them wait too long.
const MOST_INPUTS: usize = 512;
/// Large inputs in a batch with small ones.
const BESIDE_SMALL: usize = 1;
/// Bytes of inputs of one size class in one batch, exceeded by the last one at most.
const MOST_BYTES: usize = 4 << 20;
/// A pull of this many dots is quick.
const FEW_DOTS: u64 = 64;
/// An input of this many bytes is quick to apply.
const FEW_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::{
        BESIDE_SMALL, FEW_BYTES, FEW_DOTS, Input, MOST_BYTES, MOST_INPUTS, PeerRequest, Queue,
        Queued, is_large,
    };
    use crdt::dots::DotSet;
    use crdt::{Actor, Clock, Dot};
    use protocol::messages::Pull;
    use protocol::time::Time;
    use ring::{NodeId, PartitionId, ReplicaCount, VnodeId};

    const VNODE: VnodeId = VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(0),
    };

    /// A session's write waits for it.
    fn small(ticket: u64) -> Queued {
        let input = Input::Hold {
            ticket,
            vnode: VNODE,
            dots: DotSet::default(),
            from: None,
            need: None,
        };
        Queued { input, bytes: 1 }
    }

    fn reply(tag: u64, bytes: usize) -> Queued {
        let input = Input::Reply {
            from: NodeId(1),
            tag,
            reply: None,
        };
        Queued { input, bytes }
    }

    fn large(tag: u64) -> Queued {
        reply(tag, FEW_BYTES + 1)
    }

    /// The tickets and the tags in a batch.
    fn parts(batch: &[Input]) -> (Vec<u64>, Vec<u64>) {
        let tickets = batch.iter().filter_map(|input| match input {
            Input::Hold { ticket, .. } => Some(*ticket),
            _ => None,
        });
        let tags = batch.iter().filter_map(|input| match input {
            Input::Reply { tag, .. } => Some(*tag),
            _ => None,
        });
        (tickets.collect(), tags.collect())
    }

    #[test]
    fn small_inputs_do_not_wait_for_large_ones_and_every_batch_has_a_large_one() {
        let mut queue = Queue::default();
        queue.extend((0..10).map(large));
        queue.extend((0..1_000).map(small));
        let (tickets, tags) = parts(&queue.take());
        assert_eq!(tickets, Vec::from_iter(0..512));
        assert_eq!(tags, [0]);
        let (tickets, tags) = parts(&queue.take());
        assert_eq!(tickets, Vec::from_iter(512..1_000));
        assert_eq!(tags.len(), BESIDE_SMALL);
        let (tickets, tags) = parts(&queue.take());
        assert_eq!((tickets.len(), tags), (0, Vec::from_iter(2..10)));
        assert!(queue.is_empty() && queue.take().is_empty());
    }

    #[test]
    fn a_batch_is_limited_by_inputs_and_bytes() {
        let mut queue = Queue::default();
        let heavy = |ticket| Queued {
            bytes: MOST_BYTES / 2,
            ..small(ticket)
        };
        queue.extend((0..3).map(heavy));
        queue.extend([large(7), large(8)]);
        assert_eq!(parts(&queue.take()), (vec![0, 1], vec![7]));
        assert_eq!(parts(&queue.take()), (vec![2], vec![8]));
        queue.extend((0..1_000).map(small));
        assert_eq!(queue.take().len(), MOST_INPUTS);
    }

    #[test]
    fn small_pulls_and_comparisons_do_not_wait_for_large_inputs() {
        let request = |request| Queued {
            input: Input::Request {
                from: NodeId(1),
                call: 1,
                request,
                until: Time::NEVER,
            },
            bytes: 1,
        };
        let pull = |dots: u64| {
            let actor = Actor { node: 1, nonce: 1 };
            let mut want = DotSet::default();
            for counter in 1..=dots {
                want.insert(Dot::new(actor, counter));
            }
            PeerRequest::Pull(Pull {
                vnode: VNODE,
                incarnation: 1,
                want,
                have: Clock::default(),
                need: None,
            })
        };
        assert!(!is_large(&request(pull(FEW_DOTS))));
        assert!(is_large(&request(pull(FEW_DOTS + 1))));
        assert!(!is_large(&request(PeerRequest::Compare(Vec::new()))));
        assert!(!is_large(&reply(1, FEW_BYTES)));
    }
}
