//! The oracle: records all operations of clients, and checks that no more was spent than added.

use crate::bounded_counters::replica_on_disk::ReplicaOnDisk;
use crdt::Dot;

/// All operations of a run.
#[derive(Debug, Default)]
pub(crate) struct CounterOracle {
    operations: Vec<Operation>,
}

/// An operation, which must count once however often it is sent.
#[derive(Debug)]
struct Operation {
    amount: i64,
    first_ms: u64,
    /// The events that owners created for it.
    dots: Vec<Dot>,
    /// Whether two owners had it when the client received its answer.
    acknowledged: bool,
}

impl CounterOracle {
    /// Records a new operation and returns its number.
    pub(crate) fn begin(&mut self, amount: i64, first_ms: u64) -> usize {
        self.operations.push(Operation {
            amount,
            first_ms,
            dots: Vec::new(),
            acknowledged: false,
        });
        self.operations.len() - 1
    }

    pub(crate) fn count(&self) -> usize {
        self.operations.len()
    }

    /// Returns the amount and the age of an operation.
    pub(crate) fn amount_and_age(&self, operation: usize, now_ms: u64) -> (i64, u64) {
        let Operation {
            amount, first_ms, ..
        } = self.operations[operation];
        (amount, now_ms - first_ms)
    }

    pub(crate) fn applied(&mut self, operation: usize, dot: Dot) {
        self.operations[operation].dots.push(dot);
    }

    /// Returns whether any owner has applied the operation.
    pub(crate) fn is_applied(&self, operation: usize) -> bool {
        !self.operations[operation].dots.is_empty()
    }

    pub(crate) fn acknowledged(&mut self, operation: usize) {
        self.operations[operation].acknowledged = true;
    }

    /// Returns how many operations were applied more than once.
    pub(crate) fn duplicates(&self) -> usize {
        let operations = self.operations.iter();
        operations
            .filter(|operation| operation.dots.len() > 1)
            .count()
    }

    /// Checks that no more was spent than added, in all operations that are acknowledged or on a
    /// disk. Returns the difference.
    pub(crate) fn check(&self, nodes: &[ReplicaOnDisk]) -> Result<i128, String> {
        let mut added = 0;
        let mut spent = 0;
        for operation in &self.operations {
            if !operation.acknowledged && !is_there(operation, nodes) {
                continue;
            }
            let amount = i128::from(operation.amount);
            added += amount.max(0);
            spent += (-amount).max(0);
        }
        if spent > added {
            return Err(format!("{spent} was spent, but only {added} added"));
        }
        Ok(added - spent)
    }

    /// Returns an acknowledged operation that is on no disk.
    pub(crate) fn lost_operation(&self, nodes: &[ReplicaOnDisk]) -> Option<usize> {
        let mut operations = self.operations.iter();
        operations.position(|operation| operation.acknowledged && !is_there(operation, nodes))
    }
}

fn is_there(operation: &Operation, nodes: &[ReplicaOnDisk]) -> bool {
    let mut clocks = nodes.iter().map(|node| node.vnode().clock());
    clocks.any(|clock| operation.dots.iter().any(|&dot| clock.contains(dot)))
}
