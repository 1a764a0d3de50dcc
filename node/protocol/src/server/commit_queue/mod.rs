//! The queue of the committer, which shares the commits by the cost of the inputs.
//!
//! ```text
//!   cheap       small writes and their copies, comparisons, settings     every second commit
//!   copies      large writes that other nodes have coordinated           two commits in six
//!   expensive   large writes of clients; pages of backups and repairs    one commit in six
//! ```
//!
//! A commit takes a bounded cost from one lane, and never splits an input. An empty lane loses its
//! turn. So a cheap input waits for at most one expensive commit, and every lane makes progress.
//!
//! A batch of many hundred keys can take long by itself. While clients also send cheap writes, the
//! expensive lane rests after such a commit, so that most cheap writes find the committer free.
//!
//! Two orders always hold: that of the clients' writes to one partition key, and that of a setting,
//! such as a new layout, and all other inputs.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other inputs need no special place in the queue"
)]

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::base::cost::Cost;
use crate::base::messages::{Change, PeerReply, PeerRequest, Question};
use crate::node::batch::Input;
use crate::server::Queued;
use common::time::Time;
use ring::{Token, VnodeId};

/// The inputs that wait for the committer.
#[derive(Debug)]
pub struct CommitQueue {
    /// The most [work](Cost::work) of an input in the cheap lane.
    max_cheap_work: usize,
    /// Indexed by [`Lane`].
    lanes: [VecDeque<Entry>; 3],
    /// The tokens of the writes in the expensive lane, each with the number of its entry.
    expensive_tokens: BTreeSet<(Token, u64)>,
    last_number: u64,
    /// The position of the last commit in [`TURNS`].
    turn: usize,
    last_cheap_write: Option<Time>,
    /// When the current commit began, if it has a huge batch of a client.
    huge_since: Option<Time>,
    rests_until: Time,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lane {
    Cheap,
    Copies,
    Expensive,
}

#[derive(Debug)]
struct Entry {
    /// Counts the arrivals in all lanes.
    number: u64,
    cost: Cost,
    input: Input,
}

impl Default for CommitQueue {
    fn default() -> Self {
        Self::new(Cost::MAX_CHEAP_WORK)
    }
}

impl CommitQueue {
    /// Creates a queue in which inputs with more than this much [work](Cost::work) are expensive.
    pub fn new(max_cheap_work: usize) -> Self {
        Self {
            max_cheap_work,
            lanes: Default::default(),
            expensive_tokens: BTreeSet::new(),
            last_number: 0,
            turn: 0,
            last_cheap_write: None,
            huge_since: None,
            rests_until: Time::default(),
        }
    }

    /// Returns whether no input waits.
    pub fn is_empty(&self) -> bool {
        self.lanes.iter().all(VecDeque::is_empty)
    }

    /// Returns whether only cheap writes wait.
    pub fn is_quick(&self) -> bool {
        let mut entries = self.lanes.iter().flatten();
        entries.all(|entry| entry.cost.is_cheap() && is_quick(&entry.input))
    }

    /// Returns when [`Self::take`] will have inputs.
    pub fn poll_timeout(&self, now: Time) -> Option<Time> {
        match TURNS.into_iter().any(|lane| self.is_ready(now, lane)) {
            true => Some(now),
            false => (!self.is_empty()).then_some(self.rests_until),
        }
    }

    /// Ends a commit, and lets the expensive lane rest if that is due.
    pub fn handle_committed(&mut self, now: Time) {
        if let Some(took) = self.huge_since.take().map(|since| now.since(since))
            && took >= LONG_COMMIT
            && self
                .last_cheap_write
                .is_some_and(|at| now.since(at) < GIVES_WAY_FOR)
        {
            self.rests_until = now.after((2 * took).min(LONGEST_REST));
        }
    }

    /// Takes the inputs of the next commit. Also returns their [memory](Cost::memory).
    pub fn take(&mut self, now: Time) -> (Vec<Input>, usize) {
        let turns = (1..=TURNS.len()).map(|step| (self.turn + step) % TURNS.len());
        let Some(turn) = turns
            .into_iter()
            .find(|&turn| self.is_ready(now, TURNS[turn]))
        else {
            return (Vec::new(), 0);
        };
        self.turn = turn;
        let lane = TURNS[turn];
        let limit = if lane == Lane::Cheap {
            CHEAP_WORK
        } else {
            EXPENSIVE_WORK
        };
        let mut inputs = Vec::with_capacity(self.lanes[lane as usize].len().min(limit));
        let (mut work, mut memory) = (0, 0);
        while work < limit
            && self.is_ready(now, lane)
            && let Some(entry) = self.lanes[lane as usize].pop_front()
        {
            if lane == Lane::Expensive {
                for token in written_tokens(&entry.input) {
                    self.expensive_tokens.remove(&(token, entry.number));
                }
            }
            match entry.input {
                Input::Write { .. } if entry.cost.rows >= HUGE_ROWS => self.huge_since = Some(now),
                Input::Write { .. } if lane == Lane::Cheap => self.last_cheap_write = Some(now),
                _ => {}
            }
            work += entry.cost.work();
            memory += entry.cost.memory();
            inputs.push(entry.input);
        }
        (inputs, memory)
    }

    /// Returns whether the first input of a lane may go. No input overtakes the cheap lane.
    fn is_ready(&self, now: Time, lane: Lane) -> bool {
        if lane == Lane::Expensive && now < self.rests_until {
            return false;
        }
        let first = |lane| self.lanes[lane as usize].front().map(|entry| entry.number);
        first(lane).is_some_and(|number| first(Lane::Cheap).is_none_or(|cheap| number <= cheap))
    }

    fn push(&mut self, queued: Queued) {
        let cost = queued.cost();
        let input = queued.input;
        if input.is_setting() || matches!(input, Input::InterruptPolls | Input::EvictPoll(_)) {
            self.merge_lanes();
        }
        self.last_number += 1;
        let number = self.last_number;
        let lane = self.lane_for(&input, cost);
        if lane == Lane::Expensive {
            let tokens = written_tokens(&input).into_iter();
            self.expensive_tokens
                .extend(tokens.map(|token| (token, number)));
        }
        self.lanes[lane as usize].push_back(Entry {
            number,
            cost,
            input,
        });
    }

    fn lane_for(&self, input: &Input, cost: Cost) -> Lane {
        match input {
            // The events that a write waits for are probably among the copies.
            Input::Hold { .. } if !self.lanes[Lane::Copies as usize].is_empty() => Lane::Copies,
            // Ahead of that copy, the vote would pull its events once more.
            Input::Request {
                request: PeerRequest::Intent(vnode, call),
                ..
            } if self.has_copy_needed_by(*vnode, &call.question) => Lane::Copies,
            // Strong keys and all other votes keep their order.
            Input::Strong { .. }
            | Input::Request {
                request: PeerRequest::Strong(..) | PeerRequest::Intent(..),
                ..
            }
            // A late comparison would make this node look sick.
            | Input::Request {
                request: PeerRequest::Compare(_),
                ..
            } => Lane::Cheap,
            _ if cost.work() <= self.max_cheap_work && !self.follows_expensive_write(input) => {
                Lane::Cheap
            }
            Input::Request { request, .. } if request.as_replicate().is_some() => Lane::Copies,
            _ => Lane::Expensive,
        }
    }

    /// Returns whether the lane of copies holds events without which a vnode cannot vote.
    fn has_copy_needed_by(&self, vnode: VnodeId, question: &Question) -> bool {
        let Question::Vote(intent) = question else {
            return false;
        };
        let is_needed = |change: &Change| intent.needs.contains(change.event.dot);
        let waiting = self.lanes[Lane::Copies as usize].iter();
        let mut copies = waiting.filter_map(|entry| match &entry.input {
            Input::Request { request, .. } => request.as_replicate(),
            _ => None,
        });
        copies.any(|copy| copy.vnode == vnode && copy.changes.iter().any(is_needed))
    }

    fn follows_expensive_write(&self, input: &Input) -> bool {
        let tokens = &self.expensive_tokens;
        let is_waiting = |token| {
            tokens
                .range((token, 0)..=(token, u64::MAX))
                .next()
                .is_some()
        };
        !tokens.is_empty() && written_tokens(input).into_iter().any(is_waiting)
    }

    /// Moves all inputs into the cheap lane, so that no later input overtakes them.
    fn merge_lanes(&mut self) {
        let [cheap, copies, expensive] = &mut self.lanes;
        if !(copies.is_empty() && expensive.is_empty()) {
            cheap.append(copies);
            cheap.append(expensive);
            cheap.make_contiguous().sort_by_key(|entry| entry.number);
            self.expensive_tokens.clear();
        }
    }
}

impl Extend<Queued> for CommitQueue {
    fn extend<T: IntoIterator<Item = Queued>>(&mut self, inputs: T) {
        inputs.into_iter().for_each(|queued| self.push(queued));
    }
}

fn written_tokens(input: &Input) -> Vec<Token> {
    match input {
        Input::Write { command, .. } => command.tokens(),
        _ => Vec::new(),
    }
}

fn is_quick(input: &Input) -> bool {
    matches!(
        input,
        Input::Write { .. }
            | Input::Strong { .. }
            | Input::Poll { .. }
            | Input::Find { .. }
            | Input::Request {
                request: PeerRequest::Replicate(_)
                    | PeerRequest::Relay(_)
                    | PeerRequest::Again(_)
                    | PeerRequest::Intent(..)
                    | PeerRequest::Strong(..),
                ..
            }
            | Input::Reply {
                reply: Some(
                    PeerReply::Strong(_)
                        | PeerReply::Intent(_)
                        | PeerReply::Acked
                        | PeerReply::Relayed(_)
                ),
                ..
            }
    )
}

/// With three replicas, a node stores two copies for each write that it coordinates.
const TURNS: [Lane; 6] = [
    Lane::Cheap,
    Lane::Copies,
    Lane::Cheap,
    Lane::Copies,
    Lane::Cheap,
    Lane::Expensive,
];
/// A commit ends with the input that reaches this much [work](Cost::work).
const CHEAP_WORK: usize = 512;
const EXPENSIVE_WORK: usize = 128;
const HUGE_ROWS: usize = 512;
const LONG_COMMIT: Duration = Duration::from_millis(5);
const LONGEST_REST: Duration = Duration::from_millis(60);
const GIVES_WAY_FOR: Duration = Duration::from_secs(1);
