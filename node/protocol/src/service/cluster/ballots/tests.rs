//! A model of the ballots: the real voters and tallies, on a network that loses, repeats and
//! reorders messages, and is cut in two.
//!
//! Any node proposes at any time, and dies at any time. Each node has a view of its own of the
//! owners, which changes at any time. Nodes lose their disks or are removed, as long as every
//! majority keeps a member. No two nodes may ever make different decisions with the same number,
//! and when the faults end, a decision must be made.

use std::collections::{BTreeMap, BTreeSet};

use super::{Ballot, Decisions, DiskId, Motion, Proposal, REMEMBERED_REQUESTS, Tally, Vote, Voter};
use crate::mutants::{self, Mutant, assert_catches};
use crate::service::cluster::Buckets;
use ring::{LayoutId, NodeId, ReplicaCount};

struct Model {
    random: fastrand::Rng,
    nodes: BTreeMap<NodeId, Node>,
    messages: Vec<Message>,
    /// The nodes on one side of the cut.
    cut_off: BTreeSet<NodeId>,
    /// Every decision that some node has made, by its number.
    decided: BTreeMap<u64, Decisions>,
    has_conflict: bool,
    /// No decision has fewer voters.
    least_voters: usize,
    /// How many more nodes may lose their disks or be removed.
    losses_left: usize,
    removed: BTreeSet<NodeId>,
    /// Counts up for disks, processes, calls and requests.
    last_id: u64,
}

struct Node {
    voter: Voter,
    decisions: Decisions,
    owners: BTreeSet<NodeId>,
    /// The removals that it knows of.
    removed: BTreeSet<NodeId>,
    run_id: u64,
    last_round: u64,
    attempt: Option<Attempt>,
}

struct Attempt {
    call: u64,
    tally: Tally,
    proposal: Option<Proposal>,
}

#[derive(Clone)]
struct Message {
    from: NodeId,
    to: NodeId,
    call: u64,
    body: Body,
}

#[derive(Clone)]
enum Body {
    Prepare(Ballot, Decisions),
    Accept(Box<Motion>),
    Vote(Vote),
}

impl Model {
    /// Starts after the first decision, which has named the disks.
    fn new(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let (least_voters, losses) = [(1, 0), (3, 1), (5, 2), (5, 2)][random.usize(..4)];
        let owners: BTreeSet<_> = all_nodes().take(least_voters.max(3)).collect();
        let disks = all_nodes().map(|id| (id, DiskId(id.0))).collect();
        let none = Decisions::default();
        let first = none.next(&none.electorate(&owners, |_| false), &owners, &disks);
        let node = |id: NodeId| Node {
            voter: Voter::new(DiskId(id.0)),
            decisions: first.clone(),
            owners: owners.clone(),
            removed: BTreeSet::new(),
            run_id: id.0,
            last_round: 0,
            attempt: None,
        };
        Self {
            random,
            nodes: all_nodes().map(|id| (id, node(id))).collect(),
            messages: Vec::new(),
            cut_off: BTreeSet::new(),
            decided: BTreeMap::new(),
            has_conflict: false,
            least_voters,
            losses_left: losses,
            removed: BTreeSet::new(),
            last_id: NODES,
        }
    }

    fn step(&mut self) {
        let id = self.any_node();
        let other = self.any_node();
        match self.random.u32(..200) {
            0..7 => self.prepare(id),
            7 => self.cut_off = all_nodes().filter(|_| self.random.bool()).collect(),
            8 => self.cut_off.clear(),
            10..12 => self.restart(id),
            12..15 => self.change_owners(id),
            15..19 if self.are_connected(other, id) => self.exchange(other, id),
            9 | 19 => self.lose(id),
            _ if self.messages.is_empty() => self.prepare(id),
            choice => {
                let index = self.random.usize(..self.messages.len());
                let message = self.messages.swap_remove(index);
                if choice < 25 {
                    self.messages.push(message.clone());
                }
                if choice < 180 && self.are_connected(message.from, message.to) {
                    self.deliver(message);
                }
            }
        }
    }

    fn prepare(&mut self, id: NodeId) {
        let call = self.next_id();
        let node = self.node(id);
        node.last_round += 1;
        let ballot = Ballot {
            number: node.decisions.count() + 1,
            round: node.last_round,
            instance: node.run_id,
        };
        let is_removed = |voter| node.removed.contains(&voter);
        let electorate = node.decisions.electorate(&node.owners, is_removed);
        node.attempt = Some(Attempt {
            call,
            tally: Tally::new(ballot, electorate, all_nodes().collect()),
            proposal: None,
        });
        let body = Body::Prepare(ballot, node.decisions.clone());
        self.broadcast(id, call, &body);
    }

    fn deliver(&mut self, message: Message) {
        let Message {
            from,
            to,
            call,
            body,
        } = message;
        let node = self.node(to);
        let vote = match body {
            Body::Prepare(ballot, decisions) => {
                node.learn(decisions);
                node.voter.prepare(node.decisions.count(), ballot)
            }
            Body::Accept(motion) => node.voter.accept(node.decisions.count(), motion),
            Body::Vote(vote) => return self.count(to, from, call, vote),
        };
        self.messages.push(Message {
            from: to,
            to: from,
            call,
            body: Body::Vote(vote),
        });
    }

    fn count(&mut self, id: NodeId, from: NodeId, call: u64, vote: Vote) {
        let node = self.node(id);
        let Some(mut attempt) = node.attempt.take_if(|attempt| attempt.call == call) else {
            return;
        };
        attempt.tally.handle_vote(from, Some(vote));
        let rival = attempt.tally.rival().unwrap_or_default();
        node.last_round = node.last_round.max(rival.round);
        if !attempt.tally.has_quorum() {
            node.attempt = Some(attempt);
        } else if let Some(Proposal { decisions, .. }) = attempt.proposal {
            node.learn(decisions.clone());
            let first = self.decided.entry(decisions.count());
            self.has_conflict |= *first.or_insert_with(|| decisions.clone()) != decisions;
        } else if node.decisions.count() < attempt.tally.ballot().number {
            self.propose(id, &attempt.tally);
        }
    }

    fn propose(&mut self, id: NodeId, promises: &Tally) {
        let call = self.next_id();
        let least_voters = self.least_voters;
        let node = self.node(id);
        let electorate = promises.electorate();
        let heard = promises.granted();
        let mut decisions = node.decisions.next(electorate, &node.owners, heard);
        let voters = decisions.electorate(&BTreeSet::new(), |_| false);
        if voters.voters().count() < least_voters {
            let unchanged = node.decisions.electorate(&node.owners, |_| false);
            let voters = unchanged.voters().collect();
            decisions = node.decisions.next(&unchanged, &voters, heard);
        }
        decisions.remember(call, ReplicaCount::DEFAULT);
        let own = Proposal {
            decisions,
            records: Buckets::default(),
            oldest: LayoutId {
                epoch: 1,
                digest: 0,
            },
        };
        let proposal = promises.unfinished().cloned().unwrap_or(own);
        let ballot = promises.ballot();
        node.attempt = Some(Attempt {
            call,
            tally: Tally::new(ballot, electorate.clone(), all_nodes().collect()),
            proposal: Some(proposal.clone()),
        });
        let motion = Box::new(Motion { ballot, proposal });
        self.broadcast(id, call, &Body::Accept(motion));
    }

    fn restart(&mut self, id: NodeId) {
        let run_id = self.next_id();
        let node = self.node(id);
        node.run_id = run_id;
        node.last_round = 0;
        node.attempt = None;
    }

    fn change_owners(&mut self, id: NodeId) {
        let mut owners: Vec<_> = all_nodes().collect();
        self.random.shuffle(&mut owners);
        owners.truncate(self.random.usize(self.least_voters..=owners.len()));
        self.node(id).owners = owners.into_iter().collect();
    }

    /// Gives a node the agreed state of another one, and the removals.
    fn exchange(&mut self, from: NodeId, to: NodeId) {
        let decisions = self.node(from).decisions.clone();
        let removed = self.removed.clone();
        self.node(to).learn(decisions);
        self.node(to).removed = removed;
    }

    /// Removes a node, which may not notice, or gives it an empty disk and another node's state.
    fn lose(&mut self, id: NodeId) {
        let Some(left) = self.losses_left.checked_sub(1) else {
            return;
        };
        self.losses_left = left;
        if self.random.bool() {
            self.removed.insert(id);
            return;
        }
        let disk = DiskId(self.next_id());
        let other = self.any_node();
        self.node(id).decisions = self.node(other).decisions.clone();
        self.node(id).voter = Voter::new(disk);
        self.restart(id);
    }

    /// Ends the faults. Returns whether a node then gets a decision.
    fn makes_progress(&mut self) -> bool {
        self.messages.clear();
        let id = self.any_node();
        all_nodes().for_each(|other| self.exchange(other, id));
        let before = self.node(id).decisions.count();
        let rounds = self.nodes.values().filter_map(|node| node.voter.promised());
        self.node(id).last_round = rounds.map(|ballot| ballot.round).max().unwrap_or(0);
        self.prepare(id);
        while let Some(message) = self.messages.pop() {
            if !self.removed.contains(&message.to) || message.to == id {
                self.deliver(message);
            }
        }
        self.node(id).decisions.count() > before
    }

    fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        self.cut_off.contains(&one) == self.cut_off.contains(&other)
    }

    fn broadcast(&mut self, from: NodeId, call: u64, body: &Body) {
        self.messages.extend(all_nodes().map(|to| Message {
            from,
            to,
            call,
            body: body.clone(),
        }));
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    fn any_node(&mut self) -> NodeId {
        NodeId(self.random.u64(1..=NODES))
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

impl Node {
    fn learn(&mut self, decisions: Decisions) {
        if decisions > self.decisions {
            self.voter.handle_decided(decisions.count());
            self.decisions = decisions;
        }
    }
}

fn all_nodes() -> impl Iterator<Item = NodeId> {
    (1..=NODES).map(NodeId)
}

fn run(seed: u64) -> Model {
    let mut model = Model::new(seed);
    (0..STEPS).for_each(|_| model.step());
    model
}

#[test]
fn each_decision_is_made_once_and_another_follows_when_the_faults_end() {
    let mut decisions = 0;
    for seed in 0..SEEDS {
        let mut model = run(seed);
        decisions += model.decided.len();
        assert!(model.makes_progress(), "seed {seed} is stuck");
        assert!(!model.has_conflict, "seed {seed} has decided twice");
    }
    assert!(decisions > 5_000, "only {decisions} decisions were made");
}

#[test]
#[ignore = "a search: make mutants"]
fn the_model_catches_every_mutant_of_the_ballots() {
    for mutant in Mutant::BALLOTS {
        mutants::activate(Some(mutant));
        let caught = (0..10 * SEEDS).find(|&seed| run(seed).has_conflict);
        mutants::activate(None);
        let seed = caught.unwrap_or_else(|| panic!("{mutant:?} was not caught"));
        assert_catches(mutant, || !run(seed).has_conflict);
    }
}

#[test]
fn only_the_latest_requests_are_remembered() {
    let mut decisions = Decisions::default();
    let n = ReplicaCount::DEFAULT;
    let last = u64::try_from(REMEMBERED_REQUESTS).unwrap();
    (0..=last).for_each(|request| decisions.remember(request, n));
    let known = [0, 1, last].map(|request| decisions.changed_by(request));
    assert_eq!(known, [None, Some(n), Some(n)]);
}

const NODES: u64 = 6;
const SEEDS: u64 = 2_000;
const STEPS: usize = 1_000;
