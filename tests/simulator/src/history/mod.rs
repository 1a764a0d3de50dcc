//! Records the answers that clients got about strong keys and leases, and checks these rules:
//!
//! - The operations on each key are linearizable, and its versions only grow (`search`).
//! - A value with a time to live may vanish, but not before that time has passed.
//! - All answers to the attempts of one write are equal.
//! - No two clients rely on a lease at the same time, and its fencing tokens only grow.

mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use wire::{StrongAction, StrongResponse};

/// The history of some keys, which are known by numbers, and of one lease.
#[derive(Debug, Default)]
pub struct History {
    operations: Vec<Operation>,
    /// Counts calls and answers, in the order of true time.
    steps: u64,
    now: Duration,
    /// When each client relied on a lease.
    tenures: BTreeMap<Holder, Range<Duration>>,
}

/// A fencing token, and the acquisition that got it.
type Holder = (u64, u64);

/// A read or a write, with all its attempts.
#[derive(Debug)]
struct Operation {
    key: usize,
    action: StrongAction,
    called: u64,
    /// The true times of the call and of the answer.
    during: Range<Duration>,
    /// The first answer, and when it came.
    answer: Option<(StrongResponse, u64)>,
    /// The client was told that the operation had no effect.
    is_withdrawn: bool,
}

impl History {
    /// Sets the true time of the next calls and answers.
    pub fn set_time(&mut self, now: Duration) {
        self.now = now;
    }

    /// Records the first attempt of a read or a write. Returns its number.
    pub fn call(&mut self, key: usize, action: StrongAction) -> usize {
        self.steps += 1;
        self.operations.push(Operation {
            key,
            action,
            called: self.steps,
            during: self.now..Duration::MAX,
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
        let Operation { answer, during, .. } = &mut self.operations[operation];
        during.end = during.end.min(self.now);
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

    /// Records that a holder relies on the lease during `time`, which replaces the rest of the
    /// holder's earlier period. Times are true times, not those of a client's clock.
    pub fn hold(&mut self, acquisition: u64, fencing_token: u64, time: Range<Duration>) {
        let tenure = self.tenures.entry((fencing_token, acquisition));
        let tenure = tenure.or_insert(time.clone());
        if time.start <= tenure.end {
            tenure.end = time.end;
        }
    }

    /// Checks the operations on keys.
    ///
    /// # Errors
    /// The first violation.
    pub fn check_keys(&self) -> Result<(), String> {
        let mut of_keys = BTreeMap::<usize, Vec<&Operation>>::new();
        for operation in self
            .operations
            .iter()
            .filter(|operation| !operation.is_withdrawn)
        {
            of_keys.entry(operation.key).or_default().push(operation);
        }
        for (key, operations) in of_keys {
            search::linearize(&operations)
                .map_err(|what| format!("key {key} is not linearizable: {what}"))?;
        }
        Ok(())
    }

    /// Checks the holders of the lease.
    ///
    /// # Errors
    /// The first violation.
    pub fn check_lease(&self) -> Result<(), String> {
        let tenures = self.tenures.iter().filter(|(_, time)| !time.is_empty());
        for (((token, _), time), ((next_token, _), next_time)) in
            tenures.clone().zip(tenures.skip(1))
        {
            if token == next_token || next_time.start < time.end {
                return Err(format!(
                    "the lease was held with token {token} in {time:?}, and with token \
                     {next_token} in {next_time:?}"
                ));
            }
        }
        Ok(())
    }
}
