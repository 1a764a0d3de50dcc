//! The availability of rights: right after an addition, and while an owner is unreachable.

use crate::bounded_counters::convergence::ROUNDS;
use crate::bounded_counters::options::CounterFaults;
use crate::bounded_counters::run::CounterRun;
use protocol::vnode::Rejected;

const NO_FAULTS: CounterFaults = CounterFaults {
    restarts: false,
    losses: false,
    time_jumps: false,
    event_log_bytes: u64::MAX,
};

impl CounterRun {
    /// Creates three owners on a network without faults, and adds to the counter through the first
    /// one.
    fn with_balance(seed: u64, amount: i64) -> Self {
        let mut run = Self::new(seed, NO_FAULTS);
        run.loss = 0.0;
        run.settle(2);
        let add = run.oracle.begin(amount, run.now_ms);
        run.send(0, add);
        run.deliver_all();
        run
    }

    /// Spends through an owner. Returns the reason if the spend is refused.
    fn spend(&mut self, node: usize, amount: i64) -> Option<Rejected> {
        let spend = self.oracle.begin(-amount, self.now_ms);
        self.send(node, spend);
        self.deliver_all();
        let mut rounds = 0;
        while !self.oracle.is_applied(spend) {
            if let Some(refusal) = self.refusal(spend) {
                return Some(refusal);
            }
            assert!(
                rounds < ROUNDS,
                "every spend is answered before its deadline"
            );
            rounds += 1;
            self.settle(1);
        }
        None
    }
}

#[test]
fn a_spend_right_after_an_addition_does_not_wait_for_a_periodic_round() {
    for node in 0..3 {
        let mut run = CounterRun::with_balance(node as u64, 9);
        let before = run.now_ms;
        assert_eq!(run.spend(node, 9), None);
        assert_eq!(run.now_ms, before, "no time has passed");
        let value = 0;
        let insufficient = Rejected::Insufficient {
            asked: 1,
            available: 0,
            value,
        };
        assert_eq!(run.spend(node, 1), Some(insufficient));
    }
}

#[test]
fn two_thirds_can_be_spent_while_one_owner_is_unreachable() {
    for away in 0..3 {
        let mut run = CounterRun::with_balance(10 + away as u64, 300);
        run.settle(ROUNDS);
        run.cut = (away, u64::MAX);
        let spender = (away + 1) % 3;
        let spends = (0..300).map_while(|_| run.spend(spender, 1).is_none().then_some(1));
        assert_eq!(spends.sum::<u64>(), 200);
        let out_of_reach = Rejected::OutOfReach {
            asked: 1,
            value: 100,
            away: 100,
            waits_for: run.nodes[away].id,
        };
        // The owner is now known to be unreachable, so the next spend does not wait for it.
        let before = run.now_ms;
        assert_eq!(run.spend(spender, 1), Some(out_of_reach));
        assert_eq!(run.now_ms, before);
        run.cut = (away, 0);
        run.settle(ROUNDS);
        assert_eq!(run.spend(spender, 100), None);
        assert!(matches!(
            run.spend(spender, 1),
            Some(Rejected::Insufficient { value: 0, .. })
        ));
    }
}

#[test]
fn an_addition_while_an_owner_is_unreachable_cannot_be_spent_until_it_returns() {
    let mut run = CounterRun::with_balance(20, 1);
    run.settle(2);
    run.cut = (2, u64::MAX);
    run.settle(2);
    let add = run.oracle.begin(5, run.now_ms);
    run.send(0, add);
    run.deliver_all();
    for node in [0, 1] {
        let refused = run.spend(node, 5);
        assert!(
            matches!(
                refused,
                Some(Rejected::OutOfReach {
                    value: 6,
                    away: 0,
                    ..
                })
            ),
            "{refused:?}"
        );
    }
    run.cut = (2, 0);
    run.settle(ROUNDS);
    assert_eq!(run.spend(1, 5), None);
}
