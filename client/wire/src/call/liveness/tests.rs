//! Tests of calls beside nodes that die, hang or are slow, in virtual time.

use std::collections::BTreeMap;
use std::time::Duration;

use self::Fate::{Hangs, Killed, Rejected, Runs, Stopped};
use super::{Link, LinkState};
use crate::call::tests::write;
use crate::call::{
    Access, AttemptReport, Budget, Call, CallSettings, Cause, Decision, Ranking, StopReason,
};
use crate::mutants::{Mutant, assert_catches};
use crate::{FailureKind, Mutation, Outcome, Request};
use ring::NodeId;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);
const REFUSAL: Cause = Cause::Failed(FailureKind::NotCurrent);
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
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

impl Client {
    fn new(fates: [Fate; 3], is_exact: bool) -> Self {
        let (mut ranking, mut budget) = (Ranking::default(), Budget::new(Duration::ZERO));
        let settings = CallSettings {
            access: Access::Write,
            timeout: Duration::from_secs(300),
            max_retries: 10,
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
        }
    }

    fn plain(fates: [Fate; 3]) -> Self {
        Self::new(fates, false)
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
        self.report(AttemptReport::new(node, cause, outcome))
    }

    fn report(&mut self, mut report: AttemptReport) -> Option<Decision> {
        let (liveness, budget) = (&self.ranking.liveness, &mut self.budget);
        (self.call).handle_failure(self.now, &mut report, 3, liveness, budget, 0.5)
    }
}

#[test]
fn a_write_leaves_a_silent_node_without_any_budget() {
    for is_conditional in [false, true] {
        for fate in [Hangs, Killed, Rejected] {
            let hedge = Client::new([fate, Runs, Runs], is_conditional).hedge();
            assert_eq!(hedge, Some((B, 51)));
        }
    }
    assert_eq!(Client::plain([Stopped, Runs, Runs]).hedge(), Some((B, 81)));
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
fn only_a_final_refusal_settles_an_attempt_at_a_silent_node() {
    assert_catches(Mutant::RefusalBelieved, || {
        let outcomes = [(false, Outcome::MaybeApplied), (true, Outcome::NotApplied)];
        outcomes.into_iter().all(|(is_final, outcome)| {
            let mut client = Client::new([Killed, Runs, Runs], true);
            client.hedge().unwrap();
            let decision = client.report(AttemptReport {
                is_final,
                ..AttemptReport::new(B, REFUSAL, Outcome::NotApplied)
            });
            decision == Some(Decision::Stop(StopReason::Final)) && client.call.outcome() == outcome
        })
    });
}

#[test]
fn the_refusal_of_a_first_try_is_asked_for_again_beside_a_hedge_in_doubt() {
    let mut client = Client::new([Hangs, Runs, Runs], true);
    client.hedge().unwrap();
    client.ranking.liveness.handle_heard(client.now, A);
    assert_eq!(client.fail(B, Cause::NoAnswer, Outcome::MaybeApplied), None);
    let decision = client.fail(A, REFUSAL, Outcome::NotApplied);
    assert!(matches!(decision, Some(Decision::Retry { .. })));
}

#[test]
fn a_hedge_whose_node_dies_too_is_hedged_again() {
    let mut client = Client::plain([Killed, Runs, Runs]);
    assert_eq!(client.hedge(), Some((B, 51)));
    client.fates = [Killed, Killed, Runs];
    assert_eq!(client.hedge(), Some((C, 102)));
}

#[test]
fn a_timeout_at_a_silent_node_is_retried_without_any_budget() {
    let mut client = Client::plain([Hangs; 3]);
    assert_eq!(client.hedge_before(ms(500)), None);
    let decision = client.fail(A, Cause::NoAnswer, Outcome::MaybeApplied);
    assert!(matches!(decision, Some(Decision::Retry { .. })));
}
