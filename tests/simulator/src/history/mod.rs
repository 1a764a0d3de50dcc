//! What clients were told about strong keys and leases, and whether that can be explained.
//!
//! - The operations on each key are linearizable, and its versions only grow (`search`).
//! - All answers to the attempts of one write are equal.
//! - No two clients rely on a lease at the same time, and its fencing tokens only grow.

mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use protocol::mutants::{Mutant, is_active};
use wire::{StrongAction, StrongResponse, lease_validity};

/// The history of some keys and leases, which are known by numbers.
#[derive(Debug, Default)]
pub struct History {
    operations: Vec<Operation>,
    /// Counts calls and answers, in the order of true time.
    steps: u64,
    /// When each client relied on a lease.
    tenures: BTreeMap<Holder, Range<Duration>>,
}

/// A lease, a fencing token, and the acquisition that got it.
type Holder = (usize, u64, u64);

/// A read or a write, with all its attempts.
#[derive(Debug)]
struct Operation {
    key: usize,
    action: StrongAction,
    called: u64,
    /// The first answer, and when it came.
    answer: Option<(StrongResponse, u64)>,
    /// The client was told that it has no effect.
    is_withdrawn: bool,
}

/// A node has answered that a client holds a lease.
#[derive(Debug, Clone, Copy)]
pub struct Grant {
    /// The lease.
    pub lease: usize,
    /// The acquisition, which is the same in all renewals.
    pub acquisition: u64,
    /// The fencing token.
    pub token: u64,
    /// The time to live.
    pub ttl: Duration,
    /// When the request was sent.
    pub sent: Duration,
    /// When the answer arrived.
    pub answered: Duration,
}

impl History {
    /// Records the first attempt of a read or a write. Returns its number.
    pub fn call(&mut self, key: usize, action: StrongAction) -> usize {
        self.steps += 1;
        self.operations.push(Operation {
            key,
            action,
            called: self.steps,
            answer: None,
            is_withdrawn: false,
        });
        self.operations.len() - 1
    }

    /// Records an answer to an attempt.
    ///
    /// # Errors
    /// If another attempt has had another outcome.
    pub fn answer(&mut self, operation: usize, mut response: StrongResponse) -> Result<(), String> {
        self.steps += 1;
        if let StrongResponse::Written { is_repeated, .. } = &mut response {
            *is_repeated = false;
        }
        let answer = &mut self.operations[operation].answer;
        match answer.get_or_insert_with(|| (response.clone(), self.steps)) {
            (first, _) if *first == response => Ok(()),
            (first, _) => Err(format!(
                "operation {operation} has ended as {first:?}, and again as {response:?}"
            )),
        }
    }

    /// Records that all attempts of an operation have failed as not applied.
    pub fn withdraw(&mut self, operation: usize) {
        self.operations[operation].is_withdrawn = true;
    }

    /// Records a grant. Returns until when the client relies on it, in true time. The client's
    /// clock is as slow as the guarantee allows.
    pub fn hold(&mut self, grant: Grant) -> Duration {
        let from = if is_active(Mutant::LeaseCountedFromAnswer) {
            grant.answered
        } else {
            grant.sent
        };
        let until = from + lease_validity(grant.ttl) * 100 / 98;
        let tenure = self
            .tenures
            .entry((grant.lease, grant.token, grant.acquisition));
        tenure.or_insert(grant.answered..until).end = until;
        until
    }

    /// Records that a client no longer relies on an acquisition.
    pub fn release(&mut self, acquisition: u64, at: Duration) {
        for (_, tenure) in self
            .tenures
            .iter_mut()
            .filter(|((.., it), _)| *it == acquisition)
        {
            tenure.end = tenure.end.min(at);
        }
    }

    /// Checks all that was recorded.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(&self) -> Result<(), String> {
        let mut of_keys = BTreeMap::<usize, Vec<&Operation>>::new();
        for operation in self.operations.iter().filter(|it| !it.is_withdrawn) {
            of_keys.entry(operation.key).or_default().push(operation);
        }
        for (key, operations) in of_keys {
            search::linearize(&operations)
                .map_err(|what| format!("key {key} is not linearizable: {what}"))?;
        }
        let tenures: Vec<_> = self
            .tenures
            .iter()
            .filter(|(_, time)| !time.is_empty())
            .collect();
        for pair in tenures.windows(2) {
            let [
                ((lease, token, _), time),
                ((other, next_token, _), next_time),
            ] = pair
            else {
                continue;
            };
            if lease == other && (token == next_token || next_time.start < time.end) {
                return Err(format!(
                    "lease {lease} was held with token {token} in {time:?}, and with token \
                     {next_token} in {next_time:?}"
                ));
            }
        }
        Ok(())
    }
}
