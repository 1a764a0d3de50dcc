//! A run of the model: operations, retries, crashes and unreachable owners in an order that depends
//! on the seed.

use fastrand::Rng;

use super::KEYS;
use super::operation::{RetriedOperation, can_expire, random_edits, random_name};
use super::oracle::RetryOracle;
use super::vnode_on_disk::{VnodeOnDisk, after_grace_period, prefix};
use crdt::kinds::Leaf;
use crdt::{Context, Hlc};
use protocol::messages::{Change, Pulled};
use protocol::vnode::{Rejected, Sending};
use ring::NodeId;

/// The parameters of a run.
#[derive(Debug, Clone, Copy)]
pub struct RetryOptions {
    /// The number of owners, two to four. Each of them coordinates writes.
    pub owners: u64,
    /// The percentage of messages that are lost.
    pub loss: u32,
}

/// Counts how often each kind of event happened. A run that never takes a path does not test it.
#[derive(Debug, Default, Clone, Copy)]
pub struct RetryCoverage {
    /// Attempts of operations that had already been applied.
    pub retries: usize,
    /// Retries that a vnode recognised.
    pub recognised: usize,
    /// Operation ids that were reused for another change, and refused.
    pub reused: usize,
    /// Restarts.
    pub crashes: usize,
    /// Owners that were unreachable for some time.
    pub outages: usize,
    /// Events that vnodes created by themselves: cancelled increments and removed aliases.
    pub internal_events: usize,
    /// Counter shares that were removed because all of their increments were reset.
    pub removed_shares: usize,
    /// Rows from which an expired version was removed.
    pub expired: usize,
}

impl RetryCoverage {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        self.retries += other.retries;
        self.recognised += other.recognised;
        self.reused += other.reused;
        self.crashes += other.crashes;
        self.outages += other.outages;
        self.internal_events += other.internal_events;
        self.removed_shares += other.removed_shares;
        self.expired += other.expired;
    }
}

/// Runs the model with one seed.
///
/// # Errors
/// The first difference from the oracle.
pub fn run(seed: u64, options: RetryOptions) -> Result<RetryCoverage, String> {
    let mut run = RetryRun::new(seed, options);
    for step in 0..STEPS {
        let done = run.step(step);
        done.map_err(|what| format!("step {step}: {what}"))?;
    }
    run.finish()?;
    Ok(run.coverage)
}

/// A message between owners.
#[derive(Debug, Clone)]
pub(super) enum OwnerMessage {
    Deltas(Vec<Change>),
    Pulled(usize, Box<Pulled>),
}

/// The owners, the messages in transit between them, and the operations so far.
#[derive(Debug)]
pub(super) struct RetryRun {
    pub(super) random: Rng,
    options: RetryOptions,
    pub(super) now_ms: u64,
    pub(super) owners: Vec<VnodeOnDisk>,
    /// The step at which each owner becomes reachable again.
    unreachable_until: Vec<usize>,
    pub(super) network: Vec<(usize, OwnerMessage)>,
    pub(super) operations: Vec<RetriedOperation>,
    pub(super) oracle: RetryOracle,
    /// The nonce of the next restarted vnode. Each is used once.
    next_nonce: u64,
    pub(super) coverage: RetryCoverage,
}

impl RetryRun {
    pub(super) fn new(seed: u64, options: RetryOptions) -> Self {
        let owners = (1..=options.owners).map(|node| VnodeOnDisk::begin(node, 1_000 + node));
        let owners: Vec<VnodeOnDisk> = owners.collect();
        let mut run = Self {
            random: Rng::with_seed(seed),
            options,
            now_ms: 1_700_000_000_000,
            unreachable_until: vec![0; owners.len()],
            owners,
            network: Vec::new(),
            operations: Vec::new(),
            oracle: RetryOracle::default(),
            next_nonce: 2_000,
            coverage: RetryCoverage::default(),
        };
        (0..run.owners.len()).for_each(|at| run.update_owners(at));
        run
    }

    fn step(&mut self, step: usize) -> Result<(), String> {
        self.now_ms += self.random.u64(0..300);
        let reachable = (0..self.owners.len()).filter(|&at| self.unreachable_until[at] <= step);
        let reachable: Vec<usize> = reachable.collect();
        let at = self.random.usize(..self.owners.len());
        match self.random.u32(..1_000) {
            0..200 => self.begin(at)?,
            200..400 => self.retry(at)?,
            400..430 => self.reuse_id(at)?,
            430..660 => self.deliver(&reachable),
            660..800 => {
                if let [one, other, ..] = self.shuffled(&reachable)[..] {
                    self.pull(one, other);
                }
            }
            800..880 => {
                if let [one, other, ..] = self.shuffled(&reachable)[..] {
                    self.compare(one, other);
                    self.housekeep(one);
                }
            }
            880..920 => self.crash(at),
            920..945 => {
                self.unreachable_until[at] = step + self.random.usize(10..=80);
                self.coverage.outages += 1;
            }
            945..955 => self.now_ms = after_grace_period(self.now_ms),
            955..975 => self.coverage.expired += self.owners[at].sweep(self.now_ms),
            _ => {}
        }
        Ok(())
    }

    /// Starts a new operation, with the context of a read at some owner or without one.
    fn begin(&mut self, at: usize) -> Result<(), String> {
        let key = self.random.u8(..KEYS);
        let context = if self.random.u32(..10) < 6 {
            let read_at = self.random.usize(..self.owners.len());
            self.owners[read_at].seen(&prefix(key))
        } else {
            Context::default()
        };
        let id = 1 + self.operations.len() as u64;
        let edits = random_edits(&mut self.random, id, &self.operations, key);
        if edits.is_empty() {
            return Ok(());
        }
        let has_ttl = self.random.u32(..10) < 2 && can_expire(&edits);
        let mut operation = RetriedOperation::new(id, key, context, edits);
        operation.began_ms = self.now_ms;
        operation.command.ttl_ms = has_ttl.then(|| self.random.u64(1_000..10_000));
        self.operations.push(operation);
        self.attempt(self.operations.len() - 1, at)
    }

    /// Retries one of the last eight operations at any owner, whether or not it was applied.
    fn retry(&mut self, at: usize) -> Result<(), String> {
        let latest = self.operations.len().saturating_sub(8);
        if latest == self.operations.len() {
            return Ok(());
        }
        let index = self.random.usize(latest..self.operations.len());
        let place = random_name(&mut self.random);
        self.operations[index].set_list_position(place);
        // A client that reuses an operation id in a later call does not state the operation's age.
        let states_age = self.random.u32(..10) > 0;
        self.operations[index].prepare_retry(self.now_ms, states_age);
        self.attempt(index, at)
    }

    /// Sends an operation to one owner.
    pub(super) fn attempt(&mut self, index: usize, at: usize) -> Result<(), String> {
        let operation = &mut self.operations[index];
        let id = operation.id();
        let owner = &mut self.owners[at];
        let clock = owner.vnode.clock();
        let is_known = self.oracle.dots_of(id).any(|dot| clock.contains(dot));
        self.coverage.retries += usize::from(operation.was_applied);
        self.now_ms += 1;
        let written = owner.write(Hlc::at(self.now_ms), &operation.command);
        let written = match written {
            Ok(written) => written,
            Err(
                Rejected::CounterOverflow
                | Rejected::TooManySiblings { .. }
                | Rejected::CounterChanged
                | Rejected::OldContext
                | Rejected::OwnersDiffer,
            ) => return Ok(()),
            Err(rejected) => return Err(format!("{id} was refused: {rejected:?}")),
        };
        operation.was_applied = true;
        self.coverage.recognised += usize::from(written.repeated);
        if is_known && !written.repeated {
            let node = owner.node;
            return Err(format!(
                "owner {node} holds {id}, but applied its retry as a new write"
            ));
        }
        let message = match written.sending {
            Sending::Changes(changes) => {
                let operation = operation.clone();
                self.record(&changes, Some(&operation));
                OwnerMessage::Deltas(changes)
            }
            Sending::Again(_) => {
                self.pull_missing(at);
                return Ok(());
            }
            Sending::Held(_) | Sending::Nothing => return Ok(()),
        };
        self.broadcast(at, &message);
        Ok(())
    }

    /// Sends another change under an operation id that the owner knows. The owner must refuse it.
    fn reuse_id(&mut self, at: usize) -> Result<(), String> {
        let Some(operation) = self.random.choice(&self.operations) else {
            return Ok(());
        };
        let mut command = operation.command.clone();
        let id = operation.id();
        let owner = &mut self.owners[at];
        let clock = owner.vnode.clock();
        if !self.oracle.dots_of(id).any(|dot| clock.contains(dot)) {
            return Ok(());
        }
        command.digest = !command.digest;
        match owner.write(Hlc::at(self.now_ms), &command) {
            Err(Rejected::OperationReused) => {
                self.coverage.reused += 1;
                Ok(())
            }
            other => Err(format!(
                "{id} with another digest was answered with {other:?}"
            )),
        }
    }

    fn deliver(&mut self, reachable: &[usize]) {
        let ready = |(to, _): &(usize, OwnerMessage)| reachable.contains(to);
        let ready: Vec<usize> = (0..self.network.len())
            .filter(|&i| ready(&self.network[i]))
            .collect();
        let Some(&index) = self.random.choice(&ready) else {
            return;
        };
        let (to, message) = self.network.swap_remove(index);
        self.deliver_to(to, &message);
        if self.random.u32(..10) == 0 {
            self.network.push((to, message));
        }
    }

    pub(super) fn deliver_to(&mut self, to: usize, message: &OwnerMessage) {
        self.now_ms += 1;
        let hlc = Hlc::at(self.now_ms);
        let answers = match message {
            OwnerMessage::Deltas(changes) => self.owners[to].receive(hlc, changes),
            OwnerMessage::Pulled(from, pulled) => {
                let from = self.owners[*from].node;
                self.owners[to].apply_pulled(hlc, from, pulled)
            }
        };
        // The changes that undo a duplicate are not sent: other owners pull them, as real nodes do.
        answers
            .iter()
            .for_each(|change| self.oracle.record(change, None));
    }

    /// Lets one owner pull from another. The answer arrives at once or later.
    pub(super) fn pull(&mut self, to: usize, from: usize) {
        let Some(pulled) = self.request_pull(to, from) else {
            return;
        };
        let message = OwnerMessage::Pulled(from, Box::new(pulled));
        if self.random.bool() {
            self.deliver_to(to, &message);
        } else {
            self.network.push((to, message));
        }
    }

    /// Lets one owner pull from another. The answer arrives at once.
    pub(super) fn pull_at_once(&mut self, to: usize, from: usize) {
        if let Some(pulled) = self.request_pull(to, from) {
            self.deliver_to(to, &OwnerMessage::Pulled(from, Box::new(pulled)));
        }
    }

    fn request_pull(&mut self, to: usize, from: usize) -> Option<Pulled> {
        let (to, from) = pair(&mut self.owners, to, from)?;
        to.pull_from(from)
    }

    pub(super) fn compare(&mut self, to: usize, other: usize) {
        if let Some((to, other)) = pair(&mut self.owners, to, other) {
            to.compare(other);
        }
    }

    pub(super) fn housekeep(&mut self, at: usize) {
        self.now_ms += 1;
        let voids = self.owners[at].housekeep(Hlc::at(self.now_ms));
        self.send_internal_events(at, voids);
    }

    /// Restarts an owner on the same disk.
    pub(super) fn crash(&mut self, at: usize) {
        self.next_nonce += 1;
        self.owners[at].restart(self.next_nonce);
        self.update_owners(at);
        self.coverage.crashes += 1;
    }

    /// Tells an owner which other owners exist.
    fn update_owners(&mut self, at: usize) {
        let nodes = self.owners.iter().map(|owner| NodeId(owner.node));
        let others: Vec<NodeId> = nodes.collect();
        let owner = &mut self.owners[at];
        let here = NodeId(owner.node);
        owner
            .vnode
            .set_owners(others.into_iter().filter(|&other| other != here));
    }

    pub(super) fn send_internal_events(&mut self, at: usize, answers: Vec<Change>) {
        if !answers.is_empty() {
            self.coverage.internal_events += answers.len();
            let is_removed_share = |change: &&Change| {
                let Change { event, delta } = change;
                event.row.leaf() == Leaf::Share && delta.versions().is_empty()
            };
            self.coverage.removed_shares += answers.iter().filter(is_removed_share).count();
            self.record(&answers, None);
            self.broadcast(at, &OwnerMessage::Deltas(answers));
        }
    }

    /// Records changes in the oracle. Those that a vnode made by itself belong to no operation.
    fn record(&mut self, changes: &[Change], operation: Option<&RetriedOperation>) {
        for change in changes {
            let operation = operation.filter(|_| change.event.operation.is_some());
            self.oracle.record(change, operation);
        }
    }

    /// Lets the other owners pull what they lack, after a retry was recognised at this one.
    fn pull_missing(&mut self, from: usize) {
        for to in (0..self.owners.len()).filter(|&to| to != from) {
            if self.random.u32(..100) >= self.options.loss {
                self.pull(to, from);
            }
        }
    }

    fn broadcast(&mut self, from: usize, message: &OwnerMessage) {
        for to in (0..self.owners.len()).filter(|&to| to != from) {
            if self.random.u32(..100) >= self.options.loss {
                self.network.push((to, message.clone()));
            }
        }
    }

    fn shuffled(&mut self, reachable: &[usize]) -> Vec<usize> {
        let mut owners = reachable.to_vec();
        self.random.shuffle(&mut owners);
        owners
    }
}

/// Borrows two different owners, the first one mutably.
pub(super) fn pair(
    owners: &mut [VnodeOnDisk],
    one: usize,
    other: usize,
) -> Option<(&mut VnodeOnDisk, &VnodeOnDisk)> {
    let [one, other] = owners.get_disjoint_mut([one, other]).ok()?;
    Some((one, &*other))
}

const STEPS: usize = 220;
