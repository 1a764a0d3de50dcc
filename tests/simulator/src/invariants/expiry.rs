//! An expired value disappears from reads at once, while the clocks are right. `causality` checks
//! that nothing goes before its time, and `convergence` that its space is freed.

use super::Observation;
use crate::sim::ledger::Ledger;
use crate::sim::wall_ms;
use wire::State;

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Heard(read, State::Value(values)) = *observation else {
        return Ok(());
    };
    let prefix = &ledger.subjects[read.subject].prefix;
    for value in values.iter().filter(|_| ledger.plan.has_agreed_time()) {
        let versions = ledger.entries_of(prefix);
        let mut versions = versions.filter(|version| version.body.as_deref() == Some(&value[..]));
        let has_expired = |expiry| expiry + CLOCK_ERROR_MS < wall_ms(read.invoked);
        if versions.all(|version| version.expires_ms.is_some_and(has_expired)) {
            return Err(format!("a read shows {}", value.escape_ascii()));
        }
    }
    Ok(())
}

/// How far a node's estimate of the cluster time can lag behind the true time.
const CLOCK_ERROR_MS: u64 = 500;
