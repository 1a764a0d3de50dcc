//! The audit log: every administrative action and every refusal, with who, from where, what and the
//! result. No key and no value appears in it.
//!
//! | field | content |
//! |---|---|
//! | `timestamp` | when the request ended |
//! | `who`, `key` | the certificate's role and name, and the id of its key once connected |
//! | `from` | the client's address |
//! | `action`, `details` | such as `change_access` and `grant shop read carts`, or a bucket |
//! | `result`, `reason` | `ok`, `denied`, `over_quota` or another failure, and its reason |
//! | `left_out` | how many refusals of this client were not logged since its last line |
//!
//! After a burst of 100 refusals of one client, one refusal per second is logged.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::clock::Clock;
use crate::http::Metrics;
use protocol::access::Lack;
use protocol::server::SharedAccounts;
use wire::{KeyId, Role};

/// The target of the audit log's events.
pub const AUDIT_TARGET: &str = "starling_audit";

/// Writes the audit log of a node. All shards share it.
#[derive(Debug)]
pub(crate) struct Audit {
    /// The accounts that limit how many refusals are logged for each requester.
    accounts: Arc<SharedAccounts>,
    metrics: Arc<Metrics>,
    clock: Clock,
}

/// An attempted action, and its requester.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub(crate) who: &'a Role,
    pub(crate) key: Option<KeyId>,
    pub(crate) from: SocketAddr,
    pub(crate) action: &'static str,
    /// The bucket of an operation, or the arguments of an administrative action.
    pub(crate) details: &'a str,
}

impl Audit {
    pub(crate) fn new(accounts: Arc<SharedAccounts>, metrics: Arc<Metrics>, clock: Clock) -> Self {
        Self {
            accounts,
            metrics,
            clock,
        }
    }

    /// Logs an administrative action that has ended. `reason` is empty if all went well.
    pub(crate) fn log_action(attempt: Attempt<'_>, result: &str, reason: &str) {
        let reason = Some(reason).filter(|reason| !reason.is_empty());
        log(attempt, result, reason, None);
    }

    /// Counts a refusal, and logs it unless this requester has had too many.
    pub(crate) fn log_refusal(&self, attempt: Attempt<'_>, result: &str, reason: &dyn Display) {
        self.metrics.refusals.inc();
        let admitted = self
            .accounts
            .refusals()
            .admit_to_log(self.clock.time(), attempt.who);
        match admitted {
            Some(left_out) => {
                let left_out = Some(left_out).filter(|&count| count > 0);
                log(attempt, result, Some(&reason.to_string()), left_out);
            }
            None => _ = self.metrics.refusals_unlogged.inc(),
        }
    }

    /// Logs that a node was refused on the peer protocol, or a connection with a revoked key.
    pub(crate) fn log_exclusion(&self, who: &Role, from: SocketAddr, lack: &Lack<'_>) {
        let action = match lack {
            Lack::Key => "connect",
            Lack::Membership | Lack::Admin | Lack::Rights(..) => "peer_request",
        };
        let attempt = Attempt {
            who,
            key: None,
            from,
            action,
            details: "",
        };
        self.log_refusal(attempt, "denied", lack);
    }
}

fn log(attempt: Attempt<'_>, result: &str, reason: Option<&str>, left_out: Option<u64>) {
    tracing::info!(
        target: AUDIT_TARGET,
        who = %attempt.who,
        key = attempt.key.map(|key| format!("sha256:{key}")),
        from = %attempt.from,
        action = attempt.action,
        details = Some(attempt.details).filter(|details| !details.is_empty()),
        result,
        reason,
        left_out,
    );
}
