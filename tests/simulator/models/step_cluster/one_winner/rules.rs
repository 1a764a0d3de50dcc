//! Conditional writes that a majority chooses: what goes wrong without each rule.
//!
//! A is the first owner and the proposer when a trace begins. Most traces let two callers create
//! one key, and hold if the healed cluster shows a single version of it.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::{NOT_CURRENT, Owners, create, delete, other_count, plain, without_vnodes};
use crate::step_cluster::ring_changes::begin_to_leave;
use protocol::coordinator::OperationError;
use protocol::disk_space::Room;
use protocol::messages::Refusal;
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::{Action, Command, Requirement, TargetExpiry};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::change::Phase;
use ring::{ClusterId, NodeId, QBits, Region, ReplicaCount, Zone};
use simulator::rings::of_zones;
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
    for bug in [Mutant::LastConsentSkipped, Mutant::ConsentHidesSwitch] {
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
