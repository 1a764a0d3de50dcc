//! The failures that concern access rules, quotas and the gate.

use std::time::Duration;

use super::{busy, refused, with_code};
use crate::service::access::Lack;
use common::shell::shell_word;
use wire::{Failure, FailureCode, FailureKind, Outcome, Quota, Right, Role};

/// The access rules do not allow a request.
pub(crate) fn denied(who: &Role, lack: &Lack<'_>) -> Failure {
    let advice = match (lack, who) {
        (Lack::Rights(rights, bucket), Role::Client(name)) => {
            let rights = Right::names(rights);
            let bucket = bucket.map(shell_word).unwrap_or_default();
            let command = format!("starling access grant {name} {rights} {bucket}");
            format!("an admin can allow it with `{}`", command.trim_end())
        }
        (Lack::Key, _) => NEW_KEY.to_owned(),
        (Lack::Rights(..) | Lack::Admin | Lack::Membership, _) => {
            "use the certificate of an admin, which `starling cert client NAME --admin` creates, \
             or that of a node with a role"
                .to_owned()
        }
    };
    let message = format!("access denied: {who} {lack}; nothing was done: {advice}");
    with_code(FailureCode::DENIED, refused(FailureKind::Denied, message))
}

/// A bucket has reached the limit on its size.
pub(crate) fn bucket_full(name: &str, size: u64, limit: u64) -> Failure {
    let [size, limit] = [size, limit].map(|bytes| bytes as f64 / f64::from(1 << 20));
    let message = format!(
        "bucket {name} has about {size:.1} MiB, and its limit is {limit:.1} MiB; nothing was \
         written, and reads and deletes still work: delete keys, or raise the limit with \
         `starling bucket set {name} --max-size SIZE`"
    );
    with_code(
        FailureCode::BUCKET_FULL,
        refused(FailureKind::DiskFull, message),
    )
}

/// Returns the failure for a client that has used up its quota at this node.
pub fn over_quota(who: &Role, quota: Quota, wait: Duration) -> Failure {
    let limits = [
        (quota.requests_per_second, "requests"),
        (quota.bytes_per_second, "bytes"),
    ];
    let limits = limits.iter().filter(|(limit, _)| *limit > 0);
    let limits: Vec<_> = limits
        .map(|(limit, unit)| format!("{limit} {unit}"))
        .collect();
    let wait_ms = u32::try_from(wait.as_millis() + 1).unwrap_or(u32::MAX);
    let message = format!(
        "{who} has used up its quota of {} per second at this node; nothing was done: try again in \
         {wait_ms} ms, or have an admin raise it with `starling access limit`",
        limits.join(" and ")
    );
    with_code(FailureCode::OVER_QUOTA, busy(wait_ms, message))
}

/// Returns a failure for a client that may not read the key.
pub(crate) fn without_contents(mut failure: Failure) -> Failure {
    if failure.kind == FailureKind::Insufficient {
        failure.message = if failure.retry_after_ms == 0 {
            "the counter is too low; nothing was spent: add to it first".to_owned()
        } else {
            "this node cannot spend that much now; nothing was spent: try again later".to_owned()
        };
    }
    failure
}

/// Some nodes with a role are not known to support the newest format.
pub(crate) fn upgrade_incomplete(older: &[String], silent: &[String]) -> Failure {
    let mut problems = Vec::new();
    if !older.is_empty() {
        problems.push(format!("upgrade {}", older.join(", ")));
    }
    if !silent.is_empty() {
        let silent = silent.join(", ");
        problems.push(format!("start or remove {silent}, which did not answer"));
    }
    let message = format!(
        "not all nodes with a role are known to support the new format; nothing was changed: {}",
        problems.join(", and ")
    );
    refused(FailureKind::BadRequest, message)
}

pub(crate) fn shape_before_upgrade() -> Failure {
    let message = "a bucket can have a shape only after the upgrade; the shape was not stored: run \
                   `starling upgrade finish`, and declare it again";
    let refusal = refused(FailureKind::BadRequest, message.to_owned());
    with_code(FailureCode::UPGRADE_NOT_FINISHED, refusal)
}

/// A node uses the key that is to be revoked, or may.
pub(crate) fn key_in_use(node: &str, uses: &str) -> Failure {
    let message = format!(
        "node {node} {uses} this key, and would be cut off from the cluster; nothing was revoked: \
         first give the node a certificate with a new key, or pass --accept-outage"
    );
    refused(FailureKind::BadRequest, message)
}

/// A node was asked to cut itself off.
pub(crate) fn own_node_key() -> Failure {
    refused(
        FailureKind::Unavailable,
        "a node cannot revoke its own key; nothing was revoked: ask another node",
    )
}

/// The others take no change from this node.
pub(crate) fn node_removed() -> Failure {
    refused(
        FailureKind::Unavailable,
        "this node was removed from the cluster; nothing was changed: ask another node",
    )
}

/// No node has confirmed a change.
pub(crate) fn change_not_stored() -> Failure {
    Failure {
        outcome: Outcome::MaybeApplied,
        ..refused(
            FailureKind::Storage,
            "no node has confirmed that the change is on its disk; it is in effect, but a restart \
             may lose it: check the disks, and repeat the command, which is safe",
        )
    }
}

const NEW_KEY: &str = "delete the key's file, and renew the certificate with `starling cert`";
