//! What clients have asked of this node without the right to it, for `starling access audit`, and
//! the limit on how many refusals are logged.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Lack, Policy};
use crate::base::meter::Meter;
use common::time::Time;
use wire::{AccessAudit, MissingRight, Right, Role};

/// The most missing rights that a node lists.
pub const MAX_AUDITED: usize = 4_096;
/// The most of them for one client, which can invent names of buckets.
pub const MAX_AUDITED_OF_CLIENT: usize = 256;

/// The requests that the rules have not allowed since the start of the node.
#[derive(Debug, Default)]
pub struct Refusals {
    missing: BTreeMap<Role, Missing>,
    /// The entries in `missing`.
    count: usize,
    /// The requests for which there was no room.
    omitted: u64,
    logs: BTreeMap<Role, LogBudget>,
    /// The budget that requesters share when `logs` is full.
    shared_log: LogBudget,
}

/// What one requester has lacked, by right and bucket. The bucket is empty if there is none.
type Missing = BTreeMap<Option<Right>, BTreeMap<String, Attempts>>;

#[derive(Debug)]
struct Attempts {
    count: u64,
    action: &'static str,
    from: SocketAddr,
    at: Time,
}

#[derive(Debug, Default)]
struct LogBudget {
    meter: Meter,
    left_out: u64,
}

impl Refusals {
    /// Records a request that the rules do not allow, whether it was refused or not.
    pub fn record(
        &mut self,
        now: Time,
        who: &Role,
        from: SocketAddr,
        action: &'static str,
        lack: &Lack<'_>,
    ) {
        let mut record = |right, bucket: &str| {
            let attempts = Attempts {
                count: 1,
                action,
                from,
                at: now,
            };
            self.add(who, right, bucket, attempts);
        };
        match lack {
            Lack::Rights(rights, bucket) => {
                let bucket = bucket.unwrap_or_default();
                rights.iter().for_each(|&right| record(Some(right), bucket));
            }
            Lack::Admin => record(None, ""),
            // No grant helps with these.
            Lack::Membership | Lack::Key => {}
        }
    }

    /// Decides whether to log a refusal. If so, returns how many of this requester's were left out
    /// since its last one. Each has its own budget, so that one cannot hide the refusals of
    /// another.
    pub fn admit_to_log(&mut self, now: Time, who: &Role) -> Option<u64> {
        if self.logs.len() < MAX_LOGS && !self.logs.contains_key(who) {
            self.logs.insert(who.clone(), LogBudget::default());
        }
        let budget = self.logs.get_mut(who).unwrap_or(&mut self.shared_log);
        if !budget.meter.wait(now, LOG_BURST).is_zero() {
            budget.left_out += 1;
            return None;
        }
        budget.meter.charge(now, LOG_EVERY);
        Some(std::mem::take(&mut budget.left_out))
    }

    /// Forgets what has been granted since, and returns the rest.
    pub fn audit(&mut self, now: Time, policy: Policy<'_>) -> AccessAudit {
        let milliseconds = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let mut missing = Vec::new();
        for (who, by_right) in &mut self.missing {
            for (&right, by_bucket) in by_right {
                by_bucket.retain(|bucket, _| match right {
                    Some(right) => !policy.grants(who, right, bucket),
                    None => !policy.is_admin(who),
                });
                missing.extend(by_bucket.iter().map(|(bucket, attempts)| MissingRight {
                    who: who.clone(),
                    right,
                    bucket: Some(bucket.clone()).filter(|bucket| !bucket.is_empty()),
                    requests: attempts.count,
                    action: attempts.action.to_owned(),
                    from: attempts.from.to_string(),
                    age_ms: milliseconds(now.since(attempts.at)),
                }));
            }
        }
        self.missing.retain(|_, by_right| entries(by_right) > 0);
        self.count = missing.len();
        AccessAudit {
            is_enforced: policy.rules.is_enforced(),
            missing,
            omitted: self.omitted,
            uptime_ms: milliseconds(now.since_start()),
        }
    }

    fn add(&mut self, who: &Role, right: Option<Right>, bucket: &str, attempts: Attempts) {
        // In a cluster without rules this runs for every request, so a repetition allocates
        // nothing.
        let by_bucket = self
            .missing
            .get_mut(who)
            .and_then(|by_right| by_right.get_mut(&right));
        if let Some(known) = by_bucket.and_then(|by_bucket| by_bucket.get_mut(bucket)) {
            let count = known.count + 1;
            *known = Attempts { count, ..attempts };
        } else if self.count >= MAX_AUDITED
            || self.missing.get(who).map_or(0, entries) >= MAX_AUDITED_OF_CLIENT
        {
            self.omitted += 1;
        } else {
            let by_right = self.missing.entry(who.clone()).or_default();
            let by_bucket = by_right.entry(right).or_default();
            by_bucket.insert(bucket.to_owned(), attempts);
            self.count += 1;
        }
    }
}

fn entries(missing: &Missing) -> usize {
    missing.values().map(BTreeMap::len).sum()
}

/// The most requesters with a budget of their own.
const MAX_LOGS: usize = 1_024;
/// One refusal of a requester is logged in this time, after the first hundred.
const LOG_EVERY: Duration = Duration::from_secs(1);
/// A debt of 99 times `LOG_EVERY` still admits one more refusal, so a hundred are logged at once.
const LOG_BURST: Duration = Duration::from_secs(99);
