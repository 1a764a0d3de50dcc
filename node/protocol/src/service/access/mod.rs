//! Who may do what, and how much of it.
//!
//! | file | what it holds |
//! |---|---|
//! | `rules`, `grants` | the part of the agreed state: grants, quotas and revoked keys |
//! | `decision` | the one place that decides whether a request is allowed |
//! | `quotas` | how much of its quota each client has used at this node |
//! | `refusals` | what clients have asked for without the right, and how much of it is logged |
//!
//! Every node decides from its own copy of the rules. So a decision needs no round trip, and works
//! on both sides of a network partition.

mod decision;
mod grants;
mod quotas;
mod refusals;
mod rules;
#[cfg(test)]
mod tests;

pub use decision::{Decision, Lack, Policy, Requester, Verdict};
pub use quotas::Quotas;
pub use refusals::{MAX_AUDITED, MAX_AUDITED_OF_CLIENT, Refusals};
pub use rules::{AccessRules, MAX_REVOKED_KEYS, MAX_RULES, RuleError};
