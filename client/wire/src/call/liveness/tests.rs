//! Tests of calls beside nodes that die, hang or are slow, in virtual time.

use std::collections::BTreeMap;
use std::time::Duration;

use self::Fate::{Hangs, Killed, Rejected, Runs, Stopped};
use super::{Knock, Link, LinkState};
use crate::call::tests::write;
use crate::call::{
    Access, AttemptReport, Budget, Call, CallSettings, Cause, DEFAULT_GRACE, Decision, Ranking,
    StopReason,
};
use crate::mutants::{Mutant, assert_catches};
use crate::{FailureKind, KnockResult, Mutation, Outcome, Request};
use ring::NodeId;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);
const NODES: [NodeId; 3] = [A, B, C];

/// How a node treats pings. No node answers the request itself.
#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Runs,
    Hangs,
    Killed,
    /// Runs, but a firewall rejects the packets of this client.
    Rejected,
    /// Has said goodbye, and its machine is off.
    Stopped,
}

/// A client with an empty retry budget, and one increment that was sent to A.
struct Client {
    fates: [Fate; 3],
    round_trip: Duration,
    now: Duration,
    ranking: Ranking,
    budget: Budget,
    call: Call<()>,
    /// When each open ping was sent, and when its timer is due.
    pings: BTreeMap<NodeId, (Duration, Duration)>,
    pings_sent: u32,
    /// The answers of witnesses, each with its time and the node that it is about.
    knocks: Vec<(Duration, NodeId, KnockResult)>,
    witnesses: Vec<NodeId>,
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

impl Client {
    fn new(fates: [Fate; 3], is_exact: bool, grace: Duration) -> Self {
        let (mut ranking, mut budget) = (Ranking::default(), Budget::new(Duration::ZERO));
        let settings = CallSettings {
            access: Access::Write,
            timeout: Duration::from_secs(300),
            max_retries: 10,
            grace,
            may_hedge: false,
            is_large: false,
        };
        let mut increment = write(Mutation::Increment(1));
        increment.return_value = is_exact;
        let request = Request::Write(increment);
        let mut call = Call::new(Duration::ZERO, &request, settings, &mut budget);
        while budget.take(Duration::ZERO) {}
        for node in NODES {
            ranking.liveness.handle_heard(Duration::ZERO, node);
        }
        call.begin_round(Duration::ZERO, &NODES, &mut ranking);
        Self {
            fates,
            round_trip: ms(1),
            now: Duration::ZERO,
            ranking,
            budget,
            call,
            pings: BTreeMap::new(),
            pings_sent: 0,
            knocks: Vec::new(),
            witnesses: Vec::new(),
        }
    }

    fn plain(fates: [Fate; 3]) -> Self {
        Self::new(fates, false, DEFAULT_GRACE)
    }

    /// Returns the next hedge within ten seconds, with its time in milliseconds.
    fn hedge(&mut self) -> Option<(NodeId, u128)> {
        self.hedge_before(ms(10_000))
    }

    fn hedge_before(&mut self, end: Duration) -> Option<(NodeId, u128)> {
        while self.now < end {
            self.now += ms(1);
            let now = self.now;
            self.pings
                .clone()
                .into_iter()
                .for_each(|ping| self.drive(ping));
            self.drive_knocks();
            if self.ranking.liveness.take_news() || self.call.poll_timeout() <= Some(now) {
                let (ranking, budget) = (&mut self.ranking, &mut self.budget);
                if let Some(hedge) = self.call.handle_timeout(now, &NODES, ranking, budget) {
                    return Some((hedge.node, now.as_millis()));
                }
            }
            while let Some(node) = self.ranking.liveness.poll_ping() {
                self.pings_sent += 1;
                self.drive((node, (now, now)));
            }
        }
        None
    }

    fn fate(&self, node: NodeId) -> Fate {
        self.fates[usize::try_from(node.0 - 1).unwrap()]
    }

    fn drive_knocks(&mut self) {
        let now = self.now;
        while let Some(Knock { node, witness }) = self.ranking.liveness.poll_knock() {
            self.witnesses.push(witness);
            let (took, result) = match self.fate(node) {
                Runs | Rejected => (ms(2), KnockResult::Answered),
                Killed => (ms(51), KnockResult::Refused),
                Hangs | Stopped => (ms(51), KnockResult::Unanswered),
            };
            if self.fate(witness) == Runs {
                self.knocks.push((now + took, node, result));
            }
        }
        for (_, node, result) in self.knocks.extract_if(.., |(at, ..)| *at <= now) {
            self.ranking.liveness.handle_knock(now, node, result);
        }
    }

    fn drive(&mut self, (node, (sent, due)): (NodeId, (Duration, Duration))) {
        let fate = self.fate(node);
        let (now, liveness) = (self.now, &mut self.ranking.liveness);
        if fate == Runs && now >= sent + self.round_trip {
            liveness.handle_heard(now, node);
            assert!(!liveness.handle_ping_end(now, node));
            self.pings.remove(&node);
        } else if due <= now {
            let link = Link {
                state: match fate {
                    Stopped => LinkState::AfterGoodbye,
                    Runs | Hangs | Killed | Rejected => LinkState::Open,
                },
                round_trip: self.round_trip,
            };
            let wait = liveness.handle_ping_timeout(now, node, link).unwrap();
            self.pings.insert(node, (sent, wait.until));
            if wait.checks_port && matches!(fate, Killed | Rejected) {
                liveness.handle_refused(node);
            }
        }
    }

    fn fail(&mut self, node: NodeId, cause: Cause, outcome: Outcome) -> Option<Decision> {
        let mut report = AttemptReport::new(node, cause, outcome);
        let (liveness, budget) = (&self.ranking.liveness, &mut self.budget);
        (self.call).handle_failure(self.now, &mut report, 3, liveness, budget, 0.5)
    }
}

#[test]
fn a_write_leaves_a_silent_node_without_any_budget() {
    // A witness has answered its ping before the write moves there.
    for (fate, at) in [(Hangs, 51), (Killed, 50), (Rejected, 50)] {
        assert_eq!(Client::plain([fate, Runs, Runs]).hedge(), Some((B, at)));
    }
}

#[test]
fn only_a_node_that_may_still_run_gets_the_grace() {
    let hedge = |fate, grace| Client::new([fate, Runs, Runs], true, grace).hedge();
    assert_eq!(hedge(Hangs, DEFAULT_GRACE), Some((B, 1_051)));
    assert_eq!(hedge(Hangs, ms(300)), Some((B, 351)));
    assert_eq!(hedge(Hangs, Duration::MAX), None);
    assert_eq!(hedge(Killed, DEFAULT_GRACE), Some((B, 81)));
    assert_eq!(hedge(Stopped, DEFAULT_GRACE), Some((B, 271)));
}

#[test]
fn a_refusal_that_the_next_owner_refutes_leaves_the_grace() {
    assert_catches(Mutant::RefusalUnwitnessed, || {
        let mut client = Client::new([Rejected, Runs, Runs], true, DEFAULT_GRACE);
        client.hedge() == Some((B, 1_050)) && client.witnesses == [B]
    });
}

#[test]
fn a_witness_that_hangs_is_replaced() {
    let mut client = Client::new([Killed, Hangs, Runs], true, DEFAULT_GRACE);
    let (node, at) = client.hedge().unwrap();
    assert!(node == C && at < 400, "{node} {at}");
}

#[test]
fn a_node_that_is_killed_while_it_hangs_loses_the_rest_of_its_grace() {
    let mut client = Client::new([Hangs, Runs, Runs], true, DEFAULT_GRACE);
    assert_eq!(client.hedge_before(ms(400)), None);
    client.fates[0] = Killed;
    assert!(client.hedge_before(ms(600)).is_some());
}

#[test]
fn a_node_that_answers_within_its_grace_keeps_the_write() {
    let mut client = Client::new([Hangs, Runs, Runs], true, DEFAULT_GRACE);
    assert_eq!(client.hedge_before(ms(900)), None);
    client.fates = [Runs; 3];
    assert_eq!(client.hedge(), None);
}

#[test]
fn the_first_answer_after_the_clients_own_outage_condemns_no_other_node() {
    for (fate, is_hedged) in [(Runs, false), (Hangs, true)] {
        let mut client = Client::plain([Hangs; 3]);
        assert_eq!(client.hedge_before(ms(500)), None);
        client.fates = [Hangs, Runs, Runs];
        assert_eq!(client.hedge_before(ms(510)), None);
        client.fates[0] = fate;
        assert_eq!(client.hedge_before(ms(700)).is_some(), is_hedged);
    }
}

#[test]
fn a_slow_answer_costs_few_pings_and_no_hedge_on_any_link() {
    for round_trip in [1, 150] {
        let mut client = Client::plain([Runs; 3]);
        client.round_trip = ms(round_trip);
        assert_eq!(client.hedge(), None);
        assert!(client.pings_sent <= 25, "{}", client.pings_sent);
    }
}

#[test]
fn a_client_that_hears_no_node_moves_nothing() {
    assert_catches(Mutant::SubstituteUnheard, || {
        Client::plain([Hangs; 3]).hedge().is_none()
    });
    assert_eq!(Client::plain([Hangs, Hangs, Runs]).hedge(), Some((C, 81)));
}

#[test]
fn a_client_that_was_paused_blames_no_node() {
    let mut client = Client::plain([Hangs, Runs, Runs]);
    assert_eq!(client.hedge_before(ms(25)), None);
    client.now += ms(3_000);
    // The answer has arrived during the pause, and is read a moment after the timers have fired.
    assert_eq!(client.hedge_before(ms(3_030)), None);
    assert!(!client.ranking.liveness.is_silent(A));
    client.fates = [Runs; 3];
    assert_eq!(client.hedge(), None);
}

#[test]
fn a_refusal_beside_a_silent_node_ends_the_call_with_an_unknown_outcome() {
    let mut client = Client::new([Killed, Runs, Runs], true, DEFAULT_GRACE);
    client.hedge().unwrap();
    let refusal = Cause::Failed(FailureKind::NotCurrent);
    let decision = client.fail(B, refusal, Outcome::NotApplied);
    assert_eq!(decision, Some(Decision::Stop(StopReason::Final)));
    assert_eq!(client.call.outcome(), Outcome::MaybeApplied);
}

#[test]
fn a_hedge_whose_node_dies_too_is_hedged_again() {
    let mut client = Client::plain([Killed, Runs, Runs]);
    assert_eq!(client.hedge(), Some((B, 50)));
    client.fates = [Killed, Killed, Runs];
    // B is already being pinged as a witness, so only `EARLIEST_WRITE_HEDGE` has to pass.
    assert_eq!(client.hedge(), Some((C, 90)));
}

#[test]
fn a_timeout_at_a_silent_node_is_retried_without_any_budget() {
    let mut client = Client::plain([Hangs; 3]);
    assert_eq!(client.hedge_before(ms(500)), None);
    let decision = client.fail(A, Cause::NoAnswer, Outcome::MaybeApplied);
    assert!(matches!(decision, Some(Decision::Retry { .. })));
}
