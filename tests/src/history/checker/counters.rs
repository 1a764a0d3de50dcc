//! Checks counters: the value must be the sum of the increments, each counted once.

use super::KeyHistory;
use crate::history::{Action, Observed, Subject, Violation};

/// Checks one counter. If the outcome of every increment is known, exactly one value is correct.
/// Each increment with an unknown outcome widens the accepted range by its amount.
pub(super) fn check(
    subject: &Subject,
    events: &KeyHistory<'_>,
    replicas: &[(String, Observed)],
) -> Vec<Violation> {
    let mut low = 0_i64;
    let mut high = 0_i64;
    for event in events.values() {
        let Action::Increment(amount) = event.action else {
            continue;
        };
        if event.is_applied() {
            low = low.saturating_add(amount);
            high = high.saturating_add(amount);
        } else if event.may_be_applied() {
            low = low.saturating_add(amount.min(0));
            high = high.saturating_add(amount.max(0));
        }
    }
    let is_right =
        |held: &Observed| matches!(held, Observed::Count(value) if (low..=high).contains(value));
    let wrong = replicas.iter().filter(|(_, held)| !is_right(held));
    let violation = |(node, found): &(String, Observed)| Violation::Miscounted {
        subject: subject.clone(),
        node: node.clone(),
        found: found.clone(),
        low,
        high,
    };
    wrong.map(violation).collect()
}
