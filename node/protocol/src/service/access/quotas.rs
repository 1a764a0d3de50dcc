//! How much of its quota each client has used at this node.
//!
//! A client may use a second of its quota at once. The size of a response is known only afterwards,
//! so bytes may be overdrawn, and the next requests wait for that. This also lets a value pass that
//! is larger than a second's worth.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::base::meter::Meter;
use crate::mutants::mutant;
use common::time::Time;
use wire::{Quota, Role};

/// The recent use of all clients that have a quota.
#[derive(Debug, Default)]
pub struct Quotas {
    usage: BTreeMap<Role, Usage>,
    /// When to forget the clients that have no debt.
    prune_at: Time,
}

#[derive(Debug, Default)]
struct Usage {
    quota: Quota,
    requests: Meter,
    bytes: Meter,
}

impl Quotas {
    /// Counts a request of this size, if the quota allows it.
    ///
    /// # Errors
    /// How long the client has to wait. The request is not counted then.
    pub fn admit(
        &mut self,
        now: Time,
        client: &Role,
        quota: Quota,
        bytes: usize,
    ) -> Result<(), Duration> {
        let usage = self.usage_of(now, client, quota);
        let request = cost(1, quota.requests_per_second);
        let wait = usage.requests.wait(now, BURST.saturating_sub(request));
        let wait = wait.max(usage.bytes.wait(now, BURST));
        if !wait.is_zero() {
            return Err(wait);
        }
        mutant!(QuotaNotCharged => return Ok(()));
        usage.requests.charge(now, request);
        usage.bytes.charge(now, cost(bytes, quota.bytes_per_second));
        Ok(())
    }

    /// Counts further requests that an admitted one stands for. The next requests wait for them.
    pub fn count_requests(&mut self, now: Time, client: &Role, quota: Quota, count: usize) {
        let usage = self.usage_of(now, client, quota);
        usage
            .requests
            .charge(now, cost(count, quota.requests_per_second));
    }

    /// Counts the bytes of a response to a request that was admitted with this quota.
    pub fn count_response(&mut self, now: Time, client: &Role, quota: Quota, bytes: usize) {
        let usage = self.usage_of(now, client, quota);
        usage.bytes.charge(now, cost(bytes, quota.bytes_per_second));
    }

    fn usage_of(&mut self, now: Time, client: &Role, quota: Quota) -> &mut Usage {
        if self.prune_at <= now {
            self.prune_at = now.after(PRUNE_EVERY);
            self.usage
                .retain(|_, usage| usage.requests.is_in_debt(now) || usage.bytes.is_in_debt(now));
        }
        let usage = self.usage.entry(client.clone()).or_default();
        // An operator who raises a quota wants the client to go on at once.
        if usage.quota != quota {
            *usage = Usage {
                quota,
                ..Usage::default()
            };
        }
        usage
    }
}

/// Returns how long an amount takes at a rate. Without a limit it takes no time.
fn cost(amount: usize, per_second: u64) -> Duration {
    let nanoseconds = (amount as u128 * 1_000_000_000).checked_div(per_second.into());
    Duration::from_nanos(u64::try_from(nanoseconds.unwrap_or(0)).unwrap_or(u64::MAX))
}

/// How much of its quota a client may use at once. Much less would refuse bursts that stay within
/// the quota per second; much more would let an idle client save up enough to swamp the node.
const BURST: Duration = Duration::from_secs(1);
/// How often clients without debt are forgotten. Pruning scans all clients during a request, so it
/// is rare; a longer interval only keeps idle entries longer.
const PRUNE_EVERY: Duration = Duration::from_secs(10);
