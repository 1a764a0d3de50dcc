//! A bounded counter is never oversold: clients are told of no more sales than they have added, and
//! no read shows a negative value.
//!
//! A spend is forgotten only with the disks of all owners that have acknowledged it. So a spend
//! counts here while some node is bound to keep it.

use super::Observation;
use crate::sim::ledger::{ClientOutcome, Ledger};
use crdt::Dot;
use wire::{Kind, State};

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let is_stock = |subject: usize| ledger.subjects[subject].kind == Kind::BoundedCounter;
    match *observation {
        Observation::Acknowledged(acked, _) => {
            let subject = ledger.operations[acked.operation].subject;
            match is_stock(subject).then(|| most_left(subject, ledger)) {
                Some(left @ ..0) if !ledger.has_unknown_loss => {
                    Err(format!("{} more was sold than added", -left))
                }
                _ => Ok(()),
            }
        }
        Observation::Heard(read, &State::Counter(left @ ..0)) if is_stock(read.subject) => {
            Err(format!("a read shows a stock of {left}"))
        }
        _ => Ok(()),
    }
}

/// Returns an upper bound of the stock: all possible additions, less the certain sales.
fn most_left(subject: usize, ledger: &Ledger) -> i64 {
    let is_kept = |dots: &[Dot]| dots.iter().any(|&dot| ledger.holders(dot) > 0);
    let operations = ledger.operations.iter().enumerate();
    let counted = operations.filter(|(index, operation)| {
        let mut acked = ledger.acked(subject).iter();
        match operation.stock_change(subject) {
            ..0 => acked.any(|acked| acked.operation == *index && is_kept(&acked.dots)),
            _ => !matches!(operation.ended, Some((_, ClientOutcome::NotApplied))),
        }
    });
    counted
        .map(|(_, operation)| operation.stock_change(subject))
        .sum()
}
