//! Conditional writes that a majority chooses: what goes wrong without each rule.
//!
//! A is the first owner and the proposer when a trace begins. Most traces let two callers create
//! one key, and hold if the healed cluster shows a single version of it.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::ring_changes::begin_to_leave;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Context, OpId, Row};
use protocol::coordinator::{ClientOperation, OperationError, OperationResult, WriteDone};
use protocol::disk_space::Room;
use protocol::messages::{Refusal, Selection};
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::{Action, Command, Rejected, Requirement, TargetExpiry};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::change::Phase;
use ring::{ClusterId, NodeId, QBits, Region, ReplicaCount, Zone};
use simulator::rings::{of_equal_nodes, of_zones};
use simulator::step_cluster::Message::{Claim, Pull, Store, Survey, Vote, Voted};
use simulator::step_cluster::StepCluster;
use wire::Expiry;

#[test]
fn nobody_applies_an_intent_before_it_is_chosen() {
    assert_catches(Mutant::AppliedBeforeChosen, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Vote, Store], a, &[b, c]);
        owners.begin(a, create());
        owners.lose(a);
        owners.run(b, create()).is_ok() && owners.has_one_winner()
    });
}

#[test]
fn an_owner_votes_in_no_term_before_its_promise() {
    assert_catches(Mutant::PromisedTermIgnored, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.cut_link(a, b);
        owners.hold(&[Vote], b, &[c]);
        owners.begin(b, create());
        owners.wait(200);
        owners.hold(&[Store], a, &[c]);
        owners.begin(a, create());
        owners.free(Vote);
        owners.has_one_winner()
    });
}

#[test]
fn a_late_request_for_a_vote_replaces_no_later_intent() {
    assert_catches(Mutant::StaleIntentStored, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Vote], a, &[b]);
        owners.run(a, other_count()).unwrap();
        owners.stop_holding();
        owners.cut_link(a, c);
        owners.hold(&[Store], a, &[b]);
        owners.begin(a, create());
        owners.free(Vote);
        owners.lose(a);
        owners.run(b, create()) == NOT_CURRENT && owners.has_one_winner()
    });
}

#[test]
fn a_vote_survives_a_power_failure() {
    for (bug, is_own) in [
        (Mutant::PledgeUnsynced, false),
        (Mutant::OwnVoteUnsynced, true),
    ] {
        assert_catches(bug, || {
            let (mut owners, [a, b, c]) = Owners::new();
            let (forgetful, lost) = if is_own { (a, b) } else { (b, a) };
            owners.cut(c);
            owners.stall_disk(forgetful);
            owners.begin(a, create());
            owners.lose(lost);
            owners.reconnect(c);
            owners.lose_power(forgetful);
            owners.advance(8);
            owners.run(c, create()).is_ok() && owners.has_one_winner()
        });
    }
}

#[test]
fn a_new_proposer_completes_the_last_intent() {
    assert_catches(Mutant::ReportedIntentIgnored, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Vote], a, &[c]);
        owners.hold(&[Store], a, &[b, c]);
        owners.begin(a, create());
        owners.lose(a);
        owners.run(c, create()) == NOT_CURRENT && owners.has_one_winner()
    });
}

#[test]
fn an_inherited_intent_is_chosen_again_before_it_is_applied() {
    assert_catches(Mutant::InheritedIntentAppliedAtOnce, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Vote], a, &[b, c]);
        owners.hold(&[Pull], b, &[a]);
        owners.hold(&[Pull], c, &[a]);
        owners.begin(a, create());
        owners.advance(9);
        owners.lose(a);
        owners.run(b, create()).is_ok() && owners.has_one_winner()
    });
}

#[test]
fn a_new_proposer_plans_by_all_that_earlier_terms_have_chosen() {
    assert_catches(Mutant::ProposerStaysBehind, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Claim], c, &[a, b]);
        let late = owners.begin(c, create());
        owners.hold(&[Vote, Store], a, &[c]);
        owners.run(a, create()).unwrap();
        owners.run(a, other_count()).unwrap();
        owners.free(Claim);
        owners.end(c, late) == NOT_CURRENT && owners.has_one_winner()
    });
}

#[test]
fn an_owner_votes_only_if_it_has_the_intent_before() {
    assert_catches(Mutant::IntentReplacesUnapplied, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Store], a, &[b, c]);
        owners.hold(&[Pull], b, &[a]);
        owners.hold(&[Pull], c, &[a]);
        owners.begin(a, create());
        owners.begin(a, other_count());
        owners.lose(a);
        owners.run(b, create()) == NOT_CURRENT && owners.has_one_winner()
    });
}

#[test]
fn an_owner_votes_only_if_it_has_the_totals_that_the_intent_resets() {
    assert_catches(Mutant::IntentWithoutCauses, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Store], a, &[b, c]);
        owners.hold(&[Pull], b, &[a]);
        owners.hold(&[Pull], c, &[a]);
        let add = plain(Action::Increment(1));
        let id = owners.next_id();
        owners.begin_as(a, add.clone(), id);
        owners.begin(a, delete());
        owners.lose(a);
        // The reset must not bring a total whose record is lost, or the retry would count twice.
        let has_reset_alone = {
            owners.run(b, other_count()).unwrap();
            !owners.rows_at(b).is_empty()
        };
        let retry = owners.begin_as(b, add, id);
        owners.end(b, retry).is_ok() && !has_reset_alone
    });
}

#[test]
fn an_intent_that_stays_open_is_completed_within_seconds() {
    assert_catches(Mutant::OpenIntentAbandoned, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Voted], b, &[a]);
        owners.hold(&[Voted], c, &[a]);
        owners.begin(a, create());
        owners.lose(a);
        owners.wait(2_500);
        owners.rows_at(b).len() == 1 || owners.rows_at(c).len() == 1
    });
}

#[test]
fn the_commands_of_one_intent_see_each_other() {
    assert_catches(Mutant::CommandsOfIntentBlind, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Vote], a, &[b, c]);
        owners.begin(a, other_count());
        let tickets = [(); 2].map(|()| owners.begin(a, create()));
        owners.free(Vote);
        let [first, second] = tickets.map(|ticket| owners.end(a, ticket));
        let (_, intents) = owners.vnode_at(a).pledge().intent.ballot;
        first.is_ok() && second == NOT_CURRENT && intents == 3
    });
}

#[test]
fn a_proposer_that_hears_its_votes_late_returns_the_count_that_it_has_planned() {
    assert_catches(Mutant::LaterCountReturned, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Voted], b, &[a]);
        owners.hold(&[Voted], c, &[a]);
        owners.hold(&[Claim, Vote], b, &[a]);
        let late = owners.begin(a, other_count());
        let next = owners.run(b, other_count());
        owners.wait(20);
        owners.free(Voted);
        (owners.end(a, late), next) == (Ok(2), Ok(3))
    });
}

#[test]
fn a_delete_that_finds_nothing_ends_an_earlier_intent() {
    assert_catches(Mutant::RefusalUnvoted, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Vote], a, &[b, c]);
        owners.begin(a, create());
        owners.lose(a);
        owners.run(b, delete()).is_ok() && owners.settled_versions() == 0
    });
}

#[test]
fn a_plain_write_waits_for_an_open_intent_on_its_key() {
    for at in 0..2 {
        assert_catches(Mutant::PlainWriteOvertakesIntent, || {
            let (mut owners, nodes @ [a, b, c]) = Owners::new();
            owners.hold(&[Voted], b, &[a]);
            owners.hold(&[Voted], c, &[a]);
            owners.begin(a, create());
            let mut put = plain(Action::Put(Bytes::new()));
            put.targets[0].siblings = wire::Siblings::Latest;
            let put = owners.begin(nodes[at], put);
            owners.free(Voted);
            owners.end(nodes[at], put).is_ok() && owners.has_one_winner()
        });
    }
}

#[test]
fn the_sweep_waits_for_an_open_intent_that_extends_a_lifetime() {
    assert_catches(Mutant::SweepOvertakesIntent, || {
        let (mut owners, [a, b, c]) = Owners::new();
        let living = |mut command: Command, ttl_ms| {
            command.targets[0].expiry = Some(TargetExpiry {
                if_new: Expiry::After(ttl_ms),
                if_present: Expiry::After(ttl_ms),
                is_asked: true,
                is_reported: false,
            });
            command
        };
        owners.run(a, living(create(), 2_000)).unwrap();
        let mut extension = living(create(), 3_600_000);
        extension.targets[0].edits.clear();
        extension.targets[0].only_if_current = false;
        extension.targets[0].requirements = vec![Requirement::Exists];
        owners.hold(&[Vote], a, &[b, c]);
        owners.begin(a, extension);
        owners.advance(40);
        // The row of the lifetime has a version too.
        owners.settled_versions() >= 2 && owners.has_value(a)
    });
}

#[test]
fn a_new_disk_votes_only_with_the_pledges_of_all_others() {
    for bug in [
        Mutant::ForgottenPledgeVotes,
        Mutant::SurveyedPledgesIgnored,
        Mutant::PledgeRecoveredFromSome,
    ] {
        assert_catches(bug, || {
            let (mut owners, [a, b, c]) = Owners::new();
            // Otherwise B would also wait because it has heard too few intact owners.
            owners.accept_loss();
            owners.hold(&[Vote], a, &[c]);
            owners.hold(&[Voted], b, &[a]);
            owners.hold(&[Store], a, &[b, c]);
            owners.begin(a, create());
            owners.hold(&[Vote], a, &[b]);
            owners.hold(&[Survey], b, &[a]);
            owners.replace_disk(b);
            owners.wait(1_500);
            owners.free(Survey);
            owners.wait(20);
            owners.free(Voted);
            owners.lose(a);
            owners.run(c, create()) == NOT_CURRENT && owners.has_one_winner()
        });
    }
}

#[test]
fn after_two_lost_disks_conditions_wait_until_an_operator_accepts_the_loss() {
    assert_catches(Mutant::LostPledgesUnnoticed, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.cut(c);
        owners.run(a, create()).unwrap();
        owners.replace_disk(a);
        owners.replace_disk(b);
        owners.heal();
        owners.advance_in_steps(100, 100);
        let is_refused = owners.run(c, create()).is_err() && owners.vnode_at(a).lacks_voters();
        owners.accept_loss();
        owners.wait(500);
        is_refused && owners.run(c, create()).is_ok() && !owners.vnode_at(a).lacks_voters()
    });
}

#[test]
fn an_owner_that_is_no_voter_yet_does_not_count_where_reads_ask_it() {
    assert_catches(Mutant::NonVoterCountsInOldList, || {
        let (mut owners, [a, b, c]) = Owners::new();
        owners.hold(&[Claim, Vote], c, &[a]);
        owners.hold(&[Claim], c, &[b]);
        owners.begin(c, create());
        owners.hold(&[Vote, Store], a, &[c]);
        owners.run(a, create()).unwrap();
        owners.cut_link(a, b);
        owners.cut_link(a, c);
        owners.replace_disk(b);
        owners.free(Claim);
        owners.wait(500);
        owners.has_one_winner()
    });
}

#[test]
fn the_first_conditional_write_of_an_n_needs_only_a_majority() {
    assert_catches(Mutant::FirstVnodeAwaitsSurvey, || {
        let n = ReplicaCount::DEFAULT;
        let mut owners = Owners::of(without_vnodes());
        let [a, b, c] = owners.nodes();
        owners.cut(c);
        owners.add_count(a, n);
        owners.add_count(b, n);
        owners.run(a, create()).is_ok()
    });
}

#[test]
fn no_write_waits_for_the_copy_of_a_new_owner() {
    assert_catches(Mutant::NewOwnerAwaited, || {
        let mut owners = Owners::of(StepCluster::new(4, 3, VnodeManagerConfig::default()));
        let [a, b, c, _] = owners.nodes();
        owners.cut(b);
        begin_to_leave(&mut owners, a);
        owners.run(c, create()).is_ok()
    });
}

#[test]
fn a_fill_ends_with_the_pledges_of_all_old_owners() {
    assert_catches(Mutant::FilledWithoutPledges, || {
        let mut owners = Owners::of(StepCluster::new(4, 3, VnodeManagerConfig::default()));
        let [a, b, c, d] = owners.nodes();
        owners.run(a, other_count()).unwrap();
        let newest = begin_to_leave(&mut owners, a);
        owners.advance(3);
        owners.hold(&[Vote], a, &[b, c, d]);
        owners.begin(a, create());
        owners.run_phase(Phase::Fill(newest)).unwrap();
        let has_intent = |owner| owners.vnode_at(owner).open_intent().is_some();
        [b, c, d].into_iter().all(has_intent)
    });
}

#[test]
fn a_fill_waits_for_an_old_owner_that_may_have_forgotten_its_pledge() {
    assert_catches(Mutant::FillTrustsNonVoter, || {
        let mut owners = Owners::of(StepCluster::new(4, 3, VnodeManagerConfig::default()));
        let [a, b, ..] = owners.nodes::<4>();
        let newest = begin_to_leave(&mut owners, a);
        owners.hold(&[Survey], a, &[b]);
        owners.replace_disk(a);
        owners.advance(3);
        let has_waited = owners.run_phase(Phase::Fill(newest)).is_none();
        owners.free(Survey);
        has_waited && owners.run_phase(Phase::Fill(newest)).is_some()
    });
}

#[test]
fn full_owners_complete_an_open_intent_and_then_delete() {
    assert_catches(Mutant::FullOwnerRefusesInheritance, || {
        let (mut owners, nodes @ [a, b, c]) = Owners::new();
        owners.hold(&[Vote], a, &[b, c]);
        owners.begin(a, create());
        owners.drop_held();
        owners.restart(a);
        nodes
            .iter()
            .for_each(|&it| owners.set_room(it, Room::Scarce));
        owners.run(a, delete()).is_ok() && owners.settled_versions() == 0
    });
}

#[test]
fn an_owner_that_has_not_heard_of_the_gate_passes_no_condition_alone() {
    for bug in [Mutant::LastTurnSkipped, Mutant::ConsentHidesSwitch] {
        assert_catches(bug, || {
            let cluster = without_vnodes();
            let mut owners = Owners { cluster, calls: 0 };
            let nodes @ [a, b, c] = owners.nodes();
            nodes
                .iter()
                .for_each(|&it| owners.add_count(it, ReplicaCount::DEFAULT));
            owners.advance(3);
            owners.run(a, other_count()).unwrap();
            let now_ms = owners.now().wall_ms;
            owners.open_gate(b, now_ms);
            owners.open_gate(c, now_ms);
            owners.hold(&[Claim, Vote], b, &[a]);
            owners.hold(&[Vote], b, &[c]);
            owners.begin(b, create());
            owners.begin(a, create());
            owners.has_one_winner()
        });
    }
}

#[test]
fn an_emptied_bucket_blocks_no_other_one() {
    let (mut owners, nodes @ [a, b, c]) = Owners::new();
    owners.hold(&[Vote], a, &[b, c]);
    let ticket = owners.begin(a, create());
    nodes.iter().for_each(|&node| owners.drop_bucket(node));
    owners.free(Vote);
    let dropped = Err(OperationError::Refused(Refusal::Dropped));
    assert_eq!(owners.end(a, ticket), dropped);
    owners.advance(5);
    assert!(
        nodes
            .iter()
            .all(|&it| owners.vnode_at(it).open_intent().is_none())
    );
}

#[test]
fn all_owners_count_at_once_without_an_error_or_a_double() {
    for n in 1..=5 {
        let config = VnodeManagerConfig::default();
        let mut owners = Owners::of(StepCluster::new(n.into(), n, config));
        let nodes = (1..=n.into()).map(NodeId).cycle().take(20);
        let tickets = Vec::from_iter(nodes.map(|at| (at, owners.send(at, other_count()))));
        let results = tickets.into_iter().map(|(at, it)| owners.end(at, it));
        let counts = BTreeSet::from_iter(results.map(Result::unwrap));
        assert_eq!(counts, BTreeSet::from_iter(1..=20), "n = {n}");
    }
}

#[test]
fn a_proposer_that_hangs_costs_a_tenth_of_a_second() {
    let (mut owners, [a, b, _]) = Owners::new();
    owners.freeze(a);
    let began = owners.now().time;
    owners.run(b, create()).unwrap();
    assert!(owners.now().time.since(began) < Duration::from_millis(150));
}

#[test]
fn each_region_has_its_own_winner_across_a_cut() {
    let zones = ["east", "east", "east", "west", "west", "west"].into_iter();
    let zones = zones.map(|name| Zone::default().in_region(Region::new(name).unwrap()));
    let n = ReplicaCount::DEFAULT;
    let ring = of_zones(ClusterId(1), zones, QBits::new(0).unwrap(), n);
    let mut owners = Owners::of(StepCluster::on_ring(6, ring, vec![n]));
    for (east, west) in (1..=3).flat_map(|east| (4..=6).map(move |west| (east, west))) {
        owners.cut_link(NodeId(east), NodeId(west));
    }
    for first in [1, 4] {
        assert!(owners.run(NodeId(first), create()).is_ok());
        assert_eq!(owners.run(NodeId(first + 1), create()), NOT_CURRENT);
    }
}

/// A cluster whose owners choose intents.
struct Owners {
    cluster: StepCluster,
    calls: u64,
}

/// The count that a write has returned, or 0.
type Answer = Result<i128, OperationError>;

const NOT_CURRENT: Answer = Err(OperationError::Rejected(Rejected::NotCurrent));

impl std::ops::Deref for Owners {
    type Target = StepCluster;

    fn deref(&self) -> &StepCluster {
        &self.cluster
    }
}

impl std::ops::DerefMut for Owners {
    fn deref_mut(&mut self) -> &mut StepCluster {
        &mut self.cluster
    }
}

impl Owners {
    fn new() -> (Self, [NodeId; 3]) {
        let mut owners = Self::of(StepCluster::new(3, 3, VnodeManagerConfig::default()));
        let nodes = owners.nodes();
        owners.run(nodes[0], other_count()).unwrap();
        owners.advance(3);
        (owners, nodes)
    }

    fn of(mut cluster: StepCluster) -> Self {
        cluster.choose_intents();
        cluster.advance(3);
        Self { cluster, calls: 0 }
    }

    fn next_id(&mut self) -> OpId {
        self.calls += 1;
        OpId {
            client: self.calls.into(),
            sequence: 1,
        }
    }

    fn send_as(&mut self, at: NodeId, command: Command, operation: OpId) -> u64 {
        let majority = u8::from(self.vnode().n) / 2 + 1;
        let mut command = Command {
            operation,
            finished: Some(wire::Finished { start: 0, end: 0 }),
            ..command
        };
        let (name, _) = command.targets[0].prefix.keys();
        command.targets[0].prefix = self.prefix(std::str::from_utf8(&name).unwrap());
        let key = Selection::Key(command.targets[0].prefix.clone());
        command.read_back = command.keeps_results.then(|| Box::new(key));
        let mut operation = self.operation(command, majority, 0, false);
        if let ClientOperation::Write(write) = &mut operation {
            write.deadline = self.now().time.after(Duration::from_secs(5));
        }
        self.cluster.begin_operation(at, operation)
    }

    /// Hands a write to a coordinator, and lets no time pass.
    fn send(&mut self, at: NodeId, command: Command) -> u64 {
        let id = self.next_id();
        self.send_as(at, command, id)
    }

    /// Lets a write get as far as it can without a timeout.
    fn begin(&mut self, at: NodeId, command: Command) -> u64 {
        let id = self.next_id();
        self.begin_as(at, command, id)
    }

    fn begin_as(&mut self, at: NodeId, command: Command, operation: OpId) -> u64 {
        let ticket = self.send_as(at, command, operation);
        self.advance_in_steps(8, 1);
        ticket
    }

    fn end(&mut self, at: NodeId, ticket: u64) -> Answer {
        let count = |done: WriteDone| {
            let rows = done.rows.into_iter().flatten();
            rows.map(|(_, row)| Share::of(&row).unwrap().value()).sum()
        };
        for _ in 0..3_000 {
            if let Some(OperationResult::Written(result)) = self.cluster.take_result(ticket) {
                return result.map(count);
            }
            self.advance_in_steps(1, 2);
        }
        panic!("{at} never answers")
    }

    fn run(&mut self, at: NodeId, command: Command) -> Answer {
        let ticket = self.send(at, command);
        self.end(at, ticket)
    }

    fn wait(&mut self, ms: u64) {
        self.advance_in_steps(ms / 10, 10);
    }

    /// Cuts an owner off, and loses all held messages.
    fn lose(&mut self, owner: NodeId) {
        self.advance_in_steps(2, 1);
        self.cut(owner);
        self.drop_held();
    }

    fn vnode_at(&self, owner: NodeId) -> &protocol::vnode::Vnode {
        self.manager(owner).vnode(self.vnode()).unwrap()
    }

    /// Returns the rows of the contested key that have a version, with their leaves.
    fn rows_at(&mut self, owner: NodeId) -> Vec<(Leaf, Row)> {
        let rows = self.read(owner, KEY).unwrap().rows.into_iter();
        let rows = rows.filter(|keyed| !keyed.row.versions().is_empty());
        rows.map(|keyed| (keyed.key.leaf(), keyed.row)).collect()
    }

    fn has_value(&mut self, owner: NodeId) -> bool {
        let rows = self.rows_at(owner);
        rows.iter().any(|(leaf, _)| *leaf == Leaf::Value)
    }

    /// Ends all faults. Returns how many versions the contested key has then.
    fn settled_versions(&mut self) -> usize {
        self.heal();
        for message in [Claim, Vote, Voted, Store, Pull, Survey] {
            self.free(message);
        }
        self.wait(200);
        self.advance_in_steps(150, 100);
        let rows = self.rows_at(NodeId(1));
        rows.iter().map(|(_, row)| row.versions().len()).sum()
    }

    fn has_one_winner(&mut self) -> bool {
        self.settled_versions() == 1
    }
}

fn without_vnodes() -> StepCluster {
    let ring = of_equal_nodes(
        ClusterId(1),
        3,
        QBits::new(0).unwrap(),
        ReplicaCount::DEFAULT,
    );
    StepCluster::on_ring(3, ring, Vec::new())
}

const KEY: &str = "x";

fn of_key(key: &str, action: Action) -> Command {
    let mut command = simulator::step_cluster::command(0, action);
    command.targets[0].prefix = simulator::step_cluster::prefix(ReplicaCount::DEFAULT, key);
    command.targets[0].context = Context::default();
    command
}

fn plain(action: Action) -> Command {
    of_key(KEY, action)
}

/// Returns a put that requires that the contested key is missing.
fn create() -> Command {
    let mut command = plain(Action::Put(Bytes::new()));
    command.targets[0].only_if_current = true;
    command
}

fn delete() -> Command {
    plain(Action::Clear(None))
}

/// Returns an increment of another key, which returns its count.
fn other_count() -> Command {
    Command {
        keeps_results: true,
        ..of_key("y", Action::Increment(1))
    }
}
