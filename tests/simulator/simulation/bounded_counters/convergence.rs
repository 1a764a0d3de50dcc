//! The end of a schedule: the network is healed, and then all owners must be equal, the counter
//! must stop changing, and all of it can be spent.

use crate::bounded_counters::options::CounterCoverage;
use crate::bounded_counters::run::CounterRun;

impl CounterRun {
    pub(crate) fn finish(mut self) -> Result<CounterCoverage, String> {
        self.loss = 0.0;
        self.cut = (0, 0);
        self.settle(ROUNDS);
        self.coverage.duplicates = self.oracle.duplicates() as u64;
        if let Some(operation) = self.oracle.lost_operation(&self.nodes) {
            return Err(format!(
                "operation {operation} was acknowledged, but no disk has it"
            ));
        }
        let asked = self.oracle.check(&self.nodes)?;
        let expected = if self.faults.time_jumps {
            asked.min(self.nodes[0].balance())
        } else {
            asked
        };
        self.check_balance(expected)?;
        self.check_idle()?;
        if expected > 0 {
            self.spend_all(expected)?;
        }
        Ok(self.coverage)
    }

    fn check_balance(&self, expected: i128) -> Result<(), String> {
        for node in &self.nodes {
            let balance = node.balance();
            let ledger = node.ledger();
            if balance != expected {
                return Err(format!(
                    "at the end {:?} shows {balance}, expected {expected}",
                    node.id
                ));
            }
            let held = (1..=3).map(|node| i128::from(ledger.rights_of(node)));
            if held.sum::<i128>() != expected {
                return Err(format!(
                    "at the end the rights do not add up to the value: {ledger:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that an idle counter stops giving rights and writing, and that its rights are
    /// spread.
    fn check_idle(&mut self) -> Result<(), String> {
        let written = |run: &Self| run.nodes.iter().map(|node| node.written).sum::<usize>();
        let before = written(self);
        let given = self.coverage.given;
        self.settle(ROUNDS);
        if (written(self), self.coverage.given) != (before, given) {
            let after = written(self);
            let given = self.coverage.given - given;
            return Err(format!(
                "the idle counter wrote {} keys and gave rights {given} times",
                after - before
            ));
        }
        let ledger = self.nodes[0].ledger();
        let held = [1, 2, 3].map(|node| ledger.rights_of(node));
        let part = held.iter().sum::<u64>() / 3;
        if held.iter().any(|&rights| rights * 8 < part * 7) {
            return Err(format!("the rights are not evenly spread: {held:?}"));
        }
        Ok(())
    }

    /// Spends the whole value through one node, which has to request rights from the others.
    fn spend_all(&mut self, value: i128) -> Result<(), String> {
        let amount = i64::try_from(value).expect("clients add small amounts");
        let operation = self.oracle.begin(-amount, self.now_ms);
        let node = self.rng.usize(..3);
        for _ in 0..ROUNDS {
            self.send(node, operation);
            // A spend considers owners unreachable if they take too long, so deliver at once.
            self.deliver_all();
            self.settle(2);
            if self.oracle.is_applied(operation) {
                return self.check_balance(0);
            }
        }
        Err(format!(
            "{value} cannot be spent: {:?}",
            self.nodes[node].ledger()
        ))
    }
}

/// The number of rounds after which nothing may change any more.
pub(crate) const ROUNDS: usize = 36;
